//! `ui`: serves the web UI on loopback, with the rights of this command.

use std::convert::Infallible;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderValue, Method, Request, Response};
use bollard::Docker;
use cli_base::api::Api;
use cli_base::child::interrupted;
use cli_base::console::{Console, DONE};
use cli_base::path::ApiPath;
use cli_base::target::Target;
use deploy::Fleet;
use engines::Engines as _;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use ui::{Answer, ApiError, Question, Ui};

/// Maximum number of connections. A browser opens six.
const CONNECTIONS_MAX: usize = 256;
/// How long a connection may wait for its next request, and a form for its end.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// Opens the web UI in a browser.
///
/// The web UI has the same rights as this command.
///
/// It is served on 127.0.0.1 until Ctrl-C, and the printed link works once. With a context, it shows
/// the cluster of that context.
#[derive(Debug, clap::Args)]
pub(super) struct Web {
    #[command(flatten)]
    target: Target,
    /// The port; by default a free one.
    #[arg(long, value_name = "number", default_value_t = 0, hide_default_value = true)]
    port: u16,
    /// Only print the link.
    #[arg(long = "no-open")]
    no_open: bool,
    #[arg(hide = true)]
    args: Vec<String>,
}

struct Site {
    ui: Ui,
    api: Api,
    fleet: Fleet,
}

impl Web {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if !self.args.is_empty() {
            return console.wrong_number_of_arguments(0, self.args.len());
        }
        let api = self.target.open_in_own_datacenter().await?;
        api.send(Method::GET, "agent/version", &[], Vec::new())
            .await
            .context("Error asking the agent")?;
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, self.port)).await;
        let listener = listener.with_context(|| format!("Error opening the port {}", self.port))?;
        let (address, (ui, path)) = (listener.local_addr()?, Ui::with_link());
        let (link, port) = (format!("http://{address}{path}"), address.port());
        console.print(format_args!(
            "{link}\n\nIf no page opens, use this link. It works once. Ctrl-C ends the web UI."
        ))?;
        let opened = (!self.no_open).then(|| open_browser(&link)).flatten();
        if opened.is_none() {
            console.print(format_args!(
                "For a browser on another machine, run this there: ssh -NL {port}:127.0.0.1:{port} THIS-HOST"
            ))?;
        }
        console.flush()?;
        let fleet = Fleet::new(api.clone(), self.target.is_remote()?);
        tokio::select! {
            ended = interrupted() => ended.map(|()| DONE),
            failed = Arc::new(Site { ui, api, fleet }).serve(listener) => failed,
        }
    }
}

/// A page that leads to the link. It is removed when this is dropped.
struct Redirect(PathBuf);

impl Drop for Redirect {
    fn drop(&mut self) {
        drop(std::fs::remove_file(&self.0)); // it may be gone
    }
}

/// `None` if no browser was started. Without a display, `xdg-open` could start one in this terminal.
fn open_browser(link: &str) -> Option<Redirect> {
    let is_display = |name: &str| matches!(name, "DISPLAY" | "WAYLAND_DISPLAY" | "BROWSER");
    let program = if cfg!(target_os = "macos") {
        "open"
    } else {
        base::environment::all_variables().find(|(name, it)| is_display(name) && !it.is_empty())?;
        "xdg-open"
    };
    // As an argument, the link could be read and used by any user of this machine.
    let path = std::env::temp_dir().join(format!("portolan-{}.html", uuid::Uuid::new_v4()));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path).ok()?;
    let redirect = Redirect(path);
    writeln!(file, r#"<!doctype html><meta http-equiv="refresh" content="0;url={link}">"#).ok()?;
    let mut opener = tokio::process::Command::new(program);
    opener.arg(&redirect.0).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    opener.process_group(0).spawn().ok().map(|_| redirect)
}

impl Site {
    async fn serve(self: Arc<Self>, listener: TcpListener) -> Result<u8> {
        let mut connections = FuturesUnordered::new();
        loop {
            tokio::select! {
                accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => {
                    connections.push(Arc::clone(&self).serve_connection(accepted?.0));
                }
                Some(()) = connections.next() => {}
            }
        }
    }

    async fn serve_connection(self: Arc<Self>, stream: TcpStream) {
        let service =
            service_fn(|request| async { Ok::<_, Infallible>(self.answer(request).await) });
        let mut builder = http1::Builder::new();
        builder.timer(TokioTimer::new()).header_read_timeout(SILENCE_MAX);
        // An error ends only this connection, and the browser opens another one.
        drop(builder.serve_connection(TokioIo::new(stream), service).await);
    }

    async fn answer(&self, request: Request<Incoming>) -> Response<Body> {
        let (head, body) = request.into_parts();
        let body = axum::body::to_bytes(Body::new(body), ui::FORM_BYTES_MAX);
        // A form that is too long or too slow lacks its proof then, and is refused.
        let body = tokio::time::timeout(SILENCE_MAX, body).await.ok().and_then(Result::ok);
        let request = ui::Request {
            page: head.uri.path(),
            query: ui::decode_query(head.uri.query().unwrap_or_default().as_bytes()),
            headers: &head.headers,
            form: (head.method == Method::POST).then(|| body.as_deref().unwrap_or_default()),
            is_tls: false,
            has_sign_in: false,
        };
        let ui::Response { status, kind, headers, body } = self.ui.answer(request, self).await;
        let mut response = Response::new(Body::from(body));
        *response.status_mut() = status;
        response.headers_mut().extend(headers);
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
        response
    }
}

impl ui::Api for Site {
    fn ask<'a>(&'a self, question: Question<'a>) -> BoxFuture<'a, Result<Answer, ApiError>> {
        Box::pin(async move {
            let Question { method, route, name, query, body, .. } = question;
            let answer = self.api.send(method, ApiPath::named(route, name), query, body).await;
            let answer = answer.map_err(|error| ApiError::unreachable(format!("{error:#}")))?;
            Ok(Answer {
                status: answer.status,
                body: answer.body,
                needs_admin_socket: answer.needs_admin_socket,
            })
        })
    }

    fn engine<'a>(
        &'a self,
        host: &'a str,
        _: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Docker, ApiError>> {
        Box::pin(async move { self.fleet.connect(host).await.map_err(ApiError::unreachable) })
    }
}
