//! Gives a project another home host (pure). `transfers` finds the data that has to follow.

use model::{Project, Standing, State};

use super::refusal::{Refusal, refuse};

pub(super) fn set(state: &State, project: &mut Project, host: &str) -> Result<(), Refusal> {
    let Some(record) = state.hosts.get(host) else {
        return refuse(format!("there is no host {host:?} with a Docker Engine"));
    };
    if state.standing(host) != Standing::Up {
        return refuse(format!("{host} is down"));
    }
    if project.home != host || state.has_lost_home(project) {
        if state.is_drained(host) {
            return refuse(format!(
                "{host} is drained; \"portolan node activate {host}\" ends that"
            ));
        }
        project.home_since = Some(project.revision);
    }
    (project.home, project.home_id) = (host.to_owned(), Some(record.id.clone()));
    Ok(())
}
