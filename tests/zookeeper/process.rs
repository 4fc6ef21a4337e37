//! A server that runs `portolan zookeeper`.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::process::{Child, Command};
use zookeeper_proto::{Client, CreateMode};

use super::ensemble::word;
use crate::harness::{free_address, program, until};

pub(crate) const LIMIT: Duration = Duration::from_mins(1);

/// A server with its folder. Dropping it kills it.
pub(crate) struct Server {
    pub(crate) id: usize,
    pub(crate) host: Ipv4Addr,
    folder: TempDir,
    child: Option<Child>,
}

impl Server {
    pub(crate) fn new(index: usize) -> Self {
        Self {
            id: index + 1,
            host: free_address(),
            folder: TempDir::new().expect("a temporary folder"),
            child: None,
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(crate) fn address(&self) -> SocketAddr {
        (self.host, 2181).into()
    }

    pub(crate) fn line(&self, role: &str) -> String {
        format!("server.{}={}:2888:3888:{role}\n", self.id, self.host)
    }

    pub(crate) fn start(&mut self, keys: &str) -> &mut Self {
        let file = format!(
            "dataDir=.\ndataLogDir=wal\nclientPort=2181\nclientPortAddress={}\n{keys}",
            self.host
        );
        fs::write(self.path("zoo.cfg"), file).expect("the file is written");
        fs::write(self.path("myid"), self.id.to_string()).expect("the id is written");
        let mut command = Command::new(program());
        command.args(["zookeeper", "zoo.cfg"]).current_dir(&self.folder).kill_on_drop(true);
        command.env_clear().env("SERVER_JVMFLAGS", "-Xmx1g -Dzookeeper.4lw.commands.whitelist=*");
        command.stderr(File::create(self.path("log")).expect("a log file"));
        self.child = Some(command.spawn().expect("the server starts"));
        self
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap_or_default()
    }

    pub(crate) async fn logs(&self, text: &str) {
        until(&format!("server.{} logs {text:?}", self.id), LIMIT, || async {
            self.log().contains(text).then_some(())
        })
        .await;
    }

    pub(crate) async fn answers(&self, asked: &str, text: &str) {
        let probe =
            || async { word(self.address(), asked).await.filter(|answer| answer.contains(text)) };
        until(&format!("server.{} answers {text:?}", self.id), LIMIT, probe).await;
    }

    pub(crate) async fn mode(&self) -> Option<String> {
        let answer = word(self.address(), "srvr").await?;
        answer.lines().find_map(|line| line.strip_prefix("Mode: ")).map(str::to_owned)
    }

    pub(crate) async fn create(&self, path: &str) {
        let attempt = || async {
            let mut client = Client::connect(self.address()).await.ok()?;
            drop(client.create(path, b"", CreateMode::Persistent).await); // an earlier attempt may have succeeded
            client.exists(path).await.ok()?
        };
        until(&format!("server.{} creates {path}", self.id), LIMIT, attempt).await;
    }

    /// The first answer counts, because a server must never show an empty tree in place of the real one.
    pub(crate) async fn has(&self, path: &str) -> bool {
        let attempt =
            || async { Client::connect(self.address()).await.ok()?.exists(path).await.ok() };
        until(&format!("server.{} serves", self.id), LIMIT, attempt).await.0.is_some()
    }

    pub(crate) async fn exit_code(&mut self) -> Option<i32> {
        let mut child = self.child.take().expect("the server was started");
        tokio::time::timeout(LIMIT, child.wait())
            .await
            .expect("the server ends")
            .expect("it has a status")
            .code()
    }

    pub(crate) async fn fails_with(&mut self, text: &str) {
        assert_eq!(self.exit_code().await, Some(1));
        assert!(self.log().contains(text), "the log lacks {text:?}");
    }

    fn signal(&self, signal: Signal) {
        let id =
            self.child.as_ref().and_then(Child::id).and_then(|id| Pid::from_raw(id.cast_signed()));
        kill_process(id.expect("the server runs"), signal).expect("the signal is sent");
    }

    pub(crate) fn pause(&self) {
        self.signal(Signal::STOP);
    }

    pub(crate) async fn stop(&mut self) -> &mut Self {
        self.logs("binding to port").await;
        self.signal(Signal::TERM);
        assert_eq!(self.exit_code().await, Some(0));
        let log = self.log();
        assert!(log.rsplit_once("stopping raft").is_some_and(|(_, rest)| !rest.contains("ERROR")));
        self
    }

    pub(crate) async fn kill(&mut self) -> &mut Self {
        self.child.take().expect("the server was started").kill().await.expect("it ends");
        self
    }

    /// Removes all data.
    pub(crate) fn wipe(&mut self) -> &mut Self {
        self.lose("portolan").lose("wal")
    }

    pub(crate) fn lose(&mut self, folder: &str) -> &mut Self {
        fs::remove_dir_all(self.path(folder)).expect("the folder is there");
        self
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("log of server.{}:\n{}", self.id, self.log());
        }
    }
}

pub(crate) fn participants(servers: &[&Server]) -> String {
    servers.iter().map(|server| server.line("participant")).collect()
}
