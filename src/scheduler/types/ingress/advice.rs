//! What DNS needs for a host name, and the sentences in which commands report that (pure).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::ownership::Conflict;

/// Maximum number of host names about which a command prints a line.
const NAMES_MAX: usize = 20;

/// The addresses at which visitors reach each of some hosts.
pub type Addresses = BTreeMap<String, Vec<IpAddr>>;

/// The entry hosts of a host name, and their place in DNS.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NameView {
    /// The entry hosts.
    pub hosts: Addresses,
    /// The former entry hosts that serve the name until DNS has left them.
    pub leaving: BTreeSet<String>,
    /// Whether the leader keeps its address records.
    pub is_kept: bool,
    /// If so, the hosts that are in these records.
    pub published: BTreeSet<String>,
    /// And for how long resolvers keep them, in seconds.
    pub ttl: u32,
    /// Why the leader can't keep them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// If the cause is that others get its visitors, who does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub conflict: Option<Conflict>,
    /// The addresses of the `published` hosts that are in DNS; `None` in the answer of an earlier release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_dns: Option<Addresses>,
    /// The target of its CNAME, if that keeps the leader from making records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alias: Option<String>,
    /// The addresses that somebody has added beside the leader's.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub foreign: BTreeSet<IpAddr>,
    /// Whether the leader is about to compare the name with its zone.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unchecked: bool,
}

impl NameView {
    /// The records that lead to the entry hosts, as a part of a sentence.
    pub fn records(&self) -> String {
        self.describe(&self.hosts)
    }

    /// Whether the leader keeps its records, and has neither made one nor found an obstacle yet.
    pub fn awaits_records(&self) -> bool {
        self.is_kept
            && self.published.is_empty()
            && self.problem.is_none()
            && !self.hosts.is_empty()
    }

    /// The line that `up` prints. It names no record as present that the leader has not written.
    pub fn advice(&self, name: &str) -> String {
        let records = self.records();
        if self.hosts.is_empty() {
            format!("{name} has no entry host to which DNS could lead")
        } else if let Some(why) = &self.problem {
            format!("Portolan can't keep DNS for {name}: {why}")
        } else if let Some(target) = &self.alias {
            format!(
                "{name} has a CNAME to {target}, which Portolan leaves as it is. It must lead to {records}"
            )
        } else if !self.is_kept {
            format!("DNS for {name} needs {records}")
        } else if self.is_unchecked {
            format!("Portolan is checking the DNS records of {name}, which should be {records}")
        } else if self.awaits_records() {
            format!(
                "Portolan has made no DNS record for {name} yet. Once the site answers there, it adds {records}"
            )
        } else {
            format!("Portolan keeps DNS for {name}: {}", self.present_records())
        }
    }

    fn present_records(&self) -> String {
        let in_dns = self.in_dns.clone().unwrap_or_else(|| {
            let mut hosts = self.hosts.clone();
            hosts.retain(|host, _| self.published.contains(host));
            hosts
        });

        let mut absent = Vec::new();
        for (host, addresses) in &self.hosts {
            match in_dns.get(host) {
                None => absent.push(host.clone()),
                Some(present) => {
                    let missing = addresses.iter().filter(|address| !present.contains(address));
                    absent.extend(missing.map(|address| format!("{address} of {host}")));
                }
            }
        }
        let mut parts = vec![self.describe(&in_dns)];
        if !absent.is_empty() {
            parts.push(format!("not in DNS now: {}", absent.join(", ")));
        }
        if !self.foreign.is_empty() {
            parts.push(format!(
                "not made by Portolan: {}",
                self.foreign.iter().map(record).collect::<Vec<_>>().join(", ")
            ));
        }
        parts.join("; ")
    }

