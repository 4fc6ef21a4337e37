//! Reports what keeps the published ports of this host from working.

use std::fs;

use tokio::task::spawn_blocking;

use super::iptables::{Acceptance, HAIRPIN, programs, run};
use super::obstacle::{NftRule, Way, in_iptables, in_nftables};
use crate::check::Problem;
use crate::host::Overlay;
use crate::surroundings::DOCKERS_GATEWAY;

/// The table of an Engine with `firewall-backend: nftables`.
const DOCKERS_TABLE: &str = "table ip docker-bridges ";

/// Where published ports of this host lead.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Traffic {
    pub(crate) to_containers: bool,
    pub(crate) to_other_hosts: bool,
}

fn has_setting(name: &str, value: &str) -> bool {
    fs::read_to_string(format!("/proc/sys/net/ipv4/{name}")).is_ok_and(|text| text.trim() == value)
}

/// Reads the firewall of this host, and blocks meanwhile. A program that is missing has no rules.
pub(crate) fn find_problems(host: &str, traffic: Traffic) -> Vec<Problem> {
    if traffic == Traffic::default() {
        return Vec::new();
    }
    let iptables =
        programs().filter_map(|program| Some((program, run(program, "--wait 2 -S").ok()?)));
    let nftables = run("nft", "--stateless --terse list ruleset").unwrap_or_default();
    let mut problems = in_listings(host, traffic, &iptables.collect::<Vec<_>>(), &nftables);
    if has_setting("ip_forward", "0") {
        problems.push(Problem {
            problem: format!("{host} forwards no packets, which its published ports need."),
            cure: format!(
                "On {host}, set net.ipv4.ip_forward=1 in /etc/sysctl.d, and run: sysctl --system"
            ),
        });
    }
    problems
}

/// `iptables` has each kind of that program with its listing.
fn in_listings(
    host: &str,
    traffic: Traffic,
    iptables: &[(&str, String)],
    nftables: &str,
) -> Vec<Problem> {
    let has_dockers_rules = nftables.contains(DOCKERS_TABLE)
        || iptables.iter().any(|(_, listing)| listing.contains("-N DOCKER\n"));
    // Without a rule for a port of the gateway bridge, the copies are in other bridges or behind the userland proxy.
    let is_port = |line: &str| line.starts_with("-A DOCKER -d ") && line.contains(DOCKERS_GATEWAY);
    let uses_gateway = nftables.contains(DOCKERS_TABLE)
        || iptables.iter().any(|(_, listing)| listing.lines().any(is_port));
    let ways = [
        traffic.to_other_hosts.then_some(Way::ToOtherHost),
        (traffic.to_containers && uses_gateway).then_some(Way::ToContainer),
    ];
    let ways = || ways.into_iter().flatten();
    let blocked = |rule: String, command: String| Problem {
        problem: format!("The firewall of {host} blocks published ports with {rule}."),
        cure: format!("Accept them before it, also in the firewall's configuration: {command}"),
    };
    let of_iptables = iptables.iter().find_map(|(program, listing)| {
        let rule = ways().find_map(|way| in_iptables(listing, way))?;
        let chain = rule.split(' ').nth(1)?;
        let command = format!("{program} -I {chain} -m conntrack --ctstate DNAT -j ACCEPT");
        Some(blocked(format!("\"{rule}\""), command))
    });
    let of_nftables =
        ways().find_map(|way| in_nftables(nftables, way)).map(|NftRule { table, chain, text }| {
            let rule = format!("\"{text}\" in the chain {chain} of the table {table}");
            blocked(rule, format!("nft insert rule {table} {chain} ct status dnat accept"))
        });
    let bypass = (traffic.to_other_hosts && !has_dockers_rules).then(|| Problem {
        problem: format!(
            "Docker on {host} has no firewall rules, as with iptables=false. But {host} forwards published \
             ports to other hosts, and its rules for incoming connections don't apply to those."
        ),
        cure: "Give these ports an address or \"mode: host\", or restart Docker with its rules.".to_owned(),
    });
    [of_iptables, of_nftables, bypass].into_iter().flatten().collect()
}

impl Overlay {
    /// Lets containers reach the published ports of this host if its Engine has no userland proxy.
    /// `uses_nftables` says whether the Engine has that back end.
    pub async fn allow_hairpin(&self, uses_nftables: bool) -> Option<Problem> {
        // The Engine doesn't report that option, but sets this on its bridges only then.
        let routes_loopback = |bridge| has_setting(&format!("conf/{bridge}/route_localnet"), "1");
        if !["docker0", DOCKERS_GATEWAY].into_iter().any(routes_loopback) {
            return None;
        }
        let why = if uses_nftables {
            "its firewall-backend nftables drops these packets".to_owned()
        } else {
            spawn_blocking(|| HAIRPIN.iter().try_for_each(Acceptance::keep))
                .await
                .ok()?
                .err()?
                .to_string()
        };
        let host = self.host();
        Some(Problem {
            problem: format!(
                "Containers on {host} don't reach each other's published ports, because Docker has \
                 userland-proxy=false: {why}."
            ),
            cure: format!("Remove that option from daemon.json on {host}, and restart the host."),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_engine_without_rules_in_iptables_is_reported_by_what_it_has() {
        let nftables = "table ip docker-bridges {\n}";
        for (iptables, nftables, to_other_hosts, expected) in [
            ("-P FORWARD ACCEPT", nftables, true, None),
            ("-P FORWARD DROP", nftables, false, Some("\"-P FORWARD DROP\"")),
            ("-P FORWARD DROP", "", false, None),
            ("-P FORWARD ACCEPT", "", true, Some("iptables=false")),
        ] {
            let traffic = Traffic { to_containers: true, to_other_hosts };
            let found = in_listings("h1", traffic, &[("iptables", iptables.to_owned())], nftables);
            assert_eq!(found.len(), expected.iter().count(), "{found:?}");
            assert!(expected.is_none_or(|text| found[0].problem.contains(text)), "{found:?}");
        }
    }
}
