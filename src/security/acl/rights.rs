//! What one token may do: the rules of all its policies, and the default.

use std::sync::Arc;

use base::go_format::quoted;
use base::model::Unavailable;
use serde::{Deserialize, Serialize};

use super::records::ANONYMOUS_ID;
use super::rules::{Level, Named, Reach, Resource, Rules};
use super::trust::Trust;

/// Why a request is refused. The text never has a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Denied(pub String);

impl From<Denied> for Unavailable {
    fn from(Denied(why): Denied) -> Self {
        Self::Denied(why)
    }
}

impl Denied {
    /// The refusal of a token that the servers don't have. Clients compare the text.
    pub(super) fn unknown_token() -> Self {
        Self("ACL not found".to_owned())
    }

    pub(super) fn expired(accessor: &str) -> Self {
        Self(format!("ACL not found: the token with AccessorID '{accessor}' has expired"))
    }
}

/// The rights of a token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rights {
    /// The token's public id; empty if the rights are not those of a stored token.
    pub accessor: String,
    pub(super) policies: Vec<Arc<Rules>>,
    /// Whether a request that no rule covers is allowed.
    pub(super) by_default: bool,
    /// Whether nothing is allowed, whatever the rules say.
    pub(super) is_void: bool,
    /// Whether listing keys needs the level `list`.
    pub(super) has_list_policy: bool,
    /// When the token expires, in milliseconds since 1970.
    pub(super) expires: Option<u64>,
    /// Sentences on why the token has fewer rights than its owner may expect.
    pub(super) notes: Vec<String>,
    #[serde(default)]
    pub(super) trust: Trust,
}

impl Rights {
    /// Whether the token may do that. `name` is empty for a resource without names.
    pub fn allows(&self, resource: Resource, name: &str, wanted: Level) -> bool {
        self.decide(resource, name, Reach::Exact, wanted)
    }

    /// Whether the token may read all names, or write all names. In doubt, this is false.
    pub fn allows_all(&self, resource: Resource, wanted: Level) -> bool {
        let excepts = |it: &Named| if wanted == Level::Read { it.denies } else { it.limits };
        !self.named(resource).any(excepts) && self.decide(resource, "", Reach::Prefix, wanted)
    }

    /// Whether the token may write at least one name of this resource.
    pub fn writes_any(&self, resource: Resource) -> bool {
        let ruled = self.named(resource).flat_map(|rules| rules.below(""));
        let mut all = ruled.chain([("", Reach::Prefix)]);
        all.any(|(name, reach)| self.decide(resource, name, reach, Level::Write))
    }

    /// Whether the default or any rule may give the token a right to this resource.
    pub fn knows(&self, resource: Resource) -> bool {
        self.by_default || self.named(resource).next().is_some()
    }

    /// Fails unless the token may do that.
    ///
    /// # Errors
    ///
    /// A text with the token's accessor and the rule that it lacks.
    pub fn require(&self, resource: Resource, name: &str, wanted: Level) -> Result<(), Denied> {
        if self.allows(resource, name, wanted) {
            Ok(())
        } else {
            Err(self.lacks(resource, name, wanted))
        }
    }

    /// Fails unless the token may write all keys with this prefix.
    pub(super) fn require_tree(&self, prefix: &str) -> Result<(), Denied> {
        let inner = self.named(Resource::Key).flat_map(|rules| rules.below(prefix));
        let mut all = std::iter::once((prefix, Reach::Prefix)).chain(inner);
        match all.find(|(name, reach)| !self.decide(Resource::Key, name, *reach, Level::Write)) {
            Some((name, _)) => Err(self.lacks(Resource::Key, name, Level::Write)),
            None => Ok(()),
        }
    }

    /// When the token expires, in milliseconds since 1970.
    pub fn expires(&self) -> Option<u64> {
        self.expires
    }

    /// Whether these are the rights of the anonymous token.
    pub fn is_anonymous(&self) -> bool {
        self.accessor == ANONYMOUS_ID
    }

    /// The same rights, but for those that lead to a deployment.
    #[must_use]
    pub fn harmless(mut self: Arc<Self>) -> Arc<Self> {
        let powerful = [Resource::Acl, Resource::Deploy];
        if self.allows(Resource::Acl, "", Level::Read) || self.has_projects() {
            let mut rules = Rules::default();
            for resource in powerful {
                rules.add(resource, Reach::Exact, "", Level::Deny);
            }
            let rights = Arc::make_mut(&mut self);
            rights.policies.push(Arc::new(rules));
            rights
                .notes
                .push("In a secure cluster, it has no right to tokens or deployments".to_owned());
        }
        self
    }

    fn named(&self, resource: Resource) -> impl Iterator<Item = &Named> {
        self.policies.iter().filter_map(move |rules| rules.of(resource))
    }

    fn decide(&self, resource: Resource, name: &str, reach: Reach, wanted: Level) -> bool {
        match self.named(resource).filter_map(|rules| rules.find(name, reach)).max() {
            _ if self.is_void => false,
            Some(rule) => rule.level.includes(wanted),
            None => self.by_default && !matches!(resource, Resource::Acl | Resource::Deploy),
        }
    }

    /// Source of the first sentences: Consul 1.12 and later.
    fn lacks(&self, resource: Resource, name: &str, wanted: Level) -> Denied {
        let mut text = "Permission denied: ".to_owned();
        match self.accessor.as_str() {
            "" => text.push_str("the token"),
            ANONYMOUS_ID => text.push_str("anonymous token"),
            accessor => text.extend(["token with AccessorID '", accessor, "'"]),
        }
        text.extend([" lacks permission '", resource.word(), ":", wanted.word(), "'"]);
        if resource.has_names() || !name.is_empty() {
            text.extend([" on ", &quoted(name)]);
        }
        if self.is_anonymous() {
            text.push_str(
                ". The anonymous token is used implicitly when a request does not specify a token",
            );
        }
        for note in &self.notes {
            text.extend([". ", note]);
        }
        Denied(text)
    }
}
