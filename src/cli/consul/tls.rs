//! `tls`: makes an authority and certificates, with the flags, files and output of Consul.

use std::fs::File;
use std::io::Write as _;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use cli_base::console::{Console, DONE};
use cli_base::target::Target;
use config::os_error_text;
use serde_json::Value;
use tls::issue::{self, Issued, Subject};

/// Maximum number of certificates of one kind in a folder.
const FILES_MAX: usize = 100_000;

const SERVER_WARNING: &str = "==> WARNING: Server Certificates grants authority to become a
    server and access all state in the cluster including root keys
    and all ACL tokens. Do not distribute them to production hosts
    that are not server nodes. Store them as securely as CA keys.";

#[derive(Debug, clap::Subcommand)]
pub(super) enum Tls {
    /// Creates a certificate authority, or shows that of a secure cluster.
    #[command(subcommand)]
    Ca(Ca),
    /// Creates certificates for servers, agents and the command line.
    #[command(subcommand)]
    Cert(Cert),
}

#[derive(Debug, clap::Subcommand)]
pub(super) enum Ca {
    Create(CreateCa),
    Show(ShowCa),
}

#[derive(Debug, clap::Subcommand)]
pub(super) enum Cert {
    Create(CreateCert),
}

/// Creates a certificate authority (CA).
///
/// It writes the certificate to DOMAIN-agent-ca.pem, and the key to DOMAIN-agent-ca-key.pem.
#[derive(Debug, clap::Args)]
pub(super) struct CreateCa {
    /// Number of days for which the authority is valid.
    #[arg(long, value_name = "int", default_value_t = 1825)]
    days: i64,
    /// Domain of the cluster.
    #[arg(long, value_name = "string", default_value = "consul")]
    domain: String,
    /// Common name of the authority; by default one with a random number.
    #[arg(long = "common-name", value_name = "string")]
    common_name: Option<String>,
    /// Limit the authority to names in the domain, and localhost.
    #[arg(long = "name-constraint")]
    name_constraint: bool,
    /// A further domain for --name-constraint. May be repeated.
    #[arg(long = "additional-name-constraint", value_name = "value")]
    additional_name_constraint: Vec<String>,
}

/// Prints the CA of a secure cluster.
///
/// This CA verifies the HTTPS of hosts without `cert_file`.
#[derive(Debug, clap::Args)]
pub(super) struct ShowCa {
    #[command(flatten)]
    target: Target,
}

/// Creates a certificate.
///
/// It writes the certificate to DC-KIND-DOMAIN-NUMBER.pem, and the key beside it.
#[derive(Debug, clap::Args)]
pub(super) struct CreateCert {
    /// Create the certificate of a server.
    #[arg(long)]
    server: bool,
    /// Create the certificate of an agent that is no server.
    #[arg(long)]
    client: bool,
    /// Create a certificate for the command line and other clients of HTTPS.
    #[arg(long)]
    cli: bool,
    /// File of the authority.
    #[arg(long, value_name = "string", default_value = "#DOMAIN#-agent-ca.pem")]
    ca: String,
    /// File with the key of the authority.
    #[arg(long, value_name = "string", default_value = "#DOMAIN#-agent-ca-key.pem")]
    key: String,
    /// Number of days for which the certificate is valid.
    #[arg(long, value_name = "int", default_value_t = 365)]
    days: i64,
    /// Datacenter of the cluster.
    #[arg(long, value_name = "string", default_value = "dc1")]
    dc: String,
    /// Domain of the cluster.
    #[arg(long, value_name = "string", default_value = "consul")]
    domain: String,
    /// With --server, add the name NODE.server.DC.DOMAIN.
    #[arg(long, value_name = "string")]
    node: Option<String>,
    /// A further name; localhost is always included. May be repeated.
    #[arg(long = "additional-dnsname", value_name = "value")]
    additional_dnsname: Vec<String>,
    /// A further address; hosts always get 127.0.0.1. May be repeated.
    #[arg(long = "additional-ipaddress", value_name = "value")]
    additional_ipaddress: Vec<String>,
}

