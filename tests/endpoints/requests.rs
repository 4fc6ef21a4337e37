//! Every request of the HTTP API with its parameters and an example, in the order of
//! `docs/http-api.md`.
//!
//! The examples run in order against a single server, so a later one may use what an earlier one
//! wrote.

/// A parameter of a request's query: its name and its meaning.
type Parameter = (&'static str, &'static str);

/// The expected response of an example.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Completion {
    /// The response has this status.
    Status(u16),
    /// The status is 200, and the body is streamed until the client disconnects.
    Streams,
    /// The status is 200, and the server stops afterwards, so the example runs last.
    StopsServer,
}

/// A method and a path, and what they do.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request {
    /// The method.
    pub(crate) method: &'static str,
    /// The path as the table of endpoints has it.
    pub(crate) path: &'static str,
    /// What the request does, in Markdown.
    pub(crate) description: &'static str,
    /// Whether it takes the parameters of reads.
    pub(crate) reads: bool,
    /// The parameters that are specific to this request.
    pub(crate) parameters: &'static [Parameter],
    /// Path and query of the example.
    pub(crate) example: &'static str,
    /// The example's body; `@FILE` is a file's content.
    pub(crate) body: &'static str,
    /// The expected response of the example.
    pub(crate) completion: Completion,
}

pub(super) const fn request(
    method: &'static str,
    path: &'static str,
    example: &'static str,
    description: &'static str,
) -> Request {
    let completion = Completion::Status(200);
    Request {
        method,
        path,
        description,
        reads: false,
        parameters: &[],
        example,
        body: "",
        completion,
    }
}

pub(super) const fn get(
    path: &'static str,
    example: &'static str,
    description: &'static str,
) -> Request {
    request("GET", path, example, description)
}

/// A GET that takes the parameters of reads.
pub(super) const fn read(
    path: &'static str,
    example: &'static str,
    description: &'static str,
) -> Request {
    Request { reads: true, ..get(path, example, description) }
}

pub(super) const fn put(
    path: &'static str,
    example: &'static str,
    description: &'static str,
) -> Request {
    request("PUT", path, example, description)
}

impl Request {
    pub(super) const fn with(self, parameters: &'static [Parameter]) -> Self {
        Self { parameters, ..self }
    }

    pub(super) const fn body(self, body: &'static str) -> Self {
        Self { body, ..self }
    }

    pub(super) const fn completion(self, completion: Completion) -> Self {
        Self { completion, ..self }
    }
}

/// The ids that the examples show. The test replaces them by the ids that the server generated.
pub(crate) const SESSION_ID: &str = "adf4238a-882b-9ddc-4a5d-5b6758e4159e";
pub(crate) const QUERY_ID: &str = "8f246b77-f3e1-ff88-5b48-8ec93abf3e05";
/// The gossip key of the test's server.
pub(crate) const KEY: &str = "WbL6oaTPom+7RG7Q/INbJWKy09OLar/Hf2SuOAdoQE4=";

const FILTER: Parameter = ("filter", "an expression that selects entries, see *Filters*");
const NEAR: Parameter =
    ("near", "sorts by round-trip time from this node; `_agent` is the agent that answers");
const META: Parameter = ("node-meta", "`NAME:VALUE` that a node must have; may be repeated");
const NOTE: &[Parameter] = &[("note", "the check's new output")];

/// All requests, by section.
pub(crate) const REQUESTS: &[(&str, &[Request])] = &[
    ("Keys and values", KEYS),
    ("Transactions", TRANSACTIONS),
    ("Sessions", SESSIONS),
    ("Services and checks of this agent", LOCAL),
    ("This agent", AGENT),
    ("Catalog", CATALOG),
    ("Health", HEALTH),
    ("Events", EVENTS),
    ("Prepared queries", QUERIES),
    ("Coordinates", COORDINATES),
    ("Status and operation", OPERATION),
    ("Access control", super::acl_requests::ACCESS),
    ("Networks of containers", NETWORKS),
];

