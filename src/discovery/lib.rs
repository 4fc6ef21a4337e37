//! Service discovery on one host: what runs here, whether it is healthy, and how it is found.
//!
//! [`agent`] keeps the services and checks of this host, whose rules are in [`definitions`]. [`docker`]
//! registers containers with it. [`dns`] answers questions about all services, and [`container_dns`]
//! brings these answers into containers. [`translation`] chooses the addresses for other datacenters.
//! Start reading at [`agent`].

pub mod agent;
pub mod container_dns;
pub mod definitions;
pub mod dns;
pub mod docker;
pub mod translation;
