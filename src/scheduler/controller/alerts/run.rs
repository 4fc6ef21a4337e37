//! Starts the two parts of alerts on a server.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Shutdown;
use base::model::Member;
use futures::future::BoxFuture;
use tokio::sync::watch;

use super::records::{Webhooks, webhooks};
use super::{lead, outage};
use crate::admin::Admin;

/// The time between two looks at the fleet.
pub(super) const TICK: Duration = Duration::from_secs(1);

/// The webhooks as the store had them last; `None` until this server has read them.
pub(super) type Known = watch::Receiver<Option<Webhooks>>;

/// Raises and sends alerts. Each server runs one.
pub struct Alerter {
    /// The store, and this server's name.
    pub admin: Admin,
    /// Returns the members as gossip knows them, and none if this server was removed from the cluster.
    pub members: Box<dyn Fn() -> Vec<Arc<Member>> + Send + Sync>,
    /// Returns the names of the hosts that have an identity.
    pub hosts: Box<dyn Fn() -> Vec<String> + Send + Sync>,
    /// The server's data folder.
    pub folder: PathBuf,
}

impl Alerter {
    /// Runs until the shutdown.
    pub fn run(self, shutdown: Shutdown) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let (sender, known) = watch::channel(None);
            let follow = async {
                let mut watcher = webhooks(&self.admin.client).watch();
                loop {
                    watcher.next().await;
                    let all = watcher.records().iter();
                    sender.send_replace(Some(
                        all.map(|(name, stored)| (name.clone(), stored.value.clone())).collect(),
                    ));
                }
            };
            let lead = Box::pin(lead::run(&self, known.clone(), shutdown.clone()));
            let outage = Box::pin(outage::run(&self, known, shutdown));
            tokio::select! {
                () = follow => {}
                _ = futures::future::join(lead, outage) => {}
            }
        })
    }
}
