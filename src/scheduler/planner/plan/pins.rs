//! Which services stay together, and on which host.
//!
//! Services that share a volume, or that name each other in `with`, are one group, and all their copies
//! run on one host. Data fixes that host: a volume, a path on the home host, or a container's own data.
//! A global service is in no group, because each host has its own volumes for it.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::{Service, Standing, State, VolumeHost};

use super::copy_pins;
use super::data_hosts::allowed_host;
use super::gathering::Gathering;
use super::loads::Loads;
use super::peers::{PeerHosts, Peers};
use super::view::{Placed, PlanningView, mix};
use crate::fit::Load;
use crate::reasons::PinReason;

/// The one host of a group.
#[derive(Clone, Debug)]
pub(super) struct Pin<'a> {
    /// `None` if the group can have none.
    pub host: Option<&'a str>,
    /// Why it is this host, or none.
    pub reason: PinReason<'a>,
    /// Whether data decides it. A container on any other host would work on other data.
    pub is_fixed: bool,
}

/// The volumes that earlier plans of the same round have given a host.
pub(super) type Claims<'a> = BTreeMap<&'a str, &'a str>;

pub(super) type Group<'a> = Vec<(&'a str, &'a Service)>;
/// The containers that the earlier groups will add to each host.
type Added<'a> = BTreeMap<&'a str, Load<'a>>;
/// A host that data demands, with the reason.
type Demanded<'a> = (&'a str, PinReason<'a>);

/// The pins of all services that have one.
pub(super) fn pins<'a>(
    view: &PlanningView<'a>,
    loads: &mut Loads<'a>,
    claims: &Claims<'a>,
    peers: &mut Peers<'a>,
    seed: u64,
) -> BTreeMap<&'a str, Pin<'a>> {
    let (mut pins, mut added) = (BTreeMap::new(), Added::new());
    let mut free = Vec::new();
    for group in groups(view) {
        let why_together = why_together(view, &group);
        let pin = match demanded_host(view, &group, claims, why_together.is_some()) {
            Err(reason) => Pin { host: None, reason, is_fixed: true },
            Ok(Some((host, reason))) => Pin { host: Some(host), reason, is_fixed: true },
            Ok(None) => {
                if let Some(reason) = why_together {
                    free.push((group, reason));
                }
                continue;
            }
        };
        note(view, &group, &pin, &mut added, peers);
        pins.extend(group.iter().map(|(name, _)| (*name, pin.clone())));
    }

    // The groups with a choice come last, so that they can avoid the hosts of their peers.
    free.sort_by_cached_key(|(group, _)| peers.choices(view, group));
    for (group, reason) in free {
        let around = peers.around(&group);
        let pin = choose(view, (&group, reason), (loads, &added), around, seed);
        note(view, &group, &pin, &mut added, peers);
        pins.extend(group.iter().map(|(name, _)| (*name, pin.clone())));
    }
    pins
}

/// Notes what a group brings to its host, for the groups that choose after it.
fn note<'a>(
    view: &PlanningView<'a>,
    group: &Group<'a>,
    pin: &Pin<'a>,
    added: &mut Added<'a>,
    peers: &mut Peers<'a>,
) {
    let Some(host) = pin.host else { return };
    for &(name, service) in group {
        let load = added.entry(host).or_default();
        (view.copies(name).len()..service.replicas as usize).for_each(|_| load.add(name, service));
        peers.note(name, host);
    }
}

/// The named volumes of a service whose data is on one host.
pub(super) fn volumes<'a>(
    view: &PlanningView<'a>,
    service: &'a Service,
) -> impl Iterator<Item = &'a str> + use<'a> {
    let known = &view.project.volumes;
    // The record of a standby says where its volumes are.
    let standby = view.state.standby(view.name);
    let is_local = move |name: &&String| {
        known.get(*name).is_none_or(|volume| !volume.is_remote)
            && standby.is_none_or(|standby| !standby.has_volume(name))
    };
    service.placement.volumes.iter().filter(is_local).map(String::as_str)
}

