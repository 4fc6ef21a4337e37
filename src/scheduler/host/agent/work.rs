//! The calls to the engine that are under way, and the pauses after those that have failed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use base::time;
use fleet_types::limits::ERROR_CHARS_MAX;
use fleet_types::reasons::{Call, DataHold, Hold};
use fleet_types::{Assignment, FailedHook, Instance};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::calls::{Permits, Signals, StepCall, StepInput};
use super::rollout_check::RolloutChecker;
use super::steps::{Step, current};
use crate::runtime::{Container, Runtime, RuntimeError};

/// Maximum number of containers that are created or started at the same time.
const CALLS_MAX: usize = 16;
/// Maximum number of a project's starts that are announced or under way. An `up` has to attach to each in a limited time.
const PROJECT_STARTS_MAX: usize = 16;
/// The first and the longest pause after a failure.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// A first failure is often a race with the start of a network or of another container, so a report has
/// the error only after so many.
const FAILURES_TO_REPORT: u32 = 3;
/// A singleton that has run for this long counts as recovered. Source: Docker's restart policies.
const STABLE_AFTER: Duration = Duration::from_secs(10);

/// A container of a project, or with an empty name the project itself.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub project: String,
    pub name: String,
}

impl Key {
    pub(super) fn new(project: &str, name: &str) -> Self {
        Self { project: project.to_owned(), name: name.to_owned() }
    }

    /// All keys of a project.
    fn all_of(project: &str) -> Range<Self> {
        Self::new(project, "")..Self::new(&format!("{project}\0"), "")
    }
}

/// What is remembered of a key between two comparisons.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
struct Memory {
    /// The order that the failures belong to.
    order: u64,
    is_busy: bool,
    /// Whether the call that is under way is a start.
    is_starting: bool,
    /// What that call is, and whether the steps of `pre_start` come first.
    call: Option<Call>,
    runs_pre_start: bool,
    /// Whether it is no part of the order, so that its result doesn't count.
    is_aside: bool,
    /// What the last such call was about.
    tried: String,
    is_seen: bool,
    failures: u32,
    error: Option<RuntimeError>,
    retry_at: Option<Instant>,
    was_fenced: bool,
    /// Whether a stop for lack of a lease is under way. It may run beside another call.
    is_fencing: bool,
    /// The container that the call which is under way stops.
    stopping: Option<String>,
    /// Dropping this ends the wait for `post_start`.
    post_start: Option<oneshot::Sender<()>>,
    /// The container that this order has stopped, until a start is tried.
    stopped: Option<String>,
    /// Why `pre_stop` has failed during this order.
    failed_hook: Option<String>,
    /// Whether that has left the container running.
    is_stop_refused: bool,
    /// Dropping this ends the steps of `pre_start` that are under way.
    pre_start: Option<oneshot::Sender<()>>,
    /// Whether they have passed during this order. A start that fails doesn't repeat them.
    has_passed_pre_start: Arc<AtomicBool>,
    checker: RolloutChecker,
    /// How often a singleton was revived in a row, and when last.
    revived: Option<(u32, Instant)>,
    deleted_volumes: BTreeSet<String>,
    /// The containers of Docker Compose that are left, after the project was taken over.
    foreign: Option<Vec<Container>>,
}

pub(super) enum Done {
    Step(Step),
    StoppedAfterFailedHook {
        id: String,
        why: String,
    },
    /// The stop of a singleton has ended, with or without success.
    Fenced(Result<(), RuntimeError>),
    TookOver(Vec<Container>),
    Deleted(BTreeSet<String>),
}

pub(super) struct Work<R> {
    runtime: Arc<R>,
    memory: BTreeMap<Key, Memory>,
    tasks: JoinSet<(Key, Result<Done, RuntimeError>)>,
    ended: Vec<(Key, Result<Done, RuntimeError>)>,
    calls: Arc<Semaphore>,
    /// The permits of each project that has a step under way.
    starts: BTreeMap<String, Weak<Semaphore>>,
}

