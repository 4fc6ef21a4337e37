//! Explains the reports of the hosts: which of them can't encrypt, and where packets get lost.

use std::collections::{BTreeMap, BTreeSet};

use super::records::{Failure, Loss, Report, Stage};
use crate::check::{Problem, culprits, list};
use crate::directory::{Directory, Result};
use crate::kernel::WIREGUARD_PORT;

/// The hosts that take part in networks, by name. One that has not reported is at [`Stage::Off`].
pub(super) type Reports = BTreeMap<String, Report>;

impl Directory {
    pub(super) async fn reports(&self) -> Result<Reports> {
        let (hosts, mut all) = (self.hosts().await?, self.traffic_reports().list().await?);
        let reports = hosts.into_iter().map(|(name, _)| {
            let report = all.remove(&name).map(|stored| stored.value);
            (name, report.unwrap_or_default())
        });
        Ok(reports.collect())
    }

    /// What is wrong with the encryption.
    pub(crate) async fn traffic_problems(&self) -> Result<Vec<Problem>> {
        let stage = self.stage().await?;
        if stage == Stage::Off {
            return Ok(Vec::new());
        }
        let reports = self.reports().await?;
        let mut problems = explain(&reports);
        let behind = reports.iter().filter(|(_, report)| report.stage < Stage::Sending);
        let behind: Vec<_> = behind.map(|(name, _)| name.as_str()).collect();
        if stage != Stage::On {
            problems.push(Problem {
                problem: "The encryption between hosts is neither on nor off.".to_owned(),
                cure:
                    "Finish the switch with \"portolan secure -traffic\", or with -traffic=false."
                        .to_owned(),
            });
        } else if !behind.is_empty() {
            problems.push(Problem {
                problem: format!(
                    "The packets of {} are not encrypted, so they are dropped.",
                    list(&behind)
                ),
                cure: "Unless the agent there is just starting, upgrade it.".to_owned(),
            });
        }
        Ok(problems)
    }
}

pub(super) fn explain(reports: &Reports) -> Vec<Problem> {
    let failures =
        reports.iter().filter_map(|(host, report)| Some(report.failure.as_ref()?.of(host)));
    let mut problems: Vec<_> = failures.collect();
    let working = || reports.iter().filter(|(_, report)| report.failure.is_none());
    let names: Vec<_> = working().map(|(name, _)| name.as_str()).collect();
    for loss in [Loss::Encrypted, Loss::Decrypted, Loss::Long] {
        let mut losses = BTreeSet::new();
        for (to, (_, report)) in working().enumerate() {
            let senders = report.lost.iter().filter(|(_, kind)| **kind == loss);
            let senders = senders.filter_map(|(name, _)| names.binary_search(&name.as_str()).ok());
            losses.extend(senders.map(|from| (from, to)));
        }
        for culprit in culprits(losses) {
            let others: Vec<_> = culprit.others().map(|other| names[other]).collect();
            problems.push(loss.between(names[culprit.host], &list(&others)));
        }
    }
    problems
}

impl Failure {
    fn of(&self, host: &str) -> Problem {
        let (why, cure) = match self {
            Self::NoWireguard => (
                "its kernel has no WireGuard".to_owned(),
                "Give it Linux 5.6 or later with the module wireguard",
            ),
            Self::PortInUse => {
                (format!("another program has UDP port {WIREGUARD_PORT}"), "Stop that program")
            }
            Self::Other(why) => (why.clone(), "Give it a kernel with nftables and policy routing"),
        };
        Problem {
            problem: format!("{host} can't encrypt the traffic of its containers: {why}."),
            cure: format!("{cure}, or do without encryption: \"portolan secure -traffic=false\"."),
        }
    }
}

impl Loss {
    fn between(self, host: &str, others: &str) -> Problem {
        let (what, cure) = match self {
            Self::Encrypted => (
                "Encrypted packets get lost",
                format!(
                    "Allow UDP port {WIREGUARD_PORT} in both directions, in the firewalls of these hosts \
                     and of their providers. No rule of \"ip rule\" may overrule those of table 4790."
                ),
            ),
            Self::Decrypted => (
                "Packets are dropped after their decryption",
                "Let UDP port 4789 in on the interface portolan-wg, in the firewalls of these hosts. \
                 With ufw: ufw allow in on portolan-wg to any port 4789 proto udp"
                    .to_owned(),
            ),
            Self::Long => (
                "Long packets get lost",
                "Something on the way has a smaller MTU than the hosts. \"portolan network check\" \
                 finds the right one."
                    .to_owned(),
            ),
        };
        Problem { problem: format!("{what} between {host} and {others}."), cure }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_blocked_host_is_one_problem_and_a_failed_one_explains_its_losses() {
        let reports = json!({
            "a": {"lost": {"c": "encrypted", "d": "encrypted", "gone": "long"}},
            "b": {"lost": {"c": "encrypted"}},
            "c": {"lost": {"a": "encrypted", "b": "encrypted"}},
            "d": {"failure": "no_wireguard"},
        });
        let problems = explain(&serde_json::from_value(reports).unwrap());
        assert_eq!(
            problems.iter().map(|found| &found.problem).collect::<Vec<_>>(),
            [
                "d can't encrypt the traffic of its containers: its kernel has no WireGuard.",
                "Encrypted packets get lost between c and a and b.",
            ]
        );
    }
}
