//! The identities of hosts, and what each caller may do.
//!
//! A secure cluster has one authority, whose key is in the store. Each host makes a key of its own and
//! gets a certificate with its node id and its role. With it, the host reaches the servers over mutual
//! TLS. The servers keep a record of each host, and that record decides at each connection and request.
//! So certificates never expire, and there are no lists of revoked ones.
//!
//! | where | module | what it does |
//! |---|---|---|
//! | both | `keys`, `certificate` | keys, the join secret's proofs; issuing and reading certificates |
//! | each host | `identity`, `stored`, `follow` | this host's key and certificate, and keeping them current |
//! | | `wire` | TLS on the servers' port, beside the encryption with the gossip key |
//! | | `hosts` | TLS between any two hosts |
//! | | `configured` | TLS with the certificates of Consul's options, until a host has an identity |
//! | servers | `registry` | the records, and the caller of a connection |
//! | | `policy`, `scheduled` | [`decide`]: whether a caller may send a request |
//! | | `link` | [`LinkPolicy`]: what another datacenter may ask |
//! | | `enrol`, `manage` | plans: the answer to a new host, and what an administrator changes |
//!
//! Start reading at [`Registry`], then [`decide`].
//!
//! # Decisions
//!
//! - **The join secret never travels.** A new host proves it with an HMAC over its id and key, on a
//!   connection under the gossip key. So TLS is always mutual, with the ordinary checks of rustls.
//! - **A certificate has a generation**, which grows with each change of the host's role or key. One that
//!   is newer than a server's record counts by itself. So a server that has slept accepts a leader that
//!   was promoted meanwhile, and hosts that joined after a backup come back after its restore.
//! - **No clock decides.** A host whose clock is years off works, and `status` reports the clock.
//! - **Keys are Ed25519**, because any random text is such a key: a Helm chart can make the authority.

mod certificate;
mod configured;
mod enrol;
mod follow;
mod hosts;
mod identity;
mod keys;
mod link;
pub mod manage;
mod policy;
mod registry;
mod report;
mod scheduled;
mod stored;
#[cfg(test)]
mod tests;
mod wire;

pub use certificate::{Authority, Claim, NAMES_MAX, is_allowed_name};
pub use configured::{Configured, TlsOptions};
pub use enrol::{Step, enrol};
pub use follow::Follower;
pub use identity::{Identity, IdentityError, Options};
pub use keys::{PrivateKey, fingerprint, random_secret};
pub use link::{InputLimits, LinkDenied, LinkPolicy};
pub use policy::{Denied, Facts, decide};
pub use registry::{Caller, ClusterRecord, Edit, HostRecord, Presented, Registry, Stage, State};
pub use report::{Problem, Report};
pub use scheduled::leave_scheduler;
pub use stored::{IDENTITY_FILE, SECRET_CHARS_MIN, StoredRole, stored_role};
pub use wire::{Wire, halves};
