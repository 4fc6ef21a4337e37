//! What is known of one container that `up` shows, and the stream of its output.

use std::cell::Cell;
use std::collections::VecDeque;

use anyhow::Result;
use bollard::Docker;
use bollard::models::ContainerState;
use deploy::Fleet;
use jiff::Timestamp;
use tokio::io::AsyncRead;
use tokio::sync::watch;

use super::spool::Hold;
use crate::attach::Process;
use crate::containers::engine_error;
use crate::terminal::Streams;

/// Maximum number of notes that wait. They pile up only for a container that keeps crashing while the spool is full.
const NOTES_MAX: usize = 10_000;

pub(super) struct Container {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) host: String,
    pub(super) track: watch::Sender<Track>,
    /// Counts what its follower has read.
    pub(super) progress: Cell<u64>,
}

/// What has happened to a container.
pub(super) enum Note {
    /// This stream has the output of its next run, or of the rest of the present one.
    Attached(Attachment),
    Started,
    Exited(Exit),
}

#[derive(Clone, Copy)]
pub(super) struct Exit {
    pub(super) time: Timestamp,
    pub(super) code: i64,
    /// Whether somebody has stopped or killed it.
    pub(super) was_stopped: bool,
    /// Whether the container's state has shown it, and no event. Lines of the log may then have later times.
    pub(super) is_inferred: bool,
}

/// What the project's view says of a container that is shown.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Reported {
    pub(super) started_at: Timestamp,
    pub(super) is_running: bool,
    /// Whether it runs although the deployment is over.
    pub(super) stays: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Listing {
    /// No view has had it so far.
    #[default]
    NotYet,
    OnLiveHost,
    OnDownHost,
    /// It was replaced, or given up with its host.
    NoLonger,
}

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Track {
    /// What the follower has yet to print, the oldest first.
    pub(super) notes: VecDeque<Note>,
    pub(super) reported: Option<Reported>,
    pub(super) listing: Listing,
    /// Keeps the output back until the view has a start from this time on.
    pub(super) hold: Option<(Timestamp, Hold)>,
    /// Whether it has got a signal since its last start.
    pub(super) was_signalled: bool,
    pub(super) is_removed: bool,
    /// The runs that have started until this time are printed.
    pub(super) printed_until: Timestamp,
    /// Whether the follower is in a run, and has not printed its exit.
    pub(super) is_open: bool,
    /// Whether the follower has ended.
    pub(super) is_finished: bool,
}

impl Track {
    pub(super) fn add(&mut self, note: Note) {
        if self.notes.len() < NOTES_MAX {
            self.notes.push_back(note);
        }
    }

    /// Takes what a view says of the container; `None` if it doesn't list it.
    pub(super) fn follow(&mut self, listed: Option<(Listing, Option<Reported>)>) {
        if let Some((listing, reported)) = listed {
            self.listing = listing;
            self.reported = reported;
        } else if self.listing != Listing::NotYet {
            self.listing = Listing::NoLonger;
            self.reported = None;
        }

        if self.hold.as_ref().is_some_and(|(since, _)| !self.awaits_report(*since)) {
            self.hold = None;
        }
    }

    /// The end of the run that is being printed, if it is known.
    pub(super) fn next_exit(&self) -> Option<Exit> {
        self.notes.iter().find_map(|note| match note {
            Note::Exited(exit) => Some(*exit),
            Note::Attached(_) | Note::Started => None,
        })
    }

    /// Whether the view has yet to show a start from this time on.
    pub(super) fn awaits_report(&self, since: Timestamp) -> bool {
        self.listing != Listing::NoLonger
            && self.reported.is_none_or(|report| report.started_at < since)
    }

    /// Whether a note should come soon.
    pub(super) fn expects_note(&self) -> bool {
        self.is_open
            || self
                .reported
                .is_some_and(|report| report.stays || report.started_at > self.printed_until)
    }

    /// Whether a run has ended, and is not yet printed to its end.
    pub(super) fn is_behind(&self, is_project_gone: bool) -> bool {
        if self.is_finished || self.listing == Listing::OnDownHost {
            return false;
        }
        let has_ended = self
            .reported
            .is_some_and(|report| !report.is_running && report.started_at > self.printed_until);
        has_ended || self.next_exit().is_some() || is_project_gone && self.is_open
    }
}

/// The output of a container from the moment of attaching until its next exit.
pub(super) struct Attachment {
    pub(super) stream: Box<dyn AsyncRead + Unpin>,
    pub(super) has_terminal: bool,
}

impl Container {
    /// Attaches, and returns the state after that. It tells to which run the stream belongs.
    pub(super) async fn attach(
        &self,
        fleet: &Fleet,
        engine: &Docker,
    ) -> Result<(Attachment, ContainerState)> {
        let streams = Streams { has_terminal: false, has_input: false };
        let process = Process { fleet, host: &self.host, id: &self.id, streams };
        let stream = Box::pin(process.open_output()).await?;

        let found =
            Box::pin(engine.inspect_container(&self.id, None)).await.map_err(engine_error)?;
        let has_terminal = found.config.and_then(|config| config.tty) == Some(true);
        Ok((Attachment { stream, has_terminal }, found.state.unwrap_or_default()))
    }

    /// Waits until the track meets a condition.
    pub(super) async fn until(&self, condition: impl Fn(&Track) -> bool) {
        drop(self.track.subscribe().wait_for(condition).await);
    }
}

/// Whether a container has a process. The Engine also calls one running that waits for its restart.
pub(super) fn has_process(state: &ContainerState) -> bool {
    state.running == Some(true) && state.restarting != Some(true)
}

/// Reads a time of the Engine. That writes the year 1 for "never".
pub(super) fn time_of(text: Option<&str>) -> Timestamp {
    let time = text.and_then(|text| text.parse::<Timestamp>().ok());
    time.unwrap_or_default().max(Timestamp::UNIX_EPOCH)
}
