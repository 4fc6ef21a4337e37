//! Both ends of a connection, with Engines that the tests play.

use std::io::{self, ErrorKind};
use std::time::Duration;

use base::lifecycle::Tasks;
use futures::FutureExt as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use super::link::{ContainerPort, Link, Pings, Purpose, Relay};
use super::reset::ResetOnDrop;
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

fn port_of(container: &str) -> Purpose {
    Purpose::Port(ContainerPort { container: container.repeat(64), number: 5432 })
}

#[tokio::test(start_paused = true)]
async fn either_side_of_a_port_may_end_its_output_first_and_keep_reading() {
    let mut ends = connect().await;
    // The third round needs the room of an earlier one.
    for client_ends_first in [true, false, true] {
        let stream = ends.link.open_for("h 1", port_of("a")).await.unwrap();
        let mut sides: [Box<dyn Socket>; 2] =
            [Box::new(ends.engines.recv().await.unwrap()), Box::new(stream)];
        sides.rotate_left(client_ends_first.into());
        let [mut first, mut second] = sides;
        first.shutdown().await.unwrap();
        assert_eq!(second.read(&mut [0]).await.unwrap(), 0);
        sleep(LIMIT).await;
        let write = async move {
            second.write_all(&vec![7; 2 << 20]).await.unwrap();
            second.shutdown().await.unwrap();
        };
        let mut all = Vec::new();
        assert_eq!(tokio::join!(write, first.read_to_end(&mut all)).1.unwrap(), 2 << 20);
    }
}

#[tokio::test(start_paused = true)]
async fn a_port_that_closes_delivers_its_output_and_then_stops_the_sender() {
    let mut ends = connect().await;
    let mut stream = ends.link.open_for("h 1", port_of("a")).await.unwrap();
    ends.engines.recv().await.unwrap().write_u8(7).await.unwrap();
    assert!(timeout(LIMIT, stream.write_all(&vec![0; 4 << 20])).await.unwrap().is_err());
    assert_eq!(stream.read_u8().await.unwrap(), 7);
}

#[tokio::test(start_paused = true)]
async fn a_stream_for_a_port_never_leads_to_the_engine() {
    let ends = connect().await;
    let refusal = ends.link.open_for("h 1", port_of("/")).await.unwrap_err();
    assert!(refusal.to_string().contains("malformed") && ends.engines.is_empty());

    let tasks = Tasks::new();
    let (near, far) = duplex(1 << 16);
    // An earlier release accepts each stream, and repeats no header.
    tasks.spawn(async move {
        let mut connection = h2::server::handshake(far).await.unwrap();
        while let Some(Ok((_, mut respond))) = connection.accept().await {
            respond.send_response(hyper::Response::new(()), true).unwrap();
        }
    });
    let link = Link::over(near, Pings::Off, &tasks).await.unwrap();
    assert!(link.open_for("h2", port_of("a")).await.unwrap_err().to_string().contains("too old"));
}

async fn tcp_pair() -> (TcpStream, ResetOnDrop) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let outer = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    (outer, listener.accept().await.unwrap().0.into())
}

/// Returns the sockets of a client and of a container, with a stream between them.
async fn proxied(tasks: &Tasks) -> [TcpStream; 2] {
    let (client, accepted) = tcp_pair().await;
    let (container, dialled) = tcp_pair().await;
    let dialled = tokio::sync::Mutex::new(Some(dialled));
    let relay = Relay::new(1, move |_, _| {
        let socket: Box<dyn Socket> = Box::new(dialled.try_lock().unwrap().take().unwrap());
        std::future::ready(Ok(socket)).boxed()
    });
    let (near, far) = duplex(1 << 16);
    tasks.spawn(relay.serve(far, Pings::Off));
    let link = Link::over(near, Pings::Off, tasks).await.unwrap();
    let stream = link.open_for("h1", port_of("a")).await.unwrap();
    tasks.spawn(async move {
        drop(stream.splice(accepted).await);
        std::future::pending::<()>().await;
        drop(link);
    });
    [client, container]
}

#[tokio::test]
async fn a_reset_arrives_as_a_reset_and_an_end_as_an_end() {
    let tasks = &Tasks::new();
    let cases = [(false, false), (false, true), (true, false), (true, true)];
    let transfers = cases.map(|(is_download, is_cut)| async move {
        let mut sides = proxied(tasks).await;
        sides.rotate_left(is_download.into());
        let [mut sender, mut receiver] = sides;
        sender.write_u8(7).await.unwrap();
        assert_eq!(receiver.read_u8().await.unwrap(), 7);
        if is_cut {
            sender.set_zero_linger().unwrap();
        }
        drop(sender);
        let end = receiver.read(&mut [0]).await.map_err(|error| error.kind());
        let expected = if is_cut { Err(ErrorKind::ConnectionReset) } else { Ok(0) };
        assert_eq!(end, expected, "download: {is_download}");
    });
    futures::future::join_all(transfers).await;
}
