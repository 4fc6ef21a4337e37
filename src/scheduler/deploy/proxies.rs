//! The variables that `proxies` in the Docker client's `config.json` gives to all containers.

use std::collections::BTreeMap;

use serde_json::Value;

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

/// The Docker client ignores the case of a field's name, as Go's JSON decoder does.
fn field<'a>(object: &'a Value, name: &str) -> Option<&'a Value> {
    let mut fields = object.as_object()?.iter();
    fields.find_map(|(key, value)| key.eq_ignore_ascii_case(name).then_some(value))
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
}
