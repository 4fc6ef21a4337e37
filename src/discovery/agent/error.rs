//! The errors of the agent.

/// Why the agent rejects a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AgentError {
    /// No service with this id is registered here.
    #[error("unknown service {0:?}")]
    UnknownService(String),
    /// No check with this id is registered here.
    #[error("unknown check {0:?}")]
    UnknownCheck(String),
    /// There is no TTL check with this id.
    #[error("check {0:?} does not have an associated ttl")]
    NoTtl(String),
    /// The agent already has the maximum number of registrations.
    #[error("more than {0} registrations")]
    TooMany(usize),
    /// The check runs a program, which the configuration does not allow. The message is the same as
    /// in Consul.
    #[error("{0}")]
    ScriptsOff(&'static str),
    /// The registration could not be written to disk, or the agent is stopping. When the agent
    /// starts, this can also mean that its files cannot be read, or that it cannot create an HTTP
    /// client for the checks.
    #[error("cannot keep the registration: {0}")]
    Disk(String),
}
