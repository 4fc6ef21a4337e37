//! Which records of the scheduler a host may reach (pure). Source: `src/scheduler/types/records`.
//!
//! A host reads its own orders and writes its own reports. The description of a container has secrets,
//! and its key has a part that nobody can guess. A host may read such a key, but not list any, so it
//! gets only the descriptions that its orders name. It reads the standby records of all projects, which have no secrets.

use base::model::{KvOp, KvVerb, SCHEDULER_PREFIX};

use super::policy::Denied;

/// What a host wants to do with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Use {
    /// Read exactly this key.
    Read,
    /// Read all keys that begin with it.
    List,
    /// Set or delete exactly this key.
    Write,
    /// Set or delete exactly this key with compare-and-set.
    Swap,
    /// Make a transaction depend on the version of exactly this key.
    Check,
}

impl Use {
    /// `None` for a verb that no host may apply to a record of the scheduler.
    pub(super) fn of(verb: &KvVerb) -> Option<Self> {
        match verb {
            KvVerb::Set { .. } | KvVerb::Lock { .. } | KvVerb::Delete => Some(Self::Write),
            KvVerb::Cas { .. } | KvVerb::DeleteCas { .. } => Some(Self::Swap),
            KvVerb::CheckIndex { .. } | KvVerb::CheckNotExists => Some(Self::Check),
            _ => None,
        }
    }
}

pub(super) fn decide(host: &str, key: &str, wanted: Use) -> Result<(), Denied> {
    let rest = key.strip_prefix(SCHEDULER_PREFIX).unwrap_or_default();
    let (kind, name) = rest.split_once('/').unwrap_or_default();
    let is_own = match (kind, wanted) {
        ("blob", Use::Read)
        | ("images", Use::Read | Use::List)
        | ("standby", Use::Read | Use::List | Use::Check) => true,
        ("host" | "live" | "served", Use::Read | Use::Write) | ("live", Use::Check) => name == host,
        ("standby-report", _)
        | ("status", Use::Read | Use::List | Use::Write)
        | ("assign" | "call" | "entry", Use::Read | Use::List) => {
            name.split_once('/').is_some_and(|(owner, rest)| owner == host && !rest.contains('/'))
        }
        _ => return Err(Denied::OfServers),
    };
    if is_own && !host.contains('/') { Ok(()) } else { Err(Denied::OfAnotherHost) }
}

/// The operations that take a host out of the scheduler. A later host with its name gets neither its
/// labels, its reports, nor the keys of its certificates.
pub fn leave_scheduler(name: &str) -> [KvOp; 5] {
    let operation = |key: String, verb| KvOp { key: format!("{SCHEDULER_PREFIX}{key}"), verb };
    [
        operation(format!("host/{name}"), KvVerb::Delete),
        operation(format!("settings/{name}"), KvVerb::Delete),
        operation(format!("status/{name}/"), KvVerb::DeleteTree),
        operation(format!("entry/{name}/"), KvVerb::DeleteTree),
        operation(format!("served/{name}"), KvVerb::Delete),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_reaches_only_its_own_records_and_the_descriptions_that_it_can_name() {
        for (key, expected) in [
            ("assign/h1/", "read list"),
            ("assign/h1/shop", "read list"),
            ("call/h1/", "read list"),
            ("status/h1/shop", "read list write"),
            ("host/h1", "read write"),
            ("live/h1", "read write check"),
            ("blob/shop/0123", "read"),
            ("images/", "read list"),
            ("entry/h1/", "read list"),
            ("entry/h1/key:shop.example.com", "read list"),
            ("served/h1", "read write"),
            ("standby/", "read list check"),
            ("standby/shop", "read list check"),
            ("standby-report/h1/", "read list write swap check"),
            ("standby-report/h1/shop", "read list write swap check"),
            ("standby-report/h2/shop", ""),
            ("standby-report/h1", ""),
            ("standby-report/", ""),
            ("standby", ""),
            ("entry/h2/key:shop.example.com", ""),
            ("entry/", ""),
            ("served/h2", ""),
            ("ingress/account", ""),
            ("ingress/name/shop.example.com", ""),
            ("assign/h1", ""),
            ("assign/h10/", ""),
            ("status/h1/h2/shop", ""),
            ("status/h2/shop", ""),
            ("host/h2", ""),
            ("settings/h1", ""),
            ("project/shop", ""),
            ("volume/data", ""),
            ("home/shop", ""),
            ("lost/h1", ""),
            ("leader", ""),
            ("", ""),
        ] {
            let uses = [
                ("read", Use::Read),
                ("list", Use::List),
                ("write", Use::Write),
                ("swap", Use::Swap),
                ("check", Use::Check),
            ];
            let is_allowed =
                |it: Use| decide("h1", &format!("{SCHEDULER_PREFIX}{key}"), it).is_ok();
            let allowed: Vec<_> =
                uses.iter().filter(|it| is_allowed(it.1)).map(|it| it.0).collect();
            assert_eq!(allowed.join(" "), expected, "{key}");
        }
    }
}