pub(super) fn groups<'a>(view: &PlanningView<'a>) -> Vec<Group<'a>> {
    let services = view.project.services.iter().filter(|(_, service)| !service.is_global);
    let services: BTreeMap<_, _> =
        services.map(|(name, service)| (name.as_str(), service)).collect();
    let (mut edges, mut first_users) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
    for (&name, &service) in &services {
        let users = volumes(view, service).map(|volume| *first_users.entry(volume).or_insert(name));
        for other in users.chain(service.placement.with.keys().map(String::as_str)) {
            edges.entry(name).or_default().push(other);
            edges.entry(other).or_default().push(name);
        }
    }
    let (mut seen, mut groups) = (BTreeSet::new(), Vec::new());
    for &first in services.keys() {
        let (mut group, mut next) = (Vec::new(), vec![first]);
        while let Some(name) = next.pop() {
            if let Some(&service) = services.get(name).filter(|_| seen.insert(name)) {
                group.push((name, service));
                next.extend(edges.get(name).into_iter().flatten());
            }
        }
        groups.extend((!group.is_empty()).then_some(group));
    }
    groups
}

/// The host that the data of a group demands. An error says why there is none.
fn demanded_host<'a>(
    view: &PlanningView<'a>,
    group: &Group<'a>,
    claims: &Claims<'a>,
    is_together: bool,
) -> Result<Option<Demanded<'a>>, PinReason<'a>> {
    let mut demands: Vec<Demanded<'a>> = Vec::new();
    for &(name, service) in group {
        if let Some(standby) = view.state.standby(view.name).filter(|own| own.is_user(name)) {
            let host = standby.active.name.as_str();
            if view.state.standing_of(&standby.active) == Standing::Removed {
                return Err(PinReason::LostStandby(host));
            }
            demands.push((host, PinReason::Standby(host)));
        }

        // A group has only one host, so the first copy stands for all.
        let own = copy_pins::volumes(view, service, 1).filter(|_| is_together);
        for volume in volumes(view, service).chain(own) {
            let host = match claims.get(volume) {
                Some(host) => Some(*host),
                None => volume_host(view, group, volume)?,
            };
            demands.extend(host.map(|host| (host, PinReason::Volume { volume, host })));
        }
        if let Some(why) = &service.placement.home {
            let home = view.project.home.as_str();
            if view.state.has_lost_home(view.project) {
                return Err(PinReason::LostHome { home, why });
            }
            let service = (group.len() > 1).then_some(name);
            demands.push((home, PinReason::Home { service, home, why }));
        }
        let is_there = |copy: &&Placed<'_>| is_together && copy.standing != Standing::Removed;
        for placed in view.copies(name).iter().filter(is_there) {
            let Some(why) = view.own_data(service, placed) else { continue };
            let (container, host) = (placed.name, placed.host);
            demands.push((host, PinReason::OwnData { container, host, why }));
        }
        demands.extend(
            service
                .restored_on
                .as_deref()
                .map(|host| (host, PinReason::Restored { service: name, host })),
        );
        // While it has a container, that says where its data is.
        let is_absent = view.copies(name).is_empty() && service.restored_on.is_none();
        if let Some(host) =
            allowed_host(view, (name, service), 1).filter(|_| is_together && is_absent)
        {
            demands.push((host, PinReason::WrittenPath { service: name, host }));
        }
        if let Some(host) = taken_over(view, name).filter(|_| is_together) {
            demands.push((host, PinReason::TakenOver { service: name, host }));
        }
    }
    let mut demands = demands.into_iter();
    let Some(first) = demands.next() else { return Ok(None) };
    match demands.find(|(host, _)| *host != first.0) {
        Some((_, other)) => Err(PinReason::Conflict(Box::new(first.1), Box::new(other))),
        None => Ok(Some(first)),
    }
}

/// The host on which Docker Compose still has containers of a service.
fn taken_over<'a>(view: &PlanningView<'a>, service: &str) -> Option<&'a str> {
    let host = view.project.taken_over.as_deref()?;
    let containers = view.state.hosts.get(host)?.foreign_projects.get(view.name)?;
    containers.values().any(|of| of == service).then_some(host)
}

