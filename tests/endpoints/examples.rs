//! Runs the examples of `docs/http-api.md` and checks their status codes.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::harness::{Agent, Engine, Http, Role, beside_others, free_address, is_consul, skip};

use super::requests::{Completion, KEY, QUERY_ID, REQUESTS, Request, SESSION_ID};

/// The client, and the values that later examples take from earlier responses.
struct Run {
    http: Http,
    session: String,
    query: String,
    archive: Vec<u8>,
}

impl Run {
    /// Sends an example, and returns an error text if its response is wrong.
    async fn send(&mut self, request: &Request) -> Option<String> {
        let address = self.http.address().ip().to_string();
        let path =
            request.example.replace(SESSION_ID, &self.session).replace(QUERY_ID, &self.query);
        let path = path.replace("127.0.0.1", &address);
        if request.completion == Completion::Streams {
            return self.head(&path).await;
        }
        let body = if request.body.starts_with('@') {
            self.archive.clone()
        } else {
            request.body.as_bytes().to_vec()
        };
        let reply = self.http.send_bytes(request.method, &path, body).await;
        let wanted = if let Completion::Status(status) = request.completion { status } else { 200 };
        if reply.status != wanted {
            return Some(format!("{} instead of {wanted}: {}", reply.status, reply.text()));
        }
        match (request.method, request.path) {
            ("PUT", "/v1/session/create") => self.session = id_of(&reply.json()),
            ("POST", "/v1/query") => self.query = id_of(&reply.json()),
            ("GET", "/v1/snapshot") => self.archive = reply.body,
            _ => {}
        }
        None
    }

    /// Checks the status line of a streamed response, which never ends.
    async fn head(&self, path: &str) -> Option<String> {
        let mut stream = TcpStream::connect(self.http.address()).await.expect("the server listens");
        let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
        stream.write_all(request.as_bytes()).await.expect("the request is sent");
        let mut head = [0; 12];
        let read = timeout(Duration::from_secs(30), stream.read_exact(&mut head)).await;
        let right = matches!(read, Ok(Ok(_))) && head == *b"HTTP/1.1 200";
        (!right).then(|| format!("{:?}", String::from_utf8_lossy(&head)))
    }
}

fn id_of(answer: &serde_json::Value) -> String {
    answer["ID"].as_str().expect("the answer has an id").to_owned()
}

#[tokio::test]
async fn the_examples_work() {
    if is_consul() {
        return skip("the_examples_work", "some endpoints are newer than Consul 1.8");
    }
    let _permit = beside_others().await;
    // The example of `network-attach` looks up a container, which must not reach a real Engine.
    let engine = Engine::start();
    let agent = Agent::new("n1", free_address(), &Role::Dev, &[&format!("encrypt = \"{KEY}\"")]);
    let mut agent = agent.with_variable("DOCKER_HOST", engine.address());
    agent.start();
    agent.wait_until_ready().await;
    let mut run = Run {
        http: agent.http(),
        session: String::new(),
        query: String::new(),
        archive: Vec::new(),
    };
    let mut failures = Vec::new();
    let requests = || REQUESTS.iter().flat_map(|(_, requests)| *requests);
    let (last, first): (Vec<_>, Vec<_>) =
        requests().partition(|request| request.completion == Completion::StopsServer);
    for request in first.into_iter().chain(last) {
        if let Some(why) = run.send(request).await {
            failures.push(format!("{} {}: {why}", request.method, request.example));
        }
    }
    assert!(
        failures.is_empty(),
        "{} examples are wrong\n{}\n",
        failures.len(),
        failures.join("\n")
    );
}