const KEYS: &[Request] = &[
    put(
        "/v1/kv/<key>",
        "/v1/kv/config/color?flags=1",
        "Writes a value. The answer is `true`, or `false` if a condition didn't hold.",
    )
    .with(&[
        ("flags", "a number that is stored with the value"),
        (
            "cas",
            "writes only if the key's `ModifyIndex` is this one; 0: only if there is no such key",
        ),
        ("acquire", "the id of a session that locks the key"),
        ("release", "the id of the session that unlocks it"),
    ])
    .body("blue"),
    read(
        "/v1/kv/<key>",
        "/v1/kv/config/color?raw",
        "Reads a key, or all keys below a prefix. Values are in base64. A missing key is 404.",
    )
    .with(&[
        ("raw", "only the value, as it was written"),
        ("recurse", "all keys that begin with the path"),
        ("keys", "only the names of these keys"),
        ("separator", "with `keys`: names are cut after the first of these characters"),
    ]),
    request(
        "DELETE",
        "/v1/kv/<key>",
        "/v1/kv/config/?recurse",
        "Deletes a key, or all keys below a prefix.",
    )
    .with(&[
        ("recurse", "deletes all keys that begin with the path"),
        ("cas", "deletes only if the key's `ModifyIndex` is this one"),
    ]),
];

