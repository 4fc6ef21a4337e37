//! The streams from the scheduler's leader to the volumes of hosts. They share the faults of the host's link.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Tasks;
use engines::tunnel::Socket;
use host::simulated::Keeper;
use parking_lot::Mutex;
use tokio::io::{DuplexStream, copy_bidirectional, duplex};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::link::{Boxed, Link};

/// The size of a stream's buffer, in bytes.
const BUFFER_BYTES: usize = 4096;
/// Maximum number of streams that wait for one agent.
const BACKLOG_MAX: usize = 64;

/// The way to each host's agent. The channel to an agent that has ended is closed. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct Tunnels(Arc<Mutex<BTreeMap<String, mpsc::Sender<DuplexStream>>>>);

impl Tunnels {
    /// Passes the streams for a host to its keeper, until the `tasks` of its agent end.
    pub(super) fn listen(&self, link: &Link, keeper: Keeper, tasks: &Tasks) {
        let (sender, mut streams) = mpsc::channel(BACKLOG_MAX);
        self.0.lock().insert(link.name.clone(), sender);
        let link = link.clone();
        tasks.spawn_until_shutdown(async move {
            let mut requests = JoinSet::new();
            while let Some(from_leader) = streams.recv().await {
                let (to_keeper, at_keeper) = duplex(BUFFER_BYTES);
                requests.spawn(relay(link.clone(), from_leader, to_keeper));
                requests.spawn(keeper.clone().serve(at_keeper));
            }
        });
    }
}

/// Carries one stream, and breaks it when the host is cut off. A delayed request still arrives if its
/// sender has given up meanwhile.
async fn relay(link: Link, mut from_leader: DuplexStream, mut to_keeper: DuplexStream) {
    let delay = link.state.lock().stream_delay.take();
    let carry = async {
        sleep(delay.unwrap_or_default()).await;
        drop(copy_bidirectional(&mut from_leader, &mut to_keeper).await);
    };
    let cut = async {
        while !link.is_cut() {
            sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::select! {
        biased;
        () = cut => {}
        () = carry => {}
    }
}

impl engines::Engines for Tunnels {
    fn connect<'a>(
        &'a self,
        _: &'a str,
    ) -> Boxed<'a, Result<bollard::Docker, bollard::errors::Error>> {
        let error = io::Error::other("a simulated Engine has no HTTP API");
        Box::pin(std::future::ready(Err(error.into())))
    }

    fn volumes<'a>(&'a self, host: &'a str) -> Boxed<'a, io::Result<Box<dyn Socket>>> {
        Box::pin(async move {
            let (near, far) = duplex(BUFFER_BYTES);
            match self.0.lock().get(host).map(|agent| agent.try_send(far)) {
                Some(Ok(())) => Ok(Box::new(near) as Box<dyn Socket>),
                _ => Err(io::Error::other(format!("the agent of {host} doesn't answer"))),
            }
        })
    }
}
