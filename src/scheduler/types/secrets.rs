//! The secrets that the cluster keeps for a project (pure).
//!
//! Only servers read this record. `up` fetches its values, and puts those that a service uses into the service's
//! template. So a host gets a value only with a container that needs it, and a rollback brings the earlier one back.
//!
//! A secret reaches the services that its source would have reached. Those from `--from-env-file PATH` stand for the
//! `env_file` with that path: they override its values, and the file may be missing. A path that no `env_file` names stands for
//! `.env`, whose secrets also fill `${NAME}` in the Compose file. So does a secret without a file, as from standard input.
//! That one adds a line to no `env_file`. It replaces a line with its name, unless only other services ask for it by name, and
//! `up` refuses that if two services have different values there. The shell overrides no value of an `env_file`, but can empty it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use units::size;

use crate::limits::NAME_BYTES_MAX;

/// Maximum size of one value, in bytes. Swarm has the same limit.
pub const VALUE_BYTES_MAX: usize = 500 << 10;
/// Maximum size of all values of a project, in bytes.
const TOTAL_BYTES_MAX: usize = 1 << 20;
/// Maximum number of secrets of a project.
const COUNT_MAX: usize = 500;

/// The secrets of one project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Secrets {
    /// The secrets, by name.
    pub secrets: BTreeMap<String, Secret>,
}

/// A value with its history.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Secret {
    /// The bytes. They are left out of a list of names.
    #[serde(with = "crate::template::in_base64")]
    pub value: Vec<u8>,
    /// The file of variables from which it came, relative to the project's folder.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// Whether the value is one line of such a file, so that no line end follows it.
    pub is_exact: bool,
    /// When the value has last changed, in seconds since 1970. The server sets this field and the next.
    pub changed_at: u64,
    /// Who has changed it.
    pub author: String,
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Secret").field("changed_at", &self.changed_at).finish_non_exhaustive()
    }
}

/// A command for the secrets of a project. It is applied as a whole, or not at all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SecretChange {
    /// Adds or replaces these.
    Set(BTreeMap<String, Secret>),
    /// Adds these, unless one of them exists with another value.
    Add(BTreeMap<String, Secret>),
    /// Removes these.
    Remove(BTreeSet<String>),
}

/// What a [`SecretChange`] has done to one secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SecretOutcome {
    /// It is new.
    Added,
    /// It has another value.
    Replaced,
    /// It had this value already.
    Unchanged,
    /// It is gone.
    Removed,
}

/// Why a [`SecretChange`] is refused. No text has a value, nor an invalid name, which may be a value by mistake.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the sentence of each variant explains it")]
pub enum SecretError {
    #[error("the name of a secret has up to {NAME_BYTES_MAX} letters, digits and _.-")]
    InvalidName,
    #[error("{0} chooses the project or its files, so it can't be a secret")]
    Reserved(String),
    #[error("the value of {0} is larger than {limit}", limit = size::exact(VALUE_BYTES_MAX as u64))]
    TooLarge(String),
    #[error(
        "a project may have {COUNT_MAX} secrets with {} together",
        size::exact(TOTAL_BYTES_MAX as u64)
    )]
    Full,
    #[error(
        "{name} is stored for {file} already, and a project has one secret with each name; rename one of the \
         variables, or remove the secret first"
    )]
    OfOtherFile { name: String, file: String },
    #[error("nothing was stored, because the project has other values for these secrets: {}", .0.join(", "))]
    Taken(Vec<String>),
    #[error("the project has no secret {0}; \"portolan secret ls\" lists them")]
    Missing(String),
}

/// The file for which a secret stands that was read from a file which no service names.
pub const DEFAULT_FILE: &str = ".env";

/// Whether a variable is needed before the project's secrets can be fetched.
pub fn is_reserved(name: &str) -> bool {
    name.starts_with("COMPOSE_")
}

impl Secrets {
    /// Returns the secrets after a command of `author`, and what it has done.
    ///
    /// # Errors
    ///
    /// If a name is invalid or unknown, or a limit is exceeded.
    pub fn after(
        mut self,
        change: &SecretChange,
        author: &str,
        now: u64,
    ) -> Result<(Self, BTreeMap<String, SecretOutcome>), SecretError> {
        let mut outcomes = BTreeMap::new();
        if let SecretChange::Add(secrets) = change {
            let taken = self.differing(secrets);
            if !taken.is_empty() {
                return Err(SecretError::Taken(taken));
            }
        }

        match change {
            SecretChange::Set(secrets) | SecretChange::Add(secrets) => {
                for (name, secret) in secrets {
                    let author = author.to_owned();
                    let new = Secret { changed_at: now, author, ..secret.clone() };
                    outcomes.insert(name.clone(), self.set(name, new)?);
                }
            }
            SecretChange::Remove(names) => {
                for name in names {
                    check_name(name)?;
                    self.secrets.remove(name).ok_or_else(|| SecretError::Missing(name.clone()))?;
                    outcomes.insert(name.clone(), SecretOutcome::Removed);
                }
            }
        }

        let bytes: usize = self.secrets.values().map(|secret| secret.value.len()).sum();
        if self.secrets.len() > COUNT_MAX || bytes > TOTAL_BYTES_MAX {
            return Err(SecretError::Full);
        }
        Ok((self, outcomes))
    }

