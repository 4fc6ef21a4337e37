//! A member that runs `portolan etcd`, or the real etcd with the same flags.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::etcd::harness::Endpoint;
use crate::harness::{free_address, program, until};

pub(crate) const LIMIT: Duration = Duration::from_mins(1);

/// A member, whose name is its address. Dropping it kills it.
pub(crate) struct Member {
    pub(crate) address: Ipv4Addr,
    pub(crate) peer_url: String,
    folder: TempDir,
    child: Option<Child>,
}

impl Member {
    pub(crate) fn new() -> Self {
        let (address, folder) = (free_address(), TempDir::new().expect("a temporary folder"));
        std::os::unix::fs::symlink(program(), folder.path().join("etcd"))
            .expect("a link to the program");
        Self { address, peer_url: format!("http://{address}:2380"), folder, child: None }
    }

    /// A file in the member's working folder. Its data folder is `data`.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(crate) fn endpoint(&self) -> Endpoint {
        Endpoint::at(self.address)
    }

    /// A command with the flags that etcd and `etcdutl snapshot restore` share.
    pub(crate) fn command(&self, program: &Path, words: &[&str]) -> Command {
        let mut command = Command::new(program);
        command.env_clear().current_dir(&self.folder).kill_on_drop(true).args(words);
        command.args([
            "--name",
            &self.address.to_string(),
            "--data-dir=data",
            "--initial-advertise-peer-urls",
            &self.peer_url,
        ]);
        command
    }

    /// Starts our program under the name `etcd`.
    pub(crate) fn start(&mut self, flags: &[&str]) -> &mut Self {
        self.start_program(&self.path("etcd"), flags)
    }

    pub(crate) fn start_program(&mut self, program: &Path, flags: &[&str]) -> &mut Self {
        let url = self.endpoint().url();
        let mut command =
            self.command(program, &["--listen-client-urls", &url, "--advertise-client-urls", &url]);
        command
            .env("ETCD_LISTEN_PEER_URLS", &self.peer_url)
            .env("NOTIFY_SOCKET", self.path("notify"))
            .args(flags);
        command.stderr(File::create(self.path("log")).expect("a log file"));
        self.child = Some(command.spawn().expect("the member starts"));
        self
    }

    fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap_or_default()
    }

    pub(crate) async fn logs(&self, text: &str) {
        until(&format!("{} logs {text:?}", self.address), LIMIT, || async {
            self.log().contains(text).then_some(())
        })
        .await;
    }

    pub(crate) async fn is_ready(&self) {
        self.logs("ready to serve client requests").await;
    }

    /// Waits for the end of the process, and returns its exit code.
    pub(crate) async fn exit_code(&mut self) -> Option<i32> {
        let mut child = self.child.take().expect("the member was started");
        tokio::time::timeout(LIMIT, child.wait())
            .await
            .expect("the member ends")
            .expect("it has a status")
            .code()
    }

    pub(crate) async fn fails_with(&mut self, text: &str) {
        assert_eq!(self.exit_code().await, Some(1));
        assert!(self.log().contains(text), "the log lacks {text:?}");
    }

    pub(crate) async fn stop(&mut self, signal: Signal) -> Option<i32> {
        let id =
            self.child.as_ref().and_then(Child::id).and_then(|id| Pid::from_raw(id.cast_signed()));
        kill_process(id.expect("the member runs"), signal).expect("the signal is sent");
        self.exit_code().await
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("log of {}:\n{}", self.address, self.log());
        }
    }
}

/// The flag `--initial-cluster` for these members.
pub(crate) fn initial_cluster(members: &[&Member]) -> String {
    let pairs: Vec<String> =
        members.iter().map(|member| format!("{}={}", member.address, member.peer_url)).collect();
    format!("--initial-cluster={}", pairs.join(","))
}
