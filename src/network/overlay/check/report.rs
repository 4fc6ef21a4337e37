//! Explains what the hosts have found: which hosts are to blame, and how to mend it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use base::model::{Member, MemberStatus};
use base::reach::TUNNEL_ADDRESSES;
pub use netspec::Problem;
use serde::Serialize;

use super::records::{Finding, Request};
use crate::filter;
use crate::kernel::{VXLAN_PORT, WIREGUARD_PORT};

/// How many hosts are named in one sentence.
const NAMED_MAX: usize = 5;

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct CheckReport {
    /// The length of the longest packet that containers may send, in bytes.
    pub mtu: u32,
    /// The hosts that take part in networks.
    pub hosts: Vec<HostReport>,
    /// What is broken.
    pub problems: Vec<Problem>,
    /// What could not be tested, although nothing is broken.
    pub notes: Vec<String>,
}

/// What one host has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct HostReport {
    /// Its name.
    pub name: String,
    /// How other hosts reach it.
    pub address: Ipv4Addr,
    /// The length of the longest packet that has arrived from each host, in the order of the hosts. Its
    /// own place has no meaning. Empty if the host has tested nothing.
    pub received: Vec<u32>,
    /// In how many containers the host has asked for a name.
    pub containers: usize,
    /// Those of them that got no answer.
    pub unresolved: Vec<String>,
}

/// Packets that get lost, as pairs of sender and receiver.
type Losses = BTreeSet<(usize, usize)>;

/// A host that explains losses: all of them are on its way from or to others.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Culprit {
    pub(crate) host: usize,
    losses: Losses,
}

impl Culprit {
    /// The hosts at the other end.
    pub(crate) fn others(&self) -> impl Iterator<Item = usize> {
        let all = self.losses.iter().flat_map(|(from, to)| [*from, *to]);
        all.filter(|host| *host != self.host).collect::<BTreeSet<_>>().into_iter()
    }
}

impl CheckReport {
    pub(super) fn new(
        request: &Request,
        findings: &BTreeMap<String, Finding>,
        members: &[Arc<Member>],
    ) -> Self {
        let hosts = request.hosts.iter().map(|peer| {
            let finding = findings.get(&peer.name).cloned().unwrap_or_default();
            HostReport {
                name: peer.name.clone(),
                address: peer.address,
                received: if finding.received.len() == request.hosts.len() {
                    finding.received
                } else {
                    Vec::new()
                },
                containers: finding.containers,
                unresolved: finding.unresolved,
            }
        });
        let (hosts, mtu) = (hosts.collect(), request.mtu);
        let mut report = Self { mtu, hosts, problems: Vec::new(), notes: Vec::new() };
        report.explain_silence(findings, members);
        report.explain_losses(request);
        report.explain_names();
        report.explain_filters(findings);
        report
    }

    fn add(&mut self, problem: String, cure: String) {
        self.problems.push(Problem { problem, cure });
    }

    /// Hosts that have tested nothing.
    fn explain_silence(&mut self, findings: &BTreeMap<String, Finding>, members: &[Arc<Member>]) {
        for (host, finding) in findings {
            if let Some(why) = &finding.problem {
                let cure = format!("When this is fixed, restart the agent on {host}.");
                self.add(format!("{host} has no networks: {why}."), cure);
            }
        }
        let is_down = |name: &str| {
            members.iter().any(|it| it.name == name && it.status == MemberStatus::Failed)
        };
        let is_known = |name: &str| self.hosts.iter().any(|host| host.name == name);
        let silent = self.hosts.iter().map(|host| host.name.as_str());
        let down = members.iter().map(|member| member.name.as_str()).filter(|name| is_down(name));
        let silent: BTreeSet<_> =
            silent.chain(down).filter(|name| !findings.contains_key(*name)).collect();
        let absent = members.iter().filter(|member| {
            let is_silent = !findings.contains_key(&member.name) && !is_known(&member.name);
            member.status == MemberStatus::Alive && is_silent
        });
        let absent: Vec<_> = absent.map(|member| member.name.as_str()).collect();
        let problems = silent.into_iter().map(|host| {
            let cure = if is_down(host) {
                format!(
                    "If {host} runs, \"portolan status\" there says why. Otherwise start it, or remove it with \
                     \"portolan node rm {host}\". A cluster that is not secure has \"portolan force-leave {host}\" for that."
                )
            } else {
                format!("{host} has just failed, or its agent is overloaded or too old: see its log.")
            };
            Problem { problem: format!("{host} does not answer."), cure }
        });
        let problems: Vec<_> = problems.collect();
        if !absent.is_empty() {
            self.notes.push(format!(
                "Without networks: {}. To have networks there, start the agent with --docker, and leave \
                 docker.networks on.",
                list(&absent)
            ));
        }
        self.problems.extend(problems);
    }

