//! Sends a change, and follows it until it has an outcome.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result};
use fleet_types::Goal;
use fleet_types::api::{Change, Decision, Manner, ProjectView};
use fleet_types::outcome::{Expectation, Outcome};
use tokio::time::{Instant, sleep};

use crate::error::DeployError;
use crate::files::Edit;
use crate::fleet::Fleet;
use crate::images::Notice;
use crate::logs::FailureLogs;
use crate::waiter::{Decider, Step, Waiter};

/// How long the server may be away, as for an election, and how long no leader may plan.
pub(crate) const OUTAGE_MAX: Duration = Duration::from_secs(45);
/// So many reads that wait for a change need no pause before them. They are enough for a deployment that changes nothing.
const EAGER_READS: u32 = 4;
/// The pause after a read has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(300);

/// A change with what its sender waits for.
#[derive(Clone, Debug)]
pub struct ChangeRequest {
    /// The project's name.
    pub project: String,
    /// The change.
    pub change: Change,
    /// How it is carried out.
    pub manner: Manner,
    /// What the sender waits for. For `up` and `rollback`, the server derives the same from the change.
    pub expectation: Expectation,
    /// The writable paths that get new content just before the change.
    pub edits: Vec<Edit>,
}

/// What a server has done with a change.
#[expect(clippy::large_enum_variant, reason = "a command has only one")]
pub enum Sent {
    /// Nothing: it was a dry run, and this is what would happen.
    DryRun(Vec<Decision>),
    /// It has stored the change.
    Stored(PendingChange),
}

/// What a server says of a change, before the fleet carries it out.
#[derive(Clone, Debug)]
pub struct ChangeReport {
    changes: BTreeMap<String, String>,
    warnings: Vec<String>,
}

impl ChangeReport {
    /// The warnings, and then what changes in each service.
    pub fn notices(&self) -> impl Iterator<Item = Notice<'_>> {
        let changes = self.changes.iter().map(|(name, text)| Notice::Service { name, text });
        self.warnings.iter().map(|text| Notice::Warning(text)).chain(changes)
    }
}

/// A change that the fleet carries out. It goes on if this is dropped.
pub struct PendingChange {
    fleet: Fleet,
    project: String,
    expectation: Expectation,
    ends_project: bool,
    effects: Vec<Decision>,
    /// The project just before the change.
    before: Option<Box<ProjectView>>,
    /// The orders that its containers had then.
    earlier_orders: BTreeSet<u64>,
}

/// A change that has ended.
#[derive(Clone, Debug)]
pub struct Finished {
    /// Whether it has succeeded, and if not, why.
    pub outcome: Outcome,
    /// Where the outcome was decided.
    pub decider: Decider,
    /// What the sender has waited for.
    pub expectation: Expectation,
    /// The project at that time; `None` after `down`.
    pub view: Option<ProjectView>,
    /// After a failure, the last lines of a few containers that have failed.
    pub logs: FailureLogs,
    /// Why `pre_stop` has failed in containers that this change has stopped, by their names.
    pub failed_hooks: BTreeMap<String, String>,
}

/// What the fleet does after a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aftermath {
    /// An update waits for the next command.
    Paused,
    /// An update was rolled back, or has gone on.
    UpdateOver,
    /// The fleet keeps trying.
    KeepsTrying,
}

impl ChangeRequest {
    /// A request that waits for the services which the change names.
    pub fn new(project: &str, change: Change, manner: Manner) -> Self {
        let expectation = Expectation::of(&change);
        Self { project: project.to_owned(), expectation, change, manner, edits: Vec::new() }
    }

    /// Sends the change. `None` if the fleet doesn't have the project, and the change needs it.
    ///
    /// # Errors
    ///
    /// If the server can't be reached, or refuses the change.
    pub async fn send(self, fleet: &Fleet) -> Result<Option<Sent>> {
        Ok(self.send_with_report(fleet).await?.map(|(sent, _)| sent))
    }

    /// The same, and returns what the server says of the change.
    ///
    /// # Errors
    ///
    /// Those of [`Self::send`].
    pub async fn send_with_report(self, fleet: &Fleet) -> Result<Option<(Sent, ChangeReport)>> {
        let Self { project, change, manner, mut expectation, edits } = self;
        if !edits.is_empty() && !manner.is_dry_run {
            // No file changes for a deployment that the server would refuse.
            fleet.change(&project, &change, Manner { is_dry_run: true, ..manner }).await?;
            for edit in edits {
                Box::pin(edit.send(fleet, &project)).await?;
            }
        }

        let before = fleet.project(&project).await?.map(Box::new);
        let Some(accepted) = fleet.change(&project, &change, manner).await? else {
            return Ok(None);
        };
        let report = ChangeReport { changes: accepted.changes, warnings: accepted.warnings };
        if manner.is_dry_run {
            return Ok(Some((Sent::DryRun(accepted.decisions), report)));
        }
        (expectation.revision, expectation.templates) = (accepted.revision, accepted.templates);
        let (fleet, ends_project) = (fleet.clone(), matches!(change, Change::Down { .. }));
        let effects =
            if matches!(change, Change::Rollback(_)) { accepted.decisions } else { Vec::new() };
        let containers = before.iter().flat_map(|view| &view.containers);
        let earlier_orders = containers.map(|container| container.instance.order).collect();
        let pending = PendingChange {
            fleet,
            project,
            expectation,
            ends_project,
            effects,
            before,
            earlier_orders,
        };
        Ok(Some((Sent::Stored(pending), report)))
    }
}