/// An error as a report has it.
pub(super) fn text(error: &RuntimeError) -> String {
    error.to_string().chars().take(ERROR_CHARS_MAX).collect()
}

fn pause(failures: u32) -> Duration {
    (PAUSE_MIN * (1 << failures.saturating_sub(1).min(10))).min(PAUSE_MAX)
}

impl<R: Runtime> Work<R> {
    pub(super) fn new(runtime: Arc<R>) -> Self {
        Self {
            runtime,
            memory: BTreeMap::new(),
            tasks: JoinSet::new(),
            ended: Vec::new(),
            calls: Arc::new(Semaphore::new(CALLS_MAX)),
            starts: BTreeMap::new(),
        }
    }

    /// Notes the present order of a key. A new order doesn't wait for the pause of the last one, and doesn't get its errors.
    pub(super) fn note_order(&mut self, key: &Key, order: u64) {
        let memory = self.memory.entry(key.clone()).or_default();
        memory.is_seen = true;
        if std::mem::replace(&mut memory.order, order) != order {
            (memory.failures, memory.error, memory.retry_at) = (0, None, None);
            memory.stopped = None;
            memory.failed_hook = None;
            memory.is_stop_refused = false;
            memory.pre_start = None;
            memory.has_passed_pre_start = Arc::default();
        }
    }

    /// Whether a call for this key may begin.
    pub(super) fn is_free(&self, key: &Key) -> bool {
        self.memory.get(key).is_none_or(|memory| {
            let has_given_up = matches!(memory.error, Some(RuntimeError::PreStart(_)));
            !memory.has_call()
                && !has_given_up
                && memory.retry_at.is_none_or(|at| at <= time::now())
        })
    }

    /// The call or the pause that the order of a key waits for.
    pub(super) fn hold(&self, key: &Key) -> Option<Hold> {
        let memory = self.memory.get(key)?;
        if memory.error == Some(RuntimeError::DataClosed) && !memory.has_call() {
            return Some(Hold::Data(DataHold::Closed));
        }
        if memory.is_fencing {
            return Some(Hold::Call(Call::Stop));
        }
        if !memory.is_busy {
            // The error of a missing image is gone once that is pulled, but its pause goes on.
            return (memory.failures > 0).then_some(Hold::Retry);
        }

        // One task runs the steps of `pre_start` and then the start.
        let is_before_start =
            memory.runs_pre_start && !memory.has_passed_pre_start.load(Ordering::Relaxed);
        if is_before_start { Some(Hold::Call(Call::PreStart)) } else { memory.call.map(Hold::Call) }
    }

    /// Whether a step of the order is under way.
    pub(super) fn is_busy(&self, key: &Key) -> bool {
        self.memory
            .get(key)
            .is_some_and(|memory| memory.is_busy && !memory.is_aside || memory.is_fencing)
    }

    pub(super) fn is_starting(&self, key: &Key) -> bool {
        self.memory.get(key).is_some_and(|memory| memory.is_busy && memory.is_starting)
    }

    pub(super) fn was_fenced(&self, key: &Key) -> bool {
        self.memory.get(key).is_some_and(|memory| memory.was_fenced)
    }

    /// Whether this host has stopped the container for lack of a lease or for a restart. The time of its last start
    /// doesn't always show the latter, because the Engine may have restarted it just before the stop.
    pub(super) fn owes_start(
        &self,
        key: &Key,
        instance: &Instance,
        containers: &[&Container],
    ) -> bool {
        let stopped = self.memory.get(key).and_then(|memory| memory.stopped.as_ref());
        let is_stopped = current(instance, containers)
            .is_some_and(|container| stopped == Some(&container.report.id));
        self.was_fenced(key) || (is_stopped && instance.options.restart_if_started_at.is_some())
    }

    pub(super) fn checker(&mut self, key: &Key) -> &mut RolloutChecker {
        &mut self.memory.entry(key.clone()).or_default().checker
    }

