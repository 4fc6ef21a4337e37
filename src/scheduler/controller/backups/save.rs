//! Makes the backups of one moment, and deletes those that they push out.

use std::collections::BTreeMap;

use backup_planner::{NoRestore, choose_place, expired, is_of_last_moment, new_place, next_number};
use base::model::Feature;
use base::time;
use engines::backups::{BackupError, Fault, Order, Result, Work, failure};
use fleet_types::State;
use fleet_types::backups::{
    Keep, Method, Place, REPOSITORY, RepositoryRecord, SERVICE, Saved, ServiceRecord,
    copies_to_save, deployed, saving_host,
};
use futures::future::join_all;

use super::handle::{Backups, Records};
use super::listing::Listings;
use super::remote::Meeting;
use super::reserve;

/// A backup whose repository has answered.
struct Pending {
    order: Order,
    /// The backups of its service that it may push out.
    earlier: Vec<Saved>,
}

impl Backups {
    /// Returns the outcome for each of these services.
    pub(super) async fn save_services(&self, names: &[String]) -> Result<BTreeMap<String, Result>> {
        let mut records = self.read_with_history().await?;
        let mut listings = Listings::new(self);
        let mut outcomes = BTreeMap::new();
        let mut of_place = BTreeMap::<Place, Vec<Pending>>::new();
        for name in names {
            match Box::pin(self.prepare(&mut records, name, &mut listings)).await {
                Ok((place, pending)) => of_place.entry(place).or_default().push(pending),
                Err(error) => drop(outcomes.insert(name.clone(), Err(with_advice(error)))),
            }
        }
        let number =
            of_place.values().flatten().map(|pending| pending.order.number).max().unwrap_or(0);
        of_place.values_mut().flatten().for_each(|pending| pending.order.number = number);
        let state = &records.state;
        let hosts = of_place.keys().filter(|place| place.owner.is_upgraded(state));
        let meeting = Meeting::new(hosts.map(|place| (place.owner.name.clone(), 0)).collect());
        let works: Vec<_> = of_place
            .iter()
            .map(|(place, all)| Box::pin(self.save_at(state, place, all, &meeting)))
            .collect();
        outcomes.extend(join_all(works).await.into_iter().flatten());
        Ok(outcomes)
    }

    async fn prepare(
        &self,
        records: &mut Records,
        name: &str,
        listings: &mut Listings<'_>,
    ) -> Result<(Place, Pending)> {
        let mut data = records.data_of(name)?;
        let state = &mut records.state;
        let rule = deployed(state, name).and_then(|service| service.upkeep.backup.clone());
        let rule = rule.ok_or_else(|| failure("the service has no x-backup"))?;
        data.copy = copies_to_save(state, name).map_err(failure)?.first().map(|copy| copy.number);
        let host =
            saving_host(state, name).ok_or_else(|| failure(NoRestore::NoHost(name.to_owned())))?;
        self.on(state, &host)?;
        let mut place = choose_place(state, &host).map_err(failure)?;
        // restic 0.14 would create it on top of what is left of it, and so make that unreadable.
        if place.record(state).is_some_and(|record| record.key.is_empty())
            && listings.at(state, &place).await.is_err_and(|error| error.fault == Fault::Missing)
        {
            self.change_repository(&place, |record| record.is_closed = true).await?;
            place = new_place(state, &host, place.keeper);
        }
        if place.record(state).is_none_or(|record| record.key.is_empty()) {
            self.create(state, &place).await?;
            state.backups = self.read().await?.state.backups;
        }
        let mut earlier = listings.at(state, &place).await?;
        self.compare(state, &place, &earlier).await?;
        let record = state.backups.services.get(name).cloned().unwrap_or_default();
        for other in &record.places {
            let is_up = other.keeper.as_ref().is_none_or(|keeper| keeper.is_ready(state));
            if *other != place && is_up && (other.is_writable(state) || *other == record.last.place)
            {
                earlier.extend(listings.at(state, other).await.unwrap_or_default());
            }
        }
        earlier.sort_by_key(Saved::rank);
        let number = next_number(state, &earlier);
        let usual = record.usual(name, &earlier);
        earlier.retain(|saved| saved.service == name && saved.place.is_writable(state));
        // The last attempt may have found the target full, and `keep` may be lower now.
        let has_failed = state
            .backups
            .attempts
            .get(&format!("service/{name}"))
            .is_some_and(|last| last.failure.is_some());
        if has_failed && self.expire(state, &place, &mut earlier, &rule.keep).await? {
            self.make_room(&place).await;
        }
        let order = Order { data, rule, number, usual, accepted: record.accepted };
        Ok((place, Pending { order, earlier }))
    }

    async fn create(&self, state: &State, place: &Place) -> Result {
        let restic = self.open(state, place).await?;
        let password =
            state.backups.settings.target.as_ref().map(|target| target.password.as_str());
        let key = self.connected(&restic, place, restic.create(password)).await?;

        self.check_target(state).await?;

        let note = |record: &mut RepositoryRecord| {
            record.place = place.clone();
            record.key.clone_from(&key);
        };
        self.update(REPOSITORY, &place.key(), note).await
    }

