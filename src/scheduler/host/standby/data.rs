//! Makes the storage match the record. Each pass begins with what the storage has, so it can be repeated.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use base::time;
use engines::standby::StorageError;
use fleet_types::limits::ERROR_CHARS_MAX;
use fleet_types::standby::{
    Conversion, ConversionStep, Direction, SnapshotId, Standby, SwitchStep,
};

use super::problems::{Backoff, Source};
use super::state::{Awaited, Note, Role, State};
use super::worker::{Worker, sleep_until_some};

/// How often a host looks for changes that others have made, such as old data that the user has deleted.
const REFRESH_INTERVAL: Duration = Duration::from_secs(20);
/// The longest pause after a failure.
const RETRY_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
enum DataError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(
        "this host is the active host, but has neither the data nor the snapshot to start from"
    )]
    Missing,
    #[error(
        "this host has data of a later failover than the cluster knows, as after a restore of the store"
    )]
    Ahead,
    #[error("this host has writable data, although it is not the active host")]
    Unexpected,
    #[error("a container still uses the data")]
    InUse,
}

/// What a pass depends on.
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
struct Occasion {
    record: Option<Arc<Standby>>,
    is_current: bool,
    is_closed: bool,
    wants_to_open: bool,
    has_inherited: bool,
}

impl Occasion {
    fn of(state: &State) -> Self {
        Self {
            record: state.record.clone(),
            is_current: state.is_current,
            is_closed: state.is_closed(),
            wants_to_open: !state.is_open() && state.may_open(time::now()),
            has_inherited: state.has_inherited,
        }
    }

    /// Whether something has happened that the last pass has not seen. Its own attempt to open is no such thing.
    fn is_followed_by(&self, later: &Self) -> bool {
        self.record != later.record
            || self.is_current != later.is_current
            || self.has_inherited != later.has_inherited
            || later.is_closed && !self.is_closed
            || later.wants_to_open && !self.wants_to_open
    }
}

impl Worker {
    pub(super) async fn keep_data(&self) -> Infallible {
        let mut backoff = Backoff::default();
        loop {
            let record = self
                .until_some(|state| if state.is_current { state.record.clone() } else { None })
                .await;
            let mut occasion = self.read(Occasion::of);
            let pause = match self.carry_out(&record).await {
                Ok(()) => {
                    self.succeed(Source::Data);
                    backoff.reset();
                    // What is left to open needs another pass, and so does a close that comes later.
                    occasion.wants_to_open = false;
                    let has_part = self.read(|state| state.report(time::now()).is_some());
                    has_part.then_some(REFRESH_INTERVAL)
                }
                Err(error) => {
                    self.fail(Source::Data, &error, false);
                    self.change(|state| state.is_reportable = true);
                    Some(backoff.next(RETRY_MAX))
                }
            };

            let changed = self.until(|state| {
                let later = Occasion::of(state);
                let is_new = occasion.is_followed_by(&later);
                occasion = later;
                is_new
            });
            tokio::select! {
                biased;
                () = changed => {}
                () = sleep_until_some(pause.map(|pause| time::now() + pause)) => {}
            }
        }
    }

    async fn carry_out(&self, record: &Arc<Standby>) -> Result<(), DataError> {
        let Some(role) = self.role_in(record) else { return Ok(()) };
        let paths = match role {
            Role::Active => self.storage.present_paths(&record.other_paths).await,
            // A former active host has its own data at these paths until that is closed.
            Role::Receiver => {
                let is_closed = self.read(State::is_closed);
                let of_data = record.paths().filter(|_| is_closed);
                self.storage
                    .present_paths(&record.other_paths.iter().chain(of_data).cloned().collect())
                    .await
            }
            Role::Released | Role::Unlisted | Role::Ahead => BTreeSet::new(),
        };
        self.change(|state| state.present_paths = paths);

        // A transfer can hold the lock for hours, and a host that is ready for it has nothing else to do.
        let is_ready = self.read(|state| state.receives_in == Some(record.epoch));
        let changing =
            if is_ready { self.changing.try_lock().ok() } else { Some(self.changing.lock().await) };
        let is_done = match changing {
            Some(_changing) => {
                self.refresh().await?;
                self.change_data(record).await?
            }
            None => true,
        };
        if is_done {
            self.change(|state| {
                state.revision = record.revision;
                state.is_reportable = true;
            });
        }
        Ok(())
    }

