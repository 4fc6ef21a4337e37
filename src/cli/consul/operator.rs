//! `operator`: shows and changes the servers that take part in Raft.

use anyhow::{Context as _, Result, bail};
use cli_base::answer::Answer;
use cli_base::columns::{row, table};
use cli_base::commands::{Group, Run};
use cli_base::console::{Console, DONE};
use cli_base::listing::{Listing, print_json};
use cli_base::target::Servers;
use serde::{Deserialize, Serialize};

use super::autopilot::Autopilot;
use super::verify::Verify;

/// `operator` for a program that has no subcommands of its own to add.
pub static OPERATOR_GROUP: Group = Group::of::<Command>();

/// A command line with only this command.
#[cfg(test)]
pub(crate) static COMMANDS: cli_base::commands::Commands =
    cli_base::commands::Commands(&[&OPERATOR_GROUP]);

#[derive(Debug, clap::Subcommand)]
enum Command {
    #[command(subcommand)]
    Operator(Operator),
}

impl Run for Command {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let Self::Operator(operator) = self;
        operator.run(console).await
    }
}

/// Shows and changes the servers of the cluster.
#[derive(Debug, clap::Subcommand)]
#[expect(private_interfaces, reason = "other crates only parse and run it")]
pub enum Operator {
    /// Shows and changes how the leader checks, promotes and removes servers.
    #[command(subcommand)]
    Autopilot(Autopilot),
    /// Lists and removes the servers in Raft, and transfers leadership.
    #[command(subcommand)]
    Raft(Raft),
    /// Checks the servers' data for damage.
    ///
    /// It compares the data of all servers, and each server reads its files back.
    ///
    /// The servers do both by themselves from time to time. This does it at once, while writes go on. A damaged server
    /// begins to heal. The exit code is 0 if all is sound, 1 if a server could not be checked, and 2 if damage was found.
    ///
    /// It needs the permission operator = "write". For "portolan zookeeper", add
    /// --http-addr=unix://DATADIR/portolan/admin.sock. "portolan etcd" has no such socket.
    Verify(Verify),
}

/// Lists and removes the servers in Raft, and transfers leadership.
#[derive(Debug, clap::Subcommand)]
pub(super) enum Raft {
    ListPeers(ListPeers),
    RemovePeer(RemovePeer),
    TransferLeader(TransferLeader),
}

/// Lists the Raft servers.
///
/// It marks the leader and the voters.
#[derive(Debug, clap::Args)]
pub(super) struct ListPeers {
    #[command(flatten)]
    target: Servers,
    #[command(flatten)]
    listing: Listing,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// Removes a server from Raft.
///
/// Name the server by its name, its address or its id.
#[derive(Debug, clap::Args)]
pub(super) struct RemovePeer {
    #[command(flatten)]
    target: Servers,
    /// Address of the server to remove.
    #[arg(long, value_name = "ip:port")]
    address: Option<String>,
    /// Id of the server to remove.
    #[arg(long, value_name = "id")]
    id: Option<String>,
    #[arg(value_name = "NAME")]
    args: Vec<String>,
}

/// Transfers leadership to another server.
#[derive(Debug, clap::Args)]
#[command(name = "transfer-leader")]
pub(super) struct TransferLeader {
    #[command(flatten)]
    target: Servers,
    /// Id of the new leader; by default the current leader selects one.
    #[arg(long, value_name = "id")]
    id: Option<String>,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// The answer to a request that transfers leadership.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Transferred {
    success: bool,
}

/// The servers in Raft, as the HTTP API returns them.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Configuration {
    servers: Vec<Server>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Server {
    #[serde(rename = "ID")]
    id: String,
    node: String,
    address: String,
    leader: bool,
    #[serde(default)]
    protocol_version: String,
    voter: bool,
}

impl Operator {
    /// Runs the subcommand, and returns its exit code.
    pub async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        match self {
            Self::Autopilot(autopilot) => autopilot.run(console).await,
            Self::Verify(verify) => verify.run(console).await,
            Self::Raft(Raft::ListPeers(list)) => list.run(console).await,
            Self::Raft(Raft::RemovePeer(remove)) => remove.run(console).await,
            Self::Raft(Raft::TransferLeader(transfer)) => transfer.run(console).await,
        }
    }
}

impl ListPeers {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let path = "operator/raft/configuration";
        let found = self.target.open()?.get_json::<Configuration>(path, &[]).await;
        let found = found.context("Error getting peers: Failed to retrieve raft configuration")?;
        if self.listing.is_json() {
            return print_json(&found.servers, console).map(|()| DONE);
        }

        let mut rows = vec![row(["Node", "ID", "Address", "State", "Voter", "RaftProtocol"])];
        rows.extend(found.servers.iter().map(|server| {
            let state = if server.leader { "leader" } else { "follower" };
            let protocol = match server.protocol_version.as_str() {
                "" => "<=1",
                version => version,
            };
            let voter = server.voter.to_string();
            row([&server.node, &server.id, &server.address, state, &voter, protocol])
        }));
        console.print(table(&rows))?;
        Ok(DONE)
    }
}

