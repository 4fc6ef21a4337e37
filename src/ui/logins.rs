//! Which browsers are signed in, with which token, and whether a form is one of ours.

use std::collections::HashMap;
use std::time::Duration;

use axum::http::HeaderMap;
use axum::http::header::COOKIE;
use base::time;
use parking_lot::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

use super::text::digest;

/// Maximum number of browsers that are signed in at one agent.
const SESSIONS_MAX: usize = 1024;
/// A session with a token ends after this time.
const SESSION_MAX: Duration = Duration::from_hours(12);

pub(crate) struct Logins {
    /// With a link, only its user comes in, and all pages are below this secret path. Browsers send a cookie to
    /// all ports of a host, and the path keeps it from the ports of other users.
    pub(crate) folder: Option<String>,
    /// The hash of the link's code, until it is used.
    code: Mutex<Option<String>>,
    /// By the hash of the cookie.
    sessions: Mutex<HashMap<String, Session>>,
    key: String,
    /// The name of the cookie. Agents at two ports of one host need different ones.
    name: String,
}

struct Session {
    token: Option<String>,
    began: Instant,
}

/// The sender of a request.
#[derive(Default)]
pub(crate) struct Guest {
    /// Empty without a session.
    session: String,
    pub(crate) token: Option<String>,
}

impl Guest {
    pub(crate) fn has_session(&self) -> bool {
        !self.session.is_empty()
    }
}

fn secret() -> String {
    Uuid::new_v4().simple().to_string()
}

impl Logins {
    pub(crate) fn with_tokens() -> Self {
        Self {
            folder: None,
            code: Mutex::default(),
            sessions: Mutex::default(),
            key: secret(),
            name: format!("portolan_{:08x}", time::random() >> 32),
        }
    }

    /// Also returns the path and the query of the link.
    pub(crate) fn with_link() -> (Self, String) {
        let (folder, code) = (format!("/{}/", secret()), secret());
        let link = format!("{folder}?code={code}");
        let code = Mutex::new(Some(digest(&code)));
        (Self { folder: Some(folder), code, ..Self::with_tokens() }, link)
    }

    pub(crate) fn guest(&self, headers: &HeaderMap) -> Guest {
        let cookies = headers.get_all(COOKIE).into_iter().filter_map(|value| value.to_str().ok());
        let own = cookies
            .flat_map(|header| header.split(';'))
            .filter_map(|cookie| cookie.trim().split_once('='));
        let sessions = self.sessions.lock();
        let guest = |(_, cookie)| {
            let session = digest(cookie);
            let Session { token, began } = sessions.get(&session)?;
            let is_over = token.is_some() && began.elapsed() > SESSION_MAX;
            (!is_over).then(|| Guest { session, token: token.clone() })
        };
        own.filter(|(name, _)| *name == self.name).find_map(guest).unwrap_or_default()
    }

    /// The header `Set-Cookie` for the first user of the link.
    pub(crate) fn redeem(&self, code: &str) -> Option<String> {
        self.code.lock().take_if(|own| *own == digest(code))?;
        Some(self.admit(None, false))
    }

    /// Begins a session, and returns its header `Set-Cookie`. The token itself never reaches the browser again.
    pub(crate) fn admit(&self, token: Option<String>, is_tls: bool) -> String {
        let (cookie, mut sessions) = (secret(), self.sessions.lock());
        if sessions.len() >= SESSIONS_MAX {
            let oldest =
                sessions.iter().min_by_key(|(_, session)| session.began).map(|(id, _)| id.clone());
            oldest.map(|id| sessions.remove(&id));
        }
        sessions.insert(digest(&cookie), Session { token, began: time::now() });
        // Without a path, the cookie is for the folder of the pages.
        format!(
            "{}={cookie}; HttpOnly; SameSite=Lax{}",
            self.name,
            if is_tls { "; Secure" } else { "" }
        )
    }

    pub(crate) fn dismiss(&self, guest: &Guest) {
        self.sessions.lock().remove(&guest.session);
    }

    /// What the forms of this guest carry. A page of another origin can't read it.
    pub(crate) fn proof(&self, guest: &Guest) -> String {
        digest(&format!("{} {}", guest.session, self.key))
    }

    pub(crate) fn is_proof(&self, guest: &Guest, proof: &str) -> bool {
        digest(proof) == digest(&self.proof(guest))
    }
}
