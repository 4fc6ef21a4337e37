//! Gives DNS answers and the output of commands the form of HTTP responses, so that one table can mix all three.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

use crate::differential::cli::masked;
use crate::harness::{Agent, Reply, Transport, dns_query};

use super::compare::{Saved, text_masked};

/// Asks a question such as `SRV web.service.consul`.
pub(super) async fn dns_reply(agent: &Agent, question: &str) -> Reply {
    let (kind, name) = question.split_once(' ').expect("a type and a name");
    let kind = kind.parse().expect("a type of record");
    let response = dns_query(agent.address(), name, kind, Transport::Udp).await;
    let response = response.unwrap_or_else(|| panic!("no answer to {question}"));
    let body = json!({
        "Code": response.code(),
        "Answers": response.answers(),
        "Additional": response.additional(),
        "Authority": response.authority(),
    });
    reply(200, &body)
}

/// Runs a line of words that are separated by spaces.
pub(super) async fn command_reply(agent: &Agent, line: &str, saved: &Saved) -> Reply {
    let (code, text) = agent.command(&line.split(' ').collect::<Vec<_>>()).await;
    let lines: Value = masked(&text_masked(&text, saved)).lines().collect();
    reply(u16::try_from(code).expect("an exit code"), &lines)
}

fn reply(status: u16, body: &Value) -> Reply {
    let headers = BTreeMap::from([("content-type".to_owned(), "application/json".to_owned())]);
    Reply { status, headers, body: body.to_string().into_bytes(), took: Duration::ZERO }
}
