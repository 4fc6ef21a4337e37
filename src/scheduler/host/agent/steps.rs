//! The next thing to do for one container (pure).

use fleet_types::reasons::Call;
use fleet_types::template::Template;
use fleet_types::volumes::Luggage;
use fleet_types::{Instance, Phase, Restart, Wanted};

use crate::runtime::Container;

/// One call to the engine. The texts are ids of containers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Only get the image.
    Pull,
    /// Nothing yet: the old container runs on until the new one works.
    Wait,
    Create {
        predecessor: Option<String>,
    },
    Rename(String),
    Start(String),
    /// Start a singleton that has exited, as the engine does for other containers.
    Revive(String),
    Stop(String),
    Remove {
        id: String,
        with_volumes: bool,
    },
    /// Put a container aside whose end no user has asked for, or else remove it.
    RemoveStray(String),
    /// Remove a container whose volumes wait for the next one, or for their new name.
    RemoveForMove(String, Luggage),
}

impl Step {
    pub(super) fn needs_template(&self) -> bool {
        matches!(self, Self::Pull | Self::Create { .. } | Self::Start(_) | Self::Revive(_))
    }

    /// What a report says while this step is under way.
    pub(super) fn call(&self, template: Option<&Template>) -> Option<Call> {
        let has_hook = template.is_some_and(|template| !template.post_start.is_empty());
        Some(match self {
            Self::Pull | Self::Wait => return None,
            Self::Create { .. } => Call::Create,
            Self::Rename(_) => Call::Rename,
            Self::Start(_) | Self::Revive(_) if has_hook => Call::PostStart,
            Self::Start(_) | Self::Revive(_) => Call::Start,
            Self::Stop(_) => Call::Stop,
            Self::Remove { .. } | Self::RemoveStray(_) | Self::RemoveForMove(..) => Call::Remove,
        })
    }
}

/// The container that an instance means.
pub(super) fn current<'a>(
    instance: &Instance,
    containers: &[&'a Container],
) -> Option<&'a Container> {
    containers.iter().copied().find(|container| container.incarnation == instance.incarnation)
}

/// Separates the replacements that were created ahead of time from the containers that the order is about.
pub(super) fn split_spares<'a>(
    instance: &Instance,
    containers: &[&'a Container],
) -> (Vec<&'a Container>, Vec<&'a Container>) {
    let is_settled = instance.wanted == Wanted::Run
        && current(instance, containers).is_some_and(|container| {
            !container.has_temporary_name && container.report.phase.is_alive()
        });
    containers.iter().partition(|container| {
        is_settled && container.has_temporary_name && container.report.phase == Phase::Created
    })
}

/// What the host knows of a container, and the engine doesn't.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Notes {
    /// Whether this host has stopped it for lack of a lease, or for a restart.
    pub owes_start: bool,
    /// Whether its rollout check has not yet shown that it works.
    pub is_unproven: bool,
}

