//! Runs a node from the process's start to its exit code.

use std::convert::Infallible;
use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use agent::{Scripts, raise_open_files_limit};
use base::telemetry::{LogHandle, LogMonitor, LogOptions, LogRotation, init_logs};
use config::Config;
use server::replica::DataFolder;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::mpsc;

use super::data_dir::{self, DataDir};
use super::definitions::Definitions;
use super::local::LocalNode;
use super::lock::FolderLock;
use super::new_address::wait_for_new_address;
use super::pid_file::PidFile;
use super::reload::Reloading;
use super::serve::Afterwards;
use super::signals::Signals;
use super::start::Node;
use super::{NodeError, healing, identity, keyring, options, secure, systemd};

/// How long a start may go on after a signal to stop. A node that has started by then stops in the usual order.
const START_GRACE: Duration = Duration::from_secs(3);

/// Checks a configuration in the same way as a starting node, but starts nothing. As in Consul, checks
/// may run programs, because the command line of the agent may allow this.
///
/// # Errors
///
/// The first reason for which a node would refuse to start.
pub fn check_config(config: &Config) -> Result<(), NodeError> {
    data_dir::validate(config)
        .and_then(|()| keyring::validate(config))
        .and_then(|()| Definitions::read(config, Scripts::On).map(drop))
}

/// [`check_config`] with a text as its error.
///
/// # Errors
///
/// The text of that function's error.
#[deprecated(note = "use `check_config`")]
pub fn validate(config: &Config) -> Result<(), String> {
    check_config(config).map_err(|error| error.to_string())
}

/// Runs a node until a signal stops it. `args` are the command line's arguments, from which
/// `config` was read. On SIGHUP, the configuration is read again from these arguments.
///
/// Returns 0 after an orderly stop. After a failure it returns 1 and prints the reason on standard
/// error.
pub fn run(mut config: Config, args: &[String]) -> ExitCode {
    let is_configured_server = config.server;
    let logs = LogOptions {
        level: config.log_level.clone(),
        json: config.log_json,
        file: config.log_file.clone(),
        rotation: config.log_rotation.map(|asked| LogRotation {
            bytes: asked.bytes,
            age: asked.age,
            keep: asked.keep,
            wall: base::time::wall_millis,
        }),
    };
    #[cfg(feature = "failpoints")]
    if let Err(error) = crate::failpoint::start() {
        drop(writeln!(std::io::stderr().lock(), "==> failpoints: {error}"));
        return ExitCode::FAILURE;
    }
    let data_dir = config.data_dir.clone();
    let ran = init_logs(&logs)
        .map_err(|error| NodeError::Config(error.to_string()))
        .and_then(|(logs, monitor)| {
            data_dir.as_deref().map_or(Ok(()), mend_if_server)?;
            secure::apply_role(&mut config);
            secure::found_only_once(&mut config);
            let (main, raft) = runtimes(config.server).map_err(NodeError::Runtime)?;
            // Raft's runtime is dropped after the main one has finished its work.
            let raft = raft.as_ref().unwrap_or(&main).handle().clone();
            let start = Start { args, is_configured_server, logs, monitor, raft_runtime: raft };
            main.block_on(run_until_stopped(config, start))
        })
        .and_then(|afterwards| match afterwards {
            Afterwards::Exit => Ok(()),
            Afterwards::StartAgain(why) => Err(healing::start_again(why)),
        });
    match ran {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            if !matches!(error, NodeError::Fault(_)) {
                super::close_kept_ports();
            }
            if let Some(folder) = &data_dir {
                base::full_disk::note(folder);
            }
            // If standard error is closed, only the exit code reports the failure.
            drop(writeln!(std::io::stderr().lock(), "==> {error}"));
            if let Some(shortage) = data_dir.and_then(|dir| DataFolder::new(&dir).room_in_copies())
            {
                drop(writeln!(std::io::stderr().lock(), "==> {shortage}"));
            }
            ExitCode::FAILURE
        }
    }
}

