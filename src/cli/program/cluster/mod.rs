//! `cluster`: makes this host the first of a new cluster, or a member of an existing one.
//!
//! The `commands` write the file `cluster.hcl` beside the other configuration files, and start the service
//! that the package has installed (`place`). A new host joins with the address and the secrets of a join line.
//! In a secure cluster the servers choose its role (`enrolment`). In any other it becomes a server if fewer
//! than three are alive (`servers`). Before that, a member tells it how it is seen (`survey`), from which its `addresses` follow.

mod addresses;
mod commands;
mod enrolment;
mod line;
mod place;
mod rebuild;
mod servers;
mod survey;
mod traffic;

pub(super) use commands::Cluster;
