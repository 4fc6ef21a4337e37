//! Sends a change, and shows how it is carried out until it is done or has failed.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use cli_base::columns::{row, shown, table};
use cli_base::console::{Console, DONE, FAILED};
use deploy::images::Notice;
use deploy::{Aftermath, ChangeReport, ChangeRequest, Finished, Fleet, PendingChange, Sent};
use fleet_types::Wanted;
use fleet_types::api::{Action, Change, ContainerView, Decision, ProjectView};
use fleet_types::deployed_secrets::OlderSecrets;
use fleet_types::diagnosis::Wait;
use fleet_types::outcome::{Expectation, Obstacle};
use tokio::signal::unix::{SignalKind, signal};

use super::images::Quiet;
use super::invocation::{Invocation, ProgressStyle};
use super::{json_progress, terminal};

/// The exit code after Ctrl-C.
pub(super) const INTERRUPTED: u8 = 130;

/// How a command has ended.
pub(super) struct Ending {
    pub(super) code: u8,
    /// Whether a `pre_stop` has failed.
    pub(super) has_failed_hook: bool,
    /// The last view; `None` after a dry run or Ctrl-C, and when the project is gone.
    pub(super) view: Option<ProjectView>,
}

impl Ending {
    pub(super) fn without_view(code: u8) -> Self {
        Self { code, has_failed_hook: false, view: None }
    }
}

/// Sends a change, and prints its progress and its outcome. `None` if the fleet doesn't have the project.
pub(super) async fn carry_out(
    request: ChangeRequest,
    invocation: &Invocation,
    fleet: &Fleet,
    console: &mut Console<'_>,
) -> Result<Option<Ending>> {
    carry_out_in_style(request, invocation, fleet, invocation.progress(), console).await
}

