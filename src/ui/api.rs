//! The way to the HTTP API, and what a page knows of its request.

use std::collections::BTreeMap;

use axum::http::Method;
use bollard::Docker;
use futures::future::BoxFuture;
use serde::de::DeserializeOwned;

use super::plots::Plots;
use super::text::url;

/// A client of an agent.
pub trait Api: Sync {
    /// Sends a request.
    fn ask<'a>(&'a self, question: Question<'a>) -> BoxFuture<'a, Result<Answer, ApiError>>;

    /// Connects to the Docker Engine of a host, if the caller may.
    fn engine<'a>(
        &'a self,
        host: &'a str,
        token: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Docker, ApiError>>;
}

/// A request to the API.
pub struct Question<'a> {
    /// The method.
    pub method: Method,
    /// The path below `/v1/`.
    pub route: &'static str,
    /// What follows the route, not encoded.
    pub name: &'a str,
    /// The parameters.
    pub query: &'a [(&'a str, &'a str)],
    /// The body.
    pub body: Vec<u8>,
    /// The token that has signed in.
    pub token: Option<&'a str>,
}

impl Question<'_> {
    /// A plain `GET`.
    pub fn read(route: &'static str) -> Self {
        Self { method: Method::GET, route, name: "", query: &[], body: Vec::new(), token: None }
    }
}

/// An answer of the API.
#[derive(Debug)]
pub struct Answer {
    /// The status.
    pub status: u16,
    /// The body.
    pub body: Vec<u8>,
    /// Whether the answer has the header [`base::admin_socket::NEEDED_HEADER`].
    pub needs_admin_socket: bool,
}

/// Why a page lacks its data.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{text}")]
pub struct ApiError {
    pub(crate) status: u16,
    pub(crate) text: String,
    /// No token gives this right on this port.
    pub(crate) needs_admin_socket: bool,
}

impl ApiError {
    pub(crate) fn new(status: u16, text: String) -> Self {
        Self { status, text, needs_admin_socket: false }
    }

    /// There is no answer, or none that can be read.
    #[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
    pub fn unreachable(why: impl ToString) -> Self {
        Self::new(502, why.to_string())
    }

    /// The API has refused.
    pub fn of(answer: &Answer) -> Self {
        let text = String::from_utf8_lossy(&answer.body).into_owned();
        Self { status: answer.status, text, needs_admin_socket: answer.needs_admin_socket }
    }

    pub(crate) fn missing(text: String) -> Self {
        Self::new(404, text)
    }

    /// Whether the caller may not know, or the cluster has no such thing.
    pub(crate) fn is_withheld(&self) -> bool {
        matches!(self.status, 403 | 404 | 409)
    }
}

/// One request for a page.
pub(crate) struct Visit<'a> {
    pub(crate) api: &'a dyn Api,
    pub(crate) token: Option<&'a str>,
    pub(crate) page: &'a str,
    pub(crate) query: &'a BTreeMap<String, String>,
    pub(crate) plots: &'a Plots,
}

impl Visit<'_> {
    pub(crate) fn param(&self, name: &str) -> &str {
        self.query.get(name).map_or("", String::as_str)
    }

    /// The page of a long list, from 0.
    pub(crate) fn page_number(&self) -> usize {
        self.param("page").parse().map_or(0, |number: u32| number.saturating_sub(1) as usize)
    }

    /// Whether one of the texts has what the user looks for.
    pub(crate) fn finds<'t>(&self, texts: impl IntoIterator<Item = &'t str>) -> bool {
        let wanted = self.param("q").trim().to_lowercase();
        wanted.is_empty() || texts.into_iter().any(|text| text.to_lowercase().contains(&wanted))
    }

    /// The link to this page with another value of one parameter.
    pub(crate) fn link_with(&self, name: &str, value: &str) -> String {
        let others = self.query.iter().filter(|(key, _)| *key != name && *key != "page");
        let mut all: Vec<_> = others.map(|(name, value)| (name.as_str(), value.as_str())).collect();
        all.push((name, value));
        url(self.page, &all)
    }

    /// Whether a token has signed in, and the servers still know it.
    pub(crate) async fn has_valid_token(&self) -> bool {
        self.token.is_some() && self.send(Question::read("acl/token/self")).await.is_ok()
    }

    /// Sends a request. A status other than 200 is an error.
    pub(crate) async fn send(&self, question: Question<'_>) -> Result<Vec<u8>, ApiError> {
        let answer = self.api.ask(Question { token: self.token, ..question }).await?;
        if answer.status == 200 { Ok(answer.body) } else { Err(ApiError::of(&answer)) }
    }

    pub(crate) async fn get<T: DeserializeOwned>(
        &self,
        route: &'static str,
        name: &str,
        query: &[(&str, &str)],
    ) -> Result<T, ApiError> {
        let body = self.send(Question { name, query, ..Question::read(route) }).await?;
        serde_json::from_slice(&body).map_err(ApiError::unreachable)
    }

    /// See [`controller::overview`].
    pub(crate) async fn overview<T: DeserializeOwned>(
        &self,
        what: &str,
        query: &[(&str, &str)],
    ) -> Result<T, ApiError> {
        self.get("internal/compose/glance/", what, query).await
    }
}

/// `None` for what the caller may not know, or what the cluster doesn't have.
pub(crate) fn optional<T>(read: Result<T, ApiError>) -> Result<Option<T>, ApiError> {
    read.map(Some).or_else(|error| if error.is_withheld() { Ok(None) } else { Err(error) })
}
