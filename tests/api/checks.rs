//! Tests of all types of health checks: which definitions are accepted, and what each type reports
//! for a target that is up, down or too slow. The expected texts are those of the real Consul.

use std::fmt::Write as _;
use std::process::Stdio;
use std::time::Duration;

use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, UdpSocket};
use tokio::process::Command;

use crate::harness::{Agent, Http, is_consul, skip, until, within};
use crate::real_clients::peers;

use super::table::Expected::{Any, Empty, Is, Json, Like};
use super::table::{Row, get, put, run_table, run_table_on};

/// How long a check may take to report the expected result.
const RESULT_LIMIT: Duration = Duration::from_secs(30);

const REFUSED: &str = "Scripts are disabled on this agent from remote calls; to enable, configure \
                       'enable_script_checks' to true";

const WITHOUT_SCRIPTS: &[Row] = &[
    put("a script check", "/v1/agent/check/register", r#"{"Name":"x","Args":["true"],"Interval":"10s"}"#)
        .returns(500, Is(REFUSED)),
    put("a Docker check", "/v1/agent/check/register",
        r#"{"Name":"x","DockerContainerID":"c","Args":["true"],"Interval":"10s"}"#)
        .returns(500, Is(REFUSED)),
    put("a script check of a service", "/v1/agent/service/register",
        r#"{"Name":"web","Check":{"Args":["true"],"Interval":"10s"}}"#)
        .returns(500, Is(REFUSED)),
    get("no check was registered", "/v1/agent/checks").returns(200, Json("{}")),
    put("the old field Script", "/v1/agent/check/register",
        r#"{"Name":"x","Script":"true","Interval":"10s"}"#)
        .returns(400, Is("Request decode failed: json: unknown field \"Script\"")),
    put("Args that are not a list", "/v1/agent/check/register",
        r#"{"Name":"x","Args":"true","Interval":"10s"}"#)
        .returns(400, Any),
    put("a Docker check without Args", "/v1/agent/check/register",
        r#"{"Name":"x","DockerContainerID":"c","Interval":"10s"}"#)
        .returns(400, Is("Invalid check: TTL must be > 0 for TTL checks")),
    put("an alias with a TTL", "/v1/agent/check/register", r#"{"Name":"x","AliasService":"w","TTL":"3s"}"#)
        .returns(400, Is("Invalid check: TTL must be not be set for Alias checks")),
    put("an alias with an interval", "/v1/agent/check/register",
        r#"{"Name":"x","AliasService":"w","HTTP":"http://x","Interval":"3s"}"#)
        .returns(400, Is("Invalid check: Interval cannot be set for Alias checks")),
    put("an interval and a TTL", "/v1/agent/check/register", r#"{"Name":"x","TTL":"1s","Interval":"3s"}"#)
        .returns(400, Is("Invalid check: Interval and TTL cannot both be specified")),
    put("a negative OutputMaxSize", "/v1/agent/check/register", r#"{"Name":"x","TTL":"1s","OutputMaxSize":-1}"#)
        .returns(400, Is("Invalid check: MaxOutputMaxSize must be positive")),
    put("the status of a standalone check is validated first", "/v1/agent/check/register",
        r#"{"Name":"x","HTTP":"x","OutputMaxSize":-1,"Status":"weird"}"#)
        .returns(400, Is("Bad check status")),
    put("the status of a service's check is validated last", "/v1/agent/service/register",
        r#"{"Name":"w","Check":{"HTTP":"x","Status":"weird"}}"#)
        .returns(400, Is("Invalid check: Interval must be > 0 for Script, HTTP, or TCP checks")),
    put("header values that are not lists", "/v1/agent/check/register",
        r#"{"Name":"x","HTTP":"x","Interval":"1s","Header":{"a":"b"}}"#)
        .returns(400, Is("Request decode failed: json: cannot unmarshal string into Go struct field .Header of type []string")),
    put("an HTTP/2 ping check", "/v1/agent/check/register", r#"{"Name":"h2","H2PING":"127.0.0.1:1","Interval":"1h"}"#)
        .returns(200, Empty)
        .consul_returns(400, Any),
    put("a UDP check", "/v1/agent/check/register", r#"{"Name":"udp","UDP":"127.0.0.1:1","Interval":"1h"}"#)
        .returns(200, Empty)
        .consul_returns(400, Any),
    put("a warning threshold", "/v1/agent/check/register",
        r#"{"Name":"thr","TCP":"127.0.0.1:1","Interval":"1h","FailuresBeforeWarning":1,"FailuresBeforeCritical":3}"#)
        .returns(200, Empty)
        .consul_returns(400, Any),
    put("a warning threshold above the critical one", "/v1/agent/check/register",
        r#"{"Name":"x","TTL":"10s","FailuresBeforeWarning":3}"#)
        .returns(400, Is("Invalid check: FailuresBeforeWarning can't be higher than FailuresBeforeCritical"))
        .consul_returns(400, Any),
    put("a gRPC call", "/v1/agent/check/register",
        r#"{"Name":"grpc","GRPC":"127.0.0.1:1/web","GRPCUseTLS":true,"Interval":"1h","Timeout":"2s","Status":"passing"}"#)
        .returns(200, Empty),
    put("an HTTP call with secrets", "/v1/agent/service/register",
        r#"{"Name":"web","Check":{"HTTP":"http://127.0.0.1:1/","Header":{"X-Key":["secret"]},"Interval":"1h",
        "Timeout":"90s","Method":"PUT"}}"#)
        .returns(200, Empty),
    put("an alias", "/v1/agent/check/register", r#"{"Name":"al","AliasService":"db"}"#).returns(200, Empty),
    get("interval and timeout are shown, but no secrets", "/v1/agent/checks").returns(200, Like(
        r#"{"grpc":{"Type":"grpc","Status":"passing","Interval":"1h0m0s","Timeout":"2s","ExposedPort":0,"Definition":{}},
        "service:web":{"Type":"http","Interval":"1h0m0s","Timeout":"1m30s","Definition":{}},"al":{"Type":"alias"}}"#,
    )).consul_returns(200, Like(
        r#"{"grpc":{"Type":"grpc","Status":"passing","Definition":{}},"service:web":{"Type":"http","Definition":{}},
        "al":{"Type":"alias"}}"#,
    )),
];

#[tokio::test]
async fn definitions() {
    run_table(WITHOUT_SCRIPTS).await;
}

/// The catalog shows how often an agent's check runs, but nothing that may be secret.
const CATALOG: &[Row] = &[
    get("the check in the catalog", "/v1/health/checks/web").returns(200, Like(
        r#"[{"CheckID":"service:web","Type":"http","Interval":"1h0m0s","Timeout":"1m30s","Definition":{}}]"#,
    )).consul_returns(200, Like(r#"[{"CheckID":"service:web","Type":"http","Definition":{}}]"#)),
];

#[tokio::test]
async fn the_catalog_shows_no_secrets_of_checks() {
    let agent = Agent::dev().await;
    let http = agent.http();
    let service = r#"{"Name":"web","Check":{"HTTP":"http://127.0.0.1:1/","Header":{"X-Key":["secret"]},
        "Interval":"1h","Timeout":"90s"}}"#;
    http.put_ok("/v1/agent/service/register", service).await;
    let registered = || async {
        let text = http.get("/v1/health/checks/web").await.text();
        text.contains("service:web").then_some(text)
    };
    let (text, _) = until("the check is in the catalog", RESULT_LIMIT, registered).await;
    assert!(!text.contains("secret"), "{text}");
    run_table_on(&agent, CATALOG).await;
}

/// A check's id, its JSON fields, and its expected status and output.
type Check = (&'static str, String, &'static str, String);

/// Registers the checks and waits until each has its expected status and output.
async fn register_and_expect(http: &Http, checks: &[Check]) {
    for (id, fields, _, _) in checks {
        let body = format!(r#"{{"ID":"{id}","Name":"{id}",{fields}}}"#);
        http.put_ok("/v1/agent/check/register", &body).await;
    }
    expect_results(http, checks).await;
}

/// Waits until each check has its expected status and output.
async fn expect_results(http: &Http, checks: &[Check]) {
    let failures = || async {
        let all = http.get("/v1/agent/checks").await.json();
        let mut failures = String::new();
        for (id, _, status, output) in checks {
            let (actual_status, reported) =
                (&all[id]["Status"], all[id]["Output"].as_str().unwrap_or_default());
            if actual_status != status || reported != output {
                writeln!(failures, "{id}: {actual_status} {reported:?}, not {status} {output:?}")
                    .expect("writing to a String never fails");
            }
        }
        failures
    };
    // On a timeout, report the remaining mismatches, which help more than the timeout itself.
    let all_right = || async { failures().await.is_empty().then_some(()) };
    let right = within(RESULT_LIMIT, all_right).await.is_some();
    let left = failures().await;
    assert!(right, "\n{left}");
}

fn row(id: &'static str, fields: &str, status: &'static str, output: impl Into<String>) -> Check {
    (id, fields.to_owned(), status, output.into())
}

#[tokio::test]
async fn script_checks() {
    let agent = Agent::dev_with(&["enable_script_checks = true"]).await;
    let sh = |script: &str, more: &str| {
        format!(r#""Args":["/bin/sh","-c","{script}"],"Interval":"1s"{more}"#)
    };
    register_and_expect(
        &agent.http(),
        &[
            row("good", &sh("echo out; echo err >&2", ""), "passing", "out\nerr\n"),
            row("so so", &sh("exit 1", ""), "warning", ""),
            row("bad", &sh("echo no; exit 7", ""), "critical", "no\n"),
            row(
                "cut",
                &sh("seq 1 3000", r#","OutputMaxSize":20"#),
                "passing",
                "Captured 20 of 13893 bytes\n...\n2997\n2998\n2999\n3000\n",
            ),
            row(
                "slow",
                &sh("echo hi; sleep 60", r#","Timeout":"1500ms""#),
                "critical",
                "Timed out (1.5s) running check\n\nhi\n",
            ),
            row("left behind", &sh("sleep 60 & echo bg", r#","Timeout":"1s""#), "passing", "bg\n"),
            row(
                "nowhere",
                r#""Args":["/nope"],"Interval":"1s""#,
                "critical",
                "fork/exec /nope: no such file or directory",
            ),
            row(
                "not in the path",
                r#""Args":["nope-at-all"],"Interval":"1s""#,
                "critical",
                r#"exec: "nope-at-all": executable file not found in $PATH"#,
            ),
        ],
    )
    .await;
    let engine = r#""DockerContainerID":"no-such","Args":["true"],"Interval":"1s""#;
    let body = format!(r#"{{"ID":"docker","Name":"docker",{engine}}}"#);
    agent.http().put_ok("/v1/agent/check/register", &body).await;
    let reported = || async {
        let all = agent.http().get("/v1/agent/checks").await.json();
        let output = all["docker"]["Output"].as_str().unwrap_or_default().to_owned();
        output.starts_with("create exec failed for ").then_some(())
    };
    until("the check reports the missing container", RESULT_LIMIT, reported).await;
}

/// Serves four pages over HTTP.
async fn serve_pages(listener: TcpListener) {
    loop {
        let Ok((mut stream, _)) = listener.accept().await else { return };
        let mut request = [0; 1024];
        let count = stream.read(&mut request).await.unwrap_or_default();
        let request = String::from_utf8_lossy(&request[..count]).into_owned();
        let (status, more) = match request.split(' ').nth(1) {
            Some("/busy") => ("429 Too Many Requests", ""),
            Some("/moved") => ("302 Found", "Location: /busy\r\n"),
            Some("/gone") => ("410 Gone", ""),
            _ => ("200 OK", ""),
        };
        let answer = format!(
            "HTTP/1.1 {status}\r\n{more}Content-Length: 10\r\nConnection: close\r\n\r\n0123456789"
        );
        // The client may have disconnected.
        drop(stream.write_all(answer.as_bytes()).await);
    }
}

/// Returns HTTP checks of the pages at `at`, of a server that never responds, and of a closed port.
fn http_checks(at: &str, silent_address: &str, closed_address: &str) -> Vec<Check> {
    let http =
        |path: &str, more: &str| format!(r#""HTTP":"http://{at}{path}","Interval":"1s"{more}"#);
    let refused = format!("dial tcp {closed_address}: connect: connection refused");
    vec![
        row(
            "ok",
            &http("/", r#","OutputMaxSize":4"#),
            "passing",
            format!("HTTP GET http://{at}/: 200 OK Output: 6789"),
        ),
        row(
            "busy",
            &http("/busy", r#","Method":"POST""#),
            "warning",
            format!("HTTP POST http://{at}/busy: 429 Too Many Requests Output: 0123456789"),
        ),
        row(
            "gone",
            &http("/gone", ""),
            "critical",
            format!("HTTP GET http://{at}/gone: 410 Gone Output: 0123456789"),
        ),
        row(
            "moved",
            &http("/moved", ""),
            "warning",
            format!("HTTP GET http://{at}/moved: 429 Too Many Requests Output: 0123456789"),
        ),
        row(
            "mute",
            &format!(r#""HTTP":"http://{silent_address}/","Interval":"1s","Timeout":"300ms""#),
            "critical",
            format!(
                "Get \"http://{silent_address}/\": context deadline exceeded (Client.Timeout exceeded \
                 while awaiting headers)"
            ),
        ),
        row(
            "shut",
            &format!(r#""HTTP":"http://{closed_address}/","Interval":"1s""#),
            "critical",
            format!("Get \"http://{closed_address}/\": {refused}"),
        ),
    ]
}

#[tokio::test]
async fn network_checks_of_open_and_closed_ports() {
    let agent = Agent::dev().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let at = listener.local_addr().expect("the socket has an address").to_string();
    let silent = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let silent_address = silent.local_addr().expect("the socket has an address").to_string();
    let closed = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let closed_address = closed.local_addr().expect("the socket has an address").to_string();
    drop(closed);
    let refused = format!("dial tcp {closed_address}: connect: connection refused");
    let grpc = "rpc error: code = Unavailable desc = connection error: desc = \"transport: Error \
                while dialing ";
    let mut checks = http_checks(&at, &silent_address, &closed_address);
    checks.extend([
        row(
            "tcp",
            &format!(r#""TCP":"{silent_address}","Interval":"1s""#),
            "passing",
            format!("TCP connect {silent_address}: Success"),
        ),
        row(
            "tcp shut",
            &format!(r#""TCP":"{closed_address}","Interval":"1s""#),
            "critical",
            refused.clone(),
        ),
        row(
            "tcp nowhere",
            r#""TCP":"127.0.0.1","Interval":"1s""#,
            "critical",
            "dial tcp: address 127.0.0.1: missing port in address",
        ),
        row(
            "grpc shut",
            &format!(r#""GRPC":"{closed_address}/x","Interval":"1s""#),
            "critical",
            format!("{grpc}{refused}\""),
        ),
    ]);
    let http = agent.http();
    // The pages are served until the checks have their results.
    tokio::select! {
        () = serve_pages(listener) => panic!("the page server ended"),
        () = register_and_expect(&http, &checks) => {}
    }
    if !is_consul() {
        udp_checks(&http).await;
    }
}

/// Tests UDP checks, which Consul has since 1.13.
async fn udp_checks(http: &Http) {
    let socket = UdpSocket::bind("127.0.0.1:0").await.expect("a free port");
    let at = socket.local_addr().expect("the socket has an address").to_string();
    let closed = UdpSocket::bind("127.0.0.1:0").await.expect("a free port");
    let closed_address = closed.local_addr().expect("the socket has an address").to_string();
    drop(closed);
    let checks = [
        row(
            "udp",
            &format!(r#""UDP":"{at}","Interval":"1s","Timeout":"200ms""#),
            "passing",
            format!("UDP connect {at}: Success"),
        ),
        row(
            "udp shut",
            &format!(r#""UDP":"{closed_address}","Interval":"1s","Timeout":"5s""#),
            "critical",
            format!("read udp {closed_address}: read: connection refused"),
        ),
    ];
    register_and_expect(http, &checks).await;
}

/// etcd serves as a real gRPC server, because it implements the standard health protocol.
#[tokio::test]
async fn grpc_and_http2_of_a_real_server() {
    let etcd = peers().join("usr/bin/etcd");
    if !etcd.exists() {
        let why = format!("no {} (tests/peers/get)", etcd.display());
        return skip("grpc_and_http2_of_a_real_server", &why);
    }
    let agent = Agent::dev().await;
    let folder = TempDir::new().expect("a temporary folder");
    let (client, peer) = (format!("{}:2379", agent.address()), format!("{}:2380", agent.address()));
    let _server = Command::new(etcd)
        .arg(format!("--data-dir={}", folder.path().join("data").display()))
        .arg(format!("--listen-client-urls=http://{client}"))
        .arg(format!("--advertise-client-urls=http://{client}"))
        .arg(format!("--listen-peer-urls=http://{peer}"))
        .arg(format!("--initial-advertise-peer-urls=http://{peer}"))
        .arg(format!("--initial-cluster=default=http://{peer}"))
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .expect("etcd starts");
    let mut checks = vec![
        row(
            "grpc",
            &format!(r#""GRPC":"{client}","Interval":"1s""#),
            "passing",
            format!("gRPC check {client}: success"),
        ),
        row(
            "grpc unknown",
            &format!(r#""GRPC":"{client}/nobody","Interval":"1s""#),
            "critical",
            "rpc error: code = NotFound desc = unknown service",
        ),
    ];
    if !is_consul() {
        checks.push(row(
            "h2ping",
            &format!(r#""H2PING":"{client}","H2PingUseTLS":false,"Interval":"1s""#),
            "passing",
            "HTTP2 ping was successful",
        ));
    }
    register_and_expect(&agent.http(), &checks).await;
}

/// Tests aliases of a local service and of a service that exists only in the catalog.
#[tokio::test]
async fn aliases_follow_services() {
    let agent = Agent::dev().await;
    let http = agent.http();
    let remote = r#"{"Node":"n2","Address":"10.0.0.2","Service":{"Service":"db"},
        "Check":{"Name":"up","CheckID":"up","ServiceID":"db","Status":"passing"}}"#;
    http.put_ok("/v1/catalog/register", remote).await;
    http.put_ok("/v1/agent/service/register", r#"{"Name":"web","Check":{"TTL":"1h"}}"#).await;
    http.put_ok("/v1/agent/service/register", r#"{"Name":"mirror"}"#).await;
    let local = r#""AliasService":"web","ServiceID":"mirror""#;
    let other = r#""AliasNode":"n2","AliasService":"db","ServiceID":"mirror""#;
    let fails = |name: &str, why: &str| format!("Aliased check \"{name}\" failing: {why}");
    let own = "Service 'web' check";
    let mut checks = vec![
        row("local", local, "critical", fails(own, "")),
        row("other", other, "passing", "All checks passing."),
    ];
    if !is_consul() {
        // The real Consul crashes here with a nil dereference.
        let none = r#""AliasNode":"n3","AliasService":"x","ServiceID":"mirror""#;
        let why = "Service x could not be found on node n3";
        checks.push(row("none", none, "critical", why));
    }
    register_and_expect(&http, &checks).await;
    http.put_ok("/v1/agent/check/warn/service:web?note=slow", "").await;
    http.put_ok("/v1/catalog/register", &remote.replace("passing", "critical")).await;
    let now = [
        row("local", local, "warning", fails(own, "slow")),
        row("other", other, "critical", fails("up", "")),
    ];
    expect_results(&http, &now).await;
    let all = http.get("/v1/agent/checks").await.json();
    assert_eq!(all["local"]["Type"], "alias");
}
