//! `/ui/`: the web interface on the ports of an agent.
//!
//! Its requests to the API pass through the same listener as those of the browser would, with the token that
//! has signed in. So it shows and changes nothing that the API would refuse.

use axum::body::{Body, Bytes};
use axum::http::header::{ACCEPT, HOST};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Request, StatusCode};
use base::admin_socket::NEEDED_HEADER;
use bollard::Docker;
use futures::future::BoxFuture;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::sync::oneshot;
use ui::{Answer, ApiError, Question};

use super::call::{Call, ContentType, Outcome, Output};
use super::dispatch::{UNKNOWN_PATH, answer_for};
use super::error::Failure;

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

impl ui::Api for Call {
    fn ask<'a>(&'a self, question: Question<'a>) -> BoxFuture<'a, Result<Answer, ApiError>> {
        Box::pin(async move {
            let Question { method, route, name, query, body, token } = question;
            let name = utf8_percent_encode(name, NON_ALPHANUMERIC);
            let url = format!("/v1/{route}{name}?{}", ui::encode_query(query));
            let mut request = Request::builder().method(method).uri(url).header(HOST, "localhost");
            if let Some(mut token) = token.and_then(|it| HeaderValue::from_str(it).ok()) {
                token.set_sensitive(true);
                request =
                    request.header("x-consul-token", token).header("x-portolan-only-token", "true");
            }
            let request = request.body(Body::from(body)).map_err(ApiError::unreachable)?;
            // In a task of its own, so that only it moves to a thread for costly work.
            let (answering, (sender, answered)) = (answer_for(self, request), oneshot::channel());
            self.backends.tasks.spawn(async move { drop(sender.send(answering.await)) });
            let (head, body) = answered.await.map_err(ApiError::unreachable)?.into_parts();
            let body =
                axum::body::to_bytes(body, usize::MAX).await.map_err(ApiError::unreachable)?;
            let needs_admin_socket = head.headers.contains_key(NEEDED_HEADER);
            Ok(Answer { status: head.status.as_u16(), body: body.into(), needs_admin_socket })
        })
    }

    fn engine<'a>(
        &'a self,
        host: &'a str,
        token: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Docker, ApiError>> {
        Box::pin(async move {
            // Without its header for the upgrade, this is 400 for exactly those who may use the route.
            // The pages ask only about containers that the API has shown to this token.
            let route = "internal/compose/engines";
            let probe =
                Question { method: axum::http::Method::POST, token, ..Question::read(route) };
            let answer = self.ask(probe).await?;
            let relay = self.common.guards.engines.clone().filter(|_| answer.status == 400);
            let (relay, host) = (relay.ok_or_else(|| ApiError::of(&answer))?, host.to_owned());
            let open = move || relay.engine(&host);
            let engine = engines::tunnel::engine_client(&self.backends.tasks, open).await;
            engine.map_err(ApiError::unreachable)
        })
    }
}
