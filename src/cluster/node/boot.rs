//! Starts the containers that the driver of the networks has refused, and has it refuse them during a [`Boot`].

use std::path::{Path, PathBuf};
use std::time::Duration;

use base::lifecycle::Tasks;
use bollard::models::ContainerInspectResponse;
use host::Boot;
use host::volumes::Gate;
use overlay::Overlay;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::local::LocalNode;
use super::tunnels::FILES;

/// The time between two looks at whether the Engine still runs. No worker fails over in so short a time.
const ENGINE_PAUSE: Duration = Duration::from_secs(5);
/// The same while it is gone.
const RETURN_PAUSE: Duration = Duration::from_millis(500);

pub(super) fn read(data_dir: &Path) -> Boot {
    Boot::read(&data_dir.join(FILES))
}

/// Call it before the driver answers.
pub(super) fn start_containers(local: &LocalNode, overlay: &Overlay, tasks: &Tasks) {
    let boot = read(&local.data_dir);
    let is_booting = boot.is_under_way();
    overlay.set_booting(is_booting);

    let (data_dir, overlay) = (local.data_dir.clone(), overlay.clone());
    tasks.spawn_until_shutdown(async move {
        if is_booting {
            await_engine(&overlay).await;
        }
        Boot::pass();
        tokio::join!(start_unguarded(&overlay, &boot), follow_engine(&overlay, data_dir),);
    });
}

pub(super) async fn start_unguarded(overlay: &Overlay, boot: &Boot) {
    Box::pin(docker::restart_refused(overlay, &|container| boot.guards(container))).await;
}

/// Lets the containers outside of networks start, once the Engine has answered.
pub(super) async fn open_gate(
    gate: &Gate,
    is_left: &(dyn Fn(&ContainerInspectResponse) -> bool + Sync),
) {
    let mut has_run = false;
    loop {
        // systemd starts a stopped Engine as soon as somebody connects to its socket. But not every Engine shows that it runs.
        let runs = docker::engine_runs();
        has_run |= runs;
        if (runs || !has_run) && Box::pin(gate.open(is_left)).await.is_ok() {
            return;
        }
        sleep(RETURN_PAUSE).await;
    }
}

async fn await_engine(overlay: &Overlay) {
    Box::pin(docker::await_engine(overlay)).await;
    overlay.set_booting(false);
}

/// An Engine that starts again has the same data, but its workers may run elsewhere if the host was also cut off.
async fn follow_engine(overlay: &Overlay, data_dir: PathBuf) {
    let mut has_run = false;
    loop {
        sleep(ENGINE_PAUSE).await;
        // A disk that stalls must not hold up other tasks.
        let folder = data_dir.clone();
        let Ok(boot) = spawn_blocking(move || read(&folder).only_workers()).await else { continue };
        if !boot.has_workers() {
            continue;
        }

        if docker::engine_runs() {
            has_run = true;
        } else if has_run {
            let gate = Gate::in_folder(&data_dir);
            let was_open = !gate.is_closed();
            gate.close();
            overlay.set_booting(true);
            while !docker::engine_runs() {
                sleep(RETURN_PAUSE).await;
            }
            await_engine(overlay).await;
            if was_open {
                open_gate(&gate, &|container| boot.guards(container)).await;
            }
            tokio::select! {
                () = start_unguarded(overlay, &boot) => {}
                () = until_engine_stops() => {}
            }
        }
    }
}

async fn until_engine_stops() {
    while docker::engine_runs() {
        sleep(ENGINE_PAUSE).await;
    }
}
