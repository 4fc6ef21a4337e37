//! Answers a request of a browser: lets it in, runs its page or its form, and renders the result.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use askama::Template as _;
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, LOCATION, SET_COOKIE};
use axum::http::header::{REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use futures::future::BoxFuture;

use super::api::{Api, ApiError, Visit};
use super::logins::{Guest, Logins};
use super::pace::Pace;
use super::pages::{self, Done, account};
use super::plots::Plots;
use super::text::{decode_query, digest};
use super::view::{Frame, Link, Page};

/// Maximum length of a form, in bytes: the largest usual value of a key, with each byte a line end, encoded.
pub const FORM_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The parameters that pages read.
pub const PARAMETERS: [&str; 8] =
    ["name", "project", "service", "version", "view", "prefix", "q", "page"];

const HTML: &str = "text/html; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const ASSETS: [(&str, &str, &str); 4] = [
    ("style.css", "text/css; charset=utf-8", include_str!("assets/style.css")),
    ("live.js", SCRIPT, include_str!("assets/live.js")),
    ("idiomorph.js", SCRIPT, include_str!("assets/idiomorph.min.js")),
    ("icon.svg", "image/svg+xml", include_str!("assets/icon.svg")),
];
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";
/// The hash of the content that a page has, in its request, and of the present content, in the answer.
const SEEN: HeaderName = HeaderName::from_static("x-portolan-seen");

/// A request of a browser.
pub struct Request<'a> {
    /// The path below `/ui/`; for [`Ui::with_link`], the whole path.
    pub page: &'a str,
    /// The parameters.
    pub query: BTreeMap<String, String>,
    /// The headers.
    pub headers: &'a HeaderMap,
    /// The body of a `POST`.
    pub form: Option<&'a [u8]>,
    /// Whether it came over HTTPS.
    pub is_tls: bool,
    /// Whether signing in with a token can give rights.
    pub has_sign_in: bool,
}

/// The answer.
#[derive(Debug)]
pub struct Response {
    /// The status.
    pub status: StatusCode,
    /// The content type.
    pub kind: &'static str,
    /// The other headers.
    pub headers: Vec<(HeaderName, HeaderValue)>,
    /// The body.
    pub body: String,
}

impl Response {
    fn new(status: StatusCode, kind: &'static str, body: String) -> Self {
        // The address of a page may be secret. With `no-referrer`, forms would lose their origin.
        Self { status, kind, headers: Vec::new(), body }
            .with(CONTENT_SECURITY_POLICY, POLICY)
            .with(X_CONTENT_TYPE_OPTIONS, "nosniff")
            .with(REFERRER_POLICY, "same-origin")
            .with(CACHE_CONTROL, "no-store")
    }

    fn with(mut self, name: HeaderName, value: &str) -> Self {
        self.headers.retain(|(known, _)| *known != name);
        self.headers.extend(HeaderValue::from_str(value).ok().map(|value| (name, value)));
        self
    }

    fn redirect(to: &str) -> Self {
        Self::new(StatusCode::SEE_OTHER, HTML, String::new()).with(LOCATION, to)
    }

    fn nothing_new(seen: &str) -> Self {
        Self::new(StatusCode::NO_CONTENT, HTML, String::new()).with(SEEN, seen)
    }
}

/// The web interface. Cheap to clone.
#[derive(Clone)]
pub struct Ui(Arc<Inner>);

struct Inner {
    logins: Logins,
    pace: Pace,
    plots: Plots,
}

impl std::fmt::Debug for Ui {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Ui").finish_non_exhaustive()
    }
}

impl Ui {
    /// For the ports of an agent: anybody comes in, with the rights of the port or of a token.
    pub fn with_tokens() -> Self {
        Self::new(Logins::with_tokens())
    }

    /// For an [`Api`] that has rights of its own: only the first browser that opens the returned path comes in.
    pub fn with_link() -> (Self, String) {
        let (logins, link) = Logins::with_link();
        (Self::new(logins), link)
    }

    fn new(logins: Logins) -> Self {
        Self(Arc::new(Inner { logins, pace: Pace::new(), plots: Plots::default() }))
    }

