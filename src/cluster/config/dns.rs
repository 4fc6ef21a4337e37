//! The section `dns_config`: options of the DNS server.

use std::collections::BTreeMap;
use std::time::Duration;

use super::duration;
use super::layer::{ConfigError, Layer};

/// Options of the DNS server.
///
/// Source: Consul agent configuration, `dns_config`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each mirrors one switch of the option table")]
pub struct DnsOptions {
    /// TTL of answers about nodes.
    pub node_ttl: Duration,
    /// TTL of answers by service name. A name may end in `*`; `*` alone matches every service.
    pub service_ttl: BTreeMap<String, Duration>,
    /// True if any server may answer from its own state; false asks the leader.
    pub allow_stale: bool,
    /// How stale the data in an answer may be.
    pub max_stale: Duration,
    /// True to leave out instances whose status is `warning`.
    pub only_passing: bool,
    /// True to set the flag TC on truncated UDP answers.
    pub enable_truncate: bool,
    /// Number of records in a UDP answer to a client without EDNS.
    pub udp_answer_limit: usize,
    /// Number of address records in any answer; 0 for no limit.
    pub a_record_limit: usize,
    /// True to write every name in full.
    pub disable_compression: bool,
    /// True to add the metadata of a node as TXT records.
    pub enable_additional_node_meta_txt: bool,
    /// How long one recursor may take to answer.
    pub recursor_timeout: Duration,
    /// In which order the recursors are asked.
    pub recursor_strategy: RecursorStrategy,
    /// True to answer from the server's own state even if `allow_stale` is off.
    pub use_cache: bool,
    /// How stale the data in an answer may be with `use_cache`. If this value is zero, only
    /// `max_stale` limits how stale the data may be.
    pub cache_max_age: Duration,
    /// Numbers of the SOA record.
    pub soa: Soa,
}

/// In which order the recursors are asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecursorStrategy {
    /// In the configured order.
    Sequential,
    /// In a random order for each question.
    Random,
}

/// Numbers of the SOA record, in seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Soa {
    /// Refresh interval of secondary servers.
    pub refresh: u32,
    /// Retry interval of secondary servers after a failed refresh.
    pub retry: u32,
    /// Time after which secondary servers discard a zone that they can't refresh.
    pub expire: u32,
    /// How long a negative answer may be cached.
    pub min_ttl: u32,
}

/// Reads the section.
///
/// # Errors
///
/// The strategy is unknown, or the time for a recursor is zero.
pub(super) fn read_dns(layer: &Layer) -> Result<DnsOptions, ConfigError> {
    let strategy = match layer.text("dns_config.recursor_strategy") {
        "sequential" | "" => RecursorStrategy::Sequential,
        "random" => RecursorStrategy::Random,
        other => {
            return Err(ConfigError::new(format!(
                "dns_config.recursor_strategy: {other:?} is neither sequential nor random"
            )));
        }
    };
    let mut service_ttl = BTreeMap::new();
    for (name, text) in layer.map("dns_config.service_ttl") {
        let ttl = duration::parse(&text).expect("a layer holds only valid durations");
        service_ttl.insert(name, ttl);
    }
    let seconds = |key: &str| {
        u32::try_from(layer.number(key)).expect("the option table limits SOA numbers to 32 bits")
    };
    Ok(DnsOptions {
        node_ttl: layer.duration("dns_config.node_ttl"),
        service_ttl,
        allow_stale: layer.switch("dns_config.allow_stale"),
        max_stale: layer.duration("dns_config.max_stale"),
        only_passing: layer.switch("dns_config.only_passing"),
        enable_truncate: layer.switch("dns_config.enable_truncate"),
        udp_answer_limit: layer.count("dns_config.udp_answer_limit"),
        a_record_limit: layer.count("dns_config.a_record_limit"),
        disable_compression: layer.switch("dns_config.disable_compression"),
        enable_additional_node_meta_txt: layer.switch("dns_config.enable_additional_node_meta_txt"),
        recursor_timeout: layer.positive_duration("dns_config.recursor_timeout")?,
        recursor_strategy: strategy,
        use_cache: layer.switch("dns_config.use_cache"),
        cache_max_age: layer.duration("dns_config.cache_max_age"),
        soa: Soa {
            refresh: seconds("dns_config.soa.refresh"),
            retry: seconds("dns_config.soa.retry"),
            expire: seconds("dns_config.soa.expire"),
            min_ttl: seconds("dns_config.soa.min_ttl"),
        },
    })
}
