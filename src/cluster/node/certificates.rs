//! The certificates of this node: it reads them at the start, and follows their files and its identity.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use access::{Configured, Identity, Stage};
use acl::{AgentToken, Resolver};
use agent::CheckTls;
use config::Config;
use rustls::pki_types::ServerName;
use tls::{Credentials, Prepared, TlsError};
use zookeeper_api::{ClientAuth, Tls, TlsOptions};

use super::NodeError;

/// The time between two looks at the files.
const PERIOD: Duration = Duration::from_secs(1);

/// The certificates of all protocols. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Certificates {
    pub(super) https: Credentials,
    pub(super) between_nodes: Credentials,
    pub(super) etcd: Option<Credentials>,
    pub(super) zookeeper: Option<Tls>,
    /// Has the token for `auto_encrypt`. It starts after the identity that needs it.
    pub(super) acl: Arc<OnceLock<Resolver>>,
}

impl From<TlsError> for NodeError {
    fn from(error: TlsError) -> Self {
        Self::Config(error.to_string())
    }
}

fn zookeeper_tls(settings: tls::Settings) -> Result<Tls, TlsError> {
    let client_auth = if settings.verify_incoming { ClientAuth::Need } else { ClientAuth::None };
    Tls::new(TlsOptions { settings, client_auth, ..TlsOptions::default() })
}

impl Certificates {
    /// Reads the files. The texts for options that contradict each other are Consul's.
    pub(super) fn load(config: &Config) -> Result<Self, NodeError> {
        let https = Credentials::for_clients(config.tls.https.clone())?;
        let between_nodes = Credentials::between_nodes(config.tls.internal_rpc.clone())?;
        check(config)?;
        let etcd = config.etcd.as_ref().filter(|_| config.server).and_then(|etcd| etcd.tls.clone());
        let etcd = etcd.map(Credentials::for_clients).transpose()?;
        let zookeeper = config.zookeeper.as_ref().filter(|_| config.server);
        let zookeeper = zookeeper.and_then(|options| options.tls.clone());
        let zookeeper = zookeeper.map(zookeeper_tls).transpose()?;
        Ok(Self { https, between_nodes, etcd, zookeeper, acl: Arc::default() })
    }

    /// Reads the files of a changed configuration.
    pub(super) fn prepare(&self, config: &Config) -> Result<[Prepared; 2], NodeError> {
        let https = self.https.prepare(config.tls.https.clone())?;
        let between_nodes = self.between_nodes.prepare(config.tls.internal_rpc.clone())?;
        check(config)?;
        Ok([https, between_nodes])
    }

    pub(super) fn all(&self) -> Vec<Credentials> {
        [&self.https, &self.between_nodes]
            .into_iter()
            .chain(&self.etcd)
            .chain(self.zookeeper.as_ref().map(Tls::credentials))
            .cloned()
            .collect()
    }

    /// What the options say about the servers' port; `None` if they name no file for it.
    pub(super) fn configured(&self, config: &Config) -> Result<Option<Configured>, NodeError> {
        let (tls, settings) = (&config.tls, &config.tls.internal_rpc);
        if !settings.has_authority() && settings.cert_file.is_none() {
            return Ok(None);
        }
        let text = format!("server.{}.{}", config.datacenter, config.domain);
        let server_name = ServerName::try_from(text.clone())
            .map_err(|_invalid| NodeError::Config(format!("no certificate can be for {text}")))?;
        let own = self.between_nodes.certificate();
        let has_name = own.as_ref().is_some_and(|own| tls::is_valid_for(own, &server_name));
        let vouches = config.server && (settings.verify_incoming || tls.allow_auto_encrypt);
        // A certificate without the name must not weaken a cluster that was set up with a join line.
        let has_line = config.secure.authority.is_some() || config.secure.join_file.is_some();
        let requires_name = tls.verify_server_hostname
            || tls.auto_encrypt
            || (vouches && has_name)
            || (has_line && (vouches || tls.verify_outgoing));
        if config.server && own.is_some() && requires_name && !has_name {
            tracing::warn!("cert_file is not valid for {text}, so no new host accepts this server");
        } else if vouches && !requires_name {
            tracing::warn!(
                "every certificate of the authority can act as a server. Give the servers \
                 certificates for {text}, and set verify_server_hostname"
            );
        }
        let acl = Arc::clone(&self.acl);
        Ok(Some(Configured {
            credentials: self.between_nodes.clone(),
            server_name,
            requires_name,
            verify_incoming: config.server && settings.verify_incoming,
            verify_outgoing: tls.verify_outgoing || tls.auto_encrypt || vouches,
            auto_encrypt: tls.auto_encrypt || tls.allow_auto_encrypt,
            token: Arc::new(move || {
                let acl = acl.get()?;
                acl.token(AgentToken::Agent).or_else(|| acl.token(AgentToken::Default))
            }),
        }))
    }

