//! `compose logs`: merges the output of containers on all hosts.
//!
//! One reader for each container copies its log. The project's view decides when a reader starts: for a new
//! container, and again when one has restarted or its host is back. Engines send each line with its time,
//! so a reader that starts again neither repeats nor loses a line.
//!
//! Removed containers need `--all`, so that a script that waits for a line doesn't find that of an earlier copy.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use cli_base::console::{Console, DONE, FAILED};
use cli_base::moment;
use deploy::Fleet;
use fleet_types::Phase;
use fleet_types::api::{ContainerView, ProjectView};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use jiff::Timestamp;
use tokio::time::sleep;

use super::containers::{Selection, not_deployed, view_or_empty};
use super::invocation::Invocation;
use super::log_printer::{Printer, Style};
use super::log_reader::{Cursor, Range, Reader};
use super::saved_logs::SavedReader;

/// How many logs are read at the same time, unless they are followed.
const READERS_MAX: usize = 32;

/// The shortest time between two reads of the project. It is also the pause before a reader starts again.
const PAUSE: Duration = Duration::from_millis(100);

/// The pause after a server has not answered.
pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// The cursors of containers, by host and id. A cursor is missing while its reader runs.
type Cursors = BTreeMap<(String, String), Option<Cursor>>;

/// Shows container logs from all hosts.
///
/// With --all, lines are sorted by the clocks of their hosts, and --tail applies to each container. Sorting happens in
/// memory, so the command fails above 512 MiB; select fewer services or a shorter time. Saved lines are cut after 64 KiB.
/// Without --all, only existing containers are shown, so a script that waits for a line doesn't find an old one.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "these are Docker's flags")]
pub(super) struct Logs {
    /// Also show the saved logs of replaced, moved and failed replicas, and sort all lines by time.
    #[arg(short, long)]
    all: bool,
    /// Keep showing new output, also of containers that are replaced or moved, until all have stopped.
    #[arg(short, long)]
    follow: bool,
    /// Show only the replica with this number, of one service.
    #[arg(long, value_name = "number")]
    index: Option<u32>,
    /// Print no colours.
    #[arg(long)]
    no_color: bool,
    /// Don't print the container's name before each line.
    #[arg(long)]
    no_log_prefix: bool,
    /// Show lines from this time on, such as 2026-01-02T13:23:37Z or 42m.
    #[arg(long, value_name = "time", value_parser = moment::parse_moment)]
    since: Option<Timestamp>,
    /// Show lines before this time.
    #[arg(long, value_name = "time", value_parser = moment::parse_moment)]
    until: Option<Timestamp>,
    /// Show only so many of each container's last lines.
    #[arg(
        short = 'n',
        long,
        value_name = "lines",
        default_value = "all",
        allow_negative_numbers = true
    )]
    tail: String,
    /// Print the time of each line.
    #[arg(short, long)]
    timestamps: bool,
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

impl Logs {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let index = self.index.filter(|index| *index > 0);
        if index.is_some() && self.services.len() != 1 {
            return console.fail("--index needs exactly one service");
        }
        let tail = match self.tail.parse::<i64>() {
            Ok(lines) => u64::try_from(lines).ok(),
            Err(_) if self.tail == "all" => None,
            Err(_) => return console.fail("--tail needs a number of lines, or \"all\""),
        };
        let fleet = invocation.fleet()?;
        let view = view_or_empty(invocation, &self.services).await?;
        if view.project.revision == 0 {
            if self.all {
                return Err(not_deployed(&view.name));
            }
            return invocation
                .warn(format_args!("the fleet has no project {}", view.name), console)
                .map(|()| DONE);
        }

        let services = if self.services.is_empty() {
            attached_services(invocation, &view)
        } else {
            self.services
        };
        let mut options = LogOptions {
            selection: Selection { services, index, has_one_offs: false },
            range: Range { since: self.since, until: self.until, tail },
            style: Style {
                has_colours: invocation.has_colours() && !self.no_color,
                has_prefix: !self.no_log_prefix,
                has_timestamps: self.timestamps,
            },
        };
        if index.is_some() && !self.all {
            options.selection.existing(&view)?;
        }
        let printer = &RefCell::new(Printer::new(console, &view.name, options.style));
        if self.follow && !self.all {
            return follow_from(&fleet, view, &options, printer, Cursors::new())
                .await
                .map(|()| DONE);
        }
        let cursors = if self.all {
            Box::pin(show_all(&fleet, &view, &options, printer)).await?
        } else {
            show(&fleet, &view, &options, printer).await?
        };
        if self.follow {
            // The cursors are past the old lines, unless none of those was read.
            options.range.tail = tail.filter(|lines| *lines == 0);
            return follow_from(&fleet, view, &options, printer, cursors).await.map(|()| DONE);
        }
        let is_complete = cursors.values().flatten().all(|cursor| cursor.problem.is_none());
        Ok(if is_complete { DONE } else { FAILED })
    }
}

/// The services without `attach: false`; empty for all.
fn attached_services(invocation: &Invocation, view: &ProjectView) -> Vec<String> {
    let Ok((_, Some(files))) = invocation.load_unless_named() else { return Vec::new() };
    let is_hidden = |name: &String| {
        files.services.get(name).is_some_and(|service| service.attach == Some(false))
    };
    if !files.services.keys().any(is_hidden) {
        return Vec::new();
    }
    let all = view.project.services.keys().chain(files.services.keys());
    all.filter(|name| !is_hidden(name)).cloned().chain([String::new()]).collect()
}