    /// `None` if a later record has come.
    fn role_in(&self, record: &Arc<Standby>) -> Option<Role> {
        self.read(|state| if state.record.as_ref() == Some(record) { state.role() } else { None })
    }

    /// Returns whether the record is carried out. If not, an [`Occasion`] will come.
    async fn change_data(&self, record: &Arc<Standby>) -> Result<bool, DataError> {
        let Some(role) = self.role_in(record) else { return Ok(false) };
        if role == Role::Ahead {
            return Err(DataError::Ahead);
        }
        if self.read(|state| state.must_close() && !state.is_closed()) {
            self.change(|state| state.is_reportable = true);
            return Ok(false);
        }

        match self.read(State::live_epoch) {
            Some(live) if live < record.epoch || role == Role::Released => {
                self.retire(record, live).await?;
            }
            Some(_) if role != Role::Active => return Err(DataError::Unexpected),
            _ => {}
        }
        if matches!(role, Role::Receiver | Role::Released) {
            self.keep_left_out(record).await?;
        }
        match role {
            Role::Active => return self.act(record).await,
            Role::Receiver => self.prepare_to_receive(record).await?,
            Role::Released => self.release().await?,
            Role::Unlisted | Role::Ahead => {}
        }
        Ok(true)
    }

    /// Reads the contents again. The caller holds `changing`.
    pub(super) async fn refresh(&self) -> Result<(), StorageError> {
        let contents = self.storage.contents(&self.dataset).await?;
        self.change(|state| {
            if !contents.is_open {
                state.open_parts = None;
            }
            state.contents = Some(contents);
        });
        Ok(())
    }

    /// The caller holds `changing`.
    pub(super) async fn delete(&self, snapshots: BTreeSet<SnapshotId>) -> Result<(), StorageError> {
        if snapshots.is_empty() {
            return Ok(());
        }

        // They are forgotten first, because a failure may leave only some of them.
        self.change(|state| {
            if let Some(contents) = &mut state.contents {
                contents.snapshots.retain(|snapshot| !snapshots.contains(snapshot));
            }
        });
        self.storage.delete_snapshots(&self.dataset, snapshots).await
    }

    async fn retire(&self, record: &Standby, live: u64) -> Result<(), DataError> {
        if record.has_ended {
            self.storage.discard_copies(&self.dataset).await?;
        }
        // A released host deletes its snapshots too. Until there is a new standby, the only other copy may be lost already.
        let may_be_last =
            record.standby.is_none() && self.read(State::role) == Some(Role::Released);
        let kept = record.base.filter(|base| base.epoch == live && !may_be_last);
        self.storage.retire(&self.dataset, kept).await?;
        Ok(self.refresh().await?)
    }

    /// Makes old data of a snapshot from which the active host's data doesn't descend.
    async fn keep_left_out(&self, record: &Standby) -> Result<(), DataError> {
        let mut left_out = self.read(State::snapshots);
        left_out.retain(|snapshot| record.has_left_out(*snapshot));
        let Some(newest) = left_out.last() else { return Ok(()) };

        // No record has the epoch 0, so the next agent retires this data too.
        self.storage.promote(&self.dataset, *newest, 0).await?;
        self.delete(left_out).await?;
        self.storage.retire(&self.dataset, None).await?;
        Ok(self.refresh().await?)
    }

    async fn release(&self) -> Result<(), DataError> {
        let _noting = self.noting.lock().await;
        self.storage.release(&self.dataset).await?;
        self.change(|state| state.saved = Note::default());
        Ok(self.refresh().await?)
    }

    async fn prepare_to_receive(&self, record: &Standby) -> Result<(), DataError> {
        // A former active host has snapshots that no host has continued. A later failover must not start from them.
        let mut abandoned = self.read(State::snapshots);
        abandoned.retain(|snapshot| snapshot.epoch < record.epoch && Some(*snapshot) > record.base);
        self.delete(abandoned).await?;
        self.change(|state| state.receives_in = Some(record.epoch));
        Ok(())
    }