    fn describe(&self, hosts: &Addresses) -> String {
        let mut parts = Vec::new();
        for (host, addresses) in hosts {
            let records = addresses.iter().map(record).collect::<Vec<_>>().join(", ");
            parts.push(if records.is_empty() {
                format!("the address of {host}")
            } else if self.hosts.contains_key(host) {
                format!("{records} ({host})")
            } else {
                format!("{records} ({host}, leaving)")
            });
        }
        parts.join(", ")
    }
}

fn record(address: &IpAddr) -> String {
    format!("{} {address}", if address.is_ipv4() { "A" } else { "AAAA" })
}

/// A line for each host name to which a command has given other entry hosts or addresses.
pub fn dns_changes(
    before: &BTreeMap<String, NameView>,
    after: &BTreeMap<String, NameView>,
) -> Vec<String> {
    let mut lines = Vec::new();
    for (name, new) in after {
        let Some(old) = before.get(name).filter(|old| old.hosts != new.hosts) else { continue };

        let mut line = format!("{}.", new.advice(name));
        let gone = old.hosts.iter().filter(|(host, _)| !new.hosts.contains_key(*host));
        for (host, addresses) in gone {
            if !new.is_kept && !addresses.is_empty() {
                let records: Vec<_> = addresses.iter().map(record).collect();
                line = format!("{line} Remove {}.", records.join(" and "));
            }
            if new.leaving.contains(host) {
                line = format!("{line} {host} serves the name until DNS has left it.");
            }
        }
        lines.push(line);
    }

    if lines.len() > NAMES_MAX {
        let more = lines.len() - NAMES_MAX;
        lines.truncate(NAMES_MAX);
        lines
            .push(format!("\"portolan ingress dns ls\" has the DNS records of {more} more names."));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(host: &str, last: u8, is_kept: bool) -> BTreeMap<String, NameView> {
        let hosts = [(host.to_owned(), vec![IpAddr::from([192, 0, 2, last])])].into();
        let leaving = ["h1".to_owned()].into();
        let published = [host.to_owned()].into();
        [("a.b".to_owned(), NameView { hosts, leaving, is_kept, published, ..NameView::default() })]
            .into()
    }

    #[test]
    fn the_advice_names_as_present_only_what_is_in_dns() {
        let at = |host: &str, lasts: &[u8]| {
            (host.to_owned(), lasts.iter().map(|last| IpAddr::from([192, 0, 2, *last])).collect())
        };
        let advice = |in_dns: Addresses, alias: Option<&str>| {
            let view = NameView {
                hosts: [at("h1", &[1, 11]), at("h2", &[2])].into(),
                is_kept: alias.is_none(),
                published: in_dns.keys().cloned().collect(),
                in_dns: Some(in_dns),
                alias: alias.map(str::to_owned),
                ..NameView::default()
            };
            view.advice("a.b")
        };

        assert!(
            advice(Addresses::new(), None)
                .starts_with("Portolan has made no DNS record for a.b yet.")
        );
        assert!(
            advice(Addresses::new(), Some("c.d"))
                .starts_with("a.b has a CNAME to c.d, which Portolan leaves")
        );
        assert_eq!(
            advice([at("h1", &[1]), at("h3", &[3])].into(), None),
            "Portolan keeps DNS for a.b: A 192.0.2.1 (h1), A 192.0.2.3 (h3, leaving); not in DNS now: 192.0.2.11 of h1, h2"
        );
    }

    #[test]
    fn only_a_change_of_the_entry_hosts_gets_advice() {
        let before = names("h1", 1, false);
        assert_eq!(dns_changes(&before, &before), [""; 0]);
        assert_eq!(
            dns_changes(&before, &names("h2", 2, false)),
            [
                "DNS for a.b needs A 192.0.2.2 (h2). Remove A 192.0.2.1. h1 serves the name until DNS has left it."
            ]
        );
        assert_eq!(
            dns_changes(&before, &names("h2", 2, true)),
            [
                "Portolan keeps DNS for a.b: A 192.0.2.2 (h2). h1 serves the name until DNS has left it."
            ]
        );
    }
}
