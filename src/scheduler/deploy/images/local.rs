//! Finds the Docker Engine of this machine as Docker's client does.
//!
//! Source: Docker CLI, `resolveContextName` and its store of contexts.

use std::path::Path;
use std::time::Duration;

use base::docker_engine::DEFAULT_ADDRESS;
use bollard::{API_DEFAULT_VERSION, Docker};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::credentials::Keychain;
use crate::client_config::find_text;

const DEFAULT_CONTEXT: &str = "default";
/// How long the Engine may take for an answer, in seconds, and for its first one.
const ANSWER_SECONDS_MAX: u64 = 120;
const VERSION_WAIT_MAX: Duration = Duration::from_secs(5);

/// Why the images of this machine can't be looked at, although its user may have some.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LocalEngineError {
    #[error("Docker has no context {0:?}")]
    NoContext(String),
    #[error("Docker's context or DOCKER_HOST leads to no Unix socket")]
    NoSocket,
    #[error("the Docker Engine at {0} doesn't answer")]
    Silent(String),
}

/// Returns a client of this machine's Engine; `None` if the machine has none.
pub(crate) async fn local_engine(keychain: &Keychain) -> Result<Option<Docker>, LocalEngineError> {
    let address = address(keychain).await?;
    let socket = address.strip_prefix("unix://").ok_or(LocalEngineError::NoSocket)?;
    let Ok(docker) = Docker::connect_with_unix(socket, ANSWER_SECONDS_MAX, API_DEFAULT_VERSION)
    else {
        if address == DEFAULT_ADDRESS {
            return Ok(None);
        }
        return Err(LocalEngineError::Silent(address));
    };

    match tokio::time::timeout(VERSION_WAIT_MAX, docker.negotiate_version()).await {
        Ok(Ok(docker)) => Ok(Some(docker)),
        _ => Err(LocalEngineError::Silent(address)),
    }
}

/// `DOCKER_HOST` comes first, then `DOCKER_CONTEXT`, then the context that `docker context use` has chosen.
async fn address(keychain: &Keychain) -> Result<String, LocalEngineError> {
    let variable = |name| keychain.environment().get(name).filter(|value| !value.is_empty());
    if let Some(address) = variable("DOCKER_HOST") {
        return Ok(address.clone());
    }

    // The search for proxies and credentials warns of a file that can't be used.
    let chosen = find_text(&keychain.files(), "currentContext").await.value;
    let name = variable("DOCKER_CONTEXT").cloned().or(chosen);
    let Some(name) = name.filter(|name| name != DEFAULT_CONTEXT) else {
        return Ok(DEFAULT_ADDRESS.to_owned());
    };

    let hash = hex::encode(Sha256::digest(&name));
    let meta = Path::new("contexts/meta").join(hash).join("meta.json");
    let endpoint = |folder: &Path| text_in(&folder.join(&meta), "/Endpoints/docker/Host");
    keychain.folders().find_map(endpoint).ok_or(LocalEngineError::NoContext(name))
}

/// A text that is not empty, at a pointer into a file of JSON.
fn text_in(file: &Path, pointer: &str) -> Option<String> {
    let text = base::encoding::decode_text(std::fs::read(file).ok()?).ok()?;
    let json: Value = serde_json::from_str(&text).ok()?;
    json.pointer(pointer)?.as_str().filter(|text| !text.is_empty()).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_engine_is_found_in_the_order_of_dockers_client() {
        let folder = tempfile::tempdir().unwrap();
        // Docker Desktop makes this folder for its context.
        let hash = "fe9c6bd7a66301f49ca9b6a70b217107cd1284598bfc254700c989b916da791e";
        let meta = folder.path().join("contexts/meta").join(hash);
        std::fs::create_dir_all(&meta).unwrap();
        let endpoints = r#"{"Endpoints": {"docker": {"Host": "unix:///desktop.sock"}}}"#;
        std::fs::write(meta.join("meta.json"), endpoints).unwrap();

        let desktop = Ok("unix:///desktop.sock".to_owned());
        for (current, variables, expected) in [
            ("", &[][..], &Ok(DEFAULT_ADDRESS.to_owned())),
            ("desktop-linux", &[], &desktop),
            ("desktop-linux", &[("DOCKER_CONTEXT", "default")], &Ok(DEFAULT_ADDRESS.to_owned())),
            ("gone", &[("DOCKER_CONTEXT", "desktop-linux")], &desktop),
            ("gone", &[], &Err(LocalEngineError::NoContext("gone".to_owned()))),
            ("", &[("DOCKER_CONTEXT", "gone"), ("DOCKER_HOST", "unix:///desktop.sock")], &desktop),
        ] {
            let config = format!(r#"{{"CurrentContext": "{current}"}}"#);
            std::fs::write(folder.path().join("config.json"), config).unwrap();
            let all = variables
                .iter()
                .copied()
                .chain([("DOCKER_CONFIG", folder.path().to_str().unwrap())]);
            let keychain =
                Keychain::new(all.map(|(name, value)| (name.into(), value.into())).collect());
            assert_eq!(&address(&keychain).await, expected, "{current} {variables:?}");
        }
    }
}
