//! An authority in a temporary folder, and the commands that make certificates.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use ::tls::issue::{self, Issued, Subject};
use tempfile::TempDir;

use crate::harness::{Agent, command, program, skip, until};
use crate::real_clients::peers;

pub(super) const LIMIT: Duration = Duration::from_mins(1);

/// The file `ca.pem`, and the certificates that it has signed.
pub(crate) struct Authority(TempDir);

impl Authority {
    pub(crate) fn new(name: &str) -> Self {
        let this = Self(TempDir::new().unwrap());
        let subject = Subject { name: name.to_owned(), days: 100, ..Subject::default() };
        this.save("ca", &issue::authority(&subject).unwrap());
        this
    }

    pub(super) fn path(&self, file: &str) -> String {
        self.0.path().join(file).display().to_string()
    }

    fn save(&self, stem: &str, issued: &Issued) {
        std::fs::write(self.path(&format!("{stem}.key")), &issued.key).unwrap();
        std::fs::write(self.path(&format!("{stem}.pem")), issued.certificate.replace('\n', "\r\n"))
            .unwrap();
    }

    /// Writes `STEM.pem` and `STEM.key`, and returns the options that name them.
    pub(crate) fn issue(&self, stem: &str, name: &str, days: i64) -> String {
        let dns_names = vec![name.to_owned()];
        let subject = Subject { name: name.to_owned(), dns_names, days, ..Subject::default() };
        let (ca, key) = (self.path("ca.pem"), self.path("ca.key"));
        self.save(stem, &issue::certificate(&subject, ca.as_ref(), key.as_ref()).unwrap());
        format!("cert_file = \"{0}.pem\" key_file = \"{0}.key\"", self.path(stem))
    }

    pub(crate) fn option(&self) -> String {
        format!("ca_file = {:?}", self.path("ca.pem"))
    }

    /// The flags of a client with the certificate `stem`.
    pub(super) fn login(&self, stem: &str) -> String {
        format!("-client-cert={0}.pem -client-key={0}.key", self.path(stem))
    }
}

/// Runs a command against the agent's HTTPS. `rest` has further flags and the arguments.
pub(super) async fn over_https(agent: &Agent, name: &str, rest: &str) -> (i32, String) {
    let line = format!("{name} -http-addr={}:8501 {rest}", agent.address());
    command(&line.split_whitespace().collect::<Vec<_>>(), &[("CONSUL_HTTP_SSL", "true")]).await
}

pub(crate) async fn until_logged(agent: &Agent, text: &str) {
    let probe = || async { agent.logged(text).pop() };
    until(&format!("{} logs {text}", agent.name()), LIMIT, probe).await;
}

/// Whether a program succeeds in a folder, and all that it prints. `None` if it is not installed.
pub(super) fn run(program: impl AsRef<Path>, folder: &str, line: &str) -> Option<(bool, String)> {
    let mut command = Command::new(program.as_ref());
    let out = command.current_dir(folder).args(line.split_whitespace()).output().ok()?;
    Some((out.status.success(), String::from_utf8_lossy(&[out.stdout, out.stderr].concat()).into()))
}

#[test]
fn consul_and_portolan_print_the_same_and_use_each_others_authority() {
    let programs = [peers().join("usr/bin/consul"), program()];
    if !programs[0].exists() {
        return skip("tls ca create", "Consul is not installed");
    }
    let folders = [TempDir::new().unwrap(), TempDir::new().unwrap()];
    // Each program makes the authority of one folder, and the certificates of the other.
    for (line, shift) in [
        ("ca create -name-constraint", 0),
        ("ca create", 0),
        ("cert create -server -node=n -additional-ipaddress=10.0.0.1", 1),
        ("cert create -cli", 1),
        ("cert create -cli", 1),
        ("cert create -client -dc=dc2", 1),
        ("cert create -client -cli", 1),
        ("cert create -client -node=n", 1),
        ("cert create -client -ca=none", 1),
        ("cert create -client -key=none", 1),
    ] {
        let [theirs, ours] = [0, 1].map(|at| {
            let folder = folders[(at + shift) % 2].path().to_str().unwrap();
            run(&programs[at], folder, &format!("tls {line}")).unwrap()
        });
        assert_eq!(ours, theirs, "{line}");
    }
    let key = folders[0].path().join("dc1-server-consul-0-key.pem");
    assert_eq!(key.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    for folder in &folders {
        let line = "verify -CAfile consul-agent-ca.pem -verify_hostname n.server.dc1.consul \
            -verify_ip 10.0.0.1 dc1-server-consul-0.pem";
        let verified = run("openssl", folder.path().to_str().unwrap(), line);
        assert!(verified.as_ref().is_none_or(|(is_valid, _)| *is_valid), "{verified:?}");
    }
}
