//! `portolan etcd` in place of etcd's program, and the members that clients see.

mod members;
mod mistakes;
mod peers;
mod process;
mod start;
