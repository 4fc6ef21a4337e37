//! Passes a request to the part of the API that its type and its path name.

use std::sync::Arc;

use axum::body::Body;
use base::telemetry::open_files_threshold;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response, StatusCode, Uri, Version};
use serde_json::json;

use super::responses::{json, not_found, refusal, typed};
use super::{health, origins};
use crate::{Etcd, Settings, VERSION, gateway, grpc, metrics};

/// Which requests a listener answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Serves {
    /// Everything.
    #[default]
    All,
    /// Only gRPC.
    Grpc,
    /// Everything except gRPC.
    Http,
    /// Only the metrics and the health checks.
    Metrics,
}

/// What a listener knows about the connection of a request.
#[derive(Clone, Debug, Default)]
pub struct Connection {
    /// What the listener is for.
    pub serves: Serves,
    /// Whether the connection is encrypted.
    pub has_tls: bool,
    /// The common name in the client's verified certificate. It is empty if the certificate has none.
    pub common_name: Option<Arc<str>>,
}

impl Connection {
    /// The user that the certificate names.
    pub(crate) fn user(&self, settings: &Settings) -> Option<Arc<str>> {
        self.common_name.clone().filter(|name| settings.client_cert_auth && !name.is_empty())
    }
}

impl Etcd {
    /// Answers a request. The listener cancels it by dropping the future or the body.
    pub async fn answer(
        self: Arc<Self>,
        connection: Connection,
        request: Request<Body>,
    ) -> Response<Body> {
        let content_type = request.headers().get(CONTENT_TYPE);
        let is_grpc = request.version() == Version::HTTP_2
            && content_type.is_some_and(|named| named.as_bytes().starts_with(b"application/grpc"));
        match connection.serves {
            Serves::All | Serves::Grpc if is_grpc && request.method() == Method::POST => {
                grpc::answer(&self, &connection, request).await
            }
            Serves::Grpc => {
                refusal(StatusCode::UNSUPPORTED_MEDIA_TYPE, "this port serves only gRPC")
            }
            // These are boxed, so that the future of a call of gRPC stays small.
            Serves::Metrics => Box::pin(report(&self, request.method(), request.uri())).await,
            Serves::All | Serves::Http => Box::pin(answer_http(&self, &connection, request)).await,
        }
    }
}

async fn answer_http(
    etcd: &Arc<Etcd>,
    connection: &Connection,
    request: Request<Body>,
) -> Response<Body> {
    if let Some(refused) = origins::refuse(&etcd.settings, &request, connection.has_tls) {
        return refused;
    }
    let origin = origins::allowed(&etcd.settings, request.headers());
    let mut response = route(etcd, connection, request).await;
    if let Some(origin) = origin {
        origins::add_headers(origin, response.headers_mut());
    }
    response
}

async fn route(
    etcd: &Arc<Etcd>,
    connection: &Connection,
    request: Request<Body>,
) -> Response<Body> {
    let (method, uri) = (request.method().clone(), request.uri().clone());
    match split_path(&uri) {
        _ if method == Method::OPTIONS => Response::default(),
        ("v2", Some(_)) if etcd.settings.enable_v2 => {
            crate::v2::answer(etcd, connection, request).await
        }
        ("v3" | "v3beta", Some(path)) if etcd.settings.enable_gateway => {
            if connection.user(&etcd.settings).is_some() && etcd.has_authentication() {
                let text = "CommonName of client sending a request against gateway will be ignored and not used as expected";
                return refusal(StatusCode::BAD_REQUEST, text);
            }
            gateway::answer(etcd, connection, path, request).await
        }
        ("version", None) | ("debug", Some("vars")) if method != Method::GET => only_get(),
        ("version", None) => {
            json(StatusCode::OK, json!({"etcdserver": VERSION, "etcdcluster": "3.5.0"}).to_string())
        }
        ("debug", Some("vars")) => json(
            StatusCode::OK,
            json!({"file_descriptor_limit": open_files_threshold(0)}).to_string(),
        ),
        _ => report(etcd, &method, &uri).await,
    }
}

/// Answers the paths that a listener for metrics has.
async fn report(etcd: &Etcd, method: &Method, uri: &Uri) -> Response<Body> {
    let query = health::Query(uri.query().unwrap_or_default());
    match split_path(uri) {
        ("metrics", None) => typed(
            StatusCode::OK,
            "text/plain; version=0.0.4; charset=utf-8",
            metrics::text(etcd).into(),
        ),
        ("health", None) | ("livez" | "readyz", _) if method != Method::GET => only_get(),
        ("health", None) => health::summary(etcd, query).await,
        (probe @ ("livez" | "readyz"), check) => health::probe(etcd, probe, check, query).await,
        _ => not_found(),
    }
}

/// The first segment of the path, and all that follows it.
fn split_path(uri: &Uri) -> (&str, Option<&str>) {
    let path = uri.path().trim_start_matches('/');
    path.split_once('/').map_or((path, None), |(first, rest)| (first, Some(rest)))
}

fn only_get() -> Response<Body> {
    let mut response = refusal(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
    response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET"));
    response
}
