//! Tests of the whole server with real connections. Each test has its own function that answers
//! requests.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, Response};
use base::lifecycle::Tasks;
use base::limits::{
    HTTP_HEAD_BYTES_MAX, HTTP_HEAD_TIME_MAX, HTTP_IDLE_MAX, HTTP_WRITE_SILENCE_MAX,
};
use base::telemetry::Metrics;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use super::{Limits, run};
use crate::quota::{Amounts, Quota, Resource};

/// Starts a listener and returns its address.
async fn start<A, F>(limits: Limits, answer: A) -> (Tasks, std::net::SocketAddr)
where
    A: Fn(Request<Body>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<Body>> + Send + 'static,
{
    start_with_quotas(limits, move |request, _quota| answer(request)).await
}

async fn start_with_quotas<A, F>(limits: Limits, answer: A) -> (Tasks, std::net::SocketAddr)
where
    A: Fn(Request<Body>, Arc<Quota>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<Body>> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let tasks = Tasks::new();
    let inner = tasks.clone();
    let answer = move |request, quota, _connection| answer(request, quota);
    tasks.spawn(async move { run(listener, limits, Metrics::new(), answer, &inner).await });
    (tasks, address)
}

async fn ask(stream: &mut TcpStream, path: &str) {
    let head = format!("GET {path} HTTP/1.1\r\nHost: x\r\n\r\n");
    stream.write_all(head.as_bytes()).await.unwrap();
}

async fn read_until(stream: &mut TcpStream, end: &str) -> String {
    let mut text = String::new();
    let mut part = [0; 512];
    while !text.ends_with(end) {
        let count = stream.read(&mut part).await.unwrap();
        assert!(count > 0, "closed behind {text:?}");
        text.push_str(std::str::from_utf8(&part[..count]).unwrap());
    }
    text
}

async fn hello(_: Request<Body>) -> Response<Body> {
    Response::builder().header("x-consul-knownleader", "true").body("hello".into()).unwrap()
}

#[tokio::test]
async fn a_connection_serves_several_requests_and_headers_are_spelt_as_in_go() {
    let (tasks, address) = start(Limits::default(), hello).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    for _ in 0..2 {
        ask(&mut stream, "/").await;
        let text = read_until(&mut stream, "hello").await;
        assert!(text.contains("\r\nX-Consul-Knownleader: true\r\n"), "{text}");
    }
    assert_eq!(tasks.stop(Duration::from_secs(5)).await, 0);
}

/// Go accepts such a request line too. When the second line is escaped, it no longer fits into
/// hyper's buffer.
#[tokio::test]
async fn a_request_line_may_hold_raw_angle_brackets() {
    let answer = |request: Request<Body>| async move {
        let query = request.uri().query().unwrap_or_default().len();
        Response::new(Body::from(format!("{query} is the length")))
    };
    let (tasks, address) = start(Limits::default(), answer).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    for marks in [1, 5000] {
        ask(&mut stream, &format!("/?{}", "<".repeat(marks))).await;
        let text = read_until(&mut stream, "is the length").await;
        assert!(text.ends_with(&format!("\r\n{} is the length", 3 * marks)), "{text}");
    }
    assert_eq!(tasks.stop(Duration::from_secs(5)).await, 0);
}

/// A request line may arrive in several pieces.
#[tokio::test(start_paused = true)]
async fn each_piece_of_a_request_line_is_escaped() {
    let answer = |request: Request<Body>| async move {
        Response::new(Body::from(format!("{} is the query", request.uri().query().unwrap_or(""))))
    };
    let (_tasks, address) = start(Limits::default(), answer).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    for piece in ["GET /?<", "a>", "b HTTP/1.1\r\nHost: \"x\"\r\n\r\n"] {
        stream.write_all(piece.as_bytes()).await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let text = read_until(&mut stream, "is the query").await;
    assert!(text.ends_with("\r\n%3Ca%3Eb is the query"), "{text}");
}

/// An answer may come before the body of its request was read. The rest of this body must not be
/// treated as another request. If the rest is short, the connection stays open.
#[tokio::test(start_paused = true)]
async fn a_body_that_no_handler_reads_is_no_request() {
    let answer = |request: Request<Body>| async move {
        tokio::time::sleep(Duration::from_secs(2)).await;
        hello(request).await
    };
    let (_tasks, address) = start(Limits::default(), answer).await;
    // hyper reads the first 8,192 bytes before the answer. If the server escaped the quotes in the
    // rest, the rest would be longer by exactly one request.
    for (before, answers) in [(0, 2), (8_192, 2), (100_000, 2), (1_000_000, 1)] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let body = "a".repeat(before) + &"\"".repeat(14) + "GET / HTTP/1.1\r\nHost: xy\r\n\r\n";
        let length = body.len();
        let head = format!("PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: {length}\r\n\r\n");
        stream.write_all(head.as_bytes()).await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        let (mut reader, mut writer) = stream.into_split();
        let next = "GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
        let request = body + next;
        let mut text = Vec::new();
        // The server closes the connection instead of reading the longest body, so both may fail.
        let (sent, read) =
            tokio::join!(writer.write_all(request.as_bytes()), reader.read_to_end(&mut text));
        drop((sent, read));
        let text = String::from_utf8(text).unwrap();
        assert_eq!(text.matches("HTTP/1.1").count(), answers, "{length}: {text}");
    }
}

#[tokio::test]
async fn a_connection_stays_open_after_a_body_that_was_read() {
    let answer = |request: Request<Body>| async move {
        let body = axum::body::to_bytes(request.into_body(), 1 << 20).await.unwrap();
        Response::new(Body::from(format!("{} bytes", body.len())))
    };
    let (tasks, address) = start(Limits::default(), answer).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    for length in [20, 100_000] {
        let head = format!("PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: {length}\r\n\r\n");
        stream.write_all((head + &"\"".repeat(length)).as_bytes()).await.unwrap();
        let text = read_until(&mut stream, " bytes").await;
        assert!(text.ends_with(&format!("\r\n{length} bytes")), "{text}");
    }
    assert_eq!(tasks.stop(Duration::from_secs(5)).await, 0);
}

struct ReportDrop(mpsc::Sender<()>);

impl Drop for ReportDrop {
    fn drop(&mut self) {
        let _sent = self.0.try_send(());
    }
}

/// An answer that never comes. It reports when it begins and when it is dropped.
#[derive(Clone)]
struct NeverAnswered {
    begun: mpsc::Sender<()>,
    dropped: mpsc::Sender<()>,
}

impl NeverAnswered {
    fn new() -> (Self, mpsc::Receiver<()>, mpsc::Receiver<()>) {
        let (begun, begins) = mpsc::channel(1);
        let (dropped, drops) = mpsc::channel(1);
        (Self { begun, dropped }, begins, drops)
    }

    async fn answer(self) -> Response<Body> {
        let _report = ReportDrop(self.dropped);
        self.begun.send(()).await.unwrap();
        std::future::pending().await
    }
}

#[tokio::test]
async fn an_answer_is_dropped_when_its_client_hangs_up() {
    let (never, mut begins, mut dropped) = NeverAnswered::new();
    let answer = move |_: Request<Body>| never.clone().answer();
    let (tasks, address) = start(Limits::default(), answer).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    ask(&mut stream, "/slow").await;
    begins.recv().await.unwrap();
    drop(stream);
    dropped.recv().await.unwrap();
    assert_eq!(tasks.stop(Duration::from_secs(5)).await, 0);
}

/// A stream such as the log may be silent for a long time, so no failed write ends it.
#[tokio::test]
async fn a_silent_stream_is_dropped_when_its_client_hangs_up() {
    let (never, mut begins, mut dropped) = NeverAnswered::new();
    let answer = move |_: Request<Body>| {
        let never = never.clone();
        let silent = futures::stream::once(async move {
            never.answer().await;
            Ok::<_, std::convert::Infallible>("")
        });
        async { Response::new(Body::from_stream(silent)) }
    };
    let (tasks, address) = start(Limits::default(), answer).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    ask(&mut stream, "/log").await;
    begins.recv().await.unwrap();
    drop(stream);
    let reported = tokio::time::timeout(Duration::from_secs(5), dropped.recv()).await;
    assert!(reported.is_ok(), "the stream outlives its client");
    assert_eq!(tasks.stop(Duration::from_secs(5)).await, 0);
}

/// A read does not use its body, so the body must not hide that the client has hung up.
#[tokio::test]
async fn a_blocking_read_with_a_body_is_dropped_too() {
    for body in ["abc", "a"] {
        let (never, mut begins, mut dropped) = NeverAnswered::new();
        let answer = move |_: Request<Body>| never.clone().answer();
        let (tasks, address) = start(Limits::default(), answer).await;
        let mut stream = TcpStream::connect(address).await.unwrap();
        let head = "GET /slow?index=5 HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\r\n";
        stream.write_all(format!("{head}{body}").as_bytes()).await.unwrap();
        begins.recv().await.unwrap();
        drop(stream);
        let reported = tokio::time::timeout(Duration::from_secs(5), dropped.recv()).await;
        assert!(reported.is_ok(), "the answer outlives its client");
        assert_eq!(tasks.stop(Duration::from_secs(5)).await, 0);
    }
}

/// The rest of the read's body must not be treated as another request.
#[tokio::test(start_paused = true)]
async fn a_blocking_read_with_a_body_is_answered_once() {
    let answer = |request: Request<Body>| async move {
        tokio::time::sleep(Duration::from_millis(100)).await;
        hello(request).await
    };
    let (tasks, address) = start(Limits::default(), answer).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    let head = "GET /a?index=5 HTTP/1.1\r\nHost: x\r\nContent-Length: 30\r\n\r\n";
    stream.write_all(format!("{head}G").as_bytes()).await.unwrap();
    tokio::time::sleep(Duration::from_millis(20)).await;
    stream.write_all(b"ET /smuggled HTTP/1.1\r\n\r\n").await.unwrap();
    let mut text = Vec::new();
    stream.read_to_end(&mut text).await.unwrap();
    let text = String::from_utf8(text).unwrap();
    assert_eq!(text.matches("HTTP/1.1 200 OK").count(), 1, "{text}");
    assert_eq!(tasks.stop(Duration::from_secs(5)).await, 0);
}

#[tokio::test]
async fn an_answer_is_dropped_even_if_its_client_has_sent_another_request() {
    let (never, mut begins, mut dropped) = NeverAnswered::new();
    let answer = move |_: Request<Body>| never.clone().answer();
    let (tasks, address) = start(Limits::default(), answer).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    ask(&mut stream, "/slow").await;
    begins.recv().await.unwrap();
    ask(&mut stream, "/next").await;
    drop(stream);
    dropped.recv().await.unwrap();
    assert_eq!(tasks.stop(Duration::from_secs(5)).await, 0);
}

#[tokio::test(start_paused = true)]
async fn requests_that_are_sent_ahead_are_answered_in_order() {
    let answer = |request: Request<Body>| async move {
        if request.uri().path() == "/slow" {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        hello(request).await
    };
    let (tasks, address) = start(Limits::default(), answer).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    ask(&mut stream, "/slow").await;
    ask(&mut stream, "/next").await;
    stream.write_all(b"GET /last HTTP/1.1\r\nHost: x\r\n").await.unwrap();
    let mut text = read_until(&mut stream, "hello").await;
    while text.matches("hello").count() < 2 {
        text.push_str(&read_until(&mut stream, "hello").await);
    }
    stream.write_all(b"\r\n").await.unwrap();
    read_until(&mut stream, "hello").await;
    assert_eq!(tasks.stop(Duration::from_secs(5)).await, 0);
}

#[tokio::test]
async fn a_client_that_closes_only_its_own_direction_is_answered() {
    let (tasks, address) = start(Limits::default(), hello).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    ask(&mut stream, "/").await;
    stream.shutdown().await.unwrap();
    read_until(&mut stream, "hello").await;
    assert_eq!(tasks.stop(Duration::from_secs(5)).await, 0);
}

/// The limit for one client and the limit for all have the same answer: 429 and a time to try
/// again, even if the client has already sent a request.
#[tokio::test]
async fn connections_above_the_bounds_are_refused() {
    let one_each = Limits { connections_a_client: Arc::new(1.into()), ..Limits::default() };
    let one = Limits { connections: 1, ..Limits::default() };
    for limits in [one_each, one] {
        let (never, mut begins, _drops) = NeverAnswered::new();
        let answer = move |_: Request<Body>| never.clone().answer();
        let (tasks, address) = start(limits, answer).await;
        let mut first = TcpStream::connect(address).await.unwrap();
        ask(&mut first, "/").await;
        begins.recv().await.unwrap();
        let mut second = TcpStream::connect(address).await.unwrap();
        ask(&mut second, "/").await;
        let text = read_until(&mut second, "rate limit your calls\n").await;
        assert!(text.starts_with("HTTP/1.1 429 Too Many Requests\r\n"), "{text}");
        assert!(text.contains("\r\nRetry-After: 1\r\n"), "{text}");
        let (_, body) = text.split_once("\r\n\r\n").unwrap();
        assert!(text.contains(&format!("Content-Length: {}\r\n", body.len())), "{text}");
        drop(first);
        assert_eq!(tasks.stop(Duration::from_secs(5)).await, 0);
    }
}

/// Connects from another address of this host.
async fn connect_from(address: &str, to: std::net::SocketAddr) -> TcpStream {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(format!("{address}:0").parse().unwrap()).unwrap();
    socket.connect(to).await.unwrap()
}

#[tokio::test]
async fn a_new_connection_replaces_an_idle_one_of_the_address_with_the_most() {
    let (tasks, address) = start(Limits { connections: 3, ..Limits::default() }, hello).await;
    let mut idle = Vec::new();
    // The first address has only one connection. This connection is kept, although it has been idle
    // longest.
    for from in ["127.0.0.2", "127.0.0.3", "127.0.0.3"] {
        let mut stream = connect_from(from, address).await;
        ask(&mut stream, "/").await;
        read_until(&mut stream, "hello").await;
        idle.push(stream);
    }
    let mut new = connect_from("127.0.0.4", address).await;
    ask(&mut new, "/").await;
    read_until(&mut new, "hello").await;
    assert_eq!(idle[1].read(&mut [0]).await.unwrap(), 0, "it is closed");
    for kept in [0, 2] {
        ask(&mut idle[kept], "/").await;
        read_until(&mut idle[kept], "hello").await;
    }
    assert_eq!(tasks.stop(Duration::from_secs(5)).await, 0);
}

#[tokio::test]
async fn a_burst_of_idle_connections_keeps_no_client_out() {
    let (tasks, address) = start(Limits { connections: 3, ..Limits::default() }, hello).await;
    // These calls block the runtime's only thread, so the listener finds all connections at once.
    let mut burst: Vec<_> =
        (0..6).map(|_| std::net::TcpStream::connect(address).unwrap()).collect();
    let last = burst.pop().unwrap();
    last.set_nonblocking(true).unwrap();

    let mut last = TcpStream::from_std(last).unwrap();
    ask(&mut last, "/").await;
    read_until(&mut last, "hello").await;
    assert_eq!(tasks.stop(Duration::from_secs(5)).await, 0);
}

#[tokio::test]
async fn connections_leave_open_files_to_the_rest_of_the_program() {
    let (tasks, address) = start(Limits { files: 0, ..Limits::default() }, hello).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    ask(&mut stream, "/").await;
    let mut text = Vec::new();
    drop(stream.read_to_end(&mut text).await);
    assert!(!text.ends_with(b"hello"), "no file is left for it, and no connection is idle");
    assert_eq!(tasks.stop(Duration::from_secs(5)).await, 0);
}

#[tokio::test]
async fn the_memory_of_an_answer_is_reserved_until_it_is_read() {
    const LONG: usize = 64 * 1024 * 1024;
    let (send, mut quotas) = mpsc::channel(1);
    let answer = move |_: Request<Body>, quota: Arc<Quota>| {
        let send = send.clone();
        async move {
            let memory = quota.answer(LONG).await.unwrap();
            send.send(quota).await.unwrap();
            Response::new(Body::from(memory.around(vec![b'x'; LONG].into())))
        }
    };
    let one = Amounts::of_one().with(Resource::HugeAnswers, LONG);
    let (tasks, address) = start_with_quotas(Limits { one, ..Limits::default() }, answer).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    ask(&mut stream, "/").await;
    let quota = quotas.recv().await.unwrap();
    stream.read_exact(&mut [0; 1024]).await.unwrap();
    assert!(quota.answer_now(LONG).is_none(), "the client has read only its begin");
    let mut rest = vec![0; LONG];
    stream.read_exact(&mut rest[1024..]).await.unwrap();
    quota.answer(LONG).await.unwrap();
    drop(stream);
    assert_eq!(tasks.stop(Duration::from_secs(5)).await, 0);
}

#[tokio::test]
async fn the_bound_of_a_client_may_change_at_any_time() {
    let most = Arc::new(AtomicUsize::new(1));
    let limits = Limits { connections_a_client: Arc::clone(&most), ..Limits::default() };
    let (tasks, address) = start(limits, hello).await;
    let mut streams = Vec::new();
    for connections in [1, 2, 0, 0] {
        most.store(connections, Ordering::Relaxed);
        let mut stream = TcpStream::connect(address).await.unwrap();
        ask(&mut stream, "/").await;
        read_until(&mut stream, "hello").await;
        streams.push(stream);
    }
    assert_eq!(tasks.stop(Duration::from_secs(5)).await, 0);
}

/// The clock is paused. It jumps to the next deadline when nothing else can happen.
#[tokio::test(start_paused = true)]
async fn a_head_that_arrives_too_slowly_closes_the_connection() {
    let (_tasks, address) = start(Limits::default(), hello).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    let began = tokio::time::Instant::now();
    for byte in b"GET / HTTP/1.1\r\nHost: x\r\nX-Long: aaaaaaaaaaaaaaaaaaaaaa" {
        // After the server has closed the connection, the rest cannot be written.
        drop(stream.write_all(&[*byte]).await);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let mut rest = Vec::new();
    drop(stream.read_to_end(&mut rest).await);
    assert!(rest.is_empty(), "{rest:?}");
    assert!(began.elapsed() < HTTP_IDLE_MAX, "{:?}", began.elapsed());
}

/// The time limit for a head begins with its first byte, not with the first byte of an earlier
/// head.
#[tokio::test(start_paused = true)]
async fn each_head_has_its_own_time_limit() {
    let long = HTTP_HEAD_TIME_MAX + Duration::from_secs(5);
    let answer = move |request: Request<Body>| async move {
        tokio::time::sleep(long).await;
        hello(request).await
    };
    let (_tasks, address) = start(Limits::default(), answer).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    let pause = || tokio::time::sleep(Duration::from_secs(1));
    stream.write_all(b"GET /one HTTP/1.1\r\n").await.unwrap();
    pause().await;
    stream.write_all(b"Host: x\r\n\r\n").await.unwrap();
    pause().await;
    stream.write_all(b"GET /two HTTP/1.1\r\n").await.unwrap();
    read_until(&mut stream, "hello").await;
    pause().await;
    stream.write_all(b"Host: x\r\n\r\n").await.unwrap();
    read_until(&mut stream, "hello").await;
}

/// The time counts from the last answer, however old the connection is.
#[tokio::test(start_paused = true)]
async fn an_idle_connection_is_closed() {
    let second = Duration::from_secs(1);
    let answer = move |request: Request<Body>| async move {
        tokio::time::sleep(HTTP_IDLE_MAX + second).await;
        hello(request).await
    };
    let (_tasks, address) = start(Limits::default(), answer).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    for _ in 0..3 {
        tokio::time::sleep(HTTP_IDLE_MAX.saturating_sub(second)).await;
        ask(&mut stream, "/").await;
        read_until(&mut stream, "hello").await;
    }
    let began = tokio::time::Instant::now();
    let mut rest = Vec::new();
    let end = stream.read_to_end(&mut rest);
    tokio::time::timeout(HTTP_IDLE_MAX * 2, end).await.expect("an end").unwrap();
    let idle = began.elapsed();
    assert!(idle >= HTTP_IDLE_MAX && idle < HTTP_IDLE_MAX + second, "{idle:?}");
}

#[tokio::test(start_paused = true)]
async fn the_connection_of_a_client_that_reads_nothing_is_closed() {
    const LONG: usize = 64 * 1024 * 1024;
    let answer = |_: Request<Body>| async { Response::new(Body::from(vec![b'x'; LONG])) };
    let (_tasks, address) = start(Limits::default(), answer).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    ask(&mut stream, "/").await;
    // The client reads nothing for longer than the limit.
    tokio::time::sleep(HTTP_WRITE_SILENCE_MAX * 2).await;
    let mut read = Vec::new();
    drop(stream.read_to_end(&mut read).await);
    assert!(read.len() < LONG, "{} bytes", read.len());
}

#[tokio::test]
async fn a_head_that_is_too_long_is_refused_with_the_limit() {
    let (tasks, address) = start(Limits::default(), hello).await;
    let long = "x".repeat(HTTP_HEAD_BYTES_MAX);
    let longer = long.repeat(8);
    let limit = "the request line and the headers may have 65536 bytes together\n";
    for (head, status, what) in [
        (format!("GET /{long} HTTP/1.1\r\n"), "414 URI Too Long", "The URL is too long"),
        (format!("GET /{longer} HTTP/1.1\r\n"), "414 URI Too Long", "The URL is too long"),
        (
            format!("GET / HTTP/1.1\r\nA: {longer}\r\n"),
            "431 Request Header Fields Too Large",
            "There are more than 100 headers, or they are too long",
        ),
        (
            format!("GET / HTTP/1.1\r\n{}", "A: b\r\n".repeat(101)),
            "431 Request Header Fields Too Large",
            "There are more than 100 headers, or they are too long",
        ),
    ] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all((head + "Host: x\r\n\r\n").as_bytes()).await.unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).await.unwrap();
        assert!(text.starts_with(&format!("HTTP/1.1 {status}\r\n")), "{text}");
        assert!(text.ends_with(&format!("\r\n\r\n{what}: {limit}")), "{text}");
    }
    assert_eq!(tasks.stop(Duration::from_secs(5)).await, 0);
}

/// A blocking read returns at the shutdown signal, and the answer tells the client that the
/// connection will be closed.
#[tokio::test]
async fn a_client_that_waits_during_a_shutdown_gets_its_answer() {
    let (begun, mut begins) = mpsc::channel(1);
    let (stop, stopping) = tokio::sync::watch::channel(false);
    let answer = move |request: Request<Body>| {
        let (begun, mut stopping) = (begun.clone(), stopping.clone());
        async move {
            begun.send(()).await.unwrap();
            drop(stopping.wait_for(|stop| *stop).await);
            hello(request).await
        }
    };
    let (tasks, address) = start(Limits::default(), answer).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    ask(&mut stream, "/a?index=5").await;
    begins.recv().await.unwrap();
    let stopped = async {
        stop.send_replace(true);
        tasks.stop(Duration::from_secs(5)).await
    };
    let mut text = String::new();
    let (left, read) = tokio::join!(stopped, stream.read_to_string(&mut text));
    assert_eq!((left, read.is_ok()), (0, true));
    assert!(text.contains("\r\nConnection: close\r\n") && text.ends_with("hello"), "{text}");
}

#[tokio::test]
async fn the_shutdown_signal_closes_idle_connections() {
    let (tasks, address) = start(Limits::default(), hello).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    ask(&mut stream, "/").await;
    read_until(&mut stream, "hello").await;
    assert_eq!(tasks.stop(Duration::from_secs(5)).await, 0);
    let mut rest = Vec::new();
    stream.read_to_end(&mut rest).await.unwrap();
    assert!(rest.is_empty());
}
