//! The simulated environment of this process, and the functions through which production code uses
//! this environment.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::OnceLock;

use super::disk::{Disk, DiskFile};
use super::net::Net;
use super::witness::Witness;
use crate::options::NodeId;
use crate::peer::Halves;

static WORLD: OnceLock<World> = OnceLock::new();

/// The simulated environment of all nodes in this process.
#[derive(Debug)]
pub struct World {
    /// The disks of the nodes.
    pub disk: Disk,
    /// The network between the nodes.
    pub net: Net,
    /// Checks what the nodes vote and apply.
    pub witness: Witness,
}

/// Starts the simulation in this process. The simulation lasts until the process ends.
///
/// # Panics
///
/// If the simulation was started already.
pub fn begin(seed: u64) -> &'static World {
    let world = World { disk: Disk::new(seed), net: Net::new(seed), witness: Witness::default() };
    assert!(WORLD.set(world).is_ok(), "a process has one simulated environment");
    support::tasks::simulate();
    world_of(WORLD.get())
}

fn world_of(world: Option<&'static World>) -> &'static World {
    world.expect("this process is simulated")
}

/// Whether this process is a simulation.
pub fn is_on() -> bool {
    WORLD.get().is_some()
}

/// The simulated environment, if this process is a simulation.
pub fn world() -> Option<&'static World> {
    WORLD.get()
}

/// The simulated file for `file`; `None` if this process is not a simulation.
pub(crate) fn disk_file(file: &File, path: &Path) -> io::Result<Option<DiskFile>> {
    let Some(world) = WORLD.get() else { return Ok(None) };
    Ok(Some(world.disk.file(file.try_clone()?, path)?))
}

/// Waits as long as a group of writes in `dir` takes on the simulated disk.
pub(crate) async fn disk_time(dir: &Path) {
    if let Some(time) = WORLD.get().and_then(|world| world.disk.time(dir)) {
        tokio::time::sleep(time).await;
    }
}

/// Waits while the simulated disk of `dir` hangs. What is queued for it is lost in a crash meanwhile.
pub(crate) async fn disk_stall(dir: &Path) {
    while WORLD.get().is_some_and(|world| world.disk.hangs(dir)) {
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
}

/// Opens a connection in the simulated network.
pub(crate) async fn dial(from: NodeId, address: &str) -> io::Result<Halves> {
    world_of(WORLD.get()).net.dial(from, address).await
}
