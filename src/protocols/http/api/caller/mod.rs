//! The caller of a request, and its rights.
//!
//! Each route names its right, and the listener (`rights`) or a token (`token`, `admission`) gives it.
//!
//! A request that changes containers gives the caller what Docker's socket would give. So it is
//! accepted from the same users. The kernel names the user at the other end of a connection
//! (`owner`), and the permissions of the socket decide (`permission`). Start reading at `guard`.
//! In a secure cluster, most other requests without a token also depend on that user (`local_users`).
//! A request for another datacenter gets its rights there (`target`). The read of one key has a shorter way (`key_permit`).

mod admission;
mod guard;
mod key_permit;
mod local_users;
mod owner;
mod permission;
mod rights;
mod target;
mod token;

pub(super) use admission::{Admitted, admit};
pub(super) use guard::require_docker_user;
pub(super) use key_permit::KeyPermit;
pub(super) use local_users::Proof;
pub(super) use rights::Right;
pub(super) use target::run_remote;
