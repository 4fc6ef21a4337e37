//! Chooses the addresses of this host in its cluster, and puts them into words and options.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::{Result, anyhow, bail};
use base::reach::{Reach, is_private};
use base::time::random;
use config::{default_route_address, find_own_address, has_address, own_ipv6_address};

use super::place::Place;

/// The ports that a host needs open towards the other hosts.
pub(super) const PORTS: &str = "TCP 8300 and 8301, and UDP 8301 and 4790";

/// What is known about the addresses of this host.
#[derive(Debug)]
pub(super) struct Facts {
    /// The address of its interface towards the cluster.
    pub(super) local: IpAddr,
    /// The public address that the user has named.
    pub(super) chosen: Option<IpAddr>,
    /// Whether the user has said that it has none.
    pub(super) is_outbound_only: bool,
    /// Its IPv6 address, unless that is known to be unreachable.
    pub(super) ipv6: Option<IpAddr>,
    /// The address that a member sees in place of the local one.
    pub(super) translated: Option<IpAddr>,
    /// The addresses at which that member has reached it. `None` if no member has tried.
    pub(super) reached: Option<BTreeSet<IpAddr>>,
    /// Whether any member has a site.
    pub(super) has_sites: bool,
    /// The site of a member that it reaches at that one's local address.
    pub(super) site: Option<String>,
}

impl Facts {
    /// What this host knows by itself. `find` returns its local address, unless an option names it.
    pub(super) fn new(place: &Place, find: impl FnOnce() -> Result<IpAddr>) -> Result<Self> {
        // With --no-start, the host may get the address before its agent starts.
        if !place.no_start
            && let Some(problem) = place.bind_problem()
        {
            bail!(problem);
        }

        let config = place.load()?;
        let earlier = std::fs::read_to_string(place.file()).unwrap_or_default();
        let configured = config.advertise.lan.filter(|at| !earlier.contains(&advertise_line(*at)));
        if let Some((flag, other)) =
            place.advertise.zip(configured).filter(|(one, other)| one != other)
        {
            bail!("--advertise is {flag}, but advertise_addr in the configuration is {other}");
        }
        let chosen = place.advertise.or(configured);
        let local = place.bind.or(chosen.filter(|at| has_address(*at))).map_or_else(find, Ok)?;
        if chosen.is_some_and(|at| at.is_unspecified() || at.is_multicast()) {
            bail!("--advertise must be an address at which other hosts reach this one");
        }
        // A user who binds to one address has not asked for ports on another one.
        let ipv6 = own_ipv6_address().filter(|_| place.bind.is_none() || chosen.is_some());
        Ok(Self {
            local,
            chosen,
            is_outbound_only: false,
            ipv6,
            translated: None,
            reached: None,
            has_sites: false,
            site: None,
        })
    }

    /// The facts of the host that creates a cluster.
    pub(super) fn of_first(place: &Place) -> Result<Self> {
        let facts = Self::new(place, || {
            let only_ipv6 = own_ipv6_address().filter(|_| default_route_address().is_none());
            let found = find_own_address().or_else(|why| only_ipv6.ok_or(why));
            found.map_err(|why| anyhow!("{why}. Choose one with --bind=ADDRESS"))
        })?;
        if facts.local.is_unspecified() {
            bail!("--bind must be an address at which other hosts reach this one");
        }
        Ok(facts)
    }

    /// Whether a member has tried this address in vain.
    pub(super) fn is_blocked(&self, address: IpAddr) -> bool {
        self.reached.as_ref().is_some_and(|reached| !reached.contains(&address))
    }

    /// The address that this host advertises. `None` if it can only connect outwards.
    fn public(&self) -> Option<IpAddr> {
        let is_direct = !self.is_blocked(self.local);
        match self.translated {
            _ if self.is_outbound_only => None,
            _ if self.chosen.is_some() => self.chosen,
            _ if is_direct && !self.has_sites => Some(self.local),
            Some(translated) => (!self.is_blocked(translated)).then_some(translated),
            // Without NAT, a closed port of IPv4 is a mistake. With IPv6, it is what each router at home does.
            None if self.local.is_ipv4() => Some(self.local),
            None => is_direct.then_some(self.local),
        }
    }

