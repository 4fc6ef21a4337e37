//! Reads each request in the streams of a token for single projects, and sends those on that it may make.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use base::lifecycle::Tasks;
use bollard::errors::Error::DockerResponseServerError;
use bollard::models::{ExecConfig, ExecStartConfig};
use bytes::Bytes;
use engines::files::{self, Destination};
use engines::tunnel::{Purpose, Relay, Socket, engine_client};
use engines::volumes::{self, VolumeError, receive, send};
use fleet_types::confinement::{Access, Scope};
use fleet_types::mask::Mask;
use fleet_types::saved_logs::{LogQuery, SavedLog};
use futures::{FutureExt as _, TryStreamExt as _};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Either, Full, Limited, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, HOST, UPGRADE};
use hyper::service::service_fn;
use hyper::upgrade::{self, OnUpgrade};
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::io::{AsyncWriteExt as _, DuplexStream};
use tokio::sync::OnceCell;

use super::answers::answered_by;
use super::decide::{GateError, Guarded, Handling, PRIVILEGED, Result};
use super::readers::{Subject, rewritten};
use super::requests::{Kind, Listed};
use crate::admin::{Admin, AdminError, LogAccess};

/// How much of a stream is buffered in each direction, and the maximum length of a request's head, in bytes.
const BUFFER_BYTES: usize = 64 << 10;
/// Maximum length of the command and the variables of an `exec`, in bytes.
const EXEC_BYTES_MAX: usize = 256 << 10;
const REGISTRY_LOGIN: &str = "x-registry-auth";

type Body = Either<Incoming, Full<Bytes>>;
/// The right side is an answer that is rewritten while it arrives.
type AnswerBody = Either<Body, UnsyncBoxBody<Bytes, io::Error>>;
/// The caller's connection and the Engine's, once both carry the streams of a process.
type Upgrades = Mutex<Option<(OnUpgrade, OnUpgrade)>>;

/// Stands between one connection of a token for single projects and the hosts.
pub struct Gate {
    admin: Admin,
    scope: Scope,
    hosts: Relay,
    /// How the log names the token.
    caller: String,
    tasks: Tasks,
    /// The Engines that have answered, by their hosts.
    engines: Mutex<BTreeMap<String, Arc<Guarded>>>,
}

impl Gate {
    /// Returns a relay that reaches of `hosts` only what belongs to the projects of `scope`.
    pub fn relay(hosts: &Relay, admin: Admin, scope: Scope, caller: String, tasks: Tasks) -> Relay {
        let gate = Arc::new(Self {
            admin,
            scope,
            caller,
            hosts: hosts.clone(),
            tasks,
            engines: Mutex::default(),
        });
        hosts.through(move |host, purpose| Arc::clone(&gate).open(host, purpose).boxed())
    }

    async fn open(self: Arc<Self>, host: String, purpose: Purpose) -> io::Result<Box<dyn Socket>> {
        let ((near, far), tasks) = (tokio::io::duplex(BUFFER_BYTES), self.tasks.clone());
        let work = match purpose {
            Purpose::Engine => {
                let engine = self.engine(host).await?;
                async move { self.serve_engine(&engine, far).await }.boxed()
            }
            Purpose::Volumes => async move { self.serve_agent(&host, far).await }.boxed(),
            // A port on the container's loopback often asks for no password, so this needs the right to `exec`.
            Purpose::Port(port) => {
                let engine = self.engine(host).await?;
                engine.enter(&port.container).boxed().await.map_err(io::Error::other)?;
                return self.hosts.port(&engine.host, port).await;
            }
        };
        Ok(answered_by(work, near, &tasks))
    }

    async fn engine(&self, host: String) -> io::Result<Arc<Guarded>> {
        if let Some(known) = self.engines.lock().get(&host) {
            return Ok(Arc::clone(known));
        }
        let (hosts, name) = (self.hosts.clone(), host.clone());
        let engine = engine_client(&self.tasks, move || hosts.engine(&name)).await;
        let new = Guarded {
            admin: self.admin.clone(),
            scope: self.scope.clone(),
            host: host.clone(),
            engine: engine.map_err(io::Error::other)?,
            earlier_images: OnceCell::new(),
        };
        Ok(Arc::clone(self.engines.lock().entry(host).or_insert(Arc::new(new))))
    }

