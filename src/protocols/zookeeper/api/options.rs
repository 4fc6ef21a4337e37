//! The settings of a server.

use std::time::Duration;

use zookeeper_tree::Policy;

use crate::{AuthOptions, WordOptions};

/// The settings of a server.
#[derive(Clone, Debug, PartialEq)]
pub struct Options {
    /// ZooKeeper's `tickTime`, which `conf` reports.
    pub tick: Duration,
    /// The shortest timeout that a session gets.
    pub session_timeout_min: Duration,
    /// The longest timeout that a session gets.
    pub session_timeout_max: Duration,
    /// Maximum length of a request, ZooKeeper's `jute.maxbuffer`. It must not exceed [`crate::FRAME_BYTES_MAX`].
    pub frame_bytes_max: usize,
    /// Maximum number of connections to this server, or 0 for any number.
    pub connections_max: usize,
    /// Maximum number of connections from one address, or 0 for any number.
    pub connections_per_address_max: usize,
    /// Maximum number of watches of one connection. A persistent watch of one node counts twice.
    pub watches_max: usize,
    /// The rules that the tree applies to the writes through this server.
    pub policy: Policy,
    /// How clients prove who they are.
    pub auth: AuthOptions,
    /// The four-letter words.
    pub words: WordOptions,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            tick: Duration::from_secs(2),
            session_timeout_min: Duration::from_secs(4),
            session_timeout_max: Duration::from_secs(40),
            frame_bytes_max: 0xf_ffff,
            connections_max: 50_000,
            connections_per_address_max: 60,
            watches_max: 1_000_000,
            policy: Policy::default(),
            auth: AuthOptions::default(),
            words: WordOptions::default(),
        }
    }
}

impl Options {
    /// The timeout in milliseconds for a client that asks for `wanted_ms`. It is positive, because 0 means "expired".
    pub(crate) fn negotiate(&self, wanted_ms: i32) -> i32 {
        let millis = |span: Duration| i32::try_from(span.as_millis()).unwrap_or(i32::MAX);
        wanted_ms.max(millis(self.session_timeout_min)).min(millis(self.session_timeout_max)).max(1)
    }
}
