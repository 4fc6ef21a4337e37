//! Compares three datacenters of the real Consul with three of ours: HTTP, DNS and commands.
//!
//! Each has one server, and all share a gossip key. `dc1` and `dc3` join only `dc2`. Most rows go to the
//! server of `dc1`, and the reads also to an agent there. Both translate addresses, and `dc2` doesn't.
//! An intended difference has a reason, and its row fails if it no longer differs.

use std::collections::BTreeMap;
use std::path::Path;

use futures::future::{join, join_all};

use crate::datacenters::sites::{LIMIT, Site};
use crate::harness::{Agent, Role, free_address, is_consul, program, skip, until};
use crate::real_clients::peers;

use super::http::ask::{Request, delete, dns, get, post, put, run};
use super::http::intended::{
    ACL_POLICY, CHECK_FIELDS, KnownDifference, QUERY_BACKEND, WRITE_INDEX,
};
use super::http::run::Pair;

const GOSSIP_KEY: &str = r#"encrypt = "cG9ydG9sYW4gdGVzdCBrZXkgbnVtYmVyIG9uZSAhISE=""#;
/// With its defaults, Consul takes 37 seconds to notice the death of a server in another datacenter.
const CONSUL_TIMERS: &str = r#"performance { raft_multiplier = 1 }
    gossip_wan { probe_interval = "1s" probe_timeout = "500ms" suspicion_mult = 4 }"#;

const EVERYWHERE: &[&KnownDifference] = &[&ACL_POLICY, &WRITE_INDEX, &CHECK_FIELDS, &QUERY_BACKEND];

const DOWN_TEXT: KnownDifference = KnownDifference {
    name: "error text for a datacenter that is down",
    reason: "Consul dials for each request and reports that error; we know that the link is down",
    locations: &["body"],
    ours: "Remote DC has no server currently reachable",
    theirs: "rpc error",
};

const OWN_TAGS: KnownDifference = KnownDifference {
    name: "tags of servers",
    reason: "we add the id of the cluster and the versions of our formats",
    locations: &[
        "body/*/Tags/build",
        "body/*/Tags/cluster",
        "body/*/Tags/commands",
        "body/*/Tags/identity",
        "body/*/Tags/networks",
        "body/*/Tags/portolan",
        "body/*/Tags/server_vsn",
    ],
    ours: "",
    theirs: "",
};

const JOIN_TEXT: KnownDifference = KnownDifference {
    name: "error text of a refused connection",
    reason: "Go and Rust describe the same error differently",
    locations: &["body/1"],
    ours: ":8302: Connection refused",
    theirs: "connection refused",
};

const EVENT_FLAG: KnownDifference = KnownDifference {
    name: "event -datacenter",
    reason: "the route has ?dc=, but the command of 1.8 lacks the flag",
    locations: &["status", "body"],
    ours: "Event ID",
    theirs: "not defined: -datacenter",
};

const UNKNOWN_PTR: KnownDifference = KnownDifference {
    name: "reverse lookup of an address in another datacenter",
    reason: "both look only here; 1.8 then returns SERVFAIL, and later versions NXDOMAIN",
    locations: &["body/Code"],
    ours: "NXDOMAIN",
    theirs: "SERVFAIL",
};

const KV_CAUSE: KnownDifference = KnownDifference {
    name: "error text of kv get",
    reason: "we print the cause, which Consul's client drops",
    locations: &["body/0"],
    ours: "500 (No path to datacenter)",
    theirs: "500",
};

const REGISTER_PARAMETER: KnownDifference = KnownDifference {
    name: "?dc= of a registration",
    reason: "1.8 ignores the parameter, and registers the node in its own datacenter",
    locations: &["body"],
    ours: "10.0.0.8",
    theirs: "null",
};

const FORCE_LEAVE: KnownDifference = KnownDifference {
    name: "force-leave of a server in another datacenter",
    reason: "1.8 looks only at local members, so a site that is gone stays in its list",
    locations: &["status", "body"],
    ours: "[]",
    theirs: "No node found",
};

