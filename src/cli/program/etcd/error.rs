//! What can be wrong with etcd's flags. Where etcd has the same error, it has the same text.

use std::fmt::Display;

use base::go_flag::GoFlagError;
use etcd_api::Url;

/// Why the flags start no server.
#[derive(Debug, thiserror::Error)]
pub(super) enum FlagError {
    #[error("help requested")]
    Help,
    #[error(transparent)]
    Syntax(#[from] GoFlagError),
    #[error("'{0}' is not a valid flag")]
    NoFlag(String),
    #[error("`etcd {0}` is not supported; that of etcd's own program works in front of Portolan")]
    Subcommand(String),
    #[error("invalid value {value:?} for flag -{name}: {why}")]
    Invalid { name: String, value: String, why: String },
    #[error("--{0} is not supported. {1}")]
    Refused(&'static str, &'static str),
    #[error(
        "conflicting environment variable is shadowed by corresponding command-line flag: unset {0}, or remove the flag"
    )]
    Shadowed(String),
    #[error("{0}: {1}")]
    Within(String, Box<FlagError>),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Yaml(#[from] granit_parser::ScanError),
    #[error("line {0}: expected `name: value` with a plain value or a list, and without an alias")]
    Structure(usize),
    #[error("expected IP in URL for binding ({0})")]
    NoAddress(Url),
    #[error("--{0} must be \"host:port\" (unexpected empty host ({1}))")]
    NoHost(&'static str, Url),
    #[error("--advertise-client-urls is required when --listen-client-urls is set explicitly")]
    NotAdvertised,
    #[error("--{0} must be >0 (set to 0ms)")]
    Zero(&'static str),
    #[error(
        "--election-timeout[{0}ms] should be at least as 5 times as --heartbeat-interval[{1}ms]"
    )]
    ShortElection(u64, u64),
    #[error("--election-timeout[{0}ms] is too long, and should be set less than 50000ms")]
    LongElection(u64),
    #[error("min version (TLS1.3) is greater than max version (TLS1.2)")]
    TlsVersions,
    #[error("cipher suites cannot be configured when only TLS1.3 is enabled")]
    SuitesOfTls13,
    #[error("--{0} and --{1} are mutually exclusive")]
    Exclusive(String, String),
    #[error("--{0} needs --{1}")]
    Needs(String, String),
    #[error("--log-outputs requires a single file path when --log-rotate-config-json is defined")]
    RotatedFiles,
}

impl FlagError {
    pub(super) fn invalid(name: &str, value: &str, why: impl Display) -> Self {
        Self::Invalid { name: name.to_owned(), value: value.to_owned(), why: why.to_string() }
    }

    /// Adds the variable or the file that has the error.
    pub(super) fn within(self, source: &str) -> Self {
        Self::Within(source.to_owned(), Box::new(self))
    }
}
