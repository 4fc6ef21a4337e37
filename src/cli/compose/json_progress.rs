//! `--progress json`: one object on each line of standard error, with the fields and the words of Docker Compose.
//!
//! Tools conclude from words such as `Creating` that something has changed. So the events follow from a comparison with
//! the project before the command, and a container that stays as it is gets only `Running`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use anyhow::Result;
use cli_base::console::Console;
use cli_base::moment;
use deploy::images::{Milestone, Notice};
use deploy::{Finished, PendingChange};
use fleet_types::api::{Action, ContainerView, Decision, ProjectView};
use fleet_types::outcome::{Expectation, Obstacle};
use fleet_types::{Phase, Wanted};
use serde_json::{Value, json};

/// The word for the beginning of a step, and that for its end.
const STEPS: [(&str, &str); 13] = [
    ("Creating", "Created"),
    ("Recreate", "Recreated"),
    ("Starting", "Started"),
    ("Restarting", "Restarted"),
    ("Stopping", "Stopped"),
    ("Killing", "Killed"),
    ("Removing", "Removed"),
    ("Pulling", "Pulled"),
    ("Building", "Built"),
    ("Pushing", "Pushed"),
    ("Waiting", "Healthy"),
    ("Exporting", "Exported"),
    ("Committing", "Committed"),
];

/// Docker Compose's word for a point in the work on an image.
fn word_for(milestone: Milestone) -> &'static str {
    match milestone {
        Milestone::Pulling => "Pulling",
        Milestone::Pulled => "Pulled",
        Milestone::Building => "Building",
        Milestone::Built => "Built",
        Milestone::Pushed => "Pushed",
        Milestone::Removing => "Removing",
    }
}

fn event(id: &str, text: &str) -> Value {
    let status = match text {
        "Error" => "Error",
        _ if STEPS.iter().any(|(beginning, _)| *beginning == text) => "Working",
        _ => "Done",
    };
    json!({"id": id, "status": status, "text": text})
}

pub(super) fn done(id: &str, text: &str, is_dry_run: bool) -> Value {
    let mut event = event(id, text);
    if is_dry_run {
        event["dry-run"] = true.into();
    }
    event
}

/// The beginning and the end of a step that has ended with this word.
pub(super) fn step(id: &str, end: &str, is_dry_run: bool) -> Vec<Value> {
    let beginning = STEPS.iter().find(|(_, own)| end.starts_with(own)).map(|(word, _)| *word);
    beginning.into_iter().chain([end]).map(|text| done(id, text, is_dry_run)).collect()
}

pub(super) fn warning(text: impl Display) -> Value {
    json!({"level": "warning", "msg": text.to_string(), "time": format!("{:.0}", moment::now())})
}

pub(super) fn error(text: impl Display) -> Value {
    json!({"error": true, "message": text.to_string()})
}

pub(super) fn notice(notice: Notice<'_>) -> Value {
    let (id, text) = match notice {
        Notice::Step { image, milestone: Some(milestone), text } => {
            let mut event = event(&format!("Image {image}"), word_for(milestone));
            event["details"] = text.into();
            return event;
        }
        Notice::Step { image, milestone: None, text } => {
            (format!("Image {image}"), text.to_owned())
        }
        Notice::Output { service, line } => (service.to_owned(), line.to_owned()),
        // Tools take the first of several words of an id for one of Docker's kinds.
        Notice::Path { name, text } => ("Files".to_owned(), format!("{name}: {text}")),
        Notice::Service { name, text } => (format!("Service {name}"), text.to_owned()),
        Notice::Warning(text) => return warning(text),
    };
    json!({"id": id, "status": "Working", "text": text})
}

/// Prints the decisions of a dry run.
pub(super) fn print_plan(decisions: &[Decision], console: &mut Console<'_>) -> Result<()> {
    for Decision { action, name, reason, .. } in decisions {
        let own_word = action.to_string();
        let (kind, end) = match action {
            Action::Create => ("Container", "Created"),
            Action::Replace => ("Container", "Recreated"),
            Action::Start => ("Container", "Started"),
            Action::Restart => ("Container", "Restarted"),
            Action::Stop => ("Container", "Stopped"),
            Action::Remove => ("Container", "Removed"),
            Action::Unplaced => ("Container", "Error"),
            Action::CreateNetwork => ("Network", "Created"),
            Action::DeleteVolume => ("Volume", "Removed"),
            _ => ("Service", own_word.as_str()),
        };
        for mut event in step(&format!("{kind} {name}"), end, true) {
            event["details"] = reason.as_str().into();
            console.print_error(event)?;
        }
    }
    Ok(())
}

