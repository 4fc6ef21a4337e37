//! Spawns tasks and threads, signals shutdown to them, and waits for them at the end.
//!
//! A [`Tasks`] is a set of tasks with one shutdown signal. Each Raft node has such a set, and so has
//! each part of the application that is stopped on its own.
//!
//! A simulation runs everything on one thread, so it uses a task in place of each thread.

use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
#[cfg(feature = "sim")]
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use futures::FutureExt as _;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Whether this process is a simulation.
#[cfg(feature = "sim")]
static IS_SIMULATED: AtomicBool = AtomicBool::new(false);

/// From this call on, tasks replace all threads of this module.
#[cfg(feature = "sim")]
pub fn simulate() {
    IS_SIMULATED.store(true, Ordering::Relaxed);
}

/// A set of tasks that are stopped together. Cheap to clone; all clones share one set.
#[derive(Clone)]
pub struct Tasks {
    inner: Arc<Inner>,
}

struct Inner {
    /// Where all tasks of the set run, even those that are spawned from another runtime.
    runtime: Handle,
    tasks: Mutex<JoinSet<()>>,
    threads: Mutex<Vec<JoinHandle<()>>>,
    /// The tasks that replace threads in a simulation.
    #[cfg(feature = "sim")]
    workers: Mutex<JoinSet<()>>,
    shutdown: watch::Sender<bool>,
    /// Whether a task of the set has panicked.
    panicked: watch::Sender<bool>,
}

/// The shutdown signal of a [`Tasks`]. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Shutdown(watch::Receiver<bool>);

impl Default for Tasks {
    fn default() -> Self {
        Self::new()
    }
}

impl Tasks {
    /// Makes an empty set, whose tasks will run on the current runtime.
    ///
    /// # Panics
    ///
    /// If it is called outside of a tokio runtime.
    pub fn new() -> Tasks {
        Tasks {
            inner: Arc::new(Inner {
                runtime: Handle::current(),
                tasks: Mutex::new(JoinSet::new()),
                threads: Mutex::new(Vec::new()),
                #[cfg(feature = "sim")]
                workers: Mutex::new(JoinSet::new()),
                shutdown: watch::Sender::new(false),
                panicked: watch::Sender::new(false),
            }),
        }
    }

