//! Tests the guards against container images, web pages and health checks that misuse the agent,
//! and what the agent reports about checks and Docker. `tests/docker_hosts/guards.rs` has the cases
//! that need a real Docker Engine.

use std::fmt::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::response::{IntoResponse as _, Redirect};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::harness::{
    Agent, Container, Engine, Http, Role, command, free_address, is_consul, until,
};

const LIMIT: Duration = Duration::from_secs(30);

async fn docker_agent(engine: &Engine) -> Agent {
    let agent = Agent::new("h1", free_address(), &Role::Dev, &["docker { register = true }"]);
    let mut agent = agent.with_variable("DOCKER_HOST", engine.address());
    agent.start();
    agent.wait_until_ready().await;
    until_logged(&agent, "following the Docker Engine").await;
    agent
}

async fn until_logged(agent: &Agent, text: &str) {
    until(text, LIMIT, || async { agent.log().contains(text).then_some(()) }).await;
}

/// Waits until the output of a check contains `text`, and returns its status.
async fn until_output(http: &Http, check: &str, text: &str) -> String {
    let probe = || async {
        let found = &http.get("/v1/agent/checks").await.json()[check];
        found["Output"].as_str()?.contains(text).then(|| found["Status"].to_string())
    };
    until(&format!("the output of {check} contains {text}"), LIMIT, probe).await.0.replace('"', "")
}

async fn run(agent: &Agent, args: &[&str]) -> (i32, String) {
    command(args, &[("CONSUL_HTTP_ADDR", &agent.http().address().to_string())]).await
}

#[tokio::test]
async fn the_check_of_a_container_reaches_only_this_container() {
    if is_consul() {
        return;
    }
    let engine = Engine::start();
    let agent = docker_agent(&engine).await;
    let (http, api) = (agent.http(), agent.http().address());
    // The container redirects each request to its query.
    let listener = TcpListener::bind((agent.address(), 0)).await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let page = Router::new().fallback(async |request: Request| match request.uri().query() {
        Some(to) => Redirect::temporary(to).into_response(),
        None => "own page".into_response(),
    });
    let mut serving = JoinSet::new();
    serving.spawn(async move { axum::serve(listener, page).await.unwrap() });
    let cases = [
        ("user", port, format!("@{api}/v1/kv/a"), "must be a path that begins with /"),
        ("port", 850, "0/v1/kv/a".to_owned(), "must be a path that begins with /"),
        ("away", port, format!("/?http://{api}/v1/kv/a"), "stays at its address and port"),
        ("slashes", port, format!("/?//{api}/v1/kv/a"), "stays at its address and port"),
        ("host", api.port(), "/v1/kv/a".to_owned(), "This port belongs to the agent"),
        ("near", port, "/?/login".to_owned(), "own page"),
    ];
    for (name, port, path, _) in &cases {
        let path = format!("SERVICE_CHECK_HTTP={path}");
        let variables = [&path, "SERVICE_CHECK_HTTP_METHOD=PUT", "SERVICE_CHECK_INTERVAL=1s"];
        let (name, variables) = ((*name).to_owned(), variables.map(str::to_owned).into());
        let ports = vec![(80, *port)];
        engine.put(&Container { name, variables, ports, ..Container::default() }, "start");
    }
    for (name, _, _, output) in cases {
        let status = until_output(&http, &format!("service:docker:{name}:80"), output).await;
        assert_eq!(status, if name == "near" { "passing" } else { "critical" }, "{name}");
    }
    assert_eq!(http.get("/v1/kv/a").await.status, 404);

    // A container can't replace the check of another service by choosing its id.
    let db = json!({"Name": "db", "Checks": [{"TTL": "1h"}, {"TTL": "1h"}]});
    http.put_ok("/v1/agent/service/register", &db.to_string()).await;
    let variables = ["SERVICE_ID=db:1", "SERVICE_CHECK_TCP=1"].map(str::to_owned).into();
    let (name, ports) = ("twin".to_owned(), vec![(80, port)]);
    engine.put(&Container { name, variables, ports, ..Container::default() }, "start");
    until_logged(&agent, "a service or check of this id").await;
    assert_eq!(http.get("/v1/agent/checks").await.json()["service:db:1"]["ServiceID"], "db");
}