    /// Hosts whose tunnel accepts packets from every sender.
    fn explain_filters(&mut self, findings: &BTreeMap<String, Finding>) {
        for (host, finding) in findings {
            self.problems.extend(finding.unfiltered.as_ref().map(|why| filter::problem(host, why)));
        }
    }

    fn explain_losses(&mut self, request: &Request) {
        let (mut blocked, mut shortened) = (Losses::new(), Losses::new());
        for (to, host) in self.hosts.iter().enumerate() {
            for (from, received) in host.received.iter().enumerate() {
                // A host that can't send long packets often can't send its answer either.
                let is_tested = *received > 0 || !self.hosts[from].received.is_empty();
                match received {
                    _ if from == to || !is_tested || *received >= self.mtu => false,
                    0 => blocked.insert((from, to)),
                    _ => shortened.insert((from, to)),
                };
            }
        }
        for culprit in culprits(blocked) {
            self.explain_block(&culprit, request.is_encrypted);
        }
        for culprit in culprits(shortened) {
            self.explain_mtu(&culprit, request.overhead());
        }
    }

    /// The names of the hosts at the other end.
    fn others(&self, culprit: &Culprit) -> String {
        let names: Vec<_> = culprit.others().map(|host| self.hosts[host].name.as_str()).collect();
        list(&names)
    }

    fn explain_block(&mut self, culprit: &Culprit, is_encrypted: bool) {
        let port = if is_encrypted { WIREGUARD_PORT } else { VXLAN_PORT };
        let HostReport { name, address, .. } = &self.hosts[culprit.host];
        let others = self.others(culprit);
        let (problem, cure) = if culprit.losses.iter().all(|(_, to)| *to == culprit.host) {
            (
                format!("{name} receives nothing from {others}."),
                format!(
                    "Let UDP port {port} in, in the firewall of {name} and in those on the way. With \
                     iptables: iptables -I INPUT -p udp --dport {port} -j ACCEPT"
                ),
            )
        } else if culprit.losses.iter().all(|(from, _)| *from == culprit.host) {
            (
                format!("Nothing from {name} arrives at {others}."),
                format!(
                    "Let UDP port {port} out, in the firewall of {name} and in those on the way. With \
                     iptables: iptables -I OUTPUT -p udp --dport {port} -j ACCEPT"
                ),
            )
        } else {
            let address = if TUNNEL_ADDRESSES.contains(address) {
                "\"portolan members\" shows it".to_owned()
            } else {
                address.to_string()
            };
            (
                format!("Nothing arrives between {name} and {others}."),
                format!(
                    "Allow UDP port {port} in both directions, in the firewall of {name} and in those on \
                     the way, and make sure that the others reach {name} as {address} (--advertise)."
                ),
            )
        };
        let inside = if is_encrypted {
            "The hosts need UDP port 4790, and 4789 on the interface portolan-wg. "
        } else {
            ""
        };
        self.add(problem, format!("{inside}{cure}"));
    }

    fn explain_mtu(&mut self, culprit: &Culprit, overhead: u32) {
        let HostReport { name, address, .. } = &self.hosts[culprit.host];
        let passing = culprit.losses.iter().map(|(from, to)| self.hosts[*to].received[*from]);
        let passing = passing.min().unwrap_or_default();
        let problem = format!(
            "Long packets get lost between {name} and {}: containers send up to {} bytes, and {passing} \
             arrive.",
            self.others(culprit),
            self.mtu
        );
        let interface = if TUNNEL_ADDRESSES.contains(address) {
            "towards the internet".to_owned()
        } else {
            format!("with {address}")
        };
        let cure = format!(
            "Something on the way has a smaller MTU than the hosts. Raise it there to {}. Or set the MTU \
             of the interface {interface} on {name} to {} (ip link set dev INTERFACE mtu {1}), and \
             restart the agent there.",
            self.mtu + overhead,
            passing + overhead
        );
        self.add(problem, cure);
    }

    fn explain_names(&mut self) {
        let mut untested = Vec::new();
        let mut problems = Vec::new();
        for host in self.hosts.iter().filter(|host| !host.received.is_empty()) {
            if host.containers == 0 {
                untested.push(host.name.as_str());
            } else if !host.unresolved.is_empty() {
                let name = &host.name;
                let containers: Vec<_> = host.unresolved.iter().map(String::as_str).collect();
                problems.push(Problem {
                    problem: format!("On {name}, names don't resolve inside {}.", list(&containers)),
                    cure: format!(
                        "Leave docker.dns on in the configuration of the agent on {name}. If it is on, \
                         the agent's log says why it can't answer."
                    ),
                });
            }
        }
        if !untested.is_empty() {
            self.notes.push(format!(
                "Names were not tested on {}, because no container in a network runs there.",
                list(&untested)
            ));
        }
        self.problems.extend(problems);
    }
}

