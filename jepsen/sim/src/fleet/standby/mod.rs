//! The seeds of `x-standby`: a project with a named volume and a bind mount, whose clients write all the time.
//!
//! The hosts of a `site` run the real agent on a simulated disk, and reach each other over a `network` that fails
//! independently of their links to the store. An `operator` gives commands during the `faults`. The `oracle` compares what
//! each container found at its start with what the clients had written. Start reading at `scenario`.

mod faults;
mod network;
mod operator;
mod oracle;
mod scenario;
mod site;

pub(super) use scenario::run;