/// The same with another style of progress than the user's.
pub(super) async fn carry_out_in_style(
    request: ChangeRequest,
    invocation: &Invocation,
    fleet: &Fleet,
    style: ProgressStyle,
    console: &mut Console<'_>,
) -> Result<Option<Ending>> {
    let (mut interrupt, mut terminate) =
        (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    // The new version works although the hook of the old one has failed, and a second `up` would do nothing.
    let needs_hooks = !matches!(request.change, Change::Up(_) | Change::Rollback(_));
    let deletes_volumes = matches!(request.change, Change::Down { volumes: true, .. });
    let retreat = deletes_volumes.then(|| {
        ChangeRequest::new(
            &request.project,
            Change::Down { volumes: false, only: None },
            request.manner,
        )
    });
    let Some((sent, report)) = request.send_with_report(fleet).await? else { return Ok(None) };
    print_notices(&report, invocation, style, console);

    let pending = match sent {
        Sent::DryRun(decisions) => {
            return Ok(Some(Ending::without_view(print_plan(&decisions, style, console)?)));
        }
        Sent::Stored(pending) => pending,
    };
    let finished = tokio::select! {
        finished = Box::pin(follow(pending, style, console)) => Some(finished?),
        _ = interrupt.recv() => None,
        _ = terminate.recv() => None,
    };
    let Some(finished) = finished else {
        // As with Docker Compose, Ctrl-C spares the volumes that are still there.
        if let Some(retreat) = retreat {
            retreat.send(fleet).await?;
        }
        return invocation
            .remark(GOES_ON, console)
            .map(|()| Some(Ending::without_view(INTERRUPTED)));
    };

    for sentence in older_secrets(&finished).sentences() {
        invocation.warn(sentence, console)?;
    }
    for (container, error) in &finished.failed_hooks {
        let text = shown(&format!("{container}: {error}"));
        if needs_hooks {
            invocation.complain(text, console)?;
        } else {
            invocation.warn(text, console)?;
        }
    }
    let has_failed_hook = !finished.failed_hooks.is_empty();
    let has_failed = finished.aftermath().is_some() || needs_hooks && has_failed_hook;
    Ok(Some(Ending {
        code: if has_failed { FAILED } else { DONE },
        has_failed_hook,
        view: finished.view,
    }))
}

/// The secrets that have gone back with a failed update of this command.
fn older_secrets(finished: &Finished) -> OlderSecrets {
    let mut older = OlderSecrets::default();
    for (name, service) in finished.view.iter().flat_map(|view| &view.project.services) {
        if let Some(setback) = finished.expectation.setback(service) {
            older.add(name, &setback.older_secrets);
        }
    }
    older
}

/// Sends a dry run, and prints the plan that `complete` makes of the server's decisions. Returns the exit code.
pub(super) async fn print_dry_run(
    request: ChangeRequest,
    invocation: &Invocation,
    fleet: &Fleet,
    complete: impl FnOnce(Vec<Decision>) -> Vec<Decision>,
    console: &mut Console<'_>,
) -> Result<u8> {
    let Some((Sent::DryRun(decisions), report)) = request.send_with_report(fleet).await? else {
        return Ok(FAILED);
    };
    print_notices(&report, invocation, invocation.progress(), console);
    print_plan(&complete(decisions), invocation.progress(), console)
}

fn print_notices(
    report: &ChangeReport,
    invocation: &Invocation,
    style: ProgressStyle,
    console: &mut Console<'_>,
) {
    let is_quiet = style == ProgressStyle::Quiet;
    let notices =
        report.notices().filter(|notice| !is_quiet || matches!(notice, Notice::Warning(_)));
    notices.for_each(Quiet::of(invocation, false).printer(console));
}

async fn follow(
    pending: PendingChange,
    style: ProgressStyle,
    console: &mut Console<'_>,
) -> Result<Finished> {
    if style == ProgressStyle::Json {
        return json_progress::follow(pending, console).await;
    }
    if matches!(style, ProgressStyle::Tty | ProgressStyle::Plain) {
        for Decision { action, name, reason, .. } in pending.effects() {
            console.print_error(shown(&format!("{action} {name}: {reason}")))?;
        }
    }
    let mut board = Board::new(style);
    let finished =
        pending.follow(|view, expectation| board.show(&lines(view, expectation), console)).await?;
    if finished.view.is_none() {
        board.finish(console)?;
    }
    if let Some(aftermath) = finished.aftermath() {
        print_failure(&finished, aftermath, console)?;
    }
    if let Some(view) = &finished.view {
        print_held_files(view, &finished.expectation, console)?;
    }
    Ok(finished)
}

/// Names the paths whose edits don't reach the containers, which a user would not expect.
fn print_held_files(
    view: &ProjectView,
    expectation: &Expectation,
    console: &mut Console<'_>,
) -> Result<()> {
    for (name, service) in
        view.project.services.iter().filter(|(name, _)| expectation.concerns(name))
    {
        if !service.held_files.is_empty() {
            let paths = Vec::from_iter(service.held_files.clone()).join(", ");
            console.print_error(shown(&format!(
                "{name} has {paths} of the restored version. Edits reach it after the next \"up\"."
            )))?;
        }
    }
    Ok(())
}

fn print_failure(
    finished: &Finished,
    aftermath: Aftermath,
    console: &mut Console<'_>,
) -> Result<()> {
    for (name, lines) in &finished.logs.0 {
        for line in lines {
            console
                .print_error(format_args!("{name}  | {}", shown(&line.replace('\t', "    "))))?;
        }
    }
    for obstacle in Obstacle::distinct(finished.outcome.obstacles()) {
        console.print_error(format_args!("Error: {}", shown(&obstacle.to_string())))?;
    }
    for sentence in finished.view.iter().flat_map(ProjectView::ahead_of_release) {
        console.print_error(format_args!("{}.", shown(&sentence)))?;
    }
    console.print_error(match aftermath {
        Aftermath::Paused => {
            "\"portolan compose up\" tries again, and \"portolan compose rollback\" goes back."
        }
        Aftermath::UpdateOver => "\"portolan compose history\" shows the versions.",
        Aftermath::KeepsTrying => {
            "The fleet keeps trying. \"portolan compose ps -a\" shows the state."
        }
    })
}

pub(super) const GOES_ON: &str = "\nThe deployment goes on without this command. \"portolan compose ps\" \
    shows it, and \"portolan compose down\" removes the whole project.";

/// Prints the decisions of a dry run. The exit code says whether all containers have a place.
fn print_plan(
    decisions: &[Decision],
    style: ProgressStyle,
    console: &mut Console<'_>,
) -> Result<u8> {
    if style == ProgressStyle::Json {
        return json_progress::print_plan(decisions, console).map(|()| code_of_plan(decisions));
    }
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
    console.print(table(&rows)).map(|()| code_of_plan(decisions))
}

fn code_of_plan(decisions: &[Decision]) -> u8 {
    if decisions.iter().any(|decision| decision.action == Action::Unplaced) { FAILED } else { DONE }
}

/// A line for each service: how many containers are in each state, and where.
fn lines(view: &ProjectView, expectation: &Expectation) -> BTreeMap<String, String> {
    let mut services = BTreeMap::<_, Vec<_>>::new();
    for container in &view.containers {
        if expectation.waits_for(&view.project, &container.instance) {
            services.entry(&container.instance.service).or_default().push(container);
        }
    }

    // The runs of a job are no part of a command, and a service without a line counts as removed.
    let jobs = view.project.services.iter().filter(|(name, record)| {
        record.cron.is_some() && expectation.concerns(name) && !view.project.is_ending
    });
    let jobs = jobs.map(|(name, _)| {
        let state =
            if view.progress.scheduled.contains_key(name) { "scheduled" } else { "stopped" };
        (name.clone(), state.to_owned())
    });
    let others =
        services.into_iter().map(|(name, replicas)| (name.clone(), line(view, name, &replicas)));
    jobs.chain(others).collect()
}

fn line(view: &ProjectView, name: &str, replicas: &[&ContainerView]) -> String {
    const HOSTS_MAX: usize = 5;
    let service = view.project.services.get(name);
    let mut counts = BTreeMap::<_, usize>::new();
    for replica in replicas {
        let is_old = replica.instance.wanted == Wanted::Run
            && service.is_some_and(|service| {
                service.is_changing() && service.template != replica.instance.spec.template
            });
        let state = if is_old { "to replace".to_owned() } else { replica.state_and_role() };
        *counts.entry(state).or_default() += 1;
    }
    let states = counts
        .into_iter()
        .map(|(state, count)| if replicas.len() == 1 { state } else { format!("{count} {state}") });
    let states = Vec::from_iter(states).join(", ");

    let hosts: BTreeSet<_> = replicas.iter().map(|replica| replica.host.as_str()).collect();
    let hosts = match hosts.len() {
        ..=HOSTS_MAX => Vec::from_iter(hosts).join(", "),
        count => format!("{count} hosts"),
    };

    // One replica stands for all that wait on their hosts.
    let held = replicas.iter().find_map(|replica| match view.placed(replica).diagnosis().wait? {
        Wait::Host(hold) => Some(format!("; {} {hold}", replica.name)),
        _ => None,
    });
    let note = match view.progress.waiting.get(name) {
        Some(what) => format!("; waits for {what}"),
        None if service.is_some_and(|service| service.is_restoring) => "; rolls back".to_owned(),
        None => String::new(),
    };
    shown(&format!("{states} on {hosts}{note}{}", held.unwrap_or_default()))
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
            self.shown.keys().map(|name| (name.clone(), "removed".to_owned())).collect();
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
            all.iter().filter(|(name, text)| redraws || self.shown.get(*name) != Some(text))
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

#[cfg(test)]
mod tests {
    use fleet_types::reasons::{Hold, Reason};

    use super::*;

    #[test]
    fn the_line_of_a_service_says_what_a_replica_waits_for_on_its_host() {
        let mut replica = ContainerView {
            name: "p-web-1".into(),
            host: "h1".into(),
            is_host_up: true,
            ..ContainerView::default()
        };
        replica.instance.wanted = Wanted::Run;
        replica.instance.order = 1;
        let view = ProjectView::default();
        assert_eq!(line(&view, "web", &[&replica]), "starting on h1");

        replica.report.hold = Some(Reason::of(Hold::Image));
        let expected = "starting on h1; p-web-1 waits until this host has pulled its image";
        assert_eq!(line(&view, "web", &[&replica]), expected);
    }
}
