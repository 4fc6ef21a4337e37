//! `portolan zookeeper import`, from the real ZooKeeper and from an agent's port with TLS.

use std::fs;
use std::net::SocketAddr;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use zookeeper_proto::{
    Acl, Client, ConnectRequest, Create, CreateKind, CreateMode, ErrorCode, Id, Op, Request,
    take_frame,
};

use super::ensemble::{Ensemble, ZOOKEEPER_PORT, address_of, wait_for_port};
use super::process::LIMIT;
use super::real::Release;
use super::security::standalone;
use crate::harness::{Agent, command, free_address, is_consul, until};

const ALICE: &str = "-digest=alice:secret";
const BOB: &str = "-digest=bob:secret";
const LIMITS: &str = "/zookeeper/quota/queue/zookeeper_limits";
const USAGE: &str = "/zookeeper/quota/queue/zookeeper_stats";

async fn import(ours: &Ensemble, source: SocketAddr, flags: &[&str]) -> (i32, String) {
    let socket = format!("-http-addr=unix://{}/admin.sock", ours.server(0).data_dir().display());
    command(&[&["zookeeper", "import", &socket, &source.to_string()], flags].concat(), &[]).await
}

#[track_caller]
fn assert_refused((code, text): (i32, String), reason: &str) {
    assert!(code == 1 && text.contains("Nothing was imported") && text.contains(reason), "{text}");
}

async fn connect(address: SocketAddr, users: &[&str]) -> Client {
    // This client sends no pings, and its ephemeral nodes must outlast the imports.
    let mut client = Client::connect_with(address, &ConnectRequest::new(600_000)).await.unwrap();
    for user in users {
        client.add_auth("digest", format!("{user}:secret").as_bytes()).await.unwrap();
    }
    client
}

/// Returns the session that owns an ephemeral node, and may read everything.
async fn fill(address: SocketAddr) -> Client {
    let own = Acl { perms: Acl::ALL, id: Id::new("auth", "") };
    let mut client = connect(address, &["alice", "bob"]).await;
    for path in ["/private", "/public", "/queue", "/many", "/zookeeper/quota/queue"] {
        client.create(path, b"", CreateMode::Persistent).await.unwrap();
    }
    for path in [LIMITS, USAGE] {
        client.create(path, b"count=9,bytes=-1", CreateMode::Persistent).await.unwrap();
    }
    client.set(LIMITS, b"count=9,bytes=-1=;byteHardLimit=-1;countHardLimit=99").await.unwrap();
    client.set("/private", &vec![7; 1_000_000]).await.unwrap();
    client.set("/", b"root").await.unwrap();
    connect(address, &["alice"]).await.set_acl("/private", vec![own.clone()]).await.unwrap();
    let readable = vec![own, Acl { perms: Acl::READ, id: Id::anyone() }];
    connect(address, &["bob"]).await.set_acl("/public", readable).await.unwrap();
    let null = Op::Create(Create {
        data: None,
        ..Create::new("/many/", b"", CreateMode::PersistentSequential)
    });
    client.call(&Request::Multi(vec![null; 300])).await.unwrap();
    for mode in [
        CreateMode::PersistentSequential,
        CreateMode::EphemeralSequential,
        CreateMode::PersistentSequential,
    ] {
        client.create("/queue/", b"job", mode).await.unwrap();
    }
    client.delete("/queue/0000000002").await.unwrap();
    client
}

/// Passes one connection on, and writes to the root when the reader has come to its children.
async fn relay_and_write(listener: &TcpListener, source: SocketAddr, writer: &mut Client) {
    let (mut from_reader, mut to_reader) = listener.accept().await.unwrap().0.into_split();
    let (mut from_source, mut to_source) = TcpStream::connect(source).await.unwrap().into_split();
    let requests = async {
        let mut input = BytesMut::new();
        while from_reader.read_buf(&mut input).await.is_ok_and(|count| count > 0) {
            while let Some(body) = take_frame(&mut input, usize::MAX).unwrap() {
                if matches!(Request::decode(&body), Ok((_, Request::GetAcl { path })) if path == "/many")
                {
                    writer.set("/", b"changed").await.unwrap();
                }
                let length = u32::try_from(body.len()).unwrap().to_be_bytes();
                to_source.write_all(&[&length[..], &body].concat()).await.unwrap();
            }
        }
    };
    tokio::select! {
        () = requests => {}
        _ = tokio::io::copy(&mut from_source, &mut to_reader) => {}
    }
}

