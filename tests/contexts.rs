//! Which cluster a command goes to: `x-context` in a folder, and the servers that a new context learns.
//!
//! The clusters are sockets that only note a connection. The commands have no `PATH`, so they can't start `ssh` or `docker`.

use std::os::fd::AsFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use serde_json::json;
use tempfile::TempDir;
use tokio::net::UnixListener;
use tokio::process::Command;

use crate::harness::{is_consul, program};

const LIMIT: Duration = Duration::from_mins(1);
const STAGING: &str = "x-context: staging\nservices: {web: {image: web, build: .}}";
const PLAIN: &str = "services: {web: {image: web}}";

/// The commands that use no context. They are not run, because some of them change this machine.
const LOCAL: &str = "agent, cluster create, cluster join, completions, compose config, compose version, config, context, \
    dial-stdio, docker, etcd, keygen, kubernetes, operator accept-loss, operator export, operator recover, snapshot inspect, \
    tls ca create, tls cert, validate, version, zookeeper";
/// The commands that can remove the containers or the data of any project, and so need `--context`.
const OF_ALL_PROJECTS: &str = "node drain, node rm, snapshot import, snapshot restore";
/// The commands for the cluster itself, which warn. Every command that is on none of these lists has to follow `x-context`.
const OF_CLUSTER: &str = "acl, alert, catalog, cluster, datacenter, debug, event, force-leave, info, join, keyring, kv, leader, \
    leave, lock, login, logout, maint, members, monitor, network attach, node, operator, reload, rtt, secure, services, session, \
    snapshot, tls, watch";

/// Each command gets these arguments in turn, until it accepts some.
const ARGUMENTS: [&str; 9] = [
    "",
    "web",
    "web 80",
    "web web",
    "web=1",
    "web:/file file",
    "/backups",
    "--provider cloudflare example.test",
    "web --to other",
];

/// What has become of a command.
#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Staging,
    Production,
    /// It has ended without a connection.
    Nowhere,
}

/// A user with the contexts `staging` and `production`, of which the second is the current one.
struct Laptop {
    home: TempDir,
    staging: UnixListener,
    production: UnixListener,
}

impl Laptop {
    async fn new() -> Self {
        let home = tempfile::tempdir().unwrap();
        let [staging, production] = ["staging", "production"]
            .map(|name| UnixListener::bind(home.path().join(name)).unwrap());
        let laptop = Self { home, staging, production };

        laptop.write("input", "value");
        for line in [
            "context add staging unix://$HOME/staging",
            "context add production unix://$HOME/production",
            "context add alias unix://$HOME/production",
            "context use production",
        ] {
            let output = laptop.command("", line).output().await.unwrap();
            assert!(output.status.success(), "{line}: {output:?}");
        }
        laptop
    }

    fn write(&self, path: &str, content: impl AsRef<[u8]>) {
        let path = self.home.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    }

    /// The line may begin with variables, as in a shell.
    fn command(&self, folder: &str, line: &str) -> Command {
        let home = self.home.path();
        let line = line.replace("$HOME", home.to_str().unwrap());
        let mut words = line.split_whitespace().peekable();

        let mut command = Command::new(program());
        command.env_clear().env("HOME", home).env("PATH", home.join("bin"));
        while let Some(variable) = words.next_if(|word| word.starts_with(char::is_uppercase)) {
            command.envs(variable.split_once('='));
        }
        command.args(words).current_dir(home.join(folder)).kill_on_drop(true);
        command.stdin(std::fs::File::open(home.join("input")).unwrap());
        command
    }

