//! Formats the results as Markdown tables.

use std::fmt::Write as _;

use crate::figures::{Spread, float, per, short, spread, whole};
use crate::load::Sample;
use crate::machine::{Disk, Memory};
use crate::processors;
use crate::rows::SERVICE_INSTANCES;
use crate::run::Turn;
use crate::steps::{Size, Step};
use crate::sync_limit::{self, SyncLimits};

/// If other programs keep more processors busy than this, the report warns of a disturbed row.
const OTHERS_BUSY_MAX: f64 = 0.1;
/// Bytes in a MiB.
const BYTES_PER_MIB: f64 = 1024.0 * 1024.0;
/// The cell for a system that doesn't support the workload of a row.
const UNSUPPORTED: &str = "–";

/// The conditions of the measurement, for the heading of the report.
#[derive(Clone, Debug)]
pub(crate) struct Conditions {
    /// Processors, memory, kernel, load.
    pub(crate) machine: String,
    /// The version of each system.
    pub(crate) versions: Vec<String>,
    /// File system under the data.
    pub(crate) disk: String,
    /// What that disk allows for the rows that write.
    pub(crate) limits: SyncLimits,
    /// The sizes that the data had, one after another.
    pub(crate) sizes: Vec<Size>,
    /// Runs of each system.
    pub(crate) runs: u32,
    /// Seconds measured for each row.
    pub(crate) seconds: f64,
    /// Seconds of warm-up for each row.
    pub(crate) warmup: f64,
    /// Threads of the load generator.
    pub(crate) client_threads: usize,
    /// Connections of the open-loop rows.
    pub(crate) open_connections: usize,
    /// Whether all requests went to the leader.
    pub(crate) leader_only: bool,
    /// Services registered at once; 0 for none.
    pub(crate) burst: u32,
    /// Blocking reads that waited for one change; 0 for none.
    pub(crate) waiters: u32,
}

