//! Tests that commands change exactly the names that they are given, and refuse input that they
//! can't parse.

use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::ffi::OsStrExt as _;

use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::task::JoinSet;

use crate::harness::{Agent, Http, program, skip};
use crate::real_clients::{Cli, peers};

/// Keys that a URL library or a server would normalize unless they are escaped, and the keys that
/// they would turn into.
const KEYS: &[&str] = &[
    "cfg/db",
    "cfg//db",
    "cfg/./db",
    "cfg/../db",
    "db",
    "/db",
    ".",
    "..",
    "../db",
    "cfg/..",
    "cfg",
    "cfg/",
    "cfg//",
    "cfg%2Fdb",
    "%2e%2e",
    " db",
    "db ",
    "db\u{a0}",
    "cfg/ ",
    "größe/\u{6e2f}",
    "a?recurse#b",
    "a+b&c=d;e",
    "a\\b",
];

/// Our command line, pointed at an agent.
fn ours(server: &Agent) -> Cli<'_> {
    Cli { program: program(), server, login: None }
}

/// Returns a key as it must be typed. The command line drops one leading slash, as Consul's does.
fn typed(key: &str) -> String {
    if key.starts_with('/') { format!("/{key}") } else { key.to_owned() }
}

/// Whether servers accept the key in a path. They refuse a no-break space, which looks like a
/// normal one.
fn is_valid_in_path(key: &str) -> bool {
    !key.contains('\u{a0}')
}

/// All keys of the store.
async fn keys(http: &Http) -> Vec<String> {
    let reply = http.get("/v1/kv/?keys").await;
    if reply.status == 404 {
        return Vec::new();
    }
    serde_json::from_value(reply.json()).expect("the body is a list of strings")
}

fn sorted(keys: &[&str]) -> Vec<String> {
    let mut keys: Vec<String> = keys.iter().map(|&key| key.to_owned()).collect();
    keys.sort();
    keys
}

#[tokio::test]
async fn each_key_is_written_read_and_deleted_by_its_own_name() {
    let agent = Agent::dev().await;
    let (cli, http) = (ours(&agent), agent.http());
    http.send("DELETE", "/v1/kv/?recurse", &[], "").await.expect("the store can be emptied");
    let entries: Vec<Value> = sorted(KEYS)
        .iter()
        .enumerate()
        .map(|(at, key)| json!({"key": key, "flags": at, "value": "eA=="}))
        .collect();
    let import = Value::from(entries).to_string();
    cli.ok(&["kv", "import", &import]).await;
    assert_eq!(keys(&http).await, sorted(KEYS));
    let exported = cli.ok(&["kv", "export"]).await;
    assert_eq!(exported.parse::<Value>().unwrap(), import.parse::<Value>().unwrap());

    let mut left: Vec<&str> = KEYS.to_vec();
    for key in KEYS.iter().filter(|key| !key.starts_with('/') && is_valid_in_path(key)) {
        cli.ok(&["kv", "put", key, &format!("of {key}.")]).await;
    }
    for key in KEYS.iter().filter(|key| is_valid_in_path(key)) {
        let value = if key.starts_with('/') { "x".to_owned() } else { format!("of {key}.") };
        assert_eq!(cli.ok(&["kv", "get", &typed(key)]).await, value, "{key:?}");
    }
    let shown = cli.ok(&["watch", "-type=key", "-key=cfg//db"]).await;
    assert_eq!(shown.parse::<Value>().unwrap()["Key"], "cfg//db");
    for key in KEYS.iter().filter(|key| is_valid_in_path(key)) {
        cli.ok(&["kv", "delete", &typed(key)]).await;
        left.retain(|other| other != key);
        assert_eq!(keys(&http).await, sorted(&left), "after {key:?}");
    }
}

