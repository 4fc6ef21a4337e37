//! The variables that `proxies` in the Docker client's `config.json` gives to all containers and builds.

use std::collections::BTreeMap;

use crate::client_config::{ClientConfig, ClientSetting, ConfigError, find, objects, text};
use crate::images::{Keychain, Notice};
use crate::snapshot::Notify;

type Variables = BTreeMap<String, String>;

/// The proxies for one Engine. As for the Docker client, a key of the wrong type leaves the others in force.
#[derive(Default)]
struct Entry {
    variables: Variables,
    errors: Vec<ConfigError>,
}

/// The keys of an entry, each with its variable. A container gets that in upper and in lower case.
const KEYS: [(&str, &str); 5] = [
    ("httpProxy", "HTTP_PROXY"),
    ("httpsProxy", "HTTPS_PROXY"),
    ("noProxy", "NO_PROXY"),
    ("ftpProxy", "FTP_PROXY"),
    ("allProxy", "ALL_PROXY"),
];

/// Returns the variables from the first of the user's files that has an entry, and warns of what can't be used.
pub(crate) async fn proxy_variables(keychain: &Keychain, notify: Notify<'_>) -> Variables {
    let found = find_entry(keychain).await;
    for warning in &found.warnings {
        notify(Notice::Warning(warning));
    }

    let Entry { variables, errors } = found.value.unwrap_or_default();
    for error in errors {
        notify(Notice::Warning(&format!("a proxy in Docker's config.json is ignored: {error}")));
    }
    variables
}

async fn find_entry(keychain: &Keychain) -> ClientSetting<Entry> {
    let engine = keychain.environment().get("DOCKER_HOST").filter(|host| !host.is_empty());
    let engine = engine.map_or(base::docker_engine::DEFAULT_ADDRESS, String::as_str);
    find(&keychain.files(), "proxies", |config| entry(config, engine)).await
}

/// Returns the variables that a build needs as arguments. The client that builds adds the entry `default` of its own file.
/// It misses that of the Engine, because it uses another socket, and that of the caller of `sudo`. That client also warns
/// of a file that can't be used.
pub(crate) async fn proxy_arguments(keychain: &Keychain) -> Variables {
    let own = keychain.own_file();
    let added = find(own.as_slice(), "proxies", |config| entry(config, "default")).await;
    let added = added.value.unwrap_or_default().variables;

    let mut wanted = find_entry(keychain).await.value.unwrap_or_default().variables;
    wanted.retain(|name, value| added.get(name) != Some(value));
    wanted
}

fn entry(config: &ClientConfig, engine: &str) -> Result<Option<Entry>, ConfigError> {
    let proxies = objects(&config.fields, "proxies")?;
    let Some(fields) = proxies.get(engine).or_else(|| proxies.get("default")) else {
        return Ok(None);
    };
    // These proxies have never applied. If they did now, `up` would replace all containers of an unchanged project.
    if config.is_recoded {
        return Err(ConfigError::NotForDocker);
    }

    let mut entry = Entry::default();
    for (key, name) in KEYS {
        match text(fields, key) {
            Ok(None) => {}
            Ok(Some(value)) => {
                entry.variables.insert(name.to_owned(), value.to_owned());
                entry.variables.insert(name.to_lowercase(), value.to_owned());
            }
            Err(error) => entry.errors.push(error),
        }
    }
    Ok(Some(entry))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keychain(folder: &tempfile::TempDir, config: &str, engine: &str) -> Keychain {
        std::fs::write(folder.path().join("config.json"), config).unwrap();
        let shell = [("DOCKER_CONFIG", folder.path().to_str().unwrap()), ("DOCKER_HOST", engine)];
        Keychain::new(shell.map(|(name, value)| (name.to_owned(), value.to_owned())).into())
    }

    /// Returns the variables, and then the warnings.
    async fn look_up(config: &str, engine: &str) -> String {
        let folder = tempfile::tempdir().unwrap();
        let warnings = parking_lot::Mutex::new(String::new());
        let variables = proxy_variables(&keychain(&folder, config, engine), &|notice| {
            if let Notice::Warning(text) = notice {
                warnings.lock().push_str(text);
            }
        })
        .await;
        format!("{variables:?}{}", warnings.lock())
    }

    #[tokio::test]
    async fn the_entry_of_the_engine_wins_over_the_default() {
        let config = r#"{"proxies": {"default": {"httpProxy": "a", "ftpProxy": ""}, "ssh://b": {"NoProxy": "b"}}}"#;
        assert_eq!(look_up(config, "").await, r#"{"HTTP_PROXY": "a", "http_proxy": "a"}"#);
        assert_eq!(look_up(config, "ssh://b").await, r#"{"NO_PROXY": "b", "no_proxy": "b"}"#);
        assert_eq!(look_up("{}", "").await, "{}");
    }

    #[tokio::test]
    async fn proxies_that_docker_ignores_are_ignored_with_a_warning() {
        let listed = r#"{"proxies": {"default": {"httpProxy": "a", "noProxy": ["b"]}}}"#;
        let marked = format!("\u{feff}{listed}");
        for (config, variables, cause) in [
            (listed, r#"{"HTTP_PROXY": "a", "http_proxy": "a"}"#, "`noProxy` is not a string"),
            (&marked, "{}", "byte-order mark"),
            (r#"{"proxies": {"httpProxy": "a"}}"#, "{}", "`proxies` is not an object of objects"),
        ] {
            let answer = look_up(config, "").await;
            assert!(answer.starts_with(variables) && answer.contains(cause), "{answer}");
        }
    }

    #[tokio::test]
    async fn a_build_gets_the_proxies_that_its_client_misses() {
        let folder = tempfile::tempdir().unwrap();
        let config =
            r#"{"proxies": {"default": {"httpProxy": "a"}, "ssh://b": {"httpProxy": "b"}}}"#;

        for (engine, expected) in [("", None), ("ssh://b", Some("b"))] {
            let arguments = proxy_arguments(&keychain(&folder, config, engine)).await;
            assert_eq!(arguments.get("http_proxy").map(String::as_str), expected);
        }
    }
}