#[rustfmt::skip]
const MEMBERS: &[Request] = &[
    // On one machine, chance decides which of the other two is nearer.
    get("/v1/catalog/datacenters").unordered().saves("nearest", "/0"),
    get("/v1/status/leader?dc={nearest}"),
    run("catalog datacenters").unordered(),
    get("/v1/agent/members?wan=1").unordered().differs(&[&OWN_TAGS]),
    run("members -wan"),
    run("join -wan {dc2}"), run("join -wan {dc1}"),
    // An agent without a server has no port for other datacenters.
    run("join -wan {agent}").differs(&[&JOIN_TEXT]),
    get("/v1/coordinate/datacenters").unordered().masking(&["Vec", "Error", "Adjustment", "Height"]).eventually(),
    run("rtt -wan s2.dc2"), run("rtt -wan s2.dc2 s3.dc3"), run("rtt -wan s2"), run("rtt -wan s9.dc2"),
    get("/v1/operator/keyring").unordered(),
    get("/v1/operator/keyring?local-only=true"),
    run("keyring -list").unordered(),
];

#[rustfmt::skip]
const WRITES: &[Request] = &[
    put("/v1/kv/a?dc=dc2", "two"), put("/v1/kv/a?dc=dc3", "three"),
    get("/v1/kv/a?dc=dc2").saves_index("i"),
    put("/v1/kv/a?dc=dc2&cas={i}", "2"), put("/v1/kv/a?dc=dc2&cas={i}", "late"),
    get("/v1/kv/a?dc=dc2&index={i}"),
    put("/v1/txn?dc=dc2", r#"[{"KV":{"Verb":"set","Key":"b","Value":"Yg=="}},{"KV":{"Verb":"get","Key":"a"}}]"#),
    put("/v1/txn?dc=dc3", r#"[{"KV":{"Verb":"get","Key":"b"}}]"#),
    delete("/v1/kv/b?dc=dc2"),
    run("kv put -datacenter=dc3 c 3"),
    put("/v1/catalog/register", r#"{"Datacenter":"dc2","Node":"n","Address":"10.0.0.2","TaggedAddresses":{"wan":"198.51.100.2"},
        "Service":{"Service":"web","Tags":["v1"],"Address":"10.0.1.2","Port":80,"TaggedAddresses":{"wan":{"Address":"198.51.100.12","Port":8080}}},
        "Check":{"Name":"up","ServiceID":"web","Status":"passing"}}"#),
    put("/v1/catalog/register", r#"{"Datacenter":"dc3","Node":"m","Address":"10.0.0.3","TaggedAddresses":{"wan":"198.51.100.3"},"Service":{"Service":"web","Port":80}}"#),
    put("/v1/catalog/register", r#"{"Datacenter":"dc3","Node":"o","Address":"10.0.0.4","Service":{"Service":"db","Port":5432}}"#),
    put("/v1/catalog/register", r#"{"Node":"l","Address":"10.0.0.1","TaggedAddresses":{"wan":"198.51.100.1"}}"#),
    put("/v1/catalog/register", r#"{"Datacenter":"dc2","Node":"gone","Address":"10.0.0.9"}"#),
    put("/v1/catalog/deregister", r#"{"Datacenter":"dc2","Node":"gone"}"#),
    put("/v1/catalog/register", r#"{"Datacenter":"nowhere","Node":"x","Address":"10.0.0.9"}"#),
    put("/v1/session/create?dc=dc2", ""),
    put("/v1/session/create?dc=dc2", r#"{"Node":"s2","TTL":"600s"}"#).saves("session", "/ID"),
    put("/v1/kv/lock?dc=dc2&acquire={session}", ""),
    put("/v1/session/renew/{session}?dc=dc2", ""), put("/v1/session/renew/{session}", ""),
    get("/v1/session/info/{session}?dc=dc2"), get("/v1/session/node/s2?dc=dc2"), get("/v1/session/list?dc=dc2"), get("/v1/session/list"),
    put("/v1/session/destroy/{session}?dc=dc2", ""),
    post("/v1/query", r#"{"Name":"listed","Service":{"Service":"web","Failover":{"Datacenters":["nowhere","dc2","dc3"]}}}"#),
    post("/v1/query", r#"{"Name":"nearest","Service":{"Service":"db","Failover":{"NearestN":2}}}"#),
    post("/v1/query", r#"{"Name":"none","Service":{"Service":"none","Failover":{"Datacenters":["dc3","dc2"]}}}"#),
    post("/v1/query?dc=dc2", r#"{"Name":"there","Service":{"Service":"web"}}"#).saves("query", "/ID"),
    put("/v1/query/{query}?dc=dc2", r#"{"Name":"there","Service":{"Service":"db","Failover":{"Datacenters":["dc3"]}}}"#),
    get("/v1/query/{query}?dc=dc2"), get("/v1/query/{query}"),
    put("/v1/event/fire/e?dc=dc2", "x"), put("/v1/event/fire/e?dc=nowhere", "x"),
    run("event -datacenter=dc3 -name=f").differs(&[&EVENT_FLAG]),
    run("operator autopilot set-config -datacenter=dc2 -max-trailing-logs=77"),
];

#[rustfmt::skip]
const READS: &[Request] = &[
    get("/v1/kv/a"), get("/v1/kv/a?dc=dc1"), get("/v1/kv/a?dc=dc3&raw"), get("/v1/kv/?dc=dc2&recurse"), get("/v1/kv/?dc=dc3&keys"),
    get("/v1/kv/a?dc=dc2&stale"), get("/v1/kv/a?dc=dc2&consistent").saves_index("i"), get("/v1/kv/a?dc=dc2&index={i}&wait=50ms"),
    get("/v1/kv/a?dc=DC2"), get("/v1/kv/a?dc=DC1"), get("/v1/kv/a?dc=nowhere"),
    put("/v1/txn?dc=dc2", r#"[{"Node":{"Verb":"get","Node":{"Node":"n"}}}]"#),
    get("/v1/catalog/datacenters?dc=nowhere").unordered(),
    get("/v1/catalog/nodes?dc=dc2"), get("/v1/catalog/nodes?dc=dc2&filter=Address==\"10.0.0.2\""),
    get("/v1/catalog/services?dc=dc2&cached"), get("/v1/catalog/services?dc=dc3&cached"),
    get("/v1/catalog/service/web?dc=dc2"), get("/v1/catalog/service/web?dc=dc3"), get("/v1/catalog/service/web"),
    get("/v1/catalog/node/n?dc=dc2"), get("/v1/catalog/node-services/n?dc=dc2"), get("/v1/catalog/node/l?dc=dc1"),
    get("/v1/health/service/web?dc=dc2&passing"), get("/v1/health/service/db?dc=dc3"), get("/v1/health/node/n?dc=dc2"),
    get("/v1/health/checks/web?dc=dc2"), get("/v1/health/state/passing?dc=dc2"),
    get("/v1/coordinate/node/n?dc=dc2"),
    get("/v1/status/leader?dc=dc2"), get("/v1/status/peers?dc=dc3"), get("/v1/status/leader?dc=nowhere"),
    get("/v1/operator/raft/configuration?dc=dc2"),
    get("/v1/operator/autopilot/configuration?dc=dc2"), get("/v1/operator/autopilot/configuration"),
    get("/v1/agent/services?dc=dc2"), get("/v1/agent/checks?dc=nowhere"), get("/v1/event/list?dc=dc2"),
    get("/v1/query?dc=dc2"), get("/v1/query/there/explain?dc=dc2"), get("/v1/query/there/execute?dc=dc2"),
    get("/v1/query/listed/execute"), get("/v1/query/listed/execute?dc=dc2"), get("/v1/query/none/execute"),
    get("/v1/query/nearest/execute").masking(&["Failovers"]),
    dns("A web.service.dc2.consul"), dns("SRV web.service.dc2.consul"), dns("SRV web.service.DC3.consul"), dns("SRV db.service.dc3.consul"),
    dns("A v1.web.service.dc2.consul"), dns("SRV _web._tcp.service.dc2.consul"), dns("A db.service.dc2.consul"), dns("A web.service.consul"),
    dns("A n.node.dc2.consul"), dns("A l.node.dc1.consul"), dns("A c633640c.addr.dc2.consul"),
    dns("A web.service.nowhere.consul"), dns("A n.node.nowhere.consul"), dns("A listed.query.nowhere.consul"),
    dns("SRV listed.query.consul"), dns("SRV nearest.query.consul"), dns("SRV there.query.dc2.consul"), dns("A none.query.consul"),
    dns("PTR 1.0.0.10.in-addr.arpa"), dns("PTR 2.0.0.10.in-addr.arpa").masking(&["Authority"]).differs(&[&UNKNOWN_PTR]),
];

#[rustfmt::skip]
const COMMANDS: &[Request] = &[
    run("kv get -datacenter=dc2 a"), run("kv get -datacenter=nowhere a").differs(&[&KV_CAUSE]), run("kv export -datacenter=dc3"),
    run("catalog nodes -datacenter=dc2"), run("catalog services -datacenter=dc3"),
    run("operator raft list-peers -datacenter=dc2"),
    run("watch -datacenter=dc3 -type=key -key=c"),
];

#[rustfmt::skip]
const AT_DC2: &[Request] = &[
    get("/v1/event/list"), get("/v1/kv/a"),
    get("/v1/catalog/service/web?dc=dc3"), dns("SRV web.service.dc3.consul"),
];

#[rustfmt::skip]
const WITHOUT_DC2: &[Request] = &[
    run("members -wan"),
    get("/v1/catalog/datacenters").unordered(),
    get("/v1/kv/a?dc=dc2").differs(&[&DOWN_TEXT]), put("/v1/kv/a?dc=dc2", "").differs(&[&DOWN_TEXT]),
    get("/v1/operator/keyring").differs(&[&DOWN_TEXT]),
    dns("A web.service.dc2.consul"), dns("A n.node.dc2.consul"), dns("A there.query.dc2.consul"),
    get("/v1/kv/a?dc=dc3"),
    get("/v1/query/listed/execute"), get("/v1/query/nearest/execute").masking(&["Failovers"]), dns("SRV listed.query.consul"),
    put("/v1/catalog/register?dc=dc3", r#"{"Node":"p","Address":"10.0.0.8"}"#),
    get("/v1/catalog/node/p?dc=dc3").differs(&[&REGISTER_PARAMETER]),
    run("force-leave s2.dc2").differs(&[&FORCE_LEAVE]),
];

/// Returns the three servers and the agent of `dc1`, each with the addresses of all by name.
async fn start(program: &Path, is_real: bool) -> [(Agent, BTreeMap<String, String>); 4] {
    let addresses = [(); 4].map(|()| free_address());
    let prepare = |name: &str, at: usize, role: &Role| {
        let translation = format!("translate_wan_addrs = {}", name != "s2");
        let mut fragments = vec![GOSSIP_KEY, translation.as_str()];
        fragments.extend(is_real.then_some(CONSUL_TIMERS));
        Agent::new(name, addresses[at], role, &fragments).with_program(program.to_owned())
    };
    let role = Role::Server { expect: 1, join: Vec::new() };
    let mut sites = [1, 2, 3].map(|number| {
        Site::of(&format!("dc{number}"), vec![prepare(&format!("s{number}"), number - 1, &role)])
    });
    join_all(sites.iter_mut().map(Site::restart)).await;
    let mut agent = prepare("a1", 3, &Role::Client { join: vec![addresses[0]] });
    agent.start();
    sites[0].join_wan(&sites[1]).await;
    sites[2].join_wan(&sites[1]).await;
    sites[0].wait_until_reaches("dc3").await;
    agent.wait_until_ready().await;

    let names = ["dc1", "dc2", "dc3", "agent"].map(str::to_owned);
    let saved: BTreeMap<_, _> = names.into_iter().zip(addresses.map(|at| at.to_string())).collect();
    let [first, second, third] = sites.map(|mut site| site.cluster.servers.remove(0));
    [first, second, third, agent].map(|agent| (agent, saved.clone()))
}

/// Waits until the response of each program has `text` this many times.
async fn wait_for(pair: &Pair, path: &str, text: &str, times: usize) {
    for http in pair.clients() {
        let probe =
            || async { (http.get(path).await.text().matches(text).count() == times).then_some(()) };
        until(&format!("{path} has {times} of {text}"), LIMIT, probe).await;
    }
}

#[tokio::test]
async fn three_datacenters_answer_as_those_of_consul() {
    let consul = peers().join("usr/bin/consul");
    if !consul.exists() {
        return skip("differential::datacenters", "no real Consul; run tests/peers/get");
    }
    let ([real1, real2, _real3, real_agent], [ours1, ours2, _ours3, our_agent]) =
        Box::pin(join(start(&consul, true), start(&program(), is_consul()))).await;
    let mut dc1 = Pair::of("datacenters", EVERYWHERE, [real1, ours1]);
    let mut dc2 = Pair::of("dc2", EVERYWHERE, [real2, ours2]);
    let mut agent = Pair::of("the agent", EVERYWHERE, [real_agent, our_agent]);

    wait_for(&dc1, "/v1/coordinate/datacenters", r#""Node""#, 3).await;
    dc1.send_all(&[MEMBERS, WRITES].concat()).await;
    wait_for(&dc2, "/v1/event/list", r#""Name":"e""#, 1).await;
    dc1.send_all(&[READS, COMMANDS].concat()).await;
    agent.send_all(READS).await;
    dc2.send_all(AT_DC2).await;

    // This kills the servers of dc2. The status 4 means failed, and 1 alive.
    dc1.absorb(dc2);
    wait_for(&dc1, "/v1/agent/members?wan=1", r#""Status":4"#, 1).await;
    wait_for(&dc1, "/v1/agent/members?wan=1", r#""Status":1"#, 2).await;
    dc1.send_all(WITHOUT_DC2).await;
    dc1.absorb(agent);
    dc1.end();
}
