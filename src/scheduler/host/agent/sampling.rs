//! Takes the host's samples, and posts them.

use std::collections::BTreeSet;
use std::convert::Infallible;

use base::telemetry::LastProblem;
use base::{codec, time};
use bytes::Bytes;
use fleet_types::standby::Lags;
use fleet_types::{Measurement, SAMPLE_INTERVAL, Sample};
use tokio::sync::watch;
use tokio::time::{sleep_until, timeout};

use super::link::{Desired, HostAgent};
use crate::runtime::Runtime;
use crate::standby::Supervisor;

impl HostAgent {
    /// A sample that doesn't reach the leader is dropped, because the next one says more.
    pub(super) async fn post_samples(
        &self,
        runtime: &impl Runtime,
        standby: &Supervisor,
        mut desired: watch::Receiver<Desired>,
    ) -> Infallible {
        let (mut of_sample, mut of_post) = (LastProblem::default(), LastProblem::default());
        let mut counted = counted_instances(&desired.borrow_and_update());
        loop {
            let began = time::now();
            if desired.has_changed().unwrap_or(false) {
                counted = counted_instances(&desired.borrow_and_update());
            }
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
            let post = encode(&taken, &standby.lags());
            match timeout(interval, self.client.post(&self.name, post)).await {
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
fn counted_instances(desired: &Desired) -> BTreeSet<String> {
    let assignments = desired.assignments.iter().flat_map(|all| all.values().flatten());
    let instances = assignments.flat_map(|assignment| &assignment.instances);
    instances
        .filter(|(_, instance)| instance.spec.counts_connections)
        .map(|(name, _)| name.clone())
        .collect()
}

/// The post for a measurement. The lags are a second part, which older servers ignore.
fn encode(measurement: &Measurement, lags: &Lags) -> Bytes {
    let mut parts = vec![codec::to_bytes(measurement)];
    if !lags.is_empty() {
        parts.push(serde_json::to_vec(lags).unwrap_or_default().into());
    }
    codec::to_bytes(&parts)
}

#[cfg(test)]
mod tests {
    use fleet_types::{ContainerUse, INTERVALS_MAX, Traffic};

    use super::*;

    /// Servers of other releases read these bytes.
    #[test]
    fn the_format_does_not_change() {
        let mut sample = Sample { at: 9, ..Sample::default() };
        sample.add("p", "c", ContainerUse { millicpus: 7, memory: 8, ..ContainerUse::default() });
        let part = [1, 0, 9, 0, 0, 0, 0, 1, 1, b'p', 1, 1, b'c', 7, 8, 0, 0, 0, 0, 0, 0];
        assert_eq!(encode(&Ok(sample), &Lags::new()), [&[1, 1, 21][..], &part].concat());
    }

    #[test]
    fn lags_are_a_second_part() {
        let lags = [("shop".to_owned(), fleet_types::standby::Lag::default())].into();
        let post = encode(&Ok(Sample::default()), &lags);
        assert_eq!(post[1], 2);
        assert!(post.ends_with(br#"{"shop":{"behind_ms":null,"sent_bytes":0}}"#));
    }

    #[test]
    fn a_full_host_posts_less_often_and_within_the_limit() {
        let traffic =
            Traffic { input: 1 << 40, output: 1 << 40, input_rate: 1 << 20, output_rate: 1 << 20 };
        let (network, disk, memory) = (Some(traffic), Some(traffic), 1 << 30);
        let busy =
            ContainerUse { millicpus: 900, memory, network, disk, ..ContainerUse::default() };
        let mut sample = Sample::default();
        for number in 0..fleet_types::limits::CONTAINERS_A_HOST_MAX {
            assert_eq!(sample.interval() == SAMPLE_INTERVAL, number <= 500);
            sample.add("shop", &format!("{number:0>150}"), busy.clone());
        }
        assert_eq!(sample.interval(), SAMPLE_INTERVAL * 4);
        assert!(encode(&Ok(sample), &Lags::new()).len() < base::limits::POST_BYTES_MAX);
        assert!(SAMPLE_INTERVAL * INTERVALS_MAX * 3 <= base::limits::POST_LIFETIME);
    }
}
