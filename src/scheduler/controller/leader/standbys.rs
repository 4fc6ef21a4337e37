//! Writes the steps of standbys. [`planner::standby`] decides them.

use client::{Collection, Operation, Raw, Record};
use fleet_types::standby::{Standby, moment};
use fleet_types::{State, keys};
use planner::standby::Step;

use super::mirror::Mirror;

/// The operations of one step. They hold only if the records that it follows from are as they were read.
pub(super) fn operations(
    all: &Collection<Raw>,
    mirror: &Mirror,
    project: &str,
    step: &Step,
) -> Vec<Operation> {
    let mut writer = Writer { all, mirror, operations: Vec::new() };

    // A command that has come meanwhile may have changed the services, or the home host.
    writer.save(&format!("{}{project}", keys::STANDBY), step.record.as_ref());
    let key = format!("{}{project}", keys::PROJECT);
    match &step.project {
        Some(record) => writer.save(&key, Some(record)),
        None => writer.expect(&key),
    }

    if let Some(home) = &step.data_home {
        writer.save(&format!("{}{project}", keys::HOME), Some(home));
    }
    for (name, host) in &step.volumes {
        writer.save(&format!("{}{name}", keys::VOLUME), host.as_ref());
    }

    // A lost host that comes back writes its record first. It may also have disarmed the failover with its last write.
    if let Some((from, to)) = &step.failover {
        writer.expect(&format!("{}{from}", keys::HOST));
        for host in [from, to] {
            writer.expect(&format!("{}{host}/{project}", keys::STANDBY_REPORT));
        }
    }

    if step.record.is_none() {
        let hosts =
            mirror.state.standby_reports.get(project).into_iter().flat_map(|all| all.keys());
        let reports = hosts.map(|host| format!("{}{host}/{project}", keys::STANDBY_REPORT));
        writer.operations.extend(reports.map(|key| all.remove(&key)));
    }
    writer.operations
}

struct Writer<'a> {
    all: &'a Collection<Raw>,
    mirror: &'a Mirror,
    operations: Vec<Operation>,
}

impl Writer<'_> {
    fn expect(&mut self, key: &str) {
        self.operations.push(self.all.expect(key, self.mirror.stored(key)));
    }

    /// Replaces a record, or with `None` deletes it.
    fn save(&mut self, key: &str, record: Option<&impl Record>) {
        let stored = self.mirror.stored(key);
        if let Some(record) = record {
            let raw = Raw(record.encode(stored.map(|stored| &stored.value.0)));
            self.operations.push(self.all.save(key, stored, &raw));
        } else {
            self.expect(key);
            self.operations.push(self.all.remove(key));
        }
    }
}

/// Logs what a step changes.
pub(super) fn log(state: &State, project: &str, step: &Step) {
    let (Some(before), Some(after)) = (state.standbys.get(project), &step.record) else { return };
    let host = &after.active.name;

    if let Some(failover) = after.failover.as_ref().filter(|_| step.failover.is_some()) {
        let (from, as_of) = (&failover.from, moment(failover.as_of_ms));
        tracing::warn!(
            project,
            from,
            to = host,
            as_of,
            "a standby takes over; later writes are lost"
        );
    } else if after.epoch != before.epoch {
        tracing::info!(project, from = before.active.name, to = host, "a project's data has moved");
    } else if let Some(why) = after.failure.as_ref().filter(|_| after.failure != before.failure) {
        tracing::warn!(project, why, "a step of a standby has failed");
    } else if let Standby { standby: Some(standby), .. } = after
        && after.standby != before.standby
    {
        tracing::info!(project, host = standby.name, "a project has a new standby host");
    }
}
