//! The options of a port with TLS.

use std::io;
use std::sync::Arc;

use tls::{Credentials, FileRole, Protocol, Settings, TlsError};

use super::store::KeyStore;

/// Whether clients show a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// A client needs a trusted certificate.
    #[default]
    Need,
    /// A client may have no certificate. If it has one, that must be trusted.
    Want,
    /// Clients are not asked for a certificate.
    None,
}

/// The files and the rules of one port.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsOptions {
    /// Versions, cipher suites, and files in PEM.
    pub settings: Settings,
    /// It replaces `cert_file` and `key_file`.
    pub key_store: Option<KeyStore>,
    /// It replaces `ca_file`.
    pub trust_store: Option<KeyStore>,
    /// It replaces `verify_incoming`.
    pub client_auth: ClientAuth,
    /// Whether the port also serves clients without TLS.
    pub allows_plain: bool,
}

impl TlsOptions {
    /// Reads the files. `port` is a name for the log.
    ///
    /// # Errors
    ///
    /// If a file can't be used, or there is no certificate.
    pub fn credentials(self, port: &'static str) -> Result<Credentials, TlsError> {
        let mut settings = self.settings.clone();
        settings.verify_incoming = self.client_auth == ClientAuth::Need;
        if let Some(store) = &self.key_store {
            settings.cert_file = Some(store.path.clone());
            settings.key_file = Some(store.path.clone());
        }
        if let Some(store) = &self.trust_store {
            settings.ca_file = Some(store.path.clone());
        }
        if settings.cert_file.is_none() {
            return Err(TlsError::HalfPair);
        }
        Credentials::for_protocol(settings, Arc::new(Port { name: port, options: self }))
    }
}

#[derive(Debug)]
struct Port {
    name: &'static str,
    options: TlsOptions,
}

impl Protocol for Port {
    fn port(&self) -> &'static str {
        self.name
    }

    fn wants_certificate(&self) -> bool {
        self.options.client_auth == ClientAuth::Want
    }

    fn to_pem(&self, role: FileRole, content: Vec<u8>) -> io::Result<Vec<u8>> {
        let store = match role {
            FileRole::Own => &self.options.key_store,
            FileRole::Trusted => &self.options.trust_store,
        };
        let Some(store) = store else { return Ok(content) };
        store.to_pem(role, &content).map(String::into_bytes).map_err(io::Error::other)
    }
}
