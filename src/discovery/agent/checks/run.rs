//! Schedules the checks, one task for each.
//!
//! A check first runs at a random moment within its interval, so that many checks do not run
//! together. A check that was loaded from disk runs at once, because it is critical until it
//! passes.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Tasks;
use base::limits;
use base::model::CheckKind;
use base::netns;
use base::proxy::Proxies;
use base::time;
use client::Client;
use tokio::sync::{Semaphore, SemaphorePermit, watch};
use tokio::time::{Instant, sleep, timeout};

use super::super::bounds;
use super::super::disk::CheckResult;
use super::super::error::AgentError;
use super::super::plan::{output_max, span};
use super::super::registry::Start;
use super::super::spec::CheckSpec;
use super::super::state::LocalState;
use super::http::HttpClient;
use super::script::Group;
use super::streak::Streak;
use super::tls::{CheckTls, Tls};
use super::words::{critical, plain};
use super::{alias, docker, grpc, h2, script, tcp, ttl, udp};

/// How long a script may take to end when it has been killed.
const END_MAX: Duration = Duration::from_secs(1);

/// Keeps the task of a check running. Dropping this ends the task.
#[derive(Debug)]
pub(in super::super) struct Runner {
    /// The time at which a TTL check expires. An alias check ignores the time, but runs whenever
    /// this value is sent again. All other checks only notice when the sender is dropped.
    due: watch::Sender<Instant>,
}

impl Runner {
    /// Sets when a TTL check expires.
    pub(in super::super) fn renew(&self, due: Instant) {
        self.due.send_replace(due);
    }

    /// Whether the TTL check has expired.
    pub(in super::super) fn is_due(&self, now: Instant) -> bool {
        *self.due.borrow() <= now
    }

    /// Wakes an alias check, because the checks that it follows may have changed.
    pub(in super::super) fn wake(&self) {
        self.due.send_modify(|_| {});
    }
}

/// Whether the last run of a check was slow. Slow checks have separate permits, so that targets
/// that hang delay only other slow checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pace {
    Fast,
    Slow,
}

impl Pace {
    fn of(took: Duration) -> Self {
        if took > bounds::CHECK_RUN_SLOW { Self::Slow } else { Self::Fast }
    }
}

/// The permits for checks that run at the same time, by their pace.
#[derive(Clone, Debug)]
struct Permits {
    fast: Arc<Semaphore>,
    slow: Arc<Semaphore>,
}

impl Permits {
    /// Creates `count` permits of each kind.
    fn new(count: usize) -> Self {
        Self { fast: Arc::new(Semaphore::new(count)), slow: Arc::new(Semaphore::new(count)) }
    }

    /// Waits for a permit.
    async fn take(&self, pace: Pace) -> SemaphorePermit<'_> {
        let permits = match pace {
            Pace::Fast => &self.fast,
            Pace::Slow => &self.slow,
        };
        permits.acquire().await.expect("the semaphore is never closed")
    }
}

/// The outcome of one run of a check.
struct RunOutcome {
    result: CheckResult,
    pace: Pace,
    /// The program, if it may still be running.
    running: Option<Group>,
}

/// Starts checks.
#[derive(Clone)]
pub(in super::super) struct Checker {
    state: Arc<LocalState>,
    tasks: Tasks,
    /// The permits for network checks.
    sockets: Permits,
    /// The permits for checks that run a program.
    programs: Permits,
    http_client: HttpClient,
    tls: Tls,
    /// Reads the catalog for alias checks; `None` only in tests.
    client: Option<Client>,
    /// Maximum number of bytes of output that a check keeps.
    output_max: usize,
}

impl Checker {
    /// Creates the checker without a running check. No check keeps more than `output_max` bytes of
    /// output.
    ///
    /// # Errors
    ///
    /// [`AgentError::Disk`] if TLS is not usable.
    pub(in super::super) fn new(
        state: Arc<LocalState>,
        tasks: Tasks,
        client: Option<Client>,
        output_max: usize,
        tls: Option<CheckTls>,
    ) -> Result<Self, AgentError> {
        let tls = Tls::new().map_err(AgentError::Disk)?.with_agent(tls);
        let http_client = HttpClient::new(tls.clone(), Proxies::from_environment());
        let sockets = Permits::new(bounds::CHECK_RUNS_MAX);
        let programs = Permits::new(bounds::SCRIPT_RUNS_MAX);
        Ok(Self { state, tasks, sockets, programs, http_client, tls, client, output_max })
    }

    /// Starts a task for each check. The task runs until the check is removed from the registry, or
    /// until the shutdown.
    pub(in super::super) fn start_all(&self, starts: Vec<Start>) {
        for start in starts {
            self.start(start);
        }
    }

