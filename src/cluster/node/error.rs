//! The errors that prevent a node from starting, or that stop a running node.

use std::path::PathBuf;

use server::replica;

/// The reason why a node did not start, or why it stopped without being asked to. Each error is
/// shown to the operator as one line.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The configuration is wrong, or this host cannot do what the configuration asks for.
    #[error("{0}")]
    Config(String),
    /// The async runtime cannot start, because the system gives no threads or file descriptors.
    #[error("cannot start the runtime: {0}")]
    Runtime(std::io::Error),
    /// A port cannot be opened. The fields are the port's option, the address and the reason.
    #[error("cannot listen on {1} ({0}): {2}")]
    Listen(&'static str, String, String),
    /// A file or folder cannot be used. The fields are its path and the reason.
    #[error("{path}: {1}", path = .0.display())]
    File(PathBuf, String),
    /// The replica cannot start.
    #[error(transparent)]
    Replica(#[from] replica::StartError),
    /// This node could not join the cluster: no configured address answered, or another running
    /// server has the same node id.
    #[error("{0}")]
    Alone(String),
    /// A running node cannot continue: the disk failed, the stored data is damaged, or a task
    /// panicked.
    #[error("stopped by a fault: {0}")]
    Fault(String),
}

impl NodeError {
    /// The error for a file or folder that the system refuses to open, read or write.
    pub fn file(path: impl Into<PathBuf>, error: &std::io::Error) -> Self {
        Self::File(path.into(), error.to_string())
    }
}
