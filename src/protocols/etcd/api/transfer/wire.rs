//! The messages of an import. This method is Portolan's own.

use std::fmt;

use bytes::Bytes;

/// Takes a stream of [`ImportRequest`], and returns one [`Summary`].
pub(crate) const IMPORT_PATH: &str = "/portolan.Transfer/Import";

/// An entry of a bucket in etcd's database.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Record {
    #[prost(string, tag = "1")]
    pub bucket: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    pub value: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ImportRequest {
    /// In the order of the file.
    #[prost(message, repeated, tag = "1")]
    pub records: Vec<Record>,
    /// Whether the keyspace may have data.
    #[prost(bool, tag = "2")]
    pub overwrite: bool,
    /// A stream that ends without this changes nothing.
    #[prost(bool, tag = "3")]
    pub is_last: bool,
}

/// What an import carries, and what it doesn't.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Summary {
    /// The revision of the file.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// The number of versions of keys, with deletions.
    #[prost(uint64, tag = "2")]
    pub versions: u64,
    /// The number of leases.
    #[prost(uint64, tag = "3")]
    pub leases: u64,
    /// The number of users.
    #[prost(uint64, tag = "4")]
    pub users: u64,
    /// The number of roles.
    #[prost(uint64, tag = "5")]
    pub roles: u64,
    /// A sentence for each thing that is left out or changed.
    #[prost(string, repeated, tag = "6")]
    pub notes: Vec<String>,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = [
            (self.versions, "key version"),
            (self.leases, "lease"),
            (self.users, "user"),
            (self.roles, "role"),
        ];
        let [versions, leases, users, roles] = counts
            .map(|(count, what)| format!("{count} {what}{}", if count == 1 { "" } else { "s" }));
        write!(f, "revision {} with {versions}, {leases}, {users} and {roles}", self.revision)
    }
}
