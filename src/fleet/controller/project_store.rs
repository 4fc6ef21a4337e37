//! What becomes of a project's own store (`x-store`) when the project ends.
//!
//! Its sessions end with it. Its keys describe the data in its volumes, so they stay until the last volume is deleted.

use base::model::{Command, Unavailable};
use client::{Client, Collection, Operation, Raw};
use fleet_types::{State, keys, project_store};
use planner::Plan;

use crate::store;

/// Deletes all keys of a project.
pub(crate) fn remove_keys(client: &Client, project: &str) -> Operation {
    Collection::<Raw>::new(client, &project_store::keys(project)).clear()
}

/// Ends all sessions of a project, which frees their locks.
pub(crate) async fn end_sessions(client: &Client, project: &str) -> Result<(), Unavailable> {
    let records = Collection::<Raw>::new(client, &project_store::sessions(project));
    for (name, record) in records.list().await? {
        if let Some(lease) = record.lease() {
            client.write(Command::SessionDestroy(lease)).await?;
        }
        client.transact([records.remove(&name)]).await?;
    }
    Ok(())
}

/// Ends the sessions of the projects that these written plans have ended.
pub(crate) async fn follow_plans(client: &Client, plans: &[Plan]) {
    for Plan { project, .. } in plans.iter().filter(|plan| plan.has_ended) {
        if let Err(error) = end_sessions(client, project).await {
            tracing::warn!(project, %error, "the sessions of a removed project last until they expire");
        }
    }
}

/// Whether the end of a project deletes its keys.
pub(crate) fn loses_keys(state: &State, name: &str) -> bool {
    state.projects.get(name).is_some_and(|project| {
        let mut owned = state.volumes.iter().filter(|(_, record)| record.project == name);
        project.deletes_volumes && owned.all(|(volume, _)| project.volumes.contains_key(volume))
    })
}

/// Carries out `down -v` for a project of which only keys are left. No plan is made for such a project.
pub(crate) async fn remove_left_keys(client: &Client, name: &str) -> Result<(), Unavailable> {
    // A name with a slash would lead into the keys of another project.
    if !name.contains('/') {
        let is_still_gone = store::records::<Raw>(client, keys::PROJECT).expect(name, None);
        client.transact([is_still_gone, remove_keys(client, name)]).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use fleet_types::{Project, Volume, VolumeHost};

    use super::*;

    #[test]
    fn keys_are_deleted_only_with_the_last_volume() {
        for (deletes_volumes, owner_of_spared, expected) in
            [(true, "blog", true), (true, "shop", false), (false, "blog", false)]
        {
            let mut state = State::default();
            for (volume, project) in [("data", "shop"), ("spared", owner_of_spared)] {
                let record = VolumeHost { project: project.to_owned(), ..VolumeHost::default() };
                state.volumes.insert(volume.to_owned(), record);
            }
            let volumes = [("data".to_owned(), Volume::default())].into();
            state.projects.insert(
                "shop".to_owned(),
                Project { volumes, deletes_volumes, ..Project::default() },
            );
            assert_eq!(loses_keys(&state, "shop"), expected);
        }
    }
}
