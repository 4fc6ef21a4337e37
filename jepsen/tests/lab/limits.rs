//! Tests that resource limits and system call faults affect the targeted process.

use std::fs;

use portolan_jepsen::lab::pressure::{Group, Pressure};
use portolan_jepsen::lab::process::{Daemon, Program};
use portolan_jepsen::lab::syscalls::{SyncFault, Tracer};

use crate::harness::{skip, wait_until};

fn daemon(folder: &tempfile::TempDir, script: &str) -> Daemon {
    let program = Program::new("victim", "bash", folder.path().join("log")).args(["-c", script]);
    Daemon::start_outside(program).expect("it starts")
}

fn log(daemon: &Daemon) -> String {
    fs::read_to_string(daemon.log()).unwrap_or_default()
}

#[test]
fn resource_limits_apply_to_the_process() {
    let group = match Group::new("test") {
        Ok(group) => group,
        Err(reason) => return skip("resource_limits_apply_to_the_process", &reason.to_string()),
    };
    let folder = tempfile::tempdir().unwrap();
    // Each iteration opens twenty descriptors and then starts twenty children.
    let script = "while :; do
        (for n in {1..20}; do exec {fd}</dev/null || exit 1; done) && echo files
        (for n in {1..20}; do sleep 0.1 || exit 1 & done; wait) && echo children
        sleep 0.05
    done";
    let victim = daemon(&folder, script);
    let pid = victim.pid().unwrap();
    let count_lines = |word: &str| log(&victim).lines().filter(|line| *line == word).count();
    wait_until("it runs without limits", || {
        count_lines("files") > 0 && count_lines("children") > 0
    });
    group.apply_pressure(pid, Pressure::Files(20)).unwrap();
    wait_until("it runs out of descriptors", || log(&victim).contains("Too many open files"));
    let before = count_lines("files");
    crate::harness::sleep_ms(500);
    assert!(count_lines("files") <= before + 1, "it opens more than it may");
    group.clear_limits(Some(pid)).unwrap();
    wait_until("it can open files again", || count_lines("files") > before + 1);

    group.apply_pressure(pid, Pressure::Threads(8)).unwrap();
    wait_until("a fork fails", || log(&victim).contains("fork: "));
    drop(victim);
    group.clear_limits(None).unwrap();

    let script = "sleep 0.3; x=$(head -c 60000000 /dev/zero | tr '\\0' x); echo had all";
    let mut victim = daemon(&folder, script);
    group.apply_pressure(victim.pid().unwrap(), Pressure::Memory(16 << 20)).unwrap();
    let ended = || victim.wait_for_exit(std::time::Duration::from_millis(10)).is_some();
    wait_until("it ends", ended);
    assert!(!log(&victim).contains("had all"), "it had more memory than it may");
    group.clear_limits(None).unwrap();

    let victim = daemon(&folder, "while :; do :; done");
    let pid = victim.pid().unwrap();
    let used = || {
        let process = procfs::process::Process::new(pid.cast_signed()).unwrap();
        process.stat().unwrap().utime
    };
    group.apply_pressure(pid, Pressure::Processor(10)).unwrap();
    let before = used();
    crate::harness::sleep_ms(1000);
    let ticks = used() - before;
    assert!(ticks <= 30, "{ticks} ticks of 10 ms in a second, where it may have 10");
}

#[test]
fn syncs_can_fail_or_be_slow() {
    let folder = tempfile::tempdir().unwrap();
    let script = "while :; do echo >a; sync -d a && echo well; sleep 0.05; done";
    let mut program = Program::new("victim", "sh", folder.path().join("log"));
    program = program.args(["-c", script]);
    program.folder = Some(folder.path().to_owned());
    let victim = Daemon::start_outside(program).unwrap();
    wait_until("it syncs", || log(&victim).contains("well"));
    let strace = folder.path().join("strace");
    let tracer = Tracer::attach(victim.pid().unwrap(), SyncFault::Fails, &strace).unwrap();
    let failed = || log(&victim).contains("Input/output error");
    let refused = || fs::read_to_string(&strace).unwrap_or_default();
    wait_until("a sync fails, or strace reports an error", || failed() || !refused().is_empty());
    if !failed() {
        return skip("syncs_can_fail_or_be_slow", &refused());
    }
    drop(tracer);
    let before = log(&victim).matches("well").count();
    wait_until("it syncs again", || log(&victim).matches("well").count() > before + 1);
    let slow = SyncFault::Slow { delay_us: 400_000 };
    let _tracer = Tracer::attach(victim.pid().unwrap(), slow, &strace).unwrap();
    crate::harness::sleep_ms(500);
    let before = log(&victim).matches("well").count();
    crate::harness::sleep_ms(1000);
    let synced = log(&victim).matches("well").count() - before;
    assert!((1..=3).contains(&synced), "{synced} syncs of 0.4 s in a second");
}
