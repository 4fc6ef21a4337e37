//! Copies the repositories that a host keeps to other hosts, before it is removed.

use backup_planner::new_place;
use engines::backups::{Request, Result};
use engines::volumes::{self, receive};
use fleet_types::State;
use fleet_types::backups::{
    Handover, Machine, Place, REPOSITORY, RepositoryRecord, SERVICE, ServiceRecord,
};

use super::handle::Backups;

impl Backups {
    /// `host` is a name or an id.
    pub(super) async fn hand_over(&self, before: &State, host: &str) -> Result<Vec<Handover>> {
        let is_meant = |keeper: &&Machine| {
            !keeper.is_gone(before) && (keeper.name.eq_ignore_ascii_case(host) || keeper.id == host)
        };
        let mut all = Vec::new();
        for record in before.backups.repositories.values() {
            let from = &record.place;
            let Some(keeper) = from.keeper.as_ref().filter(is_meant) else { continue };
            let state = &self.read().await?.state;
            let services =
                state.backups.services.iter().filter(|(_, service)| service.places.contains(from));
            let mut handover = Handover {
                services: services.map(|(name, _)| name.clone()).collect(),
                ..Handover::default()
            };
            if handover.services.is_empty() {
                continue;
            }
            // The owner's own disk is the last choice, but better than none.
            let others = Machine::all_ready(state)
                .filter(|other| other != keeper && other.is_upgraded(state));
            let next =
                others.min_by_key(|other| (*other == from.owner, state.is_drained(&other.name)));
            if let Some(next) = next
                && self.admin.client.supports(base::model::Feature::BackupHistories)
                && keeper.is_ready(state)
                && keeper.is_upgraded(state)
            {
                let to = new_place(state, &from.owner, Some(next.clone()));
                match self.copy_repository(from, &to).await {
                    Ok(()) => {
                        handover.keeper =
                            self.note_copy(state, record, &to).await.map(|()| Some(next.name))?;
                    }
                    Err(error) => handover.failure = Some(error.to_string()),
                }
            }
            all.push(handover);
        }
        Ok(all)
    }

    async fn copy_repository(&self, from: &Place, to: &Place) -> Result {
        let keeper = |place: &Place| place.keeper.clone().unwrap_or_default().name;
        let mut source = self.request(&keeper(from), Request::Export(from.folder())).await?;
        let (mut answer, mut target) =
            tokio::io::split(self.request(&keeper(to), Request::Import(to.folder())).await?);
        let sending = async {
            // The receiver says why it has failed, also if the archive breaks off.
            drop(tokio::io::copy(&mut source, &mut target).await);
            drop(tokio::io::AsyncWriteExt::shutdown(&mut target).await);
        };
        Ok(tokio::join!(receive::<volumes::Result>(&mut answer), sending).0??)
    }

    /// `state` is from before the copy began, so the copy has all backups that it names.
    async fn note_copy(&self, state: &State, original: &RepositoryRecord, to: &Place) -> Result {
        let copy = RepositoryRecord { place: to.clone(), known: [].into(), ..original.clone() };
        self.update(REPOSITORY, &to.key(), |record| *record = copy.clone()).await?;
        for (name, before) in &state.backups.services {
            let change = |record: &mut ServiceRecord| {
                record.places.insert(to.clone());
                let is_elsewhere = to.keeper.as_ref() != Some(&to.owner);
                if record.last == before.last && record.last.place == original.place && is_elsewhere
                {
                    record.last.place = to.clone();
                    record.places.remove(&original.place);
                }
            };
            if before.places.contains(&original.place) {
                self.update(SERVICE, name, change).await?;
            }
        }
        Ok(())
    }
}
