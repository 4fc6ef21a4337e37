//! Starts the parts of backups that need this process: those on a server, and the retirement of a removed host.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use access::{Identity, Problem};
use base::lifecycle::Tasks;
use client::Rejection;
use controller::Admin;
use controller::backups::{Backups, ThisServer};
use host::Boot;
use host::volumes::Gate;
use overlay::{Overlay, Standing};
use server::replica::Replica;
use snapshot::{Peers, SavedSpace};
use tokio::time::sleep;

use super::local::LocalNode;
use super::scheduling::spawn_with_identity;

/// The time between two looks at whether this host was removed.
const PAUSE: Duration = Duration::from_secs(2);
/// How long the start of a container waits for a server. The Engine answers no request meanwhile.
const HOLD_MAX: Duration = Duration::from_secs(15);
const HOLD_PAUSE: Duration = Duration::from_millis(50);

struct Server {
    id: String,
    replica: Replica,
}

impl ThisServer for Server {
    fn id(&self) -> String {
        self.id.clone()
    }

    fn hosts(&self) -> Vec<String> {
        self.replica.admitted_hosts()
    }

    fn archive(&self) -> snapshot::Packer {
        let (status, (backup, index)) = (self.replica.status(), self.replica.full_backup());
        let peers = Peers {
            servers: status.servers,
            term: status.term,
            index: index.0,
            seconds: base::time::wall_seconds(),
        };
        snapshot::pack(backup, SavedSpace::all(&self.replica, || ()), &peers, || ())
    }

    fn lasting_keys_hash(&self) -> u64 {
        self.replica.lasting_keys_hash()
    }

    fn is_shared_path(&self, path: &Path, identities: &BTreeSet<String>) -> bool {
        host::volumes::is_shared_path(path, identities)
    }

    fn secret(&self) -> String {
        access::random_secret().0
    }
}

/// On a server, returns what carries out the commands for backups.
pub(super) fn start(
    local: &LocalNode,
    server: Option<(&Admin, &Replica)>,
    tasks: &Tasks,
) -> Option<Backups> {
    if local.config.docker.register {
        tasks.spawn_until_shutdown(retire_when_removed(
            local.identity.clone(),
            local.id.to_string(),
        ));
    }
    let (admin, replica) = server?;
    let server = Arc::new(Server { id: local.id.to_string(), replica: replica.clone() });
    let backups = Backups {
        admin: admin.clone(),
        engines: admin.engines.clone()?,
        server,
        folder: local.data_dir.join("backups"),
    };
    let leader = backups.clone();
    spawn_with_identity(local, tasks, |shutdown| leader.run(shutdown));
    Some(backups)
}

/// After a boot, the Engine starts containers by itself. On a host whose services may have been restored elsewhere
/// meanwhile, they wait until a server has said whether the host is still a member.
pub(super) fn hold_containers(local: &LocalNode, overlay: Option<&Overlay>, tasks: &Tasks) {
    let boot = super::boot::read(&local.data_dir);
    let gate = Gate::in_folder(&local.data_dir);
    if !host::volumes::Backups::were_made(&local.data_dir) {
        tasks.spawn_until_shutdown(async move { pass_gate(&gate, &boot).await });
        return;
    }

    let identity = local.identity.clone();
    let overlay = overlay.cloned();
    let standing_of = overlay.clone();
    let set_standing =
        move |standing| standing_of.iter().for_each(|overlay| overlay.set_standing(standing));
    let began = base::time::now();
    set_standing(Standing::Asking);
    tasks.spawn_until_shutdown(async move {
        let is_confirmed = || identity.report().is_none_or(|report| report.is_confirmed);
        while !is_confirmed() && !is_removed(&identity) && began.elapsed() < HOLD_MAX {
            sleep(HOLD_PAUSE).await;
        }

        // Without a boot, the containers have run all along, and one more start changes nothing.
        let refuses = gate.is_closed() && !is_confirmed() && !is_removed(&identity);
        if refuses {
            tracing::warn!("containers wait until a server has confirmed this host, because their data may have been restored elsewhere");
            set_standing(Standing::Unconfirmed);
            while !is_confirmed() && !is_removed(&identity) {
                sleep(PAUSE).await;
            }
        }

        if is_removed(&identity) {
            return set_standing(Standing::Removed);
        }
        set_standing(Standing::Member);
        pass_gate(&gate, &boot).await;
        if refuses && let Some(overlay) = overlay {
            super::boot::start_unguarded(&overlay, &boot).await;
        }
    });
}

async fn pass_gate(gate: &Gate, boot: &Boot) {
    if gate.is_closed() {
        super::boot::open_gate(gate, &|container| boot.guards(container)).await;
    }
}

fn is_removed(identity: &Identity) -> bool {
    let mut problems = identity.report().into_iter().flat_map(|report| report.problems);
    problems.any(|problem| matches!(problem, Problem::Rejected(Rejection::Removed)))
}

async fn retire_when_removed(identity: Identity, id: String) {
    loop {
        if is_removed(&identity)
            && docker::engine_runs()
            && Box::pin(host::volumes::Backups::retire(&id)).await.is_ok()
        {
            return;
        }
        sleep(PAUSE).await;
    }
}
