//! The [`Runtime`](crate::Runtime) for a Docker Engine.
//!
//! All that must outlive the agent is in the labels of the containers and in two folders, so every
//! call can be repeated after a crash. `watch` keeps a cache of the containers, which `observe` reads
//! from the Engine's descriptions, and `inventory` and `usage` describe the host. `request` completes
//! a template for one container, `create` sends it, and `deliver` and `files` write what travels with it.
//! `serving` tells the balancer which containers are ready, and `leave` takes one out before it stops.
//! `proxied` finds those behind a proxy that reads Docker's socket.
//! `measure` takes samples, for which `cgroup` reads the containers' control groups. `logs` limits their logs.
//! `save_log` keeps the end of one. `sweep` removes old images. `replaced` notices a path that was replaced under its mount.
//! `bindings` has the addresses of published ports. `store_ports` opens the port of `x-store`, and `dial` connects to a port.
//! `roles` checks which copies are primaries: `role_probe` runs the test, and `role_state` interprets its results.
//! `standby` puts the containers of a project with `x-standby` on its data in the pool. `anonymous` watches which volumes are empty.
//! `former` finds and removes the containers of an earlier agent, and `set_aside` keeps those that a failover has replaced.
//! `volumes` has the stamps and the foreign writers of volumes, and `interruptions` the stops that no order has asked for.
//! `boot` says which containers the Engine must not start after a boot, and `disks` finds the disk of a bind mount.
//!
//! There is no background task: the Engine's events are received while a caller waits for a change.
//! Start reading at `runtime`.

mod anonymous;
mod bindings;
mod boot;
mod cgroup;
mod create;
mod deliver;
mod dial;
mod disks;
mod engine;
mod files;
mod former;
mod hooks;
mod interruptions;
mod inventory;
mod leases;
mod leave;
mod left_behind;
mod logs;
mod luggage;
mod measure;
mod observe;
mod pre_start;
mod proxied;
mod replaced;
mod request;
mod role_probe;
mod role_state;
mod roles;
mod runtime;
mod save_log;
mod serving;
mod set_aside;
mod standby;
mod store_ports;
mod sweep;
mod take_over;
mod usage;
mod volumes;
mod watch;

pub use boot::Boot;
pub use dial::connect_to_port;
pub use runtime::{Docker, DockerOptions};
pub use store_ports::{StorePorts, StoreUser};
