//! `/ui/`: the web interface on the ports of an agent.
//!
//! Its requests to the API pass through the same listener as those of the browser would, with the token that
//! has signed in. So it shows and changes nothing that the API would refuse.

use axum::body::{Body, Bytes};
use axum::http::header::{ACCEPT, HOST, UPGRADE};
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use base::admin_socket::NEEDED_HEADER;
use bollard::Docker;
use engines::tunnel::{Link, PROTOCOL, Pings, engine_client};
use futures::future::BoxFuture;
use http_server::Takeover;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::sync::oneshot;
use ui::{Answer, ApiError, Question};

use super::call::{Call, ContentType, Outcome, Output};
use super::dispatch::{UNKNOWN_PATH, answer_for};
use super::error::Failure;

/// How much of the connection between a page and the Engines is buffered in each direction, in bytes.
const LINK_BUFFER_BYTES: usize = 64 << 10;

/// Whether a request asks for a page to show.
pub(super) fn is_from_browser(head: &Parts) -> bool {
    head.headers.get(ACCEPT).is_some_and(|it| it.as_bytes().starts_with(b"text/html"))
}

/// `GET` and `POST /ui/<page>`.
pub(super) async fn page(mut call: Call, is_post: bool) -> Outcome {
    let Some(ui) = call.common.guards.ui.clone() else {
        let why = format!("{UNKNOWN_PATH}. The web UI needs --ui, or \"portolan ui\"");
        return Err(Failure::new(StatusCode::NOT_FOUND, why));
    };
    let form = if is_post { Some(call.body(ui::FORM_BYTES_MAX, "limits").await?) } else { None };
    call.permit = None; // each request to the API takes its own
    let query = ui::PARAMETERS.iter().filter_map(|name| Some((*name, call.params.get(name)?)));
    let request = ui::Request {
        page: &call.rest,
        query: query.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        headers: &call.headers,
        form: form.as_deref(),
        is_tls: call.common.guards.is_tls,
        has_sign_in: call.common.guards.acl.as_ref().is_some_and(|acl| acl.mode().is_on),
    };
    let ui::Response { status, kind, headers, body } = ui.answer(request, &call).await;
    let (kind, body) = (ContentType::Other(kind), Bytes::from(body));
    Ok(Output { status, kind, body, headers, ..Output::empty() })
}

impl Call {
    /// Sends a request of a page to the API, with these further headers.
    async fn send_for_page(
        &self,
        question: Question<'_>,
        headers: &[(HeaderName, &'static str)],
    ) -> Result<Response<Body>, ApiError> {
        let Question { method, route, name, query, body, token } = question;
        let name = utf8_percent_encode(name, NON_ALPHANUMERIC);
        let url = format!("/v1/{route}{name}?{}", ui::encode_query(query));
        let mut request = Request::builder().method(method).uri(url).header(HOST, "localhost");
        for (name, value) in headers {
            request = request.header(name, *value);
        }
        if let Some(mut token) = token.and_then(|it| HeaderValue::from_str(it).ok()) {
            token.set_sensitive(true);
            request =
                request.header("x-consul-token", token).header("x-portolan-only-token", "true");
        }
        let request = request.body(Body::from(body)).map_err(ApiError::unreachable)?;

        // In a task of its own, so that only it moves to a thread for costly work.
        let (answering, (sender, answered)) = (answer_for(self, request), oneshot::channel());
        self.backends.tasks.spawn(async move { drop(sender.send(answering.await)) });
        answered.await.map_err(ApiError::unreachable)
    }
}

async fn read_answer(response: Response<Body>) -> Result<Answer, ApiError> {
    let (head, body) = response.into_parts();
    let body = axum::body::to_bytes(body, usize::MAX).await.map_err(ApiError::unreachable)?;
    let needs_admin_socket = head.headers.contains_key(NEEDED_HEADER);
    Ok(Answer { status: head.status.as_u16(), body: body.into(), needs_admin_socket })
}

impl ui::Api for Call {
    fn ask<'a>(&'a self, question: Question<'a>) -> BoxFuture<'a, Result<Answer, ApiError>> {
        Box::pin(async move { read_answer(self.send_for_page(question, &[]).await?).await })
    }

    fn engine<'a>(
        &'a self,
        host: &'a str,
        token: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Docker, ApiError>> {
        Box::pin(async move {
            // A page takes the same way as the command line, so the gate keeps the secrets from a token that only reads.
            let route = "internal/compose/engines";
            let question = Question { method: Method::POST, token, ..Question::read(route) };
            let mut response = self.send_for_page(question, &[(UPGRADE, PROTOCOL)]).await?;
            let Some(takeover) = response.extensions_mut().remove::<Takeover>() else {
                return Err(ApiError::of(&read_answer(response).await?));
            };

            let tasks = &self.backends.tasks;
            let (near, far) = tokio::io::duplex(LINK_BUFFER_BYTES);
            tasks.spawn_until_shutdown(takeover.serve(far));
            let link = Link::over(near, Pings::Off, tasks).await.map_err(ApiError::unreachable)?;
            let host = host.to_owned();
            let engine = engine_client(tasks, move || {
                let (link, host) = (link.clone(), host.clone());
                async move { link.open(&host).await }
            });
            let engine = engine.await;
            engine.map_err(ApiError::unreachable)
        })
    }
}