/// Finds few hosts that explain all losses: first the one with the most, then that of the rest. If two
/// have the same number, it is the one that receives less, because most firewalls let everything out.
pub(crate) fn culprits(mut losses: Losses) -> Vec<Culprit> {
    let mut found = Vec::new();
    loop {
        let mut counts = BTreeMap::<usize, (usize, usize)>::new();
        for (from, to) in &losses {
            counts.entry(*from).or_default().0 += 1;
            let receiver = counts.entry(*to).or_default();
            (receiver.0, receiver.1) = (receiver.0 + 1, receiver.1 + 1);
        }
        let most = counts.iter().rev().max_by_key(|(_, count)| **count);
        let Some((&host, _)) = most else { return found };
        let own = losses.extract_if(.., |(from, to)| *from == host || *to == host).collect();
        found.push(Culprit { host, losses: own });
    }
}

/// Lists names in a sentence.
pub(crate) fn list(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [one] => (*one).to_owned(),
        [first @ .., last] if names.len() <= NAMED_MAX => {
            format!("{} and {last}", first.join(", "))
        }
        _ => {
            let (named, rest) = names.split_at(NAMED_MAX - 1);
            format!("{} and {} others", named.join(", "), rest.len())
        }
    }
}

#[cfg(test)]
mod tests {
    use base::model::SessionId;
    use uuid::Uuid;

    use super::super::records::Peer;
    use super::*;

    const MTU: u32 = 1450;

    /// A check of `count` hosts with these lengths instead of the full one, by sender and receiver.
    fn report(count: usize, losses: &[(usize, usize, u32)]) -> CheckReport {
        let name = |host: usize| format!("h{host}");
        let peer = |host| Peer { name: name(host), address: Ipv4Addr::new(10, 0, 0, 1) };
        let lease = SessionId(Uuid::nil());
        let request =
            Request { lease, is_encrypted: false, mtu: MTU, hosts: (0..count).map(peer).collect() };
        let findings = (0..count).map(|to| {
            let length = |from| {
                let lost = losses.iter().find(|lost| (lost.0, lost.1) == (from, to));
                lost.map_or(MTU, |lost| lost.2)
            };
            let received = (0..count).map(length).collect();
            (name(to), Finding { received, containers: 1, ..Finding::default() })
        });
        CheckReport::new(&request, &findings.collect(), &[])
    }

    fn problems(report: &CheckReport) -> Vec<&str> {
        report.problems.iter().map(|found| found.problem.as_str()).collect()
    }

    #[test]
    fn losses_are_explained_by_few_hosts() {
        for (count, losses, wanted) in [
            (3, &[][..], &[][..]),
            (3, &[(0, 1, 0), (2, 1, 0)], &["h1 receives nothing from h0 and h2."]),
            (3, &[(1, 0, 0), (1, 2, 0)], &["Nothing from h1 arrives at h0 and h2."]),
            (2, &[(0, 1, 0)], &["h1 receives nothing from h0."]),
            (2, &[(1, 0, 0)], &["h0 receives nothing from h1."]),
            (2, &[(0, 1, 0), (1, 0, 0)], &["Nothing arrives between h0 and h1."]),
            (
                4,
                &[(0, 1, 0), (2, 1, 0), (3, 1, 0), (2, 3, 0)],
                &["h1 receives nothing from h0, h2 and h3.", "h3 receives nothing from h2."],
            ),
            (
                3,
                &[(0, 2, 1342), (1, 2, 1350), (2, 0, 1350), (2, 1, 1350)],
                &[
                    "Long packets get lost between h2 and h0 and h1: containers send up to 1450 bytes, and \
                   1342 arrive.",
                ],
            ),
        ] {
            assert_eq!(problems(&report(count, losses)), wanted, "{losses:?}");
        }
    }

    #[test]
    fn a_large_cluster_gets_a_short_report() {
        let losses: Vec<_> = (0..200).filter(|from| *from != 7).map(|from| (from, 7, 0)).collect();
        let report = report(200, &losses);
        assert_eq!(problems(&report), ["h7 receives nothing from h0, h1, h2, h3 and 195 others."]);
    }

    #[test]
    fn silent_hosts_are_not_blamed_on_the_network() {
        let peer = |name: &str| Peer { name: name.to_owned(), address: Ipv4Addr::LOCALHOST };
        let lease = SessionId(Uuid::nil());
        let request = Request {
            lease,
            is_encrypted: false,
            mtu: MTU,
            hosts: ["a", "b", "c"].map(peer).into(),
        };
        let finding =
            |received: &[u32]| Finding { received: received.into(), ..Finding::default() };
        let mut findings = BTreeMap::from([("a".to_owned(), finding(&[0, 0, 0]))]);
        let problem = Some("no interface has the advertised address 10.0.0.9".to_owned());
        findings.insert("b".to_owned(), Finding { problem, ..Finding::default() });
        let report = CheckReport::new(&request, &findings, &[]);
        assert_eq!(
            problems(&report),
            [
                "b has no networks: no interface has the advertised address 10.0.0.9.",
                "c does not answer."
            ]
        );
        assert_eq!(report.notes.len(), 1, "a has no containers");
    }
}
