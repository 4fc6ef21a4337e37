//! `portolan zookeeper zoo.cfg`: the first start, lost disks, changed lines, TLS, and the ways in and out.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::process::{Child, Command};
use zookeeper_proto::{Client, CreateMode};

use super::ensemble::{Ensemble, word};
use crate::etcd::operating::{admin_socket, open_port, snapshot};
use crate::harness::{command, free_address, is_consul, program, until};

const LIMIT: Duration = Duration::from_mins(1);

/// A server with its folder. Dropping it kills it.
struct Server {
    id: usize,
    host: Ipv4Addr,
    folder: TempDir,
    child: Option<Child>,
}

impl Server {
    fn new(index: usize) -> Self {
        Self {
            id: index + 1,
            host: free_address(),
            folder: TempDir::new().expect("a temporary folder"),
            child: None,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn address(&self) -> SocketAddr {
        (self.host, 2181).into()
    }

    fn line(&self, role: &str) -> String {
        format!("server.{}={}:2888:3888:{role}\n", self.id, self.host)
    }

    fn start(&mut self, keys: &str) -> &mut Self {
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

    fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap_or_default()
    }

    async fn logs(&self, text: &str) {
        until(&format!("server.{} logs {text:?}", self.id), LIMIT, || async {
            self.log().contains(text).then_some(())
        })
        .await;
    }

    async fn answers(&self, asked: &str, text: &str) {
        let probe =
            || async { word(self.address(), asked).await.filter(|answer| answer.contains(text)) };
        until(&format!("server.{} answers {text:?}", self.id), LIMIT, probe).await;
    }

    async fn create(&self, path: &str) {
        let attempt = || async {
            let mut client = Client::connect(self.address()).await.ok()?;
            drop(client.create(path, b"", CreateMode::Persistent).await); // an earlier attempt may have succeeded
            client.exists(path).await.ok()?
        };
        until(&format!("server.{} creates {path}", self.id), LIMIT, attempt).await;
    }

    /// The first answer counts, because a server must never show an empty tree in place of the real one.
    async fn has(&self, path: &str) -> bool {
        let attempt =
            || async { Client::connect(self.address()).await.ok()?.exists(path).await.ok() };
        until(&format!("server.{} serves", self.id), LIMIT, attempt).await.0.is_some()
    }

    async fn exit_code(&mut self) -> Option<i32> {
        let mut child = self.child.take().expect("the server was started");
        tokio::time::timeout(LIMIT, child.wait())
            .await
            .expect("the server ends")
            .expect("it has a status")
            .code()
    }

    async fn fails_with(&mut self, text: &str) {
        assert_eq!(self.exit_code().await, Some(1));
        assert!(self.log().contains(text), "the log lacks {text:?}");
    }

    async fn stop(&mut self) -> &mut Self {
        self.logs("binding to port").await;
        let id =
            self.child.as_ref().and_then(Child::id).and_then(|id| Pid::from_raw(id.cast_signed()));
        kill_process(id.expect("the server runs"), Signal::TERM).expect("the signal is sent");
        assert_eq!(self.exit_code().await, Some(0));
        let log = self.log();
        assert!(log.split_once("stopping raft").is_some_and(|(_, rest)| !rest.contains("ERROR")));
        self
    }

    fn lose(&mut self, folder: &str) -> &mut Self {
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

fn participants(servers: &[&Server]) -> String {
    servers.iter().map(|server| server.line("participant")).collect()
}

#[tokio::test]
async fn a_majority_starts_and_a_lost_disk_loses_no_write() {
    let [mut a, mut b, mut c] = std::array::from_fn(Server::new);
    let lines = participants(&[&a, &b, &c]);
    a.start(&lines).answers("ruok", "imok").await;
    b.start(&lines).create("/first").await;
    assert!(c.start(&lines).has("/first").await);
    c.stop().await;
    a.create("/second").await;
    a.stop().await;
    b.stop().await.start("").fails_with("belongs to an ensemble").await;
    b.lose("wal").start(&lines).fails_with("portolan-log is missing").await;

    // These two are a majority of the lines, but neither has the second write.
    c.start(&lines);
    b.lose("portolan").start(&lines).logs("waits until the ensemble adds it").await;
    a.start(&lines);
    assert!(b.has("/second").await);
    drop(a);
    c.create("/third").await;
}

#[tokio::test]
async fn without_autocreate_only_a_majority_with_the_marker_starts_an_empty_tree() {
    let [mut a, mut b] = std::array::from_fn(Server::new);
    let keys = ["db.autocreate=false\n", &participants(&[&a, &b])].concat();
    let markers = [a.path("initialize"), b.path("wal/initialize")];
    fs::write(&markers[0], "").unwrap();
    a.start(&keys);
    b.start(&keys).logs("create the file `initialize`").await;
    a.logs("and have the file `initialize`").await;
    fs::write(&markers[1], "").unwrap();
    a.create("/kept").await;
    assert!(b.has("/kept").await);
    assert!(!markers.iter().any(|marker| marker.exists()));
    assert!(a.stop().await.start(&keys).has("/kept").await);
}

#[tokio::test]
async fn without_autocreate_a_standalone_server_waits_for_the_marker() {
    let mut server = Server::new(0);
    server.start("db.autocreate=false").logs("create the file `initialize`").await;
    assert!(!server.log().contains("ready to serve clients"));
    fs::write(server.path("initialize"), "").unwrap();
    server.create("/first").await;
    assert!(!server.path("initialize").exists());
}

#[tokio::test]
async fn backups_move_a_tree_to_an_agent_and_back() -> anyhow::Result<()> {
    if is_consul() {
        return Ok(());
    }
    let (mut server, agents) = (Server::new(0), Ensemble::start(1, &[]).await);
    server.start("").create("/there").await;
    let (agent, file) = (agents.server(0), server.path("backup").display().to_string());
    let url = "http://localhost/v1/internal/zookeeper/tree";
    let [of_server, of_agent] =
        [server.path("portolan/admin.sock"), agent.data_dir().join("admin.sock")]
            .map(|socket| base::http_client::builder().unix_socket(socket).build().unwrap());
    let backup = of_server.get(url).send().await?.bytes().await?;
    fs::write(&file, &backup)?;
    assert_eq!(of_agent.put(url).body(backup).send().await?.status(), 200);
    let target = format!("-http-addr={}", admin_socket(agent));
    let (_, output) = command(&["snapshot", "restore", &target, &file], &[]).await;
    assert!(output.contains(url), "{output}");
    let (_, output) = command(&["snapshot", "inspect", &file], &[]).await;
    assert!(output.contains("gzip -t"), "{output}");

    let mut client = Client::connect(agents.address(0)).await?;
    client.create("/there/back", b"", CreateMode::Persistent).await?;
    for (source, lost_bytes, status, text) in [
        (open_port(agent), 0, 400, "has no tree"),
        (admin_socket(agent), 1, 400, "damaged"),
        (admin_socket(agent), 0, 200, ""),
    ] {
        snapshot(&source, "save", &file).await;
        let mut backup = fs::read(&file)?;
        backup.truncate(backup.len() - lost_bytes);
        let answer = of_server.put(format!("{url}?overwrite")).body(backup).send().await?;
        assert_eq!(answer.status(), status);
        assert!(answer.text().await?.contains(text));
    }
    assert!(server.has("/there/back").await);
    Ok(())
}

#[tokio::test]
async fn changed_lines_change_the_servers() {
    let [mut a, mut b, mut c] = std::array::from_fn(Server::new);
    let (two, three) = (participants(&[&a, &b]), participants(&[&a, &b, &c]));
    a.start("").create("/kept").await;
    a.stop().await.start(&three).answers("srvr", "not currently serving").await;
    b.start(&three);
    assert!(c.start(&three).has("/kept").await && b.has("/kept").await);

    let observed = [two.clone(), c.line("observer")].concat();
    for server in [&mut a, &mut b] {
        assert!(server.stop().await.start(&observed).has("/kept").await);
    }
    c.answers("srvr", "Mode: observer").await;
    for server in [&mut a, &mut b] {
        server.stop().await.start(&two);
    }
    c.logs("was removed from the ensemble").await;
    let alone = participants(&[&a]);
    a.stop().await.start(&alone).answers("srvr", "Mode: standalone").await;
    drop((b, c));
    assert!(a.has("/kept").await);
}

#[tokio::test]
async fn a_tree_moves_only_by_an_import_or_a_backup() {
    let [mut a, mut b] = std::array::from_fn(Server::new);
    fs::create_dir_all(b.path("wal/version-2")).unwrap();
    fs::write(b.path("wal/version-2/log.1"), "ZKLG").unwrap();
    b.start("").fails_with("portolan zookeeper import").await;
    a.start("").create("/imported").await;
    b.lose("wal").start("").answers("srvr", "Mode: standalone").await;
    let socket = b.path("portolan/admin.sock");
    let target = format!("-http-addr=unix://{}", socket.display());
    let (code, output) =
        command(&["zookeeper", "import", &target, &a.address().to_string()], &[]).await;
    assert_eq!(code, 0, "{output}");
    let absent = format!("{target}.absent");
    let (_, output) =
        command(&["zookeeper", "import", &absent, &a.address().to_string()], &[]).await;
    assert!(output.contains("DATA_DIR/portolan/admin.sock"), "{output}");
    let (_, output) = command(&["status", &target], &[]).await;
    assert!(output.contains("reads zoo.cfg and is no agent"), "{output}");

    let http = base::http_client::builder().unix_socket(socket).build().unwrap();
    let url = "http://localhost/v1/internal/zookeeper/tree";
    let backup = http.get(url).send().await.unwrap().bytes().await.unwrap();
    b.create("/later").await;
    let refusal = http.put(url).body(backup.clone()).send().await.unwrap().text().await.unwrap();
    assert!(refusal.contains("?overwrite"), "{refusal}");
    for (query, length, status) in [
        ("", backup.len(), 409),
        ("?overwrite", backup.len() - 1, 400),
        ("?overwrite", backup.len(), 200),
    ] {
        assert_eq!(
            http.put([url, query].concat())
                .body(backup.slice(..length))
                .send()
                .await
                .unwrap()
                .status(),
            status
        );
    }
    assert!(b.has("/imported").await && !b.has("/later").await);

    let lines = participants(&[&a, &b]);
    a.stop().await.start(&lines);
    b.stop().await.start(&lines).logs("belongs to another ensemble").await;
}

#[tokio::test]
async fn ssl_quorum_admits_only_certificates_for_the_listed_hosts() {
    let [mut a, mut b, mut c] = std::array::from_fn(Server::new);
    let keys = "sslQuorum=true\nssl.quorum.keyStore.location=own.pem\nssl.quorum.trustStore.location=ca.pem\n";
    let keys = [keys, &participants(&[&a, &b]), &c.line("observer")].concat();
    let mut parameters = rcgen::CertificateParams::default();
    parameters.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    parameters.distinguished_name.push(rcgen::DnType::CommonName, "authority");
    let authority =
        rcgen::CertifiedIssuer::self_signed(parameters, rcgen::KeyPair::generate().unwrap())
            .unwrap();
    for (name, server) in [
        (a.host.to_string(), &mut a),
        (b.host.to_string(), &mut b),
        ("other.test".to_owned(), &mut c),
    ] {
        let key = rcgen::KeyPair::generate().unwrap();
        let certificate =
            rcgen::CertificateParams::new([name]).unwrap().signed_by(&key, &authority).unwrap();
        fs::write(server.path("own.pem"), [key.serialize_pem(), certificate.pem()].concat())
            .unwrap();
        fs::write(server.path("ca.pem"), authority.pem()).unwrap();
        server.start(&keys);
    }
    a.create("/secret").await;
    assert!(b.has("/secret").await);
    a.logs("names neither its host nor its address").await;
    c.logs("trust each other").await;
    a.answers("mntr", "zk_quorum_size\t2\n").await;
    fs::write(a.path("own.pem"), "damaged").unwrap();
    a.logs("the previous certificates stay in use").await;
}