/// The host that has a volume; `None` if the volume is new.
pub(super) fn volume_host<'a>(
    view: &PlanningView<'a>,
    group: &Group<'a>,
    volume: &'a str,
) -> Result<Option<&'a str>, PinReason<'a>> {
    let state = view.state;
    let has_it = |host: &str| state.has_volume(host, volume);
    let mut lost_with = None;
    if let Some(VolumeHost { host, id, .. }) = state.volumes.get(volume) {
        let is_same = state.hosts.get(host).is_some_and(|record| record.id == *id);
        // If a user has deleted one that never had data, the next one may be anywhere.
        let is_deleted = || {
            if state.volumes.get(volume).is_some_and(|record| !record.data.is_empty) {
                return false;
            }
            let is_with_user = group.iter().any(|(name, service)| {
                let mut there = view.copies(name).iter().filter(|copy| copy.host == host);
                there.any(|copy| service.copy_mounts(copy.instance.number, volume))
            });
            state.standing(host) == Standing::Up && !is_with_user && !is_used(state, host, volume)
        };
        if has_it(host) && (is_same || is_of_project(state, host, volume))
            || is_same && !is_deleted()
        {
            return Ok(Some(host));
        }
        lost_with = (!is_same).then_some(host);
    }
    let mut found: Vec<_> =
        state.hosts.keys().map(String::as_str).filter(|host| has_it(host)).collect();
    if let Some(host) = lost_with {
        let twin = found.first().copied();
        found.retain(|host| is_of_project(state, host, volume));
        if let Some(other) = twin.filter(|_| found.is_empty()) {
            return Err(PinReason::OnlyTwinLeft { volume, host, other });
        }
    }
    let suit =
        |host: &&str| group.iter().all(|(_, service)| view.rules(service).suits(host).is_ok());
    if found.iter().any(suit) {
        found.retain(suit);
    }
    let project = view.project;
    let usual = project.taken_over.as_deref().unwrap_or(&project.home);
    let owner = group.iter().find_map(|(name, own)| Some((name, own.copy_with_volume(volume)?)));
    // The volume of a copy has no reason to be at home. Only a container tells which of two is in use.
    let usual = match owner {
        Some((name, number)) => view.copy(name, number).map_or("", |copy| copy.host),
        None => usual,
    };
    match (found.as_slice(), lost_with) {
        ([only], _) => Ok(Some(only)),
        (several, _) if several.contains(&usual) => Ok(Some(usual)),
        ([one, other, ..], _) => Err(PinReason::TwoVolumes { volume, one, other }),
        ([], Some(host)) if owner.is_some() => Err(PinReason::LostCopy { volume, host }),
        ([], Some(host)) => Err(PinReason::LostVolume { volume, host }),
        ([], None) if project.volumes.get(volume).is_some_and(|record| record.is_external) => {
            Err(PinReason::NoExternalVolume(volume))
        }
        ([], None) => Ok(None),
    }
}

/// Whether a project has created this volume of a host. Then it is the lost one, on a machine whose agent was
/// installed anew. One that `docker run -v` has created is empty, and must not take the place of lost data.
fn is_of_project(state: &State, host: &str, volume: &str) -> bool {
    state.hosts.get(host).and_then(|record| record.volumes.get(volume)).is_some_and(Option::is_some)
}

/// Whether a container of any project on this host has the volume, or is about to create it.
pub(crate) fn is_used(state: &State, host: &str, volume: &str) -> bool {
    state.projects.iter().any(|(name, project)| {
        let assignment = state.assignments.get(name).and_then(|all| all.get(host));
        assignment.iter().flat_map(|assignment| assignment.instances.values()).any(|instance| {
            let service = project.services.get(&instance.service);
            service.is_some_and(|service| service.copy_mounts(instance.number, volume))
        })
    })
}

