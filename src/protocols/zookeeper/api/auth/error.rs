//! Why a client is refused.

use zookeeper_proto::ErrorCode;

/// Each of these ends the connection. No text contains a secret.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AuthError {
    #[error("addauth knows only the schemes digest, ip and x509")]
    UnknownScheme,
    #[error("the scheme x509 needs a client certificate")]
    NoCertificate,
    #[error("the connection has too many identities, or they are too long")]
    TooManyIds,
    #[error("SASL has failed: {cause}")]
    Sasl { cause: SaslError, is_required: bool },
    #[error("the client has not authenticated with one of the required schemes")]
    SchemeRequired,
    #[error(
        "anonymous clients are refused: a client needs a certificate, or a password from zookeeper.sasl_users or \
         zookeeper.super_digest, unless zookeeper.allow_anonymous is set"
    )]
    Anonymous,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SaslError {
    #[error("Kerberos (GSSAPI) is not supported; use DIGEST-MD5 or client certificates")]
    Kerberos,
    #[error("this server has no users for SASL")]
    NoUsers,
    #[error("the client's message is not valid in DIGEST-MD5, which is the only mechanism")]
    Malformed,
    #[error("the client has sent no {0}, or a wrong one")]
    Directive(&'static str),
    #[error("the user is unknown")]
    UnknownUser,
    #[error("the password of {0:?} is wrong")]
    WrongPassword(String),
    #[error("the system has no random numbers")]
    NoRandomness,
}

impl AuthError {
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            Self::Sasl { is_required: true, .. } | Self::SchemeRequired | Self::Anonymous => {
                ErrorCode::SessionClosedRequireAuth
            }
            _ => ErrorCode::AuthFailed,
        }
    }
}