const TRANSACTIONS: &[Request] = &[put(
    "/v1/txn",
    "/v1/txn",
    "Applies up to 128 operations on keys, nodes, services and checks, all or none. If one fails, the answer has \
     status 409 and names it. Values are in base64.",
)
.body(r#"[{"KV":{"Verb":"set","Key":"config/size","Value":"NDI="}},{"KV":{"Verb":"get","Key":"config/size"}}]"#)];

const SESSIONS: &[Request] = &[
    put(
        "/v1/session/create",
        "/v1/session/create",
        "Creates a session, which locks keys. It ends with its TTL, with its node or with its checks; its locks are \
         released then, or their keys deleted (`Behavior`).",
    )
    .body(r#"{"Name":"job","TTL":"30s","Behavior":"release","LockDelay":"15s"}"#),
    put(
        "/v1/session/renew/<id>",
        "/v1/session/renew/adf4238a-882b-9ddc-4a5d-5b6758e4159e",
        "Starts the session's TTL again.",
    ),
    read(
        "/v1/session/info/<id>",
        "/v1/session/info/adf4238a-882b-9ddc-4a5d-5b6758e4159e",
        "Reads one session.",
    ),
    read("/v1/session/node/<node>", "/v1/session/node/n1", "Lists the sessions of a node."),
    read("/v1/session/list", "/v1/session/list", "Lists all sessions."),
    put(
        "/v1/session/destroy/<id>",
        "/v1/session/destroy/adf4238a-882b-9ddc-4a5d-5b6758e4159e",
        "Ends a session.",
    ),
];

const LOCAL: &[Request] = &[
    put(
        "/v1/agent/service/register",
        "/v1/agent/service/register",
        "Registers a service of this host, with its checks. The agent keeps it over restarts and puts it into the \
         catalog.",
    )
    .with(&[("replace-existing-checks", "removes the service's checks that the body doesn't name")])
    .body(r#"{"ID":"web1","Name":"web","Port":8080,"Tags":["v2"],"Check":{"CheckID":"web1-alive","TTL":"30s"}}"#),
    get("/v1/agent/services", "/v1/agent/services", "Lists the services of this agent.").with(&[FILTER]),
    get(
        "/v1/agent/service/<id>",
        "/v1/agent/service/web1",
        "Reads one service of this agent. Its `ContentHash` changes with it.",
    )
    .with(&[
        ("hash", "waits until the service's `ContentHash` is different from this one"),
        ("wait", "the maximum time to wait, such as `30s`"),
    ]),
    get(
        "/v1/agent/health/service/id/<id>",
        "/v1/agent/health/service/id/web1",
        "Reads the status of one service: 200 if it is passing, 429 with a warning, 503 if it is critical.",
    )
    .with(&[("format", "`text`: only the status")])
    .completion(Completion::Status(503)),
    get(
        "/v1/agent/health/service/name/<name>",
        "/v1/agent/health/service/name/web?format=text",
        "Reads the status of all local services with this name. The worst status decides.",
    )
    .with(&[("format", "`text`: only the status")])
    .completion(Completion::Status(503)),
    put(
        "/v1/agent/check/register",
        "/v1/agent/check/register",
        "Registers a health check. It has one of `TTL`, `HTTP`, `TCP`, `UDP`, `GRPC`, `H2PING`, `Args`, \
         `DockerContainerID` and `AliasService`.",
    )
    .body(r#"{"ID":"disk","Name":"Free disk space","ServiceID":"web1","TTL":"10m"}"#),
    get("/v1/agent/checks", "/v1/agent/checks", "Lists the checks of this agent.").with(&[FILTER]),
    put("/v1/agent/check/pass/<id>", "/v1/agent/check/pass/web1-alive", "Reports that a TTL check passes.")
        .with(NOTE),
    put("/v1/agent/check/warn/<id>", "/v1/agent/check/warn/disk?note=91%25", "Reports a warning.").with(NOTE),
    put("/v1/agent/check/fail/<id>", "/v1/agent/check/fail/disk?note=full", "Reports a failure.").with(NOTE),
    put("/v1/agent/check/update/<id>", "/v1/agent/check/update/disk", "Reports a status with a long output.")
        .body(r#"{"Status":"passing","Output":"17 GB free"}"#),
    put("/v1/agent/check/deregister/<id>", "/v1/agent/check/deregister/disk", "Removes a check."),
    put(
        "/v1/agent/service/maintenance/<id>",
        "/v1/agent/service/maintenance/web1?enable=false",
        "Takes a service out of use, or back into it: maintenance is a critical check.",
    )
    .with(&[("enable", "`true` or `false`; required"), ("reason", "the check's text")]),
    put(
        "/v1/agent/service/deregister/<id>",
        "/v1/agent/service/deregister/web1",
        "Removes a service and its checks.",
    ),
];

const AGENT: &[Request] = &[
    get(
        "/v1/agent/self",
        "/v1/agent/self",
        "Reads the agent's configuration, coordinate and statistics.",
    ),
    get("/v1/agent/version", "/v1/agent/version", "Reads the program's version."),
    get("/v1/agent/host", "/v1/agent/host", "Reads the host's memory, processors and disk."),
    get(
        "/v1/agent/members",
        "/v1/agent/members",
        "Lists the members of the cluster as this agent knows them.",
    )
    .with(&[("wan", "the servers of all datacenters"), ("segment", "`_all` or empty")]),
    put(
        "/v1/agent/join/<address>",
        "/v1/agent/join/127.0.0.1",
        "Joins the cluster that the address belongs to.",
    )
    .with(&[("wan", "links this datacenter to that of the server at the address")]),
    put(
        "/v1/agent/force-leave/<node>",
        "/v1/agent/force-leave/h7",
        "Makes a member that failed leave the cluster at once. An unknown name is an error.",
    )
    .with(&[
        ("prune", "removes it from the list of members too"),
        ("wan", "takes the name only as `NODE.DATACENTER`"),
    ])
    .completion(Completion::Status(500)),
    put(
        "/v1/agent/maintenance",
        "/v1/agent/maintenance?enable=false",
        "Takes the whole node out of use, or back into it.",
    )
    .with(&[("enable", "`true` or `false`; required"), ("reason", "the check's text")]),
    put(
        "/v1/agent/reload",
        "/v1/agent/reload",
        "Reads the configuration files again, as SIGHUP does.",
    ),
    get("/v1/agent/metrics", "/v1/agent/metrics", "Reads the metrics under Consul's names.").with(
        &[("format", "`prometheus`: as text, if `telemetry.prometheus_retention_time` is above 0")],
    ),
    get(
        "/v1/agent/metrics/stream",
        "/v1/agent/metrics/stream",
        "Sends the metrics every ten seconds.",
    )
    .completion(Completion::Streams),
    get(
        "/v1/agent/monitor",
        "/v1/agent/monitor?loglevel=warn",
        "Sends the agent's log as it is written.",
    )
    .with(&[
        ("loglevel", "`trace`, `debug`, `info`, `warn` or `err`"),
        ("logjson", "lines in JSON"),
    ])
    .completion(Completion::Streams),
    put("/v1/agent/leave", "/v1/agent/leave", "Leaves the cluster and stops the agent.")
        .completion(Completion::StopsServer),
];

const CATALOG: &[Request] = &[
    put(
        "/v1/catalog/register",
        "/v1/catalog/register",
        "Writes a node, a service or checks into the catalog. This is for hosts without an agent; an agent corrects \
         what others write about its node.",
    )
    .body(
        r#"{"Node":"h9","Address":"10.0.0.9","Service":{"ID":"db1","Service":"db","Port":5432},
 "Check":{"Name":"db alive","Status":"passing","ServiceID":"db1"}}"#,
    ),
    get("/v1/catalog/datacenters", "/v1/catalog/datacenters", "Lists the datacenters, the nearest first."),
    read("/v1/catalog/nodes", "/v1/catalog/nodes", "Lists the nodes.").with(&[FILTER, NEAR, META]),
    read("/v1/catalog/services", "/v1/catalog/services", "Lists the names of services with their tags.")
        .with(&[FILTER, META]),
    read("/v1/catalog/service/<name>", "/v1/catalog/service/db", "Lists the instances of a service.")
        .with(&[("tag", "a tag that an instance must have; may be repeated"), FILTER, NEAR, META]),
    read("/v1/catalog/connect/<service>", "/v1/catalog/connect/db", "Lists the mesh proxies that are registered for a service.")
        .with(&[FILTER, NEAR, META]),
    read("/v1/catalog/node/<node>", "/v1/catalog/node/h9", "Reads a node and its services by id.").with(&[FILTER]),
    read("/v1/catalog/node-services/<node>", "/v1/catalog/node-services/h9", "Reads a node and a list of its services.")
        .with(&[FILTER]),
    put("/v1/catalog/deregister", "/v1/catalog/deregister", "Removes a node, or a service or check of it, from the catalog.")
        .body(r#"{"Node":"h9"}"#),
];

const HEALTH: &[Request] = &[
    read(
        "/v1/health/service/<service>",
        "/v1/health/service/db?passing",
        "Lists the instances of a service with their nodes and checks.",
    )
    .with(&[
        ("passing", "only instances whose checks all pass"),
        ("tag", "a tag that an instance must have; may be repeated"),
        FILTER,
        NEAR,
        META,
    ]),
    read(
        "/v1/health/connect/<service>",
        "/v1/health/connect/db",
        "Lists the mesh proxies that are registered for a service, with their nodes and checks.",
    )
    .with(&[("passing", "only proxies whose checks all pass"), FILTER, NEAR, META]),
    read("/v1/health/checks/<service>", "/v1/health/checks/db", "Lists the checks of a service.")
        .with(&[FILTER, NEAR, META]),
    read("/v1/health/node/<node>", "/v1/health/node/h9", "Lists the checks of a node.")
        .with(&[FILTER]),
    read(
        "/v1/health/state/<state>",
        "/v1/health/state/critical",
        "Lists the checks in a state: `passing`, `warning`, `critical` or `any`.",
    )
    .with(&[FILTER, NEAR, META]),
];

const EVENTS: &[Request] = &[
    put(
        "/v1/event/fire/<name>",
        "/v1/event/fire/deploy?service=web",
        "Sends an event to all agents.",
    )
    .with(&[
        ("node", "a regular expression for the names of the nodes that receive it"),
        ("service", "a regular expression for a service that these nodes must have"),
        ("tag", "a regular expression for a tag of that service"),
    ])
    .body("v2"),
    get(
        "/v1/event/list",
        "/v1/event/list?name=deploy",
        "Lists the last events that this agent received.",
    )
    .with(&[
        ("name", "only events of this name"),
        ("index", "waits for the next event"),
        ("wait", "the maximum time to wait, such as `30s`"),
    ]),
];

const QUERIES: &[Request] = &[
    request(
        "POST",
        "/v1/query",
        "/v1/query",
        "Stores a query for a service under a name. With a `Template`, one query serves many names.",
    )
    .body(r#"{"Name":"nearest-db","Service":{"Service":"db","Near":"_agent","OnlyPassing":true}}"#),
    read("/v1/query", "/v1/query", "Lists the stored queries."),
    read("/v1/query/<id>", "/v1/query/8f246b77-f3e1-ff88-5b48-8ec93abf3e05", "Reads a stored query."),
    put(
        "/v1/query/<id>",
        "/v1/query/8f246b77-f3e1-ff88-5b48-8ec93abf3e05",
        "Replaces a stored query.",
    )
    .body(r#"{"Name":"nearest-db","Service":{"Service":"db","Near":"_agent"}}"#),
    get(
        "/v1/query/<id>/execute",
        "/v1/query/nearest-db/execute?limit=3",
        "Runs a stored query, by id or by name.",
    )
    .with(&[("limit", "the maximum number of instances"), NEAR]),
    get("/v1/query/<id>/explain", "/v1/query/nearest-db/explain", "Shows the query that a name resolves to."),
    request(
        "DELETE",
        "/v1/query/<id>",
        "/v1/query/8f246b77-f3e1-ff88-5b48-8ec93abf3e05",
        "Deletes a stored query.",
    ),
];

const COORDINATES: &[Request] = &[
    get("/v1/coordinate/datacenters", "/v1/coordinate/datacenters", "Lists the coordinates of the servers of all datacenters. Only the distances from this datacenter are measured."),
    read("/v1/coordinate/nodes", "/v1/coordinate/nodes", "Lists the coordinates of all nodes."),
    put("/v1/coordinate/update", "/v1/coordinate/update", "Writes the coordinates of a node.").body(
        r#"{"Node":"n1","Coord":{"Vec":[0,0,0,0,0,0,0,0],"Error":1.5,"Adjustment":0,"Height":0.00001}}"#,
    ),
    read("/v1/coordinate/node/<node>", "/v1/coordinate/node/n1", "Reads the coordinates of a node."),
];

const OPERATION: &[Request] = &[
    get("/v1/status/leader", "/v1/status/leader", "Reads the address of the leader; empty if there is none."),
    get("/v1/status/peers", "/v1/status/peers", "Lists the addresses of the servers."),
    get("/v1/snapshot", "/v1/snapshot", "Saves the whole state as an archive.")
        .with(&[("stale", "any server may answer")]),
    put("/v1/snapshot", "/v1/snapshot", "Replaces the whole state by that of an archive. Archives of Consul work too.")
        .body("@backup.snap"),
    get("/v1/operator/raft/configuration", "/v1/operator/raft/configuration", "Lists the servers with their votes.")
        .with(&[("stale", "any server may answer")]),
    request(
        "DELETE",
        "/v1/operator/raft/peer",
        "/v1/operator/raft/peer?address=10.0.0.7:8300",
        "Removes a dead server. An unknown one is an error.",
    )
    .with(&[("id", "the server's id"), ("address", "the server's address, instead of its id")])
    .completion(Completion::Status(500)),
    put(
        "/v1/operator/raft/transfer-leader",
        "/v1/operator/raft/transfer-leader",
        "Makes another server the leader. With a single server this is an error.",
    )
    .with(&[("id", "the id of the new leader")])
    .completion(Completion::Status(500)),
    request("POST", "/v1/operator/raft/transfer-leader", "/v1/operator/raft/transfer-leader", "Makes another server the leader, like PUT.")
        .completion(Completion::Status(500)),
    get(
        "/v1/operator/autopilot/configuration",
        "/v1/operator/autopilot/configuration",
        "Reads the settings of autopilot, which adds and removes servers.",
    ),
    put("/v1/operator/autopilot/configuration", "/v1/operator/autopilot/configuration", "Changes the settings of autopilot.")
        .with(&[("cas", "writes only if its `ModifyIndex` is this one")])
        .body(r#"{"CleanupDeadServers":true,"LastContactThreshold":"200ms","ServerStabilizationTime":"10s"}"#),
    get("/v1/operator/autopilot/health", "/v1/operator/autopilot/health", "Reads whether each server is healthy: 200, or 429 if one isn't."),
    get("/v1/operator/usage", "/v1/operator/usage", "Counts the nodes, services and instances.")
        .with(&[("global", "also those that the token may read in other datacenters")]),
    get("/v1/operator/autopilot/state", "/v1/operator/autopilot/state", "Reads the health of the servers with more details."),
    request("POST", "/v1/operator/keyring", "/v1/operator/keyring", "Installs a gossip key on all members.")
        .with(RELAY)
        .body(r#"{"Key":"rCGm4ofv5VIzhZeiY9ZnE1jmBlOsHYFbYmkYPmfJcLs="}"#),
    get("/v1/operator/keyring", "/v1/operator/keyring", "Lists the keys, and how many members have each.")
        .with(&[("local-only", "asks only this agent"), ("relay-factor", "0 to 5; accepted and not needed")]),
    put("/v1/operator/keyring", "/v1/operator/keyring", "Makes an installed key the one that members encrypt with.")
        .with(RELAY)
        .body(r#"{"Key":"WbL6oaTPom+7RG7Q/INbJWKy09OLar/Hf2SuOAdoQE4="}"#),
    request("DELETE", "/v1/operator/keyring", "/v1/operator/keyring", "Removes a key that isn't in use.")
        .with(RELAY)
        .body(r#"{"Key":"rCGm4ofv5VIzhZeiY9ZnE1jmBlOsHYFbYmkYPmfJcLs="}"#),
];

/// Consul has none of these requests.
const NETWORKS: &[Request] = &[
    put(
        "/v1/internal/network/<name>",
        "/v1/internal/network/shop",
        "Creates a [network](networks.md) that containers on all hosts share. The body is optional: \
         `Subnet` (by default a free one), `IPv6Subnet` or `EnableIPv6` (a free prefix), and \
         `Internal`, as with `docker network create --internal`.",
    )
    .body(r#"{"Subnet":"10.5.0.0/16"}"#),
    get("/v1/internal/network/", "/v1/internal/network/", "Lists the networks with their subnets."),
    get(
        "/v1/internal/network/<name>",
        "/v1/internal/network/shop",
        "Reads one network. `Hosts` lists the hosts that use it, with their address blocks. An \
         unknown name is 404.",
    ),
    get(
        "/v1/internal/network-problems",
        "/v1/internal/network-problems",
        "Lists the problems that hosts have found without a test, each with `Problem` and `Cure`.",
    ),
    get(
        "/v1/internal/network-encryption",
        "/v1/internal/network-encryption",
        "Says whether the traffic of containers is encrypted between hosts.",
    ),
    put(
        "/v1/internal/network-check",
        "/v1/internal/network-check",
        "Tests the connections between all hosts with networks, as `portolan network check` does. \
         This takes some seconds if something is broken. If no host takes part in networks, the \
         status is 400.",
    )
    .completion(Completion::Status(400)),
    put(
        "/v1/internal/network-attach/<container>",
        "/v1/internal/network-attach/web",
        "Gives a running container of this host one more interface, as `portolan network attach` \
         does. The body has one of `Network`, `Bridge` and `Macvlan`. It may have `Address`, which \
         `Bridge` requires; with `Network` also `Aliases`, otherwise `Gateway`, `Mac` and \
         `Interface`. Only root and users of Docker's socket on this host may send it; others get \
         403. An unknown container is 404.",
    )
    .body(r#"{"Network":"shop","Aliases":["front"]}"#)
    .completion(Completion::Status(404)),
    request(
        "DELETE",
        "/v1/internal/network/<name>",
        "/v1/internal/network/shop",
        "Removes a network. If containers use it, or if it doesn't exist, the status is 400.",
    ),
];

const RELAY: &[Parameter] = &[("relay-factor", "0 to 5; accepted and not needed")];
