//! The program refuses choices that a measurement would ignore.

use std::process::Command;

#[test]
fn choices_that_do_not_fit_the_mode_are_refused() {
    for (line, why) in [
        ("--watchers 5", "--etcd-api"),
        ("--etcd-api --burst 5", "cannot be used with"),
        ("--etcd-api --row memory", "no such program"),
        ("--etcd-api --row dns-srv", "no such row"),
        ("--row put-shared", "no such row"),
        ("--etcd-api --row get --watchers 5", "--watchers: no selected row"),
        ("--etcd-api --etcd-benchmark /no/tool", "/no/tool is missing"),
        ("--etcd-api --before old --only ours,etcd", "--before: no selected row or system"),
        ("--zookeeper-api --row get --keys 5", "--keys: no selected row"),
        ("--zookeeper-api --row mixed --only zookeeper", "needs ours or before"),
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
