//! A Docker Engine in memory, for tests.

use std::convert::Infallible;

use base::lifecycle::Tasks;
use bollard::Docker;
use bytes::Bytes;
use engines::tunnel::engine_client;
use futures::future::BoxFuture;
use http_body_util::Full;
use hyper::{Method, Request, Response};
use serde_json::Value;

/// Connects to an Engine that only answers questions. `answer` gets the path, and `None` means "not found".
pub(crate) fn connect(
    tasks: &Tasks,
    answer: impl Fn(&str) -> Option<Value> + Clone + Send + Sync + 'static,
) -> BoxFuture<'_, Result<Docker, bollard::errors::Error>> {
    let service = hyper::service::service_fn(move |request: Request<_>| {
        assert_eq!(request.method(), Method::GET, "this Engine must not be changed");
        let body = answer(request.uri().path());
        let response = Response::builder().status(if body.is_some() { 200 } else { 404 });
        let body = Full::new(Bytes::from(body.unwrap_or_default().to_string()));
        std::future::ready(Ok::<_, Infallible>(response.body(body).unwrap()))
    });

    let server_tasks = tasks.clone();
    Box::pin(engine_client(tasks, move || {
        let (client, server) = tokio::io::duplex(4096);
        let server = hyper_util::rt::TokioIo::new(server);
        let http = hyper::server::conn::http1::Builder::new();
        let connection = http.serve_connection(server, service.clone());
        server_tasks.spawn(async { drop(connection.await) });
        std::future::ready(Ok(client))
    }))
}
