//! What is wrong or under way in a project, and the sentences in which its page shows that.

use fleet_types::Setback;
use fleet_types::api::ProjectView;
use fleet_types::overview::ProjectOverview;
use fleet_types::standby::StandbyLine;

use super::container;
use crate::text::count;
use crate::view::{Link, Notice, Tone};

/// Maximum number of notices of a project.
const NOTICES_MAX: usize = 12;

/// Something to know about a project. Each text is one of its records.
enum Remark<'a> {
    DeploymentFailed(String),
    Ahead(String),
    Error(&'a str),
    Standby(&'a StandbyLine),
    LostWrites(&'a str),
    HostError { host: &'a str, why: &'a str },
    Unplaced { container: &'a str, why: &'a str },
    Blocked { service: &'a str, why: &'a str },
    Stuck { name: &'a str, why: &'a str },
    Unmeasured { service: &'a str, why: &'a str },
    UpdateFailed { service: &'a str, setback: &'a Setback },
    Changing { service: &'a str, is_restoring: bool },
    Waiting { service: &'a str, what: &'a str },
}

impl Remark<'_> {
    fn notice(self) -> Notice {
        let (tone, text) = match self {
            Self::DeploymentFailed(sentence) | Self::Ahead(sentence) => (Tone::Warn, sentence),
            Self::Error(why) => (Tone::Bad, why.to_owned()),
            Self::Standby(line) => {
                (if line.is_ready { Tone::Good } else { Tone::Bad }, line.text.clone())
            }
            Self::LostWrites(sentence) => (Tone::Warn, sentence.to_owned()),
            Self::HostError { host, why } => (Tone::Bad, format!("on {host}: {why}")),
            Self::Unplaced { container, why } => {
                (Tone::Bad, format!("{container} has no place: {why}"))
            }
            Self::Blocked { service, why } => (Tone::Bad, format!("{service} can't go on: {why}")),
            Self::Stuck { name, why } => (Tone::Warn, format!("{name} can't move: {why}")),
            Self::Unmeasured { service, why } => {
                (Tone::Warn, format!("{service} can't scale by its load: {why}"))
            }
            Self::UpdateFailed { service, setback: Setback { why, has_gone_on, .. } } => {
                let end =
                    if *has_gone_on { "has gone on although" } else { "was rolled back, because" };
                (Tone::Warn, format!("The last update of {service} {end} {why}"))
            }
            Self::Changing { service, is_restoring: true } => {
                (Tone::Busy, format!("{service} goes back to an earlier version"))
            }
            Self::Changing { service, .. } => (Tone::Busy, format!("{service} is being updated")),
            Self::Waiting { service, what } => (Tone::Busy, format!("{service} waits for {what}")),
        };
        Notice::new(tone, &text)
    }
}

/// The first notices, those of failing containers first.
pub(super) fn of_project(
    ProjectOverview { view, listing, primary_problems, standby, lost_writes, .. }: &ProjectOverview,
) -> Vec<Notice> {
    let failing = listing.rows.iter().filter_map(|row| {
        let link =
            Link::new("Open the container", container::link(&view.name, &row.container.name));
        Some(Notice { link: Some(link), ..container::trouble(&view.placed(&row.container))? })
    });
    let of_primaries = primary_problems.values().map(|why| Remark::Error(why));
    let of_standby = standby.iter().map(Remark::Standby);
    let of_standby = of_standby.chain(lost_writes.iter().map(|text| Remark::LostWrites(text)));
    let others = of_standby.chain(of_primaries).chain(remarks(view)).map(Remark::notice);
    let mut all: Vec<_> = failing.take(NOTICES_MAX / 2).chain(others).collect();
    let more = all.len().saturating_sub(NOTICES_MAX);
    all.truncate(NOTICES_MAX);
    all.extend(
        (more > 0)
            .then(|| Notice::new(Tone::Off, &format!("and {}", count(more, "further notice")))),
    );
    all
}

fn remarks(view: &ProjectView) -> Vec<Remark<'_>> {
    let ProjectView { progress, project, .. } = view;
    let failure = project.last_deployment().and_then(|last| last.failure(&view.name));
    let mut all = Vec::from_iter(failure.map(Remark::DeploymentFailed));
    all.extend(progress.errors.iter().chain(&view.closed_ports).map(|why| Remark::Error(why)));
    all.extend(view.errors.iter().map(|(host, why)| Remark::HostError { host, why }));
    all.extend(
        progress.unplaced.iter().map(|(container, why)| Remark::Unplaced { container, why }),
    );
    all.extend(progress.blocked.iter().map(|(service, why)| Remark::Blocked { service, why }));
    all.extend(view.ahead_of_release().into_iter().map(Remark::Ahead));
    // The sentence of the deployment has these at its end, which may be cut off.
    let failed = project.history.last().filter(|version| version.failure.is_some());
    let kept = failed.into_iter().flat_map(|version| &version.kept.0);
    all.extend(kept.map(|(service, why)| Remark::Ahead(format!("{service} {why}"))));
    all.extend(progress.stuck.iter().map(|(name, why)| Remark::Stuck { name, why }));
    all.extend(
        progress.unmeasured.iter().map(|(service, why)| Remark::Unmeasured { service, why }),
    );
    for (service, record) in &project.services {
        all.extend(
            record.setback.as_ref().map(|setback| Remark::UpdateFailed { service, setback }),
        );
        if record.is_changing() {
            all.push(Remark::Changing { service, is_restoring: record.is_restoring });
        }
    }
    all.extend(progress.waiting.iter().map(|(service, what)| Remark::Waiting { service, what }));
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_standby_and_lost_writes_have_notices() {
        for (is_ready, tone) in [(true, Tone::Good), (false, Tone::Bad)] {
            let overview = ProjectOverview {
                standby: Some(StandbyLine { is_ready, ..StandbyLine::default() }),
                lost_writes: vec!["lost".to_owned()],
                ..ProjectOverview::default()
            };
            let tones: Vec<_> = of_project(&overview).iter().map(|notice| notice.tone).collect();
            assert_eq!(tones, [tone, Tone::Warn]);
        }
    }
}
