//! Sends a change, and shows how it is carried out until it is done or has failed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Result, bail};
use model::api::{Action, Change, ContainerView, Decision, Manner, ProjectView};
use model::{Health, Phase, RolloutStatus, Trouble, Wanted};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep, timeout};

use super::fleet::Fleet;
use super::invocation::{Invocation, ProgressStyle};
use super::log_reader::last_lines;
use super::outcome::{Expectation, Obstacle};
use super::terminal;
use crate::cli::columns::{row, shown, table};
use crate::cli::console::{Console, DONE, FAILED};

/// The exit code after Ctrl-C.
pub(super) const INTERRUPTED: u8 = 130;
/// The shortest pause between two reads of the project, and the pause while a time runs out.
const PAUSE: Duration = Duration::from_millis(20);
const TIMED_PAUSE: Duration = Duration::from_millis(100);
/// How long the server may be away, as for an election, and how long no leader may plan.
const OUTAGE_MAX: Duration = Duration::from_secs(45);
/// How long a container without a health check must have run to count as healthy.
const PROBATION: Duration = Duration::from_millis(500);
/// How many failing containers show their logs, and how many lines each.
const LOGS_MAX: usize = 3;
const LOG_LINES: usize = 20;
const LOG_WAIT_MAX: Duration = Duration::from_secs(5);

/// The last lines of containers, by name.
type Logs = BTreeMap<String, Vec<String>>;

/// A change with what its command waits for.
pub(super) struct PendingChange<'a> {
    pub(super) invocation: &'a Invocation,
    pub(super) fleet: &'a Fleet,
    pub(super) project: &'a str,
    pub(super) expectation: Expectation,
    /// `--timeout`.
    pub(super) grace: Option<u32>,
    /// How long the command waits.
    pub(super) limit: Option<Duration>,
}

/// How an pending change has ended.
pub(super) struct Ending {
    pub(super) code: u8,
    /// The last view; `None` after a dry run or Ctrl-C, and when the project is gone.
    pub(super) view: Option<ProjectView>,
}

impl<'a> PendingChange<'a> {
    pub(super) fn new(invocation: &'a Invocation, fleet: &'a Fleet, project: &'a str) -> Self {
        Self {
            invocation,
            fleet,
            project,
            expectation: Expectation::default(),
            grace: None,
            limit: None,
        }
    }

