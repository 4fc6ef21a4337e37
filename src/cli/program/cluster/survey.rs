//! Asks the member of a join line how it sees this host, before this host joins.

use std::future::pending;
use std::io::ErrorKind;
use std::net::IpAddr;

use anyhow::{Result, anyhow, bail};
use base::model::Member;
use base::reach::{Reach, is_private};
use base::seal::Keyring;
use cli_base::join_line::ClusterToken;
use config::{SiteOptions, find_address_towards, has_address};
use futures::future::join_all;
use gossip::{Introduction, Newcomer};
use overlay::{PROBING_FORMAT, networks_format};
use tokio::net::TcpListener;

use super::addresses::{Facts, PORTS, behind_nat, shown};
use super::place::Place;

/// How this host joins.
pub(super) struct Survey {
    pub(super) reach: Reach,
    /// The address of the member that works from here.
    pub(super) contact: IpAddr,
    pub(super) can_be_server: bool,
    /// What the user should know.
    pub(super) notes: Vec<String>,
}

/// What the member has answered at its addresses.
#[derive(Default)]
struct Answers {
    by_address: Vec<(IpAddr, Introduction)>,
    /// Whether no packet has come back from any address.
    is_silent: bool,
}

/// A member that doesn't answer is no error, because it may start later. This host then counts as an ordinary one.
pub(super) async fn survey(
    place: &Place,
    token: &ClusterToken,
    is_outbound_only: bool,
) -> Result<Survey> {
    let routed =
        token.addresses().find(|at| find_address_towards(*at).is_ok()).unwrap_or(token.address);
    let mut facts = Facts::new(place, || local_towards(routed))?;
    facts.is_outbound_only = is_outbound_only;
    if facts.chosen.unwrap_or(facts.local) == token.address {
        bail!("The join line is of this host itself, {}", token.address);
    }
    if is_outbound_only && facts.chosen.is_some() {
        bail!("A host with --outbound-only has no address for --advertise or advertise_addr");
    }
    let config = place.load()?;
    let name = config.node_name;
    let port = config.ports.serf_lan;
    let keyring = Keyring::load(Some(&token.key), None)?;
    let newcomer = Newcomer::new(name.clone(), token.datacenter.clone(), port, keyring);
    let mut answers = ask(&newcomer, token, &facts, port).await;
    // At another provider, the member's private address may be that of this host.
    answers.by_address.retain(|(at, _)| !has_address(*at));
    let Some((contact, first)) = answers.by_address.first() else {
        let reach = facts.decide();
        let mut notes = explain(&facts, &reach, token, "");
        notes.extend(answers.is_silent.then(|| explain_silence(routed, port)));
        if reach.is_ordinary() && is_private(reach.local) && !is_private(routed) {
            notes.push(format!(
                "This host seems to be behind NAT, but {routed} has not told it its public address. Repeat this \
                 command when that host answers, and runs version 0.5.0 or later."
            ));
        }
        return Ok(Survey { reach, contact: routed, can_be_server: !is_outbound_only, notes });
    };
    facts.local = Facts::new(place, || local_towards(*contact))?.local;
    add_answers(&mut facts, &answers, &name);
    if let Some((chosen, seen)) = facts.chosen.zip(facts.translated)
        && facts.is_blocked(chosen)
        && !facts.is_blocked(seen)
    {
        bail!(
            "The NAT gives this host the address {seen}, and not {chosen}. Leave --advertise and advertise_addr out"
        );
    }
    facts.site = find_site(&newcomer, &first.others, &name).await;
    let reach = facts.decide();
    let mut notes = explain(&facts, &reach, token, &first.member.name);
    let separated = reach.separated_server(first.others.iter().filter(|other| other.name != name));
    if let Some(server) = separated.filter(|_| !reach.is_outbound_only()) {
        notes.push(format!(
            "This host joins as an agent, because it and the server {server} don't both have IPv4, or both IPv6."
        ));
    }
    let is_special = reach.is_behind_nat() || !reach.has_ipv4();
    if let Some(outdated) = first.others.iter().find(|other| is_special && is_outdated(other)) {
        notes.push(format!(
            "{} runs an earlier version, whose containers can't reach this host. Run \"portolan cluster upgrade\".",
            outdated.name
        ));
    }
    let can_be_server = separated.is_none() && !reach.is_outbound_only();
    Ok(Survey { reach, contact: *contact, can_be_server, notes })
}

fn is_outdated(member: &Member) -> bool {
    networks_format(member) < PROBING_FORMAT
}

fn local_towards(member: IpAddr) -> Result<IpAddr> {
    find_address_towards(member).map_err(|why| {
        let family = if member.is_ipv4() { "IPv4" } else { "IPv6" };
        anyhow!(
            "{why}. If this host has no {family}, use the join line of a server that has both IPv4 and IPv6"
        )
    })
}

