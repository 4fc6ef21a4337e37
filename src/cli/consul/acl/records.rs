//! Tokens, policies and roles as the HTTP API has them. The fields are in the order in which
//! Consul's command line prints them with `--format=json`.

use serde::{Deserialize, Serialize};

/// A reference to a policy or a role. A request needs only one of the two fields.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Link {
    #[serde(rename = "ID")]
    pub(super) id: String,
    pub(super) name: String,
}

/// The rights that a service needs to register itself and to find others.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct ServiceIdentity {
    pub(super) service_name: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) datacenters: Vec<String>,
}

/// The rights that the agent of a node needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct NodeIdentity {
    pub(super) node_name: String,
    pub(super) datacenter: String,
}

/// A built-in policy with its variable filled in.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct TemplatedPolicy {
    pub(super) template_name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) template_variables: Option<Variables>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) datacenters: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Variables {
    #[serde(alias = "name")]
    pub(super) name: String,
}

impl Variables {
    /// Reads `name`, the separator, and the value.
    pub(super) fn parse(text: &str, separator: char) -> Option<Self> {
        let (key, name) = text.split_once(separator)?;
        key.eq_ignore_ascii_case("name").then(|| Self { name: name.to_owned() })
    }
}

/// Everything that gives rights to a token or a role. A role has no roles.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Grants {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) policies: Vec<Link>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) roles: Vec<Link>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) service_identities: Vec<ServiceIdentity>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) node_identities: Vec<NodeIdentity>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) templated_policies: Vec<TemplatedPolicy>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Token {
    pub(super) create_index: u64,
    pub(super) modify_index: u64,
    #[serde(rename = "AccessorID")]
    pub(super) accessor: String,
    /// A list shows no secrets.
    #[serde(rename = "SecretID", skip_serializing_if = "Option::is_none")]
    pub(super) secret: Option<String>,
    pub(super) description: String,
    #[serde(flatten)]
    pub(super) grants: Grants,
    pub(super) local: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) auth_method: Option<String>,
    /// The lifetime of a new token, in nanoseconds.
    #[serde(rename = "ExpirationTTL", skip_deserializing, skip_serializing_if = "Option::is_none")]
    pub(super) lifetime: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) expiration_time: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) create_time: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) hash: Option<String>,
    /// Only a list shows this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) legacy: Option<bool>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Policy {
    #[serde(rename = "ID")]
    pub(super) id: String,
    pub(super) name: String,
    pub(super) description: String,
    /// A list shows no rules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) rules: Option<String>,
    pub(super) datacenters: Option<Vec<String>>,
    #[serde(flatten)]
    pub(super) version: Version,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Role {
    #[serde(rename = "ID")]
    pub(super) id: String,
    pub(super) name: String,
    pub(super) description: String,
    #[serde(flatten)]
    pub(super) grants: Grants,
    #[serde(flatten)]
    pub(super) version: Version,
}

/// What `--meta` shows.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Version {
    /// The hash of the content, in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) hash: Option<String>,
    pub(super) create_index: u64,
    pub(super) modify_index: u64,
}

/// A token with all that gives it rights.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ExpandedToken {
    #[serde(rename = "ExpandedPolicies")]
    pub(super) policies: Option<Vec<Policy>>,
    #[serde(rename = "ExpandedRoles")]
    pub(super) roles: Option<Vec<Role>>,
    #[serde(rename = "AgentACLDefaultPolicy")]
    pub(super) default_policy: String,
    #[serde(rename = "AgentACLDownPolicy")]
    pub(super) down_policy: String,
    #[serde(rename = "ResolvedByAgent")]
    pub(super) agent: String,
    #[serde(flatten)]
    pub(super) token: Token,
}
