//! Configuration files: what the real `consul validate` takes and refuses, and in which words; and
//! what an agent makes of the definitions in them.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{Agent, Http, beside_few, is_consul, program, skip, until};
use crate::real_clients::peers;

/// A piece of configuration, in JSON where it begins with a brace, else in HCL.
struct Piece {
    text: &'static str,
    /// Why our verdict is another one, where it is.
    differs: Option<&'static str>,
    /// Whether only the verdict is compared: the words are of a parser.
    verdict_alone: bool,
}

const fn piece(text: &'static str) -> Piece {
    Piece { text, differs: None, verdict_alone: false }
}

const fn verdict(text: &'static str) -> Piece {
    Piece { verdict_alone: true, ..piece(text) }
}

const fn ours(text: &'static str, reason: &'static str) -> Piece {
    Piece { differs: Some(reason), ..piece(text) }
}

const LATER: &str = "keys of later versions are taken";
const START: &str = "what the start would refuse is refused here already";

#[rustfmt::skip]
const PIECES: &[Piece] = &[
    piece(""),
    // One where many are due, and the other way round.
    piece(r#"checks { name = "a" ttl = "1s" }"#),
    piece(r#"check = [{ name = "a" ttl = "1s" }]"#),
    piece(r#"check { name = "a" ttl = "1s" } check { name = "b" ttl = "1s" }"#),
    piece(r#"services { name = "a" } services { name = "b" }"#),
    piece(r#"service { name = "a" } service { name = "b" }"#),
    piece(r#"service { name = "a" checks { ttl = "1s" } }"#),
    piece(r#"service { name = "a" check { ttl = "1s" } check { ttl = "2s" } }"#),
    piece(r#"service { name = "a" meta { a = "b" } meta { c = "d" } }"#),
    piece(r#"watches { type = "nodes" args = ["x"] }"#),
    piece("ports { http = 1 } ports { dns = 2 }"),
    piece("ports = []"),
    piece("ports = 5"),
    piece(r#"node_meta = [{ a = "b" }]"#),
    piece(r#"node_meta { a = "b" } node_meta { c = "d" }"#),
    piece(r#"retry_join = "x""#),
    piece("retry_join = [5]"),
    piece("services = [5]"),
    piece("watches = 5"),
    piece(r#"{"watches":{"type":"nodes","args":["x"]}}"#),
    piece(r#"{"services":{"name":"a"}}"#),
    piece(r#"{"service":[{"name":"a"}]}"#),
    piece(r#"{"service":{"name":"a","checks":{"ttl":"1s"}}}"#),
    piece(r#"{"retry_join":[null],"ports":null,"service":null}"#),
    ours(r#"{"watches":[null]}"#, "the agent would end in a panic there"),
    // Keys.
    piece("bogus = 1"),
    verdict("bogus = 1 bogus2 = 2"),
    piece("ports { bogus = 1 }"),
    piece(r#"services = [{ name = "a" }, { prt = 1 }]"#),
    piece(r#"service { name = "a" checks = [{ tll = 1 }] }"#),
    ours("ui_config { enabled = true }", LATER),
    ours(r#"check { name = "a" udp = "x:1" interval = "1s" }"#, LATER),
    ours(r#"service { name = "a" EnableTagOverride = true }"#, "the API's names are understood in files"),
    // Types.
    piece("log_level = 3"),
    verdict(r#"server = "yes""#),
    piece(r#"bootstrap_expect = "3""#),
    piece("reconnect_timeout = 5"),
    piece("node_meta { a = 1 }"),
    piece("http_config { response_headers { a = 1 } }"),
    piece(r#"{"ports":{"http":80.0}}"#),
    piece(r#"{"service":{"name":"a","port":80.0}}"#),
    // Numbers.
    verdict("ports { http = 99999 }"),
    piece("ports { http = -2 dns = -5 }"),
    piece("limits { http_max_conns_per_client = -1 }"),
    verdict("limits { kv_max_value_size = -1 }"),
    verdict("dns_config { udp_answer_limit = -1 }"),
    piece("retry_max = -1 log_rotate_bytes = -1 log_rotate_max_files = -2"),
    piece("raft_snapshot_threshold = -1 raft_trailing_logs = -1"),
    piece("protocol = 7 raft_protocol = -1"),
    verdict("performance { raft_multiplier = 11 }"),
    piece("check_output_max_size = -1"),
    // Addresses.
    piece(r#"bind_addr = "{{ GetInterfaceIPs \"^lo$\" }}""#),
    ours(r#"bind_addr = "{{ GetInterfaceIP \"lo\" }}""#, "the error names the template"),
    piece(r#"bind_addr = "{{ GetAllInterfaces | include \"address\" \"^127\" | attr \"address\" }}""#),
    piece(r#"client_addr = "{{ GetAllInterfaces | include \"flags\" \"loopback\" | join \"address\" \" \" }}""#),
    verdict(r#"bind_addr = "{{ Bogus }}""#),
    verdict(r#"bind_addr = "foo""#),
    piece(r#"bind_addr = "0.0.0.0" advertise_addr = "0.0.0.0""#),
    piece(r#"advertise_addr_wan = "10.0.0.1""#),
    piece(r#"advertise_addr_ipv4 = "::1""#),
    piece(r#"recursors = ["dns.example.com", "x:53", "[::1]:5", "::1", "1.1.1.1 2.2.2.2"]"#),
    piece(r#"recursors = ["0.0.0.0"]"#),
    // What it is about.
    piece(r#"server_name = "x""#),
    piece(r#"check { id = "a" ttl = "1s" }"#),
    ours("check {}", START),
    ours(r#"service { name = "a" check {} }"#, START),
    ours(r#"service { name = "a" check { ttl = "1s" status = "foo" } }"#, START),
    ours(r#"service { name = "a" port = 99999 }"#, "a port that is none is refused"),
    ours(r#"acl_datacenter = "dc1""#, "access control is not there"),
    piece(r#"watches = [{ type = "agent_service" service_id = "x" args = ["x"] }]"#),
    piece(r#"node_meta { "consul-x" = "b" }"#),
    piece(r#"node_meta { "a b" = "b" }"#),
    piece(r#"node_meta { "" = "b" }"#),
    piece(r#"data_dir = "/etc/passwd""#),
    piece(r#"datacenter = "a b""#),
];

/// What `validate` says of a piece: whether it is taken, and why not.
fn judged(program: &Path, folder: &Path, piece: &Piece) -> (bool, String) {
    let json = piece.text.starts_with('{');
    let file = folder.join(if json { "piece.json" } else { "piece.hcl" });
    let text = match piece.text.strip_prefix('{') {
        Some(rest) => format!(r#"{{"data_dir":"/nowhere","node_name":"n",{rest}"#),
        None => format!("data_dir = \"/nowhere\"\nnode_name = \"n\"\n{}", piece.text),
    };
    std::fs::write(&file, text).expect("a file can be written");
    // Without this, the real one refuses to start on a host with several private addresses.
    let address = folder.join("address.hcl");
    std::fs::write(&address, "advertise_addr = \"10.0.0.1\"").expect("a file can be written");
    let out = Command::new(program).arg("validate").args([&address, &file]).output();
    let out = out.expect("the program starts");
    let said = [out.stdout, out.stderr].concat();
    let said = String::from_utf8_lossy(&said).replace(&file.display().to_string(), "FILE");
    let said = said.replace(" (in FILE)", ""); // Consul doesn't say which file has a wrong value
    let words: Vec<&str> = said.split_whitespace().collect();
    let said = words.join(" ").replace("1 error occurred: * ", "");
    let why = said.replace("1 error(s) decoding: * ", "");
    (out.status.success(), if out.status.success() { String::new() } else { why })
}

/// Our program under the name that scripts call it by.
fn as_consul(folder: &Path) -> PathBuf {
    let link = folder.join("consul");
    std::os::unix::fs::symlink(program(), &link).expect("a link can be made");
    link
}

#[test]
fn files_are_judged_as_consul_judges_them() {
    let real = peers().join("usr/bin/consul");
    if !real.exists() || is_consul() {
        return skip("files_are_judged_as_consul_judges_them", "no two programs to compare");
    }
    let folder = TempDir::new().expect("a temporary folder");
    let own = as_consul(folder.path());
    let mut wrong = Vec::new();
    for piece in PIECES {
        let (theirs, ours) =
            (judged(&real, folder.path(), piece), judged(&own, folder.path(), piece));
        let same = if piece.verdict_alone { theirs.0 == ours.0 } else { theirs == ours };
        if same == piece.differs.is_some() {
            let reason = piece.differs.unwrap_or_default();
            wrong.push(format!("{}\n  {theirs:?}\n  {ours:?} {reason}", piece.text));
        }
    }
    assert!(wrong.is_empty(), "{} of {}:\n{}", wrong.len(), PIECES.len(), wrong.join("\n"));
}

/// Definitions whose order counts, and one of each kind of check.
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

/// What is not compared.
const OF_OURS: [&str; 6] =
    ["Definition", "ExposedPort", "Interval", "ServiceName", "Timeout", "Type"];

/// What an agent says that it claims.
async fn claimed(http: &Http) -> Vec<Value> {
    let mut all = Vec::new();
    for path in ["/v1/agent/services", "/v1/agent/checks"] {
        let mut shown = http.get(path).await.json();
        for entry in shown.as_object_mut().expect("an object").values_mut() {
            // Ours are shown as in later versions, tell their type also in a file, and the name of
            // the service that they belong to now.
            let entry = entry.as_object_mut().expect("an object");
            entry.retain(|name, _| !OF_OURS.contains(&name.as_str()));
        }
        all.push(shown);
    }
    all
}

#[tokio::test]
async fn definitions_count_in_consuls_order() {
    let real = peers().join("usr/bin/consul");
    if !real.exists() || is_consul() {
        return skip("definitions_count_in_consuls_order", "no two programs to compare");
    }
    let _turn = beside_few().await;
    let theirs = Agent::dev_of(real, &[DEFINITIONS]).await;
    let ours = Agent::dev_with(&[DEFINITIONS]).await;
    let wanted = claimed(&theirs.http()).await;
    let same = || async {
        let shown = claimed(&ours.http()).await;
        (shown == wanted).then_some(())
    };
    let what = format!("{wanted:?} is claimed, not {:?}", claimed(&ours.http()).await);
    until(&what, Duration::from_secs(5), same).await;
}
