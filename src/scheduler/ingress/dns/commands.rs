//! The commands of an administrator for address records. They only store a request, which the leader carries out.

use std::collections::BTreeSet;

use base::model::Feature;
use fleet_types::ingress::{ENTRANCE, Entrance, RecordChange};
use fleet_types::{IngressProblem, State};

use crate::entries::{is_kept, sites};
use crate::error::CommandError;
use crate::server::Server;
use crate::store;

impl Server {
    pub(crate) async fn change_records(
        &self,
        state: &State,
        change: &RecordChange,
    ) -> Result<(), CommandError> {
        if !self.client.supports(Feature::WaysOut) {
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
                    if entrance.conflict.as_ref() != Some(from) {
                        return Err(CommandError::Refused(format!(
                            "the DNS records of {name} have just changed; run the command again"
                        )));
                    }
                    entrance.consent = Some(from.clone());
                    Ok(())
                };
                entrances.update(name, &[], agree).await
            }
            RecordChange::Prune(names) => {
                check_prune(state, names)?;
                for name in names {
                    let is_kept = is_kept(state, name);
                    entrances
                        .update(name, &[], |entrance| {
                            Ok::<_, CommandError>(prune(entrance, is_kept))
                        })
                        .await?;
                }
                Ok(())
            }
        }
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
