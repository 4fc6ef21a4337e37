//! A simulated Docker Engine. It serves the part of the API that an agent uses to watch containers.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use futures::StreamExt as _;
use parking_lot::Mutex;
use portolan::time::wall_seconds;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::UnixListener;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// A container of the simulated Engine.
#[derive(Clone, Debug, Default)]
pub(crate) struct Container {
    /// The name, from which the id is derived.
    pub(crate) name: String,
    /// Environment variables, each as `NAME=value`.
    pub(crate) variables: Vec<String>,
    /// The ports inside the container and on the host.
    pub(crate) ports: Vec<(u16, u16)>,
    /// The status of its health check.
    pub(crate) health: Option<&'static str>,
    /// The process id of its main process.
    pub(crate) process: Option<u32>,
    /// Where its network namespace is mounted.
    pub(crate) sandbox: Option<PathBuf>,
}

/// An Engine that listens on a socket in a folder of its own until it is dropped.
pub(crate) struct Engine {
    state: Shared,
    folder: TempDir,
    /// The server task, which is aborted when this is dropped.
    _serving: JoinSet<()>,
}

type Shared = Arc<Mutex<Containers>>;

#[derive(Default)]
struct Containers {
    /// The answer to `docker inspect` for each container, by id.
    running: BTreeMap<String, Bytes>,
    subscribers: Vec<mpsc::Sender<Value>>,
    /// The events so far. An agent asks for the last seconds again, because it lists the containers before it subscribes.
    past: Vec<Value>,
}

impl Container {
    fn id(&self) -> String {
        // Names differ mostly at their end, so the id starts with the end of the name.
        let digits = self.name.bytes().rev().flat_map(|byte| [byte >> 4, byte & 15]);
        let digits = digits.filter_map(|digit| char::from_digit(digit.into(), 16));
        digits.chain(std::iter::repeat('0')).take(64).collect()
    }

    /// The answer to `docker inspect`.
    fn inspected(&self) -> Value {
        let open = |host: u16| json!([{"HostIp": "0.0.0.0", "HostPort": host.to_string()}]);
        let ports = self.ports.iter().map(|(own, host)| (format!("{own}/tcp"), open(*host)));
        let ports: serde_json::Map<_, _> = ports.collect();
        let health =
            self.health.map(|status| json!({"Status": status, "FailingStreak": 0, "Log": []}));
        json!({
            "Id": self.id(),
            "Name": format!("/{}", self.name),
            "State": {"Status": "running", "Running": true, "Paused": false,
                "Pid": self.process, "Health": health},
            "Config": {"Image": "registry:5000/team/app:1", "Env": self.variables, "Labels": {}},
            "HostConfig": {"NetworkMode": "bridge"},
            "NetworkSettings": {"Ports": ports, "SandboxKey": self.sandbox},
        })
    }
}

impl Engine {
    /// Starts an Engine without containers.
    pub(crate) fn start() -> Self {
        let folder = TempDir::with_prefix("engine-").expect("a temporary folder");
        let listener = UnixListener::bind(folder.path().join("docker.sock")).expect("a socket");
        let state = Shared::default();
        let routes = Router::new().fallback(answer).with_state(Arc::clone(&state));
        let mut serving = JoinSet::new();
        serving.spawn(async move {
            axum::serve(listener, routes).await.expect("the socket stays open");
        });
        Self { state, folder, _serving: serving }
    }

    /// The value of `DOCKER_HOST` for this Engine.
    pub(crate) fn address(&self) -> String {
        let socket: PathBuf = self.folder.path().join("docker.sock");
        format!("unix://{}", socket.display())
    }

    /// Starts a container, or changes one that runs, and sends this event.
    pub(crate) fn put(&self, container: &Container, event: &str) {
        let inspected = Bytes::from(container.inspected().to_string());
        self.state.lock().running.insert(container.id(), inspected);
        self.send(container, event);
    }

    /// Ends a container.
    pub(crate) fn end(&self, container: &Container) {
        self.state.lock().running.remove(&container.id());
        self.send(container, "die");
    }

    fn send(&self, container: &Container, event: &str) {
        let event = json!({"Type": "container", "Action": event, "time": wall_seconds(),
            "Actor": {"ID": container.id(), "Attributes": {"name": container.name}}});
        let mut state = self.state.lock();
        state.subscribers.retain(|subscriber| subscriber.try_send(event.clone()).is_ok());
        state.past.push(event);
    }
}

impl Drop for Engine {
    /// Closes the event streams, because their connections would outlive the listener.
    fn drop(&mut self) {
        self.state.lock().subscribers.clear();
    }
}

/// Clients may put the version of the API before the path.
async fn answer(State(state): State<Shared>, request: Request) -> Response {
    let parts = request.uri().path().split('/').skip(1);
    let parts: Vec<_> = parts.skip_while(|part| part.starts_with("v1.")).collect();
    match parts.as_slice() {
        ["events"] => events(&state, request.uri().query().unwrap_or_default()),
        ["containers", "json"] => {
            let running = state.lock().running.keys().map(|id| json!({"Id": id})).collect();
            Value::Array(running).to_string().into_response()
        }
        ["containers", id, "json"] => inspect(&state, id),
        _ => (StatusCode::NOT_FOUND, "no such request").into_response(),
    }
}

fn events(state: &Shared, query: &str) -> Response {
    let since = query.split('&').find_map(|pair| pair.strip_prefix("since=")?.parse::<u64>().ok());
    let (sender, receiver) = mpsc::channel::<Value>(10_000);
    let mut state = state.lock();
    state.subscribers.push(sender);
    let is_wanted = |event: &&Value| since.is_some() && event["time"].as_u64() >= since;
    let past: Vec<_> = state.past.iter().filter(is_wanted).cloned().collect();
    let lines = futures::stream::unfold(receiver, async |mut receiver| {
        Some((receiver.recv().await?, receiver))
    });
    let lines = futures::stream::iter(past).chain(lines);
    let lines = lines.map(|event| Ok::<_, Infallible>(Bytes::from(format!("{event}\n"))));
    Response::new(Body::from_stream(lines))
}

/// An Engine also finds a container by the first digits of its id.
fn inspect(state: &Shared, id: &str) -> Response {
    let state = state.lock();
    let found = state.running.range(id.to_owned()..).next();
    let Some((_, container)) = found.filter(|(whole, _)| whole.starts_with(id)) else {
        let why = json!({"message": format!("No such container: {id}")}).to_string();
        return (StatusCode::NOT_FOUND, why).into_response();
    };
    container.clone().into_response()
}
