//! Reads the memory, processor time and open files of this process.

use std::time::Duration;

use procfs::process;

use super::resources::resident_bytes;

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

/// Reads `/proc/self`.
#[expect(clippy::cast_precision_loss, reason = "metrics are floats, and these numbers are small")]
pub(super) fn read() -> Process {
    let Ok(own) = process::Process::myself() else { return Process::default() };
    let stat = own.stat().ok();
    let time = |ticks: u64| Duration::from_millis(ticks * 1000 / procfs::ticks_per_second());
    Process {
        resident_bytes: resident_bytes().map(|bytes| bytes as f64),
        cpu_seconds: stat.as_ref().map(|stat| time(stat.utime + stat.stime).as_secs_f64()),
        open_files: own.fd_count().ok().map(|count| count as f64),
        threads: stat.map(|stat| stat.num_threads as f64),
    }
}

#[cfg(test)]
mod tests {
    use super::super::open_files_threshold;
    use super::*;

    #[test]
    fn this_process_can_be_described() {
        let Process { resident_bytes, cpu_seconds, open_files, threads } = read();
        assert!(resident_bytes > Some(1e6) && cpu_seconds.is_some());
        assert!(open_files >= Some(3.0) && threads >= Some(1.0));
        assert_eq!(open_files_threshold(0) - open_files_threshold(10), 10);
    }
}
