//! What `up` prints and returns after the stream of a container has broken, with an Engine in memory.

use std::io;

use anyhow::Result;
use base::lifecycle::Tasks;
use cli_base::console::{Console, DONE, FAILED};
use deploy::{Fleet, FleetSnapshot, Reply, Request, Transport};
use engines::tunnel::{Pings, Relay, Socket};
use fleet_types::api::{FleetView, ProjectView};
use futures::future::BoxFuture;
use jiff::Timestamp;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, DuplexStream};
use tokio::sync::watch;

use super::container::{Attachment, Exit, Note};
use super::follower::Follower;
use super::{Session, Spool};
use crate::log_printer::{Printer, Style};

/// What the Engine answers to a request for the log: its lines, or a status.
type Log = Result<&'static [&'static str], u16>;

/// A server that only leads to an Engine.
struct Server {
    log: Log,
    tasks: Tasks,
}

impl Transport for Server {
    fn send<'a>(&'a self, _: Request<'a>) -> BoxFuture<'a, Result<Option<Reply>>> {
        Box::pin(std::future::pending())
    }

    fn upgrade<'a>(&'a self, _: &'a str, _: &'a str) -> BoxFuture<'a, Result<Box<dyn Socket>>> {
        let log = self.log;
        let tasks = self.tasks.clone();
        let relay = Relay::new(10, move |_, _| {
            let (near, far) = tokio::io::duplex(4096);
            tasks.spawn_until_shutdown(async move { drop(answer(far, log).await) });
            Box::pin(std::future::ready(Ok(Box::new(near) as Box<dyn Socket>)))
        });

        let (near, far) = tokio::io::duplex(4096);
        self.tasks.spawn_until_shutdown(relay.serve(far, Pings::Off));
        Box::pin(std::future::ready(Ok(Box::new(near) as Box<dyn Socket>)))
    }
}

/// Answers one request to the Engine.
async fn answer(socket: DuplexStream, log: Log) -> io::Result<()> {
    let mut socket = BufReader::new(socket);
    let mut head = String::new();
    while socket.read_line(&mut head).await? > "\r\n".len() {}

    let (status, body) = match log {
        _ if !head.contains("/logs") => (200, br#"{"ApiVersion": "1.47"}"#.to_vec()),
        Ok(lines) => (200, lines.iter().zip(1..).flat_map(logged).collect()),
        Err(status) => (status, br#"{"message": "no"}"#.to_vec()),
    };
    let head = format!("HTTP/1.1 {status} -\r\nContent-Length: {}\r\n\r\n", body.len());
    socket.write_all(&[head.as_bytes(), &body].concat()).await?;
    tokio::io::copy(&mut socket, &mut tokio::io::sink()).await.map(drop)
}

fn logged((line, second): (&&str, i64)) -> Vec<u8> {
    frame(&format!("{:.9} {line}\n", Timestamp::constant(second, 0)))
}

/// A frame of standard output.
fn frame(text: &str) -> Vec<u8> {
    let length = u32::try_from(text.len()).unwrap().to_be_bytes();
    [&[1, 0, 0, 0][..], &length, text.as_bytes()].concat()
}

#[derive(Debug)]
struct Printed {
    out: String,
    err: String,
    code: u8,
}

/// Runs `work` in a session with one container, whose stream brings these bytes before it exits with 0.
async fn print(stream: Vec<u8>, log: Log, work: impl AsyncFnOnce(&Session<'_>)) -> Printed {
    let snapshot = FleetSnapshot {
        fleet: Fleet::new(Server { log, tasks: Tasks::new() }, false),
        hosts: FleetView::default(),
        stored: None,
        former_host: None,
        data_home: None,
        active_host: None,
        images: None,
    };
    let mut out = Vec::new();
    let mut err = Vec::new();
    let mut console = Console::new(&mut out, &mut err);
    let printer =
        Printer::new(&mut console, "shop", Style { has_prefix: false, ..Style::default() });
    let before = ProjectView::default();
    let spool = Spool::start().unwrap();
    let session = Session::new(&snapshot, &before, &[], printer, &spool);

    session.container("h1", "id", "job").track.send_modify(|track| {
        let stream = Box::new(io::Cursor::new(stream));
        track.add(Note::Attached(Attachment { stream, has_terminal: false }));
        let time = Timestamp::constant(100, 0);
        track.add(Note::Exited(Exit { time, code: 0, was_stopped: false, is_inferred: false }));
        track.is_removed = true;
    });
    work(&session).await;

    let code = session.exit_code(DONE);
    drop(session);
    Printed { out: String::from_utf8(out).unwrap(), err: String::from_utf8(err).unwrap(), code }
}

async fn follow(session: &Session<'_>) {
    let container = session.container("h1", "id", "job");
    Box::pin(Follower::new(session, &container).run(watch::channel(()).1)).await;
}

/// The line `a`, and the beginning of the next one.
fn broken_stream() -> Vec<u8> {
    let mut stream = frame("a\nbb\n");
    stream.truncate(stream.len() - 2);
    stream
}

#[tokio::test]
async fn no_line_is_missed_if_the_stream_is_whole_or_the_log_has_the_rest() {
    for (stream, log) in
        [(frame("a\nbb\nc\n"), Err(501)), (broken_stream(), Ok(&["a", "bb", "c"][..]))]
    {
        let Printed { out, err, code } = Box::pin(print(stream, log, follow)).await;
        assert_eq!(out, "a\nbb\nc\njob exited with code 0\n");
        assert_eq!(err, "");
        assert_eq!(code, DONE);
    }
}

#[tokio::test]
async fn a_broken_stream_fails_the_command_unless_the_log_has_the_rest() {
    for (log, lines, reason) in [
        (Err(501), "a\n", "job keeps no log"),
        (Err(404), "a\n", "job is gone"),
        (Ok(&["z"][..]), "a\nz\n", "job has rotated its log"),
    ] {
        let printed = Box::pin(print(broken_stream(), log, follow)).await;
        assert_eq!(printed.out, format!("{lines}job exited with code 0\n"));
        assert!(printed.err.contains(reason), "{printed:?}");
        assert_eq!(printed.code, FAILED, "{printed:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn last_lines_that_never_arrive_fail_the_command() {
    let printing = print(Vec::new(), Err(501), async |session| session.catch_up().await);
    let printed = Box::pin(printing).await;
    assert_eq!(printed.err, "Warning: the last lines of job on h1 have not arrived\n");
    assert_eq!(printed.code, FAILED);
}
