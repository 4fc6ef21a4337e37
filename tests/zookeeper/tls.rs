//! TLS with the files of the real `keytool` and `openssl`, and with Java's client.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use tempfile::TempDir;
use tokio::process::Command;
use zookeeper_api::{KeyStore, Tls, TlsOptions};
use zookeeper_proto::Client;

use super::real::Release;
use super::security::{SCRIPTS, java_logins, lines_of, logged, standalone};
use crate::harness::free_address;

const STORES: &str = "ssl.keyStore.location=server.jks\nssl.keyStore.password=secret\n\
    ssl.trustStore.location=trust.p12\nssl.trustStore.password=secret\n\
    X509AuthenticationProvider.superUser=CN=admin,O=Example";
const SECURE: &str = "client.secure=true clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty \
    ssl.trustStore.location=ca.crt ssl.trustStore.type=PEM";
/// The real ZooKeeper gives this id to `odd.pem`.
const ODD: &str = r#"[x509:1.2.840.113549.1.9.1=#1603614062,CN=\ a b\ ,OU=x+UID=y,O=Müller\, \"A\" \<b\>\;\#\=,DC=org]"#;

async fn make_stores(server: Ipv4Addr, which: &str) -> TempDir {
    let (folder, mut shell) =
        (tempfile::tempdir().expect("a temporary folder"), Command::new("sh"));
    shell.arg(format!("{SCRIPTS}/stores.sh")).arg(server.to_string()).arg(which);
    lines_of(shell.current_dir(&folder).env("LC_ALL", "C.UTF-8")).await;
    folder
}

/// A store is `FILE`, or `FILE:PASSWORD` if its password is not the usual one.
fn open(folder: &Path, keys: &str, trusted: &str) -> Result<Tls, String> {
    let store = |name: &str| {
        let (file, password) = name.split_once(':').unwrap_or((name, "secret"));
        Some(KeyStore { path: folder.join(file), password: password.to_owned(), format: None })
    };
    let options =
        TlsOptions { key_store: store(keys), trust_store: store(trusted), ..TlsOptions::default() };
    Tls::new(options).map_err(|error| error.to_string())
}

#[tokio::test]
async fn stores_are_read_or_refused_with_the_cause() {
    let Some(_) = Release::find() else { return };
    let files = make_stores(Ipv4Addr::LOCALHOST, "all").await;
    let folder = files.path();
    let certificate = open(folder, "server.pem:", "ca.crt:").unwrap().credentials().certificate();
    for (keys, trusted) in [
        ("server.jks", "trust.jks:secr€t"),
        ("server.p12", "trust.p12"),
        ("legacy.p12", "bare.p12"),
        ("aes.pem", "server.jks"),
        ("des.pem", "ca.crt"),
    ] {
        assert_eq!(
            open(folder, keys, trusted).expect(keys).credentials().certificate(),
            certificate
        );
        let error = open(folder, &format!("{keys}:mistyped"), trusted).unwrap_err();
        assert!(
            error.ends_with(&format!("{keys}: the password is wrong, or the file is damaged")),
            "{error}"
        );
    }
    assert!(open(folder, "trust.p12", "ca.crt").unwrap_err().contains("no private key"));
    assert!(
        open(folder, "des2.pem", "ca.crt").unwrap_err().contains("encryption is not supported")
    );
    assert_eq!(
        open(folder, "private.pem", "ca.crt").unwrap().credentials().certificate(),
        certificate
    );
    assert!(open(folder, "mismatch.pem", "ca.crt").is_err());
    for (name, step) in [("server.jks", 1), ("server.p12", 199)] {
        let whole = fs::read(folder.join(name)).unwrap();
        for index in (0..whole.len() - 100).step_by(step) {
            let mut flipped = whole.clone();
            flipped[index] ^= 0xff;
            for damaged in [&flipped, &whole[..index]] {
                fs::write(folder.join("broken"), damaged).unwrap();
                assert!(open(folder, "broken", "ca.crt").unwrap_err().contains("broken: "));
                fs::remove_file(folder.join("broken")).unwrap();
            }
        }
    }

    let running = open(folder, "server.jks", "ca.crt").unwrap();
    fs::write(folder.join("server.jks"), "half").unwrap();
    running.credentials().refresh();
    assert_eq!(running.credentials().certificate(), certificate);
    fs::rename(folder.join("misnamed.jks"), folder.join("server.jks")).unwrap();
    running.credentials().refresh();
    assert_eq!(::tls::common_name(&running.credentials().certificate().unwrap()).unwrap(), "own");
    let rsa = open(folder, "rsa.jks", "ca.crt").unwrap();
    assert_eq!(::tls::common_name(&rsa.credentials().certificate().unwrap()).unwrap(), "rsa");
}

#[tokio::test]
async fn kazoo_gets_all_replies_at_once_and_keeps_its_session_when_the_tree_is_full() {
    let Some(release) = Release::find() else { return };
    let address = SocketAddr::from((free_address(), 2181));
    let files = make_stores(Ipv4Addr::LOCALHOST, "usual").await;
    let settings = format!(
        "{STORES}\nclient.portUnification=true\nssl.clientAuth=none\nportolan.quotaBytes=100000"
    );
    let server = standalone(address, files.path(), &settings).await;
    let mut python = release.python();
    python.arg(format!("{SCRIPTS}/encrypted.py")).arg(address.to_string());
    assert_eq!(lines_of(&mut python).await, ["pings 0", "events 1", "refused", "data"]);
    logged(&server, "would exceed the size of the tree").await;
}

#[tokio::test]
async fn java_gets_the_ids_of_its_certificates() {
    let Some(release) = Release::find() else { return };
    let host = free_address();
    let files = make_stores(host, "usual").await;
    let [plain, need, want, none] =
        [2181, 2281, 2182, 2183].map(|port| SocketAddr::from((host, port)));
    let secure_port = format!("{STORES}\nsecureClientPortAddress={host}\nsecureClientPort=2281");
    let unified = |mode| format!("{STORES}\nclient.portUnification=true\nssl.clientAuth={mode}");
    let server = standalone(plain, files.path(), &secure_port).await;
    let _want = standalone(want, files.path(), &unified("want")).await;
    let _none = standalone(none, files.path(), &unified("none")).await;
    let cases = [
        (need, "ssl.keyStore.location=odd.pem", ODD),
        (
            need,
            "ssl.keyStore.location=admin.pem ssl.protocol=TLSv1.3",
            "[super:, x509:CN=admin,O=Example]",
        ),
        (want, "ssl.keyStore.location=odd.pem", ODD),
        (want, "", "[]"),
        (want, "client.secure=false", "[]"),
        (none, "ssl.keyStore.location=admin.pem", "[]"),
        (want, "ssl.keyStore.location=stranger.pem", "[]"),
        (want, "ssl.keyStore.location=namesake.pem", "refused"),
        (need, "ssl.keyStore.location=namesake.pem", "refused"),
        (need, "", "refused"),
    ];
    let logins = cases.map(|(address, properties, _)| format!("{address} {SECURE} {properties}"));
    assert_eq!(java_logins(&release, files.path(), &logins).await, cases.map(|(.., ids)| ids));
    assert!(Client::connect(need).await.is_err());
    for cause in ["unknown authority", "has sent no certificate", "does not use TLS"] {
        logged(&server, cause).await;
    }
    fs::rename(files.path().join("server.p12"), files.path().join("server.jks")).unwrap();
    logged(&server, "the certificates were read again").await;
}