impl Tls {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        match self {
            Self::Ca(Ca::Create(create)) => create.run(console),
            Self::Cert(Cert::Create(create)) => create.run(console),
            Self::Ca(Ca::Show(ShowCa { target })) => {
                let own: Value = target.open()?.get_json("agent/self", &[]).await?;
                let Some(authority) = own["Identity"]["Authority"].as_str() else {
                    bail!(
                        "this host has no certificate of a secure cluster; \"portolan status\" may say why"
                    );
                };
                console.print(authority.trim_end()).map(|()| DONE)
            }
        }
    }
}

impl CreateCa {
    fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let stem = format!("{}-agent-ca", self.domain);
        if let Some(file) = files(&stem).iter().find(|file| Path::new(file).exists()) {
            return console.fail(format_args!("{file} already exists."));
        }
        let mut dns_names = Vec::new();
        if self.name_constraint {
            dns_names = self.additional_name_constraint;
            dns_names.extend([self.domain, "localhost".to_owned()]);
        }
        let random = || format!("Consul Agent CA {}", uuid::Uuid::new_v4().as_u128());
        let name = self.common_name.unwrap_or_else(random);
        let subject = Subject { name, dns_names, addresses: Vec::new(), days: self.days };
        save(&stem, &issue::authority(&subject)?, console)
    }
}

impl CreateCert {
    fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let kind = match (self.server, self.client, self.cli) {
            (true, false, false) => "server",
            (false, true, false) => "client",
            (false, false, true) => "cli",
            _ => return console.fail("Please provide either -server, -client, or -cli"),
        };
        if self.node.is_some() && !self.server {
            return console.fail("-node requires -server");
        }
        let subject = self.subject(kind)?;
        let [ca, key] = [&self.ca, &self.key].map(|file| file.replace("#DOMAIN#", &self.domain));
        for (what, file) in [("CA", &ca), ("CA key", &key)] {
            if let Err(error) = File::open(file) {
                bail!("Error reading {what}: open {file}: {}", os_error_text(&error));
            }
        }
        let mut stems = (0..FILES_MAX).map(|at| format!("{}-{kind}-{}-{at}", self.dc, self.domain));
        let stem = stems.find(|stem| files(stem).iter().all(|file| !Path::new(file).exists()));
        let stem = stem.context("Could not find a filename that doesn't already exist")?;
        if self.server {
            console.print(SERVER_WARNING)?;
        }
        console.print(format_args!("==> Using {ca} and {key}"))?;
        save(&stem, &issue::certificate(&subject, ca.as_ref(), key.as_ref())?, console)
    }

    fn subject(&self, kind: &str) -> Result<Subject> {
        let given = |all: &[String]| -> Vec<String> {
            all.iter().map(|it| it.trim().to_owned()).filter(|it| !it.is_empty()).collect()
        };
        let name = format!("{kind}.{}.{}", self.dc, self.domain);
        let mut dns_names = given(&self.additional_dnsname);
        dns_names.extend(self.node.iter().map(|node| format!("{node}.{name}")));
        dns_names.extend([name.clone(), "localhost".to_owned()]);
        let parse = |it: &String| it.parse().with_context(|| format!("invalid ip address: {it}"));
        let mut addresses: Vec<IpAddr> =
            given(&self.additional_ipaddress).iter().map(parse).collect::<Result<_>>()?;
        addresses.extend((!self.cli).then_some(IpAddr::from(Ipv4Addr::LOCALHOST)));
        Ok(Subject { name, dns_names, addresses, days: self.days })
    }
}

/// The files of a certificate and of its key.
fn files(stem: &str) -> [String; 2] {
    [format!("{stem}.pem"), format!("{stem}-key.pem")]
}

/// Only the owner can read the key.
fn save(stem: &str, issued: &Issued, console: &mut Console<'_>) -> Result<u8> {
    let contents = [(&issued.certificate, 0o644), (&issued.key, 0o600)];
    for (name, (text, mode)) in files(stem).iter().zip(contents) {
        let file = File::options().write(true).create_new(true).mode(mode).open(name);
        let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
        written.with_context(|| format!("cannot write {name}"))?;
        console.print(format_args!("==> Saved {name}"))?;
    }
    Ok(DONE)
}