    /// An agent takes one request from a stream.
    async fn serve_agent(&self, host: &str, mut caller: DuplexStream) -> io::Result<()> {
        let request = receive(&mut caller).await?;
        let mut masked = None;
        let is_allowed = match &request {
            volumes::Request::Files {
                project,
                request: files::Request::Receive(Destination::Store),
            } => self.scope.allows(project, Access::Write),
            volumes::Request::SavedLogs(query) => {
                let access = self.admin.log_access(&self.scope, &query.log_id).await;
                match access.map_err(io::Error::other)? {
                    LogAccess::Denied => false,
                    LogAccess::Whole => true,
                    LogAccess::Masked(mask) => {
                        masked = Some((query, mask));
                        true
                    }
                }
            }
            // A subscriber can delay the starts.
            volumes::Request::Starts(interest) => {
                self.scope.allows(&interest.project, Access::Write)
            }
            _ => false,
        };
        let error = if is_allowed {
            match self.hosts.volumes(host).await {
                Ok(mut agent) => {
                    if let Some((query, mask)) = masked {
                        return send_masked_logs(agent, caller, query, &mask).await;
                    }
                    send(&mut agent, &request).await?;
                    return splice(caller, agent).await;
                }
                Err(error) => error.into(),
            }
        } else {
            GateError::Denied("reach these files of a host")
        };
        let refusal = Err(VolumeError(error.to_string()));
        match request {
            volumes::Request::Files { request: files::Request::Receive(_), .. } => {
                send(&mut caller, &files::Reply::Done(refusal)).await
            }
            _ => send(&mut caller, &refusal).await,
        }
    }

    async fn serve_engine(&self, engine: &Guarded, caller: DuplexStream) -> io::Result<()> {
        let upgrades = &Upgrades::default();
        let service = service_fn(|request| {
            let answer = self.answer(engine, request, upgrades).boxed();
            answer.map(|answer| Ok::<_, Infallible>(answer.unwrap_or_else(failure))).boxed()
        });
        let connection = hyper::server::conn::http1::Builder::new()
            .max_buf_size(BUFFER_BYTES)
            .serve_connection(TokioIo::new(caller), service);
        if connection.with_upgrades().boxed().await.is_err() {
            return Ok(()); // HTTP shows by itself that an answer is incomplete
        }
        let Some((caller, process)) = upgrades.lock().take() else { return Ok(()) };
        let (caller, process) = tokio::try_join!(caller, process).map_err(io::Error::other)?;
        splice(TokioIo::new(caller), TokioIo::new(process)).await
    }

    async fn answer(
        &self,
        engine: &Guarded,
        mut request: Request<Incoming>,
        upgrades: &Upgrades,
    ) -> Result<Response<AnswerBody>> {
        let unlisted = GateError::Denied("build, copy or push images, or manage a Docker Engine");
        let mut listed = Listed::find(request.method(), request.uri()).ok_or(unlisted)?;
        let handling = engine.decide(&mut listed).boxed().await?;
        if let Handling::Answer(answer) = &handling {
            return Ok(Response::new(Either::Left(json_body(answer))));
        }

        // The command line announces its commands, but a token may come with any other client.
        if request.method() != Method::GET && !matches!(listed.kind, Kind::Exec | Kind::StartExec) {
            let (caller, host) = (&self.caller, &engine.host);
            let path = request.uri().path();
            tracing::info!(caller, host, path, "a token for single projects uses an Engine");
        }

        let caller = upgrade::on(&mut request);
        let request = rewrite(request, &listed).await?;
        let stream = TokioIo::new(self.hosts.engine(&engine.host).await?);
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(stream).await.map_err(io::Error::other)?;
        // An error of the connection reaches the caller through the answer.
        self.tasks.spawn_until_shutdown(connection.with_upgrades().map(drop));
        let mut response = sender.send_request(request).await.map_err(io::Error::other)?;
        if let Handling::Rewrite(subject, mask) = handling {
            return Ok(for_reader(response, subject, mask));
        }
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            *upgrades.lock() = Some((caller, upgrade::on(&mut response)));
        }
        Ok(response.map(|body| Either::Left(Either::Left(body))))
    }
}

