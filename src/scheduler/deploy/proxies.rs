//! The variables that `proxies` in the Docker client's `config.json` gives to all containers and builds.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::client_config::field;
use crate::images::Keychain;

/// The keys of an entry, each with its variable. A container gets that in upper and in lower case.
const KEYS: [(&str, &str); 5] = [
    ("httpProxy", "HTTP_PROXY"),
    ("httpsProxy", "HTTPS_PROXY"),
    ("noProxy", "NO_PROXY"),
    ("ftpProxy", "FTP_PROXY"),
    ("allProxy", "ALL_PROXY"),
];
/// The address of the Engine unless `DOCKER_HOST` names another one.
const DEFAULT_ENGINE: &str = "unix:///var/run/docker.sock";

/// Returns the variables from the first of the user's files that has an entry. A file that is missing or
/// broken has none, as for the Docker client.
pub(crate) async fn proxy_variables(keychain: &Keychain) -> BTreeMap<String, String> {
    let engine = keychain.environment().get("DOCKER_HOST").filter(|host| !host.is_empty());
    let engine = engine.map_or(DEFAULT_ENGINE, String::as_str);
    let configs = keychain.read_files().await;
    configs.iter().find_map(|config| variables(config, engine)).unwrap_or_default()
}

/// Returns the variables that a build needs as arguments. The client that builds adds the entry `default` of its own file.
/// It misses that of the Engine, because it uses another socket, and that of the caller of `sudo`.
pub(crate) async fn proxy_arguments(keychain: &Keychain) -> BTreeMap<String, String> {
    let own = keychain.read_own_file().await;
    let added = own.and_then(|config| variables(&config, "default")).unwrap_or_default();

    let mut wanted = proxy_variables(keychain).await;
    wanted.retain(|name, value| added.get(name) != Some(value));
    wanted
}

fn variables(config: &[u8], engine: &str) -> Option<BTreeMap<String, String>> {
    let config: Value = serde_json::from_slice(config).ok()?;
    let proxies = field(&config, "proxies")?;
    let entry = proxies.get(engine).or_else(|| proxies.get("default"))?;
    let mut all = BTreeMap::new();
    for (key, name) in KEYS {
        if let Some(value) =
            field(entry, key).and_then(Value::as_str).filter(|value| !value.is_empty())
        {
            all.extend([name.to_owned(), name.to_lowercase()].map(|name| (name, value.to_owned())));
        }
    }
    Some(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_entry_of_the_engine_wins_over_the_default() {
        let config = br#"{"proxies": {"default": {"httpProxy": "a", "ftpProxy": ""}, "ssh://b": {"NoProxy": "b"}}}"#;
        let of = |engine| format!("{:?}", variables(config, engine).unwrap());
        assert_eq!(of(DEFAULT_ENGINE), r#"{"HTTP_PROXY": "a", "http_proxy": "a"}"#);
        assert_eq!(of("ssh://b"), r#"{"NO_PROXY": "b", "no_proxy": "b"}"#);
        assert_eq!(variables(b"{}", DEFAULT_ENGINE), None);
    }

    #[tokio::test]
    async fn a_build_gets_the_proxies_that_its_client_misses() {
        let folder = tempfile::tempdir().unwrap();
        let config =
            r#"{"proxies": {"default": {"httpProxy": "a"}, "ssh://b": {"httpProxy": "b"}}}"#;
        std::fs::write(folder.path().join("config.json"), config).unwrap();

        for (engine, expected) in [("", None), ("ssh://b", Some("b"))] {
            let shell =
                [("DOCKER_CONFIG", folder.path().to_str().unwrap()), ("DOCKER_HOST", engine)];
            let shell = shell.map(|(name, value)| (name.to_owned(), value.to_owned()));
            let arguments = proxy_arguments(&Keychain::new(shell.into())).await;
            assert_eq!(arguments.get("http_proxy").map(String::as_str), expected);
        }
    }
}
