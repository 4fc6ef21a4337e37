//! Why an import fails.

use tonic::{Code, Status};

use super::BoltError;

/// Why etcd's database can't be imported.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// The file can't be read.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// Its pages are invalid.
    #[error(transparent)]
    Bolt(#[from] BoltError),
    /// It doesn't end with a checksum.
    #[error(
        "the file has no checksum. If it is member/snap/db of a stopped etcd, add --skip-hash-check"
    )]
    NoChecksum,
    /// It was changed after it was saved.
    #[error("the file is damaged: its checksum is wrong")]
    WrongChecksum,
    /// A record of this bucket can't be decoded.
    #[error("the bucket {0:?} of the file has an invalid record")]
    InvalidRecord(String),
    /// The format has this unknown version.
    #[error("the file is of etcd {0}, and only those of 3.4 to 3.7 can be imported")]
    LaterVersion(String),
    /// A record has these many bytes, which no command of the store can hold.
    #[error(
        "the file has a record of {0} bytes, which is too large. Delete that key, compact, and save again"
    )]
    RecordTooLarge(usize),
    /// All but the keys and leases has more than these many bytes.
    #[error("the users, roles and members of the file have more than {0} bytes")]
    TooManySettings(usize),
    /// The data needs more than these many bytes.
    #[error(
        "the data exceeds the quota of {0} bytes. Raise the quota, or compact etcd and save again"
    )]
    OverQuota(u64),
    /// The server has refused, or the connection has failed.
    #[error("{}", explain(.0))]
    Server(Status),
}

fn explain(status: &Status) -> String {
    let advice = match status.code() {
        Code::Unimplemented => ". The endpoint must be Portolan's port for etcd's clients",
        Code::ResourceExhausted => {
            ". The file may have a value above this cluster's limit for requests"
        }
        Code::Unknown | Code::Internal | Code::Cancelled | Code::Unavailable => {
            ". If the server had received everything, the import may have taken effect"
        }
        _ => "",
    };
    format!("{}{advice}", status.message())
}

impl From<ImportError> for Status {
    fn from(error: ImportError) -> Self {
        Self::invalid_argument(error.to_string())
    }
}
