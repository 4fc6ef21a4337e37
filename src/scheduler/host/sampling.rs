//! Takes the host's samples, and posts them.

use std::collections::BTreeSet;
use std::convert::Infallible;

use base::telemetry::LastProblem;
use base::time;
use tokio::sync::watch;
use tokio::time::{sleep_until, timeout};

use super::link::{HostAgent, Orders};
use crate::runtime::Runtime;
use crate::sample::{self, SAMPLE_INTERVAL, Sample};

impl HostAgent {
    /// A sample that doesn't reach the leader is dropped, because the next one says more.
    pub(super) async fn post_samples(
        &self,
        runtime: &impl Runtime,
        orders: watch::Receiver<Orders>,
    ) -> Infallible {
        let (mut of_sample, mut of_post) = (LastProblem::default(), LastProblem::default());
        loop {
            let (began, counted) = (time::now(), counted(&orders.borrow()));
            let Some(taken) = runtime.sample(&counted).await.transpose() else {
                sleep_until(began + SAMPLE_INTERVAL).await;
                continue;
            };
            let taken = taken.map_err(|error| error.to_string());
            match taken.as_ref().map_or_else(Some, |sample| sample.problem.as_ref()) {
                Some(why) if of_sample.is_new(why) => {
                    tracing::warn!(why, "figures of use are missing");
                }
                _ => {}
            }
            let interval = taken.as_ref().map_or(SAMPLE_INTERVAL, Sample::interval);
            match timeout(interval, self.client.post(&self.name, sample::encode(&taken))).await {
                Ok(Ok(())) => of_post.clear(),
                Ok(Err(why)) if of_post.is_new(&why.to_string()) => {
                    tracing::info!(%why, "cannot send the figures of use");
                }
                _ => {}
            }
            sleep_until(began + interval).await;
        }
    }
}

/// The instances whose connections are counted.
fn counted(orders: &Orders) -> BTreeSet<String> {
    let assignments = orders.assignments.iter().flat_map(|all| all.values().flatten());
    let instances = assignments.flat_map(|assignment| &assignment.instances);
    instances.filter(|(_, it)| it.counts_connections).map(|(name, _)| name.clone()).collect()
}
