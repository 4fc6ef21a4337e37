//! Routines of operators in a random order, on three members of `portolan etcd` and of `portolan zookeeper`.
//!
//! One key holds a counter, and a client reads it at every member all the time. It must never get less than the
//! last acknowledged write, unless the operator has asked for that. A second cluster would lack the later writes,
//! so this also finds one. The commands are those of the pages with recipes. Start reading in `run.rs`.

mod etcd;
mod run;
mod zookeeper;