/// This comes first, because one of those files has the node's role.
fn mend_if_server(dir: &Path) -> Result<(), NodeError> {
    if !identity::has_log(dir) {
        return Ok(());
    }
    let _lock = FolderLock::take(dir)?;
    healing::mend_own_files(dir)
}

/// Creates the main runtime and, on a server, one with a single thread for Raft.
///
/// Raft's tasks are short and wake each other, which costs least on one thread. This thread runs
/// nothing else, so a long answer of the HTTP API or the DNS server does not delay heartbeats.
pub fn runtimes(server: bool) -> std::io::Result<(Runtime, Option<Runtime>)> {
    healing::end_at_panic_of_raft();
    let raft =
        || Builder::new_multi_thread().worker_threads(1).thread_name("raft").enable_all().build();
    Ok((Runtime::new()?, server.then(raft).transpose()?))
}

/// What a node gets from its process besides the configuration.
struct Start<'a> {
    args: &'a [String],
    /// The option `server`, which the role in a certificate overrules.
    is_configured_server: bool,
    logs: LogHandle,
    monitor: LogMonitor,
    raft_runtime: Handle,
}

async fn run_until_stopped(config: Config, start: Start<'_>) -> Result<Afterwards, NodeError> {
    let Start { args, is_configured_server, logs, monitor, raft_runtime } = start;
    // A signal that isn't caught ends the process, so this comes before anything shows that the node runs.
    let mut signals = Signals::new().map_err(NodeError::Runtime)?;
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    let reloading = Reloading::new(logs, args, &config);
    raise_open_files_limit();
    data_dir::validate(&config)?;
    let definitions = Definitions::read(&config, options::scripts(&config))?;
    let data_dir = DataDir::create(&config)?;
    let _lock = FolderLock::take(data_dir.path())?;
    let local = LocalNode::load(config, data_dir.path(), raft_runtime)?;
    tokio::select! {
        biased;
        () = wait_for_id(&local) => {}
        () = signals.peek_stop() => return Ok(Afterwards::Exit),
    }
    let node = tokio::select! {
        biased;
        node = Node::start(&local, definitions, monitor) => node?,
        never = end_stuck_start(&mut signals) => match never {},
    };
    let pid_file = PidFile::write(local.config.pid_file.as_deref())?;
    systemd::report_ready();
    support::failpoint!("start.ready.after");
    let new_address = Box::pin(wait_for_new_address(local.config.bind_addr, args));
    let new_role = local.identity.role_changed(is_configured_server);
    let own_files = healing::OwnFiles::read(data_dir.path());
    let outcome = node.serve(signals, &reloading, new_address, new_role).await;
    if matches!(outcome, Ok(Afterwards::StartAgain(healing::RestartReason::HealsDamage))) {
        own_files.restore_missing()?;
    }
    drop(pid_file);
    outcome
}

/// Ends the process if it shall stop, but its start goes on for long. The data folder survives that like a crash.
#[expect(clippy::exit, reason = "half a node can't be stopped in order")]
async fn end_stuck_start(signals: &mut Signals) -> Infallible {
    signals.peek_stop().await;
    tokio::time::sleep(START_GRACE).await;
    tracing::warn!("stopped before the start was complete");
    std::process::exit(0)
}

/// Waits while another running agent has this node's id. This happens after a machine was cloned
/// together with its data folder. A second copy of a server's log must not take part in Raft,
/// because it would vote a second time under the same Raft id. Other nodes do not wait: a server
/// without a log has not voted yet, and a client agent never votes.
async fn wait_for_id(local: &LocalNode) {
    if local.config.server && identity::has_log(&local.data_dir) {
        let (events, _unused) = mpsc::channel(1);
        gossip::wait_for_node_id(&options::gossip(local, None, events)).await;
    }
}
