//! The options for encryption between agents: `encrypt` and the options that are only used together
//! with it.

use std::fmt;

use super::layer::Layer;

/// How traffic between agents is encrypted.
///
/// Source: Consul agent configuration, `encrypt`.
#[derive(Clone, PartialEq, Eq)]
pub struct EncryptOptions {
    /// The first key, in base64. The keyring validates it.
    pub key: Option<String>,
    /// False to accept unencrypted traffic, while encryption is being introduced.
    pub verify_incoming: bool,
    /// False to send unencrypted traffic, while encryption is being introduced.
    pub verify_outgoing: bool,
    /// True to keep the keys only in memory.
    pub disable_keyring_file: bool,
}

impl fmt::Debug for EncryptOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EncryptOptions")
            .field("key", &self.key.as_ref().map(|_| "hidden"))
            .field("verify_incoming", &self.verify_incoming)
            .field("verify_outgoing", &self.verify_outgoing)
            .field("disable_keyring_file", &self.disable_keyring_file)
            .finish()
    }
}

/// Reads the options.
pub(super) fn read_encrypt(layer: &Layer) -> EncryptOptions {
    let key = layer.text("encrypt");
    EncryptOptions {
        key: (!key.is_empty()).then(|| key.to_owned()),
        verify_incoming: layer.switch("encrypt_verify_incoming"),
        verify_outgoing: layer.switch("encrypt_verify_outgoing"),
        disable_keyring_file: layer.switch("disable_keyring_file"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_hides_the_key() {
        let mut layer = Layer::defaults();
        assert_eq!(read_encrypt(&layer).key, None);
        layer.set_text(super::super::options::find("encrypt").unwrap(), "c2VjcmV0").unwrap();
        let options = read_encrypt(&layer);
        assert_eq!(options.key.as_deref(), Some("c2VjcmV0"));
        assert!(options.verify_incoming && options.verify_outgoing);
        assert!(!format!("{options:?}").contains("c2Vj"), "{options:?}");
    }
}