    /// Answers a request.
    pub fn answer<'a>(
        &'a self,
        mut request: Request<'a>,
        api: &'a dyn Api,
    ) -> BoxFuture<'a, Response> {
        Box::pin(async move {
            let Inner { logins, pace, plots } = &*self.0;
            let page = logins
                .folder
                .as_ref()
                .map_or(Some(request.page), |folder| request.page.strip_prefix(folder));
            if let Some(depth @ 1..) = page.map(|path| path.matches('/').count()) {
                // Such as a bookmark for Consul's pages.
                return Response::redirect(&"../".repeat(depth));
            }
            let Some(page) = page else {
                let why =
                    "There is no such page. \"portolan ui\" prints the link to the first one.\n";
                return Response::new(StatusCode::NOT_FOUND, "text/plain", why.to_owned());
            };
            if let Some((_, kind, text)) = ASSETS.iter().find(|(name, ..)| *name == page) {
                return Response::new(StatusCode::OK, kind, (*text).to_owned())
                    .with(CACHE_CONTROL, "max-age=31536000");
            }
            let (guest, code) = (logins.guest(request.headers), request.query.remove("code"));
            if let Some(cookie) = code.and_then(|code| logins.redeem(&code)) {
                return Response::redirect("./").with(SET_COOKIE, &cookie);
            }
            request.query.retain(|name, _| PARAMETERS.contains(&name.as_str()));
            let visit =
                Visit { api, token: guest.token.as_deref(), page, query: &request.query, plots };
            let seen = request.headers.get(SEEN).and_then(|value| value.to_str().ok());
            let made = if logins.folder.is_some() && !guest.has_session() {
                Ok(account::link_is_used())
            } else if let Some(form) = request.form {
                match Box::pin(self.submit(&visit, &guest, form, request.is_tls)).await {
                    Ok(Ok(response)) => return response,
                    Ok(Err(again)) => Ok(again),
                    Err(error) => Err(error),
                }
            } else if seen.is_some() {
                let Some(made) = pace.run(pages::show(&visit)).await else {
                    return Response::nothing_new("later");
                };
                made
            } else {
                pages::show(&visit).await
            };
            let status = match &made {
                _ if logins.folder.is_some() && !guest.has_session() => StatusCode::FORBIDDEN,
                Ok(_) if request.form.is_some() => StatusCode::CONFLICT,
                Ok(_) => StatusCode::OK,
                Err(error) => StatusCode::from_u16(error.status).unwrap_or(StatusCode::BAD_GATEWAY),
            };
            let mut page = match made {
                Ok(page) => page,
                Err(error) => pages::failure(&visit, &error, request.has_sign_in).await,
            };
            page.proof = logins.proof(&guest);
            let account = match guest.token {
                Some(_) => Some(Link::new("Sign out", "./sign-out".to_owned())),
                None => request.has_sign_in.then(|| Link::new("Sign in", "./sign-in".to_owned())),
            };
            Self::render(&page, status, account, seen.ok_or(request.form.is_none()))
        })
    }

    /// The inner error is the page again, with what was wrong.
    async fn submit(
        &self,
        visit: &Visit<'_>,
        guest: &Guest,
        form: &[u8],
        is_tls: bool,
    ) -> Result<Result<Response, Page>, ApiError> {
        let (logins, form) = (&self.0.logins, decode_query(form));
        if !form.get("proof").is_some_and(|proof| logins.is_proof(guest, proof)) {
            let text = "Nothing was changed, because this form is outdated, too large, or from another site.";
            let typed = form.get("value").map(|value| pages::unsaved(text, value));
            return typed.map(Err).ok_or_else(|| ApiError::new(400, text.to_owned()));
        }
        Ok(match pages::submit(visit, &form).await? {
            Done::Go(to) => Ok(Response::redirect(&to)),
            Done::Again(page) => Err(*page),
            Done::Account(_) if logins.folder.is_some() => Ok(Response::redirect("./")),
            Done::Account(token) => {
                logins.dismiss(guest);
                let cookie = token.map(|token| logins.admit(Some(token), is_tls));
                Ok(cookie.iter().fold(Response::redirect("./"), |response, cookie| {
                    response.with(SET_COOKIE, cookie)
                }))
            }
        })
    }

    /// `seen` is the hash of what the script has, or else whether the whole document may ask for itself again.
    fn render(
        page: &Page,
        status: StatusCode,
        account: Option<Link>,
        seen: Result<&str, bool>,
    ) -> Response {
        static EDITION: LazyLock<String> =
            LazyLock::new(|| digest(&ASSETS.map(|asset| asset.2).concat()));
        let content = page.render().expect("a template only writes to a String");
        let hash = digest(&content);
        let may_ask = match seen {
            Ok(seen) if seen == hash => return Response::nothing_new(seen),
            Ok(_) => {
                // A page that has failed may have become a form, which ends its changes.
                let seen = if page.is_live() { &hash } else { "" };
                return Response::new(StatusCode::OK, HTML, content).with(SEEN, seen);
            }
            Err(may_ask) => may_ask && page.is_live(),
        };
        let seen = if may_ask { &hash } else { "" };
        let frame = Frame { page, content: &content, seen, edition: &EDITION, account };
        Response::new(status, HTML, frame.render().expect("a template only writes to a String"))
    }
}
