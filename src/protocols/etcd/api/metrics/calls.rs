//! Counts calls by method. The series of a method are looked up once, not for each call.

use std::sync::Arc;

use prometheus::{
    Histogram, HistogramOpts, HistogramTimer, HistogramVec, IntCounter, IntCounterVec, IntGauge,
};
use tonic::Code;

use super::registry::Registry;

const LABELS: [&str; 4] = ["grpc_type", "grpc_service", "grpc_method", "grpc_code"];

#[derive(Clone)]
pub(crate) struct CallMetrics {
    pub(crate) open: IntGauge,
    started: IntCounterVec,
    handled: IntCounterVec,
    received: IntCounterVec,
    sent: IntCounterVec,
    received_bytes: IntCounter,
    sent_bytes: IntCounter,
    seconds: Option<HistogramVec>,
}

pub(crate) struct MethodMetrics {
    all: CallMetrics,
    labels: [&'static str; 3],
    started: IntCounter,
    succeeded: IntCounter,
    received: IntCounter,
    sent: IntCounter,
    seconds: Option<Histogram>,
}

/// Counts a call as ended with `code` when it is dropped.
pub(crate) struct CallRecord {
    pub(crate) method: Arc<MethodMetrics>,
    pub(crate) code: Code,
    _timer: Option<HistogramTimer>,
}

impl CallMetrics {
    pub(super) fn new(registry: &Registry, has_durations: bool) -> Self {
        let by_method = |name, help| registry.counters(name, help, &LABELS[..3]);
        let counter = |name, help| registry.counter(name, help);
        let seconds = HistogramOpts::new("grpc_server_handling_seconds", "Durations of calls.");
        Self {
            open: registry.gauge("portolan_etcd_calls", "Calls that have not ended."),
            started: by_method("grpc_server_started_total", "Calls that have begun."),
            handled: registry.counters("grpc_server_handled_total", "Ended calls.", &LABELS),
            received: by_method("grpc_server_msg_received_total", "Messages from clients."),
            sent: by_method("grpc_server_msg_sent_total", "Messages to clients."),
            received_bytes: counter(
                "etcd_network_client_grpc_received_bytes_total",
                "Bytes of requests.",
            ),
            sent_bytes: counter("etcd_network_client_grpc_sent_bytes_total", "Bytes of answers."),
            seconds: has_durations.then(|| registry.add(HistogramVec::new(seconds, &LABELS[..3]))),
        }
    }

    pub(crate) fn of_method(&self, path: &'static str, kind: &'static str) -> Arc<MethodMetrics> {
        let (service, method) = path.trim_start_matches('/').split_once('/').unwrap_or_default();
        let labels = [kind, service, method];
        Arc::new(MethodMetrics {
            all: self.clone(),
            labels,
            started: self.started.with_label_values(&labels),
            succeeded: self.handled.with_label_values(&[kind, service, method, "OK"]),
            received: self.received.with_label_values(&labels),
            sent: self.sent.with_label_values(&labels),
            seconds: self.seconds.as_ref().map(|seconds| seconds.with_label_values(&labels)),
        })
    }
}

impl MethodMetrics {
    pub(crate) fn begin(self: &Arc<Self>) -> CallRecord {
        self.started.inc();
        self.all.open.inc();
        let timer = self.seconds.as_ref().map(Histogram::start_timer);
        CallRecord { method: Arc::clone(self), code: Code::Cancelled, _timer: timer }
    }

    pub(crate) fn received(&self, bytes: usize) {
        self.received.inc();
        self.all.received_bytes.inc_by(bytes as u64);
    }

    pub(crate) fn sent(&self, bytes: usize) {
        self.sent.inc();
        self.all.sent_bytes.inc_by(bytes as u64);
    }
}

impl Drop for CallRecord {
    fn drop(&mut self) {
        self.method.all.open.dec();
        let code = match self.code {
            Code::Ok => return self.method.succeeded.inc(),
            Code::Cancelled => "Canceled".to_owned(),
            other => format!("{other:?}"),
        };
        let [kind, service, method] = self.method.labels;
        self.method.all.handled.with_label_values(&[kind, service, method, &code]).inc();
    }
}