/// Prints what happens to each container until the change has ended, and then why it has failed.
pub(super) async fn follow(pending: PendingChange, console: &mut Console<'_>) -> Result<Finished> {
    for effect in pending.effects() {
        let text = format!("{}: {}", effect.action, effect.reason);
        console.print_error(done("Compose", &format!("{}: {text}", effect.name), false))?;
    }

    let mut story =
        Story { before: pending.before().cloned().unwrap_or_default(), told: BTreeSet::new() };
    let finished = pending
        .follow(|view, expectation| print_events(&story.events(view, expectation), console))
        .await?;
    match &finished.view {
        Some(view) => print_events(&story.last_events(view, &finished.expectation), console)?,
        None => {
            print_events(&story.events(&ProjectView::default(), &finished.expectation), console)?;
        }
    }

    for obstacle in Obstacle::distinct(finished.outcome.obstacles()) {
        console.print_error(error(obstacle))?;
    }
    Ok(finished)
}

fn print_events(events: &[Value], console: &mut Console<'_>) -> Result<()> {
    events.iter().try_for_each(|event| console.print_error(event))
}

/// The events of one command. Each is printed once.
struct Story {
    before: ProjectView,
    /// The ids and the words of those that were printed.
    told: BTreeSet<(String, &'static str)>,
}

impl Story {
    fn events(&mut self, view: &ProjectView, expectation: &Expectation) -> Vec<Value> {
        let mut all = Vec::new();
        let networks = &view.project.networks;
        let old_networks = &self.before.project.networks;
        for (name, _) in networks
            .iter()
            .filter(|(name, network)| !network.is_external && !old_networks.contains_key(*name))
        {
            all.push((format!("Network {name}"), vec!["Creating", "Created"], None));
        }

        let existing = self.before.containers.iter().filter(|old| !old.report.id.is_empty());
        let mut earlier: BTreeMap<_, _> = existing.map(|old| (&old.name, old)).collect();
        let awaited = view
            .containers
            .iter()
            .filter(|container| expectation.waits_for(&view.project, &container.instance));
        for container in awaited {
            let words = words(earlier.get(&container.name).copied(), container);
            let details = format!("{} on {}", container.state(), container.host);
            all.push((format!("Container {}", container.name), words, Some(details)));
        }

        for container in &view.containers {
            earlier.remove(&container.name);
        }
        for (name, old) in
            earlier.iter().filter(|(_, old)| expectation.concerns(&old.instance.service))
        {
            let stop = ["Stopping", "Stopped"].into_iter().filter(|_| old.report.phase.is_alive());
            all.push((
                format!("Container {name}"),
                stop.chain(["Removing", "Removed"]).collect(),
                None,
            ));
        }
        for (name, _) in old_networks
            .iter()
            .filter(|(name, network)| !network.is_external && !networks.contains_key(*name))
        {
            all.push((format!("Network {name}"), vec!["Removing", "Removed"], None));
        }

        all.into_iter()
            .flat_map(|(id, words, details)| self.tell(&id, &words, details.as_deref()))
            .collect()
    }

    /// Only the end shows which containers have stayed as they were.
    fn last_events(&mut self, view: &ProjectView, expectation: &Expectation) -> Vec<Value> {
        let mut all = Vec::new();
        for container in &view.containers {
            if !expectation.waits_for(&view.project, &container.instance)
                || container.report.phase != Phase::Running
            {
                continue;
            }
            let id = format!("Container {}", container.name);
            if self.told.range((id.clone(), "")..).next().is_none_or(|(own, _)| *own != id) {
                all.extend(self.tell(&id, &["Running"], None));
            }
            let is_healthy =
                container.report.health.is_none_or(|health| health == fleet_types::Health::Healthy);
            if expectation.needs_health && is_healthy {
                all.extend(self.tell(&id, &["Waiting", "Healthy"], None));
            }
        }
        all
    }

    fn tell(&mut self, id: &str, words: &[&'static str], details: Option<&str>) -> Vec<Value> {
        let mut events = Vec::new();
        for word in words {
            if self.told.insert((id.to_owned(), word)) {
                let mut event = event(id, word);
                if let Some(details) = details {
                    event["details"] = details.into();
                }
                events.push(event);
            }
        }
        events
    }
}

/// What has happened to a container so far. `old` is that with its name before the command.
fn words(old: Option<&ContainerView>, container: &ContainerView) -> Vec<&'static str> {
    let ContainerView { instance, report, .. } = container;
    let was_alive = old.is_some_and(|old| old.report.phase.is_alive());
    let has_new_order = old.is_none_or(|old| old.instance.order != instance.order);
    let is_done = report.order == instance.order;
    let mut words = Vec::new();

