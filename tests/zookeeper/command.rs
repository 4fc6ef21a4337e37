//! `portolan zookeeper zoo.cfg`: the first start, lost disks, changed lines, TLS, and the ways in and out.

use std::fs;

use zookeeper_proto::{Client, CreateMode};

use super::ensemble::Ensemble;
use super::process::{Server, participants};
use crate::etcd::operating::{admin_socket, open_port, snapshot};
use crate::harness::{command, is_consul};

#[tokio::test]
async fn a_majority_starts_and_a_lost_disk_loses_no_write() {
    let [mut a, mut b, mut c] = std::array::from_fn(Server::new);
    let lines = participants(&[&a, &b, &c]);
    a.start(&lines).answers("ruok", "imok").await;
    b.start(&lines).create("/first").await;
    assert!(c.start(&lines).has("/first").await);
    c.stop().await.start("").fails_with("belongs to an ensemble").await;
    a.create("/second").await;
    a.stop().await;
    b.stop().await.lose("wal").start(&lines).logs("found damage").await;
    b.stop().await;

    // These two are a majority of the lines, but neither has the second write.
    c.start(&lines);
    b.wipe().start(&lines).logs("waits until the ensemble adds it").await;
    a.start(&lines);
    assert!(b.has("/second").await);
    drop(a);
    c.create("/third").await;
}

#[tokio::test]
async fn an_emptied_server_sets_its_new_tree_aside_when_its_ensemble_calls() {
    let [mut a, mut b] = std::array::from_fn(Server::new);
    let alone = ["standaloneEnabled=false\n", &participants(&[&a])].concat();
    let observing = [alone.clone(), b.line("observer")].concat();
    a.start(&observing).create("/kept").await;
    assert!(b.start(&observing).has("/kept").await);
    b.stop().await;
    a.stop().await.wipe().start(&alone).create("/meanwhile").await;

    b.start(&observing);
    a.logs("Its old data is in").await;
    a.answers("srvr", "not currently serving").await;

    let log = a.log();
    let aside = log.split_once("Its old data is in ").unwrap().1.split_whitespace().next().unwrap();
    let name = aside.rsplit('/').next().unwrap();
    let [folder, wal, file] = [aside, &format!("wal/portolan-log.{name}"), "backup"]
        .map(|name| a.path(name).display().to_string());
    let (_, output) = command(&["zookeeper", "snapshot", "--log", &wal, &folder, &file], &[]).await;
    assert!(output.starts_with("Saved 5 nodes"), "{output}");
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
        snapshot(&source, "save --partial", &file).await;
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
    assert!(a.stop().await.start("").has("/kept").await);
    // A chart starts the new servers first.
    b.start(&three);
    c.start(&three).logs("starts no empty tree").await;
    b.logs("starts no empty tree").await;
    a.stop().await.start(&three);
    assert!(c.has("/kept").await && b.has("/kept").await);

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
    // Without the files of a ZooKeeper, any node may be a container or a TTL node.
    let (code, output) =
        command(&["zookeeper", "import", &target, &a.address().to_string()], &[]).await;
    assert!(code == 1 && output.contains("--source-dir") && !b.has("/imported").await, "{output}");
    let (code, output) =
        command(&["zookeeper", "import", "--yes", &target, &a.address().to_string()], &[]).await;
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
