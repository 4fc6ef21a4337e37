//! Says what a command would change in DNS. It reads the zones, and changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use base::model::Feature;
use fleet_types::api::{Accepted, Action, Decision};
use fleet_types::ingress::{Entrance, zone_of};
use fleet_types::{Project, State};
use futures::StreamExt as _;
use tokio::time::{Instant, timeout_at};

use super::keeper::own_addresses;
use super::listing::Listing;
use super::mark::Claimant;
use super::plan::{Found, Plan, Step, Wish, plan};
use super::survey::survey;
use crate::choice::hosts_by_address;
use crate::entries::{Site, is_kept, sites};
use crate::server::Server;
use crate::zones::{Data, Editor, ZoneError};

/// Maximum number of names that are looked up. A provider limits the requests that a failover needs too.
const NAMES_MAX: usize = 50;
const AT_ONCE: usize = 8;
/// How long all lookups may take.
const LOOKUPS_MAX: Duration = Duration::from_secs(15);

/// What a dry run shows of DNS.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Preview {
    /// The records that would be added and removed.
    pub decisions: Vec<Decision>,
    /// The names that would not lead to this cluster, or could not be looked up.
    pub warnings: Vec<String>,
}

impl Server {
    /// What would change in DNS if the project `name` became this one.
    pub async fn preview_dns(&self, state: &State, name: &str, project: &Project) -> Preview {
        let has_old_servers = !self.client.supports(Feature::DnsOwners);
        Box::pin(preview(state, name, project, has_old_servers)).await
    }
}

pub(super) async fn preview(
    state: &State,
    name: &str,
    project: &Project,
    has_old_servers: bool,
) -> Preview {
    let routes = state.projects.get(name).into_iter().chain([project]).flat_map(Project::routes);
    let names: BTreeSet<_> =
        routes.map(|(_, route)| &route.host).filter(|host| is_kept(state, host)).collect();
    if names.is_empty() {
        return Preview::default();
    }

    let mut after = state.clone();
    after.projects.insert(name.to_owned(), project.clone());
    let (old_sites, new_sites) = (sites(state), sites(&after));
    let hosts = hosts_by_address(state);
    let mut wishes = Vec::new();
    for name in names {
        let entrance = state.ingress.entrances.get(name).cloned().unwrap_or_default();
        let site = new_sites.get(name);
        let is_same = old_sites.get(name).map(|site| &site.chosen) == site.map(|site| &site.chosen);
        if !is_same || entrance.conflict.is_some() {
            let listing = site.map(|site| hoped_for(state, site, &entrance));
            wishes.push(Wish::new(
                name,
                &entrance,
                listing.as_ref(),
                own_addresses(state, &hosts, &entrance, site.is_some()),
            ));
        }
    }

    let mut preview = Preview::default();
    if wishes.len() > NAMES_MAX {
        let more = wishes.split_off(NAMES_MAX).len();
        preview.warnings.push(format!(
            "the DNS records of {more} more names may change, and were not looked up"
        ));
    }

    // The first route brings the account and the identity. Before that, no mark is this cluster's.
    let account = state.ingress.account.clone().unwrap_or_default();
    let identity = state.ingress.identity.clone().unwrap_or_default();
    let claimant = Claimant::new(&account, &identity, has_old_servers);
    let until = Instant::now() + LOOKUPS_MAX;
    let lookups: Vec<_> =
        wishes.iter().map(|wish| timeout_at(until, look_up(state, wish))).collect();
    let all: Vec<_> = futures::stream::iter(lookups).buffered(AT_ONCE).collect().await;
    for (wish, found) in wishes.iter().zip(all) {
        match found.unwrap_or_else(|_late| Err(ZoneError::failed("its provider does not answer"))) {
            Ok(found) => preview.add(wish, &plan(&found, &claimant, wish), &hosts),
            Err(error) => preview
                .warnings
                .push(format!("the DNS records of {} can't be read: {error}", wish.name)),
        }
    }
    preview
}

/// The listing if the site works on each entry host that is up, and not known to be unreachable.
fn hoped_for(state: &State, site: &Site, entrance: &Entrance) -> Listing {
    let mut published = site.addresses(state);
    published.retain(|host, _| state.live.contains(host) && !state.is_drained(host));
    for addresses in published.values_mut() {
        addresses.retain(|address| !entrance.unreached.contains_key(address));
    }
    Listing {
        working: published.values().flatten().copied().collect(),
        published,
        ..Listing::default()
    }
}

async fn look_up(state: &State, wish: &Wish) -> Result<Found, ZoneError> {
    let Some((zone_name, zone)) = zone_of(&state.ingress.zones, &wish.name) else {
        return Ok(Found::default());
    };
    survey(&Editor::open(zone_name, zone).await?, zone_name, wish).await
}

impl Preview {
    /// Appends it to the answer of a dry run.
    pub fn add_to(self, mut accepted: Accepted) -> Accepted {
        accepted.decisions.extend(self.decisions);
        accepted.warnings.extend(self.warnings);
        accepted
    }

    fn add(&mut self, wish: &Wish, plan: &Plan, hosts: &BTreeMap<IpAddr, String>) {
        let name = &wish.name;
        for step in &plan.steps {
            let (action, record, reason) = match step {
                Step::Add(record) if plan.hides_wildcard => (
                    Action::Create,
                    record,
                    "a DNS record, which takes the visitors from a wildcard record",
                ),
                Step::Add(record) => {
                    (Action::Create, record, "a DNS record, once the site answers there")
                }
                Step::Remove(record) if wish.has_route => {
                    (Action::Remove, record, "a DNS record of no entry host")
                }
                Step::Remove(record) => (Action::Remove, record, "a DNS record without a route"),
                Step::Replace(..) => continue,
            };
            if let Data::Address(address) = record.data {
                let host = hosts.get(&address).cloned().unwrap_or_default();
                let name = format!("{name} {} {address}", record.data.kind());
                self.decisions.push(Decision { action, name, host, reason: reason.into() });
            }
        }

        if !wish.has_route {
            if !plan.addresses.is_empty() {
                self.warnings.push(format!("the DNS records of {name} would stay; \"portolan ingress dns prune\" deletes them"));
            }
        } else if let Some(conflict) = &plan.conflict {
            self.warnings.push(format!(
                "DNS for {name} would not change: {conflict}. After \"up\", \"portolan ingress dns take {name}\" changes it"
            ));
        } else if let Some(target) = &plan.alias {
            self.warnings
                .push(format!("DNS for {name} would not change: it has a CNAME to {target}"));
        }
    }
}
