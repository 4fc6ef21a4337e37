//! `cluster`: makes this host the first of a new cluster, or a member of an existing one.
//!
//! The commands write the file `cluster.hcl` beside the other configuration files, and start the
//! service that the package has installed (`commands`). A new host first joins as an agent, with the
//! address and the key of a `token`. It becomes a server if fewer than three are alive (`servers`).

mod commands;
mod servers;
mod token;

pub(super) use commands::Cluster;
