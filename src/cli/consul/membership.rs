//! `join`, `leave`, `force-leave` and `reload`: requests to the agent itself.

use anyhow::{Context as _, Result};
use base::model::{AGENT_CHECK, MemberStatus};
use cli_base::answer::Answer;
use cli_base::api::Api;
use cli_base::console::{Console, DONE, FAILED};
use cli_base::flags::help_of;
use cli_base::hints::Cause;
use cli_base::known_error::KnownError;
use cli_base::path::ApiPath;
use cli_base::target::Target;
use reqwest::Method;
use serde_json::{Value, json};

use super::table::COMMANDS;

/// Joins the agent to a cluster.
///
/// ADDRESS is that of any member.
///
/// This is for a running agent that is configured already. "cluster join" sets up a new host.
#[derive(Debug, clap::Args)]
pub(super) struct Join {
    #[command(flatten)]
    target: Target,
    /// Join the servers of another datacenter.
    #[arg(long)]
    wan: bool,
    #[arg(value_name = "ADDRESS")]
    args: Vec<String>,
}

/// Leaves the cluster and stops the agent.
///
/// It joins again at its next start; "systemctl disable portolan" keeps it from starting at boot.
#[derive(Debug, clap::Args)]
pub(super) struct Leave {
    #[command(flatten)]
    target: Target,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// Removes a failed member.
///
/// The member is marked as left, and its node is removed from the catalog.
#[derive(Debug, clap::Args)]
#[command(name = "force-leave")]
pub(super) struct ForceLeave {
    #[command(flatten)]
    target: Target,
    /// Also remove the member from the list of members.
    #[arg(long)]
    prune: bool,
    /// Take NAME only as NODE.DATACENTER, a server of "members --wan".
    #[arg(long)]
    wan: bool,
    #[arg(value_name = "NAME")]
    args: Vec<String>,
}

/// Reloads the agent's configuration.
///
/// It names the changed options that need a restart.
#[derive(Debug, clap::Args)]
pub(super) struct Reload {
    #[command(flatten)]
    target: Target,
    #[arg(hide = true)]
    args: Vec<String>,
}

impl Join {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if self.args.is_empty() {
            console.print_error("At least one address to join must be specified.\n")?;
            return usage(console, "join");
        }
        let api = self.target.open()?;
        let query = [("wan", "1")];
        let query = if self.wan { &query[..] } else { &[] };
        let mut joined = 0;
        for address in &self.args {
            let path = ApiPath::named("agent/join/", address);
            let answer = api.put(path, query, Vec::new()).await;
            match answer.and_then(Answer::expect_done) {
                Ok(()) => joined += 1,
                Err(error) => {
                    console.because(Cause::of(&error)).print_error(format_args!(
                        "Error joining address '{address}': {error:#}"
                    ))?;
                }
            }
        }
        if joined == 0 {
            return console.fail("Failed to join any nodes.");
        }
        console.print(format_args!("Successfully joined cluster by contacting {joined} nodes."))?;
        Ok(DONE)
    }
}

impl Leave {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if !self.args.is_empty() {
            let extra = self.args.join(" ");
            return console.fail(format_args!("Error found unexpected args: [{extra}]"));
        }
        let left = self.target.open()?.put("agent/leave", &[], Vec::new()).await;
        left.and_then(Answer::expect_done).context("Error leaving")?;
        console.print("Graceful leave complete")?;
        Ok(DONE)
    }
}

impl ForceLeave {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let [name] = self.args.as_slice() else {
            console.print_error("A single node name must be specified to force leave.\n")?;
            return usage(console, "force-leave");
        };
        let flags = [self.prune.then_some(("prune", "1")), self.wan.then_some(("wan", "1"))];
        let query: Vec<_> = flags.into_iter().flatten().collect();
        let api = self.target.open_in_own_datacenter().await?;
        let is_alive = is_alive(&api, name, self.wan).await;
        let path = ApiPath::named("agent/force-leave/", name);
        let left = api.send(Method::PUT, path, &query, Vec::new()).await;
        let left = left.context("Error force leaving")?;
        let is_unknown = left.known_error() == Some(KnownError::NoMember);
        if is_unknown
            && !self.wan
            && remove_node(&api, name).await.context("Error removing the node")?
        {
            console.print(format_args!(
                "{name} is no member. Removed its node from the catalog, with all its services."
            ))?;
            return Ok(DONE);
        }
        console.because(is_unknown.then_some(Cause::NoMember));
        left.expect_done().context("Error force leaving")?;
        if is_alive {
            console.print_error(format_args!(
                "{name} has not failed. As long as its agent runs, it stays a member: run \"portolan \
                 leave\" there."
            ))?;
        }
        Ok(DONE)
    }
}

/// Whether the agent lists a living member with this name. The next request reports errors.
async fn is_alive(api: &Api, name: &str, is_wan: bool) -> bool {
    let query = is_wan.then_some(("wan", "1"));
    let members: Vec<Value> =
        api.get_json("agent/members", query.as_slice()).await.unwrap_or_default();
    members
        .iter()
        .any(|member| member["Name"] == name && member["Status"] == MemberStatus::Alive as u8)
}

