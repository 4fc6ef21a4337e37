//! Runs costly work (patterns, filters, large answers, archives) on separate threads, so that small
//! requests never wait for it.
//!
//! [`run`] runs a closure that owns its data. A handler that works on borrowed data awaits
//! [`costly`] instead: from then on [`drive`] polls its future on such a thread. So the same
//! handler can make small and large answers.
//!
//! Fewer of these threads run at once than there are cores, and each client address gets only some
//! of them (see [`http_server::quota`]). Long work calls [`check`] or [`pause`] between two records:
//!
//! - Both end the work if its client has hung up. They unwind the stack, because a filter or an
//!   encoder that returned early could leave half an answer where identical requests expect a whole
//!   answer.
//! - [`pause`] also lets other costly work run after a while, so that a large answer does not wait
//!   for a whole archive. Don't call [`pause`] where other requests wait for the result, such as
//!   inside a `OnceLock`: these requests could hold the permit that this work needs to continue.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use base::time;
use http_server::quota::{Quota, Reserved};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::call::Outcome;
use crate::error::Failure;
use crate::routes::HandlerFuture;

thread_local! {
    /// Whether the future that was polled last on this thread awaits [`costly`].
    static AWAITS_COSTLY: Cell<bool> = const { Cell::new(false) };
    /// The costly work that this thread does, if any.
    static CURRENT: RefCell<Option<Work>> = const { RefCell::new(None) };
}

/// How long costly work runs before other costly work may run.
const TURN: Duration = Duration::from_millis(20);

/// Costly work that is running or waits for its turn.
struct Work {
    /// Whether the client has hung up.
    hung_up: Arc<AtomicBool>,
    quota: Arc<Quota>,
    /// The permit to run. `None` while other work runs instead.
    turn: Option<Reserved>,
    turn_began: Instant,
}

/// The payload of the panic that ends the work of a client that has hung up.
struct HungUp;

/// Runs `work` on a thread for costly work. If the current thread is such a thread, `work` runs
/// there.
pub(crate) async fn run<T: Send + 'static>(
    quota: &Arc<Quota>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    if is_offloaded() {
        return Ok(work());
    }
    let thread = quota.thread().await;
    let turn = Some(quota.turn().await);
    let waiting = WaitsForWork(Arc::default());
    let (hung_up, quota) = (Arc::clone(&waiting.0), Arc::clone(quota));
    let current = Work { hung_up, quota, turn, turn_began: time::now() };
    let done = tokio::task::spawn_blocking(move || {
        let _thread = thread;
        let _current = CurrentWork::begin(current);
        check();
        work()
    });
    let done = done.await;
    done.map_err(|error| match error.try_into_panic() {
        Ok(panic) => resume_unwind(panic),
        Err(_stopping) => Failure::internal("this agent is stopping"),
    })
}

/// Moves the handler that awaits this to a thread for costly work. The rest of the handler runs on
/// such a thread.
pub(crate) async fn costly() {
    let mut moved = is_offloaded();
    poll_fn(|context| {
        if std::mem::replace(&mut moved, true) {
            return Poll::Ready(());
        }
        AWAITS_COSTLY.set(true);
        context.waker().wake_by_ref(); // without `drive`, the future just continues
        Poll::Pending
    })
    .await;
}

/// Ends the current work by unwinding if it is costly and its client has hung up.
pub(crate) fn check() {
    let hung_up = |work: &Work| work.hung_up.load(Ordering::Relaxed);
    if CURRENT.with_borrow(|work| work.as_ref().is_some_and(hung_up)) {
        resume_unwind(Box::new(HungUp));
    }
}

/// Like [`check`], but also lets other costly work run if this work has run for a while.
pub(crate) fn pause() {
    check();
    CURRENT.with_borrow_mut(|work| {
        let Some(work) = work.as_mut().filter(|work| work.turn_began.elapsed() >= TURN) else {
            return;
        };
        work.turn = None;
        work.turn = Some(Handle::current().block_on(work.quota.turn()));
        work.turn_began = time::now();
    });
}

/// Runs a handler on the current thread. When the handler awaits [`costly`], the rest of it runs on
/// threads for costly work.
pub(crate) async fn drive(mut handler: HandlerFuture, quota: &Arc<Quota>) -> Outcome {
    let outcome = poll_fn(|context| {
        AWAITS_COSTLY.set(false);
        match handler.as_mut().poll(context) {
            Poll::Ready(outcome) => Poll::Ready(Some(outcome)),
            Poll::Pending if AWAITS_COSTLY.get() => Poll::Ready(None),
            Poll::Pending => Poll::Pending,
        }
    });
    match outcome.await {
        Some(outcome) => outcome,
        // Boxed, so that the future of a small request does not get larger.
        None => Box::pin(drive_offloaded(handler, quota)).await,
    }
}

