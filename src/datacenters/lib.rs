//! The links between datacenters.
