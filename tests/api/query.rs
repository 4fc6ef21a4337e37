//! Tests of `/v1/query`: storing, executing and explaining prepared queries.

use crate::harness::Agent;

use super::table::Expected::{Empty, Is, Json, Like, Starts};
use super::table::{Row, delete, get, other, post, put, run_table, run_table_on};

/// Three instances of `web`: one passes, one warns, one is critical.
const INSTANCES: &[Row] = &[
    put(
        "a passing instance",
        "/v1/catalog/register",
        r#"{"Node":"a","Address":"10.0.0.1","NodeMeta":{"r":"1"},"Service":{"Service":"web","Port":80,
        "Tags":["Blue","v1"],"Meta":{"v":"1"}},
        "Checks":[{"CheckID":"c","Name":"c","Status":"passing","ServiceID":"web"}]}"#,
    )
    .returns(200, Json("true")),
    put(
        "a warning instance",
        "/v1/catalog/register",
        r#"{"Node":"b","Address":"10.0.0.2","Service":{"Service":"web","Port":80,"Tags":["v1"]},
        "Checks":[{"CheckID":"c2","Name":"c2","Status":"warning","ServiceID":"web"}]}"#,
    )
    .returns(200, Json("true")),
    put(
        "a critical instance",
        "/v1/catalog/register",
        r#"{"Node":"c","Address":"10.0.0.3","Service":{"Service":"web","Port":80,"Tags":["Blue"]},
        "Checks":[{"CheckID":"c3","Name":"c3","Status":"critical","ServiceID":"web"}]}"#,
    )
    .returns(200, Json("true")),
];

