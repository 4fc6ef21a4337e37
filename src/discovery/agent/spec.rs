//! The definition of a check, and which checks may run programs on this host.

use std::path::PathBuf;

use base::model::{Check, CheckKind};
use serde::{Deserialize, Serialize};

use super::error::AgentError;

/// The definition of a check. It is written to disk as JSON, so its field names must not change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckSpec {
    /// Id, name, notes, service, initial status, kind and definition.
    /// [`super::Agent::register_service`] fills in an empty id or name as Consul does
    /// (`service:<id>`, `service:<id>:1`…).
    pub check: Check,
    /// How the check runs. These parts of the definition never leave this host.
    pub how: CheckRun,
    /// How many passing results in a row make the check passing. With 0 and 1, the first one is
    /// enough.
    pub success_before_passing: u32,
    /// How many failures in a row make the check a warning. 0 means the value of
    /// `failures_before_critical`.
    pub failures_before_warning: u32,
    /// How many failures in a row make the check critical. With 0 and 1, the first one is enough.
    pub failures_before_critical: u32,
    /// Maximum number of bytes of output to keep. 0 means the limit of the agent, and higher values
    /// are reduced to that limit.
    pub output_max: usize,
    /// Whether the check comes from a configuration file of this host and not over the network.
    pub from_file: bool,
}

/// What a check needs to run, by kind. An empty text means that the field is not set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckRun {
    /// The program of a script or Docker check and its arguments. They are not passed to a shell.
    pub args: Vec<String>,
    /// The container in which a Docker check runs its program.
    pub container: String,
    /// The shell of a Docker check. It is stored but not used, because `args` has the whole
    /// command.
    pub shell: String,
    /// `host:port` of a UDP check.
    pub udp: String,
    /// `host:port` or `host:port/service` of a gRPC check.
    pub grpc: String,
    /// `host:port` of an HTTP/2 ping.
    pub h2ping: String,
    /// Whether a gRPC, HTTP/2 or TCP check uses TLS.
    pub tls: bool,
    /// The name in the server's certificate, if it is different from the host in the address.
    pub tls_server_name: String,
    /// Whether an HTTP check uses the status of a redirect instead of following it.
    pub disable_redirects: bool,
    /// The node that an alias check follows. Empty means this node.
    pub alias_node: String,
    /// The id of the service that an alias check follows. Empty means only the node.
    pub alias_service: String,
    /// The network namespace of the container from which the check connects. `None` means that of
    /// the host. Only this agent sets it, from what the container engine reports: a definition that
    /// comes over HTTP or from a file can't choose a namespace.
    pub namespace: Option<PathBuf>,
    /// Whether the check reaches only its own target, as those of containers do: it ignores the
    /// proxies of this program's environment, and follows no redirect to another address or port.
    /// Only this agent sets it.
    pub is_direct: bool,
}

/// The TTL of the checks of a container whose status the agent sets itself, and which must never expire: ten years.
pub const TTL_NEVER_MS: u64 = 87_600 * 3_600 * 1_000;

/// What follows the id of a service in the id of the check that mirrors its container's `HEALTHCHECK`.
pub const HEALTH_SUFFIX: &str = ":health";
/// The output of that check until the Engine has one.
pub const HEALTH_STARTING: &str = "the container's health check has not passed yet";

impl CheckSpec {
    /// What stands in place of an output that only users of Docker may read. `None` for other checks: every user
    /// can connect to a container's port.
    pub(super) fn output_hint(&self) -> Option<&'static str> {
        match self.check.kind {
            _ if !self.how.is_direct => None,
            CheckKind::Docker | CheckKind::Script => {
                Some("its output is not shown, because it may have secrets")
            }
            _ => self
                .check
                .id
                .ends_with(HEALTH_SUFFIX)
                .then_some("\"docker inspect\" on its host shows the output"),
        }
    }

    /// Whether a container has asked for this check, which runs a program in that container.
    pub(super) fn is_container_command(&self) -> bool {
        self.check.kind == CheckKind::Docker && self.how.is_direct
    }
}

/// Which checks may run programs, on this host or in a Docker container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scripts {
    /// No check.
    #[default]
    Off,
    /// Checks from the configuration files of this host.
    FromFiles,
    /// All checks, also those that are registered over HTTP.
    On,
}

impl Scripts {
    /// Validates that this check may run.
    ///
    /// # Errors
    ///
    /// [`AgentError::ScriptsOff`] if the check runs a program and this setting does not allow that.
    ///
    /// Source: Consul agent configuration, "enable_script_checks".
    pub fn validate(self, spec: &CheckSpec) -> Result<(), AgentError> {
        let runs_program = match spec.check.kind {
            CheckKind::Script | CheckKind::Docker => true,
            CheckKind::None
            | CheckKind::Ttl
            | CheckKind::Http
            | CheckKind::Tcp
            | CheckKind::Maintenance
            | CheckKind::Udp
            | CheckKind::Grpc
            | CheckKind::H2ping
            | CheckKind::Alias
            | CheckKind::Session => false,
        };
        let allowed = match self {
            Self::Off => false,
            Self::FromFiles => spec.from_file,
            Self::On => true,
        };
        if !runs_program || allowed {
            return Ok(());
        }
        Err(AgentError::ScriptsOff(if spec.from_file {
            "Scripts are disabled on this agent; to enable, configure 'enable_script_checks' or \
             'enable_local_script_checks' to true"
        } else {
            "Scripts are disabled on this agent from remote calls; to enable, configure \
             'enable_script_checks' to true"
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_run_only_if_the_operator_allows_them() {
        let spec = |kind, from_file| {
            let check = Check { kind, ..Check::default() };
            CheckSpec { check, from_file, ..CheckSpec::default() }
        };
        for kind in [CheckKind::Script, CheckKind::Docker] {
            for (scripts, file, network) in [
                (Scripts::Off, false, false),
                (Scripts::FromFiles, true, false),
                (Scripts::On, true, true),
            ] {
                assert_eq!(scripts.validate(&spec(kind, true)).is_ok(), file, "{scripts:?}");
                assert_eq!(scripts.validate(&spec(kind, false)).is_ok(), network, "{scripts:?}");
            }
        }
        assert_eq!(Scripts::Off.validate(&spec(CheckKind::Http, false)), Ok(()));
        let text = Scripts::FromFiles.validate(&spec(CheckKind::Script, false)).unwrap_err();
        assert!(text.to_string().contains("from remote calls"), "{text}");
    }
}