/// `None` if the order is carried out. `containers` are all that have the instance's name.
pub(super) fn next_step(
    instance: Option<&Instance>,
    containers: &[&Container],
    Notes { owes_start, is_unproven }: Notes,
) -> Option<Step> {
    let Some(instance) = instance else {
        return containers.first().map(|container| put_aside(container));
    };

    // The report of a container that has stopped has all that it wrote. The leader reads there why it stays.
    let has_content = containers.first().is_some_and(|container| {
        !container.report.phase.is_alive() && !container.report.has_only_empty_volumes()
    });
    let is_spared = instance.options.spares_content && has_content;
    match instance.wanted {
        Wanted::Stop | Wanted::Keep | Wanted::Remove if is_spared => None,
        Wanted::Stop | Wanted::Keep if instance.options.vacates => {
            containers.first().map(|container| vacate(instance, container))
        }
        Wanted::Keep | Wanted::Retire => None,
        Wanted::Pull => Some(Step::Pull),
        Wanted::Remove if instance.options.keeps_container => {
            containers.first().map(|container| put_aside(container))
        }
        Wanted::Remove | Wanted::Purge => {
            containers.first().map(|container| remove(container, instance.wanted == Wanted::Purge))
        }
        Wanted::Stop => {
            let alive = containers.iter().find(|container| container.report.phase.is_alive());
            alive.map(|container| Step::Stop(container.report.id.clone()))
        }
        Wanted::Prepare | Wanted::Run => {
            let Some(current) = current(instance, containers) else {
                let has_begun = instance.run.is_some_and(|run| run.has_begun);
                return (!has_begun).then(|| create(containers));
            };
            let mut others =
                containers.iter().filter(|container| container.report.id != current.report.id);
            if instance.rollout.predecessor.is_some() && containers.len() > 1 {
                if !current.has_temporary_name && current.report.phase == Phase::Exited {
                    // A rollback has come too late to keep this one, so it is created anew.
                    return Some(remove(current, false));
                }
                let is_served =
                    others.clone().any(|container| container.report.phase == Phase::Running);
                if current.has_temporary_name && is_unproven && is_served {
                    return start(instance, current, owes_start).or(Some(Step::Wait));
                }
            }
            // The replacement exists and has the volumes, so nothing is lost with the old one.
            if let Some(old) = others.next() {
                return Some(remove(old, false));
            }
            if current.has_temporary_name {
                return Some(Step::Rename(current.report.id.clone()));
            }
            start(instance, current, owes_start).filter(|_| instance.wanted == Wanted::Run)
        }
    }
}

fn create(outdated: &[&Container]) -> Step {
    // Of a replacement that was interrupted, one container is enough: both have the same volumes.
    let unfinished = outdated.iter().find(|container| container.has_temporary_name);
    match (unfinished, outdated) {
        (Some(unfinished), [_]) => Step::Rename(unfinished.report.id.clone()),
        (Some(unfinished), _) => {
            let replaced = outdated.iter().find(|old| has_taken_over(unfinished, old));
            remove(replaced.unwrap_or(unfinished), false)
        }
        (None, _) => Step::Create {
            predecessor: outdated.first().map(|container| container.report.id.clone()),
        },
    }
}

fn has_taken_over(replacement: &Container, old: &Container) -> bool {
    replacement.report.phase.is_alive() && !old.report.phase.is_alive()
}

fn start(instance: &Instance, container: &Container, owes_start: bool) -> Option<Step> {
    let report = &container.report;
    let is_stale = instance.options.restart_if_started_at.as_ref() == Some(&report.started_at);
    if report.phase.is_alive() {
        return is_stale.then(|| Step::Stop(report.id.clone()));
    }

    if instance.run.is_some() && report.phase != Phase::Created {
        return None;
    }
    if report.phase == Phase::Created || is_stale || resumes(instance, container) || owes_start {
        return Some(Step::Start(report.id.clone()));
    }

    let restarts = match instance.spec.restart {
        Restart::Never => false,
        Restart::OnFailure => report.exit_code != 0,
        Restart::Always => true,
    };
    (instance.spec.is_singleton && restarts && !report.is_stopped)
        .then(|| Step::Revive(report.id.clone()))
}

/// Whether a container was interrupted, and starts again. A job doesn't, because it may have done half of its work.
pub(super) fn resumes(instance: &Instance, container: &Container) -> bool {
    let is_job = instance.spec.is_job || instance.may_be_job;
    container.was_interrupted && !(is_job && instance.spec.restart == Restart::Never)
}

/// Whether the steps of `pre_start` come before the next start. A start after a reboot is not the one that was ordered.
pub(super) fn needs_pre_start(instance: &Instance, container: &Container) -> bool {
    let last_start = &container.report.started_at;
    let is_ordered = container.report.phase == Phase::Created
        || instance.options.restart_if_started_at.as_ref() == Some(last_start);
    instance.options.runs_pre_start && is_ordered
}

