//! Tests that a clock skew affects one running process and no others.

use std::process::Command;

use portolan_jepsen::lab::clock::{Clock, ClockKind, Skew};
use portolan_jepsen::lab::process::{Daemon, Program};

use crate::harness::{skip, wait_until};

/// A script that repeatedly prints the time that its process sees, in seconds.
const PRINT_TIME: &str = "while :; do date +%s; sleep 0.05; done";

fn now() -> i64 {
    let out = Command::new("date").arg("+%s").output().expect("date starts");
    String::from_utf8_lossy(&out.stdout).trim().parse().expect("seconds")
}

#[test]
fn clock_jumps_in_a_running_process() {
    let folder = tempfile::tempdir().unwrap();
    let clock = match Clock::new(folder.path().join("clock"), ClockKind::Wall) {
        Ok(clock) => clock,
        Err(reason) => return skip("clock_jumps_in_a_running_process", &reason.to_string()),
    };
    let mut program =
        Program::new("date", "sh", folder.path().join("log")).args(["-c", PRINT_TIME]);
    program.environment = clock.environment();
    let daemon = Daemon::start_outside(program).unwrap();
    let ahead = || {
        let log = std::fs::read_to_string(daemon.log()).unwrap_or_default();
        let last = log.lines().last().and_then(|line| line.parse::<i64>().ok());
        last.map_or(i64::MAX, |last| last - now())
    };
    wait_until("it shows the right time", || ahead().abs() <= 1);
    clock.set(Skew { ahead_ms: 3_600_000, percent: 100 }).unwrap();
    wait_until("it is an hour ahead", || (ahead() - 3600).abs() <= 1);
    clock.set(Skew { ahead_ms: -120_000, percent: 100 }).unwrap();
    wait_until("it is two minutes behind", || (ahead() + 120).abs() <= 1);
    clock.set(Skew::NONE).unwrap();
    wait_until("it shows the right time again", || ahead().abs() <= 1);
}

#[test]
fn time_runs_faster_for_one_process() {
    let folder = tempfile::tempdir().unwrap();
    let clock = match Clock::new(folder.path().join("clock"), ClockKind::Both) {
        Ok(clock) => clock,
        Err(reason) => return skip("time_runs_faster_for_one_process", &reason.to_string()),
    };
    clock.set(Skew { ahead_ms: 0, percent: 1000 }).unwrap();
    let mut program = Program::new("date", "sh", folder.path().join("log"));
    program = program.args(["-c", "date +%s; sleep 20; date +%s"]);
    program.environment = clock.environment();
    let started = now();
    let mut daemon = Daemon::start_outside(program).unwrap();
    let mut ended = || daemon.wait_for_exit(std::time::Duration::from_millis(10)).is_some();
    wait_until("it has slept 20 of its seconds", &mut ended);
    let took = now() - started;
    let log = std::fs::read_to_string(daemon.log()).unwrap();
    let seen: Vec<i64> = log.lines().map(|line| line.parse().expect("seconds")).collect();
    assert!((1..=4).contains(&took), "{took} s");
    assert!(seen.len() == 2 && seen[1] - started >= 10, "{started} {seen:?}");
}