#[tokio::test]
async fn a_web_page_cannot_use_the_api() {
    if is_consul() {
        return;
    }
    let settings = r#"http_config { allowed_hosts = ["ui.test"]
        response_headers { "access-control-allow-origin" = "https://app.test" } }"#;
    let agent = Agent::dev_with(&[settings]).await;
    let named = format!("{}:8500", agent.name());
    let (own, browser) = ("127.0.0.1:8500", "User-Agent: Mozilla/5.0 (X11)");
    for (method, host, headers, want) in [
        ("PUT", own, &["Origin: http://page.test"][..], 403),
        ("PUT", own, &["Origin: null"], 403),
        ("PUT", own, &["Origin: http://127.0.0.1:3000"], 403),
        ("PUT", own, &["Origin: https://app.test.page.test"], 403),
        ("DELETE", own, &["Sec-Fetch-Site: cross-site"], 403),
        ("PUT", own, &["Origin: http://127.0.0.1:8500", "Sec-Fetch-Site: same-origin"], 200),
        ("PUT", own, &["Origin: https://app.test", "Sec-Fetch-Site: cross-site"], 200),
        ("PUT", own, &["Origin: https://ui.test", "Sec-Fetch-Site: same-origin"], 200),
        ("GET", own, &["Origin: http://page.test", "Sec-Fetch-Site: cross-site"], 200),
        // The name of the page resolves to this host.
        ("PUT", "page.test:8500", &["Origin: http://page.test:8500"], 403),
        ("GET", "page.test:8500", &[browser], 403),
        ("GET", "page.test:8500", &["Accept-Language: en"], 403),
        ("GET", "localhost.page.test", &[browser], 403),
        ("GET", "127.0.0.1.page.test", &[browser], 403),
        ("GET", "localhost:8500", &[browser], 200),
        ("GET", "[::1]:8500", &[browser], 200),
        ("GET", &named, &[browser], 200),
        ("GET", "UI.test", &[browser], 200),
        ("PUT", "consul:8500", &["User-Agent: node", "Accept-Language: *"], 200),
    ] {
        let mut request = format!("{method} /v1/kv/a HTTP/1.1\r\nHost: {host}\r\n");
        for header in headers.iter().chain(&["Content-Length: 0", "Connection: close", ""]) {
            write!(request, "{header}\r\n").unwrap();
        }
        let answer = agent.http().raw(request.as_bytes()).await.unwrap();
        assert!(answer.starts_with(&format!("HTTP/1.1 {want} ")), "{request}{answer}");
    }
}

#[tokio::test]
async fn attach_is_refused_for_checks_watches_and_proxies() {
    if is_consul() {
        return;
    }
    let engine = Engine::start();
    let agent = docker_agent(&engine).await;
    let http = agent.http();
    let url = format!("http://{}/v1/internal/network-attach/web", http.address());
    let body = r#"{"Network": "shop"}"#;
    // This process owns the Engine's socket.
    let (code, text) = run(&agent, &["network", "attach", "web", "--network", "shop"]).await;
    assert_eq!(code, 1);
    assert!(text.starts_with("Error attaching web: this host has no container"), "{text}");
    let proxied = [("X-Forwarded-For", "10.0.0.9")];
    let reply = http.send("PUT", "/v1/internal/network-attach/web", &proxied, body).await;
    assert_eq!(reply.unwrap().status, 403);

    let refusal = "a health check, a watch or a proxy may not attach";
    let check = json!({"Name": "c", "HTTP": url, "Method": "PUT", "Body": body, "Interval": "1s"});
    http.put_ok("/v1/agent/check/register", &check.to_string()).await;
    until_output(&http, "c", refusal).await;

    let at = free_address();
    let watch = format!(
        r#"watches = [{{ type = "nodes" handler_type = "http" http_handler_config {{
            path = "http://{at}:8500/v1/internal/network-attach/web" method = "PUT" }} }}]"#
    );
    let mut watching = Agent::new("h2", at, &Role::Dev, &[&watch]);
    watching.start();
    until_logged(&watching, "Failed to invoke http watch handler").await;
    let failed = watching.logged("Failed to invoke http watch handler").remove(0);
    assert!(failed.contains(refusal), "{failed}");
}

#[tokio::test]
async fn a_saved_snapshot_is_readable_only_by_its_owner() {
    if is_consul() {
        return;
    }
    let agent = Agent::dev().await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    std::fs::write(&file, "an older one that everybody may read").unwrap();
    let (code, text) = run(&agent, &["snapshot", "save", file.to_str().unwrap()]).await;
    assert_eq!(code, 0, "{text}");
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
}

#[tokio::test]
async fn a_failing_check_is_logged_once_and_without_its_output() {
    if is_consul() {
        return;
    }
    let agent = Agent::dev().await;
    let http = agent.http();
    let url = format!("http://{}:1/?token=secret", agent.address());
    let never = json!({"Name": "never", "HTTP": url, "Interval": "1s"});
    http.put_ok("/v1/agent/check/register", &never.to_string()).await;
    until_logged(&agent, "a check fails").await;
    http.put_ok("/v1/agent/check/register", r#"{"Name": "disk", "TTL": "1h"}"#).await;
    for result in ["pass", "fail", "fail", "pass", "pass"] {
        http.put_ok(&format!("/v1/agent/check/{result}/disk?note=secret"), "").await;
    }
    until_logged(&agent, "a check passes again").await;
    let (fails, passes) = (agent.logged("a check fails"), agent.logged("a check passes again"));
    assert_eq!((fails.len(), passes.len()), (2, 1), "{}", agent.log());
    assert!(fails[0].contains("never") && fails[1].contains("disk"), "{fails:?}");
    assert!(!fails.concat().contains("secret"), "{fails:?}");
}