    /// Does the work of the active host.
    async fn act(&self, record: &Arc<Standby>) -> Result<bool, DataError> {
        let is_moving_out = record.conversion.as_ref().is_some_and(|conversion| {
            conversion.direction != Direction::In && conversion.step == ConversionStep::Switching
        });
        if self.read(State::live_epoch).is_none() && !record.parts.is_empty() && !is_moving_out {
            self.promote(record).await?;
        }

        let is_new = self.read(|state| state.revision != record.revision || !state.is_open());
        let may_open = self.read(|state| state.may_open(time::now()));
        if is_new && may_open && self.role_in(record).is_some() {
            self.open(record).await?;
        }
        // A copy may take hours, and the report doesn't wait for it.
        self.change(|state| state.is_reportable = true);

        if let Some(switch) = &record.switch
            && switch.step == SwitchStep::Flushing
        {
            self.flush(switch.id).await?;
        }
        match &record.conversion {
            Some(conversion) => self.convert(record, conversion).await,
            None if self.read(|state| state.revision == record.revision) => Ok(true),
            None => {
                self.storage.discard_copies(&self.dataset).await?;
                Ok(true)
            }
        }
    }

    async fn promote(&self, record: &Standby) -> Result<(), DataError> {
        let base = record.base.ok_or(DataError::Missing)?;
        let snapshots = self.read(State::snapshots);
        let newest = snapshots.range(base..).rfind(|snapshot| snapshot.epoch == base.epoch);
        self.storage
            .promote(&self.dataset, *newest.ok_or(DataError::Missing)?, record.epoch)
            .await?;
        tracing::info!(
            project = self.dataset.project,
            record.epoch,
            "this host is the active host"
        );
        Ok(self.refresh().await?)
    }

    async fn open(&self, record: &Standby) -> Result<(), DataError> {
        self.change(|state| state.openings += 1);
        let closed_at = self.read(|state| state.closed_at);
        let result = self.storage.open(&self.dataset, record).await;
        self.change(|state| {
            state.openings += 1;
            if result.is_ok() && state.closed_at == closed_at {
                state.open_parts = Some(record.parts.clone());
            }
            state.lacking_part = match &result {
                Err(StorageError::Lacks(part)) => Some((record.revision, part.clone())),
                _ => None,
            };
        });
        Ok(result?)
    }

    /// Asks for the last snapshot of a planned move. The data is closed.
    async fn flush(&self, id: u64) -> Result<(), DataError> {
        if self.read(|state| state.flush.is_some_and(|flush| flush.id == id)) {
            return Ok(());
        }
        if self.storage.is_in_use(&self.dataset).await {
            return Err(DataError::InUse);
        }
        self.change(|state| state.flush = Some(Awaited { id, demand: state.demand_snapshot() }));
        Ok(())
    }

    async fn convert(&self, record: &Standby, conversion: &Conversion) -> Result<bool, DataError> {
        let id = conversion.id;
        match conversion.step {
            ConversionStep::Stopping => {}
            ConversionStep::Copying => {
                // If an earlier agent has reported the copies as complete, the leader may make them the truth at any moment.
                if !self.read(|state| state.has_inherited) {
                    return Ok(false);
                }
                if self.read(|state| state.copied.as_ref().is_none_or(|(done, _)| *done != id)) {
                    return self.copy(record, conversion).await;
                }
            }
            ConversionStep::Switching => {
                if self.read(|state| state.converted.is_none_or(|done| done.id != id)) {
                    self.storage.finish_conversion(&self.dataset, record, conversion).await?;
                    self.refresh().await?;
                    self.change(|state| {
                        state.converted = Some(Awaited { id, demand: state.demand_snapshot() });
                    });
                }
            }
        }
        Ok(true)
    }

    async fn copy(&self, record: &Standby, conversion: &Conversion) -> Result<bool, DataError> {
        let given_up = self.until(|state| {
            let present = state.record.as_ref().and_then(|record| record.conversion.as_ref());
            present.is_none_or(|present| present.id != conversion.id)
        });
        let result = tokio::select! {
            biased;
            () = given_up => return Ok(false),
            result = self.storage.copy(&self.dataset, record, conversion) => result,
        };

        let result =
            result.map_err(|error| error.to_string().chars().take(ERROR_CHARS_MAX).collect());
        self.change(|state| state.copied = Some((conversion.id, result)));
        self.refresh().await?;
        Ok(true)
    }
}