    pub(super) fn is_crashing(&self, key: &Key) -> bool {
        let revived = self.memory.get(key).and_then(|memory| memory.revived);
        revived.is_some_and(|(_, at)| at.elapsed() < STABLE_AFTER)
    }

    pub(super) fn error(&self, key: &Key) -> Option<String> {
        let memory = self.memory.get(key)?;
        let error = memory.error.as_ref()?;
        let is_certain =
            memory.failures >= FAILURES_TO_REPORT || matches!(error, RuntimeError::PreStart(_));
        is_certain.then(|| text(error))
    }

    pub(super) fn failed_hook(&self, key: &Key) -> Option<FailedHook> {
        let memory = self.memory.get(key)?;
        Some(FailedHook { order: memory.order, error: memory.failed_hook.clone()? })
    }

    /// Whether a failed `pre_stop` has ended the order of a key, so that its container runs on.
    pub(super) fn is_stop_refused(&self, key: &Key) -> bool {
        self.memory.get(key).is_some_and(|memory| memory.is_stop_refused)
    }

    /// Why a container can't start, if that is its own fault.
    pub(super) fn refusal(&self, key: &Key) -> Option<String> {
        let memory = self.memory.get(key)?;
        match memory.error.as_ref()? {
            error @ (RuntimeError::Hook(_) | RuntimeError::PreStart(_)) => Some(text(error)),
            RuntimeError::Failed(_) => self.error(key),
            RuntimeError::Unreachable(_)
            | RuntimeError::NoImage(_)
            | RuntimeError::NoFiles(_)
            | RuntimeError::DataClosed
            | RuntimeError::PreStop(_)
            | RuntimeError::NotStopped(_) => None,
        }
    }

    /// Whether a call has just failed for lack of the image.
    pub(super) fn take_missing_image(&mut self, key: &Key) -> bool {
        let error = self.memory.get_mut(key).map(|memory| &mut memory.error);
        error
            .and_then(|last| last.take_if(|error| matches!(error, RuntimeError::NoImage(_))))
            .is_some()
    }

    /// Notes that an order has no step left. Returns why it has failed nevertheless.
    pub(super) fn finish(&mut self, key: &Key) -> Option<String> {
        let memory = self.memory.get_mut(key)?;
        memory.failures = 0;
        memory.error.take_if(|error| !matches!(error, RuntimeError::Hook(_)));
        memory.error.as_ref().map(text)
    }

    pub(super) fn has_taken_over(&self, project: &str) -> bool {
        self.memory.get(&Key::new(project, "")).is_some_and(|memory| memory.foreign.is_some())
    }

    /// Those of the `asked` volumes that are deleted.
    pub(super) fn deleted_volumes(
        &mut self,
        key: &Key,
        asked: &BTreeSet<String>,
    ) -> BTreeSet<String> {
        let deleted = &mut self.memory.entry(key.clone()).or_default().deleted_volumes;
        deleted.retain(|name| asked.contains(name));
        deleted.clone()
    }

    /// The containers of Docker Compose that an instance is to replace.
    pub(super) fn foreign(&mut self, project: &str, assignment: &Assignment) -> Vec<Container> {
        let Some(memory) = self.memory.get_mut(&Key::new(project, "")) else { return Vec::new() };
        if !assignment.takes_over {
            memory.foreign = None;
        }

        let foreign = memory.foreign.iter().flatten();
        foreign.filter(|container| is_replaced(container, assignment)).cloned().collect()
    }

    /// Whether any call for a project is under way.
    pub(super) fn has_calls(&self, project: &str) -> bool {
        self.memory.range(Key::all_of(project)).any(|(_, memory)| memory.has_call())
    }

    /// When the next pause in a project ends, or a revived singleton counts as recovered.
    pub(super) fn next_retry(&self, project: &str, after: Instant) -> Option<Instant> {
        let all =
            self.memory.range(Key::all_of(project)).flat_map(|(_, memory)| memory.deadlines());
        all.flatten().filter(|at| *at > after).min()
    }

