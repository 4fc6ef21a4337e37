//! The other datacenters as people see them, and their problems.
//!
//! A link of this datacenter that is down is critical. It is only a warning if another datacenter relays the requests
//! instead, or if the failed link is between two other datacenters. There are also warnings while token replication
//! fails, and if this agent's DNS lacks the rights to find any service in another datacenter.

use std::collections::BTreeMap;

use base::go_format::format_duration;
use base::model::{Feature, VERSION_TAG};
use client::Datacenter;
use serde::{Deserialize, Serialize};

use super::answers::Member;
use super::cause::Cause;
use super::problems::{Problem, Urgency};
use super::report::{Report, Source};

/// Whether requests reach a datacenter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DatacenterState {
    /// They do.
    Up,
    /// They fail.
    Down,
}

/// Why an agent's DNS finds no service of another datacenter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DnsProblem {
    /// That datacenter doesn't know its token.
    Refused,
    /// It may read no service there, or no node.
    Hidden,
}

/// Another datacenter, as `GET /v1/internal/datacenters` lists it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DatacenterView {
    /// Its name.
    pub name: String,
    /// Whether requests reach it.
    pub state: DatacenterState,
    /// For how long the answering server has seen this state.
    pub since_seconds: u64,
    /// Whether this datacenter has a link of its own to it.
    pub linked: bool,
    /// The datacenter that passes the requests on.
    pub via: Option<String>,
    /// The server of this datacenter that holds the connection.
    pub holder: Option<String>,
    /// The round trip of the whole way, while it is up.
    pub round_trip_seconds: Option<f64>,
    /// Why the link has last failed.
    pub last_error: Option<String>,
    /// The addresses of its servers, by name.
    pub servers: BTreeMap<String, String>,
    /// What the answering agent's DNS lacks there, if the request has asked for that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns_problem: Option<DnsProblem>,
}

impl From<Datacenter> for DatacenterView {
    fn from(other: Datacenter) -> Self {
        let Datacenter { name, is_up, since, via, holder, round_trip, last_error, .. } = other;
        Self {
            name,
            state: if is_up { DatacenterState::Up } else { DatacenterState::Down },
            since_seconds: since.as_secs(),
            linked: other.is_linked,
            via,
            holder,
            round_trip_seconds: round_trip.filter(|_| is_up).map(|took| took.as_secs_f64()),
            last_error,
            dns_problem: None,
            servers: other
                .servers
                .into_iter()
                .map(|server| (server.name, server.address))
                .collect(),
        }
    }
}

impl DatacenterView {
    /// Whether requests reach it.
    pub fn is_up(&self) -> bool {
        self.state == DatacenterState::Up
    }

    /// `up` or `down`.
    pub fn state_word(&self) -> &'static str {
        if self.is_up() { "up" } else { "down" }
    }

    /// The age of the state, such as `2m5s`.
    pub fn since(&self) -> String {
        format_duration(self.since_seconds.saturating_mul(1000))
    }

    /// Such as `80.4ms`, or `-`.
    pub fn round_trip(&self) -> String {
        let millis = |seconds: f64| format!("{:.1}ms", seconds * 1000.0);
        self.round_trip_seconds.map_or_else(|| "-".to_owned(), millis)
    }

    /// `direct`, or such as `via:dc2`. It has no blank, so that scripts can split a line with it.
    pub fn way(&self) -> String {
        match &self.via {
            Some(middle) => format!("via:{middle}"),
            None if self.linked => "direct".to_owned(),
            None => "-".to_owned(),
        }
    }

    fn problem(&self) -> Option<Problem> {
        let (name, why) = (self.name.clone(), self.last_error.clone());
        let (urgency, cause) = match (self.state, self.linked, self.via.clone()) {
            (DatacenterState::Down, true, _) => {
                (Urgency::Critical, LinkProblem::Down { name, since: self.since(), why })
            }
            // The link that has failed belongs to other datacenters, or has a problem of its own here.
            (DatacenterState::Down, false, via) => {
                (Urgency::Warning, LinkProblem::Unreached { name, via })
            }
            (DatacenterState::Up, true, Some(via)) => {
                (Urgency::Warning, LinkProblem::Detour { name, via, why })
            }
            (DatacenterState::Up, ..) => {
                (Urgency::Warning, LinkProblem::Dns { name, why: self.dns_problem? })
            }
        };
        Some(Problem { urgency, cause: Cause::Link(cause) })
    }
}

