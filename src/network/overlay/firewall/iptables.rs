//! Keeps rules at their places in the chain `FORWARD`, with the program that Docker itself needs.
//!
//! All functions block, and concern the network namespace of their thread.

use std::process::{Command, Stdio};
use std::{fs, io};

/// A rule that accepts packets.
pub(crate) struct Acceptance {
    /// Its comment.
    name: &'static str,
    condition: &'static str,
    /// The chains of Docker that see a packet first. The administrator's rules are in `DOCKER-USER`.
    after: &'static [&'static str],
}

/// Accepts the connections that this host forwards to a copy on another host.
pub(crate) const FORWARDED_PORTS: Acceptance = Acceptance {
    name: "portolan-ports",
    condition: "-m connmark --mark 0x2000/0x2000",
    after: &["DOCKER-USER", "DOCKER-ISOLATION-STAGE-1", "DOCKER-FORWARD"],
};

/// Accepts the packets that a server passes on between two hosts that can't reach each other.
pub(crate) const RELAYED: Acceptance = Acceptance {
    name: "portolan-relay",
    condition: "-i portolan-wg -o portolan-wg",
    after: &["DOCKER-USER"],
};

/// Accepts the connections of containers to published ports of their own host. Without the userland proxy,
/// Docker drops them within the gateway bridge, and on their way to another bridge such as that of the ingress.
/// It drops the replies from another bridge too.
pub(crate) const HAIRPIN: [Acceptance; 2] = [
    Acceptance {
        name: "portolan-hairpin",
        condition: "-i docker_gwbridge -m conntrack --ctstate DNAT ! --ctorigdst 127.0.0.0/8",
        after: &["DOCKER-USER"],
    },
    Acceptance {
        name: "portolan-replies",
        condition: "-o docker_gwbridge -m conntrack --ctstate DNAT --ctdir REPLY",
        after: &["DOCKER-USER"],
    },
];

#[derive(Debug, PartialEq, Eq)]
enum Change {
    Append,
    /// Inserts the rule with this number, which counts from 1.
    Insert(usize),
    /// Removes the rule from a wrong place.
    Remove,
}

impl Acceptance {
    /// Adds the rule, or moves it to its place.
    pub(crate) fn keep(&self) -> io::Result<()> {
        programs().try_for_each(|program| match self.keep_with(program) {
            // Without the program, Docker has no rules in iptables either.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other,
        })
    }

    pub(crate) fn remove(&self) {
        for program in programs() {
            drop(self.apply(program, &Change::Remove)); // it fails if there is no such rule
        }
    }

    fn keep_with(&self, program: &str) -> io::Result<()> {
        // A move takes two changes.
        for _ in 0..2 {
            // A chain that iptables can't list may still take a rule.
            let change = match run(program, "--wait 2 -S FORWARD") {
                Ok(listing) => self.plan(&listing),
                Err(_) => self.run(program, "-C FORWARD").is_err().then_some(Change::Append),
            };
            let Some(change) = change else { break };
            self.apply(program, &change)?;
        }
        Ok(())
    }

    /// Where Docker doesn't put its rules before those of the administrator, this rule comes last too.
    fn plan(&self, listing: &str) -> Option<Change> {
        let rules: Vec<_> =
            listing.lines().filter_map(|line| line.strip_prefix("-A FORWARD ")).collect();
        let own = rules.iter().position(|rule| rule.contains(self.name));
        let jump =
            |chain: &&str| rules.iter().position(|rule| rule.strip_prefix("-j ") == Some(chain));
        let Some(last) = self.after.iter().filter_map(jump).max() else {
            return own.is_none().then_some(Change::Append);
        };
        let Some(own) = own else { return Some(Change::Insert(last + 2)) };
        // Engines before 28 insert such rules for each bridge. A move would lose packets for a moment.
        let is_harmless = |rule: &&str| rule.ends_with("-j ACCEPT") || rule.ends_with("-j DOCKER");
        let is_right =
            rules.get(last + 1..own).is_some_and(|between| between.iter().all(is_harmless));
        (!is_right).then_some(Change::Remove)
    }

    fn apply(&self, program: &str, change: &Change) -> io::Result<()> {
        match change {
            Change::Append => self.run(program, "-A FORWARD"),
            Change::Insert(number) => self.run(program, &format!("-I FORWARD {number}")),
            Change::Remove => self.run(program, "-D FORWARD"),
        }
    }

    fn run(&self, program: &str, command: &str) -> io::Result<()> {
        let Self { name, condition, .. } = self;
        run(
            program,
            &format!("--wait 2 {command} {condition} -m comment --comment {name} -j ACCEPT"),
        )
        .map(drop)
    }
}

/// The older kind of iptables counts if the host uses it, whichever kind `iptables` is.
pub(super) fn programs() -> impl Iterator<Item = &'static str> {
    let tables = fs::read_to_string("/proc/thread-self/net/ip_tables_names").unwrap_or_default();
    let legacy = tables.lines().any(|table| table == "filter").then_some("iptables-legacy");
    ["iptables"].into_iter().chain(legacy)
}

/// Returns what a program prints.
pub(super) fn run(program: &str, words: &str) -> io::Result<String> {
    let output = Command::new(program).args(words.split(' ')).stdin(Stdio::null()).output()?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!("{program}: {}", why.trim())));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::Change::{Append, Insert, Remove};
    use super::*;

    #[test]
    fn a_rule_follows_dockers_chains_and_precedes_those_of_a_firewall() {
        for (rule, targets, expected) in [
            (&FORWARDED_PORTS, "DOCKER-USER DOCKER-FORWARD REJECT", Some(Insert(3))),
            (&FORWARDED_PORTS, "DOCKER-USER DOCKER-FORWARD REJECT own", Some(Remove)),
            (&FORWARDED_PORTS, "own DOCKER-USER DOCKER-FORWARD", Some(Remove)),
            (&FORWARDED_PORTS, "DOCKER-USER DOCKER-FORWARD own ufw-before-forward", None),
            (&FORWARDED_PORTS, "DOCKER-USER DOCKER-ISOLATION-STAGE-1 ACCEPT DOCKER own", None),
            (&FORWARDED_PORTS, "REJECT", Some(Append)),
            (&FORWARDED_PORTS, "REJECT own", None),
            (&HAIRPIN[0], "DOCKER-USER DOCKER-FORWARD", Some(Insert(2))),
            (&HAIRPIN[0], "DOCKER-USER DOCKER-FORWARD own", Some(Remove)),
        ] {
            let lines = targets.split(' ').map(|target| match target {
                "own" => format!("-A FORWARD -m comment --comment {} -j ACCEPT", rule.name),
                other => format!("-A FORWARD -j {other}"),
            });
            let listing = format!("-P FORWARD DROP\n{}", lines.collect::<Vec<_>>().join("\n"));
            assert_eq!(rule.plan(&listing), expected, "{targets}");
        }
    }
}
