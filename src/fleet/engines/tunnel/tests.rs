//! Both ends of a connection, with Engines that the tests play.

use std::io::{self, ErrorKind};
use std::time::Duration;

use base::lifecycle::Tasks;
use futures::FutureExt as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use super::link::{Link, Pings, Relay};
use super::stream::Socket;

const LIMIT: Duration = Duration::from_secs(15);

struct Ends {
    link: Link,
    /// The Engine's end of each stream.
    engines: mpsc::Receiver<DuplexStream>,
    /// After a message, the relay does nothing more, and doesn't close the connection.
    power: oneshot::Sender<()>,
    _tasks: Tasks,
}

/// The relay takes two streams.
async fn connect() -> Ends {
    let (tasks, (near, far)) = (Tasks::new(), duplex(1 << 16));
    let ((sender, engines), (power, cut)) = (mpsc::channel(8), oneshot::channel());
    let relay = Relay::new(2, move |host, _| {
        let (socket, engine) = duplex(1 << 16);
        if host != "h 1" {
            return std::future::ready(Err(io::Error::other(format!("no\x1b{host}")))).boxed();
        }
        sender.try_send(engine).unwrap();
        std::future::ready(Ok(Box::new(socket) as Box<dyn Socket>)).boxed()
    });
    tasks.spawn(async move {
        let mut serving = Box::pin(relay.serve(far, Pings::On));
        tokio::select! {
            () = &mut serving => {}
            Ok(()) = cut => std::future::pending().await,
        }
    });
    Ends { link: Link::over(near, Pings::On, &tasks).await.unwrap(), engines, power, _tasks: tasks }
}

#[tokio::test(start_paused = true)]
async fn an_idle_stream_lasts_until_its_host_loses_power() {
    let mut ends = connect().await;
    let mut stream = ends.link.open("h 1").await.unwrap();
    let mut engine = ends.engines.recv().await.unwrap();
    stream.shutdown().await.unwrap();
    assert_eq!(engine.read(&mut [0]).await.unwrap(), 0);
    sleep(Duration::from_mins(20)).await;
    engine.write_u8(7).await.unwrap();
    assert_eq!(stream.read_u8().await.unwrap(), 7);

    ends.power.send(()).unwrap();
    let read = timeout(LIMIT, stream.read(&mut [0])).await.unwrap();
    assert_eq!(read.unwrap_err().kind(), ErrorKind::ConnectionAborted);
    assert!(ends.link.is_closed());
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_stalls_holds_up_only_its_own_engine() {
    let mut ends = connect().await;
    let _unread = ends.link.open("h 1").await.unwrap();
    let mut flood = ends.engines.recv().await.unwrap();
    assert!(timeout(2 * LIMIT, flood.write_all(&vec![0; 2 << 20])).await.is_err());

    let mut stream = ends.link.open("h 1").await.unwrap();
    ends.engines.recv().await.unwrap().write_all(b"all").await.unwrap();
    let mut text = String::new();
    timeout(LIMIT, stream.read_to_string(&mut text)).await.unwrap().unwrap();
    assert_eq!(text, "all");
}

#[tokio::test(start_paused = true)]
async fn refusals_have_reasons_and_a_dropped_stream_makes_room() {
    let ends = connect().await;
    assert_eq!(ends.link.open("é").await.unwrap_err().to_string(), "no é");
    let _first = ends.link.open("h 1").await.unwrap();
    let mut second = ends.link.open("h 1").await.unwrap();
    assert!(ends.link.open("h 1").await.unwrap_err().to_string().contains("too many"));
    second.shutdown().await.unwrap();
    sleep(LIMIT).await;
    drop(second);
    sleep(LIMIT).await;
    ends.link.open("h 1").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn input_that_an_engine_leaves_unread_holds_up_nothing() {
    let mut ends = connect().await;
    let mut stream = ends.link.open("h 1").await.unwrap();
    let mut engine = ends.engines.recv().await.unwrap();
    let input = vec![0; 4 << 20];
    assert!(timeout(LIMIT, stream.write_all(&input)).await.is_err());
    engine.write_all(b"done").await.unwrap();
    engine.shutdown().await.unwrap();
    timeout(LIMIT, stream.write_all(&input)).await.unwrap().unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).await.unwrap();
    assert_eq!(text, "done");
}
