//! Imports the state from a snapshot that Consul saved, in the format of Consul 1.8.7.
//!
//! The state is a header, followed by records. Each record is one byte for its type, and then its
//! value in MessagePack. Start reading with [`Reader`]. Records that Portolan doesn't support are
//! not imported, but counted by type and reported, see [`LeftOut`]. An unknown type or any damage
//! fails the whole import, so that a state is never restored only in part.
//!
//! Four things are left out on purpose:
//! - The nodes, instances and checks that Consul has copied from a peer.
//! - The ids of nodes that ran an agent. The agents of this cluster have new ids, and an agent
//!   can't register a node name that belongs to another id.
//! - The instances of the service `consul`. They are the servers of the old cluster.
//! - The last index of the old cluster. The records keep their indexes, and new indexes begin above
//!   the highest index of a record.

mod kind;
mod logins;
mod mesh;
pub mod msgpack;
mod read;
mod record;
mod tokens;

pub use kind::LeftOut;
pub use read::StateError;
pub(super) use read::{Reader, is_consul_state};
