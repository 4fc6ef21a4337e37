//! Finds the rule that ends every new connection to a published port (pure).
//!
//! It follows such a connection through the listing of iptables or nft, and understands only conditions on
//! interfaces and on the connection's state. A rule with another condition, such as a list of clients, is
//! a choice of the administrator: it is not reported, and nothing is if it may accept the connection.

use std::collections::BTreeMap;

use crate::surroundings::DOCKERS_GATEWAY;

/// How deep chains may call each other. The kernel has the same limit.
const DEPTH_MAX: usize = 16;
/// What the names of interfaces begin with that lead to no other machine.
const INNER_INTERFACES: [&str; 5] = ["lo", "docker", "br-", "veth", "virbr"];

/// Where a connection from another machine goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    ToContainer,
    ToOtherHost,
}

/// Whether a rule applies to the connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Applies {
    Never,
    Perhaps,
    Always,
}

enum Action<'a> {
    Accept,
    Block,
    Return,
    Jump(&'a str),
    Goto(&'a str),
}

enum Outcome<'a> {
    MayPass,
    Returns,
    /// The chain, and the rule in it.
    Blocked(&'a str, &'a str),
}

/// The rules of one table, by chain.
#[derive(Default)]
struct Table<'a>(BTreeMap<&'a str, Vec<&'a str>>);

impl<'a> Table<'a> {
    fn follow(&self, chain: &'a str, way: Way, depth: usize) -> Outcome<'a> {
        if depth > DEPTH_MAX {
            return Outcome::MayPass;
        }
        for rule in self.0.get(chain).into_iter().flatten() {
            let Some((applies, action)) = read(rule, way) else { continue };
            let outcome = match action {
                Action::Accept => Outcome::MayPass,
                Action::Block => Outcome::Blocked(chain, rule),
                Action::Return => Outcome::Returns,
                Action::Jump(next) | Action::Goto(next) => self.follow(next, way, depth + 1),
            };
            match outcome {
                Outcome::Returns if matches!(action, Action::Jump(_)) => {}
                Outcome::Blocked(..) if applies == Applies::Perhaps => {}
                outcome => return outcome,
            }
        }
        Outcome::Returns
    }
}

/// Reads a rule of either program. Returns `None` if it has no effect on the connection.
fn read(rule: &str, way: Way) -> Option<(Applies, Action<'_>)> {
    let (mut words, mut applies, mut is_negated) = (words(rule).peekable(), Applies::Always, false);
    let action = loop {
        let word = words.next()?;
        is_negated |= word == "!" || words.next_if_eq(&"!=").is_some();
        let holds = match word {
            "ACCEPT" | "accept" | "NFQUEUE" | "queue" | "vmap" => break Action::Accept,
            "DROP" | "REJECT" | "drop" | "reject" => break Action::Block,
            "RETURN" | "return" => break Action::Return,
            "-j" if ["ACCEPT", "NFQUEUE", "DROP", "REJECT", "RETURN"].contains(words.peek()?) => {
                continue;
            }
            "-j" | "jump" => break Action::Jump(words.next()?),
            "-g" | "goto" => break Action::Goto(words.next()?),
            "!" | "ct" | "meta" | "counter" | "log" => continue,
            "-m" | "--comment" | "prefix" => {
                words.next();
                continue;
            }
            "ip6" | "icmp" | "icmpv6" => return None,
            "-p" if !is_negated && words.peek() == Some(&"icmp") => return None,
            "--mark" if words.next()? == "0x2000/0x2000" => Some(way == Way::ToOtherHost),
            "--ctstate" | "--state" | "state" | "status" => {
                let is_map = words.next_if_eq(&"vmap").is_some();
                let mut states = items(words.next()?).map(str::to_ascii_lowercase);
                let is_named = states.any(|state| state == "new" || state == "dnat");
                if is_map && is_named {
                    break Action::Accept;
                }
                Some(is_named)
            }
            _ if words.peek() == Some(&"vmap") => None,
            "-o" | "oif" | "oifname" if way == Way::ToContainer => names_gateway(words.next()?),
            "-i" | "iif" | "iifname" | "-o" | "oif" | "oifname" => {
                let is_inner =
                    |name: &str| INNER_INTERFACES.iter().any(|start| name.starts_with(start));
                items(words.next()?).all(is_inner).then_some(false)
            }
            _ => None,
        };
        applies = applies.min(match holds {
            None => Applies::Perhaps,
            Some(holds) if holds == is_negated => Applies::Never,
            Some(_) => Applies::Always,
        });
        is_negated = false;
    };
    (applies != Applies::Never).then_some((applies, action))
}

/// Returns `None` for a named set, whose elements are not in the rule.
fn names_gateway(list: &str) -> Option<bool> {
    let is_gateway = |name: &str| {
        name.strip_suffix(['+', '*'])
            .map_or(name == DOCKERS_GATEWAY, |start| DOCKERS_GATEWAY.starts_with(start))
    };
    (!list.starts_with('@')).then(|| items(list).any(is_gateway))
}

/// Splits a rule at the spaces outside of quotes and braces.
fn words(rule: &str) -> impl Iterator<Item = &str> {
    let mut closing = None;
    rule.split(move |letter| {
        closing = match (closing, letter) {
            (None, '"') => Some('"'),
            (None, '{') => Some('}'),
            _ => closing.filter(|end| *end != letter),
        };
        letter == ' ' && closing.is_none()
    })
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split([',', ' ', '{', '}', '"']).filter(|item| !item.is_empty())
}

/// The rule in the way, in the output of `iptables -S`.
pub(super) fn in_iptables(listing: &str, way: Way) -> Option<String> {
    let mut table = Table::default();
    for (chain, rule) in
        listing.lines().filter_map(|line| line.strip_prefix("-A ")?.split_once(' '))
    {
        table.0.entry(chain).or_default().push(rule);
    }
    match table.follow("FORWARD", way, 0) {
        Outcome::Blocked(chain, rule) => Some(format!("-A {chain} {rule}")),
        Outcome::Returns => {
            listing.lines().find(|line| *line == "-P FORWARD DROP").map(str::to_owned)
        }
        Outcome::MayPass => None,
    }
}

/// A rule or a policy of nftables.
pub(super) struct NftRule<'a> {
    /// The family and the name.
    pub(super) table: &'a str,
    pub(super) chain: &'a str,
    pub(super) text: &'a str,
}

