//! Sends the same requests to the real ZooKeeper 3.8 and to our servers, and compares answers, `Stat`s and events.
//!
//! `sequences.rs` runs random steps from a seed, then the requests of `unusual.rs`, then `intended.rs`, which lists
//! each intended difference with its reason. `side.rs` says how numbers that must differ are compared.

mod intended;
mod random;
mod requests;
mod sequences;
mod side;
mod unusual;
