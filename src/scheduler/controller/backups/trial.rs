//! Tests the last backup of a service on a host with room.
//!
//! The container has a minute to pass, plus its `start_period` and a second for each 10 MB. Without a test command or a health
//! check, it has to run for 10 s. The output of a `command` is at `/backup/output`, and the volumes are empty. Without a test
//! command that loads it, that output is only read back, and doesn't count as tested. The same holds for the backup of a service
//! with `x-cron`.
//!
//! A service with `x-per-replica` is tested as replica 1. A standby is not healthy alone, so without a test command it only has to
//! run for 10 s, and `backup ls` says `only started`.

use std::collections::BTreeSet;

use base::time;
use engines::backups::{Result, Trial, Work, failure, folder_of, name_in_snapshot};
use engines::images;
use fleet_commands::mounts::{mounted_parts, mounted_paths};
use fleet_types::backups::{
    Machine, Part, SERVICE, Saved, ServiceRecord, Test, TestDepth, age, deployed, host_of,
    saving_host, size,
};
use fleet_types::template::Template;
use fleet_types::{SLOT, Service, State};
use serde_json::{Value, json};

use super::handle::{Backups, Records};

/// Where the command of a test finds the output of a backup's command.
const OUTPUT_PATH: &str = "/backup/output";

impl Backups {
    /// Returns a sentence on the success. With a `command` that is not the service's own, a failure is not stored.
    pub(super) async fn test(
        &self,
        records: &Records,
        name: &str,
        command: Vec<String>,
    ) -> Result<String> {
        let state = &records.state;
        let is_usual = command.is_empty();
        let last = state
            .backups
            .services
            .get(name)
            .map(|record| &record.last)
            .filter(|last| !last.place.is_lost(state));
        let last = last.ok_or_else(|| failure(format!("{name} has no backup")))?;
        let (trial, depth) = describe(records, name, last, command)?;
        let result = Box::pin(self.run_test(state, trial)).await;

        let note = |record: &mut ServiceRecord| match &result {
            Ok(_) => {
                record.tested = Some(time::wall_seconds());
                record.test_depth = Some(depth);
                record.test_failure = None;
            }
            Err(error) if is_usual => record.test_failure = Some(error.to_string()),
            Err(_) => {}
        };
        self.update(SERVICE, name, note).await?;
        let (host, how) = self.note_damage(state, &last.place, result).await?;

        let backup = format!("The backup of {name} of {} ago", age(state.now, last.time));
        Ok(match depth {
            TestDepth::Passed => format!("{backup} works: on {host}, {how}."),
            TestDepth::Started => format!(
                "{backup} starts: on {host}, one replica keeps running on it. Its data is not checked; the key \
                 \"test\" of x-backup can do that."
            ),
            TestDepth::ReadBack => format!(
                "{backup} was only read back, on {host}. Nothing was started on it; the key \"test\" of x-backup \
                 can do that."
            ),
        })
    }

    /// Returns the host that has run the test, and what has worked.
    async fn run_test(&self, state: &State, trial: Trial) -> Result<(String, String)> {
        let own = saving_host(state, &trial.data.name()).filter(|host| host.is_ready(state));
        let own = own.or_else(|| host_of(state, &trial.data.name())).unwrap_or_default();
        let host = self.host_with_room(state, &own, &trial).await?;
        if let Some(template) = &trial.template {
            images::deliver(&*self.engines, &template.image, &host.name, &[own.name])
                .await
                .map_err(failure)?;
        }
        let place = trial.saved.place.clone();
        let how: String =
            self.on(state, &host)?.at(state, &place, Work::Test(Box::new(trial))).await?;
        Ok((host.name, how))
    }

    /// The service's own host comes first, because any other one learns its secrets.
    async fn host_with_room(&self, state: &State, own: &Machine, trial: &Trial) -> Result<Machine> {
        let needed = trial.saved.bytes().saturating_mul(3) / 2;
        let architecture = |host: &Machine| {
            state.hosts.get(&host.name).map(|record| &record.platform.architecture)
        };
        let may_stand_in = |host: &Machine| {
            trial.read_paths.is_empty()
                && meets_constraints(state, &trial.data.name(), &host.name)
                && !state.is_drained(&host.name)
                && architecture(host) == architecture(own)
        };
        let mut hosts: Vec<_> = Machine::all_ready(state).collect();
        hosts.retain(|host| host.is_upgraded(state) && (host == own || may_stand_in(host)));
        hosts.sort_by_key(|host| (host != own, !state.servers.contains(&host.name)));
        for host in hosts {
            if self.probe(state, &host, None).await.is_ok_and(|found| found.room >= needed) {
                return Ok(host);
            }
        }
        Err(failure(format!(
            "no host that may run the service is up, has this release, and has {} free",
            size(needed)
        )))
    }
}

