//! Plans a command to its end without writing anything: for `--dry-run`, and to refuse an update that can't be finished.
//!
//! The planner's dry run changes only records. What the command line or the hosts would do to the data first is assumed here.

use std::collections::BTreeMap;

use client::{Raw, Stored};
use fleet_commands::{assume_brought_home, route_changes};
use fleet_types::api::{Change, Decision, Manner};
use fleet_types::standby::Standby;
use fleet_types::volumes::ConversionPlan;
use fleet_types::{Project, State};
use planner::transfers::assume_converted;
use planner::{check_feasible, dry_run, may_be_infeasible};

use super::error::AdminError;
use super::handle::{Admin, stored_blob};

type Result<T> = std::result::Result<T, AdminError>;

impl Admin {
    /// The dry run of `up --convert` begins with the records that its conversions leave.
    pub(super) fn assume_converted(
        &self,
        state: &mut State,
        name: &str,
        change: &Change,
        manner: Manner,
    ) -> Result<Vec<ConversionPlan>> {
        match change {
            Change::Up(deployment) if deployment.converts && manner.is_dry_run => {
                self.require_conversions()?;
                Ok(assume_converted(state, name, deployment)?)
            }
            _ => Ok(Vec::new()),
        }
    }

    /// Refuses an update that can't be finished. `after` is the project that the change has made.
    pub(super) async fn check_feasible(
        &self,
        (state, records): (&State, &BTreeMap<String, Stored<Raw>>),
        name: &str,
        change: &Change,
        after: &Project,
    ) -> Result<()> {
        let (Change::Up(deployment), Some(before)) = (change, state.projects.get(name)) else {
            return Ok(());
        };
        if !may_be_infeasible(before, after, deployment) {
            return Ok(());
        }

        // The containers of other projects take room too.
        let mut whole = self.state().await?;
        assume_brought_home(&mut whole, name, change, |id| stored_blob(records, name, id).cloned());
        Ok(check_feasible(whole, name, after, deployment)?)
    }
}

/// The decisions that would follow if a change made these records of the project and of its standby.
pub(super) fn foresee(
    mut state: State,
    (name, change): (&str, &Change),
    (project, standby): (Project, Option<Standby>),
    blob: impl Fn(&str) -> Option<Raw>,
) -> Vec<Decision> {
    // The dry run begins with the data where the command is going to put it.
    assume_brought_home(&mut state, name, change, blob);
    if let Some(record) = standby {
        planner::standby::assume_done(&mut state, name, record);
    }

    // Routes are compared with the stored record, so this has to happen before that is replaced.
    let routes = match change {
        Change::Up(_) => route_changes(state.projects.get(name), &project),
        _ => Vec::new(),
    };

    let revision = project.revision;
    state.projects.insert(name.to_owned(), project);
    let mut decisions = dry_run(&mut state, name, revision);
    decisions.extend(routes);
    decisions
}