const STORED: &[Row] = &[
    get("no queries at first", "/v1/query").returns(200, Json("[]")).returns_headers(&[
        ("x-consul-index", "*"),
        ("x-consul-effective-consistency", "leader"),
        ("x-consul-knownleader", "true"),
    ]),
    post("a minimal query", "/v1/query", r#"{"Name":"q1","Service":{"Service":"web"}}"#)
        .returns(200, Json(r#"{"ID":"*"}"#))
        .saves(&[("q1", "/ID")]),
    get("the query is returned with defaults", "/v1/query/{q1}").returns(200, Json(
        r##"[{"ID":"{q1}","Name":"q1","Session":"","Token":"",
        "Template":{"Type":"","Regexp":"","RemoveEmptyTags":false},
        "Service":{"Service":"web","Failover":{"NearestN":0,"Datacenters":null},"OnlyPassing":false,
            "IgnoreCheckIDs":null,"Near":"","Tags":null,"NodeMeta":null,"ServiceMeta":null,
            "Connect":false},
        "DNS":{"TTL":""},"CreateIndex":"#","ModifyIndex":"#"}]"##,
    )).returns_headers(&[("x-consul-index", "*"), ("x-consul-effective-consistency", "leader")]),
    post("a query with all fields", "/v1/query",
        r#"{"name":"full","Token":"secret","Service":{"Service":"web","OnlyPassing":true,"Near":"a",
        "Failover":{"NearestN":2,"Datacenters":["dc9"]},"IgnoreCheckIDs":["x"],"Tags":["v1","!old"],
        "NodeMeta":{"r":"1"},"ServiceMeta":{"v":"1"},"Connect":false},"DNS":{"TTL":"10s"}}"#)
        .returns(200, Json(r#"{"ID":"*"}"#))
        .saves(&[("full", "/ID")]),
    get("all fields are stored", "/v1/query/{full}").returns(200, Like(
        r#"[{"Name":"full","Token":"secret","Service":{"Service":"web","OnlyPassing":true,"Near":"a",
        "Failover":{"NearestN":2,"Datacenters":["dc9"]},"IgnoreCheckIDs":["x"],"Tags":["v1","!old"],
        "NodeMeta":{"r":"1"},"ServiceMeta":{"v":"1"}},"DNS":{"TTL":"10s"}}]"#,
    )),
    get("both", "/v1/query").returns(200, Like("[{},{}]")),
    post("a query with empty lists", "/v1/query",
        r#"{"Name":"lists","Service":{"Service":"web","Tags":[],"NodeMeta":{},"Failover":{"Datacenters":[]}}}"#)
        .returns(200, Json(r#"{"ID":"*"}"#))
        .saves(&[("lists", "/ID")]),
    get("empty lists are distinct from null", "/v1/query/{lists}").returns(200, Like(
        r#"[{"Service":{"Tags":[],"NodeMeta":{},"ServiceMeta":null,"Failover":{"Datacenters":[]}}}]"#,
    )),
    put("changed", "/v1/query/{lists}", r#"{"ID":"other","Name":"lists2","Service":{"Service":"db"}}"#)
        .returns(200, Empty),
    get("an update keeps the id", "/v1/query/{lists}")
        .returns(200, Like(r#"[{"ID":"{lists}","Name":"lists2","Service":{"Service":"db"}}]"#)),
    delete("removed", "/v1/query/{lists}").returns(200, Empty),
    get("the query is deleted", "/v1/query/{lists}").returns(404, Is("Query not found")).returns_headers(&[("x-consul-index", "-")]),
    delete("delete the query again", "/v1/query/{lists}")
        .returns(500, Is("Cannot modify non-existent prepared query: '{lists}'")),
    put("update a deleted query", "/v1/query/{lists}", r#"{"Name":"x","Service":{"Service":"db"}}"#)
        .returns(500, Is("Cannot modify non-existent prepared query: '{lists}'")),
];

const REFUSED: &[Row] = &[
    post("one", "/v1/query", r#"{"Name":"q1","Service":{"Service":"web"}}"#)
        .returns(200, Json(r#"{"ID":"*"}"#))
        .saves(&[("q1", "/ID")]),
    post("nothing", "/v1/query", "{}")
        .returns(500, Is("Invalid prepared query: Must be bound to a session")),
    post("no service", "/v1/query", r#"{"Name":"x"}"#)
        .returns(500, Is("Invalid prepared query: Must provide a Service name to query")),
    post("an id chosen by the client", "/v1/query", r#"{"ID":"x","Name":"x","Service":{"Service":"web"}}"#)
        .returns(500, Is("ID must be empty when creating a new prepared query")),
    post("a name that is taken", "/v1/query", r#"{"Name":"Q1","Service":{"Service":"web"}}"#)
        .returns(500, Is("name 'Q1' aliases an existing query name")),
    post("a name that is an id", "/v1/query", r#"{"Name":"{q1}","Service":{"Service":"web"}}"#)
        .returns(500, Is("name '{q1}' aliases an existing query ID")),
    post("an unknown field", "/v1/query", r#"{"Name":"x","Bogus":1,"Service":{"Service":"web"}}"#)
        .returns(400, Is(r#"Request decode failed: json: unknown field "Bogus""#)),
    post("a field with an underscore, as definitions have", "/v1/query", r#"{"Name":"x","Service":{"Service":"web","only_passing":true}}"#)
        .returns(200, Json(r#"{"ID":"*"}"#))
        .consul_returns(400, Is(r#"Request decode failed: json: unknown field "only_passing""#)),
    post("fields that newer clients always send", "/v1/query",
        r#"{"Name":"newer","Service":{"Service":"web","Namespace":"","Failover":{"Targets":null}}}"#)
        .returns(200, Json(r#"{"ID":"*"}"#))
        .consul_returns(400, Is(r#"Request decode failed: json: unknown field "Namespace""#)),
    post("an unsupported failover field", "/v1/query",
        r#"{"Name":"z","Service":{"Service":"web","Failover":{"Targets":[{"Peer":"p"}]}}}"#)
        .returns(400, Is("Request decode failed: failover to peers and sameness groups is not supported"))
        .consul_returns(400, Is(r#"Request decode failed: json: unknown field "Targets""#)),
    post("a field of the wrong type", "/v1/query", r#"{"Name":"y","Service":{"Service":"web"},"DNS":{"TTL":10}}"#)
        .returns(400, Starts("Request decode failed: json: cannot unmarshal number into Go struct field")),
    post("no JSON", "/v1/query", "").returns(400, Is("Request decode failed: EOF")),
    post("a list", "/v1/query", "[]").returns(400, Is(
        "Request decode failed: json: cannot unmarshal array into Go value of type structs.PreparedQuery",
    )),
    post("an invalid TTL", "/v1/query", r#"{"Name":"y","Service":{"Service":"web"},"DNS":{"TTL":"bogus"}}"#)
        .returns(500, Is(r#"Invalid prepared query: Bad DNS TTL 'bogus': time: invalid duration "bogus""#)),
    post("a TTL below zero", "/v1/query", r#"{"Name":"y","Service":{"Service":"web"},"DNS":{"TTL":"-1s"}}"#)
        .returns(500, Is("Invalid prepared query: DNS TTL '-1000000000', must be >=0")),
    post("a negative NearestN", "/v1/query",
        r#"{"Name":"y","Service":{"Service":"web","Failover":{"NearestN":-1}}}"#)
        .returns(500, Is("Invalid prepared query: Bad NearestN '-1', must be >= 0")),
    post("metadata without a key", "/v1/query", r#"{"Name":"y","Service":{"Service":"web","NodeMeta":{"":"x"}}}"#)
        .returns(500, Is("Invalid prepared query: Couldn't load metadata pair ('', 'x'): Key cannot be blank")),
    post("a redacted token", "/v1/query", r#"{"Name":"y","Token":"<hidden>","Service":{"Service":"web"}}"#)
        .returns(500, Is("Invalid prepared query: Bad Token '<hidden>', it looks like a query definition \
            with a redacted token was submitted")),
    post("a session id that is not a UUID", "/v1/query", r#"{"Name":"y","Session":"nope","Service":{"Service":"web"}}"#)
        .returns(500, Is("invalid session: index error: UUID must be 36 characters")),
    post("an unknown session", "/v1/query",
        r#"{"Name":"y","Session":"11111111-1111-1111-1111-111111111111","Service":{"Service":"web"}}"#)
        .returns(500, Is(r#"invalid session "11111111-1111-1111-1111-111111111111""#)),
    get("an invalid id", "/v1/query/nope")
        .returns(500, Is("failed prepared query lookup: index error: UUID must be 36 characters"))
        .returns_headers(&[("x-consul-index", "1"), ("x-consul-knownleader", "false")]),
    get("an id with an invalid digit", "/v1/query/zzzzzzzz-1111-1111-1111-111111111111").returns(500, Is(
        "failed prepared query lookup: index error: Invalid UUID: encoding/hex: invalid byte: U+007A 'z'",
    )),
    get("no id at all", "/v1/query/")
        .returns(500, Is("failed prepared query lookup: index error: UUID must be 36 characters")),
    put("update with an invalid id", "/v1/query/nope", r#"{"Name":"y","Service":{"Service":"web"}}"#)
        .returns(500, Is("Prepared Query lookup failed: failed prepared query lookup: index error: \
            UUID must be 36 characters")),
    delete("delete with an invalid id", "/v1/query/nope")
        .returns(500, Starts("Prepared Query lookup failed: ")),
    put("update with an empty body", "/v1/query/{q1}", "")
        .returns(500, Is("Invalid prepared query: Must be bound to a session")),
    get("another data center", "/v1/query?dc=zz").returns(500, Is("No path to datacenter"))
        .returns_headers(&[("x-consul-index", "1")]),
    get("execute in another data center", "/v1/query/q1/execute?dc=zz")
        .returns(500, Is("No path to datacenter")).returns_headers(&[("x-consul-index", "1")]),
    post("create in another data center", "/v1/query?dc=zz", r#"{"Name":"y","Service":{"Service":"web"}}"#)
        .returns(500, Is("No path to datacenter")).returns_headers(&[("x-consul-index", "-")]),
    get("stale and consistent", "/v1/query/q1/execute?stale&consistent")
        .returns(400, Is("Cannot specify ?stale with ?consistent, conflicting semantics.")),
    put("another method", "/v1/query", "{}")
        .returns(405, Is("method PUT not allowed")).returns_headers(&[("allow", "OPTIONS,GET,POST")]),
    put("PUT on execute", "/v1/query/q1/execute", "{}")
        .returns(405, Is("method PUT not allowed")).returns_headers(&[("allow", "GET")]),
    delete("DELETE on explain", "/v1/query/q1/explain")
        .returns(405, Is("method DELETE not allowed")).returns_headers(&[("allow", "GET")]),
    other("the allowed methods", "OPTIONS", "/v1/query/q1")
        .returns(200, Json("{}")).returns_headers(&[("allow", "OPTIONS,GET,PUT,DELETE")]),
    other("the allowed methods of execute", "OPTIONS", "/v1/query/q1/execute")
        .returns(200, Json("{}")).returns_headers(&[("allow", "OPTIONS,GET")]),
    other("the allowed methods of the list", "OPTIONS", "/v1/query")
        .returns(200, Empty).returns_headers(&[("allow", "OPTIONS,GET,POST")]),
];

/// Executing queries: the fields of the result, and the selection of instances.
const RUN: &[Row] = &[
    post("one", "/v1/query", r#"{"Name":"one","Service":{"Service":"web","OnlyPassing":true},"DNS":{"TTL":"5s"}}"#)
        .returns(200, Json(r#"{"ID":"*"}"#))
        .saves(&[("one", "/ID")]),
    get("runs by name", "/v1/query/one/execute").returns(200, Json(
        r##"{"Service":"web","Nodes":[{
            "Node":{"ID":"","Node":"a","Address":"10.0.0.1","Datacenter":"dc1","TaggedAddresses":null,
                "Meta":{"r":"1"},"CreateIndex":"#","ModifyIndex":"#"},
            "Service":{"ID":"web","Service":"web","Tags":["Blue","v1"],"Address":"","Meta":{"v":"1"},
                "Port":80,"Weights":{"Passing":1,"Warning":1},"EnableTagOverride":false,
                "Proxy":"*","Connect":{},"CreateIndex":"#","ModifyIndex":"#"},
            "Checks":[{"Node":"a","CheckID":"c","Name":"c","Status":"passing","Notes":"","Output":"",
                "ServiceID":"web","ServiceName":"web","ServiceTags":["Blue","v1"],"Type":"",
                "Interval?":"*","Timeout?":"*","ExposedPort?":"*","Definition":{},
                "CreateIndex":"#","ModifyIndex":"#"}]}],
        "DNS":{"TTL":"5s"},"Datacenter":"dc1","Failovers":0,"Index":0,"LastContact":0,
        "KnownLeader":true,"ConsistencyLevel":"leader"}"##,
    )).returns_headers(&[
        ("x-consul-index", "1"),
        ("x-consul-effective-consistency", "leader"),
        ("x-consul-knownleader", "true"),
        ("x-cache", "-"),
    ]),
    get("runs by its name in any case", "/v1/query/ONE/execute").returns(200, Like(r#"{"Nodes":[{}]}"#)),
    get("runs by id", "/v1/query/{one}/execute").returns(200, Like(r#"{"Service":"web","Nodes":[{}]}"#)),
    get("never blocks", "/v1/query/one/execute?index=100000&wait=60s")
        .returns(200, Like(r#"{"Nodes":[{}]}"#)).returns_headers(&[("x-consul-index", "1")]),
    get("stale", "/v1/query/one/execute?stale")
        .returns(200, Like(r#"{"ConsistencyLevel":"stale"}"#))
        .returns_headers(&[("x-consul-effective-consistency", "stale")]),
    get("consistent", "/v1/query/one/execute?consistent")
        .returns(200, Like(r#"{"ConsistencyLevel":"consistent"}"#)),
    get("a cached execution is a miss", "/v1/query/one/execute?cached")
        .returns(200, Like(r#"{"Nodes":[{}]}"#)).returns_headers(&[("x-cache", "MISS")]),
    get("connect=true finds no instances", "/v1/query/one/execute?connect=true")
        .returns(200, Like(r#"{"Service":"web","Nodes":[]}"#)),
    get("an invalid boolean", "/v1/query/one/execute?connect=zz").returns(500, Is(
        r#"Error parsing 'connect' value: strconv.ParseBool: parsing "zz": invalid syntax"#,
    )),
    get("an invalid limit", "/v1/query/one/execute?limit=x")
        .returns(500, Is(r#"Bad limit: strconv.Atoi: parsing "x": invalid syntax"#))
        .returns_headers(&[("x-consul-index", "-")]),
    get("nobody", "/v1/query/nobody/execute").returns(404, Is("Query not found")).returns_headers(&[("x-consul-index", "-")]),
    get("explain an unknown query", "/v1/query/nobody/explain").returns(404, Is("Query not found")),
    get("explained", "/v1/query/one/explain").returns(200, Json(
        r##"{"Query":{"ID":"{one}","Name":"one","Session":"","Token":"",
            "Template":{"Type":"","Regexp":"","RemoveEmptyTags":false},
            "Service":{"Service":"web","Failover":{"NearestN":0,"Datacenters":null},"OnlyPassing":true,
                "IgnoreCheckIDs":null,"Near":"","Tags":null,"NodeMeta":null,"ServiceMeta":null,
                "Connect":false},
            "DNS":{"TTL":"5s"},"CreateIndex":"#","ModifyIndex":"#"},
        "Index":0,"LastContact":0,"KnownLeader":true,"ConsistencyLevel":"leader"}"##,
    )).returns_headers(&[("x-consul-index", "1")]),
    post("a query that accepts warnings", "/v1/query", r#"{"Name":"fit","Service":{"Service":"web"}}"#)
        .returns(200, Json(r#"{"ID":"*"}"#)),
    get("passing and warning instances are returned", "/v1/query/fit/execute").returns(200, Like(r#"{"Nodes":[{},{}]}"#)),
    get("limit=1", "/v1/query/fit/execute?limit=1").returns(200, Like(r#"{"Nodes":[{}]}"#)),
    get("a negative limit returns all", "/v1/query/fit/execute?limit=-1").returns(200, Like(r#"{"Nodes":[{},{}]}"#)),
    get("the node itself is nearest", "/v1/query/fit/execute?near=b&limit=1")
        .returns(200, Like(r#"{"Nodes":[{"Node":{"Node":"b"}}]}"#)),
    get("near an unknown node", "/v1/query/fit/execute?near=zz").returns(200, Like(r#"{"Nodes":[{},{}]}"#)),
    get("near this agent", "/v1/query/fit/execute?near=_agent").returns(200, Like(r#"{"Nodes":[{},{}]}"#)),
    get("near a client that is not a node", "/v1/query/fit/execute?near=_ip").returns(200, Like(r#"{"Nodes":[{},{}]}"#)),
    get("near a client behind a proxy", "/v1/query/fit/execute?near=_ip&limit=1")
        .with_headers(&[("x-forwarded-for", "10.0.0.2, 127.0.0.1")])
        .returns(200, Like(r#"{"Nodes":[{"Node":{"Node":"b"}}]}"#)),
    post("a query by tags", "/v1/query", r#"{"Name":"tags","Service":{"Service":"web","Tags":["V1","!blue"]}}"#)
        .returns(200, Json(r#"{"ID":"*"}"#)),
    get("one instance has the tags", "/v1/query/tags/execute").returns(200, Like(r#"{"Nodes":[{"Node":{"Node":"b"}}]}"#)),
    post("a query by metadata", "/v1/query",
        r#"{"Name":"meta","Service":{"Service":"web","NodeMeta":{"r":"1"},"ServiceMeta":{"v":"1"}}}"#)
        .returns(200, Json(r#"{"ID":"*"}"#)),
    get("one instance has the metadata", "/v1/query/meta/execute").returns(200, Like(r#"{"Nodes":[{"Node":{"Node":"a"}}]}"#)),
    post("a query that ignores a check", "/v1/query",
        r#"{"Name":"blind","Service":{"Service":"web","IgnoreCheckIDs":["c3"],"Tags":["Blue"]}}"#)
        .returns(200, Json(r#"{"ID":"*"}"#)),
    get("all instances with the tag", "/v1/query/blind/execute").returns(200, Like(r#"{"Nodes":[{},{}]}"#)),
    post("a query with failover and no instances", "/v1/query",
        r#"{"Name":"far","Service":{"Service":"none","Failover":{"NearestN":3,"Datacenters":["dc9"]}}}"#)
        .returns(200, Json(r#"{"ID":"*"}"#)),
    get("no other data center is known", "/v1/query/far/execute").returns(200, Json(
        r#"{"Service":"none","Nodes":[],"DNS":{"TTL":""},"Datacenter":"dc1","Failovers":0,"Index":0,
        "LastContact":0,"KnownLeader":true,"ConsistencyLevel":"leader"}"#,
    )),
];

const TEMPLATES: &[Row] = &[
    post("a template for a prefix", "/v1/query",
        r#"{"Name":"geo-","Template":{"Type":"name_prefix_match","Regexp":"^geo-(.*?)-([^\\-]+)$",
        "RemoveEmptyTags":true},"Service":{"Service":"${match(1)}","Tags":["${match(2)}","${match(9)}"],
        "Near":"${name.suffix}","NodeMeta":{"k":"${agent.segment}|${name.prefix}"}}}"#)
        .returns(200, Json(r#"{"ID":"*"}"#))
        .saves(&[("geo", "/ID")]),
    get("the template is returned unrendered", "/v1/query/{geo}").returns(200, Like(
        r#"[{"Name":"geo-","Template":{"Type":"name_prefix_match","RemoveEmptyTags":true},
        "Service":{"Service":"${match(1)}","Tags":["${match(2)}","${match(9)}"]}}]"#,
    )),
    get("the rendered template", "/v1/query/geo-db-main/explain").returns(200, Like(
        r#"{"Query":{"ID":"{geo}","Name":"geo-","Service":{"Service":"db","Tags":["main"],
        "Near":"db-main","NodeMeta":{"k":"|geo-"}}}}"#,
    )),
    get("without a match", "/v1/query/geo-db/explain")
        .returns(200, Like(r#"{"Query":{"Service":{"Service":"","Tags":[]}}}"#)),
    get("a template cannot be executed by id", "/v1/query/{geo}/execute")
        .returns(500, Is("prepared query templates can only be resolved up by name, not by ID"))
        .returns_headers(&[("x-consul-index", "1"), ("x-consul-knownleader", "false")]),
    post("a longer prefix", "/v1/query",
        r#"{"Name":"geo-db","Template":{"Type":"name_prefix_match"},"Service":{"Service":"x${name.suffix}"}}"#)
        .returns(200, Json(r#"{"ID":"*"}"#)),
    get("the longer prefix wins", "/v1/query/geo-db-main/explain")
        .returns(200, Like(r#"{"Query":{"Service":{"Service":"x-main"}}}"#)),
    get("the prefix ignores case, but is stripped only if the case matches", "/v1/query/GEO-DB-main/explain")
        .returns(200, Like(r#"{"Query":{"Service":{"Service":"xGEO-DB-main"}}}"#)),
    post("an exact name", "/v1/query", r#"{"Name":"geo-db-main","Service":{"Service":"exact"}}"#)
        .returns(200, Json(r#"{"ID":"*"}"#)),
    get("the exact name wins over both prefixes", "/v1/query/geo-db-main/explain")
        .returns(200, Like(r#"{"Query":{"Service":{"Service":"exact"}}}"#)),
    get("no template matches", "/v1/query/web/explain").returns(404, Is("Query not found")),
    post("a catch-all template", "/v1/query",
        r#"{"Template":{"Type":"name_prefix_match"},"Service":{"Service":"${name.full}"}}"#)
        .returns(200, Json(r#"{"ID":"*"}"#)),
    post("a second catch-all template", "/v1/query",
        r#"{"Template":{"Type":"name_prefix_match"},"Service":{"Service":"${name.full}"}}"#)
        .returns(500, Is("a query template with an empty name already exists")),
    get("the catch-all template matches any name", "/v1/query/web/execute?limit=1")
        .returns(200, Like(r#"{"Service":"web","Nodes":[{}]}"#)),
    post("an unknown template type", "/v1/query",
        r#"{"Name":"t","Template":{"Type":"bogus"},"Service":{"Service":"web"}}"#)
        .returns(500, Is("failed compiling template: Bad Template.Type 'bogus'")),
    post("a broken expression", "/v1/query",
        r#"{"Name":"t","Template":{"Type":"name_prefix_match","Regexp":"(("},"Service":{"Service":"web"}}"#)
        .returns(500, Starts("failed compiling template: Bad Regexp: error parsing regexp: ")),
    post("an unknown variable", "/v1/query",
        r#"{"Name":"t","Template":{"Type":"name_prefix_match"},"Service":{"Service":"${nope}"}}"#)
        .returns(500, Is("failed compiling template: Bad evaluation for '${nope}' in Service.Service: \
            1:3: unknown variable accessed: nope")),
    post("an unknown variable in a list", "/v1/query",
        r#"{"Name":"t","Template":{"Type":"name_prefix_match"},"Service":{"Service":"x","Tags":["a","${nope}"]}}"#)
        .returns(500, Is("failed compiling template: Bad evaluation for '${nope}' in Service.Tags[1]: \
            1:3: unknown variable accessed: nope")),
    post("an unknown variable in a map", "/v1/query",
        r#"{"Name":"t","Template":{"Type":"name_prefix_match"},"Service":{"Service":"x","NodeMeta":{"k":"a${nope}"}}}"#)
        .returns(500, Is("failed compiling template: Bad evaluation for 'a${nope}' in Service.NodeMeta[k]: \
            1:4: unknown variable accessed: nope")),
    post("an unknown function among the data centers", "/v1/query",
        r#"{"Name":"t","Template":{"Type":"name_prefix_match"},
        "Service":{"Service":"x","Failover":{"Datacenters":["${nope()}"]}}}"#)
        .returns(500, Is("failed compiling template: Bad evaluation for '${nope()}' in \
            Service.Failover.Datacenters[0]: 1:3: unknown function called: nope")),
    post("an open bracket", "/v1/query",
        r#"{"Name":"t","Template":{"Type":"name_prefix_match"},"Service":{"Service":"${name.full"}}"#)
        .returns(500, Is("failed compiling template: Bad format '${name.full' in Service.Service: \
            parse error: syntax error")),
    post("arithmetic is not supported", "/v1/query",
        r#"{"Name":"t","Template":{"Type":"name_prefix_match"},"Service":{"Service":"${match(1+1)}"}}"#)
        .returns(500, Starts("failed compiling template: Bad format "))
        .consul_returns(200, Json(r#"{"ID":"*"}"#)),
    post("template fields without a type are not validated", "/v1/query",
        r#"{"Name":"r","Template":{"Regexp":"(("},"Service":{"Service":"${name.full"}}"#)
        .returns(200, Json(r#"{"ID":"*"}"#)),
    get("template fields without a type are not rendered", "/v1/query/r/explain").returns(200, Like(
        r#"{"Query":{"Template":{"Type":"","Regexp":"(("},"Service":{"Service":"${name.full"}}}"#,
    )),
];

const SESSIONS: &[Row] = &[
    put("a session", "/v1/session/create", r#"{"NodeChecks":[]}"#)
        .returns(200, Json(r#"{"ID":"*"}"#))
        .saves(&[("s", "/ID")]),
    post(
        "a query with a session and no name",
        "/v1/query",
        r#"{"Session":"{s}","Service":{"Service":"web"}}"#,
    )
    .returns(200, Json(r#"{"ID":"*"}"#))
    .saves(&[("bound", "/ID")]),
    post(
        "a query with a session and a name",
        "/v1/query",
        r#"{"Name":"named","Session":"{s}","Service":{"Service":"web"}}"#,
    )
    .returns(200, Json(r#"{"ID":"*"}"#)),
    post("free", "/v1/query", r#"{"Name":"free","Service":{"Service":"web"}}"#)
        .returns(200, Json(r#"{"ID":"*"}"#)),
    get("the session is shown", "/v1/query/{bound}")
        .returns(200, Like(r#"[{"Name":"","Session":"{s}"}]"#)),
    put("the session ends", "/v1/session/destroy/{s}", "").returns(200, Json("true")),
    get("only the query without a session is left", "/v1/query")
        .returns(200, Like(r#"[{"Name":"free"}]"#)),
    get("the unnamed query is deleted", "/v1/query/{bound}").returns(404, Is("Query not found")),
    get("the named query is deleted", "/v1/query/named/execute")
        .returns(404, Is("Query not found")),
];

#[tokio::test]
async fn queries_are_stored() {
    run_table(STORED).await;
}

#[tokio::test]
async fn bad_queries_are_refused() {
    run_table(REFUSED).await;
}

#[tokio::test]
async fn queries_run() {
    let agent = Agent::dev().await;
    run_table_on(&agent, INSTANCES).await;
    run_table_on(&agent, RUN).await;
}

#[tokio::test]
async fn templates_are_rendered() {
    let agent = Agent::dev().await;
    run_table_on(&agent, INSTANCES).await;
    run_table_on(&agent, TEMPLATES).await;
}

#[tokio::test]
async fn queries_end_with_their_session() {
    run_table(SESSIONS).await;
}

/// A new query wakes a blocking read of the list.
#[tokio::test]
async fn the_list_supports_blocking_reads() {
    let agent = Agent::dev().await;
    let http = agent.http();
    let index = http
        .get("/v1/query")
        .await
        .header("x-consul-index")
        .expect("the response has an index")
        .to_owned();
    let path = format!("/v1/query?index={index}&wait=60s");
    let body = r#"{"Name":"new","Service":{"Service":"web"}}"#;
    let (woken, created) = tokio::join!(http.get(&path), http.send("POST", "/v1/query", &[], body));
    assert_eq!(created.expect("a reply").status, 200);
    let woken = woken.json();
    assert_eq!(woken[0]["Name"], "new");
}
