//! Compares what tokens may do where everything else is denied: each request is sent without a
//! token, with an unknown one, and with tokens that have narrow rules.

use hickory_proto::rr::RecordType;
use serde_json::json;

use super::acl_intended::*;
use super::ask::{Request, delete, get, post, put};
use super::intended::{CHECK_FIELDS, KnownDifference, LOCAL_CHECKS, QUERY_BACKEND, WRITE_INDEX};
use super::run::Pair;
use crate::harness::{DENY_BY_DEFAULT, MANAGEMENT_TOKEN, Transport, create_token, dns_query};

type Headers = &'static [(&'static str, &'static str)];

const ROOT: Headers = &[("x-consul-token", MANAGEMENT_TOKEN)];
const UNKNOWN: Headers = &[("x-consul-token", "99999999-9999-9999-9999-999999999999")];
const READER: Headers = &[("x-consul-token", "11111111-1111-1111-1111-111111111111")];
const WRITER: Headers = &[("x-consul-token", "22222222-2222-2222-2222-222222222222")];
const SERVICES: Headers = &[("x-consul-token", "33333333-3333-3333-3333-333333333333")];
const NODES: Headers = &[("x-consul-token", "44444444-4444-4444-4444-444444444444")];
const CALLERS: [Headers; 6] = [&[], UNKNOWN, READER, WRITER, SERVICES, NODES];

