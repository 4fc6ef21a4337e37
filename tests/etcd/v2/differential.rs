//! Sends the same requests to our v2 API and to that of etcd 3.4, and compares the answers.

use std::time::Duration;

use serde_json::{Value, json};

use super::requests::{Waiting, send};
use crate::etcd::harness::{Endpoint, Release, one_server};
use crate::harness::{Http, Reply, Rng, setting, until};

const STEPS: usize = 2500;

const FIELDS: [&str; 20] = [
    "value=1",
    "value=2",
    "value=%ff%00%22+<%5C",
    "value=",
    "dir=true",
    "dir=1",
    "recursive=true",
    "recursive=T",
    "ttl=50000",
    "ttl=",
    "prevExist=true",
    "prevExist=True",
    "prevExist=false",
    "prevValue=1",
    "prevValue=2",
    "refresh=true&ttl=90000",
    "noValueOnSuccess=true",
    "quorum=true",
    "stream=true",
    "other",
];
const MISTAKES: [&str; 14] = [
    "ttl=-1",
    "ttl=%2B1",
    "prevIndex=",
    "waitIndex=x",
    "prevValue=",
    "prevExist=no",
    "refresh=true",
    "refresh",
    "dir=yes",
    "quorum=",
    "noValueOnSuccess=2",
    "value=%z",
    "a;b",
    "recursive",
];

struct Pair {
    sides: [Http; 2],
    compares_indexes: bool,
}

impl Pair {
    /// Returns etcd's answer.
    async fn compare(&self, line: &str) -> Reply {
        let (ours, real) = tokio::join!(send(&self.sides[0], line), send(&self.sides[1], line));
        assert_eq!(self.summary(&ours), self.summary(&real), "{line}");
        real
    }

    fn summary(&self, reply: &Reply) -> String {
        let mut body = serde_json::from_slice(&reply.body).unwrap_or_else(|_| json!(reply.text()));
        self.normalize(&mut body);
        let headers = ["content-type", "location", "allow"].map(|name| reply.header(name));
        let index = reply.header("x-etcd-index").filter(|_| self.compares_indexes);
        format!(
            "{} {headers:?} {index:?} {} {body}",
            reply.status,
            reply.header("x-raft-term").is_some()
        )
    }

    /// Removes what depends on the time, and the difference between no list and an empty one.
    fn normalize(&self, value: &mut Value) {
        for item in value.as_array_mut().into_iter().flatten() {
            self.normalize(item);
        }
        for (name, field) in value.as_object_mut().into_iter().flatten() {
            match name.as_str() {
                "expiration" => {
                    *field = json!(field.as_str().map(|time| base::rfc3339::parse(time).is_ok()));
                }
                "ttl" => *field = json!(field.as_u64().map(|ttl| ttl.div_ceil(10_000))),
                "index" | "modifiedIndex" | "createdIndex" if !self.compares_indexes => {
                    *field = json!(0);
                }
                "read" | "write" | "roles" if field.is_null() => *field = json!([]),
                _ => self.normalize(field),
            }
        }
    }

    /// Compares two streams up to the event of `last`.
    async fn compare_events(&self, streams: &mut [Waiting; 2], last: &str) {
        loop {
            let mut events = json!([
                streams[0].next().await.expect("our stream is open"),
                streams[1].next().await
            ]);
            self.normalize(&mut events);
            assert_eq!(events[0], events[1]);
            if events[0]["node"]["key"] == last {
                return;
            }
        }
    }
}

fn pick(rng: &mut Rng, choices: &[&'static str]) -> &'static str {
    choices[rng.below(choices.len())]
}

fn random_key(rng: &mut Rng) -> String {
    let depth = [0, 1, 1, 2, 2, 2, 2, 3, 3, 3][rng.below(10)];
    let key: String = (0..depth).map(|_| pick(rng, &["/a", "/a", "/b%20.", "/_h"])).collect();
    key + pick(rng, &["", "", "", "/"])
}

fn random_request(rng: &mut Rng, key: &str, index: u64) -> String {
    let method = pick(
        rng,
        &["PUT", "PUT", "PUT", "PUT", "PUT", "POST", "DELETE", "DELETE", "DELETE", "GET", "HEAD"],
    );
    let mut parts = [vec!["sorted=true".to_owned()], Vec::new()];
    for _ in 0..rng.below(4) {
        let field = match rng.below(30) {
            0 => pick(rng, &MISTAKES).to_owned(),
            1..4 => format!("prevIndex={index}"),
            _ => pick(rng, &FIELDS).to_owned(),
        };
        parts[usize::from(method.starts_with('P')) * rng.below(2)].push(field);
    }
    format!("{method} /keys{key}?{} {}", parts[0].join("&"), parts[1].join("&"))
}

#[tokio::test]
async fn answers_and_events_equal_those_of_etcd() {
    let Some(release) = Release::v3_4() else { return };
    let (ours, real) =
        tokio::join!(one_server(&[]), release.start(&["--enable-v2", "--unsafe-no-fsync"]));
    let endpoints = [Endpoint::of(&ours), real.endpoint()];
    let mut pair = Pair { sides: endpoints.map(Endpoint::http), compares_indexes: true };
    let is_settled = || async {
        (send(&pair.sides[1], "GET /keys").await.header("x-etcd-index") == Some("3")).then_some(())
    };
    until("etcd has stored its version", Duration::from_mins(1), is_settled).await;

    let begin = |side: usize| Waiting::begin(endpoints[side], "/", "recursive=true&stream=true");
    let mut streams = [begin(0).await, begin(1).await];
    let mut rng = Rng::new(setting("PORTOLAN_PARITY_SEED").map_or(1, |seed| seed.parse().unwrap()));
    let (mut key, mut index) = (String::new(), 1);
    for step in 1..=STEPS {
        if rng.below(3) == 0 {
            key = random_key(&mut rng);
        }
        let reply = pair.compare(&random_request(&mut rng, &key, index)).await;
        let body: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
        index = body["node"]["modifiedIndex"].as_u64().unwrap_or(index);
        if step % 50 == 0 {
            pair.compare("GET /keys?recursive=true&sorted=true").await;
            pair.compare(&format!(
                "DELETE /keys{}?recursive=true",
                pick(&mut rng, &["/a", "/b%20.", "/_h"])
            ))
            .await;
            let last = pair.compare("PUT /keys/mark").await.json()["node"]["modifiedIndex"]
                .as_u64()
                .unwrap();
            pair.compare_events(&mut streams, "/mark").await;
            for index in last.saturating_sub(4).max(1)..=last {
                pair.compare(&format!("GET /keys?wait=true&recursive=true&waitIndex={index}"))
                    .await;
            }
        }
    }

    // etcd stores its users in the tree, so their changes raise its index.
    pair.compares_indexes = false;
    for line in include_str!("script.txt").lines() {
        pair.compare(line).await;
    }
}
