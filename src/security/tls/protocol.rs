//! What the certificates are used for.

use std::fmt::Debug;
use std::io;
use std::sync::Arc;

/// A protocol that isn't HTTP, and whose files need not be in PEM. Its sessions of TLS are never resumed.
pub trait Protocol: Debug + Send + Sync {
    /// The name of its port in the log.
    fn port(&self) -> &'static str;

    /// Whether clients are asked for a certificate even though they need none.
    fn wants_certificate(&self) -> bool;

    /// Converts the content of a file to PEM.
    ///
    /// # Errors
    ///
    /// If the file is damaged, or its password is wrong.
    fn to_pem(&self, role: FileRole, content: Vec<u8>) -> io::Result<Vec<u8>>;
}

/// What a file is read for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileRole {
    /// The own certificate or its key.
    Own,
    /// The trusted certificates.
    Trusted,
}

#[derive(Debug)]
pub(crate) enum Usage {
    Https,
    /// The servers' port, where a client without a certificate may ask for one.
    BetweenNodes,
    Other(Arc<dyn Protocol>),
}

impl Usage {
    pub(crate) fn port(&self) -> &'static str {
        match self {
            Self::Https => "https",
            Self::BetweenNodes => "server",
            Self::Other(protocol) => protocol.port(),
        }
    }

    /// Whether a client's certificate is verified if there is one, and a client without one is accepted.
    pub(crate) fn wants_certificate(&self) -> bool {
        match self {
            Self::Https => false,
            Self::BetweenNodes => true,
            Self::Other(protocol) => protocol.wants_certificate(),
        }
    }

    pub(crate) fn to_pem(&self, role: FileRole, content: Vec<u8>) -> io::Result<Vec<u8>> {
        if let Self::Other(protocol) = self { protocol.to_pem(role, content) } else { Ok(content) }
    }
}