fn vacate(instance: &Instance, container: &Container) -> Step {
    match remove(container, false) {
        Step::Remove { id, .. } => {
            Step::RemoveForMove(id, instance.luggage.clone().unwrap_or_default())
        }
        step => step,
    }
}

fn put_aside(container: &Container) -> Step {
    match remove(container, false) {
        Step::Remove { id, .. } => Step::RemoveStray(id),
        stop => stop,
    }
}

fn remove(container: &Container, with_volumes: bool) -> Step {
    let id = container.report.id.clone();
    if container.report.phase.is_alive() {
        Step::Stop(id)
    } else {
        Step::Remove { id, with_volumes }
    }
}

#[cfg(test)]
mod tests {
    use fleet_types::Report;

    use super::*;

    /// `ID:INCARNATION:PHASE`, and `:temporary`, `:interrupted` or `:stopped`.
    fn container(text: &str) -> Container {
        let parts: Vec<_> = text.split(':').collect();
        let phase = serde_json::from_value(parts[2].into()).unwrap();
        let started_at = if phase == Phase::Created { "" } else { "noon" }.to_owned();
        Container {
            incarnation: parts[1].to_owned(),
            has_temporary_name: parts.contains(&"temporary"),
            was_interrupted: parts.contains(&"interrupted"),
            report: Report {
                id: parts[0].to_owned(),
                phase,
                started_at,
                is_stopped: parts.contains(&"stopped"),
                ..Report::default()
            },
            ..Container::default()
        }
    }

    #[test]
    fn pre_start_runs_only_before_the_start_that_was_ordered() {
        let mut first = Instance::default();
        first.options.runs_pre_start = true;
        let mut again = first.clone();
        again.options.restart_if_started_at = Some("noon".to_owned());
        assert!(needs_pre_start(&first, &container("a:new:created")));
        assert!(needs_pre_start(&again, &container("a:new:exited")));
        assert!(!needs_pre_start(&first, &container("a:new:exited:interrupted")));
        assert!(!needs_pre_start(&Instance::default(), &container("a:new:created")));
    }

