//! What the tests of authentication and TLS share.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use tokio::process::Command;
use tokio::time::timeout;

use super::ensemble::word;
use super::real::Release;
use crate::clients::program::Program;
use crate::harness::{program, until};

pub(super) const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/zookeeper/security");
pub(super) const LIMIT: Duration = Duration::from_mins(2);

/// Runs a program that must succeed, and returns the lines of its output.
pub(super) async fn lines_of(command: &mut Command) -> Vec<String> {
    let output = timeout(LIMIT, command.kill_on_drop(true).output()).await;
    let output = output.expect("the program ends").expect("the program starts");
    eprintln!("{}", String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{command:?}");
    String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect()
}

/// Runs `Logins.java` in a folder, which may have a `jaas.conf`.
pub(super) async fn java_logins(
    release: &Release,
    folder: &Path,
    logins: &[String],
) -> Vec<String> {
    let mut java = release.java();
    if folder.join("jaas.conf").exists() {
        java.arg("-Djava.security.auth.login.config=jaas.conf");
    }
    // Without this, Java asks DNS for the server's name.
    java.arg("-Djdk.net.hosts.file=/dev/null").arg(format!("{SCRIPTS}/Logins.java"));
    lines_of(java.args(logins).current_dir(folder)).await
}

/// Starts `portolan zookeeper` in the folder `files`, with more lines of `zoo.cfg`, and waits until it serves.
pub(super) async fn standalone(address: SocketAddr, files: &Path, settings: &str) -> Program {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let server = Program::start_in("portolan zookeeper", folder, |folder| {
        let (file, data, host, port) =
            (folder.join("zoo.cfg"), folder.join("data"), address.ip(), address.port());
        let text = format!(
            "dataDir={}\nclientPortAddress={host}\nclientPort={port}\n{settings}\n",
            data.display()
        );
        std::fs::write(&file, text).expect("the settings are written");
        let mut command = Command::new(program());
        command.arg("zookeeper").arg(file).current_dir(files).env_clear();
        if files.join("jaas.conf").exists() {
            command.env("SERVER_JVMFLAGS", "-Djava.security.auth.login.config=jaas.conf");
        }
        command
    });
    let probe = || async { word(address, "srvr").await.filter(|text| text.contains("Mode: ")) };
    until("the server serves", LIMIT, probe).await;
    server
}

pub(super) async fn logged(server: &Program, text: &str) {
    until(text, LIMIT, || async { server.output().contains(text).then_some(()) }).await;
}
