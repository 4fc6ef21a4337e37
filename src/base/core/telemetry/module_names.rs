//! The names of modules in the log.
//!
//! Operators filter the log by module, and `monitor` shows it. Several crates were modules in a release, and keep
//! those names in both places.

/// Each of these crates or modules with its released name. A module comes before its crate.
const RELEASED_NAMES: [(&str, &str); 16] = [
    ("portolan_agent", "portolan_discovery::agent"),
    ("portolan_config", "portolan::config"),
    ("portolan_container_dns", "portolan_discovery::container_dns"),
    ("portolan_definitions", "portolan_discovery::definitions"),
    ("portolan_dns", "portolan_discovery::dns"),
    ("portolan_docker", "portolan_discovery::docker"),
    ("portolan_gossip", "portolan::gossip"),
    ("portolan_http_api", "portolan::http"),
    ("portolan_http_server", "portolan::http::server"),
    ("portolan_members::etcd", "portolan::node::etcd_member"),
    ("portolan_members::zookeeper", "portolan::node::zookeeper_member"),
    ("portolan_members", "portolan::node"),
    ("portolan_memory", "portolan::memory"),
    ("portolan_node", "portolan::node"),
    ("portolan_plugin_proxy", "portolan::plugin_proxy"),
    ("portolan_snapshot", "portolan::snapshot"),
];

/// The module that logged an event, without the name of the crate.
pub(super) fn short_name(target: &str) -> String {
    let rename =
        |(name, released): &(&str, &str)| Some(format!("{released}{}", target.strip_prefix(name)?));
    let target = RELEASED_NAMES.iter().find_map(rename).unwrap_or_else(|| target.to_owned());
    // These two crates are each one module of the library.
    let is_module = |rest: &&str| rest.starts_with("overlay") || rest.starts_with("client");
    let module = target.strip_prefix("portolan_").filter(is_module);
    module.or_else(|| Some(target.split_once("::")?.1)).unwrap_or(&target).to_owned()
}

/// Adds a directive for today's name to each one that has a released name, as in `portolan::gossip=debug`.
pub(super) fn with_present_names(directives: &str) -> String {
    let mut named: Vec<_> =
        directives.split(',').filter_map(|directive| directive.split_once('=')).collect();
    // Of two directives for the same module, the later one counts.
    named.sort_by_key(|(module, _)| module.len());
    let mut all = Vec::new();
    for (module, level) in named {
        for (name, released) in RELEASED_NAMES {
            let rest = module
                .strip_prefix(released)
                .or_else(|| released.starts_with(module).then_some(""));
            // A directive for `portolan` covers the new name too, and must not overrule a narrower one.
            let rest = rest.filter(|_| !name.starts_with(module));
            all.extend(rest.map(|rest| format!("{name}{rest}={level}")));
        }
    }
    all.push(directives.to_owned());
    all.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_monitor_shows_the_released_names() {
        for (target, shown) in [
            ("portolan_gossip::run", "gossip::run"),
            ("portolan_http_server::listener", "http::server::listener"),
            ("portolan_members::etcd::run", "node::etcd_member::run"),
            ("portolan_dns::server", "dns::server"),
            ("portolan_overlay::host", "overlay::host"),
            ("portolan_server::replica", "replica"),
            ("openraft", "openraft"),
        ] {
            assert_eq!(short_name(target), shown);
        }
    }

    #[test]
    fn a_filter_with_a_released_name_still_counts() {
        for (filter, added) in [
            ("warn,portolan::gossip::run=debug", "portolan_gossip::run=debug,"),
            ("portolan::http=off", "portolan_http_api=off,portolan_http_server=off,"),
            ("portolan_discovery::dns=trace", "portolan_dns=trace,"),
            ("info,portolan=debug,openraft=warn", ""),
        ] {
            assert_eq!(with_present_names(filter), format!("{added}{filter}"));
        }
    }
}
