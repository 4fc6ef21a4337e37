//! Runs the requests of `unusual.txt` and `intended.txt`, and those at the limits of size.
//!
//! A line of a script is `[USER: ]METHOD JSON`, where `'text'` stands for the text in base64. Both servers
//! must answer the same, unless the lines `etcd: TEXT` and `ours: TEXT` follow. Then each answer must contain
//! its text, and they must differ. etcd doesn't get a request that is marked `etcd: crashes`.

use serde_json::{Value, json};

use super::pair::Pair;
use super::requests::bytes;
use super::side::Protocol;
use crate::etcd::harness::{Endpoint, Release, one_server};

#[tokio::test]
async fn unusual_requests_over_grpc() {
    with_pair(Protocol::Grpc, async |pair| run(pair, "unusual.txt").await).await;
}

#[tokio::test]
async fn unusual_requests_through_the_gateway() {
    with_pair(Protocol::Gateway, async |pair| run(pair, "unusual.txt").await).await;
}

#[tokio::test]
async fn intended_differences_exist() {
    with_pair(Protocol::Grpc, async |pair| run(pair, "intended.txt").await).await;
}

#[tokio::test]
async fn requests_at_the_limits() {
    with_pair(Protocol::Grpc, async |pair| {
        for (kibibytes, fits) in [(1535, true), (1536, false), (2048, false)] {
            let put = json!({"key": bytes("a"), "value": bytes(vec![0; kibibytes * 1024])});
            assert_eq!(pair.call(None, "Put", &put).await, fits);
        }
        let key = json!({"key": bytes("b")});
        for count in [127, 128, 129] {
            let reads = json!({"failure": vec![json!({"request_range": key}); count]});
            assert_eq!(pair.call(None, "Txn", &reads).await, count <= 128);
            pair.call(None, "Txn", &json!({"success": [{"request_txn": reads}]})).await;
            pair.call(None, "Txn", &json!({"compare": vec![&key; count]})).await;
        }
    })
    .await;
}

async fn with_pair(protocol: Protocol, test: impl AsyncFnOnce(&mut Pair)) {
    let Some(release) = Release::v3_5() else { return };
    let (real, ours) = tokio::join!(release.start(&["--bcrypt-cost=4"]), one_server(&[]));
    let mut pair = Pair::connect(real.endpoint(), Endpoint::of(&ours), protocol).await;
    test(&mut pair).await;
    pair.finish();
}

async fn run(pair: &mut Pair, file: &str) {
    let script = std::fs::read_to_string(format!("tests/etcd/differential/{file}"));
    let script = script.expect("the test runs in the root of the project");
    let mut lines =
        script.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).peekable();
    while let Some(line) = lines.next() {
        let (user, method, request) = parse(line);
        let mut expectation =
            |prefix| lines.next_if(|line| line.starts_with(prefix))?.strip_prefix(prefix);
        let Some((in_real, in_ours)) = expectation("  etcd: ").zip(expectation("  ours: ")) else {
            pair.call(user, method, &request).await;
            continue;
        };
        let real = match in_real {
            "crashes" => json!(in_real),
            _ => pair.real.call(user, method, &request).await,
        };
        let ours = pair.ours.call(user, method, &request).await;
        if real == ours
            || !real.to_string().contains(in_real)
            || !ours.to_string().contains(in_ours)
        {
            pair.report(&format!("not the intended difference: {line}"), &real, &ours);
        }
    }
}

fn parse(line: &str) -> (Option<&str>, &str, Value) {
    let (head, request) = line.split_at(line.find(" {").expect("the line has a request"));
    let (user, method) =
        head.split_once(": ").map_or((None, head), |(user, method)| (Some(user), method));
    let encode = |(at, part): (usize, &str)| {
        if at % 2 == 0 { part.to_owned() } else { bytes(part).to_string() }
    };
    let request: String = request.split('\'').enumerate().map(encode).collect();
    (user, method, serde_json::from_str(&request).unwrap_or_else(|error| panic!("{line}: {error}")))
}
