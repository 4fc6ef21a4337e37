//! Runs the listings with `--format json` against an agent, and checks the help that doesn't come from the table of commands.

use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::{Agent, command, is_consul, program, until};

const LIMIT: Duration = Duration::from_mins(1);

/// A development agent, and a user who has its admin socket and no contexts.
struct Session {
    _agent: Agent,
    home: tempfile::TempDir,
}

impl Session {
    async fn start() -> Self {
        let home = tempfile::tempdir().unwrap();
        let socket = format!("admin_socket = \"{}/admin.sock\"", home.path().display());
        let key = "encrypt = \"cG9ydG9sYW4gdGVzdCBrZXkgbnVtYmVyIG9uZSAhISE=\"";
        Self { _agent: Agent::dev_with(&[&socket, key]).await, home }
    }

    /// Returns the exit code and the standard output.
    async fn run(&self, line: &str) -> (i32, String) {
        let output = tokio::process::Command::new(program())
            .args(line.split(' '))
            .env_clear()
            .env("HOME", self.home.path())
            .env("PORTOLAN_HOST", format!("unix://{}/admin.sock", self.home.path().display()))
            .current_dir(self.home.path())
            .output()
            .await
            .unwrap();
        eprint!("{}", String::from_utf8_lossy(&output.stderr));
        (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
    }

    async fn succeed(&self, line: &str) -> String {
        let (code, out) = self.run(line).await;
        assert_eq!(code, 0, "{line}: {out}");
        out
    }

    async fn json(&self, listing: &str) -> Value {
        let (_, out) = self.run(&format!("{listing} --format json")).await;
        serde_json::from_str(&out).unwrap_or_else(|error| panic!("{listing}: {error}: {out}"))
    }
}

#[tokio::test]
async fn listings_print_json() {
    if is_consul() {
        return;
    }
    let session = Session::start().await;
    for line in [
        "kv put shop/color blue --flags 3",
        "services register --name web --port 80 --tag v1",
        "session create --name keeper --no-checks",
        "network create shop --subnet 10.5.0.0/16",
        "context add prod unix:///nowhere/admin.sock",
    ] {
        session.succeed(line).await;
    }
    let is_registered =
        || async { (session.run("catalog instances web").await.0 == 0).then_some(()) };
    until("web is in the catalog", LIMIT, is_registered).await;

    for (listing, pointer, expected) in [
        ("members", "/0/Status", json!("alive")),
        ("members --status left", "", json!([])),
        ("catalog datacenters", "", json!(["dc1"])),
        ("catalog nodes", "/0/DC", json!("dc1")),
        ("catalog nodes --service none", "", json!([])),
        ("catalog services", "/1", json!({"Name": "web", "Tags": ["v1"]})),
        ("catalog instances web", "/0/Service", json!("web")),
        ("services ls", "/1/Name", json!("web")),
        ("kv ls shop/", "", json!(["shop/color"])),
        ("kv get shop --recurse", "/0/Value", json!("Ymx1ZQ==")),
        ("kv get shop/color", "/Flags", json!(3)),
        ("maint", "", json!([])),
        ("members stray", "/0/Status", json!("alive")),
        ("session ls", "/0/Name", json!("keeper")),
        ("operator raft list-peers", "/0/Leader", json!(true)),
        ("keyring --list", "/0/NumNodes", json!(1)),
        ("network list", "", json!([{"Network": "shop", "Subnet": "10.5.0.0/16"}])),
        ("context list", "/1/Addresses", json!(["unix:///nowhere/admin.sock"])),
        ("node list", "/0/Status", json!("alive")),
        ("status", "/Datacenter", json!("dc1")),
        ("acl templated-policy ls", "/builtin~1dns/TemplateName", json!("builtin/dns")),
    ] {
        let value = session.json(listing).await;
        assert_eq!(value.pointer(pointer), Some(&expected), "{listing}: {value}");
    }

    for listing in [
        "acl auth-method ls",
        "acl binding-rule ls",
        "acl policy ls",
        "acl role ls",
        "acl token ls",
        "alert list",
        "backup list",
        "compose list",
        "datacenter list",
        "ingress list",
        "ingress dns list",
        "volume list",
    ] {
        let value = session.json(listing).await;
        assert!(value.is_array() || value.is_object(), "{listing}: {value}");
    }
    for listing in ["members", "acl token ls", "secret ls -p shop"] {
        assert_eq!(
            session.run(&format!("{listing} --format yaml")).await,
            (1, String::new()),
            "{listing}"
        );
    }
}

#[tokio::test]
async fn a_value_that_looks_like_a_flag_is_stored() {
    if is_consul() {
        return;
    }
    let session = Session::start().await;
    for value in ["-5", "-value", "-cas", "--flags=3", "--help", "--"] {
        session.succeed(&format!("kv put key {value}")).await;
        assert_eq!(session.succeed("kv get key").await.trim_end(), value);
    }

    // Beside another flag, the word is a mistake.
    assert_eq!(session.run("kv put key --flags=1 --acqiure").await.0, 1);
    assert_eq!(session.succeed("kv get key").await.trim_end(), "--");
}

#[tokio::test]
async fn a_stored_flag_gets_a_warning_without_its_value() {
    if is_consul() {
        return;
    }
    let agent = Agent::dev_with(&[]).await;
    let (code, text) = agent.command(&["kv", "put", "key", "--token=hunter2"]).await;
    assert!(code == 0 && text.contains("Warning: --token is stored"), "{text}");
    assert!(!text.contains("hunter2"), "{text}");

    let (_, text) = agent.command(&["kv", "put", "key", "-5"]).await;
    assert!(!text.contains("Warning"), "{text}");
}

#[tokio::test]
async fn a_switch_takes_the_value_that_its_help_shows() {
    if is_consul() {
        return;
    }
    let session = Session::start().await;
    session
        .succeed("operator autopilot set-config --cleanup-dead-servers false --min-quorum=1")
        .await;
    let settings = session.succeed("operator autopilot get-config").await;
    for setting in ["CleanupDeadServers = false", "MinQuorum = 1"] {
        assert!(settings.contains(setting), "{settings}");
    }
}

#[tokio::test]
async fn the_help_of_etcd_and_zookeeper_has_their_whole_tables() {
    if is_consul() {
        return;
    }
    for (name, reference) in
        [("etcd", cli::etcd_reference()), ("zookeeper", cli::zookeeper_reference())]
    {
        let (_, help) = command(&[name, "--help"], &[]).await;
        let rows: Vec<_> = reference.lines().filter_map(|line| line.strip_prefix("| `")).collect();
        assert!(rows.len() > 50, "the table of {name} has another form");
        for row in rows {
            let (names, meaning) = row.trim_end_matches(" |").split_once("` | ").unwrap();
            for part in names.split("`, `").chain([meaning]) {
                assert!(help.contains(part), "{name} --help lacks {part:?}");
            }
        }
    }
}

#[tokio::test]
async fn the_man_page_has_all_commands_with_their_flags() {
    if is_consul() {
        return;
    }
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/manual");
    let made = tokio::process::Command::new(script).arg(program()).arg("2026-01-02").output();
    let made = made.await.unwrap();
    assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    let page = String::from_utf8(made.stdout).unwrap().replace("\\-", "-");
    let (_, shared) = page.split_once(".SH HTTP API OPTIONS").unwrap();
    assert!(
        shared.contains(".B ports.dns\n") || shared.contains("ports.dns)"),
        "the options are missing"
    );

    // The short forms come first, and have their sections under `compose`.
    let reference = cli::reference();
    let (_, commands) = reference.split_once("## Applications").unwrap();
    let paths: Vec<_> =
        commands.lines().filter_map(|line| Some(line.split_once("  ")?.0)).collect();
    assert!(paths.len() > 150, "the reference has another form");
    for path in paths {
        let heading = format!(".SS portolan {path}\n");
        let (_, rest) = page.split_once(&heading).unwrap_or_else(|| panic!("{path} is missing"));
        let section = rest.split(".SS ").next().unwrap();

        let words: Vec<_> = path.split(' ').chain(["--help"]).collect();
        let (_, help) = command(&words, &[]).await;
        // The agent's help also names Consul's options that have no effect. Their lines begin with the key.
        let flags = help
            .lines()
            .filter(|line| line.trim_start().starts_with('-'))
            .filter_map(|line| line.split_whitespace().take(2).find(|word| word.starts_with("--")));
        for flag in flags {
            assert!(section.contains(flag) || shared.contains(flag), "{path} lacks {flag}");
        }
    }
}
