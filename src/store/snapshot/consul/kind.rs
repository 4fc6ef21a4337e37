//! The types of records in Consul's snapshots, and a count of those that are not imported.

use std::collections::BTreeMap;
use std::fmt;

/// Maximum number of records of one kind that the summary names. It is sent as a header.
const NAMED_MAX: usize = 5;
/// Maximum length of the text about one record in the summary, in bytes.
const NAMED_BYTES_MAX: usize = 200;

/// The kind of a record. It decides how the record is imported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// A node, an instance or a check.
    Registration,
    /// A key.
    Key,
    /// A session.
    Session,
    /// A prepared query.
    Query,
    /// An ACL token.
    Token,
    /// An ACL policy.
    Policy,
    /// An ACL role.
    Role,
    /// An auth method.
    AuthMethod,
    /// A binding rule of an auth method.
    BindingRule,
    /// The mark that ACLs were bootstrapped, as old versions wrote it.
    Bootstrap,
    /// The last index of a table. One of them is that mark.
    Index,
    /// An internal record of Consul. It is ignored, because this cluster has its own internal
    /// records.
    Bookkeeping,
    /// A record that is not imported, with its name in singular and plural.
    LeftOut(&'static str, &'static str),
}

/// A prepared query that the store would not accept.
pub(super) const INVALID_QUERY: Kind = Kind::LeftOut(
    "prepared query without a UUID or too long",
    "prepared queries without a UUID or too long",
);
/// A template of prepared queries that would fail for every name.
pub(super) const INVALID_TEMPLATE: Kind = Kind::LeftOut(
    "prepared query template that can't be compiled",
    "prepared query templates that can't be compiled",
);
/// A service that the catalog would not accept.
pub(super) const INVALID_SERVICE: Kind = Kind::LeftOut("invalid service", "invalid services");
/// The details of a check that the catalog would not accept. The check itself is imported.
pub(super) const INVALID_CHECK: Kind =
    Kind::LeftOut("invalid definition of a check", "invalid definitions of checks");
/// A session that depends on a check of a service that is left out. Its locks are released.
pub(super) const ENDED_SESSION: Kind =
    Kind::LeftOut("session of such a service", "sessions of such services");
/// The copies from a peer. As local records, they would get the traffic for local services.
pub(super) const PEER_NODE: Kind = Kind::LeftOut("node of a peer", "nodes of peers");
pub(super) const PEER_SERVICE: Kind = Kind::LeftOut("instance of a peer", "instances of peers");
/// A prepared query that would find local instances instead of those of a peer.
pub(super) const PEER_QUERY: Kind =
    Kind::LeftOut("prepared query for a peer", "prepared queries for peers");
/// A server of the old cluster.
pub(super) const OLD_SERVER: Kind =
    Kind::LeftOut("instance of \"consul\"", "instances of \"consul\"");
/// A key that the store would not accept.
pub(super) const INVALID_KEY: Kind =
    Kind::LeftOut("key that is no UTF-8", "keys that are no UTF-8");
/// A session that the store would not accept.
pub(super) const INVALID_SESSION: Kind =
    Kind::LeftOut("session without a UUID", "sessions without a UUID");

/// A token of the system before Consul 1.4, which has its own rules.
pub(super) const LEGACY_TOKEN: Kind = Kind::LeftOut("legacy ACL token", "legacy ACL tokens");
/// A token, policy or role without a valid id, secret or time.
pub(super) const INVALID_ACL: Kind = Kind::LeftOut("invalid ACL record", "invalid ACL records");
/// The rules of a policy that can't be read. The policy itself is imported.
pub(super) const INVALID_RULES: Kind =
    Kind::LeftOut("unreadable text of a policy", "unreadable texts of policies");

/// Returns the kind for the type byte of a record, or `None` if the type is unknown. Source:
/// Consul, `structs.MessageType`.
pub(super) fn kind(byte: u8) -> Option<Kind> {
    Some(match byte {
        0 => Kind::Registration,
        2 => Kind::Key,
        3 => Kind::Session,
        7 => Kind::Query,
        11 => Kind::Bootstrap,
        16 => Kind::Index,
        17 => Kind::Token,
        19 => Kind::Policy,
        23 => Kind::Role,
        // Tombstones, coordinates, chunks of large commands, system metadata, and names of services
        // by kind.
        5 | 6 | 29 | 31 | 34 => Kind::Bookkeeping,
        4 => LEGACY_TOKEN,
        9 => Kind::LeftOut("autopilot configuration", "autopilot configurations"),
        12 => Kind::LeftOut("intention", "intentions"),
        13 => Kind::LeftOut("CA root", "CA roots"),
        14 => Kind::LeftOut("CA provider state", "CA provider states"),
        15 => Kind::LeftOut("CA configuration", "CA configurations"),
        22 => Kind::LeftOut("config entry", "config entries"),
        25 => Kind::BindingRule,
        27 => Kind::AuthMethod,
        30 => Kind::LeftOut("federation state", "federation states"),
        32 | 33 | 43 => Kind::LeftOut("virtual IP", "virtual IPs"),
        35 => Kind::LeftOut("peering", "peerings"),
        38 => Kind::LeftOut("peering trust bundle", "peering trust bundles"),
        40 => Kind::LeftOut("peering secret", "peering secrets"),
        42 => Kind::LeftOut("resource", "resources"),
        _ => return None,
    })
}

/// How many records of a snapshot are not imported, by kind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeftOut(BTreeMap<(&'static str, &'static str), Records>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Records {
    count: usize,
    /// Texts about the first records.
    named: Vec<String>,
}

impl LeftOut {
    /// Whether every record is imported.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Counts a record, if its kind is not imported.
    pub(super) fn add(&mut self, kind: Kind) {
        if let Kind::LeftOut(one, several) = kind {
            self.0.entry((one, several)).or_default().count += 1;
        }
    }

    /// Counts a record that is not imported, and names it in the log and in the summary.
    pub(super) fn add_named(&mut self, kind: Kind, record: &str) {
        let Kind::LeftOut(one, several) = kind else { return };
        tracing::warn!(kind = one, record, "a record of the snapshot is not imported");
        let records = self.0.entry((one, several)).or_default();
        records.count += 1;
        if records.named.len() < NAMED_MAX {
            let printable = record.chars().map(|c| if matches!(c, ' '..='~') { c } else { '?' });
            records.named.push(printable.take(NAMED_BYTES_MAX).collect());
        }
    }
}

/// Writes a text such as `3 intentions, 1 config entry`.
impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = |((one, several), Records { count, named }): (&(&str, &str), &Records)| {
            let counted = format!("{count} {}", if *count == 1 { one } else { several });
            let more = if named.len() < *count { "; the agent's log has the others" } else { "" };
            if named.is_empty() {
                counted
            } else {
                format!("{counted} ({}{more})", named.join("; "))
            }
        };
        f.write_str(&self.0.iter().map(part).collect::<Vec<_>>().join(", "))
    }
}
