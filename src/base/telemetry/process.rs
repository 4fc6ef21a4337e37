//! Reads the memory, processor time and open files of this process from `/proc`.

/// Clock ticks per second in `/proc`. All supported platforms have the same value.
const TICKS_A_SECOND: f64 = 100.0;
/// Size of a memory page. All supported platforms have the same value, except for kernels that are
/// built with large pages.
const PAGE_BYTES: u32 = 4096;

/// The numbers in `/proc/self`. A number that can't be read is `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Process {
    /// Resident memory.
    pub resident_bytes: Option<f64>,
    /// Processor time since the start of the process.
    pub cpu_seconds: Option<f64>,
    /// The number of open files and connections.
    pub open_files: Option<f64>,
    /// The number of threads.
    pub threads: Option<f64>,
}

/// The resident memory of this process, in bytes. `None` if `/proc` can't be read.
pub fn resident_bytes() -> Option<u64> {
    let statm = std::fs::read_to_string("/proc/self/statm").ok()?;
    Some(u64::from(resident_pages(&statm)?) * u64::from(PAGE_BYTES))
}

/// The number of open files at which this process can open only `left` more files before it reaches
/// its limit. The result is at least half of the limit, and `usize::MAX` if there is no limit or
/// the limit can't be read.
pub fn open_files_threshold(left: usize) -> usize {
    let limits = std::fs::read_to_string("/proc/self/limits").unwrap_or_default();
    soft_limit(&limits).map_or(usize::MAX, |limit| limit - left.min(limit / 2))
}

/// Finds the soft limit of open files in the text of `/proc/self/limits`.
fn soft_limit(limits: &str) -> Option<usize> {
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    line.split_whitespace().next()?.parse().ok() // fails for "unlimited"
}

/// Reads `/proc/self`.
pub(super) fn read() -> Process {
    let text = |name: &str| std::fs::read_to_string(format!("/proc/self/{name}")).ok();
    let stat = text("stat");
    let fields = stat.as_deref().map(stat_fields).unwrap_or_default();
    let field = |at: usize| fields.get(at).and_then(|text| text.parse::<f64>().ok());
    let files = std::fs::read_dir("/proc/self/fd").ok().map(Iterator::count);
    Process {
        resident_bytes: text("statm")
            .as_deref()
            .and_then(resident_pages)
            .map(|pages| f64::from(pages) * f64::from(PAGE_BYTES)),
        cpu_seconds: field(11)
            .zip(field(12))
            .map(|(user, system)| (user + system) / TICKS_A_SECOND),
        open_files: files.and_then(|count| u32::try_from(count).ok()).map(f64::from),
        threads: field(17),
    }
}

/// The fields of `stat` after the name of the program, which may contain spaces and parentheses.
fn stat_fields(stat: &str) -> Vec<&str> {
    let rest = stat.rsplit_once(')').map_or("", |(_, rest)| rest);
    rest.split_ascii_whitespace().collect()
}

fn resident_pages(statm: &str) -> Option<u32> {
    statm.split_ascii_whitespace().nth(1)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_with_parentheses_does_not_shift_the_fields() {
        let fields = stat_fields("1 (a) b) S 2 3");
        assert_eq!(fields, ["S", "2", "3"]);
    }

    #[test]
    fn soft_limit_of_open_files_is_parsed() {
        let limits = "Limit                     Soft Limit           Hard Limit           Units\n\
                      Max processes             31374                31374                processes\n\
                      Max open files            1024                 524288               files\n";
        assert_eq!(soft_limit(limits), Some(1024));
        assert_eq!(soft_limit("Max open files            unlimited            unlimited"), None);
        assert!(open_files_threshold(10) > 0);
    }

    #[test]
    fn resident_pages_are_the_second_field() {
        assert_eq!(resident_pages("10 3 1"), Some(3));
        assert_eq!(resident_pages("x"), None);
    }
}
