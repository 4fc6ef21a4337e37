//! Runs the scenarios that are scripts, so that one runner schedules and reports all tests.
//!
//! The first lines of each script say what it tests. It gets the program under test as its first argument.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::harness::{has_programs, program, setting, skip};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// The files of `tests/hosts` that are no scenario: tools, shared functions, benchmarks, and what only `tests/long` runs.
const NOT_SCENARIOS: [&str; 18] = [
    "common",
    "debian",
    "dry-run",
    "engines",
    "examples",
    "functions",
    "images",
    "laptop",
    "machines",
    "steps",
    "compose",
    "scale",
    "speed",
    "standby-machine",
    "standby-speed",
    "standby-fleet",
    "standby-faults",
    "up-speed",
];

/// The scripts that only the module `before_release` runs.
const BEFORE_RELEASE: [&str; 3] = ["release", "setup", "traffic"];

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
    libclang: [],
    lookups: [],
    names: [],
    networks: [],
    options: [],
    package: [],
    parity: [("STEPS", "25"), ("SEED", "2")],
    recipes: [],
    restart: [],
    services: [],
    substitute: [],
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
    assert_eq!(
        scripts,
        SCENARIOS.iter().chain(&BEFORE_RELEASE).map(|name| (*name).to_owned()).collect()
    );
}

#[test]
fn the_helm_chart() {
    if has_programs(&["python3"]) {
        run(Path::new(".ci/charts"), &[], &[]);
    }
}

#[test]
fn the_values_of_the_helm_chart() {
    if has_programs(&["python3"]) {
        run(Path::new(".ci/charts"), &["values"], &[]);
    }
}

#[test]
fn the_install_script() {
    if has_programs(&["python3", "curl", "openssl"]) {
        run(Path::new("tests/packaging/install"), &[], &[]);
    }
}

/// What earlier releases stored and offered still works.
mod released {
    use super::{has_programs, run};
    use crate::harness::{last_release, released, releases};

    #[test]
    fn check() {
        run_check(&[]);
    }

    pub(super) fn run_check(arguments: &[&str]) {
        if releases().all(|commit| released(commit).is_some())
            && has_programs(&["python3", "dig", "jq"])
        {
            run("tests/released/check".as_ref(), arguments, &[]);
        }
    }

    #[test]
    fn protocols() {
        // The earlier releases have only Consul's protocol.
        for commit in releases().skip_while(|commit| *commit != "2b8c2bd") {
            if let Some(release) = released(commit)
                && has_programs(&["python3"])
            {
                let mut arguments = vec![release.to_str().unwrap()];
                if commit == last_release() {
                    arguments.push("rolling");
                }
                run("tests/released/protocols".as_ref(), &arguments, &[]);
            }
        }
    }
}

/// The scripts of `make test-release`.
mod before_release {
    use std::path::Path;
    use std::process::Command;

    use super::{ROOT, run_on_hosts, setting, skip};

    /// The clocks of emulated machines run slower, so that a debug program meets its deadlines.
    const SLOW: (&str, &str) = ("SLOWDOWN", "3");

    fn run(script: &str, variables: &[(&str, &str)]) {
        run_on_hosts(Path::new(script), &[], variables);
    }

    #[test]
    fn hosts_anywhere_move_and_lose_their_relay() {
        run("tests/hosts/anywhere", &[]);
    }

    #[test]
    fn setup_with_mistakes() {
        run("tests/hosts/setup", &[("PART", "mistakes")]);
    }

    #[test]
    fn setup_with_firewalls_and_sudo_rs() {
        run("tests/hosts/setup", &[("PART", "hardened")]);
    }

    #[test]
    fn setup_with_an_upgrade_from_the_last_release() {
        run("tests/hosts/setup", &[("PART", "upgrade")]);
    }

    #[test]
    fn the_tutorial_needs_only_the_files_of_the_release() {
        run("tests/hosts/tutorial", &[]);
    }

    #[test]
    fn servers_of_each_release_are_upgraded() {
        super::released::run_check(&["all"]);
    }

    #[test]
    fn networks_of_2d4a3ae_are_upgraded() {
        run_on_hosts(Path::new("tests/released/hosts"), &["2d4a3ae"], &[]);
    }

    #[test]
    fn networks_of_the_last_release_are_upgraded() {
        run("tests/released/hosts", &[]);
    }

    #[test]
    fn machines_encrypt_their_traffic() {
        run(
            "tests/hosts/traffic",
            &[("PARTS", "refusal switch backup port mtu reboot removal"), SLOW],
        );
    }

    #[test]
    fn machines_are_upgraded_and_encrypted() {
        run("tests/hosts/traffic", &[("PARTS", "upgrade"), SLOW]);
    }

    #[test]
    fn machines_follow_the_tutorial() {
        run("tests/hosts/tutorial", &[("KIND", "machines")]);
    }

    #[test]
    fn the_chart_loses_no_write_on_kubernetes() {
        super::run(Path::new("tests/kubernetes/chart"), &[], &[("PARTS", "lifecycle")]);
    }

    /// These parts share one cluster.
    #[test]
    fn the_chart_keeps_its_rules_on_kubernetes() {
        let parts = "partition scaling correction rendering recipes";
        super::run(Path::new("tests/kubernetes/chart"), &[], &[("PARTS", parts)]);
    }

    #[test]
    fn the_files_of_the_release_are_published() {
        run("tests/packaging/publish", &[]);
    }

    #[test]
    fn the_files_of_the_release_work_on_other_systems() {
        let root = Path::new(ROOT);
        let files = root.join(setting("DIST").as_deref().unwrap_or("target/dist"));
        if !files.join("SHA256SUMS").exists() || !rustix::process::geteuid().is_root() {
            return skip("other systems", "it needs root, and the files of `make release`");
        }

        let systems = setting("SYSTEMS").unwrap_or_default();
        let status = Command::new(root.join("tests/hosts/release"))
            .args(systems.split_whitespace())
            .status();
        assert!(status.unwrap().success());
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
