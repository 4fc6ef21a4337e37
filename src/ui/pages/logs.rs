//! The last lines of some containers, by time, with a search.

use std::collections::VecDeque;
use std::time::Duration;

use bollard::container::LogOutput;
use bollard::query_parameters::LogsOptions;
use futures::TryStreamExt as _;
use futures::future::join_all;
use model::api::ContainerView;
use model::overview::Listing;
use tokio::time::timeout;

use crate::api::{ApiError, Visit};
use crate::text::{Text, without_colours};
use crate::view::{Body, LogLine, Notice, Page, Tone};

/// How long a page waits for the Engine of a host.
pub(super) const ENGINE_MAX: Duration = Duration::from_secs(4);
/// Maximum number of containers whose logs are merged.
const CONTAINERS_MAX: usize = 10;
/// Maximum number of lines on a page, and of those of each container that a search looks at.
const LINES_MAX: usize = 200;
const SEARCHED_MAX: usize = 5000;
/// Maximum length of a line, and of all lines, in bytes of HTML.
const LINE_BYTES_MAX: usize = 1000;
const BYTES_MAX: usize = 32 * 1024;

pub(super) async fn add(page: &mut Page, visit: &Visit<'_>, listing: &Listing, title: &str) {
    let made = listing
        .rows
        .iter()
        .map(|row| &row.container)
        .filter(|container| !container.report.id.is_empty());
    let all: Vec<_> = made.take(CONTAINERS_MAX).collect();
    let read = join_all(
        all.iter().map(|container| timeout(ENGINE_MAX, read(visit, container, all.len() > 1))),
    )
    .await;
    let (mut lines, mut notices) = (Vec::new(), Vec::new());
    for (ContainerView { name, host, .. }, read) in all.iter().zip(read) {
        match read.unwrap_or_else(|_late| Err(ApiError::unreachable("there is no answer"))) {
            Ok(read) => lines.extend(read),
            Err(why) => notices.push(Notice::new(
                Tone::Warn,
                &format!("The log of {name} on {host} can't be read: {why}"),
            )),
        }
    }
    if !all.is_empty() && notices.len() == all.len() {
        page.add(title, Body::Notices(notices));
        return;
    }
    if listing.count > CONTAINERS_MAX {
        let text = format!(
            "These are the logs of {} of {} containers, the failing ones first.",
            all.len(),
            listing.count
        );
        notices.push(Notice::new(Tone::Off, &text));
    }
    lines.sort_by_key(|line| line.id);
    let mut bytes = 0;
    let fits = |line: &&LogLine| {
        bytes += line.text.len();
        bytes <= BYTES_MAX
    };
    let older = lines.len() - lines.iter().rev().take(LINES_MAX).take_while(fits).count();
    lines.drain(..older);
    let log = match (lines.is_empty(), visit.param("q")) {
        (false, _) => Body::Log(lines),
        (true, "") => {
            Body::Empty("There is no line yet", "New lines appear here by themselves.".into(), "")
        }
        (true, _) => Body::Empty(
            "Nothing matches",
            format!("The search covers the last {SEARCHED_MAX} lines of each container.").into(),
            "",
        ),
    };
    page.search(visit, title, "Text in the log").add("", Body::Notices(notices)).add("", log);
}

async fn read(
    visit: &Visit<'_>,
    it: &ContainerView,
    is_named: bool,
) -> Result<VecDeque<LogLine>, ApiError> {
    if !it.is_host_up {
        return Err(ApiError::unreachable("the host is down"));
    }
    let tail = if visit.param("q").is_empty() { LINES_MAX } else { SEARCHED_MAX }.to_string();
    let options = LogsOptions {
        stdout: true,
        stderr: true,
        timestamps: true,
        tail,
        ..LogsOptions::default()
    };
    let engine = visit.api.engine(&it.host, visit.token).await?;
    let (mut log, mut lines) = (engine.logs(&it.report.id, Some(options)), VecDeque::new());
    while let Some(part) = log.try_next().await.map_err(ApiError::unreachable)? {
        // A container with a terminal sends several lines in one part.
        for line in String::from_utf8_lossy(part.as_ref()).lines() {
            let (stamp, text) = line.split_once(' ').unwrap_or((line, ""));
            let time = chrono::DateTime::parse_from_rfc3339(stamp).ok();
            let text = without_colours(if time.is_some() { text } else { line });
            if !visit.finds([text.as_str()]) {
                continue;
            }
            let before = lines.back().map_or(0, |line: &LogLine| line.id);
            lines.push_back(LogLine {
                id: time.and_then(|time| time.timestamp_nanos_opt()).unwrap_or(0).max(before + 1),
                time: time
                    .map(|time| time.format("%m-%d %H:%M:%S").to_string())
                    .unwrap_or_default(),
                source: if is_named { it.name.as_str() } else { "" }.into(),
                text: Text::lines(&text, LINE_BYTES_MAX),
                is_error: matches!(part, LogOutput::StdErr { .. }),
            });
            lines.drain(..lines.len().saturating_sub(LINES_MAX));
        }
    }
    Ok(lines)
}
