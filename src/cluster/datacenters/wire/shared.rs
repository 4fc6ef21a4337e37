//! The proof for `join -wan`: each side shows what a server needs to join the other's cluster.

use std::net::IpAddr;

use access::{Configured, Identity, Stage};
use base::limits::SEAL_KEYS_MAX;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD as BASE64;
use ipnet::IpNet;
use rustls::pki_types::{CertificateDer, ServerName};
use serde::{Deserialize, Serialize};
use tls::{Expect, Signature};

use super::error::Refusal;
use super::key::Binding;

/// What this server requires of the servers of other datacenters. The default requires nothing.
#[derive(Clone, Debug, Default)]
pub struct Shared {
    /// Has the gossip keys, and knows whether the cluster is secure.
    pub identity: Option<Identity>,
    /// The options for TLS between nodes.
    pub configured: Option<Configured>,
    /// The end of the names in the certificates of servers: `server.DATACENTER.DOMAIN`.
    pub domain: String,
    /// The networks of other servers, also for invited links. If the list is empty, all are allowed.
    pub allowed_networks: Vec<IpNet>,
}

/// What the other side has sent besides its link key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Basis {
    Key,
    /// The proof of an invitation, which the caller has to check with `Incoming::proves`.
    Invitation,
    /// All that [`Shared`] requires.
    Shared,
    /// The same without the gossip key. That keeps an existing link, because a secure cluster replaces its
    /// gossip key whenever it removes a host. It makes no new link.
    Certificate,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct SharedProof {
    gossip_keys: Vec<String>,
    chain: Vec<String>,
    scheme: u16,
    signature: String,
}

impl SharedProof {
    fn signature(&self) -> Option<Signature> {
        let chain =
            self.chain.iter().map(|text| BASE64.decode(text).ok().map(CertificateDer::from));
        let chain = chain.collect::<Option<Vec<_>>>().filter(|chain| !chain.is_empty())?;
        Some(Signature { chain, scheme: self.scheme, bytes: BASE64.decode(&self.signature).ok()? })
    }
}

impl Shared {
    pub(super) fn check_address(&self, address: IpAddr) -> Result<(), Refusal> {
        let (allowed, address) = (&self.allowed_networks, address.to_canonical());
        if allowed.is_empty() || allowed.iter().any(|network| network.contains(&address)) {
            return Ok(());
        }
        Err(Refusal::Address)
    }

    pub(super) fn prove(&self, binding: &Binding) -> SharedProof {
        let keys = self.identity.iter().flat_map(|identity| identity.keyring().keys());
        let gossip_keys = keys.map(|key| binding.prove(&key)).collect();
        match self.configured.as_ref().and_then(|tls| tls.credentials.sign(binding.text())) {
            Some(Signature { chain, scheme, bytes }) => {
                let chain = chain.iter().map(|certificate| BASE64.encode(certificate)).collect();
                SharedProof { gossip_keys, chain, scheme, signature: BASE64.encode(bytes) }
            }
            None => SharedProof { gossip_keys, ..SharedProof::default() },
        }
    }

    /// In a secure cluster, the gossip key is no sign of a server. Only a configured authority can be.
    pub(super) fn check_joinable(&self) -> Result<(), Refusal> {
        let is_secure = self.identity.as_ref().is_some_and(|own| own.stage() != Stage::Open);
        if is_secure && !self.configured.as_ref().is_some_and(admits_hosts) {
            return Err(Refusal::NeedsInvitation);
        }
        Ok(())
    }

    /// Checks the proof of a server that claims to be in `datacenter`.
    pub(super) fn check(
        &self,
        binding: &Binding,
        proof: &SharedProof,
        datacenter: &str,
    ) -> Result<Basis, Refusal> {
        self.check_joinable()?;
        self.check_certificate(binding, proof, datacenter)?;
        let is_proved = |key: &String| {
            proof.gossip_keys.iter().take(SEAL_KEYS_MAX).any(|tag| binding.is_proved(key, tag))
        };
        if let Some(keyring) = self.identity.as_ref().map(Identity::keyring)
            && keyring.is_required()
            && !keyring.keys().iter().any(is_proved)
        {
            let is_certified = self.configured.as_ref().is_some_and(admits_hosts);
            return if is_certified { Ok(Basis::Certificate) } else { Err(Refusal::GossipKey) };
        }
        Ok(Basis::Shared)
    }

    fn check_certificate(
        &self,
        binding: &Binding,
        proof: &SharedProof,
        datacenter: &str,
    ) -> Result<(), Refusal> {
        let verifies = |tls: &&Configured| admits_hosts(tls) || tls.verify_outgoing;
        let Some(configured) = self.configured.as_ref().filter(verifies) else { return Ok(()) };
        let refusal =
            |why: &str| Refusal::Certificate(format!("in {datacenter} {why}")).printable();
        let signature = proof.signature().ok_or_else(|| refusal("the server has no cert_file"))?;
        let expect = match ServerName::try_from(format!("server.{datacenter}.{}", self.domain)) {
            _ if !configured.requires_name => Expect::AnyName,
            Ok(name) => Expect::Name(name),
            Err(_) => return Err(refusal("the name does not fit into a certificate")),
        };
        let verified = configured.credentials.verify(binding.text(), &signature, expect);
        verified
            .map_err(|error| refusal(&tls::explain(&error, tls::Peer::Server).unwrap_or_default()))
    }
}

fn admits_hosts(configured: &Configured) -> bool {
    configured.verify_incoming || configured.auto_encrypt
}
