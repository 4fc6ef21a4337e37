//! Runs the scenarios that are scripts, so that one runner schedules and reports all tests.
//!
//! The first lines of each script say what it tests. It gets the program under test as its first argument.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::harness::{program, setting, shared_input, skip};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// The files of `tests/hosts` that are no scenario: tools, shared functions and benchmarks.
const NOT_SCENARIOS: [&str; 15] = [
    "common",
    "debian",
    "dry-run",
    "engines",
    "examples",
    "functions",
    "in-memory",
    "laptop",
    "machines",
    "steps",
    "compose",
    "release",
    "scale",
    "setup",
    "speed",
];

/// Defines a test for each script of `tests/hosts`, with the variables that shorten it.
macro_rules! scenarios {
    ($($name:ident: $variables:expr,)*) => {
        const SCENARIOS: &[&str] = &[$(stringify!($name)),*];

        mod hosts {
            $(#[test]
            fn $name() {
                let script = concat!("tests/hosts/", stringify!($name));
                super::run_on_hosts(std::path::Path::new(script), &[], &$variables);
            })*
        }
    };
}

scenarios! {
    anywhere: [("PARTS", "")],
    check: [],
    cni: [],
    containers: [],
    database: [("FAULTS", "power_cut partition")],
    drift: [("STEPS", "40"), ("SEED", "2")],
    harmless: [],
    image: [],
    join: [],
    lookups: [],
    names: [],
    networks: [],
    options: [],
    package: [],
    parity: [("STEPS", "25"), ("SEED", "2")],
    recipes: [],
    restart: [],
    services: [],
    traffic: [("PARTS", "switch backup removal"), ("SLOWDOWN", "3")],
    tunnel: [],
    tutorial: [],
}

#[test]
fn every_script_for_hosts_is_run() {
    let files = std::fs::read_dir(Path::new(ROOT).join("tests/hosts")).unwrap();
    let scripts: BTreeSet<_> = files
        .map(|file| file.unwrap().file_name().into_string().unwrap())
        .filter(|name| !name.contains(['.', '_']) && !NOT_SCENARIOS.contains(&name.as_str()))
        .collect();
    assert_eq!(scripts, SCENARIOS.iter().map(|name| (*name).to_owned()).collect());
}

#[test]
fn the_helm_chart() {
    run(Path::new(".ci/charts"), &[], &[]);
}

/// What earlier releases stored and offered still works.
mod released {
    use super::{run, run_on_hosts, shared_input};

    #[test]
    fn check() {
        let Some(script) = shared_input("released/check") else { return };
        run(&script, &[], &[]);
    }

    #[test]
    fn protocols() {
        let Some(script) = shared_input("released/protocols") else { return };
        run(&script, &[], &[]);
    }

    #[test]
    fn hosts() {
        let Some(script) = shared_input("released/hosts") else { return };
        run_on_hosts(&script, &[], &[]);
    }

    #[test]
    fn fleet() {
        let Some(script) = shared_input("released/fleet") else { return };
        run_on_empty_disk(&script, "42155b5");
    }

    #[test]
    fn fleet_with_backups() {
        let Some(script) = shared_input("released/fleet") else { return };
        run_on_empty_disk(&script, "2b8c2bd");
    }

    /// The script counts the open alerts, and its hosts would raise some if this machine's disk is nearly full.
    fn run_on_empty_disk(script: &std::path::Path, release: &str) {
        run_on_hosts("tests/hosts/in-memory".as_ref(), &[script.to_str().unwrap(), release], &[]);
    }
}

/// Runs a script that boots test hosts, if this machine has all that they are made of.
fn run_on_hosts(script: &Path, arguments: &[&str], variables: &[(&str, &str)]) {
    let has_all = "[ $(id -u) = 0 ] || { echo this needs root; exit 1; }
        exec 2>&1; for version in 28 26 20; do tests/hosts/engines has $version; done; tests/hosts/debian has";
    let answer = Command::new("sh").args(["-ec", has_all]).current_dir(ROOT).output().unwrap();
    if !answer.status.success() {
        return skip(&script.display().to_string(), String::from_utf8_lossy(&answer.stdout).trim());
    }
    run(script, arguments, variables);
}

/// Runs a script in the project's root. A variable that the caller has set wins over `variables`.
fn run(script: &Path, arguments: &[&str], variables: &[(&str, &str)]) {
    let program: PathBuf = program().canonicalize().expect("the program under test exists");
    let mut command = Command::new(Path::new(ROOT).join(script));
    command.arg(program).args(arguments).current_dir(ROOT).stdin(Stdio::null());
    command.envs(variables.iter().copied().filter(|(name, _)| setting(name).is_none()));
    let status = command.status().expect("the script starts");
    assert!(status.success(), "{}: {status}", script.display());
}
