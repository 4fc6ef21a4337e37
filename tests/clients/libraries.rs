//! Runs the common calls of unmodified Python and Node client libraries against the leader and a
//! follower. py-consul runs them with a token over HTTPS too.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;

use crate::harness::{Agent, Cluster, Login, is_consul, skip};
use crate::real_clients::peers;

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients");
/// How long one script may take.
const LIMIT: Duration = Duration::from_mins(2);

/// The rights that the calls of `verbs.py` need, by Consul's documentation of their routes.
const RULES: &str = r#"key_prefix "py/" { policy = "write" } session_prefix "c" { policy = "write" }
    service_prefix "py" { policy = "write" } node_prefix "c" { policy = "write" }
    node "pynode" { policy = "write" }"#;

/// A client library, with its interpreter and its test script.
struct Library {
    name: &'static str,
    interpreter: PathBuf,
    script: &'static str,
    /// Where Node finds the package.
    modules: PathBuf,
}

impl Library {
    fn python(name: &'static str) -> Self {
        let interpreter = peers().join("python").join(name).join("bin/python");
        Self { name, interpreter, script: "verbs.py", modules: PathBuf::new() }
    }

    fn node(name: &'static str) -> Self {
        let modules = peers().join("node").join(name).join("node_modules");
        let interpreter = if modules.exists() { "node".into() } else { modules.join("node") };
        Self { name, interpreter, script: "verbs.js", modules }
    }

    fn is_installed(&self) -> bool {
        self.interpreter == Path::new("node") || self.interpreter.exists()
    }

    async fn run(&self, server: &Agent, login: Option<&Login>) {
        let mut command = Command::new(&self.interpreter);
        command
            .arg(Path::new(SCRIPTS).join(self.script))
            .arg(server.address().to_string())
            .env("NODE_PATH", &self.modules)
            .stdin(Stdio::null())
            .kill_on_drop(true);
        match login {
            Some(login) => command.arg("8501").arg(login.ca_file()).env("TOKEN", Login::TOKEN),
            None => command.arg("8500"),
        };
        let ended = tokio::time::timeout(LIMIT, command.output()).await;
        let ended = ended.unwrap_or_else(|_| panic!("{} timed out", self.name));
        let ended = ended.expect("the interpreter starts");
        let (out, err) =
            (String::from_utf8_lossy(&ended.stdout), String::from_utf8_lossy(&ended.stderr));
        let passed = ended.status.success() && out.trim() == "all checks passed";
        assert!(passed, "{} at {}: {out}{err}", self.name, server.name());
    }
}

#[tokio::test]
async fn client_libraries_run_their_common_calls() {
    let libraries = [
        Library::python("python-consul==1.1.0"),
        Library::python("py-consul==1.8.0"),
        Library::node("consul@2.0.1"),
    ];
    let (installed, missing): (Vec<_>, Vec<_>) =
        libraries.iter().partition(|one| one.is_installed());
    for one in &missing {
        let why = format!("{} not fetched (tests/peers/get --clients)", one.name);
        skip("client_libraries_run_their_common_calls", &why);
    }
    if installed.is_empty() || is_consul() {
        return;
    }
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let follower = cluster.followers().await[0];
    for at in [leader, follower] {
        for library in &installed {
            library.run(&cluster.servers[at], None).await;
        }
    }
}

#[tokio::test]
async fn py_consul_runs_its_calls_with_a_token_over_https() {
    let library = Library::python("py-consul==1.8.0");
    if !library.is_installed() || is_consul() {
        let why = "py-consul not fetched (tests/peers/get --clients)";
        return skip("py_consul_runs_its_calls_with_a_token_over_https", why);
    }
    let (cluster, login) = Login::start_cluster(RULES).await;
    library.run(&cluster.servers[cluster.followers().await[0]], Some(&login)).await;
}