#[tokio::test]
async fn tree_is_imported_in_full_or_not_at_all() {
    if is_consul() {
        return;
    }
    let Some(release) = Release::find() else { return };
    let (real, ours) = tokio::join!(
        release.start(&["snapCount=10", "maxSessionTimeout=600000"]),
        Ensemble::start(1, &[])
    );
    let (source, target) = (real.address(), ours.address(0));
    let mut old = fill(source).await;

    assert_refused(import(&ours, source, &[BOB]).await, "the ACL of /private forbids");
    assert_refused(
        import(&ours, source, &[ALICE]).await,
        "hides the digests in the ACL of /public",
    );
    let relay = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (outcome, ()) = tokio::join!(
        import(&ours, relay.local_addr().unwrap(), &[ALICE, BOB]),
        relay_and_write(&relay, source, &mut old)
    );
    assert_refused(outcome, "/ has changed");
    assert_eq!(connect(target, &[]).await.children("/").await.unwrap(), ["zookeeper"]);

    let (code, text) = import(&ours, source, &[ALICE, BOB]).await;
    assert!(code == 0 && text.starts_with("Imported 312 nodes.\n"), "{text}");
    assert!(
        !text.contains("TTL nodes") && text.ends_with("left out:\n  /queue/0000000001\n"),
        "{text}"
    );
    assert!(text.contains("only with enforceQuota=true"), "{text}");
    let mut new = connect(target, &["alice", "bob"]).await;
    for path in
        ["/", "/private", "/public", "/many", "/many/0000000299", "/queue/0000000000", LIMITS]
    {
        for read in [
            Request::GetAcl { path: path.into() },
            Request::GetData { path: path.into(), watch: false },
        ] {
            assert_eq!(new.call(&read).await.unwrap(), old.call(&read).await.unwrap(), "{path}");
        }
    }
    assert_eq!(new.get(USAGE).await.unwrap().0, "count=2,bytes=3");
    let next = new.create("/queue/", b"", CreateMode::PersistentSequential).await.unwrap();
    assert_eq!(next, "/queue/0000000003");
    // The old servers may hold elections before they are stopped.
    let late = ConnectRequest { last_zxid_seen: old.last_zxid() + (100 << 32), ..old.resumption() };
    let resumed = Client::connect_with(target, &late).await;
    assert_eq!(resumed.unwrap_err().code(), Some(ErrorCode::SessionExpired));

    assert_refused(import(&ours, source, &[ALICE, BOB]).await, "-overwrite");
    assert!(new.exists(&next).await.unwrap().is_some());
    let (code, text) = import(&ours, source, &[ALICE, BOB, "-overwrite"]).await;
    assert_eq!(code, 0, "{text}");
    assert_eq!(connect(target, &[]).await.children("/queue").await.unwrap(), ["0000000000"]);
    old.close().await.unwrap();
    import_timed_nodes(&ours, source).await;
}

/// ZooKeeper writes snapshots meanwhile, so some of these nodes are found there, and the last ones in its log.
async fn import_timed_nodes(ours: &Ensemble, source: SocketAddr) {
    let mut old = connect(source, &[]).await;
    old.create("/timed", b"", CreateMode::Container).await.unwrap();
    for number in 0..20 {
        let path = format!("/timed/{number}");
        let lease = Create {
            flags: 5,
            kind: CreateKind::Ttl(1),
            ..Create::new(&path, b"", CreateMode::Persistent)
        };
        // The child keeps its parent in ZooKeeper, and is not imported.
        let child = Create::new(&format!("{path}/owner"), b"", CreateMode::Ephemeral);
        old.call(&Request::Multi(vec![Op::Create(lease), Op::Create(child)])).await.unwrap();
    }
    let (_, text) = import(ours, source, &[ALICE, BOB, "-overwrite"]).await;
    assert!(text.contains("\n21 of them are container or TTL nodes"), "{text}");
    let have_ended = || async {
        connect(ours.address(0), &[]).await.children("/timed").await.ok().filter(Vec::is_empty)
    };
    until("the leases end", LIMIT, have_ended).await;
    assert_refused(
        import(ours, source, &[ALICE, BOB, "-source-dir=/nowhere"]).await,
        "in no readable file",
    );
}