/// This happens when a script builds the prefix from an empty variable.
#[tokio::test]
async fn a_prefix_with_an_empty_segment_deletes_nothing_else() {
    let agent = Agent::dev().await;
    let (cli, http) = (ours(&agent), agent.http());
    http.send("DELETE", "/v1/kv/?recurse", &[], "").await.expect("the store can be emptied");
    for key in ["app/db", "app/web", "other"] {
        cli.ok(&["kv", "put", key, "x"]).await;
    }
    for prefix in ["app//", "app/..", "app/../", "app/./", "..", "."] {
        cli.ok(&["kv", "delete", "-recurse", prefix]).await;
        assert_eq!(keys(&http).await, ["app/db", "app/web", "other"], "after {prefix:?}");
    }
    for prefix in ["/", "//", "///"] {
        let refused = cli.fails(&["kv", "delete", "-recurse", prefix]).await;
        assert!(refused.contains("leave the prefix out: kv delete --recurse"), "{refused}");
        assert_eq!(keys(&http).await, ["app/db", "app/web", "other"], "after {prefix:?}");
    }
    cli.ok(&["kv", "delete", "-recurse", "app/"]).await;
    assert_eq!(keys(&http).await, ["other"]);
    cli.ok(&["kv", "delete", "-recurse"]).await;
    assert_eq!(keys(&http).await, [""; 0]);
}

#[tokio::test]
async fn services_and_events_are_named_exactly() {
    let agent = Agent::dev().await;
    let (cli, http) = (ours(&agent), agent.http());
    let neighbours = ["8", "dock", "dock/7", "dock/8"];
    let strange = ["dock//7", "dock/../8", "dock/./8", "dock ", "dock/", ".", "..", "/8", "8%2F"];
    for id in neighbours.iter().chain(&strange) {
        let service = json!({"ID": id, "Name": "web//x"});
        http.put_ok("/v1/agent/service/register", &service.to_string()).await;
    }
    for id in strange {
        let flag = format!("-service={id}");
        cli.ok(&["maint", "-enable", "-reason=x", &flag]).await;
        let checks = http.get("/v1/agent/checks").await.json();
        let ids: Vec<&str> = checks
            .as_object()
            .unwrap()
            .values()
            .filter_map(|it| it["ServiceID"].as_str())
            .collect();
        assert_eq!(ids, [id]);
        cli.ok(&["maint", "-disable", &flag]).await;
        cli.ok(&["services", "deregister", &format!("-id={id}")]).await;
        let left = http.get("/v1/agent/services").await.json();
        assert!(left.get(id).is_none(), "{id:?} still exists");
    }
    let left = http.get("/v1/agent/services").await.json();
    assert_eq!(left.as_object().unwrap().keys().collect::<Vec<_>>(), neighbours);
    let whole = cli.fails(&["maint", "-enable", "-service="]).await;
    assert!(whole.starts_with("Service id is empty; nothing was changed."), "{whole}");
    assert_eq!(http.get("/v1/agent/checks").await.text(), "{}");

    assert!(cli.ok(&["catalog", "nodes", "-service=web//x"]).await.contains("n1"));
    cli.ok(&["event", "-name=a/../b", "x"]).await;
    let events = http.get("/v1/event/list").await.json();
    assert_eq!(events[0]["Name"], "a/../b");
    // Two clients of the same lock must use the same key, even if one of them is Consul's CLI.
    let output = cli.ok(&["lock", "-verbose", "a//b/../c", "true"]).await;
    assert!(output.starts_with("Setting up lock at path: a/c/.lock\n"), "{output}");
}

