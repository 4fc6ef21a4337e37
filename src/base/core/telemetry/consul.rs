//! Repeats some metrics under the names of Consul, so that dashboards and alerts for Consul also
//! work with Portolan. Consul reports durations in milliseconds.
//!
//! Source: Consul, "Telemetry", and the metrics of Consul 1.8.7.

use super::metrics::{Amount, Sample};

/// Milliseconds in a second.
const MILLIS: f64 = 1000.0;

/// Portolan's gauges and their names in Consul. Some of these names are from later versions of
/// Consul.
const GAUGES: [(&str, &str); 4] = [
    ("consul.raft.leader", "consul.server.isLeader"),
    ("consul.raft.servers", "consul.raft.peers"),
    ("consul.waiters", "consul.rpc.queries_blocking"),
    ("consul.runtime.alloc_bytes", "consul.runtime.sys_bytes"),
];

/// Returns the metrics in `samples` that Consul also has, with Consul's names and units.
pub(super) fn consul_samples(samples: &[Sample]) -> Vec<Sample> {
    let mut named: Vec<Sample> = samples.iter().filter_map(renamed).collect();
    let (reads, writes) = (total(samples, "consul.reads"), total(samples, "consul.writes"));
    let mut count = |name: &str, count| named.push(unlabelled(name, Amount::Counter(count)));
    count("consul.rpc.query", reads);
    count("consul.rpc.request", reads + writes);
    count("consul.client.rpc", reads + writes);
    count("consul.raft.apply", total(samples, "consul.raft.commit_seconds"));
    named
}

/// Creates a sample without labels.
fn unlabelled(name: &str, amount: Amount) -> Sample {
    Sample { name: name.to_owned(), labels: Vec::new(), amount }
}

/// The number of events of a metric, added up over all its labels.
fn total(samples: &[Sample], name: &str) -> u64 {
    let of = samples.iter().filter(|sample| sample.name == name);
    let count = |sample: &Sample| match sample.amount {
        Amount::Counter(count) | Amount::Histogram { count, .. } => count,
        Amount::Gauge(_) => 0,
    };
    of.map(count).sum()
}

/// Returns a gauge or histogram with its name and unit in Consul. Returns `None` if Consul doesn't
/// have the metric.
fn renamed(sample: &Sample) -> Option<Sample> {
    match sample.amount {
        Amount::Gauge(_) => {
            let (_, name) = GAUGES.iter().find(|(ours, _)| *ours == sample.name)?;
            Some(unlabelled(name, sample.amount))
        }
        Amount::Histogram { count, sum } if count > 0 => {
            let amount = Amount::Histogram { count, sum: sum * MILLIS };
            Some(unlabelled(&histogram_name(sample)?, amount))
        }
        Amount::Counter(_) | Amount::Histogram { .. } => None,
    }
}

/// The name of a histogram in Consul, or `None` if Consul doesn't have the histogram. Where
/// Portolan has one metric with labels, Consul has several metrics.
fn histogram_name(sample: &Sample) -> Option<String> {
    let label = |name: &str| {
        let found = sample.labels.iter().find(|(label, _)| label == name);
        found.map(|(_, value)| value.as_str())
    };
    Some(match sample.name.as_str() {
        "consul.raft.commit_seconds" => "consul.raft.commitTime".to_owned(),
        "consul.raft.apply_seconds" => "consul.raft.fsm.apply".to_owned(),
        "consul.dns.request_seconds" => "consul.dns.domain_query".to_owned(),
        "consul.write_seconds" => match label("command")? {
            "kv" => "consul.kvs.apply".to_owned(),
            "txn" => "consul.txn.apply".to_owned(),
            "session" => "consul.session.apply".to_owned(),
            "register" => "consul.catalog.register".to_owned(),
            "deregister" => "consul.catalog.deregister".to_owned(),
            "prepared" => "consul.prepared-query.apply".to_owned(),
            _ => return None,
        },
        "consul.http.request_seconds" => {
            // An empty part of a route stands for any name. Consul writes it as `_`.
            let parts = label("route")?.strip_prefix('/')?.split('/');
            let parts: Vec<&str> =
                parts.map(|part| if part.is_empty() { "_" } else { part }).collect();
            format!("consul.http.{}.{}", label("method")?, parts.join("."))
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(name: &str, labels: &[(&str, &str)], amount: Amount) -> Sample {
        let labels = labels.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        Sample { name: name.to_owned(), labels: labels.collect(), amount }
    }

    #[test]
    fn samples_have_the_names_and_units_of_consul() {
        let span = Amount::Histogram { count: 2, sum: 0.5 };
        let millis = Amount::Histogram { count: 2, sum: 500.0 };
        let route = |route| [("method", "GET"), ("route", route)];
        let samples = [
            sample("consul.http.request_seconds", &route("/v1/kv/"), span),
            sample("consul.http.request_seconds", &route("/v1/txn"), span),
            sample("consul.http.request_seconds", &route("malformed"), span),
            sample("consul.write_seconds", &[("command", "kv")], span),
            sample("consul.raft.commit_seconds", &[], span),
            sample("consul.raft.leader", &[], Amount::Gauge(1.0)),
            sample("consul.reads", &[("query", "kv")], Amount::Counter(3)),
            sample("consul.reads", &[("query", "nodes")], Amount::Counter(4)),
            sample("consul.writes", &[], Amount::Counter(5)),
        ];
        let named = consul_samples(&samples);
        let found: Vec<_> = named.iter().map(|it| (it.name.as_str(), it.amount)).collect();
        assert_eq!(
            found,
            [
                ("consul.http.GET.v1.kv._", millis),
                ("consul.http.GET.v1.txn", millis),
                ("consul.kvs.apply", millis),
                ("consul.raft.commitTime", millis),
                ("consul.server.isLeader", Amount::Gauge(1.0)),
                ("consul.rpc.query", Amount::Counter(7)),
                ("consul.rpc.request", Amount::Counter(12)),
                ("consul.client.rpc", Amount::Counter(12)),
                ("consul.raft.apply", Amount::Counter(2)),
            ]
        );
    }
}
