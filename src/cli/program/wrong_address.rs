//! Tests that every command fails if another server answers at the agent's address.

use cli_base::fake_agent::response;

use crate::table::COMMANDS;

const JSON: &str = "Content-Type: application/json\r\n";
const HTML: &str = "Content-Type: text/html; charset=utf-8\r\n";
const PAGE: &str = "<!doctype html><title>Welcome</title>";

/// One command line for each kind of API request. Each command must fail after the first response.
const LINES: &[&str] = &[
    "kv get a",
    "kv get -recurse a",
    "kv get -keys",
    "kv put a b",
    "kv put -cas -modify-index=1 a b",
    "kv delete a",
    "kv delete -recurse a",
    "kv export",
    "kv import [{\"key\":\"a\"}]",
    "catalog datacenters",
    "catalog nodes",
    "catalog nodes -service=a",
    "catalog services",
    "catalog services -node=a",
    "members",
    "info",
    "session create",
    "session destroy a",
    "session info a",
    "session list",
    "session list -node=a",
    "session renew a",
    "services register -name=a",
    "services deregister -id=a",
    "maint -enable",
    "maint -enable -service=a",
    "join a",
    "leave",
    "reload",
    "force-leave a",
    "event -name=a",
    "rtt a b",
    "rtt a",
    "watch -type=key -key=a",
    "watch -type=keyprefix -prefix=a",
    "watch -type=services",
    "watch -type=event",
    "lock a true",
    "lock -n=2 a true",
    "keyring -list",
    "keyring -install=a",
    "operator raft list-peers",
    "operator raft remove-peer -id=a",
    "operator raft transfer-leader",
    "operator verify",
    "operator autopilot get-config",
    "operator autopilot set-config -min-quorum=1",
    "operator autopilot state",
    "snapshot save /nowhere/a",
    "snapshot restore Cargo.toml",
    "snapshot import Cargo.toml",
    "monitor",
    "debug -output=/nowhere/a",
];

#[test]
fn response_of_another_server_is_an_error() {
    let responses = [
        ("a page", response(200, HTML, PAGE)),
        ("no such page", response(404, HTML, PAGE)),
        ("Consul at a wrong path", response(404, "", "")),
        ("a login", response(302, "Location: /login\r\n", "")),
        ("a list", response(200, JSON, "[]")),
        ("an object", response(200, JSON, "{}")),
        ("a word", response(200, "Content-Type: text/plain\r\n", "ok")),
    ];
    for line in LINES {
        let words: Vec<&str> = line.split(' ').collect();
        for (what, response) in &responses {
            // `monitor` accepts any text, because it could be a line of the log.
            if *line == "monitor" && response.starts_with("HTTP/1.1 200") && *what != "a page" {
                continue;
            }
            let (code, out, err, requests) =
                COMMANDS.run_with_responses(&words, vec![response.clone()]);
            assert_ne!(code, 0, "{line}, {what}: {out}{err}");
            assert_eq!(requests.len(), 1, "{line}, {what}");
            let shown = out.strip_prefix("==> ").map_or(out.as_str(), |_step| "");
            assert_eq!(shown, "", "{line}, {what}");
        }
    }
}

/// If the name in the path has empty, `.` or `..` parts, a Consul server redirects the request to
/// the path without these parts.
#[test]
fn no_redirect_to_another_name_is_followed() {
    for (line, name, to) in [
        ("kv get cfg//db", "cfg//db", "/v1/kv/cfg/db"),
        ("kv put cfg//db x", "cfg//db", "/v1/kv/cfg/db"),
        ("kv delete -recurse app/..", "app/..", "/v1/kv/"),
        ("kv delete .", ".", "/v1/kv"),
        ("kv import [{\"key\":\"/a\"}]", "/a", "/v1/kv/a"),
        ("services deregister -id=dock/../8", "dock/../8", "/v1/agent/service/deregister/8"),
        ("maint -enable -service=dock//7", "dock//7", "/v1/agent/service/maintenance/dock/7"),
    ] {
        let words: Vec<&str> = line.split(' ').collect();
        let moved = response(301, &format!("Location: {to}\r\n"), "");
        let (code, out, err, requests) = COMMANDS.run_with_responses(&words, vec![moved]);
        assert_eq!((code, out.as_str(), requests.len()), (1, "", 1), "{line}: {err}");
        assert!(err.contains(&format!("does not take the name {name:?}")), "{line}: {err}");
        assert!(err.contains(&format!("{to}. Nothing was done")), "{line}: {err}");
    }
}
