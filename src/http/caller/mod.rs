//! The caller of a request, and its rights.
//!
//! Each route names its right, and the listener gives it (`rights`).
//!
//! A request that changes containers gives the caller what Docker's socket would give. So it is
//! accepted from the same users. The kernel names the user at the other end of a connection
//! (`owner`), and the permissions of the socket decide (`permission`). Start reading at `guard`.

mod guard;
mod owner;
mod permission;
mod rights;

pub(super) use guard::require_docker_user;
pub(super) use rights::Right;
