//! `node` and `secure`: the commands with which an administrator manages the hosts of a cluster.

mod list;
mod local_users;
mod node;
mod remove;
mod secure;
mod settings;
mod standbys;
mod tokens;
mod traffic;

pub(super) use node::Node;
pub use remove::remove_all_but;
pub(super) use secure::Secure;
pub(super) use standbys::{Duty, Role};
pub use traffic::encrypt_traffic;
