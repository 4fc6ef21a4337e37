//! Runs the examples of `docs/http-api.md` and checks their status codes.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::harness::{Agent, Engine, Http, Reply, Role, free_address, is_consul, skip};

use super::acl_requests::{POLICY_ID, ROLE_ID, RULE_ID};
use super::requests::{Completion, KEY, QUERY_ID, REQUESTS, Request, SESSION_ID};

/// The client, and the values that later examples take from earlier responses.
struct Run {
    http: Http,
    /// The ids that the examples show, and the real ones.
    ids: Vec<(&'static str, String)>,
    archive: Vec<u8>,
    token: String,
}

impl Run {
    /// Sends an example, and returns an error text if its response is wrong.
    async fn send(&mut self, request: &Request) -> Option<String> {
        let address = self.http.address().ip().to_string();
        let real = |path: String, (shown, id): &(&str, String)| path.replace(shown, id);
        let path = self.ids.iter().fold(request.example.to_owned(), real);
        let path = path.replace("127.0.0.1", &address);
        if request.completion == Completion::Streams {
            return self.head(&path).await;
        }
        let reply = if request.body.starts_with('@') {
            self.http.send_bytes(request.method, &path, self.archive.clone()).await
        } else {
            let token = [("X-Consul-Token", self.token.as_str())];
            let reply = self.http.send(request.method, &path, &token, request.body).await;
            reply.expect("the server answers")
        };
        let wanted = if let Completion::Status(status) = request.completion { status } else { 200 };
        if reply.status != wanted {
            return Some(format!("{} instead of {wanted}: {}", reply.status, reply.text()));
        }
        match (request.method, request.path) {
            ("PUT", "/v1/session/create") => self.ids.insert(0, (SESSION_ID, field(&reply, "ID"))),
            ("POST", "/v1/query") => self.ids.push((QUERY_ID, field(&reply, "ID"))),
            ("PUT", "/v1/acl/policy") => self.ids.push((POLICY_ID, field(&reply, "ID"))),
            ("PUT", "/v1/acl/role") => self.ids.push((ROLE_ID, field(&reply, "ID"))),
            ("PUT", "/v1/acl/binding-rule") => self.ids.push((RULE_ID, field(&reply, "ID"))),
            ("PUT", "/v1/acl/bootstrap") => self.token = field(&reply, "SecretID"),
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

fn field(reply: &Reply, name: &str) -> String {
    reply.json()[name].as_str().expect("the answer has the field").to_owned()
}

#[tokio::test]
async fn the_examples_work() {
    if is_consul() {
        return skip("the_examples_work", "some endpoints are newer than Consul 1.8");
    }
    // The example of `network-attach` looks up a container, which must not reach a real Engine.
    let engine = Engine::start();
    let agent = Agent::new("n1", free_address(), &Role::Dev, &[&format!("encrypt = \"{KEY}\"")]);
    let mut agent = agent.with_variable("DOCKER_HOST", engine.address());
    agent.start();
    agent.wait_until_ready().await;
    let with_tokens = Agent::dev_with(&["acl { enabled = true }"]).await;
    let mut runs = [&agent, &with_tokens].map(|agent| Run {
        http: agent.http(),
        ids: Vec::new(),
        archive: Vec::new(),
        token: String::new(),
    });
    let mut failures = Vec::new();
    let requests = || REQUESTS.iter().flat_map(|(_, requests)| *requests);
    let (last, first): (Vec<&Request>, Vec<_>) =
        requests().partition(|request| request.completion == Completion::StopsServer);
    for request in first.into_iter().chain(last) {
        if let Some(why) = runs[usize::from(request.is_about_tokens())].send(request).await {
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
