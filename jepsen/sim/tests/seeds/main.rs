//! Tests that the simulation is deterministic, so that a seed can be replayed.

use std::process::Command;

/// Runs a seed and returns its outcome as one line of JSON.
fn run_seed(seed: u64) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_portolan-sim"));
    let output = command.args(["one", "--json", "--seed", &seed.to_string()]).output();
    let output = output.expect("the simulation runs");
    let text = String::from_utf8(output.stdout).expect("the output is UTF-8");
    assert!(text.contains("\"trace\""), "seed {seed}: {text}");
    text
}

/// The trace, operations, faults and verdict must be byte-identical in every run.
#[test]
fn a_seed_replays_to_the_same_trace() {
    for seed in [3, 7, 9] {
        assert_eq!(run_seed(seed), run_seed(seed), "seed {seed}");
    }
}

#[test]
fn seeds_differ() {
    assert_ne!(run_seed(1), run_seed(2));
}
