//! Runs `benchmark put`, etcd's own load generator, which uses the official Go client.
//!
//! Source: etcd v3.5, `tools/benchmark` and `pkg/report`.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use tokio::process::Command;
use tokio::time::timeout;

use crate::cluster::Cluster;
use crate::load::{Cost, Plan, Sample};
use crate::machine;
use crate::rows::{PUT_TOOL, SHARED_CONNECTIONS, VALUE_BYTES};

/// The fewest puts of one call.
const PUTS_MIN: f64 = 1_000.0;
/// Puts for each second of the warm-up, when the rate is not yet known.
const WARMUP_RATE: f64 = 5_000.0;
/// A call fails if it takes as long as at this rate. The program itself waits for a dead server for ever.
const RATE_MIN: f64 = 50.0;

/// Measures the row. The program takes a number of puts instead of a time, so the rate of the
/// warm-up decides that number.
pub(super) async fn drive(
    program: &Path,
    apis: &[SocketAddr],
    cluster: &Cluster,
    plan: Plan,
) -> anyhow::Result<Sample> {
    let count = |rate: f64, time: Duration| (rate * time.as_secs_f64()).max(PUTS_MIN).round();
    let warmup = put(program, apis, plan.size.keys, count(WARMUP_RATE, plan.warmup)).await?;
    let puts = count(warmup.rate, plan.measured);
    let before = Cost::read(cluster)?;
    let sample = put(program, apis, plan.size.keys, puts).await?;
    let busy = Cost::read(cluster)?.since(before).busy(puts / sample.rate);
    // Go runs a thread on each processor.
    let is_client_limited = busy.client_limits(machine::processors(), machine::processors());
    Ok(Sample { busy, is_client_limited, ..sample })
}

async fn put(program: &Path, apis: &[SocketAddr], keys: u32, puts: f64) -> anyhow::Result<Sample> {
    let endpoints: Vec<_> = apis.iter().map(SocketAddr::to_string).collect();
    let mut command = Command::new(program);
    command.kill_on_drop(true).arg("put").args([
        format!("--endpoints={}", endpoints.join(",")),
        format!("--clients={}", PUT_TOOL.clients),
        format!("--conns={SHARED_CONNECTIONS}"),
        format!("--key-space-size={keys}"),
        format!("--val-size={VALUE_BYTES}"),
        format!("--total={puts}"),
    ]);
    let path = program.display();
    let output = timeout(Duration::from_secs_f64(puts / RATE_MIN), command.output()).await;
    let output = output.with_context(|| format!("{path} does not end"))?;
    let output = output.with_context(|| format!("{path} does not start"))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    parse(&text).with_context(|| format!("{path} has failed: {errors}{text}"))
}

/// Reads the rate and the p99 from a report. Returns `None` if any put has failed.
fn parse(report: &str) -> Option<Sample> {
    let after = |label| report.split_once(label)?.1.split_whitespace().next()?.parse::<f64>().ok();
    if report.contains("Error distribution:") {
        return None;
    }
    Some(Sample {
        rate: after("Requests/sec:")?,
        p99: after(" 99% in")? * 1e3,
        ..Sample::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_counts_only_without_errors() {
        let report = "  Requests/sec:\t4470.5000\n  99% in 0.2500 secs.\n  99.9% in 0.5000 secs.\n";
        assert_eq!(parse(report).map(|sample| (sample.rate, sample.p99)), Some((4470.5, 250.0)));
        assert!(parse(&format!("{report}\nError distribution:\n  [3]\tno leader\n")).is_none());
        assert!(parse("").is_none());
    }
}