impl RemovePeer {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let given = |text: &Option<String>| text.clone().filter(|text| !text.is_empty());
        let by_name = match self.args.as_slice() {
            [name] => Some(self.id_of(name).await?),
            _ => None,
        };
        if by_name.is_some() && (given(&self.address).or(given(&self.id))).is_some() {
            return console
                .fail("Error removing peer: cannot give both a name and an address or id");
        }
        let (name, value) = match (given(&self.address), given(&self.id).or(by_name)) {
            (Some(_), Some(_)) => {
                return console.fail("Error removing peer: cannot give both an address and id");
            }
            (None, None) => {
                return console.fail(
                    "Error removing peer: an address or id is required for the peer to remove",
                );
            }
            (Some(address), None) => ("address", address),
            (None, Some(id)) => ("id", id),
        };
        let removed = self.target.open()?.delete("operator/raft/peer", &[(name, &value)]).await;
        removed.and_then(Answer::expect_done).context("Error removing peer")?;
        console.print(format_args!("Removed peer with {name} \"{value}\""))?;
        Ok(DONE)
    }

    /// The id of the server with this name, address or id.
    async fn id_of(&self, name: &str) -> Result<String> {
        let path = "operator/raft/configuration";
        let found = self.target.open()?.get_json::<Configuration>(path, &[]).await;
        let found = found.context("Error removing peer")?.servers;
        let is_it = |server: &&Server| {
            [&server.node, &server.address, &server.id].contains(&&name.to_owned())
        };
        let matching: Vec<_> = found.iter().filter(is_it).collect();
        match matching.as_slice() {
            [server] => Ok(server.id.clone()),
            [] => {
                let names: Vec<_> = found.iter().map(|server| server.node.as_str()).collect();
                let names = names.join(", ");
                bail!("Error removing peer: there is no server {name}; the servers are {names}")
            }
            _ => bail!(
                "Error removing peer: several servers have the name {name}; choose one with --id, \
                 from \"operator raft list-peers\""
            ),
        }
    }
}

impl TransferLeader {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if let Some(extra) = self.args.first() {
            return console.fail(format_args!(
                "Error transfering leadership: unexpected argument {extra:?}; to name the new \
                 leader, use --id={extra}"
            ));
        }
        let id = self.id.filter(|id| !id.is_empty());
        let query: Vec<(&str, &str)> = id.iter().map(|id| ("id", id.as_str())).collect();
        let path = "operator/raft/transfer-leader";
        let answer = self.target.open()?.put(path, &query, Vec::new()).await;
        let answer =
            answer.context("Error transfering leadership: Failed to transfer leadership")?;
        if answer.json::<Transferred>()?.success {
            console.print("Success")?;
            return Ok(DONE);
        }
        console.fail("Error transfering leadership: Failed to transfer leadership")
    }
}

#[cfg(test)]
mod tests {
    use crate::operator::COMMANDS;

    #[test]
    fn peers_are_listed_and_removed() {
        let body = r#"{"Servers":[{"ID":"i","Node":"vm","Address":"127.0.0.1:8300","Leader":true,
            "ProtocolVersion":"3","Voter":true}],"Index":0}"#;
        let (code, out, _, _) =
            COMMANDS.run_with(&["operator", "raft", "list-peers"], &[(200, body)]);
        let shown = "\
Node  ID  Address         State   Voter  RaftProtocol
vm    i   127.0.0.1:8300  leader  true   3
";
        assert_eq!((code, out.as_str()), (0, shown));
        let line = ["operator", "raft", "remove-peer", "-id=x"];
        let (code, out, _, requests) = COMMANDS.run_with(&line, &[(200, "")]);
        assert_eq!((code, out.as_str()), (0, "Removed peer with id \"x\"\n"));
        assert_eq!(requests, ["DELETE /v1/operator/raft/peer?id=x"]);
        let line = ["operator", "raft", "remove-peer", "vm"];
        let (code, out, _, requests) = COMMANDS.run_with(&line, &[(200, body), (200, "")]);
        assert_eq!((code, out.as_str()), (0, "Removed peer with id \"i\"\n"));
        assert_eq!(requests[1], "DELETE /v1/operator/raft/peer?id=i");
        let (code, _, err, _) =
            COMMANDS.run_with(&["operator", "raft", "remove-peer", "h9"], &[(200, body)]);
        let expected = "Error removing peer: there is no server h9; the servers are vm\n";
        assert_eq!((code, err.as_str()), (1, expected));
        let line = ["operator", "raft", "remove-peer", "-id=x"];
        let (code, _, err, _) = COMMANDS.run_with(&line, &[(500, "no")]);
        let expected = "Error removing peer: Unexpected response code: 500 (no)\n";
        assert_eq!((code, err.as_str()), (1, expected));
    }

    #[test]
    fn leadership_is_transferred() {
        let body = r#"{"Success":true}"#;
        let line = ["operator", "raft", "transfer-leader"];
        let (code, out, _, requests) = COMMANDS.run_with(&line, &[(200, body)]);
        assert_eq!((code, out.as_str()), (0, "Success\n"));
        assert_eq!(requests, ["PUT /v1/operator/raft/transfer-leader"]);
        let line = ["operator", "raft", "transfer-leader", "-id=x"];
        let (code, _, err, requests) = COMMANDS.run_with(&line, &[(500, "no")]);
        assert!(code == 1 && err.starts_with("Error transfering leadership: "), "{err}");
        assert_eq!(requests, ["PUT /v1/operator/raft/transfer-leader?id=x"]);
    }
}
