//! Answers the Docker Engine for the agent, so that an agent that doesn't run can't harm Docker.
//!
//! The Engine needs an answer from the driver of a network to stop a container, and even to start
//! itself. It waits for ever if the driver's socket accepts and nobody answers, and 15 s for each call
//! if there is no socket. So in the package, this small process has the socket. It reads no
//! configuration and no data, and has nothing that could keep it from starting.
//!
//! `serve` passes each call on to the agent (`agent`). If the agent doesn't answer, `outage` decides
//! whether the call waits, as during a restart, or `stand_in` answers it. Start reading at `serve`.
//!
//! systemd could pass the socket to the agent itself. But then each call starts the agent, also one
//! that was stopped on purpose, and nobody answers while it fails.

mod agent;
mod outage;
mod serve;
mod stand_in;

pub use agent::agent_listens;
pub use serve::run;
pub use stand_in::stand_in;
