//! The simulated clients. Each performs one operation after another until it is stopped.

use std::time::Duration;

use portolan_jepsen::history::{Action, Answer, Condition, Level, Op, Outcome, Write};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::execute;
use crate::plan::{Plan, Workload};
use crate::shared::{ServerHandle, SharedState};

/// The number of shared keys. It is small so that clients conflict.
const KEYS: u64 = 5;
const LOCKS: u64 = 2;
/// The maximum time between two operations.
const THINK_TIME_MAX: Duration = Duration::from_millis(80);
/// The delay after an operation that did not succeed.
const BACKOFF: Duration = Duration::from_millis(200);

/// One client.
pub(crate) struct Client {
    shared: SharedState,
    plan: Plan,
    rng: StdRng,
    number: u32,
    /// The session that this client renews. `held` is its lock and fencing token.
    session: Option<String>,
    held: Option<(String, u64)>,
    /// The last revision seen for each key. Conditional writes and watches use it.
    seen: Vec<u64>,
}

impl Client {
    pub(crate) fn new(shared: SharedState, plan: &Plan, client_index: u32) -> Self {
        let rng = StdRng::seed_from_u64(plan.seed ^ (u64::from(client_index) + 1) << 32);
        let seen = vec![0; usize::try_from(KEYS).expect("few")];
        let number = shared.next_client_id();
        Self { shared, plan: plan.clone(), rng, number, session: None, held: None, seen }
    }

    /// Performs operations until the clients are stopped.
    pub(crate) async fn run(mut self) {
        while !self.shared.clients_stopped() {
            let pause = THINK_TIME_MAX.mul_f64(self.rng.random_range(0.0..1.0));
            tokio::time::sleep(pause).await;
            let action = self.next();
            let outcome = self.invoke(action.clone()).await;
            self.update_state(&action, &outcome);
            if !matches!(outcome, Outcome::Ok(_)) {
                tokio::time::sleep(BACKOFF).await;
            }
        }
    }

    /// Sends an action to a random running server and records the outcome.
    async fn invoke(&mut self, action: Action) -> Outcome {
        let running_servers = self.shared.running_servers();
        if running_servers.is_empty() {
            return Outcome::Failed { reason: "no server runs".to_owned() };
        }
        let (node, handle) =
            running_servers[self.rng.random_range(0..running_servers.len())].clone();
        invoke(&self.shared, (node, handle), &mut self.number, action).await
    }

    fn next(&mut self) -> Action {
        let workload = self.plan.workloads[self.rng.random_range(0..self.plan.workloads.len())];
        match workload {
            Workload::Keys => self.keys(),
            Workload::Locks => self.locks(),
            Workload::Watches => {
                let key = self.rng.random_range(0..KEYS);
                let after = self.seen[usize::try_from(key).expect("few")];
                Action::Watch { key: name(key), after }
            }
            Workload::Lists => {
                let key = format!("list/{}", self.rng.random_range(0..2_u64));
                match self.rng.random_range(0..2) {
                    0 => Action::Append { key, element: self.shared.next_value() },
                    _ => Action::List { key, level: Level::Default },
                }
            }
        }
    }

    fn keys(&mut self) -> Action {
        let number = self.rng.random_range(0..KEYS);
        let (key, value) = (name(number), Some(self.shared.next_value()));
        let seen = self.seen[usize::try_from(number).expect("few")];
        let write = |value, condition| Action::Write(Write { key: key.clone(), value, condition });
        match self.rng.random_range(0..10) {
            0..3 => write(value, Condition::Always),
            3 => write(value, Condition::Absent),
            4 if seen > 0 => write(value, Condition::Unchanged(seen)),
            5 => write(None, Condition::Always),
            6 => Action::Scan { prefix: "key/".to_owned(), level: Level::Default },
            7 => Action::Read { key, level: Level::Stale },
            _ => Action::Read { key, level: Level::Default },
        }
    }

    fn locks(&mut self) -> Action {
        let Some(session) = self.session.clone() else {
            let ttl = u64::try_from(self.plan.session_ttl.as_millis()).expect("seconds");
            return Action::CreateSession { ttl };
        };
        let roll = self.rng.random_range(0..10);
        match self.held.clone() {
            Some((key, token)) if roll < 6 => Action::Use { key, token },
            Some((key, _)) if roll == 6 => Action::Release { key, session },
            None if roll < 5 => {
                let key = format!("lock/{}", self.rng.random_range(0..LOCKS));
                Action::Acquire { key, session }
            }
            _ if roll == 7 => Action::SessionInfo { session },
            _ if roll == 8 && self.rng.random_range(0..5) == 0 => {
                Action::DestroySession { session }
            }
            _ => Action::Renew { session },
        }
    }

    fn update_state(&mut self, action: &Action, outcome: &Outcome) {
        let Outcome::Ok(answer) = outcome else {
            // After an unknown outcome the session may hold the lock, so abandon the session.
            if let (Action::Acquire { .. } | Action::Release { .. }, Outcome::Unknown { .. }) =
                (action, outcome)
            {
                (self.session, self.held) = (None, None);
            }
            return;
        };
        match (action, answer) {
            (
                Action::Read { key, .. } | Action::Watch { key, .. },
                Answer::Value { revision, .. },
            ) => {
                self.record_revision(key, *revision);
            }
            (Action::Write(write), Answer::Written { revision: Some(revision) }) => {
                self.record_revision(&write.key, *revision);
            }
            (Action::CreateSession { .. }, Answer::SessionCreated { session }) => {
                self.session = Some(session.clone());
            }
            (Action::Renew { .. } | Action::SessionInfo { .. }, Answer::Alive { alive: false })
            | (Action::DestroySession { .. }, _) => (self.session, self.held) = (None, None),
            (Action::Acquire { key, .. }, Answer::Acquired { token: Some(token) }) => {
                self.held = Some((key.clone(), *token));
            }
            (Action::Release { .. }, _)
            | (Action::Use { .. }, Answer::Used { accepted: false }) => {
                self.held = None;
            }
            _ => {}
        }
    }

    fn record_revision(&mut self, key: &str, revision: u64) {
        let number = key.strip_prefix("key/").and_then(|number| number.parse::<usize>().ok());
        if let Some(seen) = number.and_then(|number| self.seen.get_mut(number)) {
            *seen = revision;
        }
    }
}

/// Sends an action to one server and records the operation. After an unknown outcome the client
/// gets a new id, because the operation may still take effect.
pub(crate) async fn invoke(
    shared: &SharedState,
    (node, (replica, mut incarnation)): (u64, ServerHandle),
    client: &mut u32,
    action: Action,
) -> Outcome {
    let invoked = shared.now();
    let ended = || Outcome::Unknown { reason: "the server has ended".to_owned() };
    let outcome = if let Action::Use { key, token } = &action {
        Outcome::Ok(Answer::Used { accepted: shared.use_resource(key, *token) })
    } else {
        tokio::select! {
            biased;
            _ = incarnation.changed() => execute::fail_unanswered_read(&action, ended()),
            outcome = execute::execute(&replica, &action) => outcome,
        }
    };
    let (completed, node) = (shared.now(), u32::try_from(node - 1).expect("few servers"));
    let op = Op { client: *client, node, invoked, completed, action, outcome: outcome.clone() };
    shared.record(op);
    if matches!(outcome, Outcome::Unknown { .. }) {
        *client = shared.next_client_id();
    }
    outcome
}

/// Returns the name of a shared key.
pub(crate) fn name(key: u64) -> String {
    format!("key/{key}")
}