impl PendingChange {
    /// For a rollback: the version that it brings back, and all that it removes.
    pub fn effects(&self) -> &[Decision] {
        &self.effects
    }

    /// The project just before the change; `None` if it is new.
    pub fn before(&self) -> Option<&ProjectView> {
        self.before.as_deref()
    }

    /// Waits for the outcome. `show` gets each state of the project from the first plan of this change on.
    ///
    /// # Errors
    ///
    /// Those of `show`; if the fleet doesn't answer or doesn't plan for 45 seconds; and if another command has
    /// removed the project.
    pub async fn follow(
        mut self,
        mut show: impl FnMut(&ProjectView, &Expectation) -> Result<()>,
    ) -> Result<Finished> {
        let began = Instant::now();
        let mut waiter = Waiter::new(self.expectation.clone());
        let mut after = None;
        let mut reads = 0;
        let mut logs = FailureLogs::default();
        let mut failed_hooks = BTreeMap::new();
        while let Some(view) = self.read(after).await? {
            if self.expectation.is_planned(&view.progress) {
                show(&view, &self.expectation)?;
                failed_hooks.extend(self.new_failed_hooks(&view));
            } else if began.elapsed() > OUTAGE_MAX {
                return Err(DeployError::NotPlanned.into());
            }
            logs.save_failing(&self.fleet, &view, &self.expectation).await;

            match waiter.step(&view, began.elapsed()) {
                Step::Done(Outcome::Succeeded, _)
                    if !busy_followers(&view, &self.expectation).is_empty() =>
                {
                    let services = busy_followers(&view, &self.expectation);
                    let revision = self.expectation.revision;
                    self.expectation.services.extend(services.clone());
                    waiter = Waiter::on_its_own(Expectation {
                        revision,
                        services,
                        ..Expectation::default()
                    });
                    after = None;
                }
                Step::Done(outcome, decider) => {
                    logs.complete(&self.fleet, &view, &outcome).await;
                    let expectation = self.expectation;
                    return Ok(Finished {
                        outcome,
                        decider,
                        expectation,
                        view: Some(view),
                        logs,
                        failed_hooks,
                    });
                }
                Step::Read { pause, waits_for_change } => {
                    reads += 1;
                    if !waits_for_change || reads > EAGER_READS {
                        sleep(pause).await;
                    }
                    after = waits_for_change.then_some(view.index);
                }
            }
        }
        if !self.ends_project {
            return Err(DeployError::Removed.into());
        }
        Ok(Finished {
            outcome: Outcome::Succeeded,
            decider: Decider::Client,
            expectation: self.expectation,
            view: None,
            logs: FailureLogs::default(),
            failed_hooks,
        })
    }

    /// A report keeps a failed hook until the next order, so that of an earlier command doesn't count.
    fn new_failed_hooks(&self, view: &ProjectView) -> Vec<(String, String)> {
        let mut all = Vec::new();
        for container in &view.containers {
            if let Some(hook) = &container.report.failed_hook
                && hook.order == container.instance.order
                && !self.earlier_orders.contains(&hook.order)
            {
                all.push((container.name.clone(), hook.error.clone()));
            }
        }
        all
    }

    async fn read(&self, after: Option<u64>) -> Result<Option<ProjectView>> {
        let until = Instant::now() + OUTAGE_MAX;
        loop {
            let read = match after {
                Some(index) => self.fleet.project_after(&self.project, index).await,
                None => self.fleet.project(&self.project).await,
            };
            if read.is_ok() || Instant::now() >= until {
                return read.context(DeployError::ProgressUnreadable);
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

/// The services that the command doesn't name, and that restart or are replaced because of one that it names.
fn busy_followers(view: &ProjectView, expectation: &Expectation) -> BTreeSet<String> {
    let mut busy = BTreeSet::new();
    for (name, service) in &view.project.services {
        let follows = service
            .depends_on
            .iter()
            .any(|(other, on)| (on.restarts || on.is_attached) && expectation.concerns(other));
        if !follows
            || expectation.concerns(name)
            || service.goal != Goal::Running
            || service.cron.is_some()
        {
            continue;
        }

        let mut copies =
            view.containers.iter().filter(|copy| copy.instance.service == *name && copy.is_host_up);
        let has_new_order = copies.any(|copy| {
            copy.instance.basis.revision >= expectation.revision
                && copy.report.order != copy.instance.order
        });
        if has_new_order || view.progress.busy_services.contains(name) {
            busy.insert(name.clone());
        }
    }
    busy
}

impl Finished {
    /// What the fleet does now; `None` after a success.
    pub fn aftermath(&self) -> Option<Aftermath> {
        let view = self.view.as_ref().filter(|_| self.outcome != Outcome::Succeeded)?;
        let (services, blocked) = (&view.project.services, &view.progress.blocked);
        if services
            .iter()
            .any(|(name, service)| service.is_changing() && blocked.contains_key(name))
        {
            Some(Aftermath::Paused)
        } else if services.values().any(|service| self.expectation.setback(service).is_some()) {
            Some(Aftermath::UpdateOver)
        } else {
            Some(Aftermath::KeepsTrying)
        }
    }
}
