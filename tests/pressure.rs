//! Tests that a few busy clients make no request of the others fail, with a short run of
//! `tests/peers/pressure`.
//!
//! `make long NAME=pressure` runs the same cases at full length against the release program, and also limits
//! how long the others wait. It also measures the memory that a server keeps after heavy work.

use std::process::Stdio;

use tokio::process::Command;

use crate::harness::{is_consul, program, skip};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/peers/pressure");
/// The number of keys under a large prefix.
const KEYS: &str = "30000";

async fn run_case(case: &str) {
    if is_consul() {
        return skip(case, "Consul makes others wait in some of these cases");
    }
    if Command::new("python3").arg("--version").output().await.is_err() {
        return skip(case, "no python3 here");
    }
    let mut command = Command::new("python3");
    command.arg(SCRIPT).args(["--keys", KEYS, "--untimed"]).arg(program()).arg(case);
    let ran = command.stdin(Stdio::null()).kill_on_drop(true).output().await;
    let ran = ran.expect("the script starts");
    let output = String::from_utf8_lossy(&ran.stdout);
    let errors = String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success(), "{output}{errors}");
}

#[tokio::test]
async fn idle_connections_do_not_take_the_files_of_the_store() {
    run_case("idle-connections").await;
}

#[tokio::test]
async fn a_large_delete() {
    run_case("delete-folder").await;
}

#[tokio::test]
async fn a_large_delete_on_three_servers() {
    run_case("delete-folder-cluster").await;
}

#[tokio::test]
async fn a_large_restore() {
    run_case("restore").await;
}

#[tokio::test]
async fn costly_filters() {
    run_case("costly-requests").await;
}

#[tokio::test]
async fn callers_that_read_nothing() {
    run_case("slow-readers").await;
}

#[tokio::test]
async fn bodies_that_arrive_slowly() {
    run_case("slow-bodies").await;
}

#[tokio::test]
async fn stalled_dns_connections() {
    run_case("dns-tcp").await;
}
