//! The proxy of an entry host. `controller::ingress` decides what it serves.
//!
//! `host` follows the routes and keys in the store, `folder` writes one file for each, `container` runs Caddy, and
//! `caddy` has its configuration. Without the store, an entry host serves what it has.
//!
//! **Caddy is never reloaded.** A reload closes idle connections and those that wait to be accepted, and
//! before version 2.7 all WebSockets. So its configuration is the same for all routes, and looks each
//! request and each handshake up in a folder. It needs no admin endpoint then, and no text from a Compose
//! file is ever a part of it. The price is a few system calls for a request, and a request over the
//! loopback for a handshake.

mod caddy;
mod container;
mod folder;
mod host;

pub use container::remove_proxy;
pub use host::EntryHost;
