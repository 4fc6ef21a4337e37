//! The program refuses choices that a measurement would ignore.

use std::process::Command;

#[test]
fn choices_that_do_not_fit_the_mode_are_refused() {
    for (line, why) in [
        ("--watchers 5", "--etcd-api"),
        ("--etcd-api --row get", "cannot be used with"),
        ("--etcd-api --only ours,consul", "only ours, before or etcd"),
        ("--etcd-api --watchers 5", "no such program"),
        ("--sessions 5", "--zookeeper-api"),
        ("--only zookeeper", "add --zookeeper-api"),
        ("--zookeeper-api --only etcd", "only ours, before or zookeeper"),
        ("--zookeeper-api --sessions 5", "no such program"),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_portolan-bench"));
        let output = command.arg("--ours=/no/such/file").args(line.split(' ')).output().unwrap();
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && text.contains(why), "{line}: {text}");
    }
}
