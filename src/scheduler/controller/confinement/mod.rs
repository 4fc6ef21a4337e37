//! Keeps a token for single projects inside of them.
//!
//! Such a token has two ways to the hosts. `review` checks its commands, by the rules of [`fleet_types::confinement`] and by
//! what the Engines have under the names of its images and volumes. [`Gate`] stands in its streams to the Engines:
//! `requests` has the list of what it may ask, and `decide` looks at the container, image or volume that it names.
//! `readers` takes the secrets out of the answers for a token that only reads.
//!
//! The gate never passes on the bytes of a request. It reads the request, and writes a new one from the parts that it
//! has checked, so an Engine can't understand something else than the gate has.
//!
//! No image is built or loaded through the gate. A session of BuildKit and an archive can both set any tag, and a
//! build can use the host's network. So the token's images come from a registry, or are on a host already.

mod answers;
mod decide;
mod gate;
mod readers;
mod requests;
mod review;

pub use gate::Gate;
pub use requests::engine_requests;
pub(crate) use review::Review;
