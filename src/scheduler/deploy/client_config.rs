//! The settings in the Docker client's `config.json` that Docker Compose honours. `images` reads the credentials, and
//! `proxies` the proxies.

use base::environment::all_variables;
use serde_json::Value;

use crate::images::Keychain;

/// Returns a text such as `psFormat` from the first of the user's files that has it. A file that is missing or broken
/// has none, as for the Docker client.
pub async fn client_setting(name: &str) -> Option<String> {
    let configs = Keychain::new(all_variables().collect()).read_files().await;
    configs.iter().find_map(|config| text(config, name))
}

fn text(config: &[u8], name: &str) -> Option<String> {
    let config: Value = serde_json::from_slice(config).ok()?;
    field(&config, name)?.as_str().filter(|text| !text.is_empty()).map(str::to_owned)
}

/// The Docker client ignores the case of a field's name, as Go's JSON decoder does.
pub(crate) fn field<'a>(object: &'a Value, name: &str) -> Option<&'a Value> {
    let mut fields = object.as_object()?.iter();
    fields.find_map(|(key, value)| key.eq_ignore_ascii_case(name).then_some(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_text_that_is_not_empty_is_a_setting() {
        for (config, expected) in [
            (r#"{"psFormat": "json"}"#, Some("json")),
            (r#"{"PSFORMAT": "json"}"#, Some("json")),
            (r#"{"psFormat": ""}"#, None),
            (r#"{"psFormat": 1}"#, None),
            ("{", None),
        ] {
            assert_eq!(text(config.as_bytes(), "psFormat").as_deref(), expected, "{config}");
        }
    }
}