    /// Forgets the keys of a project that [`Self::note_order`] was not called for since the last call.
    pub(super) fn forget_unseen(&mut self, project: &str) {
        let unseen = self.memory.extract_if(Key::all_of(project), |_, memory| {
            !std::mem::take(&mut memory.is_seen) && !memory.has_call()
        });
        unseen.for_each(drop);
    }

    /// Stops a singleton, and remembers to start it when the host has a lease again. This doesn't wait for a call that is
    /// under way, because a hook or a long `--timeout` may outlast the time after which the leader starts a replacement.
    pub(super) fn fence(&mut self, container: &Container) {
        let key = Key::new(&container.project, &container.instance);
        let what =
            if container.is_singleton { "a singleton" } else { "an only replica without a port" };
        self.interrupt(
            key,
            container,
            &format!("{what}, because no server renews this host's lease"),
        );
    }

    /// Stops a container at once, and remembers to start it when nothing holds it back.
    pub(super) fn interrupt(&mut self, key: Key, container: &Container, what: &str) {
        let memory = self.memory.entry(key.clone()).or_default();
        if memory.is_fencing {
            return;
        }

        tracing::warn!(key.name, "stopping {what}");
        (memory.was_fenced, memory.is_fencing) = (true, true);
        let id = container.report.id.clone();
        let has_begun = memory.is_busy && memory.stopping.as_ref() == Some(&id);
        let runtime = Arc::clone(&self.runtime);
        self.tasks.spawn(async move {
            (key, Ok(Done::Fenced(runtime.stop_in_time(&id, has_begun).await)))
        });
    }

    /// Stops waiting for the `post_start` of an earlier order, which would hold up the end of its container.
    pub(super) fn leave_post_start(&mut self, key: &Key) {
        if let Some(memory) = self.memory.get_mut(key)
            && memory.pre_start.is_none()
        {
            memory.post_start = None;
        }
    }

    /// Begins a step that no order needs yet, unless the last such step had the same `subject`.
    pub(super) fn try_once(&mut self, key: Key, subject: &str, step: Step, input: StepInput) {
        let memory = self.memory.entry(key.clone()).or_default();
        if !memory.has_call() && memory.tried != subject {
            (memory.is_aside, memory.tried) = (true, subject.to_owned());
            self.start(key, step, input);
        }
    }

    /// The permits that a step needs. `None` if it begins at once.
    fn permits(&mut self, project: &str, step: &Step, input: &StepInput) -> Option<Permits> {
        // A singleton must not wait, because its lease may end meanwhile. `post_start` would keep its permit too long.
        let (instance, template) = input.with.as_ref()?;
        let has_hook = matches!(step, Step::Start(_)) && !template.post_start.is_empty();
        if instance.spec.is_singleton || has_hook {
            return None;
        }

        self.starts.retain(|_, starts| starts.strong_count() > 0);
        let known = self.starts.get(project).and_then(Weak::upgrade);
        let starts = known.unwrap_or_else(|| Arc::new(Semaphore::new(PROJECT_STARTS_MAX)));
        self.starts.insert(project.to_owned(), Arc::downgrade(&starts));
        Some(Permits { calls: Arc::clone(&self.calls), starts })
    }

    /// Begins a step.
    pub(super) fn start(&mut self, key: Key, step: Step, input: StepInput) {
        let permits = self.permits(&key.project, &step, &input);
        let (sender, superseded) = oneshot::channel();
        let (post_start, is_left) = oneshot::channel();
        let memory = self.memory.entry(key.clone()).or_default();
        memory.is_starting = matches!(step, Step::Start(_));
        memory.call = step.call(input.with.as_ref().map(|(_, template)| &**template));
        memory.runs_pre_start = input.runs_pre_start && memory.is_starting;
        memory.pre_start = Some(sender);
        memory.post_start = Some(post_start);
        memory.stopping = if let Step::Stop(id) = &step { Some(id.clone()) } else { None };
        let has_passed_pre_start = Arc::clone(&memory.has_passed_pre_start);

        let signals = Signals { has_passed_pre_start, superseded, is_left };
        let call =
            StepCall { runtime: Arc::clone(&self.runtime), key: key.clone(), input, permits };
        self.spawn(key, call.run(step, signals));
    }