/// What is wrong with the way to another datacenter.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the sentence of each variant explains its fields")]
pub enum LinkProblem {
    /// A link is down, and there is no other way.
    Down { name: String, since: String, why: Option<String> },
    /// A link is down, and a third datacenter passes the requests on.
    Detour { name: String, via: String, why: Option<String> },
    /// A datacenter to which only others have a link is down.
    Unreached { name: String, via: Option<String> },
    /// Requests arrive, but those of DNS lack rights.
    Dns { name: String, why: DnsProblem },
    /// The list of datacenters can't be read.
    Unreadable { why: String },
}

impl std::fmt::Display for LinkProblem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let last_error = match self {
            Self::Down { name, since, why } => {
                write!(
                    f,
                    "the link to datacenter {name} has been down for {since}, so requests for it fail. If it \
                     is gone for good, run \"portolan datacenter unlink {name}\""
                )?;
                why
            }
            Self::Detour { name, via, why } => {
                write!(f, "the link to datacenter {name} is down, so requests go through {via}")?;
                why
            }
            Self::Unreached { name, via } => {
                let via = via.as_deref().unwrap_or("any other");
                return write!(f, "datacenter {name} is not reached through {via}");
            }
            Self::Dns { name, why } => {
                let why = match why {
                    DnsProblem::Refused => "refuses its token",
                    DnsProblem::Hidden => "hides its services or nodes",
                };
                return write!(
                    f,
                    "DNS of this agent finds no service in datacenter {name}, which {why}. Set acl.tokens.dns to a \
                     token that may read both there"
                );
            }
            Self::Unreadable { why } => {
                return write!(f, "the state of other datacenters can't be read: {why}");
            }
        };
        last_error.iter().try_for_each(|why| write!(f, ". Last error: {why}"))
    }
}

/// The other datacenters. There are none to ask for unless a server that knows links is alive.
pub(crate) async fn read<S: Source>(
    api: &S,
    members: &[Member],
) -> Result<Vec<DatacenterView>, LinkProblem> {
    let servers = members.iter().filter(|member| member.is_server() && member.is_alive());
    let mut versions =
        servers.filter_map(|server| server.tags.get(VERSION_TAG)?.parse::<u32>().ok());
    if !versions.any(|version| version >= Feature::Datacenters.version()) {
        return Ok(Vec::new());
    }
    match api.json("internal/datacenters", &[("dns", "")]).await {
        // With 403, `Problems` of the agent reports that the token lacks rights.
        Err(error) if matches!(S::status_of(&error), Some(403 | 404)) => Ok(Vec::new()),
        read => read.map_err(|error| LinkProblem::Unreadable { why: format!("{error:#}") }),
    }
}

impl Report {
    /// The other datacenters, the nearest first.
    pub fn datacenters(&self) -> &[DatacenterView] {
        self.datacenters.as_deref().unwrap_or_default()
    }

    /// The other datacenters in one line, if there are any.
    pub fn datacenters_summary(&self) -> Option<String> {
        let describe = |other: &DatacenterView| {
            let state = if other.is_up() { other.round_trip() } else { "down".to_owned() };
            format!("{} ({state})", other.name)
        };
        let all: Vec<_> = self.datacenters().iter().map(describe).collect();
        (!all.is_empty()).then(|| format!("Other datacenters: {}.", all.join(", ")))
    }

    pub(crate) fn problems_of_datacenters(&self) -> Vec<Problem> {
        match &self.datacenters {
            Ok(all) => all.iter().filter_map(DatacenterView::problem).collect(),
            Err(why) => {
                vec![Problem { urgency: Urgency::Warning, cause: Cause::Link(why.clone()) }]
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_own_link_without_a_detour_is_critical() {
        for (is_up, is_linked, via, expected) in [
            (true, true, None, None),
            (true, false, Some("dc2"), None),
            (true, true, Some("dc2"), Some(Urgency::Warning)),
            (false, false, Some("dc2"), Some(Urgency::Warning)),
            (false, true, None, Some(Urgency::Critical)),
        ] {
            let via = via.map(str::to_owned);
            let view =
                DatacenterView::from(Datacenter { is_up, is_linked, via, ..Datacenter::default() });
            assert_eq!(view.problem().map(|problem| problem.urgency), expected, "{view:?}");
        }
    }
}
