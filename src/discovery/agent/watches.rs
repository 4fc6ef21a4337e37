//! The watches of the configuration. Each watch repeats a blocking read and calls its handler after
//! every change. The handler runs a program or sends an HTTP request.
//!
//! As in Consul, a watch reads from the HTTP API of this agent, because the handler gets the JSON
//! of that API. The module `watch` is something else: it notifies blocking reads inside a server.

use std::io;
use std::pin::pin;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Tasks;
use base::limits::{WATCH_ANSWER_BYTES_MAX, WATCH_OUTPUT_BYTES_MAX, WATCH_RUN_MAX};
use base::proxy::Proxies;
use base::time;
use futures::future::{Either, select};
use parking_lot::Mutex;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use reqwest::{Client, Method, RequestBuilder, Response, Url};
use serde_json::Value;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::checks::{Tail, http_client, http_error, own_client, plain, read_rest, start_program};

/// How long one blocking read waits for a change. Source: Consul, "Blocking Queries".
const WAIT: &str = "10m";

/// The timeout of one read: the wait, the jitter that the API adds, and some time for the answer.
const READ_MAX: Duration = Duration::from_mins(12);

/// The pause after the first failed read. The pause grows with the square of the number of
/// failures. Source: the observed behaviour of Consul's watches.
const RETRY: Duration = Duration::from_secs(5);

/// Maximum pause after a failed read. Source: the observed behaviour of Consul's watches.
const RETRY_MAX: Duration = Duration::from_mins(3);

/// Minimum time between two reads if the first read has returned nothing new.
const READ_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Turns an answer into the JSON for the handler. The arguments are the HTTP status, the body
/// (`None` if the status is not 200), and the last known index. If the function returns `None`, the
/// answer is an error.
pub type WatchFormat = Arc<dyn Fn(u16, Option<Value>, u64) -> Option<Value> + Send + Sync>;

/// One watch.
#[derive(Clone)]
pub struct Watch {
    /// The type of the watch, for the log.
    pub kind: String,
    /// The path after `/v1/`, without the name.
    pub route: &'static str,
    /// The key, service, state or id to watch, not encoded. Empty if the route is complete without
    /// it.
    pub name: String,
    /// The query parameters, not encoded.
    pub query: Vec<(&'static str, String)>,
    /// Whether this watch is for events. The index of events only identifies an answer, and this
    /// index may decrease.
    pub events: bool,
    /// Whether the API identifies answers by a hash and not by an index.
    pub hashed: bool,
    /// Turns an answer into the JSON for the handler.
    pub show: WatchFormat,
    /// The token for the reads. Empty means no token.
    pub token: String,
    /// What to do after a change.
    pub handler: Handler,
}

/// What a watch does after a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Handler {
    /// Runs a program with these arguments. The program gets the JSON on its standard input and the
    /// index in `CONSUL_INDEX`.
    Program(Vec<String>),
    /// Sends an HTTP request with the JSON as its body.
    Call(HttpCall),
}

/// The HTTP request of a watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpCall {
    /// The URL.
    pub url: String,
    /// The method.
    pub method: String,
    /// The timeout.
    pub timeout: Duration,
    /// The names and values of the headers.
    pub header: Vec<(String, String)>,
    /// Whether any certificate is accepted.
    pub tls_skip_verify: bool,
}

/// Returns an address of this agent's HTTP API, if it has one at the moment: a URL such as
/// `http://127.0.0.1:8500`, or `unix://` and a path.
pub type OwnApi = Arc<dyn Fn() -> Option<String> + Send + Sync>;

/// The running watches. Dropping this stops them.
pub struct Watches {
    api: OwnApi,
    tasks: Tasks,
    /// The running watches subscribe to this sender. Dropping it stops them.
    round: Mutex<watch::Sender<()>>,
}

impl Watches {
    /// Creates the collection without a watch.
    pub fn new(api: OwnApi, tasks: Tasks) -> Self {
        Self { api, tasks, round: Mutex::new(watch::Sender::new(())) }
    }

