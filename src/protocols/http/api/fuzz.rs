//! Fuzz targets of the HTTP API, one for each parser of untrusted input: paths and queries, bodies,
//! numbers, MessagePack, snapshots and filters.

use std::time::Duration;

use axum::http::header::{ACCEPT_ENCODING, CACHE_CONTROL};
use axum::http::{HeaderMap, HeaderValue};
use base::fuzz::{Input, Target, pieces};
use base::limits::{COMMAND_BYTES_MAX, VALUE_BYTES_MAX, WAIT_DEFAULT, WAIT_MAX};
use base::model::{
    Autopilot, Backup, Command, Event, Index, KvEntry, KvOp, KvVerb, Node, PreparedId,
    PreparedQuery, SessionId, Template,
};
use base::{codec, go_format};
use bytes::Bytes;
use serde::Serialize;
use serde_json::{Value, json};
use snapshot::consul::msgpack;
use snapshot::consul::msgpack::PackedExt as _;
use snapshot::testing::{self, state_of, unpacked, valid};
use uuid::Uuid;

use super::head::path;
use super::params::{self, Params, ReadDefaults, Selection};
use super::wire::{AgentServiceJson, CheckJson, KvListJson, NodeCoordinateJson, NodeJson};
use super::wire::{EventJson, PreparedJson, SessionJson};
use super::{
    autopilot, catalog, coordinate, filter, json as go, keyring, prepared_definition, response,
    routes, session, txn,
};

/// All targets of this module.
pub const TARGETS: &[Target] = &[
    Target {
        name: "http-head",
        about: "path, query, headers: cleaning twice is like cleaning once, escaping loses nothing",
        memory: 4 * 1024 * 1024,
        run: head,
        seeds: head_seeds,
    },
    Target {
        name: "http-body",
        about: "request bodies: their commands are within the size limit and survive encoding",
        memory: 64 * 1024 * 1024,
        run: body,
        seeds: body_seeds,
    },
    Target {
        name: "http-number",
        about: "numbers and durations in Go's format: printing and parsing return the same value",
        memory: 1024 * 1024,
        run: numbers,
        seeds: number_seeds,
    },
    Target {
        name: "http-msgpack",
        about: "MessagePack: decoding stays within the input and within bounded memory",
        memory: 8 * 1024 * 1024,
        run: packed,
        seeds: packed_seeds,
    },
    Target {
        name: "http-archive",
        about: "snapshots of Portolan and Consul: restored data can be saved and shown as JSON",
        memory: 256 * 1024 * 1024,
        run: restored,
        seeds: archive_seeds,
    },
    filter::fuzz::TARGET,
    http_server::fuzz::TARGET,
];

fn head(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let text = |piece: &[u8]| String::from_utf8_lossy(piece).into_owned();
    let (raw, query) = (text(input.piece()), text(input.piece()));
    let mut headers = HeaderMap::new();
    for name in [CACHE_CONTROL, ACCEPT_ENCODING] {
        if let Ok(value) = HeaderValue::from_bytes(input.piece()) {
            headers.insert(name, value);
        }
    }
    response::gzip::accepts_gzip(&headers);
    for any in [false, true] {
        let Some(path) = path::decode(&raw, any) else { continue };
        let written = path::location(&raw, None);
        assert_eq!(
            path::decode(&written, any).as_ref(),
            Some(&path),
            "an escaped path decodes to the same path"
        );
        if let Some(clean) = path::cleaned(&raw) {
            assert!(clean.starts_with('/') && clean.len() <= raw.len() + 1, "{raw:?} is cleaned");
            assert_eq!(path::cleaned(&clean), None, "a cleaned path stays the same");
            drop(path::renamed(&raw, &clean));
        } else if let routes::Found::Path(route) = routes::find(&path) {
            assert!(path.starts_with(route), "the path begins with the route");
        }
    }
    let Some(params) = Params::parse(Some(&query)) else { return };
    drop(Selection::with_health(&params));
    drop(params.conflict(&["stale", "consistent"]));
    let defaults =
        ReadDefaults { discovery_max_stale: None, wait: WAIT_DEFAULT, wait_max: WAIT_MAX };
    if let Ok(plan) = params::read_plan(&params, &headers, &defaults) {
        let wait = plan.options.wait;
        assert!(wait.is_none_or(|wait| wait <= WAIT_MAX), "waits are limited");
        assert!(plan.options.after.is_none_or(|after| after > Index(0)), "0 is not an index");
    }
}

