//! The URLs of members and listeners.

use std::fmt;
use std::str::FromStr;

/// A URL with the scheme `http`, `https`, `unix` or `unixs`. It keeps its spelling, because ids are computed
/// from that.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Url {
    text: String,
    /// Whether connections use TLS.
    pub is_secure: bool,
    /// Where connections go.
    pub address: Address,
}

/// The socket that a [`Url`] names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Address {
    /// A host name or an IP address without brackets, and a port.
    Tcp(String, u16),
    /// The path of a Unix socket. It may have the form `host:port`.
    Unix(String),
}

/// Why a text is no [`Url`]. The messages are etcd's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UrlError {
    /// The scheme is missing or unknown.
    #[error("URL scheme must be http, https, unix, or unixs: {0}")]
    Scheme(String),
    /// The host or the port is malformed.
    #[error("URL address does not have the form \"host:port\": {0}")]
    Address(String),
    /// Something follows the port.
    #[error("URL must not contain a path: {0}")]
    Path(String),
}

impl Url {
    /// The name that the certificate at this URL must have.
    pub fn host(&self) -> &str {
        match &self.address {
            Address::Tcp(host, _) => host,
            Address::Unix(path) => {
                let name = path.rsplit('/').next().unwrap_or(path);
                name.rsplit_once(':').map_or(name, |(host, _)| host)
            }
        }
    }

    /// The sorted texts of some URLs, each once.
    pub fn texts(urls: &[Self]) -> Vec<String> {
        let mut texts: Vec<String> = urls.iter().map(ToString::to_string).collect();
        texts.sort();
        texts.dedup();
        texts
    }
}

impl FromStr for Url {
    type Err = UrlError;

    fn from_str(text: &str) -> Result<Self, UrlError> {
        let text = text.trim();
        let (scheme, rest) = text.split_once("://").unwrap_or_default();
        let scheme = scheme.to_ascii_lowercase();
        let address = match scheme.as_str() {
            "http" | "https" if rest.contains('/') => return Err(UrlError::Path(text.to_owned())),
            "http" | "https" => tcp_address(rest),
            "unix" | "unixs" => Some(Address::Unix(rest.to_owned())),
            _ => return Err(UrlError::Scheme(text.to_owned())),
        };
        // Commas separate the URLs of a list.
        let address = address.filter(|_| !rest.is_empty() && !rest.contains(','));
        let address = address.ok_or_else(|| UrlError::Address(text.to_owned()))?;
        Ok(Self { text: format!("{scheme}://{rest}"), is_secure: scheme.ends_with('s'), address })
    }
}

fn tcp_address(text: &str) -> Option<Address> {
    let (host, port) = text.rsplit_once(':')?;
    let host = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']')?,
        None if host.contains(':') => return None,
        None => host,
    };
    let is_valid = host.chars().all(|sign| sign.is_alphanumeric() || "-._:%".contains(sign));
    is_valid.then_some(Address::Tcp(host.to_owned(), port.parse().ok()?))
}

impl fmt::Display for Url {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_a_socket() {
        for (text, address, host, is_secure) in [
            (" http://a.b:1 ", Address::Tcp("a.b".into(), 1), "a.b", false),
            ("HTTPS://[::1]:2", Address::Tcp("::1".into(), 2), "::1", true),
            ("unixs://localhost:99999", Address::Unix("localhost:99999".into()), "localhost", true),
            ("unix:///run/etcd", Address::Unix("/run/etcd".into()), "etcd", false),
        ] {
            let url: Url = text.parse().unwrap();
            assert_eq!((&url.address, url.host(), url.is_secure), (&address, host, is_secure));
        }
        for text in ["", "a:1", "ftp://a:1", "http://a", "http://a:1/", "http://::1:2", "unix://"] {
            assert!(text.parse::<Url>().is_err(), "{text}");
        }
    }
}
