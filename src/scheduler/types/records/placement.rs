//! Where the copies of a service may run. `planner/fit.rs` applies these rules, and says how to add one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Deserializer, Serialize};

use super::copy_volumes::VolumePattern;
use super::host::Resources;
use super::project::{Service, Volume};
use crate::Feature;

/// The rules for the hosts of a service. Each reason is a few words for the user, such as "mounts
/// ./data".
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Placement {
    /// All of them must hold.
    pub constraints: Vec<Constraint>,
    /// The copies are spread evenly over the values of these attributes, the first one first.
    pub spread_over: Vec<Attribute>,
    /// Maximum number of copies on one host.
    pub copies_a_host: Option<u32>,
    /// Whether the fullest host that fits is chosen (`x-placement: pack`).
    pub packs: bool,
    /// Whether the emptiest host is chosen even for a new volume or the only copy (`x-placement: spread`).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub spreads: bool,
    /// What each copy reserves.
    pub reserved: Resources,
    /// The fixed ports that each copy publishes. Such a service prefers the home host.
    pub ports: Vec<Port>,
    /// Why the service must run on the home host.
    pub home: Option<String>,
    /// What kind of reason that is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub home_for: Option<HomeKind>,
    /// Why each copy stays on the host where it was created, such as an anonymous volume.
    pub stays: Option<String>,
    /// What kind of data that is; `None` if that is not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stays_for: Option<OwnData>,
    /// Whether that is [`OwnData::Named`] only because `x-backup` saves its anonymous volumes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub backs_up_anonymous: bool,
    /// The full names of the named volumes that its copies share.
    pub volumes: BTreeSet<String>,
    /// The named volumes of which each copy has its own.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub copy_volumes: BTreeMap<VolumePattern, Volume>,
    /// Its external networks. One that is no Portolan network keeps it on the hosts that have it.
    pub external_networks: BTreeSet<String>,
    /// The services on whose host it must run, each with the reason. Shared named volumes need no entry.
    pub with: BTreeMap<String, String>,
}

impl Placement {
    /// Whether the first copy goes to the rest of its project, which is at home if it has room there.
    pub fn gathers(&self) -> bool {
        !self.packs && !self.spreads
    }

    /// Whether anonymous volumes are the only reason for [`Self::stays`].
    pub fn stays_only_for_anonymous(&self) -> bool {
        self.stays_for == Some(OwnData::Anonymous) || self.backs_up_anonymous
    }

    /// Keeps the service on the home host. An earlier reason stays.
    pub fn keep_home(&mut self, need: HomeNeed, why: String) {
        if self.home.is_none() {
            self.home_for = Some(HomeKind { need, why: why.clone() });
            self.home = Some(why);
        }
    }

    /// Keeps the service on the home host, because it mounts the path with this name. An earlier reason stays.
    pub fn keep_home_for_mount(&mut self, name: &str) {
        let need = if name.starts_with('.') { HomeNeed::ProjectPath } else { HomeNeed::Mount };
        self.keep_home(need, format!("mounts {name}"));
    }

    /// Whether any path keeps the service on the home host.
    pub fn is_home_for_mount(&self) -> bool {
        matches!(self.home_need(), Some(HomeNeed::ProjectPath | HomeNeed::Mount))
    }

    /// Whether a path that is relative to the project's folder keeps the service on the home host.
    pub fn is_home_for_project_path(&self) -> bool {
        self.home_need() == Some(HomeNeed::ProjectPath)
    }

    /// The kind of [`Self::home`].
    pub fn home_need(&self) -> Option<HomeNeed> {
        self.home_for.as_ref().map(|kind| kind.need)
    }

    /// Decodes the placement of a service, and adds the [`Self::home_for`] that earlier releases don't store. So their
    /// record equals today's for the same file, and `up` sees no change after an upgrade.
    pub(super) fn decode<'de, D: Deserializer<'de>>(stored: D) -> Result<Self, D::Error> {
        let mut placement = Self::deserialize(stored)?;

        // A server of an earlier release keeps the unknown field when it replaces or removes the reason.
        let stored =
            placement.home_for.take().filter(|kind| Some(&kind.why) == placement.home.as_ref());
        placement.home_for = stored.or_else(|| {
            let why = placement.home.clone()?;
            Some(HomeKind { need: HomeNeed::of_earlier_release(&why), why })
        });
        Ok(placement)
    }
}

/// The kind of [`Placement::home`], with the sentence to which it belongs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HomeKind {
    need: HomeNeed,
    why: String,
}

/// What keeps a service on the home host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HomeNeed {
    /// It mounts a path that is relative to the project's folder.
    ProjectPath,
    /// It mounts an absolute path, or an image.
    Mount,
    /// Anything else, such as a device or the host's network. A kind of a later release is read as this one.
    #[serde(other)]
    Other,
}

impl HomeNeed {
    /// Releases up to 0.6.0 store only the sentence. These are their words, which no longer change.
    fn of_earlier_release(why: &str) -> Self {
        match why.strip_prefix("mounts ") {
            Some(name) if name.starts_with('.') => Self::ProjectPath,
            Some(_) => Self::Mount,
            None => Self::Other,
        }
    }
}

impl Service {
    /// Whether it can run only on the home host of its project.
    pub fn needs_home(&self) -> bool {
        self.placement.home.is_some() && !self.is_global
    }

    /// Its keys that a server of an earlier release would drop, each with the feature that all servers need for it.
    /// `up` refuses these keys until they have it.
    pub fn gated_keys(&self) -> impl Iterator<Item = (&'static str, Feature)> {
        // A later leader would spread a service that has lost `x-peers`. The key came with the same version as `x-standby`.
        let all = [(self.has_no_peers, "x-peers", Feature::Standby)];
        all.into_iter().filter(|(is_used, ..)| *is_used).map(|(_, key, feature)| (key, feature))
    }
}