fn head_seeds() -> Vec<Vec<u8>> {
    let heads = [
        ("/v1/kv/a/b%20c", "cas=7&flags=42", "", ""),
        ("/v1/kv/%ff", "recurse&keys&separator=%2F", "", ""),
        ("/v1//catalog/./x/../services/", "node-meta=rack:r1&tag=v1", "", "gzip;q=0"),
        ("/v1/health/service/web", "index=41&wait=60s&passing&near=_agent", "max-age=30", "*"),
        ("/v1/health/service/w%C3%A9b", "stale&max_stale=1m30s&cached", "must-revalidate", "gzip"),
        ("v1/agent/self", "stale;consistent", "stale-if-error=5, no-cache", "gzip, br;q=0.5"),
        ("/v1/query/%7bx%7d/execute", "limit=3&dc=dc2&pretty", "max-age=x", ""),
        ("/../", "%zz", "", ""),
    ];
    heads.iter().map(|(path, query, cache, gzip)| pieces(&[path, query, cache, gzip])).collect()
}

/// The id of every session and query in these targets.
const ID: Uuid = Uuid::from_u128(7);

/// Functions that decode a body and check the result. The first byte of the input selects the
/// function.
const BODIES: &[fn(&Value)] = &[
    |value| {
        if let Ok((service, checks)) = definitions::service(value) {
            survives_encoding(&service);
            can_be_shown(&AgentServiceJson::of(&service, ""));
            for spec in &checks {
                can_be_shown(&CheckJson::of(&spec.check));
            }
        }
    },
    |value| {
        if let Ok(spec) = definitions::check(value) {
            survives_encoding(&spec.check);
            can_be_shown(&CheckJson::of(&spec.check));
        }
    },
    |value| {
        if let Ok((registration, _)) = catalog::registration(value, "dc1") {
            can_be_proposed(&Command::Register(Box::new(registration)));
        }
    },
    |value| {
        if let Ok((removal, _)) = catalog::deregistration(value) {
            can_be_proposed(&Command::Deregister(removal));
        }
    },
    |value| {
        if let Ok(found) = txn::operations(value, VALUE_BYTES_MAX, "dc1") {
            can_be_proposed(&Command::Txn(found.ops));
        }
    },
    |value| {
        let agent = session::AgentSettings { node: "n1", ttl_min: Duration::from_secs(10) };
        if let Ok(spec) = session::spec(value, SessionId(ID), agent) {
            can_be_proposed(&Command::SessionCreate(spec));
        }
    },
    |value| {
        if let Ok(query) = prepared_definition::new(value, PreparedId(ID)) {
            prepared(query);
        }
    },
    |value| {
        if let Ok(query) = prepared_definition::changed(value, PreparedId(ID)) {
            prepared(query);
        }
    },
    |value| {
        if let Ok(settings) = autopilot::settings(value) {
            can_be_proposed(&Command::Autopilot { settings: Box::new(settings), index: None });
        }
    },
    |value| drop(keyring::key(value)),
    |value| {
        if let Ok((update, _)) = coordinate::decode_update(value) {
            can_be_shown(&NodeCoordinateJson::of(&update));
            can_be_proposed(&Command::CoordinateUpdate(vec![update]));
        }
    },
];

fn body(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let kind = usize::from(input.byte()) % (BODIES.len() + 1);
    let bytes = input.rest();
    let Some(read) = BODIES.get(kind) else { return raw(bytes) };
    let Ok(value) = go::parse(bytes) else { return };
    can_be_shown(&value);
    read(&value);
}

