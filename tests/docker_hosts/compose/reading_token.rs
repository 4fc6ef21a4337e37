//! A token that only reads walks all routes, all pages and all requests to an Engine, and finds a secret in no answer.
//!
//! The lists come from the program's own tables, so a new route, page or request is part of the walk.

use std::collections::BTreeMap;

use controller::confinement::engine_requests;
use engines::tunnel::{Link, PROTOCOL, Pings, Purpose};
use engines::volumes::{receive, send};
use portolan::http::routes;
use portolan::lifecycle::Tasks;
use regex::Regex;
use reqwest::header::{COOKIE, SET_COOKIE};
use reqwest::{Client, RequestBuilder};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::fleet::Project;
use crate::docker_hosts::harness::{Host, seconds};

/// `OLD` is deployed with a value that has been replaced since, and the cluster doesn't know `LOCAL`.
const VAULT: &str = r"
x-labels: &labels {auth: '${PASSWORD} ${LOCAL}'}
services:
  cache:
    image: vault:1
    init: true
    stop_signal: KILL
    command: [sh, -c, 'echo key=$$PASSWORD $$OLD; cat /run/secrets/key; httpd -f; :', '${PASSWORD}', '${LOCAL}']
    environment: [PASSWORD, OLD, LOCAL]
    labels: *labels
    expose: [80]
    secrets: [key]
    volumes: ['data:/data']
    healthcheck: {test: [CMD, sh, -c, 'echo $$0 $$LOCAL; test ! -e /sick', '${PASSWORD}'], interval: 1s}
    deploy: {placement: {constraints: ['node.hostname == h1', 'node.labels.key != ${PASSWORD}']}}
  broken:
    image: vault:1
    command: ['${PASSWORD}-${LOCAL}']
    deploy: {placement: {constraints: ['node.hostname == h1']}}
secrets: {key: {external: true}}
volumes: {data: {labels: *labels}}
networks: {default: {labels: *labels}}
";
/// How each value begins, also in Base64.
const KNOWN: [&str; 2] = ["value-of-", "dmFsdWUtb2Yt"];
const READER: &str = "55555555-5555-5555-5555-555555555555";
const WRITER: &str = "66666666-6666-6666-6666-666666666666";
const CONTAINER: &str = "vault-cache-1";
const PAGES: &str = include_str!("../../../src/ui/pages/table.rs");
const FLEET_HANDLERS: &str = include_str!("../../../src/protocols/http/api/compose.rs");

/// The answers by their requests.
type Answers = BTreeMap<String, String>;

/// The server is h1. It requires tokens, and has the web UI and an HTTPS port.
pub(super) fn finds_no_secret(server: &Host) {
    let vault = deploy(server);
    let namespace = std::fs::read_to_string(server.file("namespace")).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let walk = |token, method| {
        let answers = base::netns::run_inside(namespace.trim().into(), walk(token, method));
        runtime.block_on(answers).unwrap()
    };

    let answers = walk(READER, None);
    let leaks: Vec<_> = answers.iter().filter(|(_, answer)| has_secret(answer)).collect();
    assert!(leaks.is_empty(), "{leaks:#?}");
    println!("none of {} answers has a secret", answers.len());

    // These answers do have a secret for a token that may deploy, and the reader gets the rest of each.
    let whole = walk(WRITER, Some("GET"));
    for (request, rest) in [
        ("GET /v1/internal/compose/projects", "executable file not found"),
        ("GET /v1/internal/compose/project/vault", "executable file not found"),
        ("GET /v1/internal/compose/glance/fleet", "vault-broken-1"),
        ("GET /v1/internal/compose/glance/logs", "key=***"),
        ("page container?name=vault-cache-1", "key=***"),
        ("page container?name=vault-cache-1", "The last health check"),
        ("page container?name=vault-broken-1", "executable file not found"),
        ("saved logs", "key=***"),
        ("Engine GET /containers/*/json cache", "PASSWORD="),
        ("Engine GET /containers/*/json broken", "executable file not found"),
        ("Engine GET /containers/*/logs cache", "key=***"),
        ("Engine GET /containers/*/top cache", "httpd"),
        ("Engine GET /events cache", "exec_start"),
        ("Engine GET /volumes cache", "vault_data"),
        ("Engine GET /volumes/* cache", "vault_data"),
        ("Engine GET /images/*/json cache", "linux"),
    ] {
        assert!(has_secret(&whole[request]), "{request}: {}", whole[request]);
        assert!(answers[request].contains(rest), "{request}: {}", answers[request]);
    }
    assert!(answers["GET /v1/health/service/cache"].contains(":health"));
    assert!(!has_secret(&server.agent_log()));

    the_commands_of_a_reader_work(&vault);
    vault.shell("compose down -v; docker rmi vault:1");
}

