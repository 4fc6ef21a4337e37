//! The section `secure`, and the admin socket.

use std::path::PathBuf;

use super::layer::{ConfigError, Layer};

/// The length of an authority's fingerprint.
const FINGERPRINT_CHARS: usize = 24;

/// How a host gets its identity, and where its administrators reach it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SecureOptions {
    /// The fingerprint of the cluster's authority.
    pub authority: Option<String>,
    /// The file with the join secret.
    pub join_file: Option<PathBuf>,
    /// The file with the secret of a new cluster's authority.
    pub authority_file: Option<PathBuf>,
    /// Whether this host becomes a server if the cluster has not had three.
    pub server_if_needed: bool,
    /// Whether a new cluster encrypts the traffic of its containers.
    pub traffic: Option<bool>,
    /// The path of the admin socket, if one is configured.
    pub admin_socket: Option<PathBuf>,
}

impl SecureOptions {
    /// Whether a text has the form of an authority's fingerprint.
    pub fn is_fingerprint(text: &str) -> bool {
        let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        text.len() == FINGERPRINT_CHARS && text.bytes().all(is_valid)
    }
}

pub(super) fn read_secure(layer: &Layer) -> Result<SecureOptions, ConfigError> {
    let authority = Some(layer.text("secure.authority")).filter(|text| !text.is_empty());
    let options = SecureOptions {
        authority: authority.map(str::to_owned),
        join_file: layer.path("secure.join_file"),
        authority_file: layer.path("secure.authority_file"),
        server_if_needed: layer.switch("secure.server_if_needed"),
        traffic: layer.get("secure.traffic").map(|_| layer.switch("secure.traffic")),
        admin_socket: layer.path("admin_socket"),
    };
    let is_secure =
        authority.is_some() || options.join_file.is_some() || options.authority_file.is_some();
    let is_encrypted = !layer.text("encrypt").is_empty()
        && layer.switch("encrypt_verify_incoming")
        && layer.switch("encrypt_verify_outgoing");
    let why = if authority.is_some_and(|text| !SecureOptions::is_fingerprint(text)) {
        "secure.authority is not the fingerprint of an authority; copy it from the join line"
    } else if is_secure && !is_encrypted {
        "a secure cluster needs encrypt, with encrypt_verify_incoming and encrypt_verify_outgoing"
    } else if options.authority_file.is_some() && !layer.switch("server") {
        "only a server may have secure.authority_file"
    } else if options.traffic == Some(true) && !is_secure {
        "secure.traffic needs a secure cluster"
    } else if options.server_if_needed && options.join_file.is_none() {
        "secure.server_if_needed needs secure.join_file"
    } else {
        return Ok(options);
    };
    Err(ConfigError::new(why.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::super::Config;

    #[test]
    fn options_that_would_have_no_effect_are_refused() {
        let key = "encrypt = \"WbL6oaTPom+7RG7Q/INbJWKy09OLar/Hf2SuOAdoQE4=\"";
        for (section, others, why) in [
            ("authority = \"short\"", key, "not the fingerprint"),
            ("join_file = \"/a\"", "", "needs encrypt"),
            ("authority_file = \"/a\"", key, "only a server"),
            ("traffic = true", key, "needs a secure cluster"),
            ("server_if_needed = true", key, "needs secure.join_file"),
        ] {
            let text = format!("secure {{ {section} }}\n{others}");
            let error = Config::load(&["-data-dir=/x".into(), "-hcl".into(), text]).unwrap_err();
            assert!(error.to_string().contains(why), "{error}");
        }
    }
}
