//! The commands of an administrator for address records. They only store a request, which the leader carries out.

use std::collections::BTreeSet;

use base::model::Feature;
use fleet_types::ingress::{Conflict, ENTRANCE, Entrance, RecordChange};
use fleet_types::{IngressProblem, Project, State};

use crate::entries::{alias_of, is_kept, sites};
use crate::error::CommandError;
use crate::server::Server;
use crate::store;

/// Maximum number of names that are compared after an `up`. It prints no more.
const CHECKED_NAMES_MAX: usize = 20;

impl Server {
    pub(crate) async fn change_records(
        &self,
        state: &State,
        change: &RecordChange,
    ) -> Result<(), CommandError> {
        if !self.client.supports(Feature::DnsOwners) {
            return Err(CommandError::Refused(IngressProblem::ServersOutdated.to_string()));
        }
        if state.backups.settings.is_drill {
            return Err(CommandError::Refused(
                "this cluster is a drill, and changes no zone".into(),
            ));
        }

        let entrances = store::records::<Entrance>(&self.client, ENTRANCE);
        match change {
            RecordChange::Take { name, from } => {
                let agree = |entrance: &mut Entrance| {
                    let present = entrance
                        .conflict
                        .clone()
                        .unwrap_or_else(|| Conflict::Records(entrance.foreign.clone()));
                    if present != *from {
                        return Err(CommandError::Refused(format!(
                            "the DNS records of {name} have just changed; run the command again"
                        )));
                    }
                    entrance.consent = Some(from.clone());
                    Ok(())
                };
                entrances.update(name, &[], agree).await
            }
            RecordChange::Check(name) => self.request_check(state, name).await,
            RecordChange::Prune(names) => {
                check_prune(state, names)?;
                for name in names {
                    let is_kept = is_kept(state, name);
                    let change = |entrance: &mut Entrance| {
                        prune(entrance, is_kept);
                        Ok::<_, CommandError>(())
                    };
                    entrances.update(name, &[], change).await?;
                }
                Ok(())
            }
        }
    }

    /// Makes the leader compare the names of a project with their zones, so that `up` prints what is true now.
    pub async fn check_dns(&self, state: &State, project: &Project) {
        if !self.client.supports(Feature::DnsOwners) {
            return;
        }
        let names: BTreeSet<_> = project.routes().map(|(_, route)| &route.host).collect();
        for name in names.into_iter().take(CHECKED_NAMES_MAX) {
            // The deployment is stored, and must not look failed.
            if let Err(error) = self.request_check(state, name).await {
                tracing::warn!(name, %error, "the DNS records of a name are not checked after its deployment");
                return;
            }
        }
    }

    async fn request_check(&self, state: &State, name: &str) -> Result<(), CommandError> {
        // The leader looks at a new name anyway.
        if !is_kept(state, name) || !state.ingress.entrances.contains_key(name) {
            return Ok(());
        }
        let request = |entrance: &mut Entrance| {
            entrance.is_unchecked = true;
            Ok(())
        };
        store::records::<Entrance>(&self.client, ENTRANCE).update(name, &[], request).await
    }
}

pub(super) fn check_prune(state: &State, names: &BTreeSet<String>) -> Result<(), CommandError> {
    let sites = sites(state);
    for name in names {
        if !state.ingress.entrances.contains_key(name) {
            return Err(CommandError::NotFound(format!(
                "Portolan has no DNS record of {name:?}; \"portolan ingress dns ls\" lists its records"
            )));
        }
        if is_kept(state, name)
            && let Some(alias) = alias_of(state, &sites, name)
        {
            return Err(CommandError::Refused(format!(
                "the CNAME of {alias} leads to {name}; change that first"
            )));
        }
        if sites.contains_key(name) && is_kept(state, name) {
            return Err(CommandError::Refused(format!("{name} has a route; remove that first")));
        }
    }
    Ok(())
}

/// The records in a zone that the leader may no longer change are only forgotten.
fn prune(entrance: &mut Entrance, is_kept: bool) {
    entrance.may_hide_wildcard = false;
    entrance.is_pruned = is_kept;
    if !is_kept {
        entrance.made.clear();
        entrance.published.clear();
    }
}
