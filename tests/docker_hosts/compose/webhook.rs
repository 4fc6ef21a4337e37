//! A webhook on the test's own machine, which the hosts reach as h0.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::Instant;

use crate::docker_hosts::harness::{Host, seconds};

/// A request with a body in JSON.
#[derive(Clone, Debug)]
pub(super) struct Received {
    pub(super) at: Instant,
    pub(super) path: String,
    pub(super) body: Value,
}

/// `/busy` answers its first request with 429 and asks for a pause of 3 s. `/hung` never answers, `/gone`
/// answers 404, and every other path 200.
pub(super) struct Webhook {
    pub(super) address: SocketAddr,
    received: Arc<Mutex<Vec<Received>>>,
}

impl Webhook {
    pub(super) fn start(host: &Host) -> Self {
        let [a, b, c, _] = host.address().octets();
        let listener = TcpListener::bind((Ipv4Addr::new(a, b, c, 254), 0)).unwrap();
        let (address, received) =
            (listener.local_addr().unwrap(), Arc::<Mutex<Vec<Received>>>::default());
        let shared = Arc::downgrade(&received);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let Some(received) = shared.upgrade() else { return };
                std::thread::spawn(move || serve(&stream, &received));
            }
        });
        Self { address, received }
    }

    /// The requests to the paths that begin so, the oldest first.
    pub(super) fn received(&self, path: &str) -> Vec<Received> {
        self.received.lock().iter().filter(|it| it.path.starts_with(path)).cloned().collect()
    }
}

/// Returns `None` if the request is incomplete, as after a power cut.
fn serve(mut stream: &TcpStream, received: &Mutex<Vec<Received>>) -> Option<()> {
    stream.set_read_timeout(Some(seconds(15))).ok()?;
    let mut reader = BufReader::new(stream);
    let head: Vec<_> =
        (&mut reader).lines().map_while(Result::ok).take_while(|it| !it.is_empty()).collect();
    let path = head.first()?.split(' ').nth(1)?.to_owned();
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: "))?;
    let mut body = vec![0; length.parse().ok()?];
    reader.read_exact(&mut body).ok()?;
    let mut all = received.lock();
    let status = match path.as_str() {
        "/busy" if all.iter().all(|it| it.path != path) => Some("429 Busy\r\nretry-after: 3"),
        "/hung" => None,
        "/gone" => Some("404 Not Found"),
        _ => Some("200 OK"),
    };
    all.push(Received { at: Instant::now(), path, body: serde_json::from_slice(&body).ok()? });
    drop(all);
    match status {
        Some(status) => write!(stream, "HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n").ok(),
        None => reader.read_exact(&mut [0]).ok(),
    }
}