#[tokio::test]
async fn an_older_agent_is_found_before_the_source_is_read() {
    if is_consul() {
        return;
    }
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let older = axum::Router::new()
        .fallback(|| async { (axum::http::StatusCode::NOT_FOUND, "Invalid URL path") });
    let args = ["zookeeper", "import", "-http-addr", address.as_str(), address.as_str()];
    tokio::select! {
        ended = axum::serve(listener, older) => panic!("{ended:?}"),
        outcome = command(&args, &[]) => assert_refused(outcome, "Upgrade and restart"),
    }
}

/// Writes `NAME.pem` for each name. As in ZooKeeper's manual, a certificate is self-signed and has only a common name.
fn self_signed(names: &[&str]) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    for name in names {
        let (key, mut parameters) =
            (rcgen::KeyPair::generate().unwrap(), rcgen::CertificateParams::default());
        parameters.distinguished_name.push(rcgen::DnType::CommonName, format!("*.{name}.test"));
        let text = [key.serialize_pem(), parameters.self_signed(&key).unwrap().pem()].concat();
        fs::write(folder.path().join(format!("{name}.pem")), text).unwrap();
    }
    folder
}

#[tokio::test]
async fn an_agents_port_with_tls_and_the_import_verify_each_other() {
    if is_consul() {
        return;
    }
    let files = self_signed(&["server", "client"]);
    let [server, client] =
        ["server", "client"].map(|name| format!("{}/{name}.pem", files.path().display()));
    let section = |more: &str| {
        format!(r#"zookeeper {{ tls {{ cert_file = "{server}" key_file = "{server}" {more} }} }}"#)
    };
    let mutual =
        Agent::dev_with(&[ZOOKEEPER_PORT, &section(&format!("ca_file = {client:?}"))]).await;
    let one_way = Agent::dev_with(&[ZOOKEEPER_PORT, &section("")]).await;
    let ours = Ensemble::start(1, &[]).await;
    let trusts =
        |file: &str, name: &str| format!("-source-ca-file={file} -source-server-name={name}");
    let right = trusts(&server, "a.server.test");
    let shows = |file: &str| format!("{right} -source-cert={file} -source-key={file}");
    for (agent, flags, expected) in [
        (&one_way, right.clone(), "Imported 4 nodes"),
        (&one_way, String::new(), "may need TLS"),
        (&one_way, format!("-source-ca-file={server}"), "is not for 127."),
        (&one_way, trusts(&server, "a.b.server.test"), "is not for a.b."),
        (
            &one_way,
            trusts(&client, "a.server.test"),
            "server's certificate is signed by an unknown",
        ),
        (&mutual, shows(&client), "Imported 4 nodes"),
        (&mutual, shows(&server), "client's certificate is signed by an unknown"),
        (&mutual, right.clone(), "requires a client certificate"),
    ] {
        wait_for_port(address_of(agent)).await;
        let flags: Vec<_> = flags.split_whitespace().chain(["-overwrite"]).collect();
        let (code, text) = import(&ours, address_of(agent), &flags).await;
        assert!(text.contains(expected), "{flags:?}: {text}");
        assert_eq!(code == 0, expected.starts_with("Imported"));
    }
}

#[tokio::test]
async fn a_required_login_is_named_and_may_be_in_a_file_from_windows() {
    if is_consul() {
        return;
    }
    let (source, files) = (SocketAddr::from((free_address(), 2181)), tempfile::tempdir().unwrap());
    let keys = "enforce.auth.enabled=true\nenforce.auth.schemes=digest";
    let (_source, ours) =
        tokio::join!(standalone(source, files.path(), keys), Ensemble::start(1, &[]));
    let own = Acl { perms: Acl::ALL, id: Id::new("auth", "") };
    connect(source, &["alice"]).await.set_acl("/", vec![own]).await.unwrap();
    assert_refused(import(&ours, source, &[]).await, "requires a login");
    let file = files.path().join("login");
    fs::write(&file, "\u{feff}alice:secret\r\n").unwrap();
    let (code, text) = import(&ours, source, &[&format!("-digest=@{}", file.display())]).await;
    assert_eq!(code, 0, "{text}");
}