/// The rule in the way, in the output of `nft --stateless list ruleset`.
pub(super) fn in_nftables(listing: &str, way: Way) -> Option<NftRule<'_>> {
    let (mut name, mut chain) = ("", None);
    let (mut tables, mut entrances) = (BTreeMap::<_, Table<'_>>::new(), Vec::new());
    for line in listing.lines().map(str::trim) {
        let opened = |kind: &str| Some(line.strip_prefix(kind)?.split_once(" {")?.0);
        match chain {
            None => (name, chain) = (opened("table ").unwrap_or(name), opened("chain ")),
            Some(_) if line == "}" => chain = None,
            Some(chain) if line.starts_with("type filter hook forward ") => {
                entrances.push((name, chain, line.contains("policy drop")));
            }
            Some(chain) => tables.entry(name).or_default().0.entry(chain).or_default().push(line),
        }
    }
    // Only iptables can print all conditions of its own rules.
    entrances.retain(|(table, chain, _)| {
        table.starts_with("inet ") || table.starts_with("ip ") && *chain != "FORWARD"
    });
    entrances.into_iter().find_map(|(table, chain, drops)| {
        match tables.entry(table).or_default().follow(chain, way, 0) {
            Outcome::Blocked(chain, text) => Some(NftRule { table, chain, text }),
            Outcome::Returns => drops.then_some(NftRule { table, chain, text: "policy drop" }),
            Outcome::MayPass => None,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::Way::{ToContainer, ToOtherHost};
    use super::*;

    #[test]
    fn a_rule_of_iptables_is_named_if_no_client_gets_past_it() {
        let docker = "-A FORWARD -j DOCKER-USER\n-A FORWARD -o docker_gwbridge -j DOCKER\n\
            -A FORWARD -i docker0 -j ACCEPT\n-A FORWARD -m connmark --mark 0x2000/0x2000 -j ACCEPT\n\
            -A FORWARD -j REJECT\n-A DOCKER ! -i docker_gwbridge -p tcp -m tcp --dport 80 -j ACCEPT";
        for (rules, is_last_named) in [
            ("-A DOCKER-USER -j RETURN", false),
            ("-A FORWARD -j REJECT --reject-with icmp-host-prohibited", true),
            ("-A FORWARD -m state --state RELATED,ESTABLISHED -j ACCEPT\n-A FORWARD -j DROP", true),
            ("-A FORWARD -m conntrack --ctstate INVALID -j DROP", false),
            ("-A FORWARD -m conntrack ! --ctstate DNAT -j DROP", false),
            (
                "-A DOCKER-USER -j LOG\n-A DOCKER-USER -m comment --comment \"no ACCEPT here\" -j DROP",
                true,
            ),
            ("-A DOCKER-USER -s 192.0.2.0/24 -j DROP", false),
            ("-A DOCKER-USER -s 192.0.2.0/24 -j RETURN\n-A DOCKER-USER -j DROP", false),
        ] {
            for way in [ToContainer, ToOtherHost] {
                let found = in_iptables(&format!("-P FORWARD DROP\n{rules}\n{docker}"), way);
                assert_eq!(
                    found.as_deref(),
                    rules.lines().last().filter(|_| is_last_named),
                    "{way:?}"
                );
            }
        }
        assert_eq!(in_iptables("-P FORWARD DROP", ToContainer).unwrap(), "-P FORWARD DROP");
    }

    #[test]
    fn a_rule_or_the_policy_of_nftables_is_named() {
        let policy = Some("policy drop");
        for (rules, expected) in [
            ("", [policy; 2]),
            ("ct state { established, related } accept\niifname \"lo\" accept", [policy; 2]),
            ("ct state vmap { invalid : drop, established : accept }", [policy; 2]),
            ("oifname { \"docker0\", \"br-*\" } accept", [policy; 2]),
            ("oifname \"docker*\" counter accept", [None, policy]),
            ("oifname vmap @bridges", [None; 2]),
            ("iifname != \"docker0\" accept", [None; 2]),
            ("ct status dnat accept\ngoto strict", [None; 2]),
            ("ct status dnat jump strict", [Some("reject with icmpx admin-prohibited"); 2]),
        ] {
            let listing = format!(
                "table inet wall {{\nset bad {{\ntype ipv4_addr\n}}\nchain through {{\n\
                 type filter hook forward priority filter; policy drop;\n{rules}\n}}\n\
                 chain strict {{\nreject with icmpx admin-prohibited\n}}\n}}"
            );
            let found =
                [ToContainer, ToOtherHost].map(|way| Some(in_nftables(&listing, way)?.text));
            assert_eq!(found, expected, "{rules}");
            assert!(in_nftables(&listing.replace("inet", "ip6"), ToOtherHost).is_none());
        }
    }
}
