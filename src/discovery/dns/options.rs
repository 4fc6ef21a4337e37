//! The options of the DNS server: those in `dns_config` of Consul's configuration, and the names of
//! the domain, the data center and the node.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base::model::Consistency;

use super::wire::Names;

/// The options of the DNS server. Source: Consul agent configuration, `dns_config`.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent options of Consul")]
pub struct Options {
    /// The data center of this server.
    pub datacenter: String,
    /// The name of this node. In a prepared query, `_agent` stands for this name.
    pub node_name: String,
    /// The domain that this server answers for, such as `consul`, or `.` for all names.
    pub domain: String,
    /// A second domain. Answers to questions in this domain contain names in this domain.
    pub alt_domain: Option<String>,
    /// The TTL of answers about nodes, in whole seconds.
    pub node_ttl: Duration,
    /// The TTL of answers about services. A key is a name, a prefix such as `db-*`, or `*`. The
    /// exact name takes precedence over the longest prefix. Without a match the TTL is 0.
    pub service_ttl: BTreeMap<String, Duration>,
    /// Whether answers contain only instances whose status is passing. Otherwise they contain all
    /// instances that are not critical.
    pub only_passing: bool,
    /// Whether truncated responses over UDP have the TC bit, so that clients ask again over TCP.
    pub enable_truncate: bool,
    /// Maximum number of answers about a service in a response over UDP, if the client accepts only
    /// 512 bytes. 0 and numbers above 8 mean 8.
    pub udp_answer_limit: usize,
    /// Maximum number of addresses in any response. 0 means that there is no limit.
    pub a_record_limit: usize,
    /// The durations in the SOA record.
    pub soa: Soa,
    /// Whether responses with addresses of nodes also contain the metadata of these nodes, as TXT
    /// records.
    pub node_meta_txt: bool,
    /// Whether a server may answer with stale data. Otherwise each read is linearizable.
    pub allow_stale: bool,
    /// Maximum age of stale data.
    pub max_stale: Duration,
    /// Name servers that answer questions about other domains. If there are none, the response to
    /// such a question is REFUSED.
    pub recursors: Vec<SocketAddr>,
    /// How long the server waits for each recursor.
    pub recursor_timeout: Duration,
    /// The order in which the recursors are asked.
    pub recursor_order: RecursorOrder,
    /// Whether to answer with stale data even without `allow_stale`.
    pub use_cache: bool,
    /// Maximum age of stale data with `use_cache`, unless `max_stale` is lower. Zero means that
    /// only `max_stale` applies.
    pub cache_max_age: Duration,
    /// Whether names in responses are sent without compression.
    pub disable_compression: bool,
    /// The callback that is called for each response.
    pub observe: Option<Observer>,
}

impl Default for Options {
    /// The defaults of Consul, except that `enable_truncate` is on.
    fn default() -> Self {
        Self {
            datacenter: "dc1".to_owned(),
            node_name: String::new(),
            domain: "consul".to_owned(),
            alt_domain: None,
            node_ttl: Duration::ZERO,
            service_ttl: BTreeMap::new(),
            only_passing: false,
            enable_truncate: true,
            udp_answer_limit: 3,
            a_record_limit: 0,
            soa: Soa::default(),
            node_meta_txt: true,
            allow_stale: true,
            max_stale: Duration::from_hours(87_600),
            recursors: Vec::new(),
            recursor_timeout: Duration::from_secs(2),
            recursor_order: RecursorOrder::Sequential,
            use_cache: false,
            cache_max_age: Duration::ZERO,
            disable_compression: false,
            observe: None,
        }
    }
}

impl Options {
    /// The TTL of answers about a service, in seconds. `name` is in lower case.
    pub(super) fn service_seconds(&self, name: &str) -> u32 {
        let exact = self.service_ttl.get(name);
        let prefixed = || {
            let fits = |(pattern, ttl)| Some((str::strip_suffix(pattern, '*')?, ttl));
            let patterns = self.service_ttl.iter().filter_map(|(p, t)| fits((p.as_str(), t)));
            let fitting = patterns.filter(|(prefix, _)| name.starts_with(prefix));
            fitting.max_by_key(|(prefix, _)| prefix.len()).map(|(_, ttl)| ttl)
        };
        exact.or_else(prefixed).map_or(0, |ttl| seconds(*ttl))
    }

    /// The consistency of the reads that answers are made from.
    ///
    /// In Consul, `use_cache` stores answers on the agent for up to `cache_max_age`. Portolan needs
    /// such a cache only for other datacenters, so these options also limit the age of the local data.
    pub(super) fn consistency(&self) -> Consistency {
        match (self.use_cache, self.allow_stale) {
            (true, _) if self.cache_max_age.is_zero() => Consistency::StaleWithin(self.max_stale),
            (true, _) => Consistency::StaleWithin(self.cache_max_age.min(self.max_stale)),
            (false, true) => Consistency::StaleWithin(self.max_stale),
            (false, false) => Consistency::Linearizable,
        }
    }

