//! The links between datacenters.
//!
//! Each datacenter keeps its own Raft, gossip and authority. A **link** is a record on both sides that pins the
//! other side's name and key. One TLS connection (`wire`) carries its requests in both directions, so one side
//! may be behind NAT. Start reading at [`Datacenters`], then `forward` and `supervisor`.
//!
//! The server at each end of a connection is its **holder**. Nobody elects it, because a takeover must not wait
//! for Raft. The servers of a datacenter report their connections to each other, and dial in turn when they see
//! no good one. So there may be two connections for a moment. Both sides then use the same one, and the other
//! closes after its last request.
//!
//! | | pure decisions | carried out by |
//! |---|---|---|
//! | who may link | `admission` | `commands`, `dial`, `handshake` |
//! | which datacenters exist | `sites` | `store`, `held` |
//! | which way a request takes | `routes` | `forward`, `serve` |
//! | who dials, and when | `takeover` | `supervisor`, `reports` |

mod admission;
mod announcement;
mod bounds;
mod commands;
mod dial;
mod error;
mod forward;
mod handle;
mod handshake;
mod held;
mod host;
mod limits;
mod line;
mod messages;
#[cfg(test)]
mod pins;
mod records;
mod reports;
mod routes;
mod serve;
mod sites;
mod state;
mod status;
mod store;
mod supervisor;
mod takeover;
#[cfg(test)]
mod tests;
mod wire;

pub use commands::Invitation;
pub use error::{LinkError, is_unreachable};
pub use handle::Datacenters;
pub use host::{ADDRESS_TAG, Host, Options, PORT_TAG};
pub use limits::{DATACENTERS_MAX, HOPS_MAX, REQUEST_TIME_MAX, REQUESTS_MAX, WAITS_MAX};
pub use records::LinkKind;
pub use status::LinkStatus;
pub use wire::{Refusal, Shared, WireError};