    /// Runs a command up to its first connection. Also returns its standard error.
    async fn run(&self, folder: &str, line: &str) -> (Outcome, String) {
        let mut command = self.command(folder, line);
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let first = async {
            tokio::select! {
                _ = self.staging.accept() => Outcome::Staging,
                _ = self.production.accept() => Outcome::Production,
                _ = child.wait() => Outcome::Nowhere,
            }
        };
        let outcome = tokio::time::timeout(LIMIT, first).await.expect(line);

        drop(child.start_kill()); // it may have ended
        let error = String::from_utf8(child.wait_with_output().await.unwrap().stderr).unwrap();

        // A further connection must not count for the next command.
        for (listener, cluster) in
            [(&self.staging, Outcome::Staging), (&self.production, Outcome::Production)]
        {
            while has_connection(listener) {
                assert_eq!(cluster, outcome, "{line}");
            }
        }
        (outcome, error)
    }

    /// Whether the command connects to staging with some arguments, and to production with none before.
    async fn follows_the_folder(&self, path: &str) -> Result<(), String> {
        let mut errors = String::new();
        for arguments in ARGUMENTS {
            match self.run("shop", &format!("{path} {arguments}")).await {
                (Outcome::Staging, _) => return Ok(()),
                (Outcome::Production, _) => return Err(format!("{path} goes to production")),
                (Outcome::Nowhere, error) => errors.extend(error.split_inclusive('\n').take(2)),
            }
        }
        Err(format!("{path} accepts none of ARGUMENTS:\n{errors}"))
    }

    /// Whether the command prints this text with some arguments, and connects at most to the `allowed` cluster.
    async fn prints(&self, path: &str, text: &str, allowed: &Outcome) -> Result<(), String> {
        for arguments in ARGUMENTS {
            let (outcome, error) = self.run("shop", &format!("{path} {arguments}")).await;
            let has_printed = error.contains(text);
            if outcome != Outcome::Nowhere && (outcome != *allowed || !has_printed) {
                return Err(format!("{path} goes to {outcome:?}, and prints {error:?}"));
            } else if has_printed {
                return Ok(());
            }
        }
        Err(format!("{path} doesn't print {text:?}"))
    }
}

/// Takes a connection if one is waiting. This asks the kernel, because tokio may not have noticed it yet.
fn has_connection(listener: &UnixListener) -> bool {
    let socket = listener.as_fd().try_clone_to_owned().unwrap();
    std::os::unix::net::UnixListener::from(socket).accept().is_ok()
}

fn is_among(list: &str, path: &str) -> bool {
    list.split(", ").any(|name| format!("{path} ").starts_with(&format!("{name} ")))
}

/// All commands of the program's table, and the short forms of `compose`.
fn all_commands() -> Vec<String> {
    let reference = cli::reference();
    let (_, commands) = reference.split_once("## Applications").unwrap();
    let mut paths: Vec<_> =
        commands.lines().filter_map(|line| Some(line.split_once("  ")?.0)).collect();
    assert!(paths.len() > 150, "the reference has another form");

    // On a host, `ps` is short for `docker ls`.
    let short = paths.iter().filter_map(|path| path.strip_prefix("compose "));
    paths.extend(short.filter(|path| *path != "ps").collect::<Vec<_>>());
    paths.into_iter().map(str::to_owned).collect()
}