/// The data that keeps each copy of a service on its host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OwnData {
    /// Only anonymous volumes. They may be a mere cache, so an administrator can give them up.
    Anonymous,
    /// A path or a volume that the file names.
    Named,
}

/// A condition on a host, as in `node.labels.zone == east`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Constraint {
    /// What is compared.
    pub attribute: Attribute,
    /// Whether it must be equal to the value, or different.
    pub is_equal: bool,
    /// The value. Letter case doesn't count.
    pub value: String,
}

impl Constraint {
    /// Whether a host with this value for the attribute meets it. A host without the label meets only `!=`.
    ///
    /// Values are compared as Docker Swarm compares them, with Go's `strings.EqualFold`.
    pub fn is_met_by(&self, value: Option<&str>) -> bool {
        let wanted = self.value.chars().map(fold_case);
        value.is_some_and(|value| value.chars().map(fold_case).eq(wanted)) == self.is_equal
    }
}

/// Returns the same letter for all cases of a letter: Unicode's simple case folding, which never makes two letters of one.
fn fold_case(letter: char) -> char {
    match letter {
        // The dotless i has the capital I only in Turkish.
        'ı' => letter,
        // These are second forms of letters whose capitals have several characters.
        '\u{1fd3}' => '\u{390}',
        '\u{1fe3}' => '\u{3b0}',
        '\u{fb05}' => '\u{fb06}',
        _ => {
            // The capital joins the small letters that share it, such as the two Greek sigmas.
            let capital = only(letter.to_uppercase()).unwrap_or(letter);
            only(capital.to_lowercase()).unwrap_or(capital)
        }
    }
}

fn only(mut letters: impl ExactSizeIterator<Item = char>) -> Option<char> {
    if letters.len() == 1 { letters.next() } else { None }
}

/// A property of a host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Attribute {
    /// `node.id`.
    Id,
    /// `node.hostname`: the node's name.
    Hostname,
    /// `node.role`: `manager` for a server, and else `worker`.
    Role,
    /// `node.platform.os`.
    Os,
    /// `node.platform.arch`, in Go's spelling.
    Architecture,
    /// `node.labels.NAME`, which an administrator sets.
    Label(String),
}

/// A fixed port on a host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Port {
    /// The host's address; `None` for all of them.
    pub address: Option<IpAddr>,
    /// The port's number on the host.
    pub number: u16,
    /// `tcp`, `udp` or `sctp`.
    pub protocol: String,
}

impl Port {
    /// Whether one host can't have both.
    pub fn collides_with(&self, other: &Self) -> bool {
        let addresses = self.address.zip(other.address);
        (self.number, &self.protocol) == (other.number, &other.protocol)
            && addresses.is_none_or(|(own, others)| own == others)
    }
}

impl std::fmt::Display for Attribute {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Id => f.write_str("node.id"),
            Self::Hostname => f.write_str("node.hostname"),
            Self::Role => f.write_str("node.role"),
            Self::Os => f.write_str("node.platform.os"),
            Self::Architecture => f.write_str("node.platform.arch"),
            Self::Label(name) => write!(f, "node.labels.{name}"),
        }
    }
}

impl std::fmt::Display for Constraint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let operator = if self.is_equal { "==" } else { "!=" };
        write!(f, "{} {operator} {}", self.attribute, self.value)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_text_of_a_reason_counts_only_without_its_kind() {
        for (stored, expected) in [
            (json!({"home": "mounts ../data"}), Some(HomeNeed::ProjectPath)),
            (json!({"home": "mounts /srv"}), Some(HomeNeed::Mount)),
            (json!({"home": "uses a GPU"}), Some(HomeNeed::Other)),
            (
                json!({"home": "has /srv", "home_for": {"need": "mount", "why": "has /srv"}}),
                Some(HomeNeed::Mount),
            ),
            (
                json!({"home": "mounts .", "home_for": {"need": "later", "why": "mounts ."}}),
                Some(HomeNeed::Other),
            ),
            (
                json!({"home": "mounts ./data", "home_for": {"need": "mount", "why": "mounts /srv"}}),
                Some(HomeNeed::ProjectPath),
            ),
            (json!({"home": null, "home_for": {"need": "mount", "why": "mounts /srv"}}), None),
        ] {
            let service: Service = serde_json::from_value(json!({"placement": stored})).unwrap();
            assert_eq!(service.placement.home_need(), expected, "{stored}");
        }
    }

    #[test]
    fn constraints_compare_with_simple_case_folding() {
        for (one, other, is_same) in [
            ("east", "EAST", true),
            ("east", "eas", false),
            ("Köln", "KÖLN", true),
            ("Köln", "Koln", false),
            ("Köln", "Ko\u{308}ln", false),
            ("οδος", "ΟΔΟΣ", true),
            ("οδος", "οδοσ", true),
            ("k", "\u{212a}", true),
            ("S", "ſ", true),
            ("ǅ", "ǆ", true),
            ("ß", "ẞ", true),
            ("straße", "STRASSE", false),
            ("ı", "I", false),
            ("İ", "i", false),
            ("İ", "i\u{307}", false),
            ("\u{1fd3}", "\u{390}", true),
        ] {
            for (value, label) in [(one, other), (other, one)] {
                for is_equal in [true, false] {
                    let rule =
                        Constraint { attribute: Attribute::Id, is_equal, value: value.into() };
                    assert_eq!(rule.is_met_by(Some(label)), is_same == is_equal, "{rule}: {label}");
                    assert_eq!(rule.is_met_by(None), !is_equal, "{rule}");
                }
            }
        }
    }
}
