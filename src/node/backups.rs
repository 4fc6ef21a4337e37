//! Starts the parts of backups that need this process: those on a server, and the retirement of a removed host.

use std::sync::Arc;
use std::time::Duration;

use access::{Identity, Problem};
use controller::Admin;
use controller::backups::{Backups, ThisServer};
use tokio::time::sleep;

use super::local::LocalNode;
use super::scheduling::spawn_with_identity;
use crate::client::Rejection;
use crate::lifecycle::Tasks;
use crate::replica::Replica;
use crate::snapshot::{self, Peers};

/// The time between two looks at whether this host was removed.
const PAUSE: Duration = Duration::from_secs(2);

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

    fn archive(&self) -> Vec<u8> {
        let (status, (backup, index)) = (self.replica.status(), self.replica.full_backup());
        let peers = Peers {
            servers: status.servers,
            term: status.term,
            index: index.0,
            seconds: crate::time::wall_seconds(),
        };
        snapshot::pack(&backup, &peers, || ())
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

async fn retire_when_removed(identity: Identity, id: String) {
    loop {
        let mut problems = identity.report().into_iter().flat_map(|report| report.problems);
        let is_removed =
            problems.any(|problem| matches!(problem, Problem::Rejected(Rejection::Removed)));
        if is_removed
            && crate::docker::engine_runs()
            && Box::pin(host::volumes::Backups::retire(&id)).await.is_ok()
        {
            return;
        }
        sleep(PAUSE).await;
    }
}