/// Checks a body that the API uses without decoding it: the value of a key, or the payload of an
/// event.
fn raw(bytes: &[u8]) {
    let value = Bytes::copy_from_slice(bytes);
    let verb = KvVerb::Set { value: value.clone(), flags: 0 };
    can_be_proposed(&Command::Kv(KvOp { key: "a".to_owned(), verb }));
    let event = Event { name: "e".to_owned(), payload: value, ..Event::default() };
    can_be_shown(&EventJson::of(&event));
    assert!(
        !event.fits() || bytes.len() < base::limits::EVENT_BYTES_MAX,
        "the payload of a valid event is below the size limit"
    );
}

fn prepared(query: PreparedQuery) {
    can_be_shown(&PreparedJson::of(&query));
    can_be_proposed(&Command::PreparedCreate(Box::new(query.clone())));
    if query.is_template() {
        drop(Template::new(query.into()));
    }
}

/// Checks that a command from a request body is within the size limit of a log entry.
fn can_be_proposed(command: &Command) {
    assert!(
        codec::encode(command).len() <= COMMAND_BYTES_MAX,
        "commands are within the size limit"
    );
    survives_encoding(command);
}

fn survives_encoding<T: Serialize + serde::de::DeserializeOwned + PartialEq>(value: &T) {
    let again: T = codec::decode(&codec::encode(value)).expect("encoded values can be decoded");
    assert!(again == *value, "decoding returns the encoded value");
}

/// Checks that a value can be written as JSON.
fn can_be_shown<T: Serialize>(value: &T) {
    go::parse(&go::bytes(value, true)).expect("answers are valid JSON");
}