/// Polls a handler on threads for costly work. The handler occupies a thread only while it is
/// polled, not while it waits.
async fn drive_offloaded(mut handler: HandlerFuture, quota: &Arc<Quota>) -> Outcome {
    let woken = Arc::new(Woken::default());
    loop {
        let waker = Waker::from(Arc::clone(&woken));
        let poll = move || {
            let polled = handler.as_mut().poll(&mut Context::from_waker(&waker));
            (handler, polled)
        };
        match run(quota, poll).await? {
            (_, Poll::Ready(outcome)) => return outcome,
            (pending, Poll::Pending) => handler = pending,
        }
        woken.0.notified().await;
    }
}

/// Notifies [`drive_offloaded`] that the handler can continue.
#[derive(Default)]
struct Woken(Notify);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// Whether the current thread is a thread for costly work.
fn is_offloaded() -> bool {
    CURRENT.with_borrow(Option::is_some)
}

/// The request that waits for the work holds this value. When the client hangs up, the request is
/// dropped together with this value, which signals the work to end.
struct WaitsForWork(Arc<AtomicBool>);

impl Drop for WaitsForWork {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Marks the current thread as one that does costly work, until this value is dropped.
struct CurrentWork;

impl CurrentWork {
    fn begin(work: Work) -> Self {
        CURRENT.set(Some(work));
        Self
    }
}

impl Drop for CurrentWork {
    fn drop(&mut self) {
        CURRENT.set(None);
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::panic::AssertUnwindSafe;
    use std::sync::mpsc;

    use futures::FutureExt as _;
    use http_server::quota::{Amounts, Resource, Share};

    use super::*;
    use crate::call::Output;

    fn quota(address: u8, all: &Arc<Share>) -> Arc<Quota> {
        let address = Ipv4Addr::new(127, 0, 0, address).into();
        Arc::new(Quota::new(address, threads(1), Arc::clone(all)))
    }

    fn one_thread() -> Arc<Share> {
        Arc::new(Share::new(&threads(1)))
    }

    /// This many threads, of which one may run at a time.
    fn threads(count: usize) -> Amounts {
        Amounts::of_all().with(Resource::Threads, count).with(Resource::Turns, 1)
    }

    #[tokio::test]
    async fn a_costly_handler_moves_to_another_thread() {
        let quota = quota(1, &one_thread());
        let own = std::thread::current().id();
        let handler = async move {
            tokio::task::yield_now().await;
            assert_eq!(std::thread::current().id(), own);
            costly().await;
            assert_ne!(std::thread::current().id(), own);
            tokio::time::sleep(Duration::from_millis(1)).await;
            assert_ne!(std::thread::current().id(), own, "also after a wait");
            Ok(Output::empty())
        };
        assert!(drive(Box::pin(handler), &quota).await.is_ok());
    }

    #[tokio::test]
    async fn work_ends_when_its_client_hangs_up() {
        let quota = quota(1, &one_thread());
        let (begun, begins) = mpsc::channel();
        let handler = async move {
            costly().await;
            begun.send(()).unwrap();
            loop {
                check();
                std::thread::yield_now();
            }
        };
        tokio::select! {
            _ = drive(Box::pin(handler), &quota) => panic!("the work has no end"),
            begun = tokio::task::spawn_blocking(move || begins.recv()) => begun.unwrap().unwrap(),
        }
        // The work has ended, so the only thread is free.
        assert_eq!(run(&quota, || 7).await, Ok(7));
    }

    #[tokio::test]
    async fn one_address_does_not_keep_another_from_its_turn() {
        let all = one_thread();
        let (busy, other) = (quota(1, &all), quota(2, &all));
        let (release, wait) = mpsc::channel::<()>();
        let order = Arc::new(parking_lot::Mutex::new(Vec::new()));
        let note = |name: &'static str| {
            let order = Arc::clone(&order);
            move || order.lock().push(name)
        };
        let first = run(&busy, move || wait.recv().unwrap());
        let (second, third) = (run(&busy, note("busy")), run(&busy, note("busy")));
        let another = run(&other, note("other"));
        let release = async { release.send(()).unwrap() };
        let (first, second, third, another, ()) =
            tokio::join!(first, second, third, another, release);
        assert!([first, second, third, another].iter().all(Result::is_ok));
        assert_eq!(*order.lock(), ["other", "busy", "busy"]);
    }

    #[tokio::test]
    async fn long_work_lets_other_work_run() {
        let all = Arc::new(Share::new(&threads(2)));
        let (one, other) = (quota(1, &all), quota(2, &all));
        let (done, is_done) = mpsc::channel();
        let long = run(&one, move || {
            while is_done.try_recv().is_err() {
                pause();
            }
        });
        let short = run(&other, move || done.send(()).unwrap());
        let (long, short) = tokio::join!(long, short);
        assert!(long.is_ok() && short.is_ok());
    }

    #[tokio::test]
    async fn a_panic_reaches_the_request() {
        let quota = quota(1, &one_thread());
        let work = run(&quota, || panic!("on purpose"));
        assert!(AssertUnwindSafe(work).catch_unwind().await.is_err());
    }
}