    /// Stops all running watches with their programs, and starts `watches`. Each new watch calls
    /// its handler once at the start, as in Consul after a reload.
    pub fn replace(&self, watches: Vec<Watch>) {
        let sender = watch::Sender::new(());
        for watch in watches {
            let (mut ended, mut shutdown) = (sender.subscribe(), self.tasks.shutdown());
            let api = Arc::clone(&self.api);
            self.tasks.spawn(async move {
                tokio::select! {
                    () = shutdown.wait() => {}
                    _ = ended.changed() => {} // an error means that the sender was dropped
                    () = Box::pin(run_watch(&api, &watch)) => {}
                }
            });
        }
        *self.round.lock() = sender;
    }
}

/// Identifies an answer of the API by its index or its hash. Empty before the first answer.
#[derive(Debug, Default)]
struct Position {
    index: u64,
    hash: String,
}

/// Runs a watch. Never returns, unless no HTTP client can be built.
async fn run_watch(api: &OwnApi, watch: &Watch) {
    let skip_verify = matches!(&watch.handler, Handler::Call(call) if call.tls_skip_verify);
    let outer = match http_client(skip_verify, Proxies::from_environment()) {
        Ok(client) => client,
        Err(error) => {
            return tracing::error!(kind = watch.kind, %error, "cannot start a watch");
        }
    };
    let (mut shown, mut known, mut failures) = (None, Position::default(), 0);
    loop {
        let begun = time::now();
        let (next, position) = match read(api, watch, &known).await {
            Ok(read) => read,
            Err(error) => {
                failures = u32::min(failures + 1, 100);
                let pause = RETRY_MAX.min(RETRY * failures * failures);
                let pause = pause + time::jitter(pause, 16, time::random());
                tracing::error!(
                    kind = watch.kind,
                    name = watch.name,
                    error,
                    ?pause,
                    "Watch errored"
                );
                sleep(pause).await;
                continue;
            }
        };
        failures = 0;
        let at = position.index;
        let same = if watch.events {
            at == known.index && shown.is_some()
        } else {
            shown.as_ref() == Some(&next)
        };
        // Only the index of events may decrease. For all other watches, a lower index means that
        // the state was replaced, so start again without an index.
        let falls = at < known.index && !watch.events;
        known = if falls { Position::default() } else { position };
        if same {
            sleep(READ_INTERVAL_MIN.saturating_sub(begun.elapsed())).await;
            continue;
        }
        call_handler(&outer, watch, &next, at).await;
        shown = Some(next);
    }
}

/// Reads from the API, and waits until the answer differs from the `known` one.
async fn read(api: &OwnApi, watch: &Watch, known: &Position) -> Result<(Value, Position), String> {
    let api = api().ok_or("the HTTP API of this agent has no address")?;
    let socket = api.strip_prefix("unix://");
    let client = own_client(socket)?;
    let base = if socket.is_some() { "http://localhost" } else { &api };
    let mut url = Url::parse(base).map_err(|error| error.to_string())?;
    url.path_segments_mut()
        .map_err(|()| "the address of the HTTP API has no path".to_owned())?
        .extend(["v1"])
        .extend(watch.route.trim_end_matches('/').split('/'))
        // The name is one segment of the path: slashes and dots in it are escaped.
        .extend(Some(&watch.name).filter(|name| !name.is_empty()));
    {
        let mut query = url.query_pairs_mut();
        query.extend_pairs(watch.query.iter().map(|(name, value)| (*name, value.as_str())));
        if known.index != 0 {
            query.append_pair("index", &known.index.to_string()).append_pair("wait", WAIT);
        }
        if !known.hash.is_empty() {
            query.append_pair("hash", &known.hash).append_pair("wait", WAIT);
        }
    }
    let mut request = client.get(url).timeout(READ_MAX).header("User-Agent", "portolan watch");
    if !watch.token.is_empty() {
        request = request.header("X-Consul-Token", &watch.token);
    }
    let answer = request.send().await.map_err(|error| http_error(&error))?;
    let status = answer.status().as_u16();
    let header = |name: &str| answer.headers().get(name).and_then(|value| value.to_str().ok());
    let position = if watch.hashed {
        Position { index: 0, hash: header("x-consul-contenthash").unwrap_or_default().to_owned() }
    } else {
        let index = header("x-consul-index").and_then(|text| text.parse().ok());
        Position { index: index.unwrap_or_default(), hash: String::new() }
    };
    let body = read_body(answer).await?;
    let value = if status == 200 {
        Some(serde_json::from_slice(&body).map_err(|error| error.to_string())?)
    } else {
        None
    };
    let shown = (watch.show)(status, value, known.index);
    let failed = || match status {
        403 => format!("Unexpected response code: 403 ({})", String::from_utf8_lossy(&body)),
        _ => format!("Unexpected response code: {status}"),
    };
    shown.map(|shown| (shown, position)).ok_or_else(failed)
}

