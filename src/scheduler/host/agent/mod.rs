//! The scheduler's part on each host: it makes the Engine match the host's assignments.
//!
//! `link` talks to the store: it holds the host's lease, reads the assignments and writes the reports.
//! `reconcile` compares them with the Engine, `steps` decides the next thing to do for one container, and
//! `images`, `work` and `calls` do it. `rollout_check` says whether a new container works. That
//! decision follows from the order and from what the Engine has, so the host keeps no progress, and an agent
//! that was killed at any moment goes on where it was.
//!
//! An order that is not carried out has an error or a [`Hold`](fleet_types::reasons::Hold) in its report. `Reconciler::advance` chooses
//! the hold, and `holds` reports it when it has lasted.
//!
//! `projects` says which projects have to be compared, and `removed` which containers a user has removed for good.
//! `route_ports` looks whether routes find their ports open, `sampling` measures what the host uses, and `sweeping` removes old images.
//! `handover` makes a primary give up its role, and `former` removes what an earlier agent of this host has left.
//! `data_gate` keeps containers from starting on empty or older data, and `disk_gate` without the disk of a bind mount.
//! `replaced` removes the containers that a failover has left here.
//!
//! Without the store, the containers are left alone. Only singletons and [fenced](fleet_types::Instance::is_fenced) replicas are
//! stopped then, and `guard_note` remembers the latter for the next agent.

mod calls;
mod data_gate;
mod disk_gate;
mod former;
#[cfg(test)]
mod gate_tests;
mod guard_note;
mod handover;
#[cfg(test)]
mod hold_tests;
mod holds;
mod images;
mod last_lines;
mod leasing;
mod link;
mod projects;
mod reconcile;
mod removed;
mod replaced;
mod rollout_check;
mod route_ports;
mod sampling;
mod steps;
mod sweeping;
#[cfg(test)]
mod tests;
mod work;

pub use link::HostAgent;
