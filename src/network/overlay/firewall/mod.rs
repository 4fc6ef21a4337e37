//! Lets published ports through the host's firewall as far as Docker does, and names what still blocks them.
//!
//! A packet has to pass every table, so no table of ours can overrule one that drops it. `iptables` puts a few
//! rules beside Docker's own. `obstacle` reads the rules of others, and `problems` reports what it finds.
//!
//! | rule | on a host that | purpose |
//! |---|---|---|
//! | the nftables table `inet portolan-ports` | may forward ports | Leads connections to other hosts, and marks them with `0x2000`. |
//! | `portolan-ports` in `FORWARD`, after Docker's chains | may forward ports | Accepts connections with that mark. |
//! | `portolan-hairpin`, `portolan-replies`, after `DOCKER-USER` | has no userland proxy | Let containers reach the host's ports. |
//!
//! The rules stay while the agent is stopped, and are removed with the package. With Docker's nftables backend, `portolan-ports` is the
//! last rule in `FORWARD`, so it doesn't overrule the administrator's rules.
//!
//! A host with fixed ports of a project reads its firewall every 10 s, with `iptables` and `nft` if they are installed.

mod iptables;
mod obstacle;
mod problems;

pub(crate) use iptables::{FORWARDED_PORTS, HAIRPIN, RELAYED};
pub(crate) use problems::{Traffic, find_problems};
