//! Measures local reads while a link with 1,000 waiting reads is cut. This is a part of `distance`.

use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use crate::harness::{Agent, Http, is_benchmark, until};

use super::distance::read;
use super::internet::Internet;
use super::sites::{LIMIT, Site};

const WAITING_READS: usize = 1000;

/// Returns the p99 of local reads at `server` before a cut and during it, each as the median of all rounds.
/// The two alternate, so that other work on the machine affects both alike.
pub(super) async fn local_reads_during_cuts(
    internet: &Internet,
    server: &Agent,
    remote: &Site,
) -> (Duration, Duration) {
    // The usual soft limit of 1,024 open files is too low for the waiting reads.
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files }).unwrap();
    let (rounds, seconds) = if is_benchmark() { (7, 5) } else { (1, 1) };
    let span = Duration::from_secs(seconds);
    let (http, mut before, mut during) = (server.http(), Vec::new(), Vec::new());
    for round in 0..rounds {
        let waiting = start_waiting(&http, &remote.name).await;
        before.push(local_p99(&http, span).await);
        internet.set_cut(true);
        let began = Instant::now();
        during.push(local_p99(&http, span).await);
        http.put_ok("/v1/kv/alone", "yes").await;
        expect_status(waiting, "500").await;
        println!(
            "local p99: {:.1?} before the cut, {:.1?} during it; all waiting reads had failed after {:.1?}",
            before[round],
            during[round],
            began.elapsed(),
        );
        wait_for_waiting(&http, &remote.name, 0).await;
        internet.set_cut(false);
    }
    let waiting = start_waiting(&http, &remote.name).await;
    let keys: Vec<usize> = (0..WAITING_READS).collect();
    for keys in keys.chunks(100) {
        let set = |key: &usize| json!({"KV": {"Verb": "set", "Key": format!("w{key}")}});
        remote.http().put_ok("/v1/txn", &keys.iter().map(set).collect::<Value>().to_string()).await;
    }
    expect_status(waiting, "200").await;
    (percentile(before, 50), percentile(during, 50))
}

pub(super) fn percentile(mut times: Vec<Duration>, percent: usize) -> Duration {
    times.sort_unstable();
    times[times.len() * percent / 100]
}

/// Each read waits for another key, so that they can't share a request.
/// Their responses stay in the sockets, because reading them would delay the client that measures.
async fn start_waiting(http: &Http, datacenter: &str) -> Vec<TcpStream> {
    read(http, datacenter).await;
    let index = http.get(&format!("/v1/kv/w0?dc={datacenter}")).await.index();
    let mut streams = Vec::new();
    for key in 0..WAITING_READS {
        let request =
            format!("GET /v1/kv/w{key}?dc={datacenter}&index={index} HTTP/1.1\r\nHost: x\r\n\r\n");
        let mut stream = TcpStream::connect(http.address()).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        streams.push(stream);
    }
    wait_for_waiting(http, datacenter, WAITING_READS).await;
    // This read follows the others over the connection.
    read(http, datacenter).await;
    streams
}

async fn wait_for_waiting(http: &Http, datacenter: &str, count: usize) {
    let wanted = format!("portolan_datacenter_waiting{{remote=\"{datacenter}\"}} {count}");
    let probe = || async {
        let metrics = http.get("/metrics").await.text();
        metrics.lines().any(|line| line == wanted).then_some(())
    };
    until(&wanted, LIMIT, probe).await;
}

async fn expect_status(streams: Vec<TcpStream>, status: &str) {
    for mut stream in streams {
        let mut bytes = vec![0; 1024];
        let length = timeout(LIMIT, stream.read(&mut bytes)).await.expect("the wait ends").unwrap();
        let response = String::from_utf8_lossy(&bytes[..length]);
        assert_eq!(response.split(' ').nth(1), Some(status), "{response}");
    }
}

async fn local_p99(http: &Http, span: Duration) -> Duration {
    let (began, mut times) = (Instant::now(), Vec::new());
    while times.is_empty() || began.elapsed() < span {
        let reply = http.get("/v1/kv/site").await;
        assert_eq!(reply.status, 200, "{}", reply.text());
        times.push(reply.took);
    }
    percentile(times, 99)
}