fn has_secret(text: &str) -> bool {
    KNOWN.iter().any(|start| text.contains(start))
}

fn deploy(server: &Host) -> Project<'_> {
    let vault = Project::new(server, "vault", VAULT);
    vault.write(".env", "LOCAL=value-of-dot-env");
    server.create_image("vault:1", "ENV BUILT=value-of-the-build");
    vault.shell(&format!(
        r#"portolan acl policy create -name read-vault -rules 'deploy "vault" {{ policy = "read" }}'
           portolan acl policy create -name write-vault -rules 'deploy "vault" {{ policy = "write" }}'
           portolan acl token create -secret {READER} -policy-name read-vault -policy-name builtin/global-read-only
           portolan acl token create -secret {WRITER} -policy-name write-vault
           echo value-of-the-password | portolan secret set PASSWORD
           echo value-of-earlier-days | portolan secret set OLD
           printf 'value-of-one-line\nvalue-of-another-line\n' | portolan secret set key
           compose up -d --wait cache; compose rm -sf cache; compose up -d --wait cache
           echo value-of-today | portolan secret set OLD"#
    ));
    vault.fails("compose up -d broken", &["executable file not found"]);
    vault.shell("compose exec -T cache touch /sick");
    vault.wait_for("compose ps cache | grep unhealthy", seconds(30));
    vault
}

fn the_commands_of_a_reader_work(vault: &Project<'_>) {
    let prelude = format!(
        "portolan tls ca show >ca.pem; export PORTOLAN_HOST=https://{}:8501 CONSUL_CACERT=ca.pem CONSUL_HTTP_TOKEN={READER}",
        vault.host.address()
    );
    let reader = Project { prelude: &prelude, ..vault.clone() };
    for (words, expected) in [
        ("ps -a --format json", CONTAINER),
        ("logs --all cache", "key=***"),
        ("top", "httpd (arguments hidden)"),
        ("events --since 1h --until 0s", "container exec_start "),
        ("images cache", CONTAINER),
        ("volumes --format json", "vault_data"),
        ("history", "broken"),
        ("secret ls", "not yet in cache"),
    ] {
        let output = reader.shell(&format!("compose -p vault {words}"));
        assert!(output.contains(expected) && !output.contains(KNOWN[0]), "{output:?}");
    }
    reader.fails("portolan secret get PASSWORD", &["deploy:write"]);
    reader.fails("portolan secret cp --to other", &["deploy:write"]);
}

struct Walker {
    client: Client,
    token: &'static str,
    /// The only method that it sends, if it could change something.
    only_method: Option<&'static str>,
    /// The project as the token sees it.
    view: Value,
    answers: Answers,
}

async fn walk(token: &'static str, only_method: Option<&'static str>) -> Answers {
    let client = base::http_client::builder().danger_accept_invalid_certs(true).http1_only();
    let client = client.redirect(reqwest::redirect::Policy::none()).build().unwrap();
    let mut walker =
        Walker { client, token, only_method, view: Value::Null, answers: Answers::new() };
    let view = walker.request("GET", "/v1/internal/compose/project/vault").send().await.unwrap();
    walker.view = serde_json::from_str(&view.text().await.unwrap()).unwrap();

    walker.routes().await;
    walker.pages().await;
    walker.streams().await;
    walker.answers
}

impl Walker {
    fn request(&self, method: &str, path: &str) -> RequestBuilder {
        let url = format!("https://127.0.0.1:8501{path}");
        self.client.request(method.parse().unwrap(), url).bearer_auth(self.token)
    }

    fn skips(&self, method: &str) -> bool {
        self.only_method.is_some_and(|only| only != method)
    }

    fn note(&mut self, request: String, answer: &str) {
        self.answers.entry(request).or_default().push_str(answer);
    }

    fn log_query(&self) -> Value {
        json!({ "log_id": self.view["saved_logs"]["log_id"] })
    }

    async fn routes(&mut self) {
        let glances = arms(FLEET_HANDLERS, "async fn overview");
        let focus = format!("project=vault&version=1&host=h1&query={}", self.log_query());
        for route in routes().filter(|route| !route.path.starts_with("/ui")) {
            let names = match route.path {
                _ if self.skips(route.method) => continue,
                "/v1/internal/compose/glance/" => glances.iter().copied().chain(["logs"]).collect(),
                "/v1/kv/" => vec!["", "sched/", "sched/secret/vault"],
                path if path.ends_with('/') && route.method == "GET" => {
                    vec!["vault", "cache", "h1", "any", "vault_default", "docker:vault-cache-1:80"]
                }
                path if path.ends_with('/') => vec!["vault"],
                _ => vec![""],
            };

            for name in names {
                let path = format!("{}{name}", route.path);
                for flags in ["", "&values&recurse&dry-run", "&users"] {
                    self.ask_route(route.method, &path, &format!("{focus}{flags}")).await;
                }
            }
        }
    }

