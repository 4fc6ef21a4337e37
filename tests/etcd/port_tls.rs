//! Mutual TLS at the port of etcd's API, over TCP and over a Unix socket.

use std::path::Path;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, IsCa, Issuer,
    KeyIdMethod, KeyPair, RevokedCertParams, date_time_ymd,
};
use tempfile::TempDir;

use super::harness::{ETCD_PORT, Etcdctl, Release};
use crate::harness::{Agent, Role, free_address, until};

/// Writes its files into a folder.
struct Authority<'a>(&'a Path, Issuer<'static, KeyPair>);

impl<'a> Authority<'a> {
    fn new(folder: &'a Path) -> anyhow::Result<Self> {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate()?);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        std::fs::write(folder.join("ca.pem"), params.self_signed(&key)?.pem())?;
        Ok(Self(folder, Issuer::new(params, key)))
    }

    fn issue(&self, name: &str, serial: u64, host: &str) -> anyhow::Result<()> {
        let (mut params, key) = (CertificateParams::new([host.to_owned()])?, KeyPair::generate()?);
        params.distinguished_name.push(DnType::CommonName, name);
        params.serial_number = Some(serial.into());
        let both = params.signed_by(&key, &self.1)?.pem() + &key.serialize_pem();
        Ok(std::fs::write(self.0.join(name), both)?)
    }

    fn revocation_list(&self, serial: u64) -> anyhow::Result<rcgen::CertificateRevocationList> {
        let revoked = RevokedCertParams {
            serial_number: serial.into(),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let params = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, 1),
            next_update: date_time_ymd(2021, 1, 1),
            crl_number: serial.into(),
            issuing_distribution_point: None,
            revoked_certs: vec![revoked],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        Ok(params.signed_by(&self.1)?)
    }

    /// Whether the client with this certificate gets an answer.
    async fn is_admitted(&self, name: Option<&str>, url: &str) -> anyhow::Result<bool> {
        let (ca_file, own) = (Some(self.0.join("ca.pem")), name.map(|name| self.0.join(name)));
        let settings = ::tls::Settings {
            ca_file,
            cert_file: own.clone(),
            key_file: own,
            ..::tls::Settings::default()
        };
        let config = ::tls::client_config(&settings, &[], ::tls::Expect::DialledName)?;
        let client = base::http_client::builder().tls_backend_preconfigured(config).build()?;
        Ok(client
            .get(format!("{url}/version"))
            .send()
            .await
            .is_ok_and(|reply| reply.status() == 200))
    }
}

#[tokio::test]
async fn only_allowed_and_unrevoked_certificates_are_admitted_and_name_the_user()
-> anyhow::Result<()> {
    let (folder, address) = (TempDir::new()?, free_address());
    let (authority, at) = (Authority::new(folder.path())?, folder.path().display());
    authority.issue("server", 1, &address.to_string())?;
    authority.issue("root", 2, "root.test")?;
    authority.issue("host", 200, "host.test")?;
    std::fs::write(format!("{at}/crl"), authority.revocation_list(200)?.der())?;
    let options = format!(
        r#"addresses {{ etcd = "unix://{at}/socket {address}" }} etcd {{ tls {{
            cert_file = "{at}/server" key_file = "{at}/server" ca_file = "{at}/ca.pem" crl_file = "{at}/crl"
            allowed_common_names = ["root"] allowed_hostnames = ["host.test"] }} }}"#
    );
    let mut server = Agent::new("n1", address, &Role::Dev, &[ETCD_PORT, &options]);
    server.start();
    let url = format!("https://{address}:2379");
    let probe = || async { authority.is_admitted(Some("root"), &url).await.ok()?.then_some(()) };
    until("the port is open", Duration::from_mins(1), probe).await;
    for name in [None, Some("server"), Some("host")] {
        assert!(!authority.is_admitted(name, &url).await?, "{name:?}");
    }
    assert!(!authority.is_admitted(None, &format!("http://{address}:2379")).await?);
    std::fs::write(format!("{at}/crl"), authority.revocation_list(9)?.pem()?)?;
    assert!(authority.is_admitted(Some("host"), &url).await?);

    let Some(real) = Release::v3_5() else { return Ok(()) };
    let etcdctl = |name: &str, url: &str| {
        let flags = [
            format!("--cacert={at}/ca.pem"),
            format!("--cert={at}/{name}"),
            format!("--key={at}/{name}"),
        ];
        Etcdctl::new(real.program("etcdctl"), url).with(&flags.each_ref().map(String::as_str))
    };
    let root = etcdctl("root", &url);
    root.ok(&["user", "add", "root", "--no-password"]).await;
    root.ok(&["auth", "enable"]).await;
    root.ok(&["put", "a", "1"]).await;
    assert!(etcdctl("host", &url).fails(&["get", "a"]).await.contains("permission denied"));
    let local =
        etcdctl("root", &format!("unixs://{at}/socket")).with(&["--insecure-skip-tls-verify"]);
    assert_eq!(local.ok(&["get", "a"]).await, "a\n1");
    Ok(())
}
