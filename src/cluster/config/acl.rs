//! The section `acl`, and the older names of its keys.

use std::time::Duration;

use acl::{AgentToken, DownPolicy, Settings};
use base::limits::TOKEN_BYTES_MAX;
use client::Secret;

use super::layer::{ConfigError, Layer};

/// Source: Consul.
const TOKEN_TTL: Duration = Duration::from_secs(30);

/// The keys of each token, the newest name first.
const AGENT_TOKENS: [(AgentToken, &[&str]); 5] = [
    (AgentToken::Default, &["acl.tokens.default", "acl_token"]),
    (AgentToken::Agent, &["acl.tokens.agent", "acl_agent_token"]),
    (
        AgentToken::Recovery,
        &["acl.tokens.agent_recovery", "acl.tokens.agent_master", "acl_agent_master_token"],
    ),
    (AgentToken::Dns, &["acl.tokens.dns"]),
    (AgentToken::Replication, &["acl.tokens.replication", "acl_replication_token"]),
];
const FIRST_TOKEN: &[&str] =
    &["acl.tokens.initial_management", "acl.tokens.master", "acl_master_token"];

pub(super) fn read_acl(
    layer: &Layer,
    node: &str,
    datacenter: &str,
) -> Result<Settings, ConfigError> {
    let text = |keys: &[&str]| keys.iter().map(|key| layer.text(key)).find(|text| !text.is_empty());
    let secret = |keys: &[&str]| match text(keys).map(str::trim) {
        Some(long) if long.len() > TOKEN_BYTES_MAX => {
            Err(ConfigError::new(format!("{} has more than {TOKEN_BYTES_MAX} bytes", keys[0])))
        }
        secret => Ok(secret.map(|it| Secret(it.to_owned()))),
    };
    let is_enabled = match layer.get("acl.enabled") {
        Some(_) => layer.switch("acl.enabled"),
        None => text(&["acl_datacenter"]).is_some(),
    };
    // Like Consul, an agent without ACLs starts with any value.
    let unsupported =
        |what: &str, word: &str| ConfigError::new(format!("Unsupported {what} ACL policy: {word}"));
    let denies_by_default = match text(&["acl.default_policy", "acl_default_policy"]) {
        Some("deny") => true,
        Some(word) if word != "allow" && is_enabled => return Err(unsupported("default", word)),
        _ => false,
    };
    let down_policy = match text(&["acl.down_policy", "acl_down_policy"]) {
        Some("allow") => DownPolicy::Allow,
        Some("deny") => DownPolicy::Deny,
        Some(word) if !matches!(word, "extend-cache" | "async-cache") && is_enabled => {
            return Err(unsupported("down", word));
        }
        _ => DownPolicy::ExtendCache,
    };
    let mut tokens = acl::AgentTokens::new();
    for (kind, keys) in AGENT_TOKENS {
        tokens.extend(secret(keys)?.map(|secret| (kind, secret)));
    }
    let ttl = ["acl.token_ttl", "acl_ttl"].into_iter().find(|key| layer.get(key).is_some());
    Ok(Settings {
        node: node.to_owned(),
        datacenter: datacenter.to_owned(),
        is_enabled,
        denies_by_default,
        down_policy,
        token_ttl: ttl.map_or(TOKEN_TTL, |key| layer.duration(key)),
        has_list_policy: layer.switch("acl.enable_key_list_policy")
            || layer.switch("acl_enable_key_list_policy"),
        keeps_tokens: layer.switch("acl.enable_token_persistence"),
        first_token: secret(FIRST_TOKEN)?,
        tokens,
    })
}

/// Whether all global tokens are copied. As in Consul, the oldest name of the token turns that on.
pub(super) fn copies_tokens(layer: &Layer) -> bool {
    let mut keys = ["acl.enable_token_replication", "enable_acl_replication"].into_iter();
    match keys.find(|key| layer.get(key).is_some()) {
        Some(key) => layer.switch(key),
        None => !layer.text("acl_replication_token").is_empty(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::Config;
    use super::*;

    fn load(hcl: &str) -> Result<Settings, String> {
        let args = ["-data-dir=/x", "-node=n", "-hcl", hcl].map(str::to_owned);
        Config::load(&args).map(|config| config.acl).map_err(|error| error.to_string())
    }

    #[test]
    fn the_names_of_all_versions_work_and_the_newest_wins() {
        let old = r#"acl_datacenter = "dc1" acl_default_policy = "deny" acl_down_policy = "allow"
            acl_master_token = "m" acl_token = "d" acl_ttl = "5s""#;
        let new = r#"acl { enabled = true default_policy = "deny" down_policy = "allow" token_ttl = "5s"
            tokens { initial_management = "m" master = "older" default = "d" } }"#;
        let settings = load(new).unwrap();
        assert_eq!(load(old).unwrap(), settings);
        assert!(settings.is_enabled && settings.denies_by_default && settings.keeps_tokens);
        assert_eq!(settings.first_token, Some(Secret("m".to_owned())));
        assert!(!load("acl_datacenter = \"dc1\" acl { enabled = false }").unwrap().is_enabled);
        let error = load("acl { enabled = true default_policy = \"Deny\" }").unwrap_err();
        assert_eq!(error, "Unsupported default ACL policy: Deny");
    }
}
