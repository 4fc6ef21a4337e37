//! Servers with ACLs and HTTPS, and tokens for their clients.

use std::path::PathBuf;

use serde_json::json;
use tempfile::TempDir;

use super::{Agent, Cluster};

/// The token with all rights. [`Agent::http`] sends it to an agent that has [`DENY_BY_DEFAULT`].
pub(crate) const MANAGEMENT_TOKEN: &str = "aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa";

/// The configuration that turns ACLs on, in the words that Consul 1.8 knows too.
pub(crate) const DENY_BY_DEFAULT: &str = r#"primary_datacenter = "dc1"
    acl { enabled = true default_policy = "deny" tokens {
        master = "aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa" agent = "aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa" } }"#;

/// Creates a token with this secret, and a policy with these rules.
pub(crate) async fn create_token(agent: &Agent, secret: &str, rules: &str) {
    let http = agent.http();
    http.put_ok("/v1/acl/policy", &json!({"Name": secret, "Rules": rules}).to_string()).await;
    let token = json!({"SecretID": secret, "Policies": [{"Name": secret}]});
    http.put_ok("/v1/acl/token", &token.to_string()).await;
}

/// What a client needs to reach the servers of [`Login::start_cluster`] on their port 8501.
pub(crate) struct Login {
    folder: TempDir,
}

impl Login {
    /// The client's token.
    pub(crate) const TOKEN: &str = "cccccccc-cccc-cccc-cccc-cccccccccccc";

    /// Starts three servers that deny by default and serve HTTPS. The client's token has these rules.
    pub(crate) async fn start_cluster(rules: &str) -> (Cluster, Self) {
        use std::os::unix::fs::PermissionsExt as _;
        let folder = TempDir::with_prefix("portolan-login-").expect("a temporary folder");
        // Some clients run as another user.
        let open = std::fs::Permissions::from_mode(0o755);
        std::fs::set_permissions(&folder, open).expect("the folder is ours");
        let addresses: Vec<_> = (0..3).map(|_| super::free_address()).collect();
        let names = addresses.iter().map(|address| format!("-additional-ipaddress={address}"));
        let cert = ["tls", "cert", "create", "-server"].map(str::to_owned).into_iter().chain(names);
        for args in [["tls", "ca", "create"].map(str::to_owned).to_vec(), cert.collect()] {
            let mut command = tokio::process::Command::new(super::program());
            let made = command.args(args).current_dir(&folder).output().await;
            let made = made.expect("the program starts");
            assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
        }
        let server = folder.path().join("dc1-server-consul-0").display().to_string();
        let https = format!(
            r#"ports {{ https = 8501 }} cert_file = "{server}.pem" key_file = "{server}-key.pem""#
        );
        let cluster = Cluster::start_at(&addresses, &[DENY_BY_DEFAULT, &https]).await;
        create_token(&cluster.servers[0], Self::TOKEN, rules).await;
        (cluster, Self { folder })
    }

    /// The file with the certificate of the authority.
    pub(crate) fn ca_file(&self) -> PathBuf {
        self.folder.path().join("consul-agent-ca.pem")
    }
}
