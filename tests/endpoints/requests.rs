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

/// The meaning of a parameter that the page explains once, under "Filters".
pub(super) const SHARED: &str = "";
const FILTER: Parameter = ("filter", SHARED);
const NEAR: Parameter = ("near", SHARED);
const META: Parameter = ("node-meta", SHARED);
const NOTE: &[Parameter] = &[("note", "the check's new output")];

/// All requests, by section.
pub(crate) const REQUESTS: &[(&str, &[Request])] = &[
    ("Key-value store", KEYS),
    ("Transactions", TRANSACTIONS),
    ("Sessions", SESSIONS),
    ("Local services and checks", LOCAL),
    ("Agent", AGENT),
    ("Catalog", CATALOG),
    ("Health", HEALTH),
    ("Events", EVENTS),
    ("Prepared queries", QUERIES),
    ("Coordinates", COORDINATES),
    ("Status and operator", OPERATION),
    ("Access control", super::acl_requests::ACCESS),
    ("Overlay networks", NETWORKS),
];

const KEYS: &[Request] = &[
    put(
        "/v1/kv/<key>",
        "/v1/kv/config/color?flags=1",
        "Writes a value. Returns `true`, or `false` if a condition was not met.",
    )
    .with(&[
        ("flags", "a number that is stored with the value"),
        (
            "cas",
            "writes only if the key has this `ModifyIndex`; 0 means that the key must not exist",
        ),
        ("acquire", "locks the key for this session ID"),
        ("release", "releases the lock of this session ID"),
    ])
    .body("blue"),
    read(
        "/v1/kv/<key>",
        "/v1/kv/config/color?raw",
        "Reads a key. Values are Base64-encoded, and a missing key returns 404.",
    )
    .with(&[
        ("raw", "returns only the value, without encoding"),
        ("recurse", "returns all keys with this prefix"),
        ("keys", "returns only the names of the keys with this prefix"),
        ("separator", "with `keys`, truncates each name after the first separator"),
    ]),
    request("DELETE", "/v1/kv/<key>", "/v1/kv/config/?recurse", "Deletes a key.").with(&[
        ("recurse", "deletes all keys with this prefix"),
        ("cas", "deletes only if the key has this `ModifyIndex`"),
    ]),
];

