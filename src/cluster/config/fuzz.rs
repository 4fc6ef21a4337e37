//! Fuzz targets: configuration files and durations.

use base::fuzz::{Input, Target};
use base::hcl;

use super::build::build;
use super::definitions::wrap_blocks_in_lists;
use super::duration;
use super::load::{Format, parse};

/// The fuzz targets for text that users and their tools write.
pub const TARGETS: &[Target] = &[
    Target {
        name: "config-file",
        about: "a file in HCL or JSON: HCL and the equal JSON give the same configuration",
        memory: 16 * 1024 * 1024,
        run: check_file,
        seeds: file_seeds,
    },
    Target {
        name: "config-duration",
        about: "a duration: formatted as in Go, it is parsed as the same",
        memory: 1024 * 1024,
        run: check_duration,
        seeds: duration_seeds,
    },
];

fn check_file(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let format = if input.byte() & 1 == 0 { Format::Hcl } else { Format::Json };
    let Ok(text) = std::str::from_utf8(input.rest()) else { return };
    let parsed = parse("file", text, format, &mut Vec::new());
    if format == Format::Hcl
        && !text.trim_start().starts_with('{')
        && parsed.is_ok()
        && let Ok(value) = hcl::parse(text)
    {
        let json = wrap_blocks_in_lists(value).to_string();
        let json = parse("file", &json, Format::Json, &mut Vec::new());
        assert_eq!(json, parsed, "HCL and JSON are equal");
    }
    if let Ok(layer) = parsed {
        drop(build(true, layer, Vec::new()));
    }
}

fn file_seeds() -> Vec<Vec<u8>> {
    let hcl = [
        "datacenter = \"dc1\"\nserver = true\nbootstrap_expect = 3\n",
        "ports { dns = 8600, http = 8500 }\naddresses = { http = \"127.0.0.1\" }",
        "dns_config { service_ttl { \"*\" = \"5s\" web = \"1m\" } a_record_limit = 1 }",
        "service { name = \"web\" port = 80 tags = [\"a\", \"b\"] check { http = \"http://x\" interval = \"10s\" } }",
        "services = [{ name = \"a\" }, { name = \"b\", meta { k = \"v\" } }] # more\n// and\n/* all */",
        "check { id = \"c\" ttl = \"30s\" notes = <<END\nline\nEND\n}",
        "watches = [{ type = \"key\" key = \"a\" handler_type = \"script\" args = [\"true\"] }]",
        "retry_join = [\"10.0.0.1\", \"[::1]:8301\"] performance { raft_multiplier = 1 }",
        "node_meta { \"a\\u0041\" = \"\\\"q\\\"\" } limits { http_max_conns_per_client = 0x10 }",
        "telemetry { prometheus_retention_time = \"1h\" } encrypt = \"pUqJrVyVRj5jsiYEkM/tFQ==\"",
        "http_config { response_headers { \"X\" = \"y\" } block_endpoints = [\"/v1/acl\"] }",
        "a { b { c { d { e { f { g = 1e3 } } } } } }",
    ];
    let json = [
        "{\"server\": true, \"ports\": {\"dns\": -1}, \"//\": \"a comment\"}",
        "{\"service\": {\"name\": \"web\", \"checks\": [{\"tcp\": \"x:1\", \"interval\": \"1s\"}]}}",
        "{\"recursors\": [\"8.8.8.8\"], \"autopilot\": {\"cleanup_dead_servers\": false}}",
        "{\"log_level\": \"debug\", \"acl\": {\"enabled\": true}, \"node_name\": 1.5}",
        "{\"service\": {\"name\": \"a\", \"connect\": {\"sidecar_service\": {\"checks\": [{\"ttl\": \"5s\"}]}}, \"check\": {\"interval\": 10}}, \"gossip_lan\": {\"probe_interval\": \"1s\"}}",
    ];
    let seed = |format: u8, text: &str| [&[format], text.as_bytes()].concat();
    let hcl = hcl.iter().map(|text| seed(0, text));
    hcl.chain(json.iter().map(|text| seed(1, text))).collect()
}

fn check_duration(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    let Ok(read) = duration::parse(text) else { return };
    assert_eq!(
        duration::parse(&duration::format(read)),
        Ok(read),
        "{text:?} is parsed as the same"
    );
}

fn duration_seeds() -> Vec<Vec<u8>> {
    let texts = ["1h2m3.5s", "0", "+.5ms", "15000us", "1.000000000000001h", "2540400h", "3\u{b5}s"];
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}