fn body_seeds() -> Vec<Vec<u8>> {
    let bodies = [
        (
            0,
            r#"{"ID":"w1","Name":"web","Tags":["a"],"Address":"10.0.0.1","Port":80,
            "TaggedAddresses":{"lan":{"Address":"x","Port":1}},"Meta":{"k":"v"},
            "Weights":{"Passing":3,"Warning":1},"EnableTagOverride":true,
            "Checks":[{"TCP":"x:1","Interval":"10s","DeregisterCriticalServiceAfter":"1h"}]}"#,
        ),
        (0, r#"{"Name":"w","Kind":"connect-proxy","Proxy":{"DestinationServiceName":"db"}}"#),
        (0, r#"{"name":"w","port":1,"connect":{"native":true},"check":{"ttl":"5s"}}"#),
        (1, r#"{"Name":"c","HTTP":"http://x","Interval":"10s","Header":{"A":["b"]},"Timeout":1}"#),
        (
            1,
            r#"{"ID":"c","Name":"c","Args":["a"],"DockerContainerID":"d","Shell":"s","Interval":"1m"}"#,
        ),
        (1, r#"{"Name":"c","GRPC":"x:1/s","GRPCUseTLS":true,"Interval":"1h","Status":"passing"}"#),
        (1, r#"{"Name":"a","AliasService":"web","ServiceID":"s"}"#),
        (
            2,
            r#"{"Node":"n","Address":"1.2.3.4","Service":{"Service":"w","Weights":{"Passing":2}},
            "Checks":[{"Name":"c","Status":"warning","Definition":{"Interval":"10s"}}]}"#,
        ),
        (2, r#"{"ID":"40e4a748-2192-161a-0510-9bf59fe950b5","Node":"n","SkipNodeUpdate":true}"#),
        (3, r#"{"Node":"n","ServiceID":"s","CheckID":"","Datacenter":"dc1"}"#),
        (
            4,
            r#"[{"KV":{"Verb":"cas","Key":"a","Value":"eA==","Index":7,"Flags":1}},
            {"KV":{"Verb":"lock","Key":"b","Session":"00000000-0000-0000-0000-000000000007"}}]"#,
        ),
        (
            4,
            r#"[{"Node":{"Verb":"set","Node":{"Node":"n","Address":"x"}}},
            {"Service":{"Verb":"delete","Node":"n","Service":{"ID":"s"}}},
            {"Check":{"Verb":"cas","Check":{"Node":"n","CheckID":"c","ModifyIndex":3}}}]"#,
        ),
        (5, r#"{"LockDelay":"15s","Name":"s","TTL":"30s","Behavior":"delete","Checks":["c"]}"#),
        (5, r#"{"LockDelay":1.5e3,"ServiceChecks":[{"ID":"c"}],"NodeChecks":[]}"#),
        (
            6,
            r#"{"Name":"q","Service":{"Service":"w","Tags":["a","!b"],"Near":"_agent",
            "Failover":{"NearestN":3,"Datacenters":["dc2"]}},"DNS":{"TTL":"10s"}}"#,
        ),
        (
            7,
            r#"{"Name":"geo","Template":{"Type":"name_prefix_match","Regexp":"^geo-(.*)$",
            "RemoveEmptyTags":true},"Service":{"Service":"${match(1)}"}}"#,
        ),
        (8, r#"{"CleanupDeadServers":false,"LastContactThreshold":"1s","MinQuorum":3}"#),
        (9, r#"{"Key":"pUqJrVyVRj5jsiYEkM/tFQ==","RelayFactor":1}"#),
        (10, r#"{"Node":"n","Coord":{"Vec":[0,1,-1,1e300,0,0,0,0.5],"Error":1.5,"Height":1e-5}}"#),
        (11, "a value that is not decoded"),
    ];
    bodies.iter().map(|(kind, body)| [&[*kind], body.as_bytes()].concat()).collect()
}

/// Maximum duration in Go, in milliseconds.
const MILLIS_MAX: u64 = i64::MAX.unsigned_abs() / 1_000_000;

fn numbers(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    if let Ok(nanos) = go_format::parse_duration_nanos(text) {
        let millis = go_format::millis(nanos).min(MILLIS_MAX);
        let again = go_format::parse_duration_nanos(&go_format::format_duration(millis));
        assert_eq!(
            again.map(go_format::millis),
            Ok(millis),
            "printing {text:?} and parsing it again changes nothing"
        );
    }
    if let Ok(whole) = go_format::parse_integer(text) {
        assert_eq!(
            go_format::parse_integer(&whole.to_string()),
            Ok(whole),
            "printing {text:?} and parsing it again changes nothing"
        );
    }
    if let Ok(unsigned) = go_format::parse_unsigned(text)
        && !text.starts_with('0')
    {
        assert_eq!(
            go_format::parse_integer(text).ok(),
            i64::try_from(unsigned).ok(),
            "both parsers return the same number"
        );
    }
    let quoted = go_format::quoted(text);
    assert!(quoted.len() >= text.len() + 2 && quoted.chars().all(|sign| sign != '\n'), "{quoted}");
}

fn number_seeds() -> Vec<Vec<u8>> {
    let texts = [
        "1h2m3.5s",
        "-1.5s",
        ".5ms",
        "0",
        "9223372036854775807ns",
        "2562047h47m16.854775807s",
        "0x1f",
        "0b101",
        "0_120",
        "-9223372036854775808",
        "18446744073709551615",
        "007",
        "1_000",
        "a\"b\\\n\u{1}\u{7f}\u{2028}",
    ];
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}

fn packed(bytes: &[u8]) {
    let mut rest = bytes;
    while let Ok(value) = msgpack::read(&mut rest) {
        assert!(rest.len() < bytes.len(), "a value has at least one byte");
        let text = value.to_json().to_string();
        assert!(
            text.len() <= 330 * (bytes.len() + 1),
            "the JSON is not much longer than the input"
        );
        if rest.is_empty() {
            return;
        }
    }
}

fn packed_seeds() -> Vec<Vec<u8>> {
    vec![
        b"\x81\xa9LastIndex\x27".to_vec(),
        b"\x83\xa1a\xc0\xa1b\xc3\xa1c\x93\x01\xff\xcb\x7f\xe0\0\0\0\0\0\0".to_vec(),
        b"\xdd\xff\xff\xff\xff\x01".to_vec(),
        b"\xdf\xff\xff\xff\xff\x01".to_vec(),
        b"\xc6\xff\xff\xff\xff\x01".to_vec(),
        b"\xc9\xff\xff\xff\xff\x01".to_vec(),
        vec![0x91; 70],
        b"\xd6\x01abcd\xc7\x02\x05ab\xd3\x80\0\0\0\0\0\0\0".to_vec(),
    ]
}

fn restored(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let whole = input.byte() & 1 == 0;
    let bytes = input.rest();
    let archive = if whole { bytes.to_vec() } else { valid(bytes) };
    let Ok((backup, left_out)) = unpacked(&archive) else { return };
    assert!(
        left_out.is_empty() != left_out.to_string().contains(' '),
        "the text lists records only if some were left out"
    );
    let again = unpacked(&testing::packed(&backup));
    assert!(again.is_ok_and(|(again, _)| again == backup), "a restored backup can be saved again");
    backup.sessions.iter().for_each(|it| can_be_shown(&SessionJson::of(it)));
    backup.nodes.iter().for_each(|it| can_be_shown(&NodeJson::of(it)));
    backup.services.iter().for_each(|it| can_be_shown(&AgentServiceJson::of(it, "")));
    backup.checks.iter().for_each(|it| can_be_shown(&CheckJson::of(it)));
    backup.coordinates.iter().for_each(|it| can_be_shown(&NodeCoordinateJson::of(it)));
    backup.kv.iter().for_each(|it| can_be_shown(&KvListJson(&[it.clone().into()])));
    backup.prepared.into_iter().for_each(prepared);
}

fn archive_seeds() -> Vec<Vec<u8>> {
    let key = KvEntry {
        key: "a".into(),
        value: Bytes::from_static(b"value"),
        flags: 1,
        session: None,
        lock_index: 0,
        create: Index(3),
        modify: Index(4),
    };
    let node = Node { name: "n".to_owned(), address: "10.0.0.1".to_owned(), ..Node::default() };
    let mut backup = Backup { kv: vec![key], nodes: vec![node], ..Backup::default() };
    backup.autopilot = Some(Autopilot::default());
    let seed = |kind: u8, bytes: &[u8]| [&[kind], bytes].concat();
    let mut seeds = vec![
        seed(0, &testing::packed(&backup)),
        seed(1, &state_of(&backup)),
        seed(1, b"portolan state 2\n"),
        seed(1, b"portolan state 2\n\xff\xff\xff\xff\x01"),
        seed(1, b"\x81\xa9LastIndex\x27"),
        // A header that is longer than the input.
        seed(1, &[&b"\x81\xa9LastIndex\xdd\xff\xff\xff\xff"[..], &[0xc0; 4096]].concat()),
    ];
    seeds.extend(consul_states().iter().map(|state| seed(1, state)));
    seeds
}

/// States as Consul saves them: one state for each record, and one state with all records.
fn consul_states() -> Vec<Vec<u8>> {
    let id = "00000000-0000-0000-0000-000000000007";
    let service = json!({"ID": "w", "Service": "web", "Port": 80, "Tags": ["a"], "CreateIndex": 5,
        "Proxy": {"DestinationServiceName": "db", "Upstreams": [{"DestinationName": "x"}]}});
    let node = json!({"ID": id, "Node": "n", "Address": "10.0.0.1", "Datacenter": "dc1",
        "NodeMeta": {"a": "b"}, "CreateIndex": 5, "ModifyIndex": 6, "Service": service});
    let check = json!({"Node": "n", "CheckID": "serfHealth", "Status": "passing"});
    let records = [
        (0, node),
        (0, json!({"Node": "n", "Address": "10.0.0.1", "Check": check})),
        (2, json!({"Key": "a", "Value": "x", "Flags": 7, "Session": id, "LockIndex": 1})),
        (3, json!({"ID": id, "Node": "n", "LockDelay": 15_000_000_000_i64, "TTL": "30s"})),
        (7, json!({"ID": id, "Name": "q", "Service": {"Service": "web", "Tags": ["a"]}})),
        (7, json!({"ID": "x", "Name": "odd"})),
        (17, json!({"AccessorID": id})),
    ];
    let mut all = b"\x81\xa9LastIndex\x27".to_vec();
    let mut states = Vec::new();
    for (kind, record) in &records {
        let mut state = b"\x81\xa9LastIndex\x27".to_vec();
        for out in [&mut state, &mut all] {
            out.push(*kind);
            msgpack::encode(record, out);
        }
        states.push(state);
    }
    states.push(all);
    states
}