/// A system's name and its turns, in the order of the runs.
type SystemTurns = (&'static str, Vec<Turn>);
/// Selects one figure of a sample.
type Pick = fn(&Sample) -> f64;

/// The whole report. A ratio is the first system's figure divided by that of another system.
pub(crate) fn table(conditions: &Conditions, steps: &[Step], results: &[SystemTurns]) -> String {
    let sections = [
        heading(conditions, results),
        speed(steps, results),
        latency(steps, results),
        cost("servers' CPU µs for a request", |sample| sample.servers.cpu * 1e6, steps, results),
        cost("client's CPU µs for a request", |sample| sample.client.cpu * 1e6, steps, results),
        disk_share(&conditions.limits, steps, results),
        activity(steps, results),
        fairness(steps, results),
        growth(steps, results),
        memory(conditions, results),
        one_shot(conditions, results),
        notes(steps, results),
    ];
    let filled: Vec<_> = sections.into_iter().filter(|section| !section.is_empty()).collect();
    filled.join("\n")
}

/// Summarizes a sample in one line, for the progress log.
pub(crate) fn one_line(sample: &Sample) -> String {
    let status = if sample.is_valid() { "" } else { ", INVALID" };
    let due =
        if sample.due > 0.0 { format!(" of {} due", short(sample.due)) } else { String::new() };
    format!(
        "{} a second{due}, p50 {} ms, p99 {} ms, {} errors{status}",
        short(sample.rate),
        short(sample.p50),
        short(sample.p99),
        sample.failed()
    )
}

fn heading(conditions: &Conditions, results: &[SystemTurns]) -> String {
    let alone = match results {
        [(name, _)] => format!("\n**Only {name} was measured: there are no ratios.**\n"),
        _ => String::new(),
    };
    let goal = if conditions.leader_only { "the leader" } else { "all three servers evenly" };
    format!(
        "Machine: {}; data on {}.\n{}.\n\
         Three servers on loopback, one system at a time, {} runs in turn from empty disks. Each \
         row is measured for {} s after {} s of warm-up. The data set has {} keys of 128 B and {} \
         instances in services of ten. Requests go to {goal}, from {} client thread(s) on the same \
         machine. Rows are a closed loop, except those at a share of the system's own peak rate: \
         there, requests are due evenly over {} connections, and latencies count from when they \
         were due. Figures are medians, with minimum and maximum in brackets. A ratio is the first \
         system divided by another one, and its range compares the two within each run. More is \
         better for rates, less for everything else. etcd is called over gRPC: its default and its \
         `?consistent` GET are the same linearizable range, and `?stale` is a serializable one. \
         unbound is a single server with one thread that has the services as local data. \
         {UNSUPPORTED} means that a system doesn't support the row.\n{alone}",
        conditions.machine,
        conditions.disk,
        conditions.versions.join("; "),
        conditions.runs,
        conditions.seconds,
        conditions.warmup,
        of_sizes(conditions, |size| whole(size.keys)),
        of_sizes(conditions, |size| whole(size.instances)),
        conditions.client_threads,
        conditions.open_connections,
    )
}

/// Lists one figure of all sizes, without repetitions.
fn of_sizes(conditions: &Conditions, pick: impl Fn(&Size) -> String) -> String {
    let mut all: Vec<_> = conditions.sizes.iter().map(pick).collect();
    all.dedup();
    all.join(", then ")
}

fn speed(steps: &[Step], results: &[SystemTurns]) -> String {
    let mut out = head("requests a second", &with_ratios(results));
    for (at, step) in steps.iter().enumerate() {
        let mut cells = cells(results, at, |sample| sample.rate);
        for ratio in cells.iter_mut().skip(results.len()).filter(|cell| *cell != UNSUPPORTED) {
            *ratio = format!("**{ratio}**");
        }
        for (cell, (_, turns)) in cells.iter_mut().zip(results) {
            *cell += processors::mark(valid(turns, at).map(|sample| sample.is_client_limited));
        }
        line(&mut out, &step.title(), &cells);
    }
    format!("{out}\n{}\n", processors::LEGEND)
}

fn latency(steps: &[Step], results: &[SystemTurns]) -> String {
    let mut out = head("latency, p50 / p99 ms", &with_ratios(results));
    let p50: Pick = |sample| sample.p50;
    let p99: Pick = |sample| sample.p99;
    let both = |first, second| format!("{} / {}", format_median(first), range(second));
    for (at, step) in steps.iter().enumerate() {
        let own = results.iter().map(|(_, turns)| {
            if_supported(turns, at, || both(row_spread(turns, at, p50), row_spread(turns, at, p99)))
        });
        let ratios = pairs(results).map(|(first, second)| {
            let (p50, p99) = (ratios(first, second, at, p50), ratios(first, second, at, p99));
            if_supported(first, at, || if_supported(second, at, || both(p50, p99)))
        });
        line(&mut out, &step.title(), &own.chain(ratios).collect::<Vec<_>>());
    }
    out
}

fn cost(title: &str, pick: Pick, steps: &[Step], results: &[SystemTurns]) -> String {
    let mut out = head(title, &with_ratios(results));
    for (at, step) in steps.iter().enumerate() {
        line(&mut out, &step.title(), &cells(results, at, pick));
    }
    out
}

/// The disk's limit for each row that has one, and each system's share of it.
fn disk_share(limits: &SyncLimits, steps: &[Step], results: &[SystemTurns]) -> String {
    let mut out = String::new();
    for (at, step) in steps.iter().enumerate() {
        let Some(limit) = limits.of(step.row) else { continue };
        let mut cells = vec![format_spread(limit)];
        for (_, turns) in results {
            let shares = valid(turns, at).map(|sample| 100.0 * per(sample.rate, limit.median));
            cells.push(if_supported(turns, at, || format_median(spread(shares))));
        }
        line(&mut out, &step.title(), &cells);
    }
    if out.is_empty() {
        return out;
    }
    let columns = [vec!["the limit, writes a second".to_owned()], names(results)].concat();
    format!("{}{out}\n{}\n", head("% of the disk's limit", &columns), sync_limit::LEGEND)
}

/// System calls, context switches and disk activity for each request. These have little noise, so
/// they show the effect of an optimization first.
fn activity(steps: &[Step], results: &[SystemTurns]) -> String {
    let what = "work for each request: servers' write calls / thread switches; bytes to the disk / \
                flushes, by all processes; client's switches";
    let mut out = head(what, &names(results));
    for (at, step) in steps.iter().enumerate() {
        let cells = results.iter().map(|(_, turns)| {
            let of = |pick| format_median(row_spread(turns, at, pick));
            let (writes, switches) = (of(|one| one.servers.writes), of(|one| one.servers.switches));
            let client = of(|one| one.client.switches);
            let disks = valid(turns, at).filter_map(|one| one.disk);
            let disk = |pick: fn(Disk) -> f64| {
                let spread = spread(disks.clone().map(pick));
                spread.map_or_else(|| UNSUPPORTED.to_owned(), |spread| short(spread.median))
            };
            let (bytes, flushes) = (disk(|disk| disk.written), disk(|disk| disk.flushes));
            if_supported(turns, at, || {
                format!("{writes} / {switches}; {bytes} / {flushes}; {client}")
            })
        });
        line(&mut out, &step.title(), &cells.collect::<Vec<_>>());
    }
    out
}

/// The figures that show whether a row was measured fairly.
fn fairness(steps: &[Step], results: &[SystemTurns]) -> String {
    let what = "client's / other programs' cores, bytes in a response";
    let mut out = head(what, &names(results));
    for (at, step) in steps.iter().enumerate() {
        let cells = results.iter().map(|(_, turns)| {
            let of = |pick| format_median(row_spread(turns, at, pick));
            let (client, other) = (of(|one| one.busy.client), of(|one| one.busy.others));
            if_supported(turns, at, || format!("{client} / {other}, {}", of(|one| one.bytes)))
        });
        line(&mut out, &step.title(), &cells.collect::<Vec<_>>());
    }
    out
}

/// For each row that ran at several sizes: the processor time at each size, and the ratio of the
/// last to the first.
fn growth(steps: &[Step], results: &[SystemTurns]) -> String {
    let mut out = String::new();
    let mut reported = Vec::new();
    for step in steps.iter().filter(|step| step.size.is_some()) {
        let title = step.without_size();
        if reported.contains(&title) {
            continue;
        }
        if out.is_empty() {
            let what = "growth: servers' CPU µs for a request at each size, last over first";
            out = head(what, &names(results));
        }
        let same = steps.iter().enumerate().filter(|(_, other)| other.without_size() == title);
        let (places, sizes): (Vec<_>, Vec<_>) =
            same.map(|(at, step)| (at, step.size.clone().unwrap_or_default())).unzip();
        let cells = results
            .iter()
            .map(|(_, turns)| if_supported(turns, places[0], || grown(turns, &places)))
            .collect::<Vec<_>>();
        line(&mut out, &format!("{title}: {}", sizes.join(" / ")), &cells);
        reported.push(title);
    }
    out
}

fn grown(turns: &[Turn], places: &[usize]) -> String {
    let spreads: Vec<_> =
        places.iter().map(|at| row_spread(turns, *at, |one| one.servers.cpu * 1e6)).collect();
    let all = spreads.iter().copied().map(format_median).collect::<Vec<_>>().join(" / ");
    match (spreads.first(), spreads.last()) {
        (Some(Some(first)), Some(Some(last))) => {
            format!("{all}, × {}", short(per(last.median, first.median)))
        }
        _ => all,
    }
}

fn memory(conditions: &Conditions, results: &[SystemTurns]) -> String {
    let mut out = head("memory of the servers, MiB", &with_ratios(results));
    memory_lines(&mut out, "idle", results, |turn| &turn.idle);
    for (stage, size) in conditions.sizes.iter().enumerate() {
        let (keys, instances) = (whole(size.keys), whole(size.instances));
        let moment = format!("with {keys} keys and {instances} instances");
        memory_lines(&mut out, &moment, results, |turn| &turn.filled[stage]);
    }
    memory_lines(&mut out, "after all rows", results, |turn| &turn.loaded);
    let peak = |turn: &Turn| most(&turn.loaded, |server| server.peak);
    line(&mut out, "peak of the largest", &turn_cells(results, peak));
    memory_lines(&mut out, "after the restart", results, |turn| &turn.restarted);
    let keys = conditions.sizes.last().map_or(0, |size| size.keys);
    let each = |turn: &Turn| {
        let last = most(turn.filled.last()?, |server| server.resident)?;
        let more = last - most(&turn.idle, |server| server.resident)?;
        Some(per(more.max(0.0) * BYTES_PER_MIB, f64::from(keys)))
    };
    let what = format!("bytes a key: the largest with {} keys minus the largest idle", whole(keys));
    line(&mut out, &what, &turn_cells(results, each));
    let start = |turn: &Turn| Some(turn.start_seconds);
    line(&mut out, "start to first writes, s", &turn_cells(results, start));
    let again = "kill -9 of all, start to first writes with all data, s";
    line(&mut out, again, &turn_cells(results, |turn| turn.restart_seconds));
    out
}

/// The burst of registrations and the blocking reads, if they were measured.
fn one_shot(conditions: &Conditions, results: &[SystemTurns]) -> String {
    let mut out = String::new();
    if conditions.burst > 0 {
        let services = whole(conditions.burst);
        let what =
            format!("{services} services registered by 50 agents, to the last in all DNS, s");
        line(&mut out, &what, &turn_cells(results, |turn| turn.burst_seconds));
    }
    if conditions.waiters > 0 {
        let what =
            format!("a change to the last of {} waiting reads, ms", whole(conditions.waiters));
        line(&mut out, &what, &turn_cells(results, |turn| turn.wake_millis));
    }
    if out.is_empty() { out } else { head("once", &with_ratios(results)) + &out }
}

fn memory_lines(
    out: &mut String,
    moment: &str,
    results: &[SystemTurns],
    of: impl Fn(&Turn) -> &[Memory],
) {
    let sum = |turn: &Turn| {
        let servers = of(turn);
        (!servers.is_empty()).then(|| servers.iter().map(|server| server.resident).sum())
    };
    let max = |turn: &Turn| most(of(turn), |server| server.resident);
    line(out, &format!("{moment}, all servers"), &turn_cells(results, sum));
    line(out, &format!("{moment}, the largest"), &turn_cells(results, max));
}

fn most(servers: &[Memory], pick: fn(&Memory) -> f64) -> Option<f64> {
    servers.iter().map(pick).reduce(f64::max)
}

/// Warnings about anything that makes the figures less reliable.
fn notes(steps: &[Step], results: &[SystemTurns]) -> String {
    let mut out = String::new();
    for (name, turns) in results {
        for (run, turn) in turns.iter().enumerate() {
            let run = run + 1;
            if turn.leader_changes > 0 {
                note(&mut out, &format!("{name}, run {run}: the leader changed under load"));
            }
            for (step, sample) in steps.iter().zip(&turn.samples) {
                let place = format!("{name}, run {run}, {}", step.title());
                if let Some(sample) = sample {
                    note_sample(&mut out, &place, sample);
                }
            }
        }
    }
    let all = results.iter().flat_map(|(_, turns)| turns).flat_map(|turn| &turn.samples).flatten();
    let disturbed = all.filter(|sample| sample.busy.others > OTHERS_BUSY_MAX).count();
    if disturbed > 0 {
        let what = "other programs kept more than";
        note(
            &mut out,
            &format!(
                "DISTURBED: in {disturbed} measurements {what} {OTHERS_BUSY_MAX} processors busy; \
             do not quote rates and latencies of this table"
            ),
        );
    }
    if out.is_empty() {
        "No errors, no change of leader, complete DNS answers, no other programs.\n".to_owned()
    } else {
        out
    }
}

fn note_sample(out: &mut String, place: &str, sample: &Sample) {
    note_errors(out, place, sample);
    if sample.late > 0 {
        let late = short(100.0 * per(float(sample.late), float(sample.good)));
        note(out, &format!("{place}: {late} % of the requests found every connection busy"));
    }
    if sample.records > 0.0 && sample.records < f64::from(SERVICE_INSTANCES) {
        let records = short(sample.records);
        note(out, &format!("{place}: {records} records in an answer, fewer than all"));
    }
}

fn note_errors(out: &mut String, place: &str, sample: &Sample) {
    if sample.good == 0 {
        note(out, &format!("{place}: INVALID, no request succeeded"));
    }
    if sample.failed() == 0 {
        return;
    }
    let kinds = sample.errors.iter().map(|(kind, count)| format!("{count} × {kind}"));
    let kinds = kinds.collect::<Vec<_>>().join(", ");
    let status = if sample.is_valid() { "errors" } else { "INVALID, left out of the medians" };
    note(out, &format!("{place}: {status}: {kinds}; {} succeeded", short(float(sample.good))));
}

fn note(out: &mut String, text: &str) {
    writeln!(out, "- {text}").expect("writing into a string cannot fail");
}

/// A column for each system.
fn names(results: &[SystemTurns]) -> Vec<String> {
    results.iter().map(|(name, _)| (*name).to_owned()).collect()
}

/// A column for each system, and one for each ratio.
fn with_ratios(results: &[SystemTurns]) -> Vec<String> {
    let mut columns = names(results);
    if let [(first, _), others @ ..] = results {
        columns.extend(others.iter().map(|(name, _)| format!("{first} / {name}")));
    }
    columns
}

/// Pairs the first system's turns with those of each other system.
fn pairs(results: &[SystemTurns]) -> impl Iterator<Item = (&[Turn], &[Turn])> {
    let first = results.first().map_or(&[][..], |(_, turns)| turns);
    results.iter().skip(1).map(move |(_, turns)| (first, &turns[..]))
}

/// Returns `cell()`, or a dash if the system doesn't support this row.
fn if_supported(turns: &[Turn], at: usize, cell: impl FnOnce() -> String) -> String {
    if turns.iter().any(|turn| turn.samples[at].is_some()) {
        cell()
    } else {
        UNSUPPORTED.to_owned()
    }
}

fn head(first: &str, columns: &[String]) -> String {
    let mut out = String::new();
    line(&mut out, first, columns);
    line(&mut out, "---", &vec!["---:".to_owned(); columns.len()]);
    out
}

fn line(out: &mut String, first: &str, cells: &[String]) {
    writeln!(out, "| {first} | {} |", cells.join(" | "))
        .expect("writing into a string cannot fail");
}

/// One figure of one row for each system, and the ratios.
fn cells(results: &[SystemTurns], at: usize, pick: Pick) -> Vec<String> {
    let own = results
        .iter()
        .map(|(_, turns)| if_supported(turns, at, || range(row_spread(turns, at, pick))));
    let ratios = pairs(results).map(|(first, second)| {
        if_supported(first, at, || {
            if_supported(second, at, || range(ratios(first, second, at, pick)))
        })
    });
    own.chain(ratios).collect()
}

fn turn_cells(results: &[SystemTurns], pick: impl Fn(&Turn) -> Option<f64>) -> Vec<String> {
    let of = |turns: &[Turn]| spread(turns.iter().filter_map(&pick));
    let cell =
        |spread: Option<Spread>| spread.map_or_else(|| UNSUPPORTED.to_owned(), format_spread);
    let own = results.iter().map(|(_, turns)| cell(of(turns)));
    let ratios = pairs(results).map(|(first, second)| {
        let both = of(first).zip(of(second));
        let ratio = both.map(|(first, second)| short(per(first.median, second.median)));
        ratio.unwrap_or_else(|| UNSUPPORTED.to_owned())
    });
    own.chain(ratios).collect()
}

/// The spread of one figure over the valid samples of a row.
fn row_spread(turns: &[Turn], at: usize, pick: Pick) -> Option<Spread> {
    spread(valid(turns, at).map(pick))
}

/// The valid samples of a row.
fn valid(turns: &[Turn], at: usize) -> impl Iterator<Item = &Sample> + Clone {
    turns.iter().filter_map(move |turn| turn.samples[at].as_ref()).filter(|one| one.is_valid())
}

/// The ratio of the medians. Its range comes from the ratios within each run.
fn ratios(first: &[Turn], second: &[Turn], at: usize, pick: Pick) -> Option<Spread> {
    let pairs = first.iter().zip(second);
    let pairs = pairs.filter_map(|(a, b)| a.samples[at].as_ref().zip(b.samples[at].as_ref()));
    let pairs = pairs.filter(|(a, b)| a.is_valid() && b.is_valid());
    let range = spread(pairs.map(|(a, b)| per(pick(a), pick(b))))?;
    let of = |turns: &[Turn]| row_spread(turns, at, pick).map(|spread| spread.median);
    Some(Spread { median: per(of(first)?, of(second)?), ..range })
}

fn range(spread: Option<Spread>) -> String {
    spread.map_or_else(|| "invalid".to_owned(), format_spread)
}

fn format_spread(Spread { median, min, max }: Spread) -> String {
    if min.total_cmp(&max).is_eq() {
        short(median)
    } else {
        format!("{} ({}–{})", short(median), short(min), short(max))
    }
}

fn format_median(spread: Option<Spread>) -> String {
    spread.map_or_else(|| "invalid".to_owned(), |spread| short(spread.median))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::Usage;
    use crate::rows::ROWS;
    use crate::steps::{sizes, steps};

    fn sample(rate: f64, errors: u64) -> Sample {
        let kinds = if errors > 0 { vec![("status 500".to_owned(), errors)] } else { Vec::new() };
        Sample {
            rate,
            p50: 1e3 / rate,
            p99: 4e3 / rate,
            servers: Usage { cpu: 0.1 / rate, writes: 3.0, switches: 0.5 },
            client: Usage { cpu: 7e-6, switches: 0.25, ..Usage::default() },
            disk: Some(Disk { written: 512.0, flushes: 0.125 }),
            busy: processors::Processors { client: 0.25, servers: 0.1, others: 0.0 },
            bytes: 4.0,
            good: 10_000,
            errors: kinds.into_iter().collect(),
            ..Sample::default()
        }
    }

    fn turn(rate: f64, errors: u64) -> Turn {
        let server = |resident| Memory { resident, peak: resident + 1.0 };
        let two = |resident| vec![server(resident), server(resident + 1.0)];
        Turn {
            samples: vec![Some(sample(rate, errors))],
            idle: two(10.0),
            filled: vec![two(20.0), two(25.0)],
            loaded: two(30.0),
            restarted: two(15.0),
            restart_seconds: Some(3.0),
            start_seconds: 2.0,
            burst_seconds: Some(4.0),
            wake_millis: Some(20.0),
            leader_changes: 0,
        }
    }

    fn conditions() -> Conditions {
        Conditions {
            machine: "2 processors".to_owned(),
            versions: vec!["ours: 1".to_owned(), "Consul: 2".to_owned()],
            disk: "ext4".to_owned(),
            limits: SyncLimits(vec![("put-1", 4_000.0)]),
            sizes: sizes(&[100_000], &[10]),
            runs: 3,
            seconds: 5.0,
            warmup: 1.0,
            client_threads: 1,
            open_connections: 256,
            leader_only: false,
            burst: 5_000,
            waiters: 0,
        }
    }

    #[test]
    fn ratios_use_medians_and_their_range_uses_runs() {
        let ours = vec![turn(1_000.0, 0), turn(3_000.0, 0), turn(2_000.0, 0)];
        let consul = vec![turn(100.0, 0), turn(150.0, 0), turn(400.0, 0)];
        let text = table(
            &conditions(),
            &steps(&ROWS[..1], &[], &conditions().sizes),
            &[("ours", ours), ("Consul", consul)],
        );
        for line in [
            "| requests a second | ours | Consul | ours / Consul |",
            "| PUT 128 B, 1 connection | 2,000 (1,000–3,000) | 150 (100–400) | **13.3 (5.00–20.0)** |",
            "| PUT 128 B, 1 connection | 0.500 / 2.00 (1.33–4.00) | 6.67 / 26.7 (10.0–40.0) | \
             0.075 / 0.075 (0.050–0.200) |",
            "| PUT 128 B, 1 connection | 0.250 / 0.00, 4.00 | 0.250 / 0.00, 4.00 |",
            "| PUT 128 B, 1 connection | 3.00 / 0.500; 512 / 0.125; 0.250 | 3.00 /",
            "| PUT 128 B, 1 connection | 50.0 (33.3–100) | 667 (250–1,000) |",
            "| PUT 128 B, 1 connection | 7.00 | 7.00 | 1.00 |",
            "| PUT 128 B, 1 connection | 4,000 | 50.0 | 3.75 |",
        ] {
            assert!(text.contains(line), "{text}");
        }
        assert!(text.contains("| idle, all servers | 21.0 | 21.0 | 1.00 |"), "{text}");
        for line in [
            "| with 100,000 keys and 10 instances, the largest | 21.0 | 21.0 | 1.00 |",
            "| peak of the largest | 32.0 | 32.0 | 1.00 |",
            "| after the restart, all servers | 31.0 | 31.0 | 1.00 |",
            "| kill -9 of all, start to first writes with all data, s | 3.00 | 3.00 | 1.00 |",
            "| once | ours | Consul | ours / Consul |",
            "| 5,000 services registered by 50 agents, to the last in all DNS, s | 4.00 | 4.00 | 1.00 |",
        ] {
            assert!(text.contains(line), "{text}");
        }
        assert!(
            text.ends_with(
                "No errors, no change of leader, complete DNS answers, no other programs.\n"
            ),
            "{text}"
        );
    }

    #[test]
    fn third_system_has_a_ratio_and_dashes_for_unsupported_rows() {
        let mut etcd = turn(500.0, 0);
        etcd.samples.push(None);
        let two = |rate| {
            let mut turn = turn(rate, 0);
            turn.samples.push(Some(sample(rate, 0)));
            vec![turn]
        };
        let results = [("ours", two(1_000.0)), ("Consul", two(100.0)), ("etcd", vec![etcd])];
        let text = table(&conditions(), &steps(&ROWS[..2], &[], &conditions().sizes), &results);
        for line in [
            "| latency, p50 / p99 ms | ours | Consul | etcd | ours / Consul | ours / etcd |",
            "| PUT 128 B, 1 connection | 1,000 | 100 | 500 | **10.0** | **2.00** |",
            "| PUT 128 B, 64 connections | 1,000 | 100 | – | **10.0** | – |",
            "| PUT 128 B, 64 connections | 1.00 / 4.00 | 10.0 / 40.0 | – | 0.100 / 0.100 | – |",
            "| idle, all servers | 21.0 | 21.0 | 21.0 | 1.00 | 1.00 |",
        ] {
            assert!(text.contains(line), "{line}\n{text}");
        }
        assert!(text.ends_with("no other programs.\n"), "{text}");
    }

    #[test]
    fn run_with_too_many_errors_is_excluded_and_reported() {
        let turns = vec![turn(100.0, 11), turn(200.0, 10)];
        let text =
            table(&conditions(), &steps(&ROWS[..1], &[], &conditions().sizes), &[("ours", turns)]);
        assert!(text.contains("| PUT 128 B, 1 connection | 200 |"), "{text}");
        assert!(text.contains("| PUT 128 B, 1 connection | 5.00 / 20.0 |"), "{text}");
        assert!(text.contains("run 1, PUT 128 B, 1 connection: INVALID, left out"), "{text}");
        assert!(text.contains("run 2, PUT 128 B, 1 connection: errors: 10 × status 500"), "{text}");
        assert!(!text.contains("ours /"), "{text}");
        assert!(text.contains("**Only ours was measured: there are no ratios.**"), "{text}");
    }

    #[test]
    fn row_without_a_valid_run_is_marked_invalid() {
        let text = table(
            &conditions(),
            &steps(&ROWS[..1], &[], &conditions().sizes),
            &[("ours", vec![turn(100.0, 5_000)])],
        );
        assert!(text.contains("| PUT 128 B, 1 connection | invalid |"), "{text}");
        assert!(text.contains("| PUT 128 B, 1 connection | invalid / invalid |"), "{text}");
    }

    #[test]
    fn growth_is_reported_for_rows_at_several_sizes() {
        let sizes = sizes(&[1_000, 1_000_000], &[10]);
        let conditions = Conditions { sizes: sizes.clone(), ..conditions() };
        let steps = steps(&ROWS[..1], &[], &sizes);
        let mut one = turn(1_000.0, 0);
        one.samples.push(Some(sample(500.0, 0)));
        let text = table(&conditions, &steps, &[("ours", vec![one])]);
        for line in [
            "1,000, then 1,000,000 keys of 128 B and 10 instances",
            "| PUT 128 B, 1 connection; 1,000,000 keys | 500 |",
            "| PUT 128 B, 1 connection: 1,000 keys / 1,000,000 keys | 100 / 200, × 2.00 |",
            "| with 1,000,000 keys and 10 instances, all servers | 51.0 |",
            "| bytes a key: the largest with 1,000,000 keys minus the largest idle | 15.7 |",
        ] {
            assert!(text.contains(line), "{line}\n{text}");
        }
    }

    #[test]
    fn saturated_client_is_reported() {
        let mut busy = turn(100.0, 0);
        busy.samples[0].as_mut().unwrap().is_client_limited = true;
        let text = table(
            &conditions(),
            &steps(&ROWS[..1], &[], &conditions().sizes),
            &[("ours", vec![busy])],
        );
        assert!(text.contains("| PUT 128 B, 1 connection | 100 † |"), "{text}");
    }

    #[test]
    fn load_of_other_programs_is_reported() {
        let mut disturbed = turn(100.0, 0);
        disturbed.samples[0].as_mut().unwrap().busy.others = 0.5;
        let turns = vec![disturbed, turn(100.0, 0)];
        let text =
            table(&conditions(), &steps(&ROWS[..1], &[], &conditions().sizes), &[("ours", turns)]);
        assert!(text.contains("- DISTURBED: in 1 measurements other programs kept"), "{text}");
    }
}
