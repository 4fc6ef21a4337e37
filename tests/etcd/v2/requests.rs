//! Requests to the v2 API.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use crate::etcd::harness::Endpoint;
use crate::harness::{Http, Reply};

/// Sends a line of the form `[USER:PASSWORD@]METHOD PATH [BODY]`. The path is below `/v2`.
pub(crate) async fn send(http: &Http, line: &str) -> Reply {
    let (login, request) = line.split_once('@').unwrap_or(("", line));
    let mut parts = request.splitn(3, ' ');
    let [method, path, body] = std::array::from_fn(|_| parts.next().unwrap_or_default());
    let basic = format!("Basic {}", STANDARD.encode(login));
    let mut headers = vec![("content-type", "application/x-www-form-urlencoded")];
    headers.extend((!login.is_empty()).then_some(("authorization", basic.as_str())));
    let reply = http.send(method, &format!("/v2{path}"), &headers, body).await;
    reply.unwrap_or_else(|error| panic!("{line}: {error}"))
}

/// Sends a line, and asserts the status of its answer.
pub(crate) async fn expect(http: &Http, status: u16, line: &str) -> Reply {
    let reply = send(http, line).await;
    assert_eq!(reply.status, status, "{line:.200}: {}", reply.text());
    reply
}

/// A request that waits. The server has registered it.
pub(crate) struct Waiting {
    response: reqwest::Response,
    buffer: Vec<u8>,
}

impl Waiting {
    pub(crate) async fn begin(endpoint: Endpoint, key: &str, query: &str) -> Self {
        let client = base::http_client::builder().read_timeout(Duration::from_mins(5)).build();
        let url = format!("{}/v2/keys{key}?wait=true&{query}", endpoint.url());
        let response = client.expect("a client").get(url).send().await.expect("the headers arrive");
        assert_eq!(response.status(), 200);
        Self { response, buffer: Vec::new() }
    }

    /// The next event, or none at the end of the answer.
    pub(crate) async fn next(&mut self) -> Option<Value> {
        loop {
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                return Some(
                    serde_json::from_slice(self.buffer.drain(..=end).as_slice())
                        .expect("an event is JSON"),
                );
            }
            self.buffer.extend(self.response.chunk().await.expect("the body arrives")?);
        }
    }
}
