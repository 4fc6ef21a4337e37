//! Imports a snapshot of the real Consul into a running cluster. Then compares our HTTP responses
//! with the real Consul's, field by field.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Command;

use crate::harness::{
    Agent, Cluster, DENY_BY_DEFAULT, Http, MANAGEMENT_TOKEN, Role, command, create_token,
    free_address, is_consul, program, skip, until,
};
use crate::real_clients::peers;

const COMMAND_LIMIT: Duration = Duration::from_mins(1);
const LIMIT: Duration = Duration::from_secs(30);

/// The paths that are compared after the import. Nodes that had an agent are not among them: the
/// import drops their id, so that an agent of this cluster can take over the name.
const COMPARED_PATHS: &[&str] = &[
    "/v1/kv/?recurse",
    "/v1/kv/a/bin",
    "/v1/session/list",
    "/v1/catalog/node/e1",
    "/v1/catalog/node/e2",
    "/v1/catalog/node/e3",
    "/v1/catalog/service/web",
    "/v1/health/node/e1",
    "/v1/health/checks/web",
    "/v1/health/service/web",
    "/v1/query",
];

/// Fills the real Consul with data of every kind.
async fn fill(http: &Http) {
    for body in [
        r#"{"Node":"e1","ID":"40e4a748-2192-161a-0510-9bf59fe950b5","Address":"10.0.0.1",
        "TaggedAddresses":{"wan":"198.18.0.1"},"NodeMeta":{"rack":"r1"},"Service":{"ID":"web1",
        "Service":"web","Port":80,"Tags":["v1","Blue"],"Meta":{"env":"prod"},"Address":"10.1.1.1",
        "Weights":{"Passing":10,"Warning":2},"EnableTagOverride":true,
        "TaggedAddresses":{"lan":{"Address":"10.1.1.1","Port":8000}}},"Checks":[
        {"CheckID":"c1","Name":"alive","Status":"passing","Notes":"n1","Output":"all good"},
        {"CheckID":"c2","Name":"web","Status":"warning","ServiceID":"web1","Output":"a\nb"},
        {"CheckID":"c4","Name":"http","Status":"passing","Definition":{"HTTP":"http://x",
        "Interval":"10s","Timeout":"2s","Header":{"a":["b"]},"Method":"PUT","TLSSkipVerify":true,
        "DeregisterCriticalServiceAfter":"1m"}}]}"#,
        r#"{"Node":"e2","Address":"10.0.0.2","Service":{"ID":"px","Service":"web",
        "Kind":"connect-proxy","Port":21000,"Tags":["été"],"Proxy":{"DestinationServiceName":"web",
        "DestinationServiceID":"web2","LocalServicePort":81,"Config":{"a":1},"Upstreams":[
        {"DestinationType":"service","DestinationName":"db","LocalBindPort":9001},
        {"DestinationName":"cache","LocalBindPort":9002}],"MeshGateway":{"Mode":"local"},
        "Expose":{"Checks":true,"Paths":[{"Path":"/h","ListenerPort":5,"Protocol":"http"}]}}},
        "Check":{"CheckID":"c3","Name":"alive","Status":"critical"}}"#,
        r#"{"Node":"e3","Address":"10.0.0.3","Service":{"ID":"nat","Service":"web","Port":1,
        "Connect":{"Native":true}}}"#,
    ] {
        http.put_ok("/v1/catalog/register", body).await;
    }
    let own = r#"{"ID":"a1","Name":"aweb","Port":90,"Tags":["v1"],"Check":{"TTL":"30s"}}"#;
    http.put_ok("/v1/agent/service/register", own).await;
    let session = r#"{"Name":"s1","TTL":"3600s","LockDelay":"5s","Behavior":"delete"}"#;
    let holder = http.put_ok("/v1/session/create", session).await;
    let holder = holder["ID"].as_str().expect("the response has an id");
    let bound = r#"{"Node":"e1","NodeChecks":["c1"],"ServiceChecks":[{"ID":"c2"}]}"#;
    let bound = http.put_ok("/v1/session/create", bound).await;
    let big = "x".repeat(300_000);
    for (path, value) in [
        ("/v1/kv/a/b?flags=42", "hello"),
        ("/v1/kv/a/bin", "\u{0}\u{1}\u{7f}\u{e9}"),
        ("/v1/kv/empty", ""),
        ("/v1/kv/big", &big),
        ("/v1/kv/gone", "x"),
        (&format!("/v1/kv/lock?acquire={holder}&flags=7"), "me"),
    ] {
        assert_eq!(http.put_ok(path, value).await, true, "{path}");
    }
    for (method, path, body) in [
        ("DELETE", "/v1/kv/gone", String::new()),
        (
            "PUT",
            "/v1/config",
            r#"{"Kind":"service-defaults","Name":"web","Protocol":"http"}"#.into(),
        ),
        ("POST", "/v1/query", query(&bound)),
        (
            "POST",
            "/v1/query",
            r#"{"Name":"geo-","Template":{"Type":"name_prefix_match","Regexp":"^geo-(.*)$",
            "RemoveEmptyTags":true},"Service":{"Service":"${match(1)}"}}"#
                .into(),
        ),
    ] {
        let reply = http.send(method, path, &[], &body).await.expect("the real consul answers");
        assert_eq!(reply.status, 200, "{method} {path}: {}", reply.text());
    }
}

