//! The open loop: requests are due at fixed times, whether or not earlier ones have completed.
//!
//! A closed loop sends nothing while a server stalls, so it records one slow response where a
//! thousand users would have waited (coordinated omission). Here a latency is measured from the
//! moment at which the request was due, and every due request is counted.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe::Receiver;
use tokio::time::Instant;

use crate::figures::float;
use crate::load::{CountBy, Counters, Window};
use crate::worker::Worker;

/// A request that has waited longer than this for a free connection is not sent, and counts as an
/// error.
const LATE_MAX: Duration = Duration::from_secs(10);
/// A request is on time if a worker takes it within this delay. Timers and the other workers of the
/// thread cause some delay.
const ON_TIME: Duration = Duration::from_millis(1);

/// Size of the buffer for reading a timer. It is larger than the timer's eight bytes, so that Tokio
/// sees a short read and doesn't read again.
const TIMER_READ_BYTES: usize = 16;

/// The times at which requests are due. Each idle worker takes the next one.
#[derive(Debug)]
pub(crate) struct Schedule {
    start: Instant,
    end: Instant,
    /// Requests a second.
    rate: f64,
    next: AtomicU64,
}

impl Schedule {
    /// Schedules `rate` requests a second, evenly from `start` to `end`.
    pub(crate) fn new(start: Instant, end: Instant, rate: f64) -> Self {
        Self { start, end, rate, next: AtomicU64::new(0) }
    }

    /// Takes the next request and returns when it is due, or `None` after the end.
    fn take_next(&self) -> Option<Instant> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let due = self.start + Duration::from_secs_f64(float(number) / self.rate);
        (due < self.end).then_some(due)
    }
}

/// Sends requests from the schedule until it ends, each at its time or as soon as possible.
pub(crate) async fn open_loop(
    mut worker: Worker,
    schedule: Arc<Schedule>,
    mut timer: Timer,
    window: Window,
) -> Counters {
    let mut counters = Counters::default();
    while let Some(due) = schedule.take_next() {
        let was_free = Instant::now() <= due + ON_TIME;
        if let Err(error) = timer.until(due).await {
            counters.error(format!("timer: {error}"));
        }
        counters.late += u64::from(!was_free && window.contains(due));
        if due.elapsed() > LATE_MAX {
            counters.error("not started within 10 s".to_owned());
            continue;
        }
        let outcome = worker.send().await;
        counters.count(outcome, due, window, CountBy::DueTime).await;
    }
    counters
}

/// Wakes a worker when its request is due.
#[derive(Debug)]
pub(crate) enum Timer {
    /// A `timerfd`. Tokio's timers round up to the next millisecond, which is more than the latency
    /// of a fast server.
    Kernel(Receiver),
    /// Tokio's clock, which a test can pause.
    #[cfg(test)]
    Tokio,
}

impl Timer {
    /// Creates a `timerfd`.
    pub(crate) fn new() -> std::io::Result<Self> {
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        let timer = timerfd_create(TimerfdClockId::Monotonic, flags)?;
        // A `timerfd` reads like a pipe that delivers eight bytes when the timer expires.
        Ok(Self::Kernel(Receiver::from_owned_fd_unchecked(timer)?))
    }

    /// Waits until `moment`. Returns at once if that has passed.
    async fn until(&mut self, moment: Instant) -> std::io::Result<()> {
        let timer = match self {
            Self::Kernel(timer) => timer,
            #[cfg(test)]
            Self::Tokio => {
                tokio::time::sleep_until(moment).await;
                return Ok(());
            }
        };
        let left = moment.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Ok(());
        }
        let once = Itimerspec {
            it_interval: Timespec { tv_sec: 0, tv_nsec: 0 },
            it_value: Timespec::try_from(left).map_err(std::io::Error::other)?,
        };
        timerfd_settime(&*timer, TimerfdTimerFlags::empty(), &once)?;
        timer.read(&mut [0; TIMER_READ_BYTES]).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn requests_are_due_evenly_and_given_once() {
        let start = Instant::now();
        let schedule = Schedule::new(start, start + SECOND, 4.0);
        let due: Vec<_> = std::iter::from_fn(|| schedule.take_next()).collect();
        let wanted = [0, 250, 500, 750].map(|millis| start + Duration::from_millis(millis));
        assert_eq!(due, wanted);
        assert_eq!(schedule.take_next(), None);
    }

    /// Runs workers whose requests each take `latency`, and measures from 1 s to 2 s.
    async fn run(workers: usize, rate: f64, latency: Duration) -> Counters {
        let start = Instant::now();
        let window = Window::new(start + SECOND, SECOND);
        let schedule = Arc::new(Schedule::new(start, start + 2 * SECOND, rate));
        let mut tasks = tokio::task::JoinSet::new();
        for _ in 0..workers {
            let schedule = Arc::clone(&schedule);
            tasks.spawn(open_loop(Worker::slow(latency), schedule, Timer::Tokio, window));
        }
        let mut sum = Counters::default();
        while let Some(counters) = tasks.join_next().await {
            sum.merge(counters.unwrap());
        }
        sum
    }

    fn millis(counters: &Counters, per_mille: u32) -> u128 {
        counters.latencies.quantile(per_mille).as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn latency_has_no_queueing_with_enough_workers() {
        let counters = run(4, 100.0, Duration::from_millis(20)).await;
        assert_eq!(counters.latencies.total(), 100);
        // The histogram has a precision of 1 %.
        assert!(millis(&counters, 10) >= 19 && millis(&counters, 1000) <= 21);
        assert_eq!(counters.late, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_for_a_connection_counts_as_latency() {
        // One worker completes 50 a second while 100 are due, so the last of 200 waits for two
        // seconds.
        let counters = run(1, 100.0, Duration::from_millis(20)).await;
        assert_eq!(
            counters.latencies.total(),
            100,
            "all that were due in the window, however late"
        );
        assert_eq!(counters.late, 100);
        let slowest = millis(&counters, 1000);
        assert!((1_980..=2_040).contains(&slowest), "{slowest} ms");
        let rate = counters.answered;
        assert!((49..=51).contains(&rate), "{rate} answers came within the window");
    }

    #[tokio::test(start_paused = true)]
    async fn request_that_starts_too_late_is_an_error() {
        let counters = run(1, 10.0, Duration::from_secs(4)).await;
        // Requests start at 0, 4 and 8 s. At 12 s, all that were due before 2 s are more than 10 s
        // late.
        assert_eq!(counters.errors["not started within 10 s"], 17);
    }

    #[tokio::test]
    async fn kernel_timer_never_fires_early() {
        let mut timer = Timer::new().unwrap();
        for _ in 0..3 {
            let moment = Instant::now() + Duration::from_millis(3);
            timer.until(moment).await.unwrap();
            assert!(Instant::now() >= moment);
        }
        timer.until(Instant::now()).await.unwrap();
    }
}
