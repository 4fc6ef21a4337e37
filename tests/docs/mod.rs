//! The manual below `docs/`: its generated parts match the program, and it stays within its budget.
//!
//! `make docs` writes the generated parts, and `.ci/site` checks the links. `first_steps.rs` runs the README's requests.

mod budget;
mod generated;
mod limits;
mod options;
mod pages;
mod ports;
