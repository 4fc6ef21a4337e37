//! Jepsen-style tests for Portolan, Consul and etcd: workloads, fault injection and checkers.
//!
//! In a run, real clients send operations to real processes while a nemesis injects faults. The
//! operations are recorded in a [`history`]. The checkers read only that history, so a saved
//! history of any system can be checked again later. Start reading at [`run`].

pub mod checkers;
pub mod clients;
pub mod history;
pub mod lab;
pub mod nemesis;
pub mod planted;
pub mod power;
pub mod random;
pub mod report;
pub mod run;
pub mod targets;
pub mod workloads;
