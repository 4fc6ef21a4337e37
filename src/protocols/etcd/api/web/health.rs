//! `/health`, and the probes `/livez` and `/readyz` that Kubernetes asks.

use axum::body::Body;
use etcd_proto::Error;
use etcd_proto::etcdserverpb::{AlarmMember, AlarmType};
use hyper::{Response, StatusCode};
use serde_json::json;
use tonic::Status;

use super::responses::{not_found, plain, refusal};
use crate::Etcd;
use crate::unavailable::read_failed;

/// The checks of `/readyz`. `/livez` has only the first.
const CHECKS: [(&str, Check); 4] = [
    ("serializable_read", Check::SerializableRead),
    ("data_corruption", Check::DataCorruption),
    ("linearizable_read", Check::LinearizableRead),
    ("non_learner", Check::NonLearner),
];

#[derive(Clone, Copy)]
enum Check {
    SerializableRead,
    DataCorruption,
    LinearizableRead,
    NonLearner,
}

/// The part of a URL after `?`.
#[derive(Clone, Copy)]
pub(super) struct Query<'a>(pub(super) &'a str);

impl Query<'_> {
    fn has(self, name: &str, value: Option<&str>) -> bool {
        let mut pairs = form_urlencoded::parse(self.0.as_bytes());
        pairs.any(|pair| pair.0 == name && value.is_none_or(|value| pair.1 == value))
    }
}

impl Check {
    async fn run(self, etcd: &Etcd) -> Result<(), Status> {
        let is_corrupt = alarms(etcd).contains(&AlarmType::Corrupt);
        match self {
            Self::DataCorruption if is_corrupt => {
                Err(Status::data_loss("alarm activated: CORRUPT"))
            }
            Self::NonLearner if etcd.cluster.is_learner() => {
                Err(Status::unavailable("not supported for learner"))
            }
            // Reading the alarms has shown that the local state can be read.
            Self::DataCorruption | Self::SerializableRead | Self::NonLearner => Ok(()),
            Self::LinearizableRead if !etcd.cluster.has_joined() => {
                Err(Status::unavailable("this member has not caught up with its cluster"))
            }
            Self::LinearizableRead => {
                let passed =
                    tokio::time::timeout(etcd.settings.request_timeout(), etcd.v3.barrier());
                passed.await.or(Err(Error::Timeout))?.map_err(read_failed)
            }
        }
    }
}

fn alarms(etcd: &Etcd) -> Vec<AlarmType> {
    etcd.v3.read().alarms().iter().map(AlarmMember::alarm).collect()
}

/// Answers `/health`.
pub(super) async fn summary(etcd: &Etcd, query: Query<'_>) -> Response<Body> {
    let mut alarms = alarms(etcd).into_iter().map(|alarm| alarm.as_str_name());
    let reason = match alarms.find(|name| !query.has("exclude", Some(name))) {
        Some(alarm) => Some(format!("ALARM {alarm}")),
        None if query.has("serializable", Some("true")) => None,
        None if !etcd.has_leader() => Some("RAFT NO LEADER".to_owned()),
        None => {
            let failure = Check::LinearizableRead.run(etcd).await.err();
            failure.map(|status| format!("RANGE ERROR:{}", status.message()))
        }
    };
    if let Some(reason) = reason {
        etcd.metrics.health_failures.inc();
        let text = json!({"health": "false", "reason": reason}).to_string();
        return refusal(StatusCode::SERVICE_UNAVAILABLE, &text);
    }
    etcd.metrics.health_successes.inc();
    plain(StatusCode::OK, json!({"health": "true", "reason": ""}).to_string())
}

/// Runs the checks of a probe, or `only` one of them.
pub(super) async fn probe(
    etcd: &Etcd,
    probe: &str,
    only: Option<&str>,
    query: Query<'_>,
) -> Response<Body> {
    let checks = if probe == "livez" { &CHECKS[..1] } else { &CHECKS };
    let (mut lines, mut has_failed) = (Vec::new(), false);
    for &(name, check) in checks {
        if only.map_or_else(|| query.has("exclude", Some(name)), |only| only != name) {
            continue;
        }
        let result = check.run(etcd).await;
        etcd.metrics.checked(probe, name, result.is_ok());
        has_failed |= result.is_err();
        lines.push(match result {
            Ok(()) => format!("[+]{name} ok\n"),
            Err(status) => format!("[-]{name} failed: {}\n", status.message()),
        });
    }
    if only.is_some() && lines.is_empty() {
        return not_found();
    }
    if has_failed {
        return refusal(StatusCode::SERVICE_UNAVAILABLE, &lines.concat());
    }
    let details = if query.has("verbose", None) { lines.concat() } else { String::new() };
    plain(StatusCode::OK, details + "ok\n")
}
