//! The runtimes, the folders and the end of a member's process.

use std::fs::{DirBuilder, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::sync::Arc;

use agent::raise_open_files_limit;
use base::lifecycle::Tasks;
use base::model::{Member, MemberStatus, VERSION_TAG};
use node::signals::{Received, Signals};
use node::{NodeError, healing, runtimes};
use server::replica::Replica;
use tokio::runtime::{Handle, Runtime};

/// Runs a member on the main runtime. `run` gets the runtime for Raft.
pub(crate) fn block_on<F: Future>(run: impl FnOnce(Handle) -> F) -> Result<F::Output, NodeError> {
    raise_open_files_limit();
    let (main, raft) = runtimes(true).map_err(NodeError::Runtime)?;
    let ended = main.block_on(Box::pin(run(raft.as_ref().unwrap_or(&main).handle().clone())));
    // A look-up of a name may still run.
    [main].into_iter().chain(raft).for_each(Runtime::shutdown_background);
    Ok(ended)
}

pub(crate) async fn stop_signal(signals: &mut Signals) {
    while signals.next().await == Received::Reload {}
    tracing::info!("received signal; shutting down");
}

/// Waits for a signal, or for a fault of the replica or of the tasks on either runtime.
pub(crate) async fn wait_for_end(
    replica: &Replica,
    signals: &mut Signals,
    tasks: [&Tasks; 2],
) -> Result<(), NodeError> {
    let mut faults = replica.fault();
    let fault = tokio::select! {
        () = stop_signal(signals) => return Ok(()),
        Ok(fault) = faults.wait_for(Option::is_some) => fault.clone(),
        () = tasks[0].failed() => None,
        () = tasks[1].failed() => None,
    };
    Err(NodeError::Fault(fault.unwrap_or_else(|| "a task has panicked".to_owned())))
}

/// Starts this process again if its replica has stopped for damage which that heals. Returns only otherwise.
pub(crate) fn restart_if_healing(replica: &Replica) -> Result<(), NodeError> {
    if replica.heals_by_restart() {
        Err(healing::start_again(healing::RestartReason::HealsDamage))
    } else {
        Ok(())
    }
}

/// Creates a folder that other users can't enter, and its parents. They outlast a loss of power.
pub(crate) fn create_private(path: &Path) -> Result<(), NodeError> {
    let failure = |error| NodeError::file(path, &error);
    let path = std::path::absolute(path).map_err(failure)?;
    let missing = path.ancestors().take_while(|folder| !folder.exists()).count();
    DirBuilder::new().recursive(true).mode(0o700).create(&path).map_err(failure)?;
    let mut parents = path.ancestors().skip(1).take(missing);
    parents.try_for_each(|parent| File::open(parent)?.sync_all()).map_err(failure)
}

/// A server in the form of gossip, from which the replica's gate reads its version.
pub(crate) fn gate_entry(datacenter: &str, number: u64, version: u32) -> Arc<Member> {
    Arc::new(Member {
        id: format!("{number:x}"),
        name: format!("{number:x}"),
        address: String::new(),
        port: 0,
        server_port: u16::MAX, // any port marks a server
        datacenter: datacenter.to_owned(),
        expect: 0,
        bootstrapped: true,
        tags: [(VERSION_TAG.to_owned(), version.to_string())].into(),
        status: MemberStatus::Alive,
        generation: 0,
        raft: number,
    })
}
