//! The gossip keys of this agent, from the configuration and from the keyring file.
//!
//! As in Consul, `encrypt` is only the first key. Later changes are made with `portolan keyring`
//! and are stored in the keyring file. The keys in this file therefore take precedence.

use std::path::Path;

use base::seal::{Keyring, KeyringError, Verify};
use config::Config;

use super::NodeError;

/// The keyring file in the data folder. Consul uses the same name.
pub(super) const FILE: &str = "serf/local.keyring";

/// Checks the configured key. The errors are Consul's.
pub(super) fn validate(config: &Config) -> Result<(), NodeError> {
    Keyring::load(config.encrypt.key.as_deref(), None).map(drop).map_err(|error| failure(&error))
}

/// Loads the keyring from its file or, if there is none, from the configured key.
pub(super) fn load(config: &Config, dir: &Path) -> Result<Keyring, NodeError> {
    let options = &config.encrypt;
    let has_file = !config.dev && !options.disable_keyring_file;
    let file = has_file.then(|| dir.join(FILE));
    validate(config)?;
    let keyring = Keyring::load(options.key.as_deref(), file).map_err(|error| failure(&error))?;
    if options.key.as_ref().is_some_and(|key| !keyring.keys().contains(key)) {
        tracing::warn!("encrypt is ignored, because the keyring in the data folder has other keys");
    }
    let verify = Verify { incoming: options.verify_incoming, outgoing: options.verify_outgoing };
    if keyring.is_on() && verify != Verify::ALL {
        tracing::warn!(?verify, "a gossip key is set, but messages without encryption are allowed");
    }
    Ok(keyring.with_verify(verify))
}

/// The key with which the agent of this configuration encrypts its messages, in base64. `None` if
/// encryption is off. Unlike [`load`], this writes no file, so it can run beside the agent.
///
/// # Errors
///
/// The configured key is invalid, or the keyring file cannot be read.
pub fn primary_gossip_key(config: &Config) -> Result<Option<String>, NodeError> {
    let options = &config.encrypt;
    let file = config.data_dir.as_ref().map(|dir| dir.join(FILE));
    let file = match file.filter(|_| !options.disable_keyring_file) {
        Some(file) => {
            let exists =
                file.try_exists().map_err(|error| NodeError::file(file.clone(), &error))?;
            exists.then_some(file)
        }
        None => None,
    };
    let keyring = Keyring::load(options.key.as_deref(), file).map_err(|error| failure(&error))?;
    Ok(keyring.keys().into_iter().next())
}

/// The error for a keyring that cannot be loaded.
fn failure(error: &KeyringError) -> NodeError {
    NodeError::Config(match error {
        KeyringError::Base64(_) => format!("encrypt has invalid key: {error}"),
        KeyringError::Size => format!("Failed to configure keyring: Invalid key: {error}"),
        _ => format!("Failed to configure keyring: {error}"),
    })
}
