//! The logs of removed containers, which stay on their hosts.
//!
//! The store has no line of them. It only says which hosts have any, by the [`Project::log_id`] of their project.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::records::Project;
use crate::state::{Standing, State};

impl Project {
    /// The id under which hosts save its logs. A later project with the same name has another one. `None` once
    /// `down` removes the project.
    pub fn log_id(&self) -> Option<String> {
        let hash = Sha256::digest(format!("logs of {}", self.salt));
        let number = hash.iter().take(8).fold(0_u64, |all, byte| all << 8 | u64::from(*byte));
        (!self.is_ending).then(|| format!("{number:016x}"))
    }
}

/// Where the saved logs of a project are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LogSources {
    /// The [`Project::log_id`].
    pub log_id: String,
    /// The hosts that have some, and are up.
    pub up: BTreeSet<String>,
    /// The hosts that have some, and are down.
    pub down: BTreeSet<String>,
    /// The hosts of the project whose release saves no logs.
    pub older: BTreeSet<String>,
}

impl LogSources {
    /// Finds the hosts in the records.
    pub fn of(state: &State, project: &str) -> Self {
        let log_id = state.projects.get(project).and_then(Project::log_id).unwrap_or_default();
        let mut sources = Self { log_id, ..Self::default() };
        let assignments = state.assignments.get(project);
        for (name, host) in &state.hosts {
            let group = match host.saved_logs.as_ref().map(|ids| ids.contains(&sources.log_id)) {
                Some(true) if state.standing(name) == Standing::Up => &mut sources.up,
                Some(true) => &mut sources.down,
                None if assignments.is_some_and(|all| all.contains_key(name)) => &mut sources.older,
                _ => continue,
            };
            group.insert(name.clone());
        }
        sources
    }

    /// The hosts that can't be asked, each with the reason.
    pub fn gaps(&self) -> impl Iterator<Item = (&String, &'static str)> {
        let down = self.down.iter().map(|host| (host, "the host is down"));
        down.chain(
            self.older
                .iter()
                .map(|host| (host, "the host runs an older release, which saves none")),
        )
    }
}

/// Selects saved logs of one host, and lines of them. What is empty or `None` selects all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LogQuery {
    /// The [`Project::log_id`], which is required.
    pub log_id: String,
    /// The services.
    pub services: Vec<String>,
    /// The number of the copy.
    pub number: Option<u32>,
    /// Only so many containers, those that were removed last.
    pub containers: Option<usize>,
    /// Only so many of each container's last lines.
    pub tail: Option<usize>,
    /// A text that the lines have, in lower case.
    pub search: String,
    /// The caller shows only so many of the newest lines, so the host may leave out older ones.
    pub shown: Option<usize>,
}

/// The end of the log of a removed container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SavedLog {
    /// The container's id.
    pub id: String,
    /// Its name.
    pub name: String,
    /// The number of the copy.
    pub number: u32,
    /// The lines, the oldest first.
    pub lines: Vec<SavedLine>,
}

impl SavedLog {
    /// The name with the beginning of the id, because the container's successor has the same name.
    pub fn label(&self) -> String {
        format!("{} ({:.6})", self.name, self.id).replace(char::is_control, " ")
    }
}

/// A line of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SavedLine {
    /// When it was written, in nanoseconds since 1970.
    pub at: i64,
    /// Whether it was written to standard error.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_error: bool,
    /// The text without its line break. It is untrusted input.
    pub text: String,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{Assignment, Host};

    #[test]
    fn only_hosts_with_logs_of_the_present_project_are_asked() {
        let project = |salt: &str| Project { salt: salt.to_owned(), ..Project::default() };
        let mut state = State::default();
        state.projects.insert("shop".to_owned(), project("now"));
        for (name, salt) in [
            ("h1", Some("now")),
            ("h2", Some("now")),
            ("h3", Some("earlier")),
            ("h4", None),
            ("h5", None),
        ] {
            let saved_logs = salt.map(|salt| project(salt).log_id().into_iter().collect());
            state.hosts.insert(name.to_owned(), Host { saved_logs, ..Host::default() });
        }
        state.live.insert("h1".to_owned());
        state
            .assignments
            .entry("shop".to_owned())
            .or_default()
            .insert("h4".to_owned(), Assignment::default());
        let LogSources { up, down, older, .. } = LogSources::of(&state, "shop");
        assert_eq!(
            [up, down, older],
            ["h1", "h2", "h4"].map(|host| BTreeSet::from([host.to_owned()]))
        );
        assert_eq!(Project { is_ending: true, ..project("now") }.log_id(), None);
    }
}