const TRANSACTIONS: &[Request] = &[put(
    "/v1/txn",
    "/v1/txn",
    "Atomically applies up to 128 operations on keys, nodes, services and checks. If an operation fails, the 409 \
         response identifies it. Values are Base64-encoded.",
)
.body(r#"[{"KV":{"Verb":"set","Key":"config/size","Value":"NDI="}},{"KV":{"Verb":"get","Key":"config/size"}}]"#)];

const SESSIONS: &[Request] = &[
    put(
        "/v1/session/create",
        "/v1/session/create",
        "Creates a session for locking keys. The session ends when its TTL expires, or when its node or one of its checks \
         fails. Its keys are then unlocked, or deleted if `Behavior` is `delete`.",
    )
    .body(r#"{"Name":"job","TTL":"30s","Behavior":"release","LockDelay":"15s"}"#),
    put(
        "/v1/session/renew/<id>",
        "/v1/session/renew/adf4238a-882b-9ddc-4a5d-5b6758e4159e",
        "Resets the session's TTL.",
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
        "Registers a service and its checks on this host. The agent adds the service to the catalog, and remembers it \
         across restarts.",
    )
    .with(&[("replace-existing-checks", "removes existing checks that are not in the body")])
    .body(r#"{"ID":"web1","Name":"web","Port":8080,"Tags":["v2"],"Check":{"CheckID":"web1-alive","TTL":"30s"}}"#),
    get("/v1/agent/services", "/v1/agent/services", "Lists the services of this agent.").with(&[FILTER]),
    get(
        "/v1/agent/service/<id>",
        "/v1/agent/service/web1",
        "Reads one service of this agent.",
    )
    .with(&[
        ("hash", "waits until the service's `ContentHash` differs from this value"),
        ("wait", "the maximum time to wait, such as `30s`"),
    ]),
    get(
        "/v1/agent/health/service/id/<id>",
        "/v1/agent/health/service/id/web1",
        "Returns a service's health as the status code: 200 for passing, 429 for warning, 503 for critical.",
    )
    .with(&[("format", "`text` returns only the status")])
    .completion(Completion::Status(503)),
    get(
        "/v1/agent/health/service/name/<name>",
        "/v1/agent/health/service/name/web?format=text",
        "Returns the worst health of all local services with this name.",
    )
    .with(&[("format", "`text` returns only the status")])
    .completion(Completion::Status(503)),
    put(
        "/v1/agent/check/register",
        "/v1/agent/check/register",
        "Registers a health check. Set one of `TTL`, `HTTP`, `TCP`, `UDP`, `GRPC`, `H2PING`, `Args`, `DockerContainerID` \
         or `AliasService`.",
    )
    .body(r#"{"ID":"disk","Name":"Free disk space","ServiceID":"web1","TTL":"10m"}"#),
    get("/v1/agent/checks", "/v1/agent/checks", "Lists the checks of this agent.").with(&[FILTER]),
    put("/v1/agent/check/pass/<id>", "/v1/agent/check/pass/web1-alive", "Sets a TTL check to passing.")
        .with(NOTE),
    put("/v1/agent/check/warn/<id>", "/v1/agent/check/warn/disk?note=91%25", "Sets a TTL check to warning.").with(NOTE),
    put("/v1/agent/check/fail/<id>", "/v1/agent/check/fail/disk?note=full", "Sets a TTL check to critical.").with(NOTE),
    put("/v1/agent/check/update/<id>", "/v1/agent/check/update/disk", "Sets a TTL check's status and output.")
        .body(r#"{"Status":"passing","Output":"17 GB free"}"#),
    put("/v1/agent/check/deregister/<id>", "/v1/agent/check/deregister/disk", "Removes a check."),
    put(
        "/v1/agent/service/maintenance/<id>",
        "/v1/agent/service/maintenance/web1?enable=false",
        "Turns maintenance mode on or off for a service. Maintenance mode adds a critical check, which removes the instance from DNS.",
    )
    .with(&[("enable", "`true` or `false`; required"), ("reason", "a note shown in the maintenance check")]),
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
        "Reads the agent's configuration, network coordinate and statistics.",
    ),
    get("/v1/agent/version", "/v1/agent/version", "Reads the agent's version."),
    get("/v1/agent/host", "/v1/agent/host", "Reads the host's memory, CPU and disk statistics."),
    get(
        "/v1/agent/members",
        "/v1/agent/members",
        "Lists the cluster members known to this agent.",
    )
    .with(&[("wan", "lists the servers of all datacenters"), ("segment", "accepts only `_all` or an empty value")]),
    put(
        "/v1/agent/join/<address>",
        "/v1/agent/join/127.0.0.1",
        "Joins the cluster that the address belongs to.",
    )
    .with(&[("wan", "links with the datacenter of the server at this address")]),
    put(
        "/v1/agent/force-leave/<node>",
        "/v1/agent/force-leave/h7",
        "Removes a failed member from the cluster immediately. An unknown name is an error.",
    )
    .with(&[
        ("prune", "also removes it from the member list"),
        ("wan", "expects the name as `NODE.DATACENTER`"),
    ])
    .completion(Completion::Status(500)),
    put(
        "/v1/agent/maintenance",
        "/v1/agent/maintenance?enable=false",
        "Turns maintenance mode on or off for the whole node.",
    )
    .with(&[("enable", "`true` or `false`; required"), ("reason", "a note shown in the maintenance check")]),
    put(
        "/v1/agent/reload",
        "/v1/agent/reload",
        "Reloads the configuration files, like SIGHUP.",
    ),
    get("/v1/agent/metrics", "/v1/agent/metrics", "Reads the metrics under Consul's names, which by default begin with `consul.`.").with(
        &[("format", "`prometheus` returns Prometheus format, if `telemetry.prometheus_retention_time` is above 0")],
    ),
    get(
        "/v1/agent/metrics/stream",
        "/v1/agent/metrics/stream",
        "Streams the metrics every ten seconds.",
    )
    .completion(Completion::Streams),
    get(
        "/v1/agent/monitor",
        "/v1/agent/monitor?loglevel=warn",
        "Streams the agent's log.",
    )
    .with(&[
        ("loglevel", "`trace`, `debug`, `info`, `warn` or `err`"),
        ("logjson", "formats the lines as JSON"),
    ])
    .completion(Completion::Streams),
    put("/v1/agent/leave", "/v1/agent/leave", "Leaves the cluster and stops the agent.")
        .completion(Completion::StopsServer),
];

const CATALOG: &[Request] = &[
    put(
        "/v1/catalog/register",
        "/v1/catalog/register",
        "Adds a node, service or checks to the catalog. Use this only for hosts without an agent, because an agent \
         would undo changes to its own node.",
    )
    .body(
        r#"{"Node":"h9","Address":"10.0.0.9","Service":{"ID":"db1","Service":"db","Port":5432},
 "Check":{"Name":"db alive","Status":"passing","ServiceID":"db1"}}"#,
    ),
    get("/v1/catalog/datacenters", "/v1/catalog/datacenters", "Lists the datacenters, nearest first."),
    read("/v1/catalog/nodes", "/v1/catalog/nodes", "Lists the nodes.").with(&[FILTER, NEAR, META]),
    read("/v1/catalog/services", "/v1/catalog/services", "Lists the names of services with their tags.")
        .with(&[FILTER, META]),
    read("/v1/catalog/service/<name>", "/v1/catalog/service/db", "Lists the instances of a service.")
        .with(&[("tag", SHARED), FILTER, NEAR, META]),
    read("/v1/catalog/connect/<service>", "/v1/catalog/connect/db", "Lists a service's mesh proxies.")
        .with(&[FILTER, NEAR, META]),
    read("/v1/catalog/node/<node>", "/v1/catalog/node/h9", "Reads a node with its services, keyed by ID.").with(&[FILTER]),
    read("/v1/catalog/node-services/<node>", "/v1/catalog/node-services/h9", "Reads a node and a list of its services.")
        .with(&[FILTER]),
    put("/v1/catalog/deregister", "/v1/catalog/deregister", "Removes a node, service or check from the catalog.")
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
        ("tag", SHARED),
        FILTER,
        NEAR,
        META,
    ]),
    read(
        "/v1/health/connect/<service>",
        "/v1/health/connect/db",
        "Lists a service's mesh proxies with their nodes and checks.",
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
        ("node", "limits delivery to nodes that match this regular expression"),
        ("service", "limits delivery to nodes with a matching service"),
        ("tag", "also requires a matching tag on that service"),
    ])
    .body("v2"),
    get(
        "/v1/event/list",
        "/v1/event/list?name=deploy",
        "Lists the recent events that this agent received.",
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
        "Saves a service query under a name. With a `Template`, one query matches many names.",
    )
    .body(r#"{"Name":"nearest-db","Service":{"Service":"db","Near":"_agent","OnlyPassing":true}}"#),
    read("/v1/query", "/v1/query", "Lists the stored queries."),
    read(
        "/v1/query/<id>",
        "/v1/query/8f246b77-f3e1-ff88-5b48-8ec93abf3e05",
        "Reads a stored query.",
    ),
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
    get(
        "/v1/query/<id>/explain",
        "/v1/query/nearest-db/explain",
        "Shows the query that a name resolves to.",
    ),
    request(
        "DELETE",
        "/v1/query/<id>",
        "/v1/query/8f246b77-f3e1-ff88-5b48-8ec93abf3e05",
        "Deletes a stored query.",
    ),
];

const COORDINATES: &[Request] = &[
    get("/v1/coordinate/datacenters", "/v1/coordinate/datacenters", "Lists the network coordinates (for estimating round-trip times) of all datacenters' servers. They are accurate from this datacenter to another, but not between two other datacenters."),
    read("/v1/coordinate/nodes", "/v1/coordinate/nodes", "Lists the coordinates of all nodes."),
    put("/v1/coordinate/update", "/v1/coordinate/update", "Writes the coordinates of a node.").body(
        r#"{"Node":"n1","Coord":{"Vec":[0,0,0,0,0,0,0,0],"Error":1.5,"Adjustment":0,"Height":0.00001}}"#,
    ),
    read("/v1/coordinate/node/<node>", "/v1/coordinate/node/n1", "Reads the coordinates of a node."),
];

const OPERATION: &[Request] = &[
    get("/v1/status/leader", "/v1/status/leader", "Returns the leader's address, or an empty string if there is no leader."),
    get("/v1/status/peers", "/v1/status/peers", "Lists the addresses of the servers."),
    get("/v1/snapshot", "/v1/snapshot", "Downloads a snapshot of the cluster state.")
        .with(&[("stale", "any server may answer")]),
    put("/v1/snapshot", "/v1/snapshot", "Replaces the cluster state with a snapshot. Consul's snapshots work too.")
        .body("@backup.snap"),
    get("/v1/operator/raft/configuration", "/v1/operator/raft/configuration", "Lists the servers, and whether each one is a voter.")
        .with(&[("stale", "any server may answer")]),
    request(
        "DELETE",
        "/v1/operator/raft/peer",
        "/v1/operator/raft/peer?address=10.0.0.7:8300",
        "Removes a dead server. An unknown server is an error.",
    )
    .with(&[("id", "the server's id"), ("address", "the server's address, instead of its id")])
    .completion(Completion::Status(500)),
    put(
        "/v1/operator/raft/transfer-leader",
        "/v1/operator/raft/transfer-leader",
        "Transfers leadership to another server. Fails if there is only one server.",
    )
    .with(&[("id", "the id of the new leader")])
    .completion(Completion::Status(500)),
    request("POST", "/v1/operator/raft/transfer-leader", "/v1/operator/raft/transfer-leader", "Transfers leadership, like `PUT`.")
        .completion(Completion::Status(500)),
    get(
        "/v1/operator/autopilot/configuration",
        "/v1/operator/autopilot/configuration",
        "Reads the settings of autopilot, which adds and removes servers.",
    ),
    put("/v1/operator/autopilot/configuration", "/v1/operator/autopilot/configuration", "Changes the settings of autopilot.")
        .with(&[("cas", "writes only if the settings have this `ModifyIndex`")])
        .body(r#"{"CleanupDeadServers":true,"LastContactThreshold":"200ms","ServerStabilizationTime":"10s"}"#),
    get("/v1/operator/autopilot/health", "/v1/operator/autopilot/health", "Reads each server's health. Returns 429 if any server is unhealthy."),
    get("/v1/operator/usage", "/v1/operator/usage", "Counts the nodes, services and instances.")
        .with(&[("global", "includes what the token may read in other datacenters")]),
    get("/v1/operator/autopilot/state", "/v1/operator/autopilot/state", "Reads more details than `autopilot/health`."),
    request("POST", "/v1/operator/keyring", "/v1/operator/keyring", "Installs a gossip encryption key on all members.")
        .with(RELAY)
        .body(r#"{"Key":"rCGm4ofv5VIzhZeiY9ZnE1jmBlOsHYFbYmkYPmfJcLs="}"#),
    get("/v1/operator/keyring", "/v1/operator/keyring", "Lists the gossip keys, and how many members have each.")
        .with(&[("local-only", "asks only this agent"), ("relay-factor", "0 to 5; ignored")]),
    put("/v1/operator/keyring", "/v1/operator/keyring", "Switches encryption to an installed gossip key.")
        .with(RELAY)
        .body(r#"{"Key":"WbL6oaTPom+7RG7Q/INbJWKy09OLar/Hf2SuOAdoQE4="}"#),
    request("DELETE", "/v1/operator/keyring", "/v1/operator/keyring", "Removes an unused gossip key.")
        .with(RELAY)
        .body(r#"{"Key":"rCGm4ofv5VIzhZeiY9ZnE1jmBlOsHYFbYmkYPmfJcLs="}"#),
];

/// Consul has none of these requests.
const NETWORKS: &[Request] = &[
    put(
        "/v1/internal/network/<name>",
        "/v1/internal/network/shop",
        "Creates an [overlay network](overlay-networks.md). The optional body can set `Subnet`, `IPv6Subnet`, \
         `EnableIPv6` and `Internal`, as with `docker network create`. Free subnets are chosen by default.",
    )
    .body(r#"{"Subnet":"10.5.0.0/16"}"#),
    get("/v1/internal/network/", "/v1/internal/network/", "Lists the networks with their subnets."),
    get(
        "/v1/internal/network/<name>",
        "/v1/internal/network/shop",
        "Reads a network. `Hosts` lists the hosts that use it, with each host's part of the subnet. An unknown name returns 404.",
    ),
    get(
        "/v1/internal/network-problems",
        "/v1/internal/network-problems",
        "Lists the network problems that hosts have detected on their own, each with a description (`Problem`) and a fix (`Cure`).",
    ),
    get(
        "/v1/internal/network-encryption",
        "/v1/internal/network-encryption",
        "Reports whether container traffic between hosts is encrypted.",
    ),
    put(
        "/v1/internal/network-check",
        "/v1/internal/network-check",
        "Runs `portolan network check`, which takes a few seconds if a connection is broken. Returns 400 if no host has \
         overlay networking.",
    )
    .completion(Completion::Status(400)),
    put(
        "/v1/internal/network-attach/<container>",
        "/v1/internal/network-attach/web",
        "Adds an interface to a running container on this host, like `portolan network attach`. Set one of `Network`, \
         `Bridge` or `Macvlan`. `Address` is optional, except with `Bridge`. With `Network`, you can set `Aliases`. With the other \
         two, you can set `Gateway`, `Mac` and `Interface`. Returns 403 unless you are root or can use this host's Docker \
         socket, and 404 for an unknown container.",
    )
    .body(r#"{"Network":"shop","Aliases":["front"]}"#)
    .completion(Completion::Status(404)),
    request(
        "DELETE",
        "/v1/internal/network/<name>",
        "/v1/internal/network/shop",
        "Removes a network. Returns 400 if the network is in use or doesn't exist.",
    ),
];

const RELAY: &[Parameter] = &[("relay-factor", "0 to 5; ignored")];