    if instance.wanted.is_leaving() || instance.wanted == Wanted::Stop {
        if was_alive {
            add_step(&mut words, "Stopping", "Stopped", !report.phase.is_alive());
        }
    } else if has_new_order {
        let is_new = old.is_none_or(|old| old.instance.incarnation != instance.incarnation);
        let exists = !report.id.is_empty() && old.is_none_or(|old| old.report.id != report.id);
        if old.is_none() {
            add_step(&mut words, "Creating", "Created", exists);
        } else if is_new {
            add_step(&mut words, "Recreate", "Recreated", exists);
        }

        let has_started = (exists || !is_new)
            && !matches!(report.phase, Phase::Absent | Phase::Pulling | Phase::Created)
            && old.is_none_or(|old| old.report.started_at != report.started_at);
        if was_alive && !is_new {
            if has_started {
                add_step(&mut words, "Restarting", "Started", true);
            }
        } else if has_started || instance.wanted == Wanted::Run && !is_done && (exists || !is_new) {
            add_step(&mut words, "Starting", "Started", has_started);
        }
        words.extend((has_started && report.phase == Phase::Exited).then_some("Exited"));
    }

    // The command has not caused the trouble of a container that it leaves running.
    if !(was_alive && words.is_empty()) && container.placed().diagnosis().trouble().is_some() {
        words.push("Error");
    }
    words
}

/// Adds the word for the beginning of a step, and that for its end if it has ended.
fn add_step(
    words: &mut Vec<&'static str>,
    beginning: &'static str,
    end: &'static str,
    has_ended: bool,
) {
    words.push(beginning);
    if has_ended {
        words.push(end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_milestone_of_an_image_chooses_the_word_and_its_text_does_not() {
        let reached = Notice::Step { image: "a", milestone: Some(Milestone::Pulled), text: "here" };
        let wanted =
            json!({"id": "Image a", "status": "Done", "text": "Pulled", "details": "here"});
        assert_eq!(notice(reached), wanted);

        let text = "built-1 has stored only a part of it";
        let remark = Notice::Step { image: "a", milestone: None, text };
        assert_eq!(notice(remark), json!({"id": "Image a", "status": "Working", "text": text}));
    }

    /// A container that has carried out the order with this number.
    fn container(wanted: Wanted, phase: Phase, order: u64) -> ContainerView {
        let mut container =
            ContainerView { name: "web".to_owned(), is_host_up: true, ..ContainerView::default() };
        container.instance.wanted = wanted;
        container.instance.order = order;
        container.report.order = order;
        container.report.phase = phase;
        container.report.id = "first".to_owned();
        container
    }

    fn told(before: Option<ContainerView>, now: Option<ContainerView>) -> String {
        let view = |container: Option<_>| ProjectView {
            containers: Vec::from_iter(container),
            ..ProjectView::default()
        };
        let mut story = Story { before: view(before), told: BTreeSet::new() };
        let now = view(now);
        let expectation = Expectation::default();
        let events = [
            story.events(&now, &expectation),
            story.events(&now, &expectation),
            story.last_events(&now, &expectation),
        ];
        events
            .concat()
            .iter()
            .map(|event| event["text"].as_str().unwrap())
            .collect::<Vec<_>>()
            .join(" ")
    }

    #[test]
    fn only_a_change_has_the_words_of_one() {
        let running = container(Wanted::Run, Phase::Running, 1);
        let stopped = container(Wanted::Stop, Phase::Exited, 2);
        let mut again = container(Wanted::Run, Phase::Running, 3);
        assert_eq!(told(Some(running.clone()), Some(again.clone())), "Running");
        let mut unhealthy = again.clone();
        unhealthy.report.health = Some(fleet_types::Health::Unhealthy);
        assert_eq!(told(Some(running.clone()), Some(unhealthy)), "Running");
        assert_eq!(told(Some(stopped.clone()), Some(stopped.clone())), "");
        assert_eq!(told(None, Some(running.clone())), "Creating Created Starting Started");
        assert_eq!(told(Some(running.clone()), Some(stopped.clone())), "Stopping Stopped");
        assert_eq!(told(Some(running.clone()), None), "Stopping Stopped Removing Removed");

        again.report.started_at = "later".to_owned();
        assert_eq!(told(Some(stopped), Some(again.clone())), "Starting Started");
        assert_eq!(told(Some(running.clone()), Some(again.clone())), "Restarting Started");

        again.instance.incarnation = "second".to_owned();
        again.report.id = "second".to_owned();
        assert_eq!(told(Some(running), Some(again)), "Recreate Recreated Starting Started");
    }
}
