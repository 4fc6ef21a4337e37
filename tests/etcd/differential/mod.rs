//! Sends the same requests of the v3 API to the real etcd 3.5 and to our servers, and compares the answers.
//!
//! Requests and answers are JSON, so that one sequence serves gRPC and the gateway. `sequences.rs` runs
//! random requests from a seed. `scripts.rs` runs the unusual ones of `unusual.txt`, and `intended.txt`, which
//! lists each intended difference with its reason. `normal_form.rs` names what is never compared.

mod normal_form;
mod pair;
mod requests;
mod scripts;
mod sequences;
mod side;
mod watches;