    fn start(&self, Start { spec, run, at_once }: Start) {
        let due = time::now() + span(spec.check.definition.ttl_ms, Duration::ZERO);
        let (sender, due) = watch::channel(due);
        let id = spec.check.id.clone();
        self.state.registry().attach(&id, run, Runner { due: sender });
        let checker = self.clone();
        let mut shutdown = self.tasks.shutdown();
        self.tasks.spawn(async move {
            tokio::select! {
                () = shutdown.wait() => {}
                () = checker.work((&spec, run, at_once), due) => {}
            }
        });
    }

    /// Runs a check until its runner is dropped.
    async fn work(
        &self,
        (spec, run, at_once): (&CheckSpec, u64, bool),
        due: watch::Receiver<Instant>,
    ) {
        let who = (spec.check.id.as_str(), run);
        if spec.check.kind == CheckKind::Ttl {
            return ttl::watch(&self.state, who, due).await;
        }
        if spec.check.kind != CheckKind::Alias {
            return tokio::select! {
                () = dropped(due) => {}
                () = self.repeat(spec, run, at_once) => {}
            };
        }
        match &self.client {
            Some(client) if !spec.how.alias_node.is_empty() => tokio::select! {
                () = dropped(due) => {}
                () = Box::pin(alias::follow_remote(client, &self.state, who, spec)) => {}
            },
            _ => alias::follow_local(&self.state, who, due).await,
        }
    }

    /// Runs a check again and again, with a pause of its interval between two runs. Never returns.
    async fn repeat(&self, spec: &CheckSpec, run: u64, at_once: bool) {
        let interval = span(spec.check.definition.interval_ms, limits::CHECK_INTERVAL_MIN);
        let mut streak = Streak::new(spec);
        let mut pace = Pace::Fast;
        let mut pause = time::jitter(interval, 1, time::random());
        if !at_once {
            sleep(std::mem::replace(&mut pause, interval)).await;
        }
        loop {
            // Boxed, so that a check needs little memory between two runs.
            let outcome = Box::pin(self.probe(spec, pace)).await;
            if let Some(result) = streak.count(outcome.result) {
                self.state.report((&spec.check.id, run), result);
            }
            if let Some(group) = outcome.running {
                group.gone().await;
            }
            pace = outcome.pace;
            sleep(std::mem::replace(&mut pause, interval)).await;
        }
    }

    /// Runs a check once, as soon as there is a permit for it.
    async fn probe(&self, spec: &CheckSpec, pace: Pace) -> RunOutcome {
        let program = matches!(spec.check.kind, CheckKind::Script | CheckKind::Docker);
        let (permits, time_limit) = if program {
            (&self.programs, bounds::SCRIPT_TIMEOUT_DEFAULT)
        } else {
            (&self.sockets, bounds::CHECK_TIMEOUT_DEFAULT)
        };
        let time_limit = match spec.check.definition.timeout_ms {
            0 => time_limit,
            own => Duration::from_millis(own).min(bounds::CHECK_TIMEOUT_MAX),
        };
        let _permit = permits.take(pace).await;
        let began = time::now();
        let (result, running) = match &spec.how.namespace {
            Some(namespace) => (self.ask_inside(namespace, spec, time_limit).await, None),
            None => self.ask(spec, time_limit).await,
        };
        RunOutcome { result, running, pace: Pace::of(time::now() - began) }
    }

    /// Runs a check once in the network namespace of a container. If an HTTP check is redirected to a
    /// host name, the name servers of the host are asked from there.
    async fn ask_inside(
        &self,
        namespace: &Path,
        spec: &CheckSpec,
        time_limit: Duration,
    ) -> CheckResult {
        let (checker, spec) = (self.clone(), spec.clone());
        let ask = async move {
            let (result, running) = checker.ask(&spec, time_limit).await;
            if let Some(group) = running {
                // Only this runtime can wait for it. A program that hangs in the kernel doesn't end.
                drop(timeout(END_MAX, group.gone()).await);
            }
            result
        };
        let result = netns::run_inside(namespace.to_owned(), Box::pin(ask)).await;
        result.unwrap_or_else(|error| {
            critical(format!("cannot check from inside the container: {}", plain(&error)))
        })
    }

    /// Runs a check once, without waiting for a permit.
    async fn ask(&self, spec: &CheckSpec, time_limit: Duration) -> (CheckResult, Option<Group>) {
        let max = output_max(spec, self.output_max);
        let result = match spec.check.kind {
            CheckKind::Script => return script::run(&spec.how.args, time_limit, max).await,
            CheckKind::Docker => docker::run(&spec.how, time_limit, max).await,
            CheckKind::Http => self.http_client.run(spec, time_limit, max).await,
            CheckKind::Tcp => tcp::run(spec, &self.tls, time_limit).await,
            CheckKind::Udp => udp::run(&spec.how.udp, time_limit).await,
            CheckKind::Grpc => grpc::run(spec, &self.tls, time_limit).await,
            CheckKind::H2ping => h2::ping(spec, &self.tls, time_limit).await,
            CheckKind::None
            | CheckKind::Ttl
            | CheckKind::Alias
            | CheckKind::Maintenance
            | CheckKind::Session => critical("a check of this kind does not run"),
        };
        (result, None)
    }
}

