//! Keeps the filter of the tunnel (`kernel::filter`) equal to the networks and the hosts of the cluster.
//!
//! The filter admits the hosts that have a record in the store. This host has its routes from the same
//! records, so a new host is admitted at the moment at which it can get answers.
//!
//! The filter exists from the cluster's first network on. If another program removes the table, the agent restores it
//! within a second.

use std::time::Duration;

use base::lifecycle::{Shutdown, Tasks};
use base::telemetry::LastProblem;
use base::time::until_tick;
use tokio::time::timeout;

use super::check::Problem;
use super::host::Overlay;
use super::kernel::Admitted;
use super::traffic::IPV6_MTU_MIN;

/// How often the filter is compared with the kernel. The reload of a firewall can remove it.
const COMPARE_INTERVAL: Duration = Duration::from_millis(500);

/// Describes a host whose tunnel accepts packets from every sender.
pub(super) fn problem(host: &str, why: &str) -> Problem {
    Problem {
        problem: format!("{host} can't filter UDP port 4789: {why}."),
        cure: format!(
            "Until this is fixed, strangers can send packets into the networks. The kernel of \
             {host} needs the modules nf_tables and nft_fib_inet; the agent's log has details."
        ),
    }
}

impl Overlay {
    /// Starts the task that keeps the filter. Each tunnel that is created afterwards has the filter first.
    pub(super) fn start_filter(&self, tasks: &Tasks) {
        self.admit();
        tasks.spawn(self.clone().keep_filter(tasks.shutdown()));
    }

    /// Passes the networks and the hosts on to the filter.
    pub(super) fn admit(&self) {
        // The lock keeps an older state from following a newer one.
        let state = self.inner.state.lock();
        let networks = state.all_networks().map(|network| network.number).collect();
        let hosts = self.inner.hosts.borrow();
        let mtu = hosts.iter().flatten().map(|(_, host)| host.mtu).min().unwrap_or(IPV6_MTU_MIN);
        let hosts = hosts.as_ref().map(|all| all.values().map(|host| host.address).collect());
        self.inner.kernel.admit(Admitted {
            mtu: state.traffic.mtu(mtu),
            stage: state.traffic,
            networks,
            hosts,
            detours: state.detours.clone(),
            is_relay: self.inner.position.is_server,
        });
    }

    async fn keep_filter(self, mut shutdown: Shutdown) {
        let mut last_problem = LastProblem::default();
        loop {
            let changed = self.inner.changed.notified();
            self.admit();
            let until_changed = async {
                tokio::pin!(changed);
                let mut is_kept = self.compare_filter(&mut last_problem).await;
                while timeout(until_tick(COMPARE_INTERVAL), &mut changed).await.is_err() {
                    is_kept = (is_kept && self.inner.kernel.is_filter_untouched())
                        || self.compare_filter(&mut last_problem).await;
                }
            };
            // Dropping a comparison is safe: the kernel gets all of a table or nothing.
            tokio::select! {
                () = until_changed => {}
                () = shutdown.wait() => return,
            }
        }
    }

    /// Returns whether the kernel has the filter afterwards.
    async fn compare_filter(&self, last_problem: &mut LastProblem) -> bool {
        let Err(error) = self.inner.kernel.keep_filter().await else {
            last_problem.clear();
            return true;
        };
        if last_problem.is_new(&error.kind().to_string()) {
            tracing::error!(
                %error,
                "cannot filter UDP port 4789 with nftables; whoever reaches this port can send \
                 packets into the networks of containers"
            );
        }
        false
    }
}
