//! Notices what no health check shows: an Engine that doesn't answer, and containers that restart in
//! a loop. Such a container is no service most of the time, so it has no check that could fail.
//!
//! The problems become metadata of the node ([`Agent::set_problems`]), where `status` finds them on
//! every host. A check of the node would take all its services out of DNS.
//!
//! The metadata keys begin with `portolan-problem-`. A container counts as looping after three restarts by the Engine,
//! and until 70 s after the last one.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use agent::Agent;
use base::environment::{Environment, environment};
use base::model::RestartLoop;
use bollard::models::ContainerInspectResponse;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::container::short_id;

/// How many restarts are a loop.
const LOOP_RESTARTS: i64 = 3;
/// How long after its last restart a container counts as looping. The Engine waits for up to a
/// minute between two attempts.
const LOOP_TIME: Duration = Duration::from_secs(70);
/// When a container is forgotten that was not seen. Each one that runs is seen once a minute.
const FORGET_AFTER: Duration = Duration::from_mins(5);
/// How often the problems are passed to the agent.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// The problems of this host's Engine and containers.
#[derive(Debug, Default)]
pub(super) struct Problems(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Why the Engine doesn't answer, if the host has one.
    engine: Option<String>,
    /// Whether an Engine has answered whose program this agent doesn't see, as in a container.
    has_hidden_engine: bool,
    /// The containers that the Engine has restarted, by short id.
    restarted: BTreeMap<String, Restarted>,
    /// When each container was stopped. A description from before the stop may arrive after it.
    stopped: BTreeMap<String, Instant>,
}

#[derive(Debug)]
struct Restarted {
    name: String,
    count: i64,
    seen: Instant,
    /// When it was last seen to restart.
    last: Option<Instant>,
}

impl Problems {
    pub(super) fn engine_answers(&self) {
        let is_hidden = !Environment::has_program("dockerd");
        let mut state = self.0.lock();
        (state.engine, state.has_hidden_engine) = (None, is_hidden);
    }

    /// Notes that the Engine doesn't answer. That is no problem on a host without Docker.
    pub(super) fn engine_fails(&self, why: &str) {
        let is_expected =
            environment().docker_host.is_some() || Environment::has_program("dockerd");
        let mut state = self.0.lock();
        state.engine = (is_expected || state.has_hidden_engine).then(|| why.to_owned());
    }

    /// Notes how often the Engine has restarted a container.
    pub(super) fn observe(&self, found: &ContainerInspectResponse, now: Instant) {
        let id = short_id(found.id.as_deref().unwrap_or_default());
        let count = found.restart_count.unwrap_or_default();
        let mut state = self.0.lock();
        let before = state.restarted.remove(id);
        if count == 0 || state.stopped.contains_key(id) {
            return;
        }
        // The count alone says nothing about the present: it may have grown over months.
        let restarts = found.state.as_ref().is_some_and(|state| state.restarting == Some(true))
            || before.as_ref().is_some_and(|before| before.count < count);
        let last = if restarts { Some(now) } else { before.and_then(|before| before.last) };
        let name = found.name.as_deref().unwrap_or(id).trim_start_matches('/').to_owned();
        state.restarted.insert(id.to_owned(), Restarted { name, count, seen: now, last });
    }

    /// Forgets a container that somebody has stopped or removed.
    pub(super) fn forget(&self, id: &str) {
        let mut state = self.0.lock();
        state.restarted.remove(id);
        state.stopped.insert(id.to_owned(), Instant::now());
    }

    /// Lets the restarts of a stopped container count again.
    pub(super) fn has_started(&self, id: &str) {
        self.0.lock().stopped.remove(id);
    }

    /// Keeps the agent's problems equal to these.
    pub(super) async fn report(&self, agent: &Agent) -> Infallible {
        loop {
            agent.set_problems(self.describe(Instant::now())).await;
            sleep(base::time::until_tick(REPORT_INTERVAL)).await;
        }
    }

    /// A sentence for each kind of problem. It has no count, so that it rarely changes.
    fn describe(&self, now: Instant) -> Vec<(&'static str, String)> {
        let mut state = self.0.lock();
        state.restarted.retain(|_, container| now - container.seen < FORGET_AFTER);
        state.stopped.retain(|_, at| now - *at < LOOP_TIME);
        if let Some(why) = &state.engine {
            let what = format!(
                "the Docker Engine does not answer ({why}). \"systemctl status docker\" there says why"
            );
            return vec![("docker", what)];
        }
        let loops = |container: &&Restarted| {
            container.count >= LOOP_RESTARTS
                && container.last.is_some_and(|last| now - last < LOOP_TIME)
        };
        let looping = state.restarted.values().filter(loops);
        let mut names: Vec<_> = looping.map(|container| container.name.as_str()).collect();
        names.sort_unstable();
        if names.is_empty() {
            return Vec::new();
        }
        vec![("restarts", RestartLoop(&names).to_string())]
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_late_description_of_a_stopped_container_is_no_loop() {
        let problems = Problems::default();
        let found = json!({"Id": "0d1f", "RestartCount": 5, "State": {"Restarting": true}});
        let found = serde_json::from_value(found).unwrap();
        let is_loop = || {
            problems.observe(&found, Instant::now());
            !problems.describe(Instant::now()).is_empty()
        };
        problems.forget("0d1f");
        assert!(!is_loop());
        problems.has_started("0d1f");
        assert!(is_loop());
    }

    #[test]
    fn only_repeated_and_recent_restarts_are_a_loop() {
        // Each step is the second, the count, whether it waits for a restart, and the result.
        for steps in [
            &[(0, 1, false, false), (1, 2, true, false), (2, 3, false, true), (60, 3, false, true)]
                [..],
            &[(0, 3, true, true), (71, 3, false, false)],
            &[(0, 40, false, false), (60, 40, false, false), (90, 41, false, true)],
            &[(0, 9, true, true), (1, 0, false, false)],
        ] {
            let (problems, began) = (Problems::default(), Instant::now());
            for &(second, count, waits, is_loop) in steps {
                let now = began + Duration::from_secs(second);
                let found = json!({"Id": "0d1f", "Name": "/web", "RestartCount": count,
                    "State": {"Restarting": waits}});
                problems.observe(&serde_json::from_value(found).unwrap(), now);
                assert_eq!(!problems.describe(now).is_empty(), is_loop, "{second} of {steps:?}");
            }
        }
    }
}
