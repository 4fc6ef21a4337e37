//! The options of TLS for one protocol, with the names that Consul gives to versions and cipher suites.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::version::{TLS12, TLS13};
use rustls::{CipherSuite, SupportedProtocolVersion};

use super::ecdsa::ALGORITHMS;

static FROM_1_2: [&SupportedProtocolVersion; 2] = [&TLS13, &TLS12];
static ONLY_1_2: [&SupportedProtocolVersion; 1] = [&TLS12];
static FROM_1_3: [&SupportedProtocolVersion; 1] = [&TLS13];

/// The suites of TLS 1.2 that rustls has, by their names in Go.
const SUITES: [(&str, CipherSuite); 6] = [
    ("ECDSA_WITH_AES_128_GCM_SHA256", CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256),
    ("ECDSA_WITH_AES_256_GCM_SHA384", CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384),
    ("ECDSA_WITH_CHACHA20_POLY1305", CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256),
    ("RSA_WITH_AES_128_GCM_SHA256", CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256),
    ("RSA_WITH_AES_256_GCM_SHA384", CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384),
    ("RSA_WITH_CHACHA20_POLY1305", CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256),
];

/// The files and the rules of one protocol.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// A file with the certificates of trusted authorities.
    pub ca_file: Option<PathBuf>,
    /// A folder of such files. As in Consul, it counts only without `ca_file`.
    pub ca_path: Option<PathBuf>,
    /// The own certificate, followed by those of intermediate authorities.
    pub cert_file: Option<PathBuf>,
    /// The key of that certificate.
    pub key_file: Option<PathBuf>,
    /// Whether clients need a certificate of a trusted authority.
    pub verify_incoming: bool,
    /// The oldest version of TLS that is accepted.
    pub min_version: Version,
    /// The allowed suites of TLS 1.2; `None` allows all.
    pub cipher_suites: Option<CipherSuites>,
    /// The newest version of TLS that is spoken; `None` allows all.
    pub max_version: Option<Version>,
    /// A list of revoked certificates of clients, in PEM or DER.
    pub crl_file: Option<PathBuf>,
    /// If this or `allowed_hostnames` has entries, a client's certificate must match one of them.
    pub allowed_common_names: Vec<String>,
    /// Names and addresses for which a client's certificate may be valid.
    pub allowed_hostnames: Vec<String>,
}

/// A version of TLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Version {
    /// TLS 1.0 or 1.1, which are never spoken. As a minimum, it is the same as 1.2.
    Obsolete,
    /// TLS 1.2.
    #[default]
    Tls12,
    /// TLS 1.3.
    Tls13,
}

/// A choice among the suites of TLS 1.2.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CipherSuites {
    offered: Vec<CipherSuite>,
    /// The names of the chosen suites that are too weak to be offered.
    pub obsolete: Vec<String>,
}

impl Version {
    /// Reads a name of Consul's, old or new.
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "tls10" | "tls11" | "TLSv1_0" | "TLSv1_1" => Some(Self::Obsolete),
            "" | "TLS_AUTO" | "tls12" | "TLSv1_2" => Some(Self::Tls12),
            "tls13" | "TLSv1_3" => Some(Self::Tls13),
            _ => None,
        }
    }
}

/// The name of a cipher suite that does not exist.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown suite {0}")]
pub struct UnknownSuite(pub String);

impl CipherSuites {
    /// Reads names that commas separate.
    ///
    /// # Errors
    ///
    /// The first name that is unknown.
    pub fn named(names: &str) -> Result<Self, UnknownSuite> {
        let mut all = Self::default();
        for name in names.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            let short = name.strip_prefix("TLS_ECDHE_").unwrap_or_default();
            let is_it =
                |known: &str| short == known || short.strip_suffix("_SHA256") == Some(known);
            let is_weak = ["_CBC_SHA", "_RC4_", "TLS_RSA_WITH_"].iter().any(|it| name.contains(it));
            match SUITES.iter().find(|(known, _)| is_it(known)) {
                Some((_, suite)) => all.offered.push(*suite),
                None if is_weak && name.starts_with("TLS_") => all.obsolete.push(name.to_owned()),
                None => return Err(UnknownSuite(name.to_owned())),
            }
        }
        Ok(all)
    }
}

impl Settings {
    /// Whether an authority is configured.
    pub fn has_authority(&self) -> bool {
        self.ca_file.is_some() || self.ca_path.is_some()
    }

    pub(crate) fn versions(&self) -> &'static [&'static SupportedProtocolVersion] {
        let has_no_suite = self.cipher_suites.as_ref().is_some_and(|it| it.offered.is_empty());
        match (self.min_version == Version::Tls13 || has_no_suite, self.max_version) {
            (true, None | Some(Version::Tls13)) => &FROM_1_3,
            (false, None | Some(Version::Tls13)) => &FROM_1_2,
            (false, Some(Version::Tls12)) => &ONLY_1_2,
            _ => &[], // rustls refuses this
        }
    }

    pub(crate) fn provider(&self) -> Arc<CryptoProvider> {
        let mut provider = base::crypto::provider();
        provider.signature_verification_algorithms = *ALGORITHMS;
        if let Some(CipherSuites { offered, .. }) = &self.cipher_suites {
            provider
                .cipher_suites
                .retain(|it| it.tls13().is_some() || offered.contains(&it.suite()));
        }
        Arc::new(provider)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suites_are_offered_dropped_or_unknown() {
        let names = "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305, TLS_RSA_WITH_AES_128_CBC_SHA,\
            TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384";
        let suites = CipherSuites::named(names).unwrap();
        assert_eq!((suites.offered.len(), suites.obsolete.len()), (3, 1));
        assert_eq!(
            CipherSuites::named("TLS_RSA_WITH_RC4_128_SHA,AES"),
            Err(UnknownSuite("AES".to_owned()))
        );
        let cipher_suites = CipherSuites::named("TLS_RSA_WITH_RC4_128_SHA").ok();
        assert_eq!(Settings { cipher_suites, ..Settings::default() }.versions(), FROM_1_3);
    }
}
