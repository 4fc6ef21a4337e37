//! What is or was wrong with the data of the servers. `status`, alerts and logs use the same sentences.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::rfc3339;

/// One thing that a server has found.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DataFinding {
    /// The server's name. It is empty if the finding concerns several.
    pub server: String,
    /// The file, or the data folder.
    pub file: String,
    /// What has happened.
    pub kind: FindingKind,
}

/// The kinds of findings. Their order is the wire format.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the sentence of each variant explains its fields")]
pub enum FindingKind {
    /// The server still lacks what the file had.
    Healing { what: String },
    /// The file is replaced. The damage was found at `time`, in seconds since 1970.
    Healed { time: u64, what: String },
    /// The server holds the election up. The running servers have the entries up to `kept`.
    Waiting { silent: Vec<String>, kept: u64, had: u64 },
    /// The first server of a cluster has lost its log, its state and its number.
    Emptied,
    /// These servers have different data, and no majority says which is right.
    Disagreement { servers: Vec<String> },
}

impl FindingKind {
    /// The word in metrics.
    pub fn label(&self) -> &'static str {
        match self {
            Self::Healing { .. } => "healing",
            Self::Healed { .. } => "healed",
            Self::Waiting { .. } | Self::Emptied => "waiting",
            Self::Disagreement { .. } => "disagreement",
        }
    }
}

impl DataFinding {
    /// The finding that these servers have different data.
    pub fn disagreement(servers: Vec<String>) -> Self {
        Self {
            server: String::new(),
            file: String::new(),
            kind: FindingKind::Disagreement { servers },
        }
    }

    /// Whether nothing is left to do but to look at the disk.
    pub fn is_healed(&self) -> bool {
        matches!(self.kind, FindingKind::Healed { .. })
    }

    /// Whether the running servers can't end this by themselves.
    pub fn needs_operator(&self) -> bool {
        !matches!(self.kind, FindingKind::Healing { .. } | FindingKind::Healed { .. })
    }
}

impl fmt::Display for DataFinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { server, file, kind } = self;
        match kind {
            FindingKind::Healing { what } => {
                write!(
                    f,
                    "server {server} is healing damage, and its disk may need replacing. {file}: {what}"
                )
            }
            FindingKind::Healed { time, what } => {
                let time = rfc3339::format(time.saturating_mul(1000));
                write!(
                    f,
                    "server {server} has healed damage of {time}, and its disk may need replacing. {file}: {what}"
                )
            }
            FindingKind::Waiting { silent, kept, had } => {
                write!(
                    f,
                    "server {server} may have lost writes that no running server has, so it does not vote. "
                )?;
                if silent.is_empty() {
                    f.write_str("To go on, run")?;
                } else {
                    write!(f, "Start {}. If that is impossible, run", silent.join(" and "))?;
                }
                write!(f, " \"{}\" on {server}. That may lose ", accept_loss_command(file))?;
                match had.saturating_sub(*kept) {
                    0 => write!(
                        f,
                        "the last writes before the failure, after entry {kept} of the log"
                    ),
                    lost => write!(
                        f,
                        "the writes in {lost} or more entries, after entry {kept} of the log"
                    ),
                }
            }
            FindingKind::Emptied => write!(
                f,
                "server {server} has lost all its data, and waits for the other servers of its cluster. Name one with \
                 \"portolan join ADDRESS\". To begin an empty cluster instead, stop it and empty {file}"
            ),
            FindingKind::Disagreement { servers } => write!(
                f,
                "the servers {} have different data, and no majority says which is right, so none heals. Start any \
                 missing server. Otherwise save each one's data with \"portolan snapshot save --stale FILE\", and keep the \
                 best with \"portolan operator recover\"",
                servers.join(", ")
            ),
        }
    }
}

/// The command line with which the server in `folder` goes on without lost writes.
pub fn accept_loss_command(folder: &str) -> String {
    let is_plain = folder.chars().all(|sign| sign.is_alphanumeric() || "/._-".contains(sign));
    let folder =
        if is_plain { folder.to_owned() } else { format!("'{}'", folder.replace('\'', r"'\''")) };
    format!("portolan operator accept-loss --data-dir={folder}")
}

/// What all servers have found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataFindings {
    /// The findings, by the names of the servers.
    pub found: Vec<DataFinding>,
    /// The servers whose findings are unknown.
    pub silent: Vec<String>,
}

/// The result of checking all servers at once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verification {
    /// The servers that have the same data.
    pub same: Vec<String>,
    /// The servers that were not checked in full, each with the reason.
    pub unchecked: BTreeMap<String, String>,
    /// What was wrong.
    pub found: Vec<DataFinding>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_stays_one_word_of_the_command() {
        assert!(
            accept_loss_command("/var/lib/portolan").ends_with(" --data-dir=/var/lib/portolan")
        );
        assert!(accept_loss_command("/Ann's $HOME").ends_with(r"='/Ann'\''s $HOME'"));
    }
}