    /// `None` if the fleet doesn't have the project.
    pub(super) async fn run(
        mut self,
        change: &Change,
        console: &mut Console<'_>,
    ) -> Result<Option<Ending>> {
        let manner = Manner { is_dry_run: self.invocation.dry_run, timeout: self.grace };
        let (mut interrupt, mut terminate) =
            (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
        let Some(accepted) = self.fleet.change(self.project, change, manner).await? else {
            return Ok(None);
        };
        if manner.is_dry_run {
            return print_plan(&accepted.decisions, console)
                .map(|code| Some(Ending { code, view: None }));
        }
        (self.expectation.revision, self.expectation.templates) =
            (accepted.revision, accepted.templates);
        self.expectation.ends_project = matches!(change, Change::Down { .. });
        tokio::select! {
            ending = Box::pin(self.follow(console)) => return ending.map(Some),
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        console.print_error(GOES_ON).map(|()| Some(Ending { code: INTERRUPTED, view: None }))
    }

    async fn follow(&self, console: &mut Console<'_>) -> Result<Ending> {
        let (began, mut board) = (Instant::now(), Board::new(self.invocation.progress()));
        let (mut seen, mut met_since) = (BTreeMap::<Obstacle, Instant>::new(), None);
        let (mut starts, mut logs) = (BTreeMap::new(), BTreeMap::new());
        let mut after = None;
        while let Some(view) = self.read(after).await? {
            let is_planned = view.progress.revision >= self.expectation.revision;
            if is_planned {
                board.show(&lines(&view, &self.expectation), console)?;
            } else if began.elapsed() > OUTAGE_MAX {
                bail!(
                    "The change is stored, but no server plans it; \"portolan status\" shows what is wrong"
                );
            }
            self.save_logs(&view, &mut logs).await;
            let obstacles = self.expectation.obstacles(&view);
            seen.retain(|obstacle, _| obstacles.contains(obstacle));
            for obstacle in obstacles {
                seen.entry(obstacle).or_insert_with(Instant::now);
            }
            let is_late = self.limit.is_some_and(|limit| began.elapsed() > limit);
            if is_late || seen.iter().any(|(obstacle, since)| since.elapsed() >= obstacle.patience)
            {
                return self.fail(view, seen.into_keys().collect(), logs, console).await;
            }
            // A program that fails at its start runs for a moment too.
            let unchecked =
                self.expectation.containers(&view).filter(|it| it.report.health.is_none());
            for container in unchecked
                .filter(|it| self.expectation.needs_health && it.report.phase == Phase::Running)
            {
                let start = (container.report.id.clone(), container.report.started_at.clone());
                met_since = Some(*starts.entry(start).or_insert_with(Instant::now)).max(met_since);
            }
            let is_met = seen.is_empty() && self.expectation.is_met(&view);
            if is_met && met_since.is_none_or(|since| since.elapsed() >= PROBATION) {
                return Ok(Ending { code: DONE, view: Some(view) });
            }
            let is_timed = is_met || !seen.is_empty();
            sleep(if is_timed { TIMED_PAUSE } else { PAUSE }).await;
            after = (!is_timed).then_some(view.index);
        }
        if !self.expectation.ends_project {
            bail!("Another command has removed the project");
        }
        board.finish(console)?;
        Ok(Ending { code: DONE, view: None })
    }

    async fn read(&self, after: Option<u64>) -> Result<Option<ProjectView>> {
        let until = Instant::now() + OUTAGE_MAX;
        loop {
            let read = match after {
                Some(index) => self.fleet.project_after(self.project, index).await,
                None => self.fleet.project(self.project).await,
            };
            match read {
                Err(_) if Instant::now() < until => sleep(TIMED_PAUSE * 3).await,
                read => {
                    return read.map_err(|error| {
                        error.context("The change is stored, but its progress can't be read")
                    });
                }
            }
        }
    }

    /// Reads the last lines of the containers that fail in an update, before a rollback removes them.
    async fn save_logs(&self, view: &ProjectView, logs: &mut Logs) {
        let is_failing = |it: &&ContainerView| {
            it.instance.rollout_status(&it.report) == Some(&RolloutStatus::Failing)
        };
        for container in self.expectation.containers(view).filter(is_failing) {
            if logs.len() < LOGS_MAX && !logs.contains_key(&container.name) {
                logs.insert(container.name.clone(), self.log(container).await);
            }
        }
    }

    async fn log(&self, container: &ContainerView) -> Vec<String> {
        let lines = timeout(LOG_WAIT_MAX, last_lines(self.fleet, container, LOG_LINES)).await;
        lines.ok().and_then(Result::ok).unwrap_or_default()
    }

    async fn fail(
        &self,
        view: ProjectView,
        obstacles: Vec<Obstacle>,
        mut logs: Logs,
        console: &mut Console<'_>,
    ) -> Result<Ending> {
        let is_troubled = |it: &&ContainerView| {
            let is_late = obstacles.is_empty() && it.report.health == Some(Health::Starting);
            let is_named = obstacles.iter().any(|obstacle| obstacle.text.contains(&it.name));
            is_late || is_named && Trouble::of(&it.instance, &it.report).is_some()
        };
        for container in view.containers.iter().filter(is_troubled).take(LOGS_MAX) {
            logs.insert(container.name.clone(), self.log(container).await);
        }
        for (name, lines) in logs {
            lines
                .iter()
                .try_for_each(|line| console.print_error(format_args!("{name}  | {line}")))?;
        }
        let mut texts = BTreeSet::new();
        for obstacle in &obstacles {
            // Many copies fail for one reason.
            if texts.insert(obstacle.text.split_once(' ').map(|(_, why)| why)) {
                console.print_error(format_args!("Error: {}", shown(&obstacle.text)))?;
            }
        }
        if obstacles.is_empty() {
            console.print_error(
                "Error: the containers are not ready within the time of --wait-timeout",
            )?;
        }
        let mut services = view.project.services.iter();
        let advice = if services
            .clone()
            .any(|(name, it)| it.is_changing() && view.progress.blocked.contains_key(name))
        {
            "\"portolan compose up\" tries again, and \"portolan compose rollback\" goes back."
        } else if services.any(|(_, it)| self.expectation.setback(it).is_some()) {
            "\"portolan compose history\" shows the versions."
        } else {
            "The fleet keeps trying. \"portolan compose ps -a\" shows the state."
        };
        console.print_error(advice)?;
        Ok(Ending { code: FAILED, view: Some(view) })
    }
}

pub(super) const GOES_ON: &str = "\nThe deployment goes on without this command. \"portolan compose ps\" \
    shows it, and \"portolan compose down\" removes it.";

/// Prints the decisions of a dry run. The exit code says whether all containers have a place.
pub(super) fn print_plan(decisions: &[Decision], console: &mut Console<'_>) -> Result<u8> {
    if decisions.is_empty() {
        return console.print("Nothing would change.").map(|()| DONE);
    }
    let mut rows = vec![row(["ACTION", "NAME", "HOST", "WHY"])];
    for Decision { action, name, host, reason } in decisions {
        let action = action.to_string();
        rows.push(
            [&*action, name, if host.is_empty() { "-" } else { host }, reason].map(shown).to_vec(),
        );
    }
    console.print(table(&rows))?;
    Ok(if decisions.iter().any(|it| it.action == Action::Unplaced) { FAILED } else { DONE })
}

/// A line for each service: how many containers are in each state, and where.
fn lines(view: &ProjectView, expectation: &Expectation) -> BTreeMap<String, String> {
    const HOSTS_MAX: usize = 5;
    let mut services = BTreeMap::<_, (BTreeMap<String, usize>, BTreeSet<&str>)>::new();
    for container in expectation.containers(view) {
        let (states, hosts) = services.entry(&container.instance.service).or_default();
        let service = view.project.services.get(&container.instance.service);
        let is_old = service
            .is_some_and(|it| it.is_changing() && it.template != container.instance.template)
            && container.instance.wanted == Wanted::Run;
        *states
            .entry(if is_old { "to replace".to_owned() } else { container.state() })
            .or_default() += 1;
        hosts.insert(&container.host);
    }
    let line = |(name, (states, hosts)): (&String, (BTreeMap<String, usize>, BTreeSet<&str>))| {
        let is_single = states.values().sum::<usize>() == 1;
        let counted = |(state, count)| if is_single { state } else { format!("{count} {state}") };
        let states: Vec<_> = states.into_iter().map(counted).collect();
        let hosts = match hosts.len() {
            ..=HOSTS_MAX => Vec::from_iter(hosts).join(", "),
            count => format!("{count} hosts"),
        };
        let is_restoring = view.project.services.get(name).is_some_and(|it| it.is_restoring);
        let waiting = view.progress.waiting.get(name).map(|what| format!("; waits for {what}"));
        let waiting = waiting.or_else(|| is_restoring.then(|| "; rolls back".to_owned()));
        (
            name.clone(),
            shown(&format!("{} on {hosts}{}", states.join(", "), waiting.unwrap_or_default())),
        )
    };
    // The runs of a job are no part of a command, and a service without a line counts as removed.
    let jobs = view.project.services.iter().filter(|(name, it)| {
        it.cron.is_some() && expectation.concerns(name) && !view.project.is_ending
    });
    let jobs = jobs.map(|(name, _)| {
        let state =
            if view.progress.scheduled.contains_key(name) { "scheduled" } else { "stopped" };
        (name.clone(), state.to_owned())
    });
    jobs.chain(services.into_iter().map(line)).collect()
}

/// The lines on standard error. A terminal gets them drawn anew, and a file gets each that has changed.
struct Board {
    style: ProgressStyle,
    shown: BTreeMap<String, String>,
}

impl Board {
    fn new(style: ProgressStyle) -> Self {
        Self { style, shown: BTreeMap::new() }
    }

    fn show(&mut self, lines: &BTreeMap<String, String>, console: &mut Console<'_>) -> Result<()> {
        let mut all: BTreeMap<_, _> =
            self.shown.keys().map(|it| (it.clone(), "removed".to_owned())).collect();
        all.extend(lines.clone());
        if self.style == ProgressStyle::Quiet || all == self.shown {
            return Ok(());
        }
        let (rows, columns) = terminal::size().unwrap_or_default();
        if all.len() >= usize::from(rows) {
            self.style = ProgressStyle::Plain;
        }
        let redraws = self.style == ProgressStyle::Tty;
        if redraws && !self.shown.is_empty() {
            write!(console.err, "\x1b[{}A\x1b[J", self.shown.len())?;
        }
        let width = all.keys().map(String::len).max().unwrap_or_default();
        for (name, text) in
            all.iter().filter(|(name, it)| redraws || self.shown.get(*name) != Some(it))
        {
            let length = if redraws { usize::from(columns).saturating_sub(1) } else { usize::MAX };
            console.print_error(
                format!("{name:width$}  {text}").chars().take(length).collect::<String>(),
            )?;
        }
        self.shown = all;
        Ok(())
    }

    /// Shows that the project is gone.
    fn finish(&mut self, console: &mut Console<'_>) -> Result<()> {
        self.show(&BTreeMap::new(), console)
    }
}