/// The host of a group that no data binds: the one where it is, or else the best one for all of it.
/// A group that gets its first volume goes home if it can, because that decides for good where the data is. The
/// member of a cluster takes a host with the fewest of its `peers` instead.
fn choose<'a>(
    view: &PlanningView<'a>,
    (group, reason): (&Group<'a>, PinReason<'a>),
    (loads, added): (&mut Loads<'a>, &Added<'a>),
    peers: Option<PeerHosts<'a>>,
    seed: u64,
) -> Pin<'a> {
    let state = view.state;
    let copies = || group.iter().flat_map(|(name, _)| view.copies(name));
    let is_good = |host: &str| {
        !state.is_drained(host)
            && group.iter().all(|(_, service)| view.rules(service).suits(host).is_ok())
    };
    let home = view.project.home.as_str();
    let gathers = group.iter().all(|(_, service)| service.placement.gathers());
    let good = copies().filter(|copy| !view.may_abandon(copy) && is_good(copy.host));
    let present = good.map(|copy| copy.host).min_by_key(|host| *host != home);
    let stays = present.is_some_and(|host| match &peers {
        _ if !matches!(reason, PinReason::NewVolume(_)) => true,
        Some(peers) => peers.on(host) == 0,
        None => host == home || !gathers,
    });
    if stays {
        return Pin { host: present, reason, is_fixed: false };
    }
    let gathering = gathers.then(|| Gathering::of(view, loads, seed));
    let has_ports = group.iter().any(|(_, service)| !service.placement.ports.is_empty());
    let packs = group.iter().any(|(_, service)| service.placement.packs);
    let (mut ranks, mut refusals) = (Vec::new(), Vec::new());
    for host in state.hosts.keys().map(String::as_str) {
        let mut load = loads.of(host).clone();
        if let Some(added) = added.get(host) {
            load.merge(added);
        }
        let fullness = load.fullness(state, host);
        let fits = group.iter().try_for_each(|&(name, service)| {
            view.rules(service).admits(host)?;
            (0..service.replicas).try_for_each(|_| {
                view.rules(service).has_room(host, &load).map(|()| load.add(name, service))
            })
        });
        let is_away_from_home = has_ports && host != home;
        let distance = gathering.map_or(0, |gathering| gathering.place(host));
        let fullness = if packs { u64::MAX - fullness } else { fullness };
        let crowd = peers.as_ref().map_or(0, |peers| peers.on(host));
        let luck = mix(seed, host);
        match fits {
            Ok(()) => ranks.push((crowd, is_away_from_home, distance, fullness, luck, host)),
            Err(unfit) => refusals.push(unfit.of(host)),
        }
    }
    let best = ranks.into_iter().min().map(|(.., host)| host);
    if let (Some(best), Some(peers)) = (best, peers) {
        let host = present.filter(|host| peers.on(host) <= peers.on(best)).or(Some(best));
        return Pin { host, reason: PinReason::Peers(peers.reason), is_fixed: false };
    }

    let host = best.filter(|host| *host == home).or(present).or(best);
    let reason = match gathering.filter(|_| host != Some(home)) {
        _ if host.is_none() => PinReason::NoHostFits(refusals.into_iter().collect()),
        Some(gathering) => {
            let refusal = refusals.into_iter().find(|refusal| refusal.is_of(home));
            let why =
                refusal.unwrap_or_else(|| gathering.why_away(view, group[0].1, loads.of(home)));
            match why.constraint() {
                Some(_) => reason,
                None => PinReason::AwayFromHome(Box::new(reason), why),
            }
        }
        None => reason,
    };
    Pin { host, reason, is_fixed: false }
}

/// Why all copies of a group need one host. `None` for a single service without a volume.
fn why_together<'a>(view: &PlanningView<'a>, group: &Group<'a>) -> Option<PinReason<'a>> {
    if let Some(volume) = group.iter().find_map(|(_, service)| volumes(view, service).next()) {
        return Some(PinReason::NewVolume(volume));
    }
    group.iter().filter(|_| group.len() > 1).find_map(|&(service, record)| {
        let (other, why) = record.placement.with.first_key_value()?;
        Some(PinReason::Together { service, other, why })
    })
}