    async fn ask_route(&mut self, method: &str, path: &str, query: &str) {
        let request = self.request(method, &format!("{path}?{query}"));
        let body = if method == "GET" { "" } else { r#"{"rollback": 1}"# };
        let answer = request.body(body).send().await.expect(path);

        // These have no end. One has the server's log, which is checked as a whole.
        let is_endless = path.ends_with("/monitor") || path.ends_with("/stream");
        let text = if is_endless { String::new() } else { answer.text().await.unwrap() };
        self.note(format!("{method} {path}"), &text);
    }

    async fn pages(&mut self) {
        let form = self.request("GET", "/ui/sign-in").send().await.unwrap().text().await.unwrap();
        let proof =
            form.split(r#"name="proof" value=""#).nth(1).unwrap().split('"').next().unwrap();
        let sign_in = format!("proof={proof}&token={}", self.token);
        let signed_in = self.request("POST", "/ui/sign-in").body(sign_in).send().await.unwrap();
        let cookie = signed_in.headers()[SET_COOKIE].to_str().unwrap().split(';').next().unwrap();

        for page in arms(PAGES, "fn show") {
            for name in ["vault", "vault&view=history", CONTAINER, "vault-broken-1", "cache", "h1"]
            {
                let path = format!("/ui/{page}?name={name}&project=vault&version=1");
                let answer =
                    self.request("GET", &path).header(COOKIE, cookie).send().await.unwrap();
                self.note(format!("page {page}?name={name}"), &answer.text().await.unwrap());
            }
        }
    }

    async fn streams(&mut self) {
        let tasks = Tasks::new();
        let request = self.request("POST", "/v1/internal/compose/engines");
        let request = request.header("connection", "upgrade").header("upgrade", PROTOCOL);
        let socket = request.send().await.unwrap().upgrade().await.unwrap();
        let link = Link::over(socket, Pings::Off, &tasks).await.unwrap();

        for container in self.view["containers"].as_array().unwrap().clone() {
            let service = container["instance"]["service"].as_str().unwrap();
            let id = container["report"]["id"].as_str().unwrap();
            for (method, pattern) in engine_requests() {
                // The end of a running container would never come.
                if self.skips(method) || pattern.ends_with("/wait") && service == "cache" {
                    continue;
                }
                let answer = ask_engine(&link, method, &engine_path(pattern, id)).await;
                self.note(format!("Engine {method} {pattern} {service}"), &answer);
            }
        }

        let mut stream = link.open_for("h1", Purpose::Volumes).await.unwrap();
        send(&mut stream, &json!({ "saved_logs": self.log_query() })).await.unwrap();
        let log: Value = receive(&mut stream).await.unwrap();
        self.note("saved logs".to_owned(), &log.to_string());
    }
}

/// The texts on the left side of the `match` arms in a function.
fn arms(source: &'static str, function: &str) -> Vec<&'static str> {
    let body = source.split_once(function).unwrap().1.split_once("\n}\n").unwrap().0;
    let arm = Regex::new(r#""([a-z-]*)" (\||=>)"#).unwrap();
    arm.captures_iter(body).map(|found| found.get(1).unwrap().as_str()).collect()
}

fn engine_path(pattern: &str, container: &str) -> String {
    let name = match pattern.split('/').nth(1).unwrap() {
        "containers" | "exec" => container,
        "volumes" => "vault_data",
        "networks" => "vault_default",
        _ => "vault:1",
    };
    let of_project = "filters=%7B%22label%22:[%22com.docker.compose.project=vault%22]%7D";
    let query = match pattern {
        "/events" => format!("{of_project}&since=1&until={}", base::time::wall_seconds()),
        "/volumes" => of_project.to_owned(),
        "/containers/*/logs" => "stdout=1&stderr=1".to_owned(),
        // This would ask a registry.
        "/distribution/*/json" => "refused=1".to_owned(),
        _ => String::new(),
    };
    format!("{}?{query}", pattern.replace('*', name))
}

/// With HTTP/1.0, no header of a chunk can stand in the middle of a value.
async fn ask_engine(link: &Link, method: &str, path: &str) -> String {
    let mut stream = link.open("h1").await.unwrap();
    let request = format!("{method} {path} HTTP/1.0\r\nHost: docker\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();

    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await.unwrap();
    String::from_utf8_lossy(&answer).into_owned()
}
