//! Names the cause of a failed handshake, and logs it without flooding the log.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::time::Duration;

use base::time;
use parking_lot::Mutex;
use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, PeerIncompatible};
use tokio::time::Instant;
use x509_parser::time::ASN1Time;

/// The time between two lines with the same cause.
const LOG_PAUSE: Duration = Duration::from_mins(1);
/// Maximum number of causes in that time.
const CAUSES_MAX: usize = 32;

/// The other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peer {
    /// It has opened the connection.
    Client,
    /// It has accepted the connection.
    Server,
}

/// The cause of an error of TLS, however deeply it is wrapped. `None` for any other error.
pub fn explain(error: &(dyn std::error::Error + 'static), peer: Peer) -> Option<String> {
    let mut error = error;
    loop {
        if let Some(error) = error.downcast_ref() {
            return Some(cause(error, peer));
        }
        // The source of an `io::Error` is not the error that it wraps, but the source of that.
        error = match error.downcast_ref::<io::Error>() {
            Some(wrapper) => wrapper.get_ref()?,
            None => error.source()?,
        };
    }
}

fn cause(error: &Error, peer: Peer) -> String {
    let (it, own) = if peer == Peer::Client { ("client", "server") } else { ("server", "client") };
    match error {
        Error::InvalidCertificate(why) => format!("the {it}'s certificate {}", flaw(why)),
        Error::NoCertificatesPresented => {
            format!("the {it} has sent no certificate, and verify_incoming requires one")
        }
        Error::AlertReceived(alert) => match alert {
            AlertDescription::CertificateRequired => {
                "the server requires a client certificate, and none was sent".to_owned()
            }
            AlertDescription::CertificateExpired => {
                format!(
                    "the {it} reports that the {own}'s certificate has expired or is not valid yet"
                )
            }
            AlertDescription::UnknownCA | AlertDescription::DecryptError => {
                format!(
                    "the {it} reports that the {own}'s certificate is signed by an unknown authority"
                )
            }
            AlertDescription::BadCertificate
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnsupportedCertificate => format!(
                "the {it} refuses the {own}'s certificate, which may have the wrong name, purpose or authority"
            ),
            AlertDescription::ProtocolVersion => {
                format!("the {it} supports no protocol version of TLS that the {own} accepts")
            }
            AlertDescription::InternalError if peer == Peer::Server => {
                "the server can't speak TLS, and may have no certificate; its log says why"
                    .to_owned()
            }
            other => format!("the {it} has ended the handshake of TLS with the alert {other:?}"),
        },
        Error::PeerIncompatible(
            PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled
            | PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::SignatureAlgorithmsExtensionRequired
            | PeerIncompatible::ServerDoesNotSupportTls12Or13
            | PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig,
        ) => format!(
            "the {it}'s protocol version is too old: TLS 1.2 or tls_min_version is the minimum"
        ),
        Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon) => {
            format!("the {it} offers no cipher suite that is allowed and fits the certificate")
        }
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            format!("the {it} does not speak TLS at this port; it may speak plain HTTP")
        }
        other => other.to_string(),
    }
}

fn flaw(error: &CertificateError) -> String {
    match error {
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("has expired at {}", date(not_after.as_secs()))
        }
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!("is not valid before {}; a clock may be wrong", date(not_before.as_secs()))
        }
        CertificateError::Expired => "has expired".to_owned(),
        CertificateError::Revoked => "is revoked".to_owned(),
        CertificateError::ApplicationVerificationFailure => {
            "has none of the allowed names".to_owned()
        }
        // Two authorities may have the same name.
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "is signed by an unknown authority".to_owned()
        }
        CertificateError::NotValidForNameContext { expected, presented }
            if !presented.is_empty() =>
        {
            let bare = |name: &String| {
                let inner = name.split_once('(').map_or(name.as_str(), |(_, inner)| inner);
                inner.trim_matches([')', '"']).escape_debug().to_string()
            };
            let names: Vec<_> = presented.iter().take(8).map(bare).collect();
            format!("is valid for {}, not for the name {}", names.join(", "), expected.to_str())
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            "is valid for no name: it lacks subject alternative names".to_owned()
        }
        other => format!("is invalid: {other}"),
    }
}

/// A moment in seconds since 1970, for people.
pub(crate) fn date(seconds: u64) -> String {
    let moment = i64::try_from(seconds).ok().and_then(|it| ASN1Time::from_timestamp(it).ok());
    let Some(at) = moment.map(|it| it.to_datetime()) else { return seconds.to_string() };
    format!("{} {:02}:{:02} UTC", at.date(), at.hour(), at.minute())
}

/// When each cause was last logged.
#[derive(Debug, Default)]
pub(crate) struct FailureLog(Mutex<BTreeMap<String, Instant>>);

impl FailureLog {
    pub(crate) fn note(&self, port: &str, peer: &dyn Display, cause: &str) {
        let (mut logged, now) = (self.0.lock(), time::now());
        logged.retain(|_, at| now.duration_since(*at) < LOG_PAUSE);
        if logged.len() < CAUSES_MAX && !logged.contains_key(cause) {
            logged.insert(cause.to_owned(), now);
            drop(logged);
            tracing::warn!(port, %peer, "a TLS handshake has failed: {cause}");
        }
    }
}