/// Waits until the runner of the check is dropped.
async fn dropped(mut due: watch::Receiver<Instant>) {
    while due.changed().await.is_ok() {}
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;
    use std::process::Stdio;

    use base::model::{CheckStatus, Node};
    use base::netns::{Namespace, Visitor};
    use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;
    use tokio::process::Command;

    use super::super::super::registry::Registry;
    use super::*;

    fn checker() -> Checker {
        let registry = Registry::new(Node::default(), Duration::ZERO);
        let state = Arc::new(LocalState::new(registry, None));
        Checker::new(state, Tasks::new(), None, 4096, None).unwrap()
    }

    /// Answers HTTP requests: `/` with a redirect to `/up`.
    async fn serve(listener: TcpListener) {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut asked = [0; 1024];
            let count = stream.read(&mut asked).await.unwrap_or(0);
            let answer = if asked[..count].starts_with(b"GET /up ") {
                "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nup"
            } else {
                "HTTP/1.1 302 Found\r\nConnection: close\r\nLocation: /up\r\n\r\n"
            };
            drop(stream.write_all(answer.as_bytes()).await);
        }
    }

    #[tokio::test]
    async fn a_check_connects_from_inside_a_container() {
        // A process with a network of its own is all that matters of a container here.
        let mut container = Command::new("unshare");
        container.args(["--net", "sh", "-c", "ip link set lo up && echo ready && exec cat"]);
        container.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut container = container.spawn().unwrap();
        let mut line = String::new();
        let mut output = BufReader::new(container.stdout.take().unwrap());
        output.read_line(&mut line).await.unwrap();
        if line != "ready\n" {
            // `cargo test` would hide a `println!`.
            let note = b"SKIPPED: a check from inside a container: no network namespaces here\n";
            std::io::Write::write_all(&mut std::io::stderr(), note).unwrap();
            return;
        }
        let path: PathBuf = format!("/proc/{}/ns/net", container.id().unwrap()).into();
        let namespace = Namespace::open(&path, Visitor::start().unwrap()).unwrap();
        let listener = namespace.run(|| std::net::TcpListener::bind("127.0.0.1:0")).await.unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let tasks = Tasks::new();
        tasks.spawn(serve(TcpListener::from_std(listener).unwrap()));

        let checker = checker();
        let spec = |kind, namespace: Option<&PathBuf>| {
            let mut spec = CheckSpec::default();
            spec.check.kind = kind;
            spec.check.definition.http = format!("http://{address}/");
            spec.check.definition.tcp = address.to_string();
            let connect = format!("exec 3<>/dev/tcp/{}/{}", address.ip(), address.port());
            spec.how.args = ["bash", "-c", &connect].map(str::to_owned).into();
            spec.how.namespace = namespace.cloned();
            spec
        };
        let run = async |kind, namespace| {
            let result = Box::pin(checker.probe(&spec(kind, namespace), Pace::Fast)).await.result;
            (result.status == CheckStatus::Passing, result.output)
        };
        let output = format!("HTTP GET http://{address}/: 200 OK Output: up");
        assert_eq!(run(CheckKind::Http, Some(&path)).await, (true, output));
        let output = format!("TCP connect {address}: Success");
        assert_eq!(run(CheckKind::Tcp, Some(&path)).await, (true, output));
        assert_eq!(run(CheckKind::Script, Some(&path)).await, (true, String::new()));
        let refused = format!("dial tcp {address}: connect: connection refused");
        assert_eq!(run(CheckKind::Tcp, None).await, (false, refused), "the host's network");

        container.kill().await.unwrap();
        let ended = "cannot check from inside the container: the container has ended";
        for kind in [CheckKind::Http, CheckKind::Tcp, CheckKind::Script] {
            assert_eq!(run(kind, Some(&path)).await, (false, ended.to_owned()));
        }
    }

    #[tokio::test]
    async fn targets_that_hang_delay_only_each_other() {
        let mut checker = checker();
        checker.sockets = Permits::new(1);
        let mute = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = mute.local_addr().unwrap();
        let mut hangs = CheckSpec::default();
        hangs.check.kind = CheckKind::Http;
        hangs.check.definition.http = format!("http://{address}/");
        hangs.check.definition.timeout_ms = 60_000;
        let mut connects = CheckSpec::default();
        connects.check.kind = CheckKind::Tcp;
        connects.check.definition.tcp = address.to_string();
        let quick = tokio::select! {
            biased; // the first check must hang before the other one starts
            _ = Box::pin(checker.probe(&hangs, Pace::Slow)) => panic!("nobody answers it"),
            quick = Box::pin(checker.probe(&connects, Pace::Fast)) => quick,
        };
        assert_eq!((quick.result.status, quick.pace), (CheckStatus::Passing, Pace::Fast));
        assert_eq!(Pace::of(bounds::CHECK_RUN_SLOW * 2), Pace::Slow);
    }
}