#[tokio::test]
async fn no_command_passes_over_x_context_in_silence() {
    if is_consul() {
        return;
    }
    let laptop = Laptop::new().await;
    laptop.write("shop/compose.yaml", STAGING);
    laptop.write("shop/web", [0; 1024]); // an empty archive

    let mut wrong = Vec::new();
    for path in all_commands().iter().filter(|path| !is_among(LOCAL, path)) {
        let result = if is_among(OF_ALL_PROJECTS, path) {
            laptop.prints(path, "choose one with --context", &Outcome::Nowhere).await
        } else if is_among(OF_CLUSTER, path) {
            laptop.prints(path, "uses the current context, production", &Outcome::Production).await
        } else {
            laptop.follows_the_folder(path).await
        };
        wrong.extend(result.err());
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Writes a folder for each way in which files can name a context, or fail to.
fn write_folders(laptop: &Laptop) {
    for (path, text) in [
        ("shop/compose.yaml", STAGING),
        ("shop/src/main.c", ""),
        ("plain/compose.yaml", PLAIN),
        ("plain/staging.yaml", "x-context: staging"),
        ("override/compose.yaml", "x-context: production"),
        ("override/compose.override.yaml", STAGING),
        ("listed/compose.yaml", PLAIN),
        ("listed/db/README", ""),
        ("listed/staging.yaml", "x-context: staging"),
        ("listed/.env", "COMPOSE_FILE=compose.yaml:staging.yaml"),
        ("variable/compose.yaml", "x-context: ${STAGE}"),
        ("unknown/compose.yaml", "x-context: elsewhere"),
        ("alias/compose.yaml", "x-context: alias"),
        ("broken/compose.yaml", "x-context: staging\nservices: {web: {"),
        ("broken-plain/compose.yaml", "services: {web: {"),
        ("broken-list/compose.yaml", PLAIN),
        ("broken-list/staging.yaml", "x-context: staging"),
        ("broken-list/.env", "COMPOSE_FILE=compose.yaml:staging.yaml\nKEY='open"),
        ("broken-env/compose.yaml", PLAIN),
        ("broken-env/.env", "KEY='open"),
    ] {
        laptop.write(path, text);
    }
    laptop.write("latin/compose.yaml", b"# caf\xe9\nx-context: staging");
}

#[tokio::test]
async fn all_kinds_of_commands_for_a_project_find_the_same_cluster() {
    use Outcome::{Nowhere, Production, Staging};

    if is_consul() {
        return;
    }
    let laptop = Laptop::new().await;
    write_folders(&laptop);

    let production = "unix://$HOME/production";
    let unknown = "x-context is unknown";
    for (folder, line, expected, text) in [
        ("shop", "{}", Staging, ""),
        ("shop/src", "{}", Staging, ""),
        ("override", "{}", Staging, ""),
        ("listed", "{}", Staging, ""),
        ("plain", "COMPOSE_FILE=compose.yaml:staging.yaml {}", Staging, ""),
        ("variable", "STAGE=staging {}", Staging, ""),
        ("shop", "{} --http-addr=", Staging, ""),
        ("shop", "PORTOLAN_CONTEXT=staging {}", Staging, ""),
        // Nothing names a context.
        ("", "{}", Production, ""),
        ("plain", "{}", Production, ""),
        ("broken-plain", "{}", Production, ""),
        ("broken-env", "{}", Production, ""),
        ("shop", "COMPOSE_FILE=/dev/null {}", Production, ""),
        // The folder names a context, or may do so, and the command can't use it.
        ("unknown", "{}", Nowhere, "which this machine doesn't have"),
        ("variable", "{}", Nowhere, "x-context is empty"),
        ("shop", "PORTOLAN_CONTEXT=production {}", Nowhere, "but PORTOLAN_CONTEXT is production"),
        ("broken", "{}", Nowhere, unknown),
        ("broken-list", "{}", Nowhere, unknown),
        ("latin", "{}", Nowhere, unknown),
        ("listed/db", "{}", Nowhere, unknown),
        ("plain", "COMPOSE_FILE=compose.yaml:stagign.yaml {}", Nowhere, unknown),
        // The user has chosen.
        ("shop", "{} --context production", Production, ""),
        ("shop", "--context production {}", Production, ""),
        ("unknown", "{} --context staging", Staging, ""),
        ("broken", "{} --context production", Production, ""),
        ("broken", &format!("{{}} --http-addr {production}"), Production, ""),
        ("broken", &format!("PORTOLAN_HOST={production} {{}}"), Production, ""),
        ("shop", &format!("CONSUL_HTTP_ADDR={production} {{}}"), Production, ""),
    ] {
        for command in ["backup restore --yes db", "secret rm -p other KEY", "ingress logs"] {
            let line = line.replace("{}", command);
            let (outcome, error) = laptop.run(folder, &line).await;
            assert!(
                outcome == expected && error.contains(text),
                "{line} in {folder:?} goes to {outcome:?}: {error}"
            );
        }
    }
}

#[tokio::test]
async fn commands_for_the_cluster_mention_x_context_only_where_it_differs() {
    use Outcome::{Nowhere, Production, Staging};

    if is_consul() {
        return;
    }
    let laptop = Laptop::new().await;
    write_folders(&laptop);

    for (folder, line, expected, text) in [
        ("shop", "status", Staging, Some("Using this folder's x-context, staging.")),
        ("broken", "status", Production, Some("this is about the context production")),
        ("unknown", "status", Production, Some("this is about the context production")),
        ("shop", "node ls", Production, Some("add --context staging")),
        ("shop", "cluster reboot", Nowhere, Some("add PORTOLAN_CONTEXT=staging")),
        ("shop", "node ls --context production", Production, None),
        (
            "shop",
            "PORTOLAN_HOST=unix://$HOME/production backup restore --yes db",
            Production,
            Some("PORTOLAN_HOST overrides"),
        ),
        ("plain", "node ls", Production, None),
        ("alias", "node ls", Production, None),
        ("alias", "node drain h1", Production, None),
        ("shop", "node drain h1 --context staging", Staging, None),
        ("broken", "node drain h1", Nowhere, Some("x-context is unknown")),
        ("unknown", "node drain h1", Nowhere, Some("x-context is elsewhere")),
    ] {
        let (outcome, error) = laptop.run(folder, line).await;
        let is_right = text.map_or(!error.contains("x-context"), |text| error.contains(text));
        assert!(outcome == expected && is_right, "{line} in {folder} goes to {outcome:?}: {error}");
    }
}

/// Stands for `ssh` and the server behind it. A host answers every request with its file in `hosts`, and is down without one.
const SSH: &str = r#"#!/bin/sh
while [ "$1" != -- ]; do shift; done
read -r answer <"$HOME/hosts/$2" || exit 255
while read -r line && [ ${#line} -gt 1 ]; do :; done
printf 'HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %s\r\n\r\n%s' ${#answer} "$answer"
"#;

fn install_ssh(path: &Path) {
    // Another test may start a process while this one has the file open, and the script would then be busy.
    let mut writer = std::process::Command::new("sh");
    writer.args(["-c", r#"printf %s "$1" >"$0""#]).arg(path).arg(SSH);
    assert!(writer.status().unwrap().success());
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
}

#[tokio::test]
async fn a_new_context_outlasts_its_server_before_the_first_command() {
    if is_consul() {
        return;
    }
    let laptop = Laptop::new().await;
    let home = laptop.home.path();
    std::fs::create_dir(home.join("bin")).unwrap();
    install_ssh(&home.join("bin/ssh"));
    let servers =
        ["h1", "h2", "h3"].map(|host| json!({"ID": host, "Login": host, "IsAlive": true}));
    for host in ["h1", "h2"] {
        let report = json!({"Cluster": "one", "ID": host, "HasLeader": true, "Servers": servers});
        laptop.write(&format!("hosts/{host}"), format!("{report}\n"));
    }

    let (_, error) = laptop.run("", "context add night ssh://h1").await;
    assert!(error.contains("can't fail over to ssh://h3") && !error.contains("h2"), "{error}");

    std::fs::remove_file(home.join("hosts/h1")).unwrap();
    let (_, error) = laptop.run("", "members --context night").await;
    assert!(error.contains("ssh://h1 is not available; using ssh://h2."), "{error}");

    // Without an answer, the context is added all the same, and a command names a way out.
    let added = laptop.command("", "context add late ssh://h1").output().await.unwrap();
    let error = String::from_utf8_lossy(&added.stderr);
    assert!(added.status.success() && error.contains("late can't fail over"), "{added:?}");
    let (_, error) = laptop.run("", "status --context late").await;
    assert!(error.contains("ssh to h1") && error.contains("context add"), "{error}");
}