    pub(super) fn take_over(&mut self, key: Key) {
        let (runtime, project) = (Arc::clone(&self.runtime), key.project.clone());
        self.spawn(key, async move { runtime.take_over(&project).await.map(Done::TookOver) });
    }

    pub(super) fn delete_volumes(&mut self, key: Key, names: BTreeSet<String>) {
        let runtime = Arc::clone(&self.runtime);
        self.spawn(key, async move {
            runtime.delete_volumes(&names).await.map(|()| Done::Deleted(names))
        });
    }

    fn spawn(
        &mut self,
        key: Key,
        call: impl Future<Output = Result<Done, RuntimeError>> + Send + 'static,
    ) {
        self.memory.entry(key.clone()).or_default().is_busy = true;
        self.tasks.spawn(async move { (key, call.await) });
    }

    /// Returns when a call has ended. Cancel safe.
    pub(super) async fn finished(&mut self) {
        match self.tasks.join_next().await {
            Some(joined) => self.keep(joined),
            None => std::future::pending().await,
        }
    }

    fn keep(&mut self, joined: Result<(Key, Result<Done, RuntimeError>), tokio::task::JoinError>) {
        match joined {
            Ok(ended) => self.ended.push(ended),
            // The key would stay busy for ever, so the agent has to start again.
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Err(_) => {}
        }
    }

    /// Takes in the results of all calls that have ended.
    pub(super) fn collect(&mut self) {
        while let Some(joined) = self.tasks.try_join_next() {
            self.keep(joined);
        }
        for (key, result) in std::mem::take(&mut self.ended) {
            if let Ok(Done::Step(Step::Remove { id, .. })) = &result
                && let Some(of_project) = self.memory.get_mut(&Key::new(&key.project, ""))
                && let Some(foreign) = &mut of_project.foreign
            {
                foreign.retain(|container| container.report.id != *id);
            }
            self.memory.entry(key.clone()).or_default().take_in(&key, result);
        }
    }
}

impl Memory {
    fn has_call(&self) -> bool {
        self.is_busy || self.is_fencing
    }

    /// When the pause after a failure ends, and when a revived singleton counts as recovered.
    fn deadlines(&self) -> [Option<Instant>; 2] {
        [self.retry_at, self.revived.map(|(_, at)| at + STABLE_AFTER)]
    }

    fn take_in(&mut self, key: &Key, result: Result<Done, RuntimeError>) {
        if let Ok(Done::Fenced(stopped)) = result {
            return self.take_in_fence(key, stopped);
        }

        self.is_busy = false;
        if std::mem::take(&mut self.is_aside) {
            return;
        }
        if self.is_starting {
            self.stopped = None;
        }
        match result {
            // Another order has come meanwhile, and gets an attempt of its own.
            Err(RuntimeError::PreStart(_) | RuntimeError::NotStopped(_))
                if self.pre_start.is_none() => {}
            Err(error @ RuntimeError::NotStopped(_)) => {
                self.failed_hook = Some(text(&error));
                self.is_stop_refused = true;
            }
            // The pause doesn't grow, because it would add to the downtime when the data opens.
            Err(error @ RuntimeError::DataClosed) => {
                self.error = Some(error);
                self.retry_at = Some(time::now() + pause(FAILURES_TO_REPORT));
                return;
            }
            Err(error) => return self.note_failure(key, error),
            Ok(Done::Step(Step::Start(_))) => self.was_fenced = false,
            Ok(Done::Step(Step::Revive(_))) => {
                let recent =
                    self.revived.filter(|(count, at)| at.elapsed() < STABLE_AFTER + pause(*count));
                let count = recent.map_or(1, |(count, _)| count + 1);
                (self.revived, self.retry_at) =
                    (Some((count, time::now())), Some(time::now() + pause(count)));
            }
            Ok(Done::Step(Step::Stop(id))) => self.stopped = Some(id),
            Ok(Done::StoppedAfterFailedHook { id, why }) => {
                self.stopped = Some(id);
                self.failed_hook = Some(why);
            }
            Ok(Done::Step(_) | Done::Fenced(_)) => {}
            Ok(Done::TookOver(containers)) => self.foreign = Some(containers),
            Ok(Done::Deleted(names)) => self.deleted_volumes = names,
        }
        (self.failures, self.error) = (0, None);
    }