    pub(super) fn decide(&self) -> Reach {
        let first = self.public();
        let is_on_internet =
            first.is_some_and(|at| at.is_ipv4() && !is_private(at) && !at.is_loopback());
        let public = first.into_iter().chain(self.ipv6.filter(|_| is_on_internet)).collect();
        let mut reach = Reach { public, site: self.site.clone(), ..Reach::at(self.local) };
        if !reach.is_ordinary() || self.local.is_ipv6() && !self.local.is_loopback() {
            reach.site.get_or_insert_with(|| format!("{:08x}", random() >> 32));
        }
        reach
    }
}

fn advertise_line(address: IpAddr) -> String {
    format!("advertise_addr = \"{address}\"\n")
}

/// The options for these addresses, without `bind_addr`.
pub(super) fn to_hcl(reach: &Reach) -> String {
    let Some(site) = &reach.site else { return String::new() };
    let first = reach.public.first().filter(|first| **first != reach.local);
    let first = first.copied().map_or_default(advertise_line);
    let second = reach.public.get(1).map(|at| format!("advertise_addr_ipv6 = \"{at}\"\n"));
    let second = second.unwrap_or_default();
    let outbound = if reach.is_outbound_only() { "  outbound_only = true\n" } else { "" };
    format!("{first}{second}site {{\n  id = \"{site}\"\n{outbound}}}\n")
}

/// The address by which the user knows this host.
pub(super) fn shown(reach: &Reach) -> IpAddr {
    reach.public.first().copied().unwrap_or(reach.local)
}

/// What the user should know about the addresses of the first host.
pub(super) fn note_on_first(reach: &Reach, place: &Place) -> Option<String> {
    let public = shown(reach);
    if !has_address(public) && public != reach.local {
        Some(behind_nat(public))
    } else if place.bind.is_none() && is_private(public) && default_route_address() == Some(public)
    {
        Some(format!(
            "{public} is a private address, so only hosts of this network can join. Behind NAT, as on AWS, \
             --advertise=PUBLIC-ADDRESS lets hosts from anywhere join."
        ))
    } else {
        None
    }
}

pub(super) fn behind_nat(public: IpAddr) -> String {
    format!("This host is behind NAT. Hosts of other networks reach it at {public}, on {PORTS}.")
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRIVATE: &str = "10.0.0.2";
    const PUBLIC: &str = "198.18.0.2";
    const SIX: &str = "2001:db8::2";

    #[test]
    fn the_addresses_follow_from_what_a_member_sees() {
        let parse = |text: &str| text.parse::<IpAddr>().unwrap();
        for (case, local, translated, reached, public, has_site) in [
            ("private network", PRIVATE, None, &[PRIVATE][..], &[PRIVATE][..], false),
            ("firewall", PRIVATE, None, &[], &[PRIVATE], false),
            ("public", PUBLIC, None, &[PUBLIC], &[PUBLIC, SIX], true),
            ("1:1 NAT", PRIVATE, Some(PUBLIC), &[PUBLIC], &[PUBLIC, SIX], true),
            ("same provider", PRIVATE, Some(PUBLIC), &[PRIVATE, PUBLIC], &[PUBLIC, SIX], true),
            ("private subnet there", PRIVATE, Some(PUBLIC), &[PRIVATE], &[], true),
            ("at home", PRIVATE, Some(PUBLIC), &[], &[], true),
            ("only IPv6", SIX, None, &[SIX], &[SIX], true),
            ("only IPv6 at home", SIX, None, &[], &[], true),
        ] {
            let facts = Facts {
                local: parse(local),
                chosen: None,
                is_outbound_only: false,
                ipv6: Some(parse(SIX)),
                translated: translated.map(parse),
                reached: Some(reached.iter().copied().map(parse).collect()),
                has_sites: true,
                site: None,
            };
            let reach = facts.decide();
            let public: Vec<_> = public.iter().copied().map(parse).collect();
            assert_eq!((reach.public, reach.site.is_some()), (public, has_site), "{case}");
        }
    }
}