/// Removes the node of an agent that no longer exists, as after the import of a snapshot. Returns
/// whether there was one.
async fn remove_node(api: &Api, name: &str) -> Result<bool> {
    let checks: Vec<Value> = api.get_json(ApiPath::named("health/node/", name), &[]).await?;
    // Other nodes were registered without an agent, and their owner removes them. The catalog also finds a
    // node in other letters than those of its name. Such a node may be alive.
    if !checks.iter().any(|check| check["CheckID"] == AGENT_CHECK && check["Node"] == name) {
        return Ok(false);
    }
    let body = json!({"Node": name}).to_string().into_bytes();
    let removed = api.put("catalog/deregister", &[], body).await?;
    removed.expect_ok()?.flag()
}

impl Reload {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let api = self.target.open()?;
        let reloaded = api.put("agent/reload", &[], Vec::new()).await;
        reloaded.and_then(Answer::expect_done).context("Error reloading")?;
        console.print("Configuration reload triggered")?;
        // The answer to a reload is empty, as clients of Consul expect.
        let agent: Value = api.get_json("agent/self", &[]).await.unwrap_or_default();
        let unapplied = agent["UnappliedOptions"].as_array().into_iter().flatten();
        for sentence in unapplied.filter_map(Value::as_str) {
            console.print_error(sentence)?;
        }
        Ok(DONE)
    }
}

/// Prints the help of a command after an error in its arguments.
pub(super) fn usage(console: &mut Console<'_>, name: &str) -> Result<u8> {
    let root = COMMANDS.root("portolan");
    let command = root.find_subcommand(name).expect("the callers name subcommands");
    console.print_error(help_of(command))?;
    Ok(FAILED)
}

#[cfg(test)]
mod tests {
    use crate::table::COMMANDS;

    #[test]
    fn requests_are_sent_to_the_agent() {
        let table: [(&[&str], &str, &str); 3] = [
            (
                &["join", "-wan", "a"],
                "PUT /v1/agent/join/a?wan=1",
                "Successfully joined cluster by contacting 1 nodes.\n",
            ),
            (&["leave"], "PUT /v1/agent/leave", "Graceful leave complete\n"),
            (&["reload"], "PUT /v1/agent/reload", "Configuration reload triggered\n"),
        ];
        for (line, request, shown) in table {
            let (code, out, err, got) = COMMANDS.run_with(line, &[(200, "")]);
            assert_eq!((code, out.as_str(), err.as_str()), (0, shown, ""), "{line:?}");
            assert_eq!(got, [request]);
        }
        let (code, _, err, _) = COMMANDS.run_with(&["join", "a"], &[(500, "no")]);
        let expected = "Error joining address 'a': Unexpected response code: 500 (no)\n\
                    Failed to join any nodes.\n";
        assert_eq!((code, err.as_str()), (1, expected));
    }

    #[test]
    fn force_leave_says_what_happens_to_the_member() {
        let members = (200, r#"[{"Name":"dead","Status":4},{"Name":"well","Status":1}]"#);
        let (code, out, err, requests) =
            COMMANDS.run_with(&["force-leave", "-prune", "dead"], &[members, (200, "")]);
        assert_eq!((code, out + &err), (0, String::new()));
        assert_eq!(requests[1], "PUT /v1/agent/force-leave/dead?prune=1");
        let (code, _, err, requests) =
            COMMANDS.run_with(&["force-leave", "well"], &[members, (200, "")]);
        assert!(code == 0 && err.starts_with("well has not failed."), "{err}");
        assert_eq!(requests[1], "PUT /v1/agent/force-leave/well");

        let no_member = (500, "agent: No node found with name 'old'");
        let node = (200, r#"[{"Node":"old","CheckID":"serfHealth"}]"#);
        let (code, out, _, requests) =
            COMMANDS.run_with(&["force-leave", "old"], &[members, no_member, node, (200, "true")]);
        assert!(code == 0 && out.starts_with("old is no member. Removed its node"), "{out}");
        assert_eq!(requests[3], r#"PUT /v1/catalog/deregister {"Node":"old"}"#);
        let (code, _, _, requests) =
            COMMANDS.run_with(&["force-leave", "OLD"], &[members, no_member, node]);
        assert!(code == 1 && requests.len() == 3, "another name is another node: {requests:?}");
        for checks in ["[]", r#"[{"Node":"old","CheckID":"disk"}]"#] {
            let (code, _, err, _) =
                COMMANDS.run_with(&["force-leave", "old"], &[members, no_member, (200, checks)]);
            assert!(code == 1 && err.contains("No node found with name 'old'"), "{err}");
        }
        let (code, _, err, _) = COMMANDS.run_with(&["force-leave"], &[]);
        assert_eq!(code, 1);
        assert!(err.starts_with("A single node name must be specified to force leave.\n\n"));
    }
}