/// Which lines are shown, and how.
struct LogOptions {
    selection: Selection,
    range: Range,
    style: Style,
}

/// Prints what the containers have written so far.
async fn show(
    fleet: &Fleet,
    view: &ProjectView,
    options: &LogOptions,
    printer: &RefCell<Printer<'_, '_>>,
) -> Result<Cursors> {
    let mut containers = options.selection.of(view);
    containers.retain(|container| !container.report.id.is_empty());
    printer.borrow_mut().make_room(&containers);
    let read = |container: &ContainerView| {
        let reader = Reader { fleet, container: container.clone(), printer, follows: false };
        let (id, reading) = (key(container), reader.run(options.range, Cursor::default()));
        async move { (id, reading.await) }
    };
    let mut readers = futures::stream::iter(containers).map(read).buffer_unordered(READERS_MAX);
    let mut cursors = Cursors::new();
    while let Some((id, cursor)) = readers.next().await {
        cursors.insert(id, Some(cursor?));
    }
    Ok(cursors)
}

/// The same with the removed containers, in the order of time.
async fn show_all(
    fleet: &Fleet,
    view: &ProjectView,
    options: &LogOptions,
    printer: &RefCell<Printer<'_, '_>>,
) -> Result<Cursors> {
    printer.borrow_mut().hold();
    let cursors = show(fleet, view, options, printer).await?;
    let read =
        cursors.iter().filter(|(_, cursor)| cursor.as_ref().is_some_and(Cursor::has_printed));
    let printed = read.map(|((_, id), _)| id.clone()).collect();
    let reader = SavedReader { fleet, printer, range: options.range, printed };
    reader.run(view, &options.selection).await?;
    printer.borrow_mut().release()?;
    Ok(cursors)
}

fn key(container: &ContainerView) -> (String, String) {
    (container.host.clone(), container.report.id.clone())
}

/// Prints the output of the containers until all have stopped for good, or the project is gone. Trouble with
/// a host or the server is reported, and ends nothing.
async fn follow_from(
    fleet: &Fleet,
    mut view: ProjectView,
    options: &LogOptions,
    printer: &RefCell<Printer<'_, '_>>,
    mut cursors: Cursors,
) -> Result<()> {
    let name = view.name.clone();
    let mut readers = FuturesUnordered::new();
    let (mut range, mut is_gone) = (options.range, false);
    loop {
        let containers = options.selection.of(&view);
        printer.borrow_mut().make_room(&containers);
        cursors.retain(|id, cursor| {
            cursor.is_none() || containers.iter().any(|other| key(other) == *id)
        });
        for container in containers.iter().filter(|container| !container.report.id.is_empty()) {
            let id = key(container);
            let slot = cursors.entry(id.clone()).or_insert_with(|| Some(Cursor::default()));
            if let Some(cursor) = slot.take_if(|cursor| cursor.may_have_more(container, range)) {
                let container = (*container).clone();
                let reading =
                    Reader { fleet, container, printer, follows: true }.run(range, cursor);
                readers.push(async move { (id, reading.await) });
            }
        }
        // All lines of a later container are new.
        range.tail = None;
        let is_over = is_gone || range.is_past() || is_at_rest(&view, &options.selection);
        if is_over && readers.is_empty() {
            return Ok(());
        }
        let mut next = Box::pin(next_view(fleet, &name, view.index, printer));
        let next = loop {
            tokio::select! {
                next = &mut next => break next?,
                Some((id, cursor)) = readers.next() => {
                    cursors.insert(id, Some(cursor?));
                    if is_over && readers.is_empty() {
                        // The view may be outdated by now, so it is read once more.
                        break fleet.project(&name).await.unwrap_or_default();
                    }
                }
            }
        };
        is_gone = next.is_none();
        view = next.unwrap_or_default();
    }
}

/// Whether no container runs, or is going to.
pub(super) fn is_at_rest(view: &ProjectView, selection: &Selection) -> bool {
    let has_ended = |container: &&ContainerView| {
        container.is_host_up
            && container.report.order == container.instance.order
            && matches!(container.report.phase, Phase::Created | Phase::Exited)
    };
    let progress = &view.progress;
    let is_planned = progress.revision >= view.project.revision && !progress.is_busy;
    let has_job = progress.scheduled.keys().any(|name| selection.has_service(name));
    is_planned
        && !has_job
        && progress.unplaced.is_empty()
        && selection.of(view).iter().all(has_ended)
}

/// Waits for a later view than that with `index`, however long the server is away.
pub(super) async fn next_view(
    fleet: &Fleet,
    name: &str,
    index: u64,
    printer: &RefCell<Printer<'_, '_>>,
) -> Result<Option<ProjectView>> {
    sleep(PAUSE).await;
    let mut is_reported = false;
    loop {
        match fleet.project_after(name, index).await {
            Ok(view) => return Ok(view),
            Err(_) if is_reported => {}
            Err(error) => printer.borrow_mut().warn(format_args!("{error:#}; trying again"))?,
        }
        is_reported = true;
        sleep(RETRY_PAUSE).await;
    }
}
