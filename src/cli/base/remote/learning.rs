//! What a context learns of its cluster's servers, so that it outlasts any one of them.
//!
//! A server names all servers, each with the login at which `node add` has reached it. That text only says where to
//! try: ssh checks the host's key, and a command goes there only if the host names the same cluster.

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::contexts::Contexts;
use super::ssh::Destination;

/// The route with the [`Report`].
pub const REPORT_PATH: &str = "internal/context";
/// Maximum number of servers that a context learns. A cluster has three or five.
const SERVERS_MAX: usize = 9;

/// What a server says of its cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Report {
    /// The same on all servers of one cluster. `None` unless it is secure.
    pub cluster: Option<String>,
    /// The id of the server that answers.
    #[serde(rename = "ID")]
    pub id: String,
    pub has_leader: bool,
    pub servers: Vec<ReportedServer>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ReportedServer {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    /// Its address in the cluster.
    pub address: Option<String>,
    pub login: Option<String>,
    pub is_alive: bool,
}

/// What the file of contexts keeps of a [`Report`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Learned {
    /// The context's first address. An earlier release may give its name to another cluster, and keep this record.
    pub(super) first: String,
    pub(super) cluster: Option<String>,
    servers: Vec<Server>,
    /// The addresses that the user has given, and whose hosts are no servers any more.
    departed: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Server {
    #[serde(rename = "ID")]
    id: String,
    address: String,
    is_alive: bool,
}

impl Learned {
    /// The `given` addresses and the learned ones, in the order in which they are tried.
    pub(super) fn addresses(&self, given: &[String]) -> Vec<String> {
        let learned = self.servers.iter().map(|server| &server.address);
        let mut all: Vec<_> =
            given.iter().chain(learned.filter(|own| !given.contains(own))).cloned().collect();

        let is_down = |address: &String| {
            self.servers.iter().any(|own| own.address == *address && !own.is_alive)
        };
        all.sort_by_key(|address| (self.has_departed(address), is_down(address)));
        all
    }

    pub(super) fn has_servers(&self) -> bool {
        !self.servers.is_empty()
    }

    pub(super) fn has_departed(&self, address: &String) -> bool {
        self.departed.contains(address)
    }

    /// What is known after the server at `asked` has sent a report (pure). `remembered` returns the login with which
    /// this machine has set a host up.
    fn after(
        &self,
        given: &[String],
        asked: &Destination,
        report: &Report,
        remembered: impl Fn(&str) -> Option<String>,
    ) -> Self {
        let address_of = |server: &ReportedServer| {
            if server.id == report.id {
                return Some(format!("ssh://{asked}"));
            }
            let earlier =
                self.servers.iter().find(|own| own.id == server.id).map(|own| own.address.clone());
            if let Some(own) = earlier.as_ref().filter(|own| given.contains(own)) {
                return Some(own.clone());
            }

            // The user of the stored login is that of somebody else.
            let named =
                server.login.as_deref().and_then(|login| Destination::of_argument(login).ok());
            let named = named.map(|login| login.with_user_of(asked));
            let guessed = || Some(asked.at(server.address.as_ref()?.parse().ok()?));
            let login =
                remembered(&server.id).or_else(|| Some(named.or_else(guessed)?.to_string()));
            login.map(|login| format!("ssh://{login}")).or(earlier)
        };

        let mut servers = Vec::<Server>::new();
        for server in report.servers.iter().take(SERVERS_MAX) {
            if let Some(address) = address_of(server) {
                servers.push(Server { id: server.id.clone(), address, is_alive: server.is_alive });
            }
        }

        // A machine that has replaced a server may have its address.
        servers.sort_by_key(|server| !server.is_alive);
        let mut seen = std::collections::BTreeSet::new();
        servers.retain(|server| seen.insert(server.address.clone()));

        let former = self.servers.iter().map(|server| &server.address).chain(&self.departed);
        let departed = former.filter(|address| given.contains(address) && !seen.contains(*address));
        Self {
            first: given.first().cloned().unwrap_or_default(),
            cluster: report.cluster.clone(),
            departed: departed.cloned().collect(),
            servers,
        }
    }
}

/// Whether a report is of another cluster than the one that a context has learned.
pub(crate) fn is_other_cluster(known: Option<&String>, report: &Report) -> bool {
    known.is_some_and(|known| report.cluster.as_ref() != Some(known))
}

/// Stores what the server at `asked` has reported. A server without a leader may be out of date, and is ignored.
pub(crate) fn learn(context: &str, asked: &Destination, report: &Report) -> Result<()> {
    if !report.has_leader {
        return Ok(());
    }
    let mut contexts = Contexts::load()?;
    let (given, stored) = (contexts.servers(context)?, contexts.learned(context));

    let before = if is_other_cluster(stored.cluster.as_ref(), report) {
        Learned::default()
    } else {
        stored.clone()
    };
    let after = before.after(&given, asked, report, |id| contexts.logins.get(id).cloned());
    if after == stored {
        return Ok(());
    }
    contexts.learned.insert(context.to_owned(), after);
    contexts.save()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each server is `ID`, or `ID!` if it is down. Its address ends with its id.
    fn report(answering: &str, servers: &str) -> Report {
        let server = |word: &str| {
            let id = word.trim_end_matches('!');
            ReportedServer {
                id: id.to_owned(),
                address: Some(format!("192.0.2.{id}")),
                login: (id == "3").then(|| "eve@three:2200".to_owned()),
                is_alive: id == word,
                ..ReportedServer::default()
            }
        };
        Report {
            id: answering.to_owned(),
            servers: servers.split(' ').map(server).collect(),
            ..Report::default()
        }
    }

    #[test]
    fn servers_come_and_go_and_the_dead_ones_are_tried_last() {
        let (given, mut learned) = (["ssh://ann@one:22".to_owned()], Learned::default());
        for (asked, answering, servers, expected) in [
            ("ann@one:22", "1", "1 2 3", "ann@one:22 ann@192.0.2.2:22 ann@three:2200"),
            ("ann@192.0.2.2:22", "2", "1! 2 3", "ann@192.0.2.2:22 ann@three:2200 ann@one:22"),
            ("ann@192.0.2.2:22", "2", "1 2 3!", "ann@one:22 ann@192.0.2.2:22 ann@three:2200"),
            ("ann@192.0.2.2:22", "2", "2 4", "ann@192.0.2.2:22 root@four ann@one:22"),
        ] {
            let remembered = |id: &str| (id == "4").then(|| "root@four".to_owned());
            learned = learned.after(
                &given,
                &Destination::parse(asked).unwrap(),
                &report(answering, servers),
                remembered,
            );
            assert_eq!(learned.addresses(&given).join(" ").replace("ssh://", ""), expected);
        }
        assert!(learned.has_departed(&given[0]));
    }

    #[test]
    fn a_login_from_the_cluster_is_no_option_of_ssh() {
        let mut report = report("1", "1 2");
        report.servers[1].login = Some("-oProxyCommand=id".to_owned());
        let learned =
            Learned::default().after(&[], &Destination::parse("one").unwrap(), &report, |_| None);
        assert_eq!(learned.addresses(&[]), ["ssh://one", "ssh://192.0.2.2"]);
    }
}
