//! Streams of events and compactions on etcd's API.

use std::time::Duration;

use serde_json::{Value, json};

use crate::history::{Answer, Event, Message};

use super::client::{ClientError, parse_number};
use super::etcd::{EtcdClient, decode, encode, number, store_revision};
use super::etcd_kv::prefix_end;

/// How long one stream stays open. Many streams should live through the end of a partition.
const STREAM_TIME: Duration = Duration::from_secs(2);

impl EtcdClient {
    /// Returns all that a watch receives in its time, also if the connection breaks.
    pub(super) async fn events(&mut self, prefix: &str, after: u64) -> Result<Answer, ClientError> {
        let create = json!({ "create_request": {
            "key": encode(prefix),
            "range_end": encode(prefix_end(prefix)),
            "start_revision": (after + 1).to_string(),
            "prev_kv": true,
            "progress_notify": true,
        }});
        // The answer to this request must not overtake the history.
        let body = format!("{create}\n{}\n", json!({ "progress_request": {} })).into_bytes();
        let (mut messages, mut compacted, mut parsed) = (Vec::new(), None, 0);
        let parse = |text: &[u8]| {
            let lines = text[parsed..].split_inclusive(|byte| *byte == b'\n');
            for line in lines.filter(|line| line.ends_with(b"\n")) {
                parsed += line.len();
                let json: Value = serde_json::from_slice(line).unwrap_or_default();
                let result = &json["result"];
                if result["canceled"] == true {
                    compacted = Some(number(&result["compact_revision"]).unwrap_or_default());
                } else if result["created"] != true {
                    messages.extend(parse_message(result));
                }
            }
            compacted
        };
        match self.http.request_until("/v3/watch", body, STREAM_TIME, parse).await {
            Err(error) if messages.is_empty() => Err(error.into()),
            _ => Ok(Answer::Events { messages, compacted }),
        }
    }

    pub(super) async fn compact(&mut self, revision: u64) -> Result<Answer, ClientError> {
        self.request("/v3/kv/compaction", &json!({ "revision": revision.to_string() })).await?;
        Ok(Answer::Written { revision: None })
    }
}

fn parse_message(result: &Value) -> Option<Message> {
    let value = |kv: &Value| kv.get("value").and_then(decode).map(|text| parse_number(&text));
    let events = result["events"].as_array().into_iter().flatten().map(|event| Event {
        key: decode(&event["kv"]["key"]).unwrap_or_default(),
        value: value(&event["kv"]),
        previous: value(&event["prev_kv"]),
        revision: number(&event["kv"]["mod_revision"]).unwrap_or_default(),
    });
    Some(Message { revision: store_revision(result)?, events: events.collect() })
}
