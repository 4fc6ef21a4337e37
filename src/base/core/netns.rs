//! Does work in other network namespaces, such as those of containers.
//!
//! A socket belongs to the network namespace of the thread that creates it, and any other thread
//! may use it then. So one thread enters the namespaces and creates sockets there ([`Namespace`]),
//! and the rest of the program never leaves the host's network. Work that can't hand over its sockets,
//! such as that of an HTTP client, gets a thread of its own ([`run_inside`]).

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::MetadataExt as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};

use tokio::runtime::Builder;
use tokio::sync::oneshot;

/// The network namespace of this program.
const OWN_NAMESPACE: &str = "/proc/self/ns/net";

type Job = Box<dyn FnOnce() + Send>;

/// The thread that enters namespaces. It ends when all copies of this value are dropped.
#[derive(Clone, Debug)]
pub struct Visitor {
    /// Each caller waits for its job, so there are about as many jobs as callers.
    jobs: mpsc::Sender<Job>,
}

impl Visitor {
    /// Starts the thread.
    ///
    /// # Errors
    ///
    /// If this system has no network namespaces, or no space for another thread.
    pub fn start() -> io::Result<Self> {
        let home = File::open(OWN_NAMESPACE)?;
        let (jobs, received) = mpsc::channel::<Job>();
        std::thread::Builder::new().name("namespaces".to_owned()).spawn(move || {
            for job in received {
                if catch_unwind(AssertUnwindSafe(job)).is_err() {
                    tracing::error!("work in a container's network namespace panicked");
                }
                // A namespace exists as long as a thread is in it.
                if let Err(error) = enter(&home) {
                    tracing::error!(%error, "cannot return to the host's network namespace");
                    return;
                }
            }
        })?;
        Ok(Self { jobs })
    }
}

#[cfg(target_os = "linux")]
fn enter(namespace: &File) -> io::Result<()> {
    use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

    Ok(move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?)
}

#[cfg(not(target_os = "linux"))]
fn enter(_namespace: &File) -> io::Result<()> {
    Err(io::Error::other("only Linux has network namespaces"))
}

fn ended<E>(_error: E) -> io::Error {
    io::Error::other("the thread for network namespaces has ended")
}

/// The network namespace of a container. It exists at least as long as this value.
#[derive(Clone, Debug)]
pub struct Namespace {
    file: Arc<File>,
    visitor: Visitor,
}

impl Namespace {
    /// Opens the network namespace that is mounted at `path`.
    ///
    /// # Errors
    ///
    /// If the file can't be opened.
    pub fn open(path: &Path, visitor: Visitor) -> io::Result<Self> {
        Ok(Self { file: Arc::new(File::open(path)?), visitor })
    }

    /// Whether both values stand for the same namespace.
    pub fn is(&self, other: &Self) -> bool {
        let identity = |it: &Self| it.file.metadata().map(|found| found.ino()).ok();
        identity(self) == identity(other)
    }

    /// Runs `work` on a thread in this namespace. `work` must be short, because all containers
    /// share this thread.
    ///
    /// # Errors
    ///
    /// That of `work`, or that this program may not enter the namespace.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let (file, (sender, result)) = (Arc::clone(&self.file), oneshot::channel());
        let job = move || drop(sender.send(enter(&file).and_then(|()| work())));
        self.visitor.jobs.send(Box::new(job)).map_err(ended)?;
        result.await.map_err(ended)?
    }
}

impl AsFd for Namespace {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

/// Runs `work` in the network namespace of a container, which is mounted at `path`. All sockets that
/// `work` creates belong to that namespace.
///
/// This starts a thread with a runtime of its own, because a runtime polls its tasks on any of its
/// threads. The thread ends with `work`, or soon after the caller has dropped this future.
///
/// # Errors
///
/// If no container has a namespace there, or this program may not enter it.
pub async fn run_inside<T: Send + 'static>(
    path: PathBuf,
    work: impl Future<Output = T> + Send + 'static,
) -> io::Result<T> {
    let (mut sender, result) = oneshot::channel();
    let thread = move || {
        let entered = enter_container(&path);
        let runtime =
            match entered.and_then(|()| Builder::new_current_thread().enable_all().build()) {
                Ok(runtime) => runtime,
                Err(error) => return drop(sender.send(Err(error))),
            };
        runtime.block_on(async {
            tokio::select! {
                output = work => drop(sender.send(Ok(output))),
                () = sender.closed() => {}
            }
        });
        // Dropping the runtime would wait for a lookup of a host name that has no answer yet.
        runtime.shutdown_background();
    };
    std::thread::Builder::new().name("in-container".to_owned()).spawn(thread)?;
    result.await.map_err(ended)?
}

fn enter_container(path: &Path) -> io::Result<()> {
    match Found::at(path)? {
        Found::Container => enter(&File::open(path)?),
        Found::Host | Found::Nothing => {
            Err(io::Error::new(io::ErrorKind::NotFound, "the container has ended"))
        }
    }
}

/// What is at a path where a container engine keeps network namespaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// The network namespace of a container.
    Container,
    /// The host's own network namespace, which containers can share.
    Host,
    /// No network namespace: either none is mounted yet, or the container has ended.
    Nothing,
}

impl Found {
    /// Looks at `path`.
    ///
    /// # Errors
    ///
    /// If the path can't be examined.
    pub fn at(path: &Path) -> io::Result<Self> {
        let own = fs::metadata(OWN_NAMESPACE)?;
        // All namespaces are files of the same file system, and of no other one.
        Ok(match fs::metadata(path) {
            Ok(found) if found.dev() != own.dev() => Self::Nothing,
            Ok(found) if found.ino() == own.ino() => Self::Host,
            Ok(_) => Self::Container,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Self::Nothing,
            Err(error) => return Err(error),
        })
    }
}