    fn take_in_fence(&mut self, key: &Key, stopped: Result<(), RuntimeError>) {
        // A start that has ended meanwhile has cleared the mark.
        (self.is_fencing, self.was_fenced) = (false, true);
        match stopped {
            Ok(()) => {}
            Err(error @ RuntimeError::PreStop(_)) => self.failed_hook = Some(text(&error)),
            Err(error) => self.note_failure(key, error),
        }
    }

    fn note_failure(&mut self, key: &Key, error: RuntimeError) {
        self.failures = self.failures.saturating_add(1);
        let cause = fleet_types::redact::cause(&error.to_string());
        if matches!(error, RuntimeError::Hook(_) | RuntimeError::PreStart(_)) {
            // A hook is not repeated, so this is its only failure.
            tracing::warn!(key.project, key.name, error = cause, "a hook has failed");
        } else if self.failures == FAILURES_TO_REPORT {
            tracing::warn!(
                key.project,
                key.name,
                error = cause,
                "the Docker Engine keeps refusing"
            );
        }
        (self.error, self.retry_at) = (Some(error), Some(time::now() + pause(self.failures)));
    }
}

/// Whether an active instance takes the place of a container of Docker Compose.
fn is_replaced(container: &Container, assignment: &Assignment) -> bool {
    let instance = assignment.instances.get(&container.instance);
    instance.is_some_and(|instance| instance.wanted.is_active())
}

#[cfg(test)]
mod tests {
    use fleet_types::Phase;
    use tokio::time::sleep;

    use super::*;
    use crate::simulated::{Engine, Program};

    const HOOK_TIME: Duration = Duration::from_mins(10);
    const MOMENT: Duration = Duration::from_secs(1);

    /// Returns the work for a singleton whose `post_start` has begun in order 1.
    async fn starting() -> (Work<Engine>, Key) {
        let engine = Engine::new("h1", Duration::ZERO).with_hooks(HOOK_TIME);
        let mut template = Program::default().definition().template;
        template.post_start.push(serde_json::Map::new());
        engine.pull(&template, None).await.unwrap();
        let mut instance = Instance::default();
        instance.spec.is_singleton = true;
        let with = Some((instance, Arc::new(template)));

        let mut work = Work::new(Arc::new(engine));
        let key = Key::new("shop", "db");
        work.note_order(&key, 1);
        let input = StepInput { with: with.clone(), ..StepInput::default() };
        work.start(key.clone(), Step::Create { predecessor: None }, input);
        let id = after(&mut work, MOMENT).await.report.id;
        work.start(key.clone(), Step::Start(id), StepInput { with, ..StepInput::default() });
        (work, key)
    }

    async fn after(work: &mut Work<Engine>, time: Duration) -> Container {
        sleep(time).await;
        work.collect();
        work.runtime.containers().await.unwrap()["shop"][0].clone()
    }

    #[tokio::test(start_paused = true)]
    async fn a_singleton_is_fenced_during_its_post_start() {
        let (mut work, _) = starting().await;
        let container = after(&mut work, MOMENT).await;
        work.fence(&container);
        assert_eq!(after(&mut work, MOMENT).await.report.phase, Phase::Exited);
    }