    #[test]
    fn a_container_that_leaves_as_empty_is_only_stopped_if_it_has_content() {
        let mut leaving = Instance { wanted: Wanted::Remove, ..Instance::default() };
        leaving.options.spares_content = true;
        let mut rebalanced = leaving.clone();
        rebalanced.options.keeps_container = true;
        for (instance, text, is_empty, expected) in [
            (Some(&rebalanced), "a:old:exited", true, r#"Some(RemoveStray("a"))"#),
            (Some(&leaving), "a:old:running", true, r#"Some(Stop("a"))"#),
            (
                Some(&leaving),
                "a:old:exited",
                true,
                r#"Some(Remove { id: "a", with_volumes: false })"#,
            ),
            (Some(&leaving), "a:old:exited", false, "None"),
            (None, "a:old:exited", false, r#"Some(RemoveStray("a"))"#),
        ] {
            let mut container = container(text);
            container.report.anonymous.entry("/data".to_owned()).or_default().is_empty = is_empty;
            let step = next_step(instance, &[&container], Notes::default());
            assert_eq!(format!("{step:?}"), expected, "{text} {is_empty}");
        }
    }

    #[test]
    fn a_move_removes_a_container_with_its_luggage_after_it_has_stopped() {
        let luggage = Luggage { transfer: 7, ..Luggage::default() };
        let mut moving = Instance { wanted: Wanted::Stop, ..Instance::default() };
        moving.options.vacates = true;
        moving.luggage = Some(luggage.clone());
        for (text, expected) in [
            ("a:old:running", Step::Stop("a".to_owned())),
            ("a:old:exited", Step::RemoveForMove("a".to_owned(), luggage)),
        ] {
            let step = next_step(Some(&moving), &[&container(text)], Notes::default());
            assert_eq!(step, Some(expected));
        }
    }

    #[test]
    fn each_state_of_the_engine_has_one_next_step() {
        let order =
            |wanted| Instance { wanted, incarnation: "new".to_owned(), ..Instance::default() };
        let run = order(Wanted::Run);
        let [mut again, mut done, mut singleton, mut first] = [Wanted::Run; 4].map(order);
        again.options.restart_if_started_at = Some("noon".to_owned());
        done.options.restart_if_started_at = Some("morning".to_owned());
        (singleton.spec.is_singleton, singleton.spec.restart) = (true, Restart::Always);
        first.rollout.predecessor = Some("old".to_owned());
        let mut unproven = first.clone();
        unproven.rollout.check = Some(fleet_types::RolloutCheck::default());
        let mut vacating = order(Wanted::Keep);
        vacating.options.vacates = true;
        let job = |has_begun| Instance {
            run: Some(fleet_types::JobRun { at: 0, has_begun }),
            ..run.clone()
        };
        let mut migration = run.clone();
        migration.spec.is_job = true;
        let removal = r#"Some(Remove { id: "a", with_volumes: false })"#;
        for (instance, containers, expected) in [
            (&unproven, "a:old:running b:new:created:temporary", r#"Some(Start("b"))"#),
            (&unproven, "a:old:running b:new:running:temporary", "Some(Wait)"),
            (&unproven, "a:old:running b:new:exited:temporary", "Some(Wait)"),
            (&unproven, "a:old:exited b:new:running:temporary", removal),
            (&first, "a:old:running b:new:running:temporary", r#"Some(Stop("a"))"#),
            (&unproven, "a:old:running b:bad:running:temporary", r#"Some(Stop("b"))"#),
            (&unproven, "a:old:exited b:bad:running:temporary", removal),
            (&unproven, "a:new:running b:bad:running:temporary", r#"Some(Stop("b"))"#),
            (&unproven, "a:new:exited b:bad:running:temporary", removal),
            (&run, "", "Some(Create { predecessor: None })"),
            (&run, "a:old:running", r#"Some(Create { predecessor: Some("a") })"#),
            (&run, "a:old:running b:new:created:temporary", r#"Some(Stop("a"))"#),
            (
                &run,
                "a:old:exited b:new:created:temporary",
                r#"Some(Remove { id: "a", with_volumes: false })"#,
            ),
            (&run, "b:new:created:temporary", r#"Some(Rename("b"))"#),
            (&run, "b:newer:created:temporary", r#"Some(Rename("b"))"#),
            (&run, "b:new:created", r#"Some(Start("b"))"#),
            (&run, "b:new:running", "None"),
            (&run, "b:new:exited", "None"),
            (&run, "b:new:exited:interrupted", r#"Some(Start("b"))"#),
            (&migration, "b:new:exited:interrupted", "None"),
            (&job(false), "b:new:created", r#"Some(Start("b"))"#),
            (&job(false), "b:new:exited:interrupted", "None"),
            (&job(true), "", "None"),
            (&again, "b:new:running", r#"Some(Stop("b"))"#),
            (&again, "b:new:exited", r#"Some(Start("b"))"#),
            (&done, "b:new:exited", "None"),
            (&singleton, "b:new:exited", r#"Some(Revive("b"))"#),
            (&singleton, "b:new:exited:stopped", "None"),
            (&order(Wanted::Prepare), "b:new:created", "None"),
            (
                &vacating,
                "a:new:exited",
                r#"Some(RemoveForMove("a", Luggage { transfer: 0, volumes: {} }))"#,
            ),
            (&order(Wanted::Keep), "", "None"),
            (
                &order(Wanted::Purge),
                "b:new:exited",
                r#"Some(Remove { id: "b", with_volumes: true })"#,
            ),
        ] {
            let all: Vec<_> = containers.split_whitespace().map(container).collect();
            let notes = Notes { owes_start: false, is_unproven: instance.rollout.check.is_some() };
            let step = next_step(Some(instance), &all.iter().collect::<Vec<_>>(), notes);
            assert_eq!(format!("{step:?}"), expected, "{containers}");
        }
    }
}
