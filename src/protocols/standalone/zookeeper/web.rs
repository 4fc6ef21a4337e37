//! The ports of ZooKeeper's `AdminServer` and of its provider for Prometheus.

use std::io;

use base::lifecycle::Tasks;
use futures::FutureExt as _;
use http_server::Listener;
use hyper::body::Incoming;
use hyper::header::CONTENT_TYPE;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use server::replica::Replica;
use tokio::runtime::Handle;
use zookeeper_api::{Server, admin_command, prometheus_page};

use super::ensemble::RosterEnsemble;
use super::options::{Pages, WebPort};
use super::ports::keep_open;
use crate::member::{Stream, accept_all};

/// Maximum size of a request in bytes.
const REQUEST_BYTES_MAX: usize = 16 * 1024;

/// As in an ensemble of ZooKeeper, the server goes on if the port is taken. Often several on one host name it.
pub(super) async fn serve(ensemble: &RosterEnsemble, port: &WebPort, api: &Server, tasks: &Tasks) {
    let listen = |socket| {
        let api = api.clone();
        let replica = ensemble.server.replica.clone();
        let pages = port.pages.clone();
        let serve = move |stream, _| {
            serve_connection(stream, api.clone(), replica.clone(), pages.clone()).boxed()
        };
        tasks.spawn_until_shutdown(accept_all(Listener::Tcp(socket), tasks.clone(), serve));
    };
    if let Err(error) = keep_open(&ensemble.local, &port.endpoint, &Handle::current(), listen).await
    {
        tracing::warn!("{error}. The server goes on without this port for probes or metrics");
    }
}

async fn serve_connection(
    stream: Box<dyn Stream>,
    api: Server,
    replica: Replica,
    pages: Pages,
) -> io::Result<()> {
    let service = service_fn(move |request: Request<Incoming>| {
        answer(api.clone(), replica.clone(), pages.clone(), request.uri().path().to_owned()).boxed()
    });
    let mut builder = http1::Builder::new();
    builder
        .header_read_timeout(None)
        .keep_alive(false)
        .half_close(true)
        .max_buf_size(REQUEST_BYTES_MAX);
    builder.serve_connection(TokioIo::new(stream), service).await.map_err(io::Error::other)
}

async fn answer(
    api: Server,
    replica: Replica,
    pages: Pages,
    path: String,
) -> hyper::http::Result<Response<String>> {
    let (kind, page) = match &pages {
        Pages::Metrics if path == "/metrics" => (
            "text/plain; version=0.0.4",
            Some(prometheus_page(&api).await + &replica.damage_metrics()),
        ),
        Pages::Commands(prefix) if path.starts_with(prefix) => (
            "application/json",
            admin_command(&api, path.strip_prefix(prefix).unwrap_or_default().trim_matches('/'))
                .await,
        ),
        _ => ("", None),
    };
    match page {
        Some(page) => Response::builder().header(CONTENT_TYPE, kind).body(page),
        None => Response::builder()
            .status(StatusCode::NOT_FOUND)
            .body("there is no such page\n".to_owned()),
    }
}
