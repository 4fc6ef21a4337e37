//! `portolan etcd` in place of etcd's program, and the members that clients see.

mod members;
mod mistakes;
mod peers;
pub(crate) mod process;
mod start;