/// Passes the saved logs that a host sends on to a token that only reads.
async fn send_masked_logs(
    mut agent: impl Socket,
    mut caller: DuplexStream,
    query: &LogQuery,
    mask: &Mask,
) -> io::Result<()> {
    send(&mut agent, &volumes::Request::SavedLogs(query.without_search())).await?;
    loop {
        let mut answer: volumes::Result<Option<SavedLog>> = receive(&mut agent).await?;
        let Ok(Some(log)) = &mut answer else { return send(&mut caller, &answer).await };
        mask.saved_log(log, query);
        send(&mut caller, &answer).await?;
    }
}

/// The Engine's answer for a token that only reads.
fn for_reader(response: Response<Incoming>, subject: Subject, mask: Mask) -> Response<AnswerBody> {
    let (mut head, body) = response.into_parts();
    head.headers.remove(CONTENT_LENGTH);
    let subject = if head.status.is_success() { subject } else { Subject::Refusal };
    let parts = rewritten(body.into_data_stream().map_err(io::Error::other), subject, mask);
    Response::from_parts(
        head,
        Either::Right(StreamBody::new(parts.map_ok(Frame::data)).boxed_unsync()),
    )
}

/// Writes the request for the Engine. That also reads parameters from a body, and the fields of JSON in any case of
/// letters, so only an archive goes on as it is.
async fn rewrite(request: Request<Incoming>, listed: &Listed) -> Result<Request<Body>> {
    let (head, body) = request.into_parts();
    let body = match listed.kind {
        Kind::Upload => Either::Left(body),
        Kind::CreateExec => match decode(body).await? {
            ExecConfig { privileged: Some(true), .. } => return Err(PRIVILEGED),
            exec => json_body(&json!(exec)),
        },
        Kind::StartExec => json_body(&json!(decode::<ExecStartConfig>(body).await?)),
        _ => Either::Right(Full::default()),
    };
    let kind = if listed.kind == Kind::Upload { "application/x-tar" } else { "application/json" };
    let mut new = Request::builder().method(head.method).uri(listed.target());
    new = new.header(HOST, "docker").header(CONTENT_TYPE, kind);
    if let Some(login) = head.headers.get(REGISTRY_LOGIN) {
        new = new.header(REGISTRY_LOGIN, login);
    }
    if matches!(listed.kind, Kind::Attach | Kind::StartExec) && head.headers.contains_key(UPGRADE) {
        new = new.header(CONNECTION, "Upgrade").header(UPGRADE, "tcp");
    }
    Ok(new.body(body).map_err(io::Error::other)?)
}

async fn decode<T: DeserializeOwned>(body: Incoming) -> io::Result<T> {
    let body =
        Limited::new(body, EXEC_BYTES_MAX).collect().boxed().await.map_err(io::Error::other)?;
    Ok(serde_json::from_slice(&body.to_bytes())?)
}

fn json_body(value: &Value) -> Body {
    Either::Right(Full::from(value.to_string()))
}

/// An error in the form of an Engine.
fn failure(error: GateError) -> Response<AnswerBody> {
    let (status, message) = match error {
        GateError::Engine(DockerResponseServerError { status_code, message }) => {
            (status_code, message)
        }
        GateError::Denied(_)
        | GateError::Lacks { .. }
        | GateError::Admin(AdminError::Forbidden(_)) => (403, error.to_string()),
        _ => (502, error.to_string()),
    };
    let mut response = Response::new(Either::Left(json_body(&json!({ "message": message }))));
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
    response
}

/// Copies in both directions until the host's output ends. A process may end without reading its input.
async fn splice(caller: impl Socket, host: impl Socket) -> io::Result<()> {
    let (mut from_caller, mut to_caller) = tokio::io::split(caller);
    let (mut from_host, mut to_host) = tokio::io::split(host);
    let input = async {
        drop(tokio::io::copy(&mut from_caller, &mut to_host).await);
        drop(to_host.shutdown().await);
        std::future::pending().await
    };
    tokio::select! {
        never = input => never,
        output = tokio::io::copy(&mut from_host, &mut to_caller) => match output {
            // An Engine's socket reports a reset, after all data, if the Engine has left input unread.
            Err(error) if error.kind() != io::ErrorKind::ConnectionReset => Err(error),
            _ => Ok(()),
        },
    }
}