async fn read_body(mut answer: Response) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    while let Some(chunk) = answer.chunk().await.map_err(|error| http_error(&error))? {
        if body.len() + chunk.len() > WATCH_ANSWER_BYTES_MAX {
            return Err(format!("the answer is longer than {WATCH_ANSWER_BYTES_MAX} bytes"));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// Runs the handler and waits for its end. A failure is logged and not retried, as in Consul. The
/// output of a program may hold secrets, so only the debug log contains the output.
async fn call_handler(client: &Client, watch: &Watch, view: &Value, index: u64) {
    let mut text = view.to_string().into_bytes();
    text.push(b'\n');
    match &watch.handler {
        Handler::Program(args) => {
            let name = args.first().map_or("", String::as_str);
            let (ended, output) = match timeout(WATCH_RUN_MAX, run(args, &text, index)).await {
                Ok(ended) => ended,
                Err(_elapsed) => {
                    (Err("it ran for too long and was killed".to_owned()), String::new())
                }
            };
            if let Err(error) = ended {
                tracing::error!(handler = name, error, "Failed to run watch handler");
            }
            tracing::debug!(handler = name, output, "watch handler output");
        }
        Handler::Call(call) => {
            if let Err(error) = send(client, call, text, index).await {
                tracing::error!(handler = call.url, error, "Failed to invoke http watch handler");
            }
        }
    }
}

/// Runs a program in its own process group. Dropping the future kills the group.
async fn run(args: &[String], input: &[u8], index: u64) -> (Result<(), String>, String) {
    let mut tail = Tail::new(WATCH_OUTPUT_BYTES_MAX);
    let ended = run_program(args, input, index, &mut tail).await;
    (ended, tail.captured())
}

async fn run_program(
    args: &[String],
    input: &[u8],
    index: u64,
    tail: &mut Tail,
) -> Result<(), String> {
    let (program, rest) = args.split_first().ok_or("need an executable to run")?;
    let mut command = Command::new(program);
    command.args(rest).env("CONSUL_INDEX", index.to_string());
    command.stdin(std::process::Stdio::piped());
    let (mut group, mut output) = start_program(command, program)?;
    let stdin = group.input();
    let feed = async move {
        let Some(mut stdin) = stdin else { return Ok(()) };
        match stdin.write_all(input).await {
            // A program that does not read its input has not failed.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            fed => fed,
        }
    };
    let ended = match select(pin!(feed), pin!(group.wait(&mut output, tail))).await {
        Either::Left((fed, ended)) => {
            fed.map_err(|error| plain(&error))?;
            ended.await
        }
        // A process that the program has left in the background may keep the input open.
        Either::Right((ended, _feed)) => ended,
    };
    read_rest(output, tail).await;
    exit_error(ended.map_err(|error| plain(&error))?).map_or(Ok(()), Err)
}

/// How a program has failed, with the same text as in Consul; `None` if it has succeeded.
fn exit_error(status: ExitStatus) -> Option<String> {
    use std::os::unix::process::ExitStatusExt as _;
    match (status.code(), status.signal()) {
        (Some(0), _) => None,
        (Some(code), _) => Some(format!("exit status {code}")),
        (None, Some(9)) => Some("signal: killed".to_owned()),
        (None, Some(15)) => Some("signal: terminated".to_owned()),
        (None, signal) => Some(format!("signal: {}", signal.unwrap_or_default())),
    }
}

async fn send(client: &Client, call: &HttpCall, body: Vec<u8>, index: u64) -> Result<(), String> {
    let request = request(client, call, index)?.body(body);
    let mut answer = request.send().await.map_err(|error| http_error(&error))?;
    let status = answer.status();
    let mut tail = Tail::new(WATCH_OUTPUT_BYTES_MAX);
    while tail.seen() < WATCH_OUTPUT_BYTES_MAX as u64 {
        let Ok(Some(chunk)) = answer.chunk().await else { break };
        tail.push(&chunk);
    }
    let output = tail.text();
    tracing::debug!(handler = call.url, %status, output, "http watch handler output");
    if status.is_success() { Ok(()) } else { Err(format!("{status}: {output}")) }
}

fn request(client: &Client, call: &HttpCall, index: u64) -> Result<RequestBuilder, String> {
    let method = Method::from_bytes(call.method.as_bytes()).map_err(|error| error.to_string())?;
    let mut headers = HeaderMap::new();
    for (name, value) in &call.header {
        let name = HeaderName::from_bytes(name.as_bytes()).map_err(|error| error.to_string())?;
        headers.append(name, HeaderValue::from_str(value).map_err(|error| error.to_string())?);
    }
    headers.entry(CONTENT_TYPE).or_insert(HeaderValue::from_static("application/json"));
    headers.insert("x-consul-index", HeaderValue::from(index));
    Ok(client.request(method, &call.url).headers(headers).timeout(call.timeout))
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    async fn request_of(stream: &mut TcpStream) -> String {
        let mut text = Vec::new();
        let mut buffer = [0; 4096];
        loop {
            let count = stream.read(&mut buffer).await.unwrap();
            text.extend_from_slice(buffer.get(..count).unwrap());
            let all = String::from_utf8_lossy(&text).into_owned();
            if count == 0 || all.ends_with("\r\n\r\n") || all.ends_with("}\n") {
                return all;
            }
        }
    }

    async fn answer(stream: &mut TcpStream, index: u64, body: &str) {
        let length = body.len();
        let head = format!("HTTP/1.1 200 OK\r\nX-Consul-Index: {index}\r\n");
        let rest = format!("Content-Length: {length}\r\nConnection: close\r\n\r\n{body}");
        stream.write_all(format!("{head}{rest}").as_bytes()).await.unwrap();
    }

    fn watch(handler: Handler) -> Watch {
        Watch {
            kind: "key".to_owned(),
            route: "kv/",
            name: "a b//c".to_owned(),
            query: vec![("dc", "x y".to_owned())],
            events: false,
            hashed: false,
            show: Arc::new(|_, value, _| value),
            token: String::new(),
            handler,
        }
    }

    #[tokio::test]
    async fn the_handler_is_called_for_every_change_and_nothing_else() {
        let (api, receiver) = (
            TcpListener::bind("127.0.0.1:0").await.unwrap(),
            TcpListener::bind("127.0.0.1:0").await.unwrap(),
        );
        let call = HttpCall {
            url: format!("http://{}/h", receiver.local_addr().unwrap()),
            method: "PUT".to_owned(),
            timeout: Duration::from_secs(20),
            header: vec![("X-A".to_owned(), "1".to_owned()), ("X-A".to_owned(), "2".to_owned())],
            tls_skip_verify: false,
        };
        let tasks = Tasks::new();
        let url = format!("http://{}", api.local_addr().unwrap());
        let watches = Watches::new(Arc::new(move || Some(url.clone())), tasks.clone());
        watches.replace(vec![watch(Handler::Call(call))]);
        let asked = async |index: u64, body: &str| {
            let (mut stream, _) = api.accept().await.unwrap();
            let text = request_of(&mut stream).await;
            answer(&mut stream, index, body).await;
            text.lines().next().unwrap_or_default().to_owned()
        };
        let received = async || {
            let (mut stream, _) = receiver.accept().await.unwrap();
            let text = request_of(&mut stream).await;
            answer(&mut stream, 0, "").await;
            text
        };
        assert_eq!(asked(7, "{\"v\":1}").await, "GET /v1/kv/a%20b%2F%2Fc?dc=x+y HTTP/1.1");
        let request = received().await;
        assert!(request.starts_with("PUT /h HTTP/1.1\r\n"), "{request}");
        for part in
            ["x-consul-index: 7", "x-a: 1", "x-a: 2", "application/json", "\n\r\n{\"v\":1}\n"]
        {
            assert!(request.contains(part), "{part}: {request}");
        }
        let next = "GET /v1/kv/a%20b%2F%2Fc?dc=x+y&index=7&wait=10m HTTP/1.1";
        assert_eq!(asked(8, "{\"v\":1}").await, next);
        assert_eq!(asked(9, "{\"v\":2}").await, next.replace('7', "8"));
        assert!(received().await.ends_with("{\"v\":2}\n"));
        assert_eq!(tasks.stop(Duration::from_secs(20)).await, 0);
    }

    #[tokio::test]
    async fn a_hash_replaces_the_index_where_the_api_has_none() {
        let api = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = format!("http://{}", api.local_addr().unwrap());
        let own = Watch { hashed: true, ..watch(Handler::Program(Vec::new())) };
        let asked = async {
            let (mut stream, _) = api.accept().await.unwrap();
            let text = request_of(&mut stream).await;
            let head = "HTTP/1.1 200 OK\r\nX-Consul-ContentHash: 4b\r\nContent-Length: 2\r\n\r\n{}";
            stream.write_all(head.as_bytes()).await.unwrap();
            text.lines().next().unwrap_or_default().to_owned()
        };
        let known = Position { index: 0, hash: "3a".to_owned() };
        let at: OwnApi = Arc::new(move || Some(at.clone()));
        let (asked, read) = tokio::join!(asked, read(&at, &own, &known));
        assert_eq!(asked, "GET /v1/kv/a%20b%2F%2Fc?dc=x+y&hash=3a&wait=10m HTTP/1.1");
        assert_eq!(read.unwrap().1.hash, "4b");
    }

    #[tokio::test]
    async fn a_program_gets_the_json_and_the_index_and_its_failure_is_returned() {
        let table = [
            ("cat; echo $CONSUL_INDEX", Ok(()), "{}\n7\n"),
            ("exit 3", Err("exit status 3".to_owned()), ""),
            ("echo no >&2; kill -9 $$", Err("signal: killed".to_owned()), "no\n"),
        ];
        for (line, ended, output) in table {
            let args = ["/bin/sh", "-c", line].map(str::to_owned);
            assert_eq!(run(&args, b"{}\n", 7).await, (ended, output.to_owned()), "{line}");
        }
        // A process in the background keeps the output open.
        let args = ["/bin/sh", "-c", "sleep 5 & echo up"].map(str::to_owned);
        let ended = timeout(Duration::from_secs(4), run(&args, b"", 7)).await;
        assert_eq!(ended.unwrap(), (Ok(()), "up\n".to_owned()));
        let missing = Err("fork/exec /nope: no such file or directory".to_owned());
        assert_eq!(run(&["/nope".to_owned()], b"", 7).await, (missing, String::new()));
        assert_eq!(run(&[], b"", 7).await.0, Err("need an executable to run".to_owned()));
        // The input is larger than the buffer of a pipe, and the program does not read it.
        let args = ["/bin/sh", "-c", "exec true"].map(str::to_owned);
        assert_eq!(run(&args, &vec![b'x'; 1 << 20], 7).await.0, Ok(()));
    }

    #[tokio::test]
    async fn replacing_a_watch_kills_its_program() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("id");
        let line = format!("echo $$ > {}; exec sleep 600", file.display());
        let api = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let tasks = Tasks::new();
        let url = format!("http://{}", api.local_addr().unwrap());
        let watches = Watches::new(Arc::new(move || Some(url.clone())), tasks.clone());
        let args = ["/bin/sh", "-c", &line].map(str::to_owned).to_vec();
        watches.replace(vec![watch(Handler::Program(args))]);
        let (mut stream, _) = api.accept().await.unwrap();
        request_of(&mut stream).await;
        answer(&mut stream, 7, "{}").await;
        let process = loop {
            let text = tokio::fs::read_to_string(&file).await.unwrap_or_default();
            if let Some(id) = text.strip_suffix('\n') {
                break format!("/proc/{id}/stat");
            }
            tokio::task::yield_now().await;
        };
        watches.replace(Vec::new());
        let lives = || {
            let state = std::fs::read_to_string(&process).unwrap_or_default();
            state.contains(") ") && !state.contains(") Z ")
        };
        while lives() {
            tokio::task::yield_now().await;
        }
        assert_eq!(tasks.stop(Duration::from_secs(20)).await, 0);
    }
}