fn query(bound: &Value) -> String {
    json!({"Name": "q1", "Session": bound["ID"], "Service": {"Service": "web", "Failover":
        {"NearestN": 2, "Datacenters": ["dc2"]}, "OnlyPassing": true, "IgnoreCheckIDs": ["c9"],
        "Near": "_agent", "Tags": ["v1", "!x"], "NodeMeta": {"a": "b"}, "ServiceMeta": {"c": "d"}},
        "DNS": {"TTL": "10s"}})
    .to_string()
}

/// Runs a command against a server, and returns its exit code, stdout and stderr.
async fn run(program: &Path, at: SocketAddr, args: &[&str], file: &Path) -> (i32, String, String) {
    let mut command = Command::new(program);
    command.args(args).arg(format!("-http-addr={at}")).arg(file).stdin(Stdio::null());
    let ended = tokio::time::timeout(COMMAND_LIMIT, command.output()).await;
    let output = ended.expect("the command ends in time").expect("the command starts");
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).trim_end().to_owned();
    (output.status.code().unwrap_or(-1), text(output.stdout), text(output.stderr))
}

/// Returns the first location where `ours` lacks or changes a value of `real`. Null, empty and
/// absent count as equal, and `ours` may have extra fields.
fn first_difference(at: &str, real: &Value, ours: &Value) -> Option<String> {
    let none = |value: &Value| match value {
        Value::Null => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
    };
    match (real, ours) {
        _ if none(real) && none(ours) => None,
        (Value::Object(fields), Value::Object(_)) => fields.iter().find_map(|(name, value)| {
            first_difference(&format!("{at}/{name}"), value, &ours[name])
        }),
        (Value::Array(items), Value::Array(others)) if items.len() == others.len() => {
            let mut pairs = items.iter().zip(others).enumerate();
            pairs.find_map(|(nth, (one, other))| {
                first_difference(&format!("{at}/{nth}"), one, other)
            })
        }
        _ if real == ours => None,
        _ => Some(format!("{at}: real {real}, ours {ours}")),
    }
}

/// Returns a response with its items sorted, so that both programs have the same order.
async fn sorted_response(http: &Http, path: &str) -> Value {
    let reply = http.get(path).await;
    assert_eq!(reply.status, 200, "{path} at {}: {}", http.address(), reply.text());
    let mut body = reply.json();
    if let Value::Array(items) = &mut body {
        items.sort_by_key(|item| {
            let locations = ["/Key", "/ID", "/ServiceID", "/Service/ID"];
            let known = locations.iter().filter_map(|location| item.pointer(location)?.as_str());
            let check = item["CheckID"].as_str().unwrap_or_default();
            format!("{check} {}", known.max().unwrap_or_default())
        });
    }
    body
}