async fn ask(newcomer: &Newcomer, token: &ClusterToken, facts: &Facts, port: u16) -> Answers {
    if facts.local.is_loopback() || facts.local.is_unspecified() {
        return Answers::default();
    }
    // An agent from an earlier attempt may have the port, but at another address.
    let listener = match node::listen::everywhere(port) {
        Err(_in_use) => TcpListener::bind((facts.local, port)).await,
        open => open,
    };
    let answering = async {
        match listener {
            Ok(listener) => newcomer.answer_calls(listener).await,
            Err(_in_use) => pending().await,
        }
    };
    let questions = token.addresses().map(|at| async move {
        let own = [Some(facts.local), facts.chosen].into_iter().flatten();
        let own: Vec<_> = own.collect();
        (at, newcomer.introduce((at, port).into(), &own).await)
    });
    let results = tokio::select! {
        results = join_all(questions) => results,
        () = answering => Vec::new(),
    };
    let silence = [ErrorKind::TimedOut, ErrorKind::HostUnreachable, ErrorKind::NetworkUnreachable];
    let is_silent = results.iter().all(|(at, result)| {
        has_address(*at) || result.as_ref().is_err_and(|error| silence.contains(&error.kind()))
    });
    let answered = results.into_iter().filter_map(|(at, result)| Some((at, result.ok()??)));
    Answers { by_address: answered.collect(), is_silent }
}

/// `name` is that of this host. Another host may answer at an address that it shares with this one.
fn add_answers(facts: &mut Facts, answers: &Answers, name: &str) {
    let all = || answers.by_address.iter().map(|(_, answer)| answer);
    let is_translated = |at: &IpAddr| at.is_ipv4() == facts.local.is_ipv4() && !has_address(*at);
    facts.translated = all().map(|answer| answer.observed).find(is_translated);
    let reached = all().flat_map(|answer| &answer.reached).filter(|(_, other)| *other == name);
    facts.reached = Some(reached.map(|(at, _)| *at).collect());
    let mut others = all().flat_map(|answer| &answer.others).filter_map(Reach::of);
    facts.has_sites = others.any(|other| other.site.is_some());
    let was_ipv6_tried =
        all().filter_map(|answer| Reach::of(&answer.member)).any(|at| at.has_ipv6());
    facts.ipv6 = facts.ipv6.filter(|own| !(was_ipv6_tried && facts.is_blocked(*own)));
}

/// Two providers may give out the same private subnet, and one provider several. So only a call tells.
async fn find_site(newcomer: &Newcomer, members: &[Member], own: &str) -> Option<String> {
    let calls = members.iter().filter(|member| member.name != own).map(|member| async move {
        let Reach { local, site, .. } = Reach::of(member).filter(Reach::is_behind_nat)?;
        let site = site.filter(|site| SiteOptions::is_id(site))?;
        (newcomer.name_at((local, member.port).into()).await? == member.name).then_some(site)
    });
    join_all(calls).await.into_iter().flatten().min()
}

fn explain_silence(member: IpAddr, port: u16) -> String {
    let cause = if is_private(member) {
        "That is a private address. If that host is behind NAT in another network, it needs its public address \
         as advertise_addr in its cluster.hcl, and a restart. Then use its new join line"
    } else {
        "A firewall may block the port, or a NAT in front of that host may not pass it on"
    };
    format!("{member} does not answer on TCP port {port}. {cause}.")
}

/// `member` is the name of the member that has tried the addresses.
fn explain(facts: &Facts, reach: &Reach, token: &ClusterToken, member: &str) -> Vec<String> {
    let public = shown(reach);
    let mut notes = Vec::new();
    if reach.is_outbound_only() && !facts.is_outbound_only {
        let seen = facts.translated.unwrap_or(facts.local);
        notes.push(format!(
            "This host is behind NAT or a firewall: {member} can't connect to {seen}. So it joins as an agent that \
             only connects outwards. If it should be reachable, open {PORTS}, and repeat this command."
        ));
    } else if !reach.is_outbound_only() && facts.is_blocked(public) {
        notes.push(format!(
            "{member} can't connect to this host at {public}. Open {PORTS} in the firewall, and in the NAT if \
             there is one. Or repeat this command with --outbound-only."
        ));
    } else if public != reach.local && !has_address(public) {
        notes.push(behind_nat(public));
    }
    if !token.needs_wireguard && (reach.is_outbound_only() || !reach.has_ipv4()) {
        let cause = if reach.is_outbound_only() { "behind this NAT" } else { "over IPv6" };
        notes.push(format!(
            "Other hosts reach containers {cause} only through WireGuard. Run \"portolan secure --traffic\" on a server."
        ));
    }
    notes
}