/// The rules of each token.
const TOKENS: [(Headers, &str); 4] = [
    (
        READER,
        r#"key_prefix "app/" { policy = "read" } key "app/secret" { policy = "deny" }
        key_prefix "app/list/" { policy = "list" } key "top" { policy = "read" }
        service "web" { policy = "read" } node "h1" { policy = "read" } node "n1" { policy = "read" }
        session "h1" { policy = "read" } event_prefix "dep" { policy = "read" }
        query "named" { policy = "read" } agent "n1" { policy = "read" }
        operator = "read" keyring = "read""#,
    ),
    (
        WRITER,
        r#"key_prefix "app/" { policy = "write" } key_prefix "app/list/x" { policy = "read" }
        key_prefix "tree/" { policy = "write" }
        service_prefix "we" { policy = "write" } node_prefix "" { policy = "write" }
        node "h2" { policy = "deny" } session_prefix "h" { policy = "write" }
        event "deploy" { policy = "write" } query_prefix "n" { policy = "write" }
        agent_prefix "" { policy = "write" } operator = "write""#,
    ),
    (SERVICES, r#"service_prefix "" { policy = "write" } service "db" { policy = "read" }"#),
    (NODES, r#"node_prefix "" { policy = "write" } key_prefix "" { policy = "list" }"#),
];

/// The data, which is written again before the writes of each caller.
#[rustfmt::skip]
const DATA: &[Request] = &[
    put("/v1/txn", r#"[{"KV":{"Verb":"set","Key":"app/a","Value":"MQ=="}},{"KV":{"Verb":"set","Key":"app/secret"}},{"KV":{"Verb":"set","Key":"app/list/x"}},{"KV":{"Verb":"set","Key":"top"}},{"KV":{"Verb":"set","Key":"top/below"}},{"KV":{"Verb":"set","Key":"tree/a"}}]"#),
    put("/v1/catalog/register", r#"{"Node":"h1","Address":"10.0.0.1","Service":{"ID":"web1","Service":"web","Port":80},"Checks":[{"CheckID":"of-web","Name":"c","Status":"passing","ServiceID":"web1"},{"CheckID":"of-node","Name":"c","Status":"passing"}]}"#),
    put("/v1/catalog/register", r#"{"Node":"h1","Address":"10.0.0.1","Service":{"ID":"db1","Service":"db","Port":81},"Check":{"CheckID":"of-db","Name":"c","Status":"passing","ServiceID":"db1"}}"#),
    put("/v1/catalog/register", r#"{"Node":"h2","Address":"10.0.0.2","Service":{"ID":"web2","Service":"web","Port":80}}"#),
    put("/v1/agent/service/register", r#"{"Name":"web","ID":"own-web","Port":1,"Check":{"TTL":"1h","Status":"passing"}}"#),
    put("/v1/agent/service/register", r#"{"Name":"db","ID":"own-db","Port":2,"Check":{"TTL":"1h","Status":"passing"}}"#),
    put("/v1/agent/check/register", r#"{"Name":"own-node","TTL":"1h","Status":"passing"}"#),
    put("/v1/session/create", r#"{"Node":"h1","NodeChecks":[],"Checks":[],"LockDelay":"1ms"}"#).saves("session", "/ID"),
];

#[rustfmt::skip]
const MORE_DATA: &[Request] = &[
    put("/v1/session/create", r#"{"Node":"h2","NodeChecks":[],"Checks":[]}"#),
    post("/v1/query", r#"{"Name":"named","Service":{"Service":"db"},"Token":"aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa"}"#).saves("named", "/ID"),
    post("/v1/query", r#"{"Name":"plain","Service":{"Service":"web"}}"#).saves("plain", "/ID"),
    post("/v1/query", r#"{"Service":{"Service":"web"},"Session":"{session}"}"#).saves("unnamed", "/ID"),
    put("/v1/event/fire/deploy", "x"),
    put("/v1/event/fire/other", "x"),
    get("/v1/event/list").eventually(),
    get("/v1/health/node/n1").eventually().unordered(),
];

#[rustfmt::skip]
const READS: &[Request] = &[
    get("/v1/kv/app/a"), get("/v1/kv/app/a?raw"), get("/v1/kv/app/secret"), get("/v1/kv/app/none"), get("/v1/kv/none"),
    get("/v1/kv/top"), get("/v1/kv/top/below"), get("/v1/kv/?recurse"), get("/v1/kv/app/?recurse"), get("/v1/kv/?keys"),
    get("/v1/kv/?keys&separator=/"), get("/v1/kv/app/list/?keys"), get("/v1/kv/tree/?recurse"),
    get("/v1/kv/app/?recurse&index=1&wait=10ms"),
    put("/v1/txn", r#"[{"KV":{"Verb":"get","Key":"app/a"}},{"KV":{"Verb":"get","Key":"app/secret"}}]"#),
    put("/v1/txn", r#"[{"KV":{"Verb":"get-tree","Key":"app"}}]"#),
    put("/v1/txn", r#"[{"KV":{"Verb":"check-not-exists","Key":"none"}},{"KV":{"Verb":"check-index","Key":"app/secret","Index":1}}]"#),
    put("/v1/txn", r#"[{"Node":{"Verb":"get","Node":{"Node":"h1"}}},{"Service":{"Verb":"get","Node":"h1","Service":{"ID":"db1"}}},{"Check":{"Verb":"get","Check":{"Node":"h1","CheckID":"of-web"}}}]"#),
    get("/v1/catalog/datacenters"), get("/v1/catalog/nodes"), get("/v1/catalog/services"), get("/v1/catalog/services?node-meta=consul-network-segment:"),
    get("/v1/catalog/services?cached"),
    get("/v1/catalog/service/web"), get("/v1/catalog/service/db"), get("/v1/catalog/service/web?cached"), get("/v1/catalog/connect/web"),
    get("/v1/catalog/node/h1"), get("/v1/catalog/node/h2"), get("/v1/catalog/node-services/h1"), get("/v1/catalog/node-services/h2"),
    get("/v1/health/node/h1"), get("/v1/health/checks/web"), get("/v1/health/checks/db"), get("/v1/health/state/any"),
    get("/v1/health/service/web"), get("/v1/health/service/web?cached"), get("/v1/health/service/db?passing"),
    get("/v1/session/list"), get("/v1/session/info/{session}"), get("/v1/session/node/h2"),
    get("/v1/event/list"), get("/v1/event/list?name=other"),
    get("/v1/query"), get("/v1/query/{named}"), get("/v1/query/{plain}"), get("/v1/query/{unnamed}"), get("/v1/query/named/explain"),
    get("/v1/query/named/execute"), get("/v1/query/plain/execute"), get("/v1/query/plain/execute?cached"),
    get("/v1/agent/services"), get("/v1/agent/checks"), get("/v1/agent/service/own-web"), get("/v1/agent/service/own-db"),
    get("/v1/agent/service/none"), get("/v1/agent/health/service/name/db"), get("/v1/agent/health/service/id/own-web"),
    get("/v1/agent/members").masking(&["Tags"]),
    get("/v1/status/leader"), get("/v1/status/peers"), get("/v1/coordinate/node/h2"),
    get("/v1/operator/autopilot/configuration"), get("/v1/acl/policies").masking(&["Hash"]),
];

/// Only the status is compared here. Other sections compare the bodies.
const STATUS_ONLY: &[&str] = &[
    "/v1/agent/self",
    "/v1/agent/host",
    "/v1/agent/metrics",
    "/v1/coordinate/nodes",
    "/v1/coordinate/datacenters",
    "/v1/operator/raft/configuration",
    "/v1/operator/autopilot/health",
    "/v1/snapshot",
];

#[rustfmt::skip]
const WRITES: &[Request] = &[
    put("/v1/kv/app/a", "2"), put("/v1/kv/app/list/x", "2"), put("/v1/kv/top?cas=0", "2"),
    put("/v1/kv/app/lock?acquire={session}", ""), put("/v1/kv/app/lock?release={session}", ""),
    delete("/v1/kv/app/a"), delete("/v1/kv/app/?recurse"), delete("/v1/kv/tree/?recurse"), delete("/v1/kv/tree?recurse"),
    put("/v1/txn", r#"[{"KV":{"Verb":"set","Key":"app/t"}},{"KV":{"Verb":"delete","Key":"top"}},{"KV":{"Verb":"delete-tree","Key":"app/"}}]"#),
    put("/v1/txn", r#"[{"KV":{"Verb":"set","Key":"app/t"}},{"KV":{"Verb":"get-tree","Key":"top"}}]"#),
    put("/v1/txn", r#"[{"Node":{"Verb":"set","Node":{"Node":"h2","Address":"10.0.0.2"}}}]"#),
    put("/v1/txn", r#"[{"Service":{"Verb":"set","Node":"h1","Service":{"ID":"web9","Service":"web"}}},{"Check":{"Verb":"set","Check":{"Node":"h1","CheckID":"of-9","Name":"c","ServiceID":"web9","ServiceName":"web"}}}]"#),
    put("/v1/txn", r#"[{"Check":{"Verb":"set","Check":{"Node":"h1","CheckID":"of-node","Name":"c","Status":"passing"}}}]"#),
    put("/v1/session/create", r#"{"Node":"h1","NodeChecks":[],"Checks":[]}"#), put("/v1/session/create", "{}"),
    put("/v1/session/renew/{session}", ""), put("/v1/session/destroy/{session}", ""),
    put("/v1/session/destroy/99999999-9999-9999-9999-999999999999", ""),
    put("/v1/catalog/register", r#"{"Node":"h1","Address":"10.0.0.1","Service":{"ID":"web1","Service":"web","Port":90}}"#),
    put("/v1/catalog/register", r#"{"Node":"h1","Address":"10.0.0.9","SkipNodeUpdate":true,"Service":{"ID":"web3","Service":"web"}}"#),
    put("/v1/catalog/register", r#"{"Node":"h1","Address":"10.0.0.9","Service":{"ID":"web1","Service":"web"}}"#),
    put("/v1/catalog/register", r#"{"Node":"h1","SkipNodeUpdate":true,"Check":{"CheckID":"of-db","Name":"c","ServiceID":"db1"}}"#),
    put("/v1/catalog/register", r#"{"Node":"h1","SkipNodeUpdate":true,"Check":{"CheckID":"of-node","Name":"c"}}"#),
    put("/v1/catalog/register", r#"{"Node":"h3","Address":"10.0.0.3"}"#),
    put("/v1/catalog/deregister", r#"{"Node":"h1","CheckID":"of-web"}"#), put("/v1/catalog/deregister", r#"{"Node":"h1","CheckID":"of-node"}"#),
    put("/v1/catalog/deregister", r#"{"Node":"h1","ServiceID":"db1"}"#), put("/v1/catalog/deregister", r#"{"Node":"h1","ServiceID":"web1"}"#),
    put("/v1/catalog/deregister", r#"{"Node":"h2"}"#),
    put("/v1/agent/service/register", r#"{"Name":"web","ID":"more"}"#), put("/v1/agent/service/register", r#"{"Name":"web","ID":"own-db"}"#),
    put("/v1/agent/check/register", r#"{"Name":"more","TTL":"1h"}"#), put("/v1/agent/check/register", r#"{"Name":"of-web","TTL":"1h","ServiceID":"own-web"}"#),
    put("/v1/agent/check/pass/service:own-web", ""), put("/v1/agent/check/warn/service:own-db", ""), put("/v1/agent/check/update/own-node", r#"{"Status":"passing"}"#),
    put("/v1/agent/service/maintenance/own-web?enable=false", ""), put("/v1/agent/service/maintenance/own-db?enable=false", ""), put("/v1/agent/maintenance?enable=false", ""),
    put("/v1/agent/check/deregister/own-node", ""), put("/v1/agent/service/deregister/own-web", ""), put("/v1/agent/service/deregister/own-db", ""),
    put("/v1/agent/token/replication", r#"{"Token":"x"}"#), put("/v1/agent/token/bogus", r#"{"Token":"x"}"#),
    put("/v1/event/fire/deploy", ""), put("/v1/event/fire/other", ""),
    post("/v1/query", r#"{"Name":"new","Service":{"Service":"db"}}"#), post("/v1/query", r#"{"Service":{"Service":"db"},"Session":"99999999-9999-9999-9999-999999999999"}"#),
    put("/v1/query/{plain}", r#"{"Name":"now-mine","Service":{"Service":"web"}}"#), put("/v1/query/{named}", r#"{"Name":"taken","Service":{"Service":"web"}}"#),
    delete("/v1/query/{plain}"),
    put("/v1/operator/autopilot/configuration?cas=999999", r#"{"CleanupDeadServers":true}"#),
    put("/v1/acl/token", "{}"),
];

#[rustfmt::skip]
const TAKEOVERS: &[Request] = &[
    put("/v1/txn", r#"[{"Service":{"Verb":"set","Node":"h1","Service":{"ID":"db1","Service":"web"}}}]"#).differs(&[&TAKEOVER]),
    put("/v1/catalog/register", r#"{"Node":"h1","SkipNodeUpdate":true,"Service":{"ID":"db1","Service":"web"}}"#).differs(&[&TAKEOVER]),
];

/// Starts both programs, and gives them the tokens and the data.
async fn prepared(
    section: &'static str,
    global: &'static [&'static KnownDifference],
    settings: &[&str],
) -> Option<Pair> {
    let mut pair = Pair::start(section, global, settings).await?;
    for agent in pair.agents() {
        for (headers, rules) in TOKENS {
            create_token(agent, headers[0].1, rules).await;
        }
    }
    send_as(&mut pair, ROOT, &[DATA, MORE_DATA].concat()).await;
    Some(pair)
}

async fn send_as(pair: &mut Pair, caller: Headers, rows: &[Request]) {
    let of_caller = |row: &Request| match row.path {
        "/v1/catalog/node/h1" if caller == READER => row.differs(&[&BY_NAME]),
        "/v1/query/named/execute" | "/v1/event/fire/deploy" | "/v1/event/fire/other"
            if caller == UNKNOWN =>
        {
            row.differs(&[&UNKNOWN_TOKEN])
        }
        _ => *row,
    };
    let rows: Vec<_> =
        rows.iter().map(|row| of_caller(row).with_headers(caller).unordered()).collect();
    pair.send_all(&rows).await;
}

#[tokio::test]
async fn acl_rights() {
    let global = &[
        &WRITE_INDEX,
        &DEFAULT_POLICY,
        &REFUSAL_TEXT,
        &FILTERED,
        &CHECK_FIELDS,
        &QUERY_BACKEND,
        &LOCAL_CHECKS,
        &LEADER,
        &SHARED_CACHE,
    ];
    let Some(mut pair) = prepared("acl_rights", global, &[DENY_BY_DEFAULT]).await else { return };
    // The first round fills the caches with answers that no later caller may get.
    send_as(&mut pair, ROOT, READS).await;
    for caller in CALLERS {
        send_as(&mut pair, caller, READS).await;
        for path in STATUS_ONLY {
            let [theirs, ours] = pair.clients().map(|http| http.send("GET", path, caller, ""));
            let [theirs, ours] = [theirs.await, ours.await].map(|reply| reply.unwrap().status);
            pair.same(&format!("GET {path} with {caller:?}"), &theirs, &ours);
        }
    }
    for caller in [READER, SERVICES, NODES, &[]] {
        compare_dns(&mut pair, caller.first().map_or("", |header| header.1)).await;
    }
    for caller in CALLERS {
        send_as(&mut pair, ROOT, DATA).await;
        send_as(&mut pair, caller, WRITES).await;
    }
    send_as(&mut pair, ROOT, DATA).await;
    send_as(&mut pair, WRITER, TAKEOVERS).await;
    pair.end();
}

/// With `enable_key_list_policy`, reading many keys needs the right `list` on their prefix.
#[tokio::test]
async fn acl_key_list() {
    let global = &[&WRITE_INDEX, &DEFAULT_POLICY, &REFUSAL_TEXT, &FILTERED, &CHECK_FIELDS];
    let settings = [DENY_BY_DEFAULT, "acl { enable_key_list_policy = true }"];
    let Some(mut pair) = prepared("acl_key_list", global, &settings).await else { return };
    let rows = READS.iter().filter(|row| row.path.starts_with("/v1/kv") || row.path == "/v1/txn");
    let rows: Vec<_> = rows.copied().collect();
    for caller in CALLERS {
        send_as(&mut pair, caller, &rows).await;
    }
    pair.end();
}

/// Makes `token` the agents' default token, with which DNS reads, and compares the answers.
async fn compare_dns(pair: &mut Pair, token: &str) {
    for agent in pair.agents() {
        agent.http().put_ok("/v1/agent/token/default", &json!({"Token": token}).to_string()).await;
    }
    for (name, kind) in [
        ("web.service.consul.", RecordType::SRV),
        ("db.service.consul.", RecordType::SRV),
        ("h1.node.consul.", RecordType::A),
        ("h2.node.consul.", RecordType::A),
        ("named.query.consul.", RecordType::SRV),
        ("plain.query.consul.", RecordType::SRV),
        ("2.0.0.10.in-addr.arpa.", RecordType::PTR),
    ] {
        let [theirs, ours] = pair.agents().map(|agent| async move {
            let response = dns_query(agent.address(), name, kind, Transport::Tcp).await;
            // Consul passes an address that it doesn't find to its recursors, and has none here.
            response.map(|it| (it.code().replace("SERVFAIL", "NXDOMAIN"), it.answers()))
        });
        let (theirs, ours) = (theirs.await, ours.await);
        pair.same(&format!("{kind} {name} with the token {token:?}"), &theirs, &ours);
    }
}