async fn compare(real: &Http, ours: &Http) {
    let mut mismatches = Vec::new();
    for path in COMPARED_PATHS {
        let (theirs, own) = (sorted_response(real, path).await, sorted_response(ours, path).await);
        mismatches.extend(first_difference(path, &theirs, &own));
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

/// The whole snapshot is imported, through our command line and through Consul's. A damaged
/// snapshot changes nothing.
#[tokio::test]
async fn a_real_consuls_snapshot_is_imported() {
    let real_program: PathBuf = peers().join("usr/bin/consul");
    if !real_program.exists() || is_consul() {
        let why = format!(
            "{} is missing (tests/peers/get), or is itself under test",
            real_program.display()
        );
        return skip("a_real_consuls_snapshot_is_imported", &why);
    }
    // Consul gets the name of one of our servers, because users who migrate on the same hosts keep
    // their names.
    let old = Agent::new("c2", free_address(), &Role::Dev, &[]);
    let mut old = old.with_program(real_program.clone());
    old.start();
    old.wait_until_ready().await;
    let real = old.http();
    fill(&real).await;
    let snapshot = real.get("/v1/snapshot").await;
    assert_eq!(snapshot.status, 200, "{}", snapshot.text());
    let folder = TempDir::new().expect("a temporary folder");
    let file = folder.path().join("real.tgz");
    std::fs::write(&file, &snapshot.body).expect("the file is created");

    let cluster = Cluster::start().await;
    let servers = cluster.http_clients();
    servers[0].put_ok("/v1/kv/before", "x").await;
    let cut = folder.path().join("cut.tgz");
    let half = snapshot.body.get(..snapshot.body.len() / 2).expect("a half");
    std::fs::write(&cut, half).expect("the file is created");
    let at = servers[1].address();
    let (code, out, err) = run(&program(), at, &["snapshot", "import"], &cut).await;
    assert_eq!((code, out.as_str()), (1, ""), "{err}");
    assert!(err.contains("failed to decompress snapshot: unexpected EOF"), "{err}");
    assert_eq!(servers[2].get("/v1/kv/before?raw").await.text(), "x");

    let (code, out, err) = run(&program(), at, &["snapshot", "import"], &file).await;
    assert_eq!((code, out.as_str()), (0, "Imported snapshot"), "{err}");
    assert!(err.starts_with("not imported: "), "{err}");
    for left in ["1 config entry", "1 CA root", "1 instance of \"consul\""] {
        assert!(err.contains(left), "{left}: {err}");
    }
    assert_eq!(
        servers[2].get("/v1/kv/before").await.status,
        404,
        "a restore replaces the whole state"
    );
    compare(&real, &servers[2]).await;
    let taken_over = || async {
        let node = servers[0].get("/v1/catalog/node/c2").await.json();
        let ours = node["Node"]["ID"].as_str().is_some_and(|id| !id.is_empty());
        (ours && node["Services"]["consul"].is_object()).then_some(())
    };
    until("our server takes the name of the old one", LIMIT, taken_over).await;

    servers[0].put_ok("/v1/kv/before", "x").await;
    let (code, out, err) = run(&real_program, at, &["snapshot", "restore"], &file).await;
    assert_eq!((code, out.as_str()), (0, "Restored snapshot"), "{err}");
    assert_eq!(
        servers[0].get("/v1/kv/before").await.status,
        404,
        "a restore replaces the whole state"
    );
    compare(&real, &servers[0]).await;
}

/// The token with which clients call the old cluster, and go on calling the new one.
const CLIENT_TOKEN: &str = "11111111-1111-1111-1111-111111111111";

/// Fills the real Consul with ACL records of every kind, and returns the paths that show them.
async fn fill_acls(old: &Agent) -> Vec<String> {
    let http = old.http();
    // Consul ignores the word that it doesn't know.
    let rules =
        r#"key_prefix "app/" { policy = "write" } key "app/secret" { policy = "deny" } x = "y""#;
    create_token(old, CLIENT_TOKEN, rules).await;
    let role = json!({"Name": "team", "Policies": [{"Name": CLIENT_TOKEN}],
        "ServiceIdentities": [{"ServiceName": "web", "Datacenters": ["dc1"]}],
        "NodeIdentities": [{"NodeName": "h1", "Datacenter": "dc1"}]});
    http.put_ok("/v1/acl/role", &role.to_string()).await;
    let token =
        r#"{"Description":"d","Roles":[{"Name":"team"}],"Local":true,"ExpirationTTL":"1h"}"#;
    let token = http.put_ok("/v1/acl/token", token).await;
    let legacy = json!({"Name": "old", "Type": "client", "Rules": r#"key "" { policy = "read" }"#});
    http.put_ok("/v1/acl/create", &legacy.to_string()).await;
    let key = rcgen::KeyPair::generate().expect("a key can be made").public_key_pem();
    let method = json!({"Name": "ci", "Type": "jwt", "MaxTokenTTL": "5m",
        "Config": {"JWTValidationPubKeys": [key], "BoundAudiences": ["a"], "ClaimMappings": {"sub": "job"}}});
    http.put_ok("/v1/acl/auth-method", &method.to_string()).await;
    let rule =
        r#"{"AuthMethod":"ci","Selector":"value.job == a","BindType":"role","BindName":"team"}"#;
    let rule = http.put_ok("/v1/acl/binding-rule", rule).await;
    vec![
        "/v1/acl/auth-method/ci".to_owned(),
        format!("/v1/acl/binding-rule/{}", rule["ID"].as_str().expect("the rule has an id")),
        format!("/v1/acl/token/{}", token["AccessorID"].as_str().expect("the token has an id")),
        format!("/v1/acl/policy/name/{CLIENT_TOKEN}"),
        "/v1/acl/role/name/team".to_owned(),
        "/v1/acl/token/self".to_owned(),
    ]
}

/// An ACL record without its hash, and with its times in whole seconds. A token that Consul has made during
/// its start may have no time, which it shows as the year 1, and we as 1970.
async fn acl_record(http: &Http, path: &str) -> Value {
    let mut record = sorted_response(http, path).await;
    record["Hash"] = Value::Null;
    for time in ["CreateTime", "ExpirationTime"] {
        let parsed = record[time].as_str().map(base::rfc3339::parse);
        record[time] = parsed.map(|it| it.expect("the time is valid") / 1000).into();
    }
    record
}

#[tokio::test]
async fn clients_keep_their_tokens_after_an_import() {
    let real_program: PathBuf = peers().join("usr/bin/consul");
    if !real_program.exists() || is_consul() {
        return skip(
            "clients_keep_their_tokens_after_an_import",
            "no real Consul (tests/peers/get)",
        );
    }
    let old = Agent::dev_of(real_program, &[DENY_BY_DEFAULT]).await;
    let paths = fill_acls(&old).await;
    let folder = TempDir::new().expect("a temporary folder");
    let file = folder.path().join("real.tgz").display().to_string();
    std::fs::write(&file, old.http().get("/v1/snapshot").await.body).expect("the file is created");

    // The new cluster has another first token, which the import removes.
    let mut new = Agent::new("n1", free_address(), &Role::Dev, &[]);
    new = new.with_fragment(r#"acl { enabled = true default_policy = "deny" }"#);
    new.start();
    let (http, address) = (new.http(), format!("-http-addr={}", new.http().address()));
    let bootstrap =
        || async { http.try_put("/v1/acl/bootstrap", "").await.ok().filter(|it| it.status == 200) };
    let first = until("the bootstrap", LIMIT, bootstrap).await.0.json();
    let first = first["SecretID"].as_str().expect("the token has a secret");
    let import = ["snapshot", "import", &address, &file];
    assert_eq!(command(&import, &[]).await.0, 1, "an import needs a token");
    let (code, text) = command(&import, &[("CONSUL_HTTP_TOKEN", first)]).await;
    assert!(code == 0 && text.contains(r#"1 legacy ACL token ("old")"#), "{text}");

    let manager = new.http().with_token(Some(MANAGEMENT_TOKEN));
    for path in paths {
        let (theirs, ours) =
            (acl_record(&old.http(), &path).await, acl_record(&manager, &path).await);
        assert_eq!(first_difference(&path, &theirs, &ours), None);
    }
    for (token, path, status) in [
        (CLIENT_TOKEN, "/v1/kv/app/a", 200),
        (CLIENT_TOKEN, "/v1/kv/app/secret", 403),
        (CLIENT_TOKEN, "/v1/kv/other", 403),
        (first, "/v1/kv/app/a", 403),
        ("", "/v1/acl/bootstrap", 403),
    ] {
        let reply = http.put(&format!("{path}?token={token}"), "").await;
        assert_eq!(reply.status, status, "{path}: {}", reply.text());
    }
}