/// Whether the service `name` may run on a host. The constraints may be what keeps its data and secrets from others.
fn meets_constraints(state: &State, name: &str, host: &str) -> bool {
    let mut constraints =
        deployed(state, name).into_iter().flat_map(|service| &service.placement.constraints);
    constraints.all(|constraint| state.meets(host, constraint))
}

fn describe(
    records: &Records,
    name: &str,
    saved: &Saved,
    command: Vec<String>,
) -> Result<(Trial, TestDepth)> {
    let mut template = records.template_of(name)?;
    let service = deployed(&records.state, name);
    let command = match service.and_then(|service| service.upkeep.backup.as_ref()?.test.as_ref()) {
        Some(Test::Command(words)) if command.is_empty() => words.clone(),
        _ => command,
    };
    let mut trial =
        Trial { data: records.data_of(name)?, saved: saved.clone(), command, ..Trial::default() };
    // A job ends by itself, and only a command can load a dump.
    let is_job = service.is_some_and(|service| service.cron.is_some());
    if trial.command.is_empty() && (saved.has(&Part::Output) || is_job) {
        return Ok((trial, TestDepth::ReadBack));
    }

    let read_only: BTreeSet<_> = mounted_paths(&template)
        .filter(|(_, is_written)| !is_written)
        .map(|(path, _)| path)
        .collect();
    for (target, mounted) in mounted_parts(&template) {
        if let Some(found) = mounted.within(saved) {
            trial.mounts.insert(
                target,
                name_in_snapshot(
                    &found.part,
                    found.inside.to_str().filter(|path| !path.is_empty()),
                ),
            );
        } else if let Some(path) = mounted.part.path().filter(|path| read_only.contains(path)) {
            trial.read_paths.insert(target, path.to_owned());
        }
    }
    for (part, _) in &saved.parts {
        match part {
            Part::Anonymous(target) => trial.mounts.insert(target.clone(), folder_of(part)),
            Part::Output => trial.mounts.insert(OUTPUT_PATH.to_owned(), folder_of(part)),
            Part::Volume(_) | Part::Path(_) => continue,
        };
    }

    let mut depth = TestDepth::Passed;
    if service.is_some_and(Service::has_copy_volumes) {
        make_first_copy(&mut template);
        // A copy is not healthy without the others.
        if trial.command.is_empty() {
            template.request.insert("Healthcheck".to_owned(), json!({"Test": ["NONE"]}));
            depth = TestDepth::Started;
        }
    }
    Ok((Trial { template: Some(template), ..trial }, depth))
}

fn make_first_copy(template: &mut Template) {
    for (key, value) in &mut template.request {
        let texts = match (key.as_str(), value) {
            ("Env", Value::Array(variables)) => variables.as_mut_slice(),
            ("Hostname", name) => std::slice::from_mut(name),
            _ => continue,
        };
        for text in texts {
            *text = text.as_str().map(|text| text.replace(SLOT, "1")).into();
        }
    }
}

#[cfg(test)]
mod tests {
    use fleet_types::{Attribute, Constraint};

    use super::*;

    #[test]
    fn a_host_that_the_constraints_exclude_runs_no_test() {
        let mut state = State::default();
        state
            .hosts
            .extend(["h1", "h2"].map(|name| (name.to_owned(), fleet_types::Host::default())));
        let services = &mut state.projects.entry("shop".to_owned()).or_default().services;
        let constraints = &mut services.entry("db".to_owned()).or_default().placement.constraints;
        constraints.push(Constraint {
            attribute: Attribute::Hostname,
            is_equal: false,
            value: "h2".into(),
        });
        assert_eq!(
            ["h1", "h2"].map(|host| meets_constraints(&state, "shop/db", host)),
            [true, false]
        );
    }
}
