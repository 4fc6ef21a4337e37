//! TLS: HTTPS, DNS over TLS and HTTPS, the commands that make certificates, and TLS between nodes.

mod between_nodes;
pub(crate) mod files;
mod https;
