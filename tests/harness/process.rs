//! Runs an agent as a child process, with an address, a folder and a log file of its own.

use std::fs::{File, OpenOptions};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::LazyLock;
use std::time::Duration;

use tempfile::TempDir;
use tokio::process::Child;

use super::{DENY_BY_DEFAULT, Host, Http, MANAGEMENT_TOKEN, free_address, until};

/// How many of the last lines of a log are shown when a test fails.
const LOG_LINES_SHOWN: usize = 60;
/// How long an agent may take until its HTTP API responds.
const START_LIMIT: Duration = Duration::from_secs(30);
/// How long a graceful shutdown may take.
const STOP_LIMIT: Duration = Duration::from_secs(30);

/// Whether the program under test is the real Consul. It is asked only once.
static IS_CONSUL: LazyLock<bool> = LazyLock::new(|| {
    let out = Command::new(program()).arg("version").output().expect("the program starts");
    out.stdout.starts_with(b"Consul")
});

/// Returns an environment variable that configures the tests, if it is set and not empty.
#[expect(clippy::disallowed_methods, reason = "tests are configured only by the environment")]
pub(crate) fn setting(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// The program under test: `PORTOLAN_TEST_BINARY` if that is set, otherwise ours.
pub(crate) fn program() -> PathBuf {
    let ours = || PathBuf::from(env!("CARGO_BIN_EXE_portolan"));
    setting("PORTOLAN_TEST_BINARY").map_or_else(ours, PathBuf::from)
}

/// Whether the tests run against the real Consul. They then expect its known differences.
pub(crate) fn is_consul() -> bool {
    *IS_CONSUL
}

/// Runs the command line with these environment variables. Returns its exit code and all that it
/// has printed.
pub(crate) async fn command(args: &[&str], variables: &[(&str, &str)]) -> (i32, String) {
    command_of(&program(), args, variables).await
}

async fn command_of(program: &Path, args: &[&str], variables: &[(&str, &str)]) -> (i32, String) {
    let mut command = tokio::process::Command::new(program);
    let out = command.args(args).env_clear().envs(variables.iter().copied()).output().await;
    let out = out.expect("the program starts");
    let text = String::from_utf8([out.stdout, out.stderr].concat()).expect("the output is UTF-8");
    (out.status.code().expect("the program was not killed by a signal"), text)
}

/// Which kind of agent to start.
#[derive(Clone)]
pub(crate) enum Role {
    /// A single in-process server that keeps no data (`-dev`).
    Dev,
    /// A server that bootstraps a cluster of `expect` servers with the members in `join`.
    Server { expect: usize, join: Vec<Ipv4Addr> },
    /// A server that joins an existing cluster.
    Joining { join: Vec<Ipv4Addr> },
    /// A client agent, which runs no server, and the members that it joins.
    Client { join: Vec<Ipv4Addr> },
}

/// A child process that runs an agent. Dropping it kills the child.
pub(crate) struct Agent {
    name: String,
    program: PathBuf,
    address: Ipv4Addr,
    /// The agent's network namespace, if it is different from this process's.
    namespace: Option<PathBuf>,
    arguments: Vec<String>,
    /// The token that the test sends to it.
    token: Option<&'static str>,
    failpoints: bool,
    /// Environment variables by name.
    variables: Vec<(&'static str, String)>,
    folder: TempDir,
    child: Option<Child>,
}

impl Agent {
    /// Starts a single node for development and waits until it is ready.
    pub(crate) async fn dev() -> Self {
        Self::dev_with(&[]).await
    }

    /// Starts a single node with extra fragments of configuration (HCL), and waits for it.
    pub(crate) async fn dev_with(fragments: &[&str]) -> Self {
        let mut agent = Self::new("n1", free_address(), &Role::Dev, fragments);
        agent.start();
        agent.wait_until_ready().await;
        agent
    }

    /// Like [`Agent::dev_with`], but runs another program with the same command line.
    pub(crate) async fn dev_of(program: PathBuf, fragments: &[&str]) -> Self {
        let mut agent = Self::new("n1", free_address(), &Role::Dev, fragments);
        agent.program = program;
        agent.start();
        agent.wait_until_ready().await;
        agent
    }

    /// Prepares an agent without starting it.
    pub(crate) fn new(name: &str, at: Ipv4Addr, role: &Role, fragments: &[&str]) -> Self {
        let folder = TempDir::with_prefix("portolan-test-").expect("a temporary folder");
        let mut arguments: Vec<String> =
            vec!["agent".into(), format!("-node={name}"), format!("-bind={at}")];
        arguments.push(format!("-client={at}"));
        if let Role::Server { expect, .. } = role {
            arguments.push(format!("-bootstrap-expect={expect}"));
        }
        match role {
            Role::Dev => arguments.push("-dev".into()),
            Role::Server { join, .. } | Role::Joining { join } | Role::Client { join } => {
                arguments.push(format!("-data-dir={}", folder.path().join("data").display()));
                arguments.extend(join.iter().map(|peer| format!("-retry-join={peer}")));
                arguments.push("-retry-interval=1s".into());
            }
        }
        if matches!(role, Role::Server { .. } | Role::Joining { .. }) {
            arguments.push("-server".into());
        }
        let quiet = "disable_update_check = true";
        for fragment in fragments.iter().chain([&quiet]) {
            arguments.extend(["-hcl".to_owned(), (*fragment).to_owned()]);
        }
        Self {
            name: name.into(),
            program: program(),
            address: at,
            namespace: None,
            arguments,
            token: None,
            failpoints: false,
            variables: Vec::new(),
            folder,
            child: None,
        }
    }

    /// Prepares an agent that runs on a host of a network, at its address.
    pub(crate) fn on_host(name: &str, host: &Host, role: &Role, fragments: &[&str]) -> Self {
        let mut agent = Self::new(name, host.address(), role, fragments);
        agent.namespace = Some(host.namespace());
        agent
    }

    /// Uses another program with the same command line. Call it before the start.
    pub(crate) fn with_program(mut self, program: PathBuf) -> Self {
        self.program = program;
        self
    }

    /// Adds a fragment of configuration. Call it while the agent is stopped.
    pub(crate) fn with_fragment(mut self, fragment: &str) -> Self {
        self.arguments.extend(["-hcl".to_owned(), fragment.to_owned()]);
        self
    }

    /// Sets an environment variable. Call it before the start.
    pub(crate) fn with_variable(mut self, name: &'static str, value: String) -> Self {
        self.variables.push((name, value));
        self
    }

    /// Replaces the addresses on which HTTP and DNS listen. Call it before the start.
    pub(crate) fn with_client_addr(mut self, addresses: &str) -> Self {
        self.arguments.push(format!("-client={addresses}"));
        self
    }

    /// Adds a configuration file. Call it before the start.
    pub(crate) fn with_file(mut self, file: &Path) -> Self {
        self.arguments.push(format!("-config-file={}", file.display()));
        self
    }

    /// Gives a stopped agent a new address and new members to join. Its data stays.
    pub(crate) fn move_to(&mut self, at: Ipv4Addr, join: &[Ipv4Addr]) {
        assert!(self.child.is_none(), "{} is still running", self.name);
        let stays = |argument: &String| {
            !["-bind=", "-client=", "-retry-join="].iter().any(|flag| argument.starts_with(flag))
        };
        self.arguments.retain(stays);
        self.arguments.extend([format!("-bind={at}"), format!("-client={at}")]);
        self.arguments.extend(join.iter().map(|peer| format!("-retry-join={peer}")));
        self.address = at;
    }

    /// Deletes the data folder of a stopped agent.
    pub(crate) fn wipe(&mut self) {
        assert!(self.child.is_none(), "{} is still running", self.name);
        std::fs::remove_dir_all(self.folder.path().join("data"))
            .expect("the data folder can be removed");
    }

    /// The agent's log, including that of earlier starts.
    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(self.log_path()).expect("the log can be read")
    }

    /// Starts the agent, with the data of its last run if there was one. Does not wait.
    pub(crate) fn start(&mut self) {
        assert!(self.child.is_none(), "{} is already running", self.name);
        let log = OpenOptions::new().create(true).append(true).open(self.log_path());
        let log = log.expect("the log can be opened");
        let mut command = match &self.namespace {
            // `nsenter` execs the program, so the child's process id is the agent's.
            Some(namespace) => {
                let mut enter = tokio::process::Command::new("nsenter");
                enter.arg(format!("--net={}", namespace.display())).arg(&self.program);
                enter
            }
            None => tokio::process::Command::new(&self.program),
        };
        if self.failpoints {
            command.env("PORTOLAN_FAILPOINTS", self.folder.path().join("failpoints"));
        }
        let child = command
            .args(&self.arguments)
            .envs(self.variables.iter().map(|(name, value)| (name, value)))
            .env("TMPDIR", self.folder.path()) // a killed `-dev` agent leaves its data there
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("the file handle can be cloned"))
            .stderr(log)
            .kill_on_drop(true)
            .spawn();
        self.child = Some(child.expect("the program under test starts"));
    }

    /// Waits until this agent knows a leader, accepts a write, and is in the catalog with its
    /// `serfHealth` check. The leader registers that check shortly after its election.
    pub(crate) async fn wait_until_ready(&mut self) {
        let http = self.http();
        let probe = || async {
            let reply = http.try_put("/v1/kv/serving", "yes").await.ok()?;
            let leader = http.try_get("/v1/status/leader").await.ok()?;
            let checks = http.try_get(&format!("/v1/health/node/{}", self.name)).await.ok()?;
            // The leader registers the node, and the node then adds its own metadata.
            let node = http.try_get(&format!("/v1/catalog/node/{}", self.name)).await.ok()?;
            let has_leader = reply.text() == "true" && leader.text().contains("8300");
            let is_synced = node.text().contains("consul-network-segment");
            (has_leader && is_synced && checks.text().contains("serfHealth")).then_some(())
        };
        until(&format!("{} is ready", self.name), START_LIMIT, probe).await;
    }

    /// The name of the node.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// The address on which all its ports listen.
    pub(crate) fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// The data folder. It is unused in development mode.
    pub(crate) fn data_dir(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    /// A client for its HTTP API.
    pub(crate) fn http(&self) -> Http {
        Http::new(SocketAddr::from((self.address, 8500))).with_token(self.token())
    }

    /// Runs the command line of its own program against it. See [`command`].
    pub(crate) async fn command(&self, args: &[&str]) -> (i32, String) {
        let address = format!("{}:8500", self.address);
        let mut variables = vec![("CONSUL_HTTP_ADDR", address.as_str())];
        variables.extend(self.token().map(|token| ("CONSUL_HTTP_TOKEN", token)));
        command_of(&self.program, args, &variables).await
    }

    /// Sets the token that [`Agent::http`] and [`Agent::command`] send.
    pub(crate) fn with_token(mut self, token: Option<&'static str>) -> Self {
        self.token = token;
        self
    }

    /// Whether a flag or a fragment of its configuration contains `text`.
    pub(crate) fn is_configured_with(&self, text: &str) -> bool {
        self.arguments.iter().any(|argument| argument.contains(text))
    }

    fn token(&self) -> Option<&'static str> {
        let has_acls = self.arguments.iter().any(|argument| argument == DENY_BY_DEFAULT);
        self.token.or(has_acls.then_some(MANAGEMENT_TOKEN))
    }

    /// Whether the child is running.
    pub(crate) fn is_running(&self) -> bool {
        self.child.is_some()
    }

    /// Gives the agent a control socket for failpoints, next to its data folder. Call it before the
    /// start. The program must be built with failpoints.
    pub(crate) fn with_failpoints(mut self) -> Self {
        self.failpoints = true;
        self
    }

    /// Whether the child has exited by itself. If so, [`Agent::wait_for_exit`] returns at once.
    pub(crate) fn has_ended(&mut self) -> bool {
        let child = self.child.as_mut().expect("the agent was started");
        child.try_wait().expect("the child's status can be read").is_some()
    }

    /// Kills the child at once and waits until it is gone.
    pub(crate) async fn kill(&mut self) {
        let mut child = self.child.take().expect("the process is running");
        child.kill().await.expect("the child can be killed");
    }

    /// Sends SIGTERM, which starts a graceful shutdown. Does not wait.
    pub(crate) fn terminate(&self) {
        self.signal("TERM");
    }

    /// Waits until the child has exited. Panics if that takes too long.
    pub(crate) async fn wait_for_exit(&mut self) -> ExitStatus {
        let mut child = self.child.take().expect("the process is running");
        let ended = tokio::time::timeout(STOP_LIMIT, child.wait()).await;
        let ended = ended.unwrap_or_else(|_| panic!("{} did not exit in time", self.name));
        ended.expect("the child can be waited for")
    }

    /// Pauses the child with SIGSTOP. Its sockets stay open.
    pub(crate) fn pause(&self) {
        self.signal("STOP");
    }

    /// Resumes a paused child with SIGCONT.
    pub(crate) fn resume(&self) {
        self.signal("CONT");
    }

    /// Sends SIGHUP, which reloads the configuration. Does not wait.
    pub(crate) fn reload(&self) {
        self.signal("HUP");
    }

    /// The child's process id.
    pub(crate) fn pid(&self) -> u32 {
        self.child.as_ref().and_then(Child::id).expect("the process is running")
    }

    /// A row of the process's status in bytes: `VmRSS` is the resident memory, and `VmHWM` its peak.
    /// `None` if the process has ended.
    pub(crate) fn memory(&self, row: &str) -> Option<usize> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid())).ok()?;
        let line = status.lines().find_map(|line| line.strip_prefix(row)?.strip_prefix(':'))?;
        Some(line.trim().strip_suffix(" kB")?.parse::<usize>().ok()? * 1024)
    }

    fn signal(&self, name: &str) {
        let script = format!("kill -{name} {}", self.pid());
        let sent = Command::new("sh").args(["-c", &script]).status().expect("sh starts");
        assert!(sent.success(), "{} could not be sent SIG{name}", self.name);
    }

    /// Returns the log lines that contain `text`.
    pub(crate) fn logged(&self, text: &str) -> Vec<String> {
        self.log().lines().filter(|line| line.contains(text)).map(str::to_owned).collect()
    }

    fn log_path(&self) -> PathBuf {
        self.folder.path().join("log")
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        if let Some(child) = &mut self.child {
            // This fails if the child has already exited. It is killed on drop in any case.
            drop(child.start_kill());
        }
        if std::thread::panicking() {
            eprintln!("--- the last lines of {} ({}) ---", self.name, self.address);
            eprintln!("{}", last_lines(&self.log_path()));
        }
    }
}

fn last_lines(path: &Path) -> String {
    let read = File::open(path).and_then(std::io::read_to_string);
    let text = read.unwrap_or_else(|error| format!("no log: {error}"));
    let lines: Vec<&str> = text.lines().collect();
    let from = lines.len().saturating_sub(LOG_LINES_SHOWN);
    lines.iter().skip(from).copied().collect::<Vec<_>>().join("\n")
}
