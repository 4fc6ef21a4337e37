//! Follows the templates in the addresses for clients: listens at an address when it appears, and
//! stops when it is gone. The endpoints that were opened at the start stay open.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::{Shutdown, Tasks};
use base::limits::LATE_ENDPOINTS_MAX;
use base::telemetry::LastProblem;
use config::Config;
use futures::future::join_all;

use super::endpoints::{self, Endpoint, Servers};
use super::serve::API_STOP_MAX;

/// The time between two evaluations of the templates.
const PERIOD: Duration = Duration::from_secs(1);

struct LateEndpoints {
    config: Arc<Config>,
    servers: Servers,
    at_start: Vec<Endpoint>,
    /// The tasks that serve each endpoint.
    open: BTreeMap<Endpoint, Tasks>,
}

/// Runs until the shutdown signal. Returns at once if the addresses can't change.
pub(super) async fn follow(
    config: Arc<Config>,
    servers: Servers,
    at_start: Vec<Endpoint>,
    mut shutdown: Shutdown,
) {
    let plain = [&config.addresses.http, &config.addresses.dns];
    if !plain.iter().chain(&config.tls.addresses()).any(|list| list.may_change()) {
        return;
    }
    let mut late = LateEndpoints { config, servers, at_start, open: BTreeMap::new() };
    let mut problem = LastProblem::default();
    while tokio::time::timeout(PERIOD, shutdown.wait()).await.is_err() {
        match late.reconcile().await {
            Ok(()) => problem.clear(),
            Err(error) if problem.is_new(&error) => {
                tracing::warn!(error, "cannot listen on a new address; trying again");
            }
            Err(_) => {}
        }
    }
    join_all(late.open.values().map(|tasks| tasks.stop(API_STOP_MAX))).await;
}

impl LateEndpoints {
    /// Opens and closes endpoints. One that can't be opened doesn't hold up the others.
    async fn reconcile(&mut self) -> Result<(), String> {
        // A host with many containers has many interfaces, and listing them takes a while.
        let config = Arc::clone(&self.config);
        let wanted = tokio::task::spawn_blocking(move || endpoints::resolve(&config)).await;
        let mut wanted =
            wanted.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
        let gone: Vec<_> = self.open.extract_if(.., |at, _| !wanted.contains(at)).collect();
        for (endpoint, tasks) in gone {
            tasks.stop(Duration::ZERO).await;
            tracing::info!("stopped serving {endpoint}, because the address is gone");
        }
        wanted.retain(|at| !self.at_start.contains(at) && !self.open.contains_key(at));
        let mut outcome = Ok(());
        for endpoint in wanted {
            outcome = outcome.and(self.add(endpoint));
        }
        outcome
    }

    fn add(&mut self, endpoint: Endpoint) -> Result<(), String> {
        if self.open.len() >= LATE_ENDPOINTS_MAX {
            return Err("the templates select too many addresses; use 0.0.0.0 or ::".to_owned());
        }
        let sockets = endpoint.open(&self.config.addresses.unix_sockets, None);
        let tasks = Tasks::new();
        self.servers.serve(sockets.map_err(|error| error.to_string())?, &tasks);
        tracing::info!("serving {endpoint}, which is a new address of this host");
        self.open.insert(endpoint, tasks);
        Ok(())
    }
}
