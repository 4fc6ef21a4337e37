//! Checks the processes for panics, errors and secrets in their logs, and for resource leaks.
//!
//! No log may contain a panic, an `ERROR` line that isn't explicitly allowed, or one of the given
//! secrets. After a warm-up, the memory and file descriptors of a process may grow only by a
//! limited amount between the first and last third of the run. These findings have no operations.

use super::verdict::{Finding, Verdict};

/// The maximum number of findings reported for one log.
const FINDINGS_MAX: usize = 100;
/// The maximum number of characters quoted from a log line.
const LINE_CHARS_MAX: usize = 300;
/// The minimum number of samples needed to check the growth of a process.
const SAMPLES_MIN: usize = 12;

/// What a log may and may not contain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogOptions {
    /// Substrings of `ERROR` lines that are expected, because the run provokes them.
    pub allowed: Vec<String>,
    /// Strings that no line may contain. Strings shorter than four bytes are ignored.
    pub secrets: Vec<String>,
}

/// Checks the text of one log file; `name` identifies it in findings. A line is an error only if it
/// has `ERROR` as a whole word, so values that contain those letters don't count.
pub fn check_log(name: &str, text: &str, options: &LogOptions) -> Verdict {
    let mut findings = Vec::new();
    for (line_index, line) in text.lines().enumerate() {
        let panic = line.contains("panicked at") || line.contains("has overflowed its stack");
        let error =
            line.split(|character: char| !character.is_ascii_alphanumeric() && character != '_');
        let error = error.into_iter().any(|word| word == "ERROR");
        let allowed = options.allowed.iter().any(|allowed| line.contains(allowed.as_str()));
        let mut secrets = options.secrets.iter().filter(|secret| secret.len() >= 4);
        let message = if secrets.any(|secret| line.contains(secret.as_str())) {
            format!("{name}:{}: contains a secret", line_index + 1)
        } else if panic {
            format!("{name}:{}: a panic: {}", line_index + 1, truncate(line))
        } else if error && !allowed {
            format!("{name}:{}: an error: {}", line_index + 1, truncate(line))
        } else {
            continue;
        };
        findings.push(Finding { message, ops: Vec::new() });
        if findings.len() == FINDINGS_MAX {
            break;
        }
    }
    verdict(findings)
}

/// The resource usage of a process at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sample {
    /// Nanoseconds since the run began.
    pub time: u64,
    /// Resident memory in bytes.
    pub memory: u64,
    /// Open file descriptors.
    pub descriptors: u64,
}

/// How much a process may grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GrowthOptions {
    /// Samples before this time, in nanoseconds, are ignored.
    pub warm_up: u64,
    /// The allowed memory growth in bytes.
    pub memory: u64,
    /// The allowed memory growth in percent. The larger of the two limits applies.
    pub memory_percent: u64,
    /// The allowed growth in file descriptors.
    pub descriptors: u64,
}

impl Default for GrowthOptions {
    /// Allows 64 MiB or 50 % more memory and 64 more descriptors, after a warm-up of ten seconds.
    fn default() -> Self {
        Self { warm_up: 10_000_000_000, memory: 64 << 20, memory_percent: 50, descriptors: 64 }
    }
}

/// Checks the samples of one process, taken without a restart in between. It compares the medians
/// of the first and last third. Returns [`Verdict::Unknown`] if there are too few samples.
pub fn check_growth(name: &str, samples: &[Sample], options: &GrowthOptions) -> Verdict {
    let mut samples: Vec<Sample> =
        samples.iter().copied().filter(|sample| sample.time >= options.warm_up).collect();
    samples.sort_by_key(|sample| sample.time);
    if samples.len() < SAMPLES_MIN {
        let reason = format!("{name} has {} samples after its warm-up", samples.len());
        return Verdict::Unknown { reason };
    }
    let third = samples.len() / 3;
    let (first, last) = (&samples[..third], &samples[samples.len() - third..]);
    let mut findings = Vec::new();
    let mut check = |unit, (before, after), max_growth| {
        if after > before + max_growth {
            let message = format!("{name} grew from {before} to {after} {unit}");
            findings.push(Finding { message, ops: Vec::new() });
        }
    };
    let memory = |part: &[Sample]| median(part.iter().map(|sample| sample.memory).collect());
    let (before, after) = (memory(first), memory(last));
    let max_growth = options.memory.max(before / 100 * options.memory_percent);
    check("bytes of memory", (before, after), max_growth);
    let open = |part: &[Sample]| median(part.iter().map(|sample| sample.descriptors).collect());
    check("descriptors", (open(first), open(last)), options.descriptors);
    verdict(findings)
}

fn verdict(findings: Vec<Finding>) -> Verdict {
    if findings.is_empty() { Verdict::Valid } else { Verdict::Invalid { findings } }
}

fn median(mut values: Vec<u64>) -> u64 {
    values.sort_unstable();
    values.get(values.len() / 2).copied().unwrap_or(0)
}

fn truncate(line: &str) -> String {
    line.chars().take(LINE_CHARS_MAX).collect()
}
