//! Why a configuration is not accepted. No text has the value of a key, which may be a secret.

use std::io;
use std::path::PathBuf;

use super::table::USAGE;

#[derive(Debug, thiserror::Error)]
pub(super) enum ConfigError {
    #[error("{USAGE}")]
    Usage,
    #[error("unknown flag {0}\n{USAGE}")]
    Flag(String),
    #[error("{path}: {1}", path = .0.display())]
    File(PathBuf, io::Error),
    #[error("{path}:{1}: malformed \\uxxxx encoding. A backslash is written as \\\\", path = .0.display())]
    Escape(PathBuf, usize),
    /// `key` includes the place where it is set.
    #[error("{key}: {reason}")]
    Invalid { key: String, reason: String },
    #[error("{0} is not supported. {1}")]
    Refused(String, &'static str),
    #[error("{0} is not set")]
    Missing(String),
    #[error("{} must have the N of this server's server.N line, and nothing else", .0.display())]
    MyId(PathBuf),
    #[error("myid is {0}, but there is no line server.{0}")]
    NoOwnLine(u64),
    #[error("all servers are observers; at least one must be a participant")]
    NoParticipant,
    #[error("{0}: {1}")]
    Tls(&'static str, tls::TlsError),
}