    #[tokio::test(start_paused = true)]
    async fn a_singleton_is_fenced_during_its_pre_stop() {
        let (mut work, key) = starting().await;
        let id = after(&mut work, HOOK_TIME + MOMENT).await.report.id;
        work.start(key, Step::Stop(id), StepInput { timeout: Some(0), ..StepInput::default() });
        let container = after(&mut work, HOOK_TIME / 2).await;
        assert_eq!(container.report.phase, Phase::Running);

        work.fence(&container);
        assert_eq!(after(&mut work, MOMENT).await.report.phase, Phase::Exited);
    }

    #[tokio::test(start_paused = true)]
    async fn an_urgent_stop_does_not_wait_for_pre_stop() {
        let (mut work, key) = starting().await;
        let id = after(&mut work, HOOK_TIME + MOMENT).await.report.id;
        work.start(key, Step::Stop(id), StepInput { is_urgent: true, ..StepInput::default() });
        assert_eq!(after(&mut work, MOMENT).await.report.phase, Phase::Exited);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_later_order_ends_the_wait_for_post_start() {
        let (mut work, key) = starting().await;
        for (order, expected) in [(1, false), (2, true)] {
            work.note_order(&key, order);
            assert!(!work.is_free(&key));
            work.leave_post_start(&key);
            after(&mut work, MOMENT).await;
            assert_eq!(work.is_free(&key), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_and_the_next_attempt_each_have_their_own_reason() {
        let (mut work, key) = starting().await;
        let memory = work.memory.get_mut(&key).unwrap();
        memory.error = Some(RuntimeError::DataClosed);
        assert_eq!(work.hold(&key), Some(Hold::Call(Call::PostStart)));

        let memory = work.memory.get_mut(&key).unwrap();
        memory.take_in(&key, Err(RuntimeError::DataClosed));
        assert_eq!(work.hold(&key), Some(Hold::Data(DataHold::Closed)));

        let memory = work.memory.get_mut(&key).unwrap();
        memory.take_in(&key, Err(RuntimeError::NoImage("pruned".to_owned())));
        assert!(work.take_missing_image(&key));
        assert_eq!(work.hold(&key), Some(Hold::Retry));
    }

    /// Creates the containers of a project, and begins their starts.
    async fn start_replicas(work: &mut Work<Engine>, project: &str, count: usize) {
        let template = Program::default().definition().template;
        work.runtime.pull(&template, None).await.unwrap();
        let with = Some((Instance::default(), Arc::new(template)));
        for number in 0..count {
            let key = Key::new(project, &format!("{project}-{number}"));
            let input = StepInput { with: with.clone(), ..StepInput::default() };
            work.start(key, Step::Create { predecessor: None }, input);
        }
        sleep(MOMENT).await;
        work.collect();

        let mut all = work.runtime.containers().await.unwrap();
        for container in all.remove(project).unwrap_or_default().iter() {
            let input = StepInput { with: with.clone(), ..StepInput::default() };
            let step = Step::Start(container.report.id.clone());
            work.start(Key::new(project, &container.instance), step, input);
        }
        sleep(MOMENT).await;
    }

    async fn running(work: &Work<Engine>, project: &str) -> usize {
        let all = work.runtime.containers().await.unwrap();
        let containers = all.get(project).into_iter().flat_map(|containers| containers.iter());
        containers.filter(|container| container.report.phase == Phase::Running).count()
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_up_delays_only_the_starts_of_its_own_project() {
        let wait = Duration::from_secs(10);
        let engine = Engine::new("h1", Duration::ZERO).with_silent_reader("shop", wait);
        let mut work = Work::new(Arc::new(engine));
        start_replicas(&mut work, "shop", 2 * CALLS_MAX).await;
        start_replicas(&mut work, "blog", 1).await;
        assert_eq!(running(&work, "blog").await, 1);
        assert_eq!(running(&work, "shop").await, 0);

        sleep(wait).await;
        assert_eq!(
            running(&work, "shop").await,
            PROJECT_STARTS_MAX,
            "the others are announced later"
        );
    }
}
