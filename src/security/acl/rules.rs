//! The rules of one policy, and which of them applies to a name. Source: Consul, "ACL Rules".

use std::collections::BTreeMap;
use std::ops::Bound;

use serde::{Deserialize, Serialize};

/// What a rule is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Resource {
    /// Tokens, policies, roles and snapshots.
    Acl,
    /// An agent's own routes, by its node name.
    Agent,
    /// Compose projects.
    Deploy,
    /// Events, by name.
    Event,
    /// Keys.
    Key,
    /// The gossip keys.
    Keyring,
    /// Nodes, by name.
    Node,
    /// Raft, autopilot and networks.
    Operator,
    /// Prepared queries, by name.
    Query,
    /// Services, by name.
    Service,
    /// Sessions, by the name of their node.
    Session,
}

impl Resource {
    /// All of them.
    pub const ALL: [Self; 11] = [
        Self::Acl,
        Self::Agent,
        Self::Deploy,
        Self::Event,
        Self::Key,
        Self::Keyring,
        Self::Node,
        Self::Operator,
        Self::Query,
        Self::Service,
        Self::Session,
    ];

    /// The word in a rule.
    pub fn word(self) -> &'static str {
        match self {
            Self::Acl => "acl",
            Self::Agent => "agent",
            Self::Deploy => "deploy",
            Self::Event => "event",
            Self::Key => "key",
            Self::Keyring => "keyring",
            Self::Node => "node",
            Self::Operator => "operator",
            Self::Query => "query",
            Self::Service => "service",
            Self::Session => "session",
        }
    }

    /// Whether its rules have names. The others are kept as a rule for the empty prefix.
    pub fn has_names(self) -> bool {
        !matches!(self, Self::Acl | Self::Deploy | Self::Keyring | Self::Operator)
    }
}

/// What a rule allows. Of two rules for the same name, the later variant wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    /// Reading.
    Read,
    /// Reading, and listing keys.
    List,
    /// All.
    Write,
    /// Nothing.
    Deny,
}

impl Level {
    /// The word in a rule.
    pub fn word(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::List => "list",
            Self::Write => "write",
            Self::Deny => "deny",
        }
    }

    pub(super) fn includes(self, wanted: Self) -> bool {
        self != Self::Deny && self >= wanted
    }
}

/// Which names a rule covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reach {
    Exact,
    Prefix,
}

/// The rules of one policy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Rules(BTreeMap<Resource, Named>);

/// The rules for one resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Named {
    exact: BTreeMap<String, Level>,
    prefixes: BTreeMap<String, Level>,
    /// Whether a rule denies.
    pub(super) denies: bool,
    /// Whether a rule is less than `write`.
    pub(super) limits: bool,
}

/// A rule that covers a name. The greatest one applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Match {
    /// The length of the prefix, or the maximum for an exact rule.
    closeness: usize,
    pub(super) level: Level,
}

impl Rules {
    pub(super) fn add(&mut self, resource: Resource, reach: Reach, name: &str, level: Level) {
        let named = self.0.entry(resource).or_default();
        named.denies |= level == Level::Deny;
        named.limits |= level != Level::Write;
        let rules = if reach == Reach::Exact { &mut named.exact } else { &mut named.prefixes };
        let known = rules.entry(name.to_owned()).or_insert(level);
        *known = level.max(*known);
    }

    pub(super) fn of(&self, resource: Resource) -> Option<&Named> {
        self.0.get(&resource)
    }

    /// Whether these rules give a right to projects.
    pub(super) fn deploys(&self) -> bool {
        self.of(Resource::Deploy).is_some_and(|named| !named.denies)
    }

    /// Removes the rules for a resource that allow something.
    pub(super) fn keep_denials(&mut self, resource: Resource) {
        if let Some(named) = self.0.get_mut(&resource) {
            named.exact.retain(|_, level| *level == Level::Deny);
            named.prefixes.retain(|_, level| *level == Level::Deny);
        }
    }
}

impl Named {
    /// The rule that applies to a name. With [`Reach::Prefix`], exact rules are left out.
    pub(super) fn find(&self, name: &str, reach: Reach) -> Option<Match> {
        if reach == Reach::Exact
            && let Some(&level) = self.exact.get(name)
        {
            return Some(Match { closeness: usize::MAX, level });
        }
        let mut rest = name;
        loop {
            let up_to = (Bound::Unbounded, Bound::Included(rest));
            let (prefix, &level) = self.prefixes.range::<str, _>(up_to).next_back()?;
            if rest.starts_with(prefix.as_str()) {
                return Some(Match { closeness: prefix.len(), level });
            }
            // Each prefix of `rest` that sorts before this rule is also a prefix of this rule.
            let common = rest.bytes().zip(prefix.bytes()).take_while(|(a, b)| a == b).count();
            rest = rest.get(..rest.floor_char_boundary(common))?;
        }
    }

    /// The names of the rules that begin with `prefix`.
    pub(super) fn below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, Reach)> {
        let below = move |(rules, reach): (&'a BTreeMap<String, Level>, Reach)| {
            let from = rules.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
            from.map(move |(name, _)| (name.as_str(), reach))
                .take_while(move |(name, _)| name.starts_with(prefix))
        };
        [(&self.exact, Reach::Exact), (&self.prefixes, Reach::Prefix)].into_iter().flat_map(below)
    }
}