    /// The certificates for health checks, if the options lend them.
    pub(super) fn for_checks(&self, config: &Config) -> Option<CheckTls> {
        let (credentials, server_name) =
            (self.between_nodes.clone(), config.tls.server_name.clone());
        config.tls.for_checks.then(|| CheckTls {
            adapt: Arc::new(move |client, verifies| credentials.lend(client, verifies)),
            server_name,
        })
    }

    /// Serves the certificate of this host's identity from now on, unless a file has one.
    pub(super) fn use_identity(&self, identity: &Identity) {
        if let Some((certificate, key)) = identity.for_https() {
            self.https.set_own(certificate, &key);
        }
    }

    /// Reads changed files, takes each new certificate of the identity, and logs each warning once.
    /// Never returns.
    pub(super) async fn follow(self, identity: Identity) {
        let (mut epoch, mut logged) = (identity.epoch(), BTreeSet::new());
        self.use_identity(&identity);
        loop {
            let all = self.all();
            let warnings = tokio::task::spawn_blocking(move || {
                all.iter().for_each(Credentials::refresh);
                all.iter().flat_map(Credentials::warnings).collect::<BTreeSet<_>>()
            });
            let warnings = warnings.await.unwrap_or_default();
            for warning in warnings.difference(&logged) {
                tracing::warn!("{warning}");
            }
            logged = warnings;
            let pause = base::time::until_tick(PERIOD);
            if tokio::time::timeout(pause, identity.changed(epoch)).await.is_ok() {
                epoch = identity.epoch();
                self.use_identity(&identity);
            }
        }
    }
}

/// Says so if a port has TLS, and no certificate is in sight. As in Consul, the agent starts anyway.
pub(super) fn warn_of_missing(config: &Config, identity: &Identity) {
    let tls = &config.tls;
    let expects = tls.auto_encrypt || identity.stage() != Stage::Open;
    if tls.serves_clients() && tls.https.cert_file.is_none() && !expects {
        tracing::error!(
            "ports.https and the other ports with TLS refuse all clients, because this agent has no \
             certificate. Set cert_file and key_file, or run \"portolan secure\" on a server"
        );
    }
}

fn check(config: &Config) -> Result<(), NodeError> {
    let (tls, between) = (&config.tls, &config.tls.internal_rpc);
    let has_identity = config.data_dir.as_deref().and_then(access::stored_role).is_some();
    let gets_one = tls.auto_encrypt || has_identity || config.secure.authority.is_some();
    let lacks_pair = |it: &tls::Settings| it.verify_incoming && it.cert_file.is_none() && !gets_one;
    let why = if lacks_pair(&tls.https) || lacks_pair(between) {
        "VerifyIncoming set, and no Cert/Key pair provided!"
    } else if tls.verify_outgoing && !between.has_authority() {
        "VerifyOutgoing set, and no CA certificate provided!"
    } else if (tls.auto_encrypt || tls.allow_auto_encrypt) && !between.has_authority() {
        "auto_encrypt needs ca_file or ca_path, with which the servers are verified"
    } else if tls.allow_auto_encrypt && between.cert_file.is_none() {
        "auto_encrypt.allow_tls needs cert_file and key_file"
    } else {
        return Ok(());
    };
    Err(NodeError::Config(why.to_owned()))
}

/// The names and addresses for the certificate that the cluster gives to this host. There are none
/// unless it serves that certificate.
pub(super) fn own_names(config: &Config, address: &str) -> Vec<String> {
    let Config { tls, node_name, datacenter, domain, .. } = config;
    if !tls.serves_clients() || tls.https.cert_file.is_some() {
        return Vec::new();
    }
    let loopback: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    let mut names = BTreeSet::from(loopback.map(|it| it.to_string()));
    names.extend(["localhost", node_name, address].map(str::to_owned));
    names.insert(format!("{node_name}.node.{domain}"));
    names.insert(format!("{node_name}.node.{datacenter}.{domain}"));
    names.extend(tls.own_names.iter().cloned());
    names.into_iter().filter(|name| access::is_allowed_name(name)).collect()
}