/// A Consul server normalizes names even if they are escaped, and redirects to the result.
#[tokio::test]
async fn a_server_that_changes_names_is_not_written_to() {
    let consul = peers().join("usr/bin/consul");
    if !consul.exists() {
        let test = "a_server_that_changes_names_is_not_written_to";
        return skip(test, "real Consul not fetched (tests/peers/get)");
    }
    let agent = Agent::dev_of(consul, &[]).await;
    let (cli, http) = (ours(&agent), agent.http());
    for key in ["cfg/db", "b", "serving"] {
        cli.ok(&["kv", "put", key, "precious"]).await;
    }
    http.put_ok("/v1/agent/service/register", r#"{"ID": "dock/7", "Name": "web"}"#).await;
    for (line, name) in [
        (&["kv", "put", "cfg//db", "new"][..], "cfg//db"),
        (&["kv", "import", r#"[{"key": "a/../b", "value": "eA=="}]"#], "a/../b"),
        (&["kv", "get", "cfg//db"], "cfg//db"),
        (&["kv", "delete", "cfg/./db"], "cfg/./db"),
        (&["kv", "delete", "-recurse", "cfg/.."], "cfg/.."),
        (&["kv", "delete", "-recurse", ".."], ".."),
        (&["services", "deregister", "-id=dock//7"], "dock//7"),
    ] {
        let refused = cli.fails(line).await;
        assert!(refused.contains(&format!("does not take the name {name:?}")), "{refused}");
    }
    let all = cli.ok(&["kv", "get", "-recurse"]).await;
    assert_eq!(all, "b:precious\ncfg/db:precious\nserving:precious");
    assert!(http.get("/v1/agent/services").await.json().get("dock/7").is_some());
}

/// Agent configuration files with a duration that has no unit: the file name, its text, and the key
/// that the error names.
const AGENT_FILES: [(&str, &str, &str); 6] = [
    ("h.hcl", "reconnect_timeout = 72", "reconnect_timeout"),
    ("i.hcl", "dns_config { service_ttl { web = 10 } }", "dns_config.service_ttl[web]"),
    ("j.hcl", "performance { leave_drain_time = 5 }", "performance.leave_drain_time"),
    (
        "k.json",
        r#"{"telemetry": {"prometheus_retention_time": "60"}}"#,
        "telemetry.prometheus_retention_time",
    ),
    (
        "l.hcl",
        "watches = [{ type = \"nodes\" handler_type = \"http\" http_handler_config { \
         path = \"http://127.0.0.1:9\" timeout = 10 } }]",
        "timeout",
    ),
    ("m.hcl", "check { name = \"x\" ttl = 30 }", "check.ttl"),
];

/// Only the JSON API accepts a number as a duration, as Go does, and there it means nanoseconds.
#[tokio::test]
async fn a_duration_without_a_unit_is_refused() {
    let agent = Agent::dev().await;
    let (cli, http) = (ours(&agent), agent.http());
    let folder = TempDir::new().expect("a temporary folder");
    let http_check = |more: &str| {
        format!("service {{ name = \"web\" check {{ http = \"http://127.0.0.1:9\" {more} }} }}")
    };
    let of_services = [
        ("a.hcl", http_check("interval = 10"), "service.check.interval"),
        ("b.hcl", http_check("interval = \"10s\" timeout = 5"), "service.check.timeout"),
        ("c.hcl", http_check("interval = \"10\""), "service.check.interval"),
        (
            "d.hcl",
            http_check("interval = \"10s\" deregister_critical_service_after = 7200"),
            "service.check.deregister_critical_service_after",
        ),
        (
            "e.json",
            r#"{"service": {"name": "w", "check": {"ttl": 1800}}}"#.into(),
            "service.check.ttl",
        ),
        (
            "f.json",
            r#"{"services": [{"Name": "w", "Checks": [{"TTL": 1800000000000}]}]}"#.into(),
            "services[0].Checks[0].TTL",
        ),
        (
            "g.hcl",
            "services { name = \"w\" checks { ttl = 0 } }".into(),
            "services[0].checks[0].ttl",
        ),
    ];
    let base = folder.path().join("base.hcl");
    std::fs::write(&base, "data_dir = \"/nowhere\"\nnode_name = \"n\"")
        .expect("the file is created");
    let base = base.to_str().expect("the path is UTF-8");
    let of_agents = AGENT_FILES.map(|(name, text, key)| (name, text.to_owned(), key));
    for (at, (name, text, key)) in of_services.iter().chain(&of_agents).enumerate() {
        let file = folder.path().join(name);
        std::fs::write(&file, text).expect("the file is created");
        let file = file.to_str().expect("the path is UTF-8");
        let mut lines = vec![vec!["validate", base, file]];
        if at < of_services.len() {
            lines.push(vec!["services", "register", file]);
        }
        for line in lines {
            let refused = cli.fails(&line).await;
            assert!(refused.contains(&format!("failed to parse {file}: ")), "{refused}");
            let why = ["expected type 'string'", "a unit is missing"];
            assert!(why.iter().any(|why| refused.contains(why)), "{refused}");
            assert!(refused.contains(key), "{key}: {refused}");
        }
    }
    assert_eq!(http.get("/v1/agent/services").await.text(), "{}");
    let service = r#"{"Name": "web", "Check": {"TTL": 1800000000000}}"#;
    http.put_ok("/v1/agent/service/register", service).await;
}

/// Starts a reverse proxy that forwards requests below `/consul` to an agent, and serves an HTML
/// 404 page for others. It stops when the returned set is dropped.
async fn proxy(agent: SocketAddr) -> (SocketAddr, JoinSet<()>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free port");
    let address = listener.local_addr().expect("an address");
    let serve = async move |mut caller: TcpStream| -> std::io::Result<()> {
        let mut request = vec![0; 64 * 1024];
        let length = caller.read(&mut request).await?;
        let request = String::from_utf8_lossy(&request[..length]).into_owned();
        if !request.contains(" /consul/v1/") {
            let page = "HTTP/1.1 404 x\r\nContent-Type: text/html\r\nConnection: close\r\n\
                        Content-Length: 13\r\n\r\n<h1>404</h1>\n";
            return caller.write_all(page.as_bytes()).await;
        }
        let request = request.replacen(" /consul/", " /", 1);
        let request = request.replacen("\r\n", "\r\nConnection: close\r\n", 1);
        let mut agent = TcpStream::connect(agent).await?;
        agent.write_all(request.as_bytes()).await?;
        tokio::io::copy(&mut agent, &mut caller).await.map(drop)
    };
    let mut serving = JoinSet::new();
    serving.spawn(async move {
        while let Ok((caller, _)) = listener.accept().await {
            // An error only means that the client has disconnected.
            drop(serve(caller).await);
        }
    });
    (address, serving)
}

#[tokio::test]
async fn an_address_with_a_path_works_only_through_a_proxy() {
    let agent = Agent::dev().await;
    let cli = ours(&agent);
    cli.ok(&["kv", "put", "a", "x"]).await;
    let address = agent.http().address();
    let (proxy, _serving) = proxy(address).await;
    let folder = TempDir::new().expect("a temporary folder");
    let backup = folder.path().join("backup.tgz");
    let backup = backup.to_str().expect("the path is UTF-8");
    let lines = [
        &["kv", "export"][..],
        &["kv", "get", "a"],
        &["kv", "get", "-recurse"],
        &["kv", "put", "a", "y"],
        &["catalog", "services"],
        &["catalog", "nodes"],
        &["members"],
        &["session", "list"],
        &["snapshot", "save", backup],
        &["lock", "a", "true"],
        &["watch", "-type=key", "-key=a"],
        &["info"],
    ];
    let at = |url: &str, line: &[&str]| {
        let subcommand = usize::from(["kv", "catalog", "session", "snapshot"].contains(&line[0]));
        let mut args: Vec<String> = line.iter().map(|&word| word.to_owned()).collect();
        args.insert(subcommand + 1, format!("-http-addr={url}"));
        args
    };
    for url in [format!("http://{address}/v1"), format!("{address}/ui"), format!("http://{proxy}")]
    {
        for line in lines {
            let args = at(&url, line);
            let output = cli.fails(&args.iter().map(String::as_str).collect::<Vec<_>>()).await;
            assert!(!output.contains("No key exists"), "{url} {line:?}: {output}");
        }
        assert!(!folder.path().join("backup.tgz").exists());
    }
    assert_eq!(cli.ok(&["kv", "get", "a"]).await, "x");
    for url in [format!("http://{proxy}/consul"), format!("{proxy}/consul/")] {
        for line in lines {
            let args = at(&url, line);
            cli.ok(&args.iter().map(String::as_str).collect::<Vec<_>>()).await;
        }
        let args = at(&url, &["kv", "get", "none"]);
        let output = cli.fails(&args.iter().map(String::as_str).collect::<Vec<_>>()).await;
        assert_eq!(output, "Error! No key exists at: none");
    }
}

/// A lossy conversion would turn different names that are not UTF-8 into the same key.
#[tokio::test]
async fn an_argument_that_is_not_utf_8_is_refused() {
    let key = std::ffi::OsStr::from_bytes(b"caf\xe9");
    let ran = Command::new(program()).args(["kv", "delete"]).arg(key).output().await;
    let ran = ran.expect("the program starts");
    assert_eq!(ran.status.code(), Some(1));
    assert!(
        String::from_utf8_lossy(&ran.stderr).starts_with("An argument is not valid UTF-8: caf")
    );
}
