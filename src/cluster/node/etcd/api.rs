//! Connects etcd's API with the replica and with listeners.

use std::sync::Arc;

use base::lifecycle::Tasks;
use base::telemetry::Metrics;
use etcd_api::{Backends, Cluster, Connection, Etcd, Serves, Settings};
use futures::FutureExt as _;
use http_server::{GrpcListener, Security};
use server::replica::Replica;

/// Starts etcd's API on a replica.
pub fn start_api(
    replica: &Replica,
    cluster: Arc<dyn Cluster>,
    settings: Settings,
    metrics: Metrics,
    tasks: &Tasks,
) -> Arc<Etcd> {
    server::LOG_SYNCS.observe(etcd_api::record_log_sync);
    server::store::DATABASE_WRITES.observe(etcd_api::record_state_write);
    // The agent's other metrics name services and hosts, and may need a token.
    let is_of_process = |line: &&str| {
        line.split(' ')
            .take(3)
            .any(|word| word.starts_with("process_") || word.starts_with("portolan_data_damage"))
    };
    let backends = Backends {
        v3: Arc::new(replica.space::<etcd_v3::Keyspace>()),
        v2: Arc::new(replica.space::<etcd_v2::Tree>()),
        cluster,
        process_metrics: Box::new(move || {
            metrics.text().split_inclusive('\n').filter(is_of_process).collect()
        }),
    };
    let (etcd, replica) = (Etcd::start(backends, settings, tasks), replica.clone());
    etcd.accept_imports(Box::new(move |rows, overwrite| {
        let keyspace = replica.space::<etcd_v3::Keyspace>();
        Box::pin(async move { keyspace.restore(rows.into_iter(), overwrite).await })
    }));
    etcd
}

/// Answers at a listener until the shutdown of `tasks`.
pub fn serve(etcd: &Arc<Etcd>, listener: GrpcListener, serves: Serves, tasks: &Tasks) {
    let etcd = Arc::clone(etcd);
    let answer = move |security: &Security, request| {
        let (has_tls, common_name) = (security.has_tls, security.common_name.clone());
        Arc::clone(&etcd).answer(Connection { serves, has_tls, common_name }, request).boxed()
    };
    tasks.spawn(listener.serve(Box::new(answer), tasks.clone()));
}