    async fn save_at(
        &self,
        state: &State,
        place: &Place,
        all: &[Pending],
        meeting: &Meeting,
    ) -> Vec<(String, Result)> {
        let orders = all.iter().map(|pending| pending.order.clone()).collect();
        let results = self.give_orders(state, place, orders, meeting).await;
        meeting.send_modify(|hosts| hosts.retain(|host, _| *host != place.owner.name));
        let results = results.unwrap_or_else(|error| vec![Err(error); all.len()]);
        let is_full = results
            .iter()
            .any(|result| result.as_ref().is_err_and(|error| error.fault == Fault::Full));
        let mut outcomes = Vec::new();
        for (pending, result) in all.iter().zip(results) {
            let service = pending.order.data.name();
            let stored = async {
                self.store(state, pending, Saved { service, place: place.clone(), ..result? }).await
            };
            outcomes.push((pending.order.data.name(), Box::pin(stored).await.map_err(with_advice)));
        }
        // This frees what the attempt has sent, and the data of the backups that were deleted today.
        if is_full {
            self.make_room(place).await;
        }
        outcomes
    }

    async fn make_room(&self, place: &Place) {
        if let Err(error) = self.prune(place).await {
            tracing::info!(%error, "cannot make room for backups");
        }
    }

    async fn give_orders(
        &self,
        state: &State,
        place: &Place,
        orders: Vec<Order>,
        meeting: &Meeting,
    ) -> Result<Vec<Result<Saved>>> {
        let mut worker = self.on(state, &place.owner)?;
        if place.owner.is_upgraded(state) {
            worker.meeting = Some(meeting);
            let paused =
                orders.iter().filter(|order| !matches!(order.rule.method, Method::Command(_)));
            worker.paused_copies =
                paused.filter_map(|order| Some((order.data.name(), order.data.copy?))).collect();
            let meets = meeting.borrow().len() > 1 || !worker.paused_copies.is_empty();
            let results: Vec<Result<Saved>> =
                worker.at(state, place, Work::SaveAll(orders, meets)).await?;
            return Ok(results
                .into_iter()
                .map(|result| result.map_err(|error| error.context(&place.owner.name)))
                .collect());
        }
        let mut results = Vec::new();
        for Order { data, rule, .. } in orders {
            results.push(worker.at(state, place, Work::Save(data, rule)).await);
        }
        Ok(results)
    }

    async fn store(&self, state: &State, pending: &Pending, saved: Saved) -> Result {
        let place = &saved.place;
        self.check_target(state).await?;
        self.update(SERVICE, &saved.service, |record: &mut ServiceRecord| {
            record.add(&saved, &pending.order.usual);
        })
        .await?;
        // A leader of an earlier release would delete backups without a note.
        if self.admin.client.supports(Feature::BackupHistories) {
            let earlier = pending.earlier.iter().filter(|other| other.place == *place);
            let earlier: Vec<_> = earlier.map(|other| other.short_id().to_owned()).collect();
            let note = |record: &mut RepositoryRecord| {
                if !earlier.iter().any(|id| record.known.contains(id)) {
                    record.known.extend(earlier.clone());
                }
                record.known.insert(saved.short_id().to_owned());
            };
            self.update(REPOSITORY, &place.key(), note).await?;
        }
        reserve::fill(state).await;
        let mut all = pending.earlier.clone();
        // It is the last one, even if a host of an earlier release has given it only the time of a wrong clock.
        all.push(Saved { number: u64::MAX, ..saved.clone() });
        let removal = self.expire(state, place, &mut all, &pending.order.rule.keep).await;
        removal
            .map(drop)
            .map_err(|error| error.context("it is stored, but old ones can't be removed"))
    }

    /// Deletes those of a service's backups that `keep` doesn't keep. Returns whether there were any.
    async fn expire(
        &self,
        state: &State,
        present: &Place,
        all: &mut Vec<Saved>,
        keep: &Keep,
    ) -> Result<bool> {
        let mut of_place = BTreeMap::<Place, Vec<String>>::new();
        let expired = expired(all, keep, time::wall_seconds()).into_iter();
        for saved in expired.filter(|saved| !is_of_last_moment(state, saved)) {
            of_place.entry(saved.place.clone()).or_default().push(saved.id.clone());
        }
        for (place, ids) in &of_place {
            all.retain(|saved| !ids.contains(&saved.id));
            match self.remove(state, place, ids).await {
                // A former host may be down, or a lost one may have left its lock. The next backup tries again.
                Err(error) if place != present => {
                    tracing::info!(%error, "cannot delete old backups yet");
                }
                result => result?,
            }
        }
        Ok(!of_place.is_empty())
    }

    /// The records must not name what is at an earlier target.
    pub(super) async fn check_target(&self, before: &State) -> Result {
        let url =
            |state: &State| state.backups.settings.target.as_ref().map(|target| target.url.clone());
        if url(&self.read().await?.state) == url(before) {
            Ok(())
        } else {
            Err(failure("the target has changed meanwhile"))
        }
    }
}

fn with_advice(error: BackupError) -> BackupError {
    let advice = match error.fault {
        Fault::Missing => {
            "If the repository is gone for good, \"portolan backup target set\" begins a new one"
        }
        Fault::Full => "A lower keep makes room, if the target still takes a small file",
        _ => return error,
    };
    error.fault.because(format!("{error}. {advice}"))
}
