//! Compares configuration files with the real Consul: which ones `consul validate` accepts, its
//! error messages, and the services and checks that an agent creates from them.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{Agent, Http, is_consul, program, skip, until};
use crate::real_clients::peers;

/// A configuration to validate. It is JSON if it begins with a brace, otherwise HCL.
struct Case {
    text: &'static str,
    /// The reason why our result is different, if it is.
    differs: Option<&'static str>,
    /// Whether only acceptance is compared, because the error text comes from a parser.
    acceptance_only: bool,
}

const fn case(text: &'static str) -> Case {
    Case { text, differs: None, acceptance_only: false }
}

const fn acceptance(text: &'static str) -> Case {
    Case { acceptance_only: true, ..case(text) }
}

const fn differs(text: &'static str, reason: &'static str) -> Case {
    Case { differs: Some(reason), ..case(text) }
}

const LATER: &str = "we accept keys of later versions";
const START: &str = "we already refuse here what would fail at the start";

#[rustfmt::skip]
const CASES: &[Case] = &[
    case(""),
    // A single value where a list is expected, and the reverse.
    case(r#"checks { name = "a" ttl = "1s" }"#),
    case(r#"check = [{ name = "a" ttl = "1s" }]"#),
    case(r#"check { name = "a" ttl = "1s" } check { name = "b" ttl = "1s" }"#),
    case(r#"services { name = "a" } services { name = "b" }"#),
    case(r#"service { name = "a" } service { name = "b" }"#),
    case(r#"service { name = "a" checks { ttl = "1s" } }"#),
    case(r#"service { name = "a" check { ttl = "1s" } check { ttl = "2s" } }"#),
    case(r#"service { name = "a" meta { a = "b" } meta { c = "d" } }"#),
    case(r#"watches { type = "nodes" args = ["x"] }"#),
    case("ports { http = 1 } ports { dns = 2 }"),
    case("ports = []"),
    case("ports = 5"),
    case(r#"node_meta = [{ a = "b" }]"#),
    case(r#"node_meta { a = "b" } node_meta { c = "d" }"#),
    case(r#"retry_join = "x""#),
    case("retry_join = [5]"),
    case("services = [5]"),
    case("watches = 5"),
    case(r#"{"watches":{"type":"nodes","args":["x"]}}"#),
    case(r#"{"services":{"name":"a"}}"#),
    case(r#"{"service":[{"name":"a"}]}"#),
    case(r#"{"service":{"name":"a","checks":{"ttl":"1s"}}}"#),
    case(r#"{"retry_join":[null],"ports":null,"service":null}"#),
    differs(r#"{"watches":[null]}"#, "Consul's agent would panic on this"),
    // Keys.
    case("bogus = 1"),
    acceptance("bogus = 1 bogus2 = 2"),
    case("ports { bogus = 1 }"),
    case(r#"services = [{ name = "a" }, { prt = 1 }]"#),
    case(r#"service { name = "a" checks = [{ tll = 1 }] }"#),
    differs("ui_config { enabled = true }", LATER),
    differs(r#"check { name = "a" udp = "x:1" interval = "1s" }"#, LATER),
    differs(r#"service { name = "a" EnableTagOverride = true }"#, "we accept the API's field names in files"),
    // Types.
    case("log_level = 3"),
    acceptance(r#"server = "yes""#),
    case(r#"bootstrap_expect = "3""#),
    case("reconnect_timeout = 5"),
    case("node_meta { a = 1 }"),
    case("http_config { response_headers { a = 1 } }"),
    case(r#"{"ports":{"http":80.0}}"#),
    case(r#"{"service":{"name":"a","port":80.0}}"#),
    // Numbers.
    acceptance("ports { http = 99999 }"),
    case("ports { http = -2 dns = -5 }"),
    case("limits { http_max_conns_per_client = -1 }"),
    acceptance("limits { kv_max_value_size = -1 }"),
    acceptance("dns_config { udp_answer_limit = -1 }"),
    case("retry_max = -1 log_rotate_bytes = -1 log_rotate_max_files = -2"),
    case("raft_snapshot_threshold = -1 raft_trailing_logs = -1"),
    case("protocol = 7 raft_protocol = -1"),
    acceptance("performance { raft_multiplier = 11 }"),
    case("check_output_max_size = -1"),
    // Addresses.
    case(r#"bind_addr = "{{ GetInterfaceIPs \"^lo$\" }}""#),
    differs(r#"bind_addr = "{{ GetInterfaceIP \"lo\" }}""#, "the error names the template"),
    case(r#"bind_addr = "{{ GetAllInterfaces | include \"address\" \"^127\" | attr \"address\" }}""#),
    case(r#"client_addr = "{{ GetAllInterfaces | include \"flags\" \"loopback\" | join \"address\" \" \" }}""#),
    acceptance(r#"bind_addr = "{{ Bogus }}""#),
    acceptance(r#"bind_addr = "foo""#),
    case(r#"bind_addr = "0.0.0.0" advertise_addr = "0.0.0.0""#),
    case(r#"advertise_addr_wan = "10.0.0.1""#),
    case(r#"advertise_addr_ipv4 = "::1""#),
    case(r#"recursors = ["dns.example.com", "x:53", "[::1]:5", "::1", "1.1.1.1 2.2.2.2"]"#),
    case(r#"recursors = ["0.0.0.0"]"#),
    // The meaning of values.
    case(r#"server_name = "x""#),
    case(r#"check { id = "a" ttl = "1s" }"#),
    differs("check {}", START),
    differs(r#"service { name = "a" check {} }"#, START),
    differs(r#"service { name = "a" check { ttl = "1s" status = "foo" } }"#, START),
    differs(r#"service { name = "a" port = 99999 }"#, "we refuse an invalid port"),
    case(r#"acl_datacenter = "dc1""#),
    case(r#"watches = [{ type = "agent_service" service_id = "x" args = ["x"] }]"#),
    case(r#"node_meta { "consul-x" = "b" }"#),
    case(r#"node_meta { "a b" = "b" }"#),
    case(r#"node_meta { "" = "b" }"#),
    case(r#"data_dir = "/etc/passwd""#),
    case(r#"datacenter = "a b""#),
];

/// Runs `validate`, and returns whether it accepts the configuration, and the error text if not.
fn validate(program: &Path, folder: &Path, case: &Case) -> (bool, String) {
    let json = case.text.starts_with('{');
    let file = folder.join(if json { "piece.json" } else { "piece.hcl" });
    let text = match case.text.strip_prefix('{') {
        Some(rest) => format!(r#"{{"data_dir":"/nowhere","node_name":"n",{rest}"#),
        None => format!("data_dir = \"/nowhere\"\nnode_name = \"n\"\n{}", case.text),
    };
    std::fs::write(&file, text).expect("a file can be written");
    // Without this, the real Consul refuses to start on a host with several private addresses.
    let address = folder.join("address.hcl");
    std::fs::write(&address, "advertise_addr = \"10.0.0.1\"").expect("a file can be written");
    let out = Command::new(program).arg("validate").args([&address, &file]).output();
    let out = out.expect("the program starts");
    let output = [out.stdout, out.stderr].concat();
    let output = String::from_utf8_lossy(&output).replace(&file.display().to_string(), "FILE");
    let output = output.replace(" (in FILE)", ""); // Consul doesn't say which file has a wrong value
    let words: Vec<&str> = output.split_whitespace().collect();
    let output = words.join(" ").replace("1 error occurred: * ", "");
    let why = output.replace("1 error(s) decoding: * ", "");
    (out.status.success(), if out.status.success() { String::new() } else { why })
}

/// Creates a symlink named `consul` to our program, which is the name that scripts use.
fn as_consul(folder: &Path) -> PathBuf {
    let link = folder.join("consul");
    std::os::unix::fs::symlink(program(), &link).expect("a link can be made");
    link
}

#[test]
fn files_are_validated_like_in_consul() {
    let real = peers().join("usr/bin/consul");
    if !real.exists() || is_consul() {
        return skip(
            "files_are_validated_like_in_consul",
            "the real Consul is missing, or is itself under test",
        );
    }
    let folder = TempDir::new().expect("a temporary folder");
    let own = as_consul(folder.path());
    let mut failures = Vec::new();
    for case in CASES {
        let (theirs, ours) =
            (validate(&real, folder.path(), case), validate(&own, folder.path(), case));
        let same = if case.acceptance_only { theirs.0 == ours.0 } else { theirs == ours };
        if same == case.differs.is_some() {
            let reason = case.differs.unwrap_or_default();
            failures.push(format!("{}\n  {theirs:?}\n  {ours:?} {reason}", case.text));
        }
    }
    assert!(failures.is_empty(), "{} of {}:\n{}", failures.len(), CASES.len(), failures.join("\n"));
}

/// Definitions whose order matters, and one check of each type.
const DEFINITIONS: &str = r#"
service { id = "s" name = "last" port = 1 check { ttl = "50s" } }
services = [
    { id = "s" name = "first" port = 2 checks = [{ ttl = "70s" }, { ttl = "80s" status = "passing" }] },
    { name = "w" weights { passing = 3 } connect { native = true } },
    { name = "t" checks { name = "one" ttl = "70s" } check { name = "two" ttl = "50s" } },
]
check { id = "c" name = "last" ttl = "70s" notes = "n" }
checks { id = "c" name = "first" ttl = "50s" }
checks { id = "of-t" ttl = "50s" service_id = "t" }
"#;

/// The fields that are not compared.
const IGNORED_FIELDS: [&str; 6] =
    ["Definition", "ExposedPort", "Interval", "ServiceName", "Timeout", "Type"];

/// Returns an agent's local services and checks.
async fn local_registrations(http: &Http) -> Vec<Value> {
    let mut all = Vec::new();
    for path in ["/v1/agent/services", "/v1/agent/checks"] {
        let mut shown = http.get(path).await.json();
        for entry in shown.as_object_mut().expect("the value is an object").values_mut() {
            // Our checks have the fields of later versions. They also show their type when they
            // come from a file, and the current name of their service.
            let entry = entry.as_object_mut().expect("the value is an object");
            entry.retain(|name, _| !IGNORED_FIELDS.contains(&name.as_str()));
        }
        all.push(shown);
    }
    all
}

#[tokio::test]
async fn definitions_are_applied_in_consuls_order() {
    let real = peers().join("usr/bin/consul");
    if !real.exists() || is_consul() {
        return skip(
            "definitions_are_applied_in_consuls_order",
            "the real Consul is missing, or is itself under test",
        );
    }
    let theirs = Agent::dev_of(real, &[DEFINITIONS]).await;
    let ours = Agent::dev_with(&[DEFINITIONS]).await;
    let wanted = local_registrations(&theirs.http()).await;
    let same = || async {
        let shown = local_registrations(&ours.http()).await;
        (shown == wanted).then_some(())
    };
    let what =
        format!("the agent has {wanted:?}, not {:?}", local_registrations(&ours.http()).await);
    until(&what, Duration::from_secs(5), same).await;
}
