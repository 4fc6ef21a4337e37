//! Starts the agent: loads the registrations from disk, and starts their checks and anti-entropy.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Tasks;
use base::model::Node;
use base::{limits, time};
use client::Client;

use super::anti_entropy::AntiEntropy;
use super::changes;
use super::checks::{CheckTls, Checker};
use super::disk::{Batch, Disk, Stored};
use super::error::AgentError;
use super::handle::Agent;
use super::registry::Registry;
use super::spec::Scripts;
use super::state::LocalState;

/// The options of the agent.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// This node as the catalog shows it: id, name, address, tagged addresses and metadata.
    pub node: Node,
    /// The directory of the registrations; `None` to keep them in memory only.
    pub dir: Option<PathBuf>,
    /// The average time that a new output of a check waits before it is pushed, if the status is
    /// the same. The actual time is random, between half and one and a half times this value. With
    /// zero, new outputs are pushed at once. Consul: `check_update_interval`, 5 min.
    pub output_interval: Duration,
    /// Maximum number of bytes of output that a check keeps. 0 means
    /// [`limits::CHECK_OUTPUT_BYTES_MAX`], and higher values are reduced to that limit. Consul:
    /// `check_output_max_size`.
    pub output_max: usize,
    /// Whether the outputs of checks are discarded. Consul: `discard_check_output`.
    pub discard_output: bool,
    /// Which checks may run programs.
    pub scripts: Scripts,
}

impl Agent {
    /// Loads the registrations from disk, and starts their checks and anti-entropy.
    ///
    /// `member_count` returns the number of cluster members. The more members there are, the less
    /// often each agent compares its registrations with the catalog. The caller must run within
    /// tokio's runtime. This function blocks while it reads the disk, so call it only when the
    /// program starts.
    ///
    /// # Errors
    ///
    /// [`AgentError::Disk`] if `options.dir` cannot be created or read. The same error reports that
    /// TLS is not usable, so that no HTTP client can be built for the checks. A damaged file is not
    /// an error: it is logged and renamed.
    pub fn start(
        options: Options,
        client: Client,
        member_count: impl Fn() -> usize + Send + Sync + 'static,
        tasks: &Tasks,
    ) -> Result<Self, AgentError> {
        Self::start_with(options, None, client, member_count, tasks)
    }

    /// The same for an agent whose checks may use its certificates.
    ///
    /// # Errors
    ///
    /// Those of [`Self::start`].
    pub fn start_with(
        options: Options,
        tls: Option<CheckTls>,
        client: Client,
        member_count: impl Fn() -> usize + Send + Sync + 'static,
        tasks: &Tasks,
    ) -> Result<Self, AgentError> {
        let agent = Self::load_with(options, tls, Some(client.clone()), tasks)?;
        let sync = AntiEntropy::new(client, Arc::clone(&agent.state), Box::new(member_count));
        let run = sync.run(tasks.shutdown());
        tasks.spawn(run);
        tasks.spawn(changes::reap(agent.clone(), tasks.shutdown()));
        Ok(agent)
    }

    /// Starts the agent without anti-entropy. The agent then reads the catalog only for alias
    /// checks.
    #[cfg(test)]
    pub(super) fn load(
        options: Options,
        client: Option<Client>,
        tasks: &Tasks,
    ) -> Result<Self, AgentError> {
        Self::load_with(options, None, client, tasks)
    }

    fn load_with(
        options: Options,
        tls: Option<CheckTls>,
        client: Option<Client>,
        tasks: &Tasks,
    ) -> Result<Self, AgentError> {
        let scripts = options.scripts;
        let (disk, stored) = match &options.dir {
            Some(dir) => open(dir, scripts)?,
            None => (None, Stored::default()),
        };
        let output_max = match options.output_max {
            0 => limits::CHECK_OUTPUT_BYTES_MAX,
            own => own.min(limits::CHECK_OUTPUT_BYTES_MAX),
        };
        let mut registry = Registry::new(options.node, options.output_interval);
        (registry.output_max, registry.discard_output) = (output_max, options.discard_output);
        let starts = registry.load(stored, time::now());
        let state = Arc::new(LocalState::new(registry, disk));
        let checker = Checker::new(Arc::clone(&state), tasks.clone(), client, output_max, tls)?;
        checker.start_all(starts);
        Ok(Self {
            state,
            checker,
            events: Arc::default(),
            scripts,
            container_commands: Arc::default(),
            tasks: tasks.clone(),
            unapplied_options: Arc::default(),
        })
    }
}

/// Opens the directory and loads the registrations. A check is removed if it runs a program and
/// `scripts` no longer allows that, as in Consul. The command of a container stays until the
/// container is looked at, because another option may allow it.
fn open(dir: &Path, scripts: Scripts) -> Result<(Option<Disk>, Stored), AgentError> {
    let failed = |error: io::Error| AgentError::Disk(error.to_string());
    let (disk, mut stored) = Disk::open(dir).map_err(failed)?;
    let mut removed_checks = Vec::new();
    stored.checks.retain(|(spec, _)| match scripts.validate(spec) {
        Err(error) if !spec.is_container_command() => {
            tracing::warn!(check = spec.check.id, %error, "removed a stored check");
            removed_checks.push(spec.check.id.clone());
            false
        }
        _ => true,
    });
    disk.write(&Batch { removed_checks, ..Batch::default() }).map_err(failed)?;
    Ok((Some(disk), stored))
}