    /// The names under which these secrets have another value than `others`.
    pub fn differing(&self, others: &BTreeMap<String, Secret>) -> Vec<String> {
        let both =
            others.iter().filter_map(|(name, new)| Some((name, new, self.secrets.get(name)?)));
        let differing = both.filter(|(_, new, old)| new.value != old.value);
        differing.map(|(name, ..)| name.clone()).collect()
    }

    fn set(&mut self, name: &str, mut new: Secret) -> Result<SecretOutcome, SecretError> {
        check_name(name)?;
        if is_reserved(name) {
            return Err(SecretError::Reserved(name.to_owned()));
        }
        if new.value.len() > VALUE_BYTES_MAX {
            return Err(SecretError::TooLarge(name.to_owned()));
        }
        if new.file.as_ref().is_some_and(|file| file.len() > NAME_BYTES_MAX) {
            return Err(SecretError::InvalidName);
        }

        let mut outcome = SecretOutcome::Added;
        if let Some(old) = self.secrets.remove(name) {
            // A service that reads the file must get the new value too, but not that of another service.
            if let Some(file) = old.file {
                match new.file.as_deref() {
                    None | Some(DEFAULT_FILE) => new.file = Some(file),
                    Some(own) if own == file || file == DEFAULT_FILE => {}
                    Some(_) => {
                        return Err(SecretError::OfOtherFile { name: name.to_owned(), file });
                    }
                }
            }
            outcome = SecretOutcome::Replaced;
            if old.value == new.value {
                new.changed_at = old.changed_at;
                new.author = old.author;
                outcome = SecretOutcome::Unchanged;
            }
        }
        self.secrets.insert(name.to_owned(), new);
        Ok(outcome)
    }

    /// The same without the values.
    #[must_use]
    pub fn without_values(mut self) -> Self {
        for secret in self.secrets.values_mut() {
            secret.value.clear();
        }
        self
    }
}

fn check_name(name: &str) -> Result<(), SecretError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    let is_valid = (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed);
    if is_valid { Ok(()) } else { Err(SecretError::InvalidName) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(name: &str, value: &[u8], file: Option<&str>) -> SecretChange {
        let file = file.map(str::to_owned);
        let secret = Secret { value: value.to_vec(), file, ..Secret::default() };
        SecretChange::Set([(name.to_owned(), secret)].into())
    }

    #[test]
    fn a_secret_keeps_its_file_and_names_who_has_last_changed_its_value() {
        let mut secrets = Secrets::default();
        for (change, author, outcome, named) in [
            (set("KEY", b"one", Some(".env")), "anna", SecretOutcome::Added, "anna"),
            (set("KEY", b"one", None), "ben", SecretOutcome::Unchanged, "anna"),
            (set("KEY", b"two", None), "ben", SecretOutcome::Replaced, "ben"),
        ] {
            let (after, outcomes) = secrets.after(&change, author, 0).unwrap();
            secrets = after;
            let secret = &secrets.secrets["KEY"];
            assert_eq!((outcomes["KEY"], secret.author.as_str()), (outcome, named));
            assert_eq!(secret.file.as_deref(), Some(".env"));
        }
        assert!(!format!("{secrets:?}").contains("116"), "the bytes of a value are printed");
        assert!(secrets.without_values().secrets["KEY"].value.is_empty());
    }

    #[test]
    fn adding_replaces_no_value() {
        let stored = Secrets::default().after(&set("KEY", b"one", None), "", 0).unwrap().0;
        let add = |value: &[u8]| {
            let secret = Secret { value: value.to_vec(), ..Secret::default() };
            let both = ["KEY", "NEW"].map(|name| (name.to_owned(), secret.clone()));
            stored.clone().after(&SecretChange::Add(both.into()), "", 0)
        };

        assert_eq!(add(b"two").unwrap_err(), SecretError::Taken(vec!["KEY".to_owned()]));
        let outcomes: Vec<_> = add(b"one").unwrap().1.into_values().collect();
        assert_eq!(outcomes, [SecretOutcome::Unchanged, SecretOutcome::Added]);
    }

    #[test]
    fn names_and_sizes_have_limits() {
        let large = vec![0; VALUE_BYTES_MAX];
        let mut two = Secrets::default();
        for name in ["a", "b"] {
            two = two.after(&set(name, &large, None), "", 0).unwrap().0;
        }
        for (change, expected) in [
            (set("KEY=hunter2", b"", None), SecretError::InvalidName),
            (set("", b"", None), SecretError::InvalidName),
            (set("COMPOSE_FILE", b"", None), SecretError::Reserved("COMPOSE_FILE".to_owned())),
            (set("a", &vec![0; VALUE_BYTES_MAX + 1], None), SecretError::TooLarge("a".to_owned())),
            (set("c", &large, None), SecretError::Full),
            (SecretChange::Remove(["c".to_owned()].into()), SecretError::Missing("c".to_owned())),
        ] {
            assert_eq!(two.clone().after(&change, "", 0).unwrap_err(), expected);
        }
    }

    #[test]
    fn the_file_of_one_service_replaces_no_secret_of_another() {
        let after =
            |all: Secrets, file| all.after(&set("URL", b"a", file), "", 0).map(|done| done.0);
        let stored = after(Secrets::default(), Some("api.env")).unwrap();

        let refusal = after(stored.clone(), Some("worker.env")).unwrap_err();
        assert!(refusal.to_string().starts_with("URL is stored for api.env"), "{refusal}");
        for file in [None, Some(DEFAULT_FILE), Some("api.env")] {
            assert_eq!(
                after(stored.clone(), file).unwrap().secrets["URL"].file.as_deref(),
                Some("api.env")
            );
        }
    }
}
