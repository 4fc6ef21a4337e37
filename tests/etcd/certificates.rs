//! Certificates that Go accepts, as OpenSSL makes them.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use ::tls::{Credentials, Expect, Settings, Version};
use tempfile::TempDir;
use tokio_rustls::{TlsAcceptor, TlsConnector};

const LEAF: &str = "-addext basicConstraints=CA:false";

fn make(folder: &Path, name: &str, curve: &str, options: &str) {
    let line = format!(
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:{curve} -nodes -keyout {name}.key -out {name}.crt {options}"
    );
    let output = Command::new("openssl").args(line.split_whitespace()).current_dir(folder).output();
    let output = output.expect("openssl runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Whether two members with the same certificate accept each other, if they trust this authority.
async fn connects(folder: &Path, authority: &str, version: Version) -> anyhow::Result<bool> {
    let credentials = Credentials::for_clients(Settings {
        ca_file: Some(folder.join(authority)),
        cert_file: Some(folder.join("own.crt")),
        key_file: Some(folder.join("own.key")),
        verify_incoming: true,
        max_version: Some(version),
        ..Settings::default()
    })?;
    let client = TlsConnector::from(Arc::new(credentials.client(Expect::DialledName)?));
    let server = TlsAcceptor::from(credentials.server().expect("it has a certificate"));
    let (near, far) = tokio::io::duplex(64 << 10);
    let name = "a.etcd".try_into()?;
    Ok(tokio::try_join!(client.connect(name, near), server.accept(far)).is_ok())
}

#[tokio::test]
async fn all_curves_and_hashes_count_only_with_the_right_authority() -> anyhow::Result<()> {
    let any_purpose = format!("{LEAF} -addext extendedKeyUsage=anyExtendedKeyUsage");
    for (authority, hash, curve, extensions, version) in [
        ("P-521", "sha512", "P-521", LEAF, Version::Tls13),
        ("P-521", "sha256", "P-256", LEAF, Version::Tls13),
        ("P-521", "sha384", "P-256", "-addext basicConstraints=CA:true", Version::Tls13),
        ("P-384", "sha512", "P-521", LEAF, Version::Tls12),
        ("P-256", "sha512", "P-384", &any_purpose, Version::Tls13),
    ] {
        let folder = TempDir::new()?;
        let folder = folder.path();
        make(folder, "ca", authority, "-subj /CN=ca");
        make(folder, "other", authority, "-subj /CN=ca");
        let options = "-subj /CN=own -CA ca.crt -CAkey ca.key -addext subjectAltName=DNS:*.etcd";
        make(folder, "own", curve, &format!("{options} -{hash} {extensions}"));
        assert!(connects(folder, "ca.crt", version).await?, "{authority} {hash}");
        assert!(!connects(folder, "other.crt", version).await?, "{authority} {hash}");
    }
    Ok(())
}