    /// How names in responses are encoded.
    pub(super) fn names(&self) -> Names {
        if self.disable_compression { Names::Uncompressed } else { Names::Compressed }
    }

    /// The TTL of answers about a node, in seconds.
    pub(super) fn node_seconds(&self) -> u32 {
        seconds(self.node_ttl)
    }
}

/// A TTL in whole seconds, of at most 2^31 - 1. Source: RFC 2181, section 8.
pub(super) fn seconds(span: Duration) -> u32 {
    i32::try_from(span.as_secs()).unwrap_or(i32::MAX).unsigned_abs()
}

/// The durations in the SOA record, which are sent in whole seconds. Source: RFC 1035, section
/// 3.3.13.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Soa {
    /// The interval at which secondary name servers check for changes.
    pub refresh: Duration,
    /// The interval at which secondary name servers repeat a failed check.
    pub retry: Duration,
    /// The time without a successful check after which secondary name servers stop answering.
    pub expire: Duration,
    /// How long a resolver may cache the answer that a name does not exist. Source: RFC 2308,
    /// section 4.
    pub min_ttl: Duration,
}

impl Default for Soa {
    fn default() -> Self {
        Self {
            refresh: Duration::from_hours(1),
            retry: Duration::from_mins(10),
            expire: Duration::from_hours(24),
            min_ttl: Duration::ZERO,
        }
    }
}

/// The order in which recursors are asked. Source: Consul agent configuration, `recursor_strategy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecursorOrder {
    /// In the order of the configuration.
    Sequential,
    /// In a new random order for each question, so that the recursors share the load.
    Random,
}

/// A response that was sent, for metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObservedResponse {
    /// `udp` or `tcp`.
    pub transport: &'static str,
    /// The response code: `noerror`, `nxdomain`, `servfail`, `refused`, `formerr`, `notimp` or
    /// `other`.
    pub code: &'static str,
    /// The time from the arrival of the complete request until the response was ready.
    pub took: Duration,
    /// Length of the response, in bytes.
    pub bytes: usize,
    /// `hit` if the answer came from the cache, `miss` if it was built for this request and can be
    /// cached. `None` if it can't be cached.
    pub cache: Option<&'static str>,
}

/// A callback that is called for each response. Cheap to clone.
#[derive(Clone)]
pub struct Observer(Arc<dyn Fn(ObservedResponse) + Send + Sync>);

impl Observer {
    /// `observe` runs in the task that answers the request, so it must not block.
    pub fn new(observe: impl Fn(ObservedResponse) + Send + Sync + 'static) -> Self {
        Self(Arc::new(observe))
    }

    pub(super) fn observe(&self, observed: ObservedResponse) {
        (self.0)(observed);
    }
}

impl fmt::Debug for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Observer")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consistency_follows_from_the_options() {
        let within = |secs| Consistency::StaleWithin(Duration::from_secs(secs));
        // (use_cache, cache_max_age, allow_stale, expected); max_stale is 60 s.
        let table = [
            (false, 5, true, within(60)),
            (false, 5, false, Consistency::Linearizable),
            (true, 5, false, within(5)),
            (true, 90, true, within(60)),
            (true, 0, true, within(60)),
        ];
        for (use_cache, age, allow_stale, expected) in table {
            let options = Options {
                use_cache,
                allow_stale,
                cache_max_age: Duration::from_secs(age),
                max_stale: Duration::from_mins(1),
                ..Options::default()
            };
            assert_eq!(options.consistency(), expected, "{use_cache} {age} {allow_stale}");
        }
    }

    #[test]
    fn service_ttl_prefers_exact_name_then_longest_prefix() {
        let ttl = |pattern: &str, secs| (pattern.to_owned(), Duration::from_secs(secs));
        let mut options = Options {
            service_ttl: [ttl("web", 1), ttl("db-*", 2), ttl("db-eu-*", 3), ttl("*", 4)].into(),
            ..Options::default()
        };
        let table = [("web", 1), ("web2", 4), ("db-us", 2), ("db-eu-1", 3), ("db-", 2), ("db", 4)];
        for (name, expected) in table {
            assert_eq!(options.service_seconds(name), expected, "{name}");
        }
        options.service_ttl.remove("*");
        assert_eq!(options.service_seconds("db"), 0);
        options.service_ttl.insert("db".to_owned(), Duration::from_secs(u64::MAX));
        assert_eq!(options.service_seconds("db"), 0x7fff_ffff);
    }
}
