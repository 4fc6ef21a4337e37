//! Lets published ports through the host's firewall as far as Docker does, and names what still blocks them.
//!
//! A packet has to pass every table, so no table of ours can overrule one that drops it. `iptables` puts a few
//! rules beside Docker's own. `obstacle` reads the rules of others, and `problems` reports what it finds.

mod iptables;
mod obstacle;
mod problems;

pub(crate) use iptables::{FORWARDED_PORTS, HAIRPIN, RELAYED};
pub(crate) use problems::{Traffic, find_problems};