    /// Runs `work` until it ends by itself. `work` should wait for [`Tasks::shutdown`] and then
    /// end.
    ///
    /// A panic ends only this task. The panic is logged, and [`Tasks::failed`] returns.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = self.inner.tasks.lock();
        while tasks.try_join_next().is_some() {} // remove finished tasks to keep the set small
        let panicked = self.inner.panicked.clone();
        // `AssertUnwindSafe` is correct: everything that `work` owns is dropped after a panic, so
        // no other task sees it half-changed. `map` is used because an async block around `work`
        // would double the memory of the task.
        let work = AssertUnwindSafe(work).catch_unwind().map(move |ended| {
            if ended.is_err() {
                tracing::error!("a task panicked; the error stream says where");
                panicked.send_replace(true);
            }
        });
        tasks.spawn_on(work, &self.inner.runtime);
    }

    /// Runs `work` until it ends, or drops it when the shutdown signal comes. `work` can be dropped
    /// at any `await`, so it must not leave anything half-done on disk at an `await`.
    pub fn spawn_until_shutdown(&self, work: impl Future<Output = ()> + Send + 'static) {
        let mut shutdown = self.shutdown();
        self.spawn(async move {
            tokio::select! {
                () = work => {}
                () = shutdown.wait() => {}
            }
        });
    }

    /// Runs `work` on a thread of its own. `work` may wait only for its queue, and must end by
    /// itself when the queue closes.
    ///
    /// # Errors
    ///
    /// The system has no thread left.
    pub fn spawn_thread(
        &self,
        name: &str,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> io::Result<()> {
        #[cfg(feature = "sim")]
        if IS_SIMULATED.load(Ordering::Relaxed) {
            self.inner.workers.lock().spawn_on(work, &self.inner.runtime);
            return Ok(());
        }
        let runtime = self.inner.runtime.clone();
        let handle = std::thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || runtime.block_on(work))
            .map_err(|e| io::Error::new(e.kind(), format!("thread {name}: {e}")))?;
        self.inner.threads.lock().push(handle);
        Ok(())
    }

    /// The shutdown signal, for a task to wait on.
    pub fn shutdown(&self) -> Shutdown {
        Shutdown(self.inner.shutdown.subscribe())
    }

    /// Waits until a task of this set has panicked. Cancel safe.
    pub async fn failed(&self) {
        let mut panicked = self.inner.panicked.subscribe();
        drop(panicked.wait_for(|panicked| *panicked).await); // the sender lives as long as `self`
    }

    /// Sends the shutdown signal, waits up to `patience` for the tasks to end, then drops the tasks
    /// that are still running. Returns the number of dropped tasks.
    pub async fn stop(&self, patience: Duration) -> usize {
        let mut tasks = self.signal_shutdown();
        let all = async { while tasks.join_next().await.is_some() {} };
        if tokio::time::timeout(patience, all).await.is_ok() { 0 } else { tasks.len() }
    }

    /// Sends the shutdown signal and waits for the tasks without a time limit. This is only for
    /// sets whose tasks were all spawned by [`Tasks::spawn_until_shutdown`].
    pub async fn stop_tasks(&self) {
        let mut tasks = self.signal_shutdown();
        while tasks.join_next().await.is_some() {}
    }

    /// Sends the shutdown signal; returns the tasks that are running.
    fn signal_shutdown(&self) -> JoinSet<()> {
        self.inner.shutdown.send_replace(true);
        std::mem::take(&mut *self.inner.tasks.lock())
    }

    /// Waits for the threads. The caller must have closed their queues.
    pub async fn join_threads(&self) {
        #[cfg(feature = "sim")]
        {
            let mut workers = std::mem::take(&mut *self.inner.workers.lock());
            while workers.join_next().await.is_some() {}
        }
        let threads = std::mem::take(&mut *self.inner.threads.lock());
        let joined = blocking(move || {
            for thread in threads {
                if thread.join().is_err() {
                    tracing::error!(
                        "a thread of the replica panicked; the error stream says where"
                    );
                }
            }
        });
        if let Err(error) = joined.await {
            tracing::error!(%error, "could not wait for the threads of the replica to end");
        }
    }
}

impl Shutdown {
    /// Waits until the shutdown signal was sent. Cancel safe.
    pub async fn wait(&mut self) {
        // An error means that the whole set is gone, which is a shutdown too.
        drop(self.0.wait_for(|shutdown| *shutdown).await);
    }

    /// Whether the shutdown signal was sent already.
    pub fn is_set(&self) -> bool {
        *self.0.borrow()
    }
}

/// Runs `work` on a separate thread, where waiting for a disk delays no task. If the future is
/// dropped, `work` still runs to its end.
///
/// # Errors
///
/// `work` panicked.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    #[cfg(feature = "sim")]
    if IS_SIMULATED.load(Ordering::Relaxed) {
        return Ok(work());
    }
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_is_reported_and_other_tasks_go_on() {
        let tasks = Tasks::new();
        tasks.spawn(async { panic!("on purpose") });
        tasks.failed().await;
        let mut shutdown = tasks.shutdown();
        tasks.spawn(async move { shutdown.wait().await });
        assert_eq!(tasks.stop(Duration::from_secs(5)).await, 0);
    }

    #[tokio::test]
    async fn shutdown_drops_work_that_does_not_watch_it() {
        let tasks = Tasks::new();
        tasks.spawn_until_shutdown(std::future::pending());
        assert_eq!(tasks.stop(Duration::from_secs(5)).await, 0);
        let tasks = Tasks::new();
        tasks.spawn(std::future::pending());
        assert_eq!(tasks.stop(Duration::ZERO).await, 1, "it is dropped only after the wait");
    }
}
