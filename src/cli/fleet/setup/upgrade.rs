//! `cluster upgrade`: gives all hosts the version of this binary, one at a time.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use base::admin_socket::CLIENT_GROUP;
use cli_base::console::{Console, DONE};
use cli_base::remote::Destination;
use config::read_duration;
use tokio::time::sleep;

use super::cluster::{Member, open_server};
use super::commands::Provisioning;
use super::dialog::Dialog;
use super::facts::{VERSION, is_older};
use super::host::Host;
use super::logins::Logins;
use super::packages::Packages;
use super::plan::Plan;
use super::readiness::{Expectation, Observation};
use super::rolling::{Waiter, turn};

/// How long a restarted host runs before the cluster is checked again. Gossip needs this to notice a crash.
const SETTLE_TIME: Duration = Duration::from_secs(3);
/// The first release in which local users need a privilege, and the traffic is encrypted unless that is declined.
const FIRST_CLOSED: &str = "0.8.0";
/// The oldest release that works in one cluster with this one.
const PREVIOUS: &str = "0.7.0";

/// Upgrades hosts one at a time.
///
/// It uses ssh, and installs the version of this binary on all hosts. Containers keep running.
///
/// It waits until the cluster can spare each host, and stops at the first problem. Repeat it to continue.
///
/// Before and after each host, it waits until all hosts are alive, the upgraded hosts report the new version, all servers
/// have caught up, and "status" has no more critical problems than at the start. It stops if a host's configuration is
/// invalid. If a partly upgraded cluster has critical problems, it asks for confirmation even with --yes.
/// With three or more servers, it also waits until the cluster can lose one of them.
///
/// It logs in to a host as "node add" did on this machine. For other hosts, it tries the servers of the context, and then
/// the host's cluster address with the context's user and port.
#[derive(Debug, clap::Args)]
pub struct Upgrade {
    #[command(flatten)]
    provisioning: Provisioning,
    /// How long to wait for the cluster before and after each host.
    #[arg(long, value_name = "duration", default_value = "5m", value_parser = read_duration)]
    timeout: Duration,
    /// Afterwards encrypt the traffic of containers between hosts, which is the default unless "secure --traffic" has set it.
    #[arg(long, value_name = "bool", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    traffic: Option<bool>,
    /// Logins for hosts that were not added from this machine, if ssh can't reach them at their addresses in the cluster.
    #[arg(value_name = "USER@HOST")]
    args: Vec<String>,
}

impl Upgrade {
    /// Runs the command, and returns its exit code.
    pub async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let named = self.args.iter().map(|login| Destination::of_argument(login));
        let named = named.collect::<Result<Vec<_>>>()?;
        let dialog = Dialog::new(console);
        let (mut server, members) = open_server(&dialog).await?;
        if let Some(newer) = members.iter().find(|member| is_older(VERSION, member.version())) {
            bail!(
                "{} has Portolan {}. Use that version on this machine",
                newer.name,
                newer.version()
            );
        }
        check_rolling(members.iter().map(|member| (member.name.as_str(), member.version())))?;
        let waiter = Waiter { dialog: &dialog, timeout: self.timeout };
        let before = waiter.begin(&mut server).await?;
        let mut outdated = before.members.clone();
        outdated.retain(|member| member.version() != VERSION);
        outdated.sort_by_key(turn);
        if !outdated.is_empty() {
            let mut logins = Logins::open(server, named, &before.members, &dialog).await?;
            let mut plans = self.plan(&mut logins, &outdated, &before, &dialog).await?;
            let mut have_wireguard = true;
            for member in &outdated {
                have_wireguard &= logins.of(member)?.facts.has("wireguard");
            }
            let traffic = self.traffic.or(have_wireguard.then_some(true));
            let is_open = outdated.iter().any(|member| is_older(member.version(), FIRST_CLOSED));
            plans.extend(cluster_plan(is_open, before.is_traffic_undecided, traffic));
            if let Some(code) = dialog.propose(&plans, &self.provisioning)? {
                return Ok(code);
            }
            logins.remember()?;
            let mut expected =
                Expectation { known_problems: Some(before.problems), ..Expectation::default() };
            for (done, turn @ (member, _)) in outdated.iter().zip(&plans).enumerate() {
                if let Err(error) = upgrade(&mut logins, turn, &mut expected, waiter).await {
                    return console.fail(format_args!(
                        "{error:#}\nThe upgrade has stopped at {}, after {done} of {} hosts. Repeat the command to continue.",
                        member.name,
                        outdated.len()
                    ));
                }
            }
            if let Some(is_encrypted) = traffic {
                set_traffic(logins.server(), is_encrypted, &dialog).await.with_context(|| {
                    format!("All hosts run Portolan {VERSION}, but \"portolan secure --traffic\" has failed")
                })?;
            }
        }
        console.print(format_args!("All hosts run Portolan {VERSION}.")).map(|()| DONE)
    }

    async fn plan(
        &self,
        logins: &mut Logins,
        outdated: &[Member],
        before: &Observation,
        dialog: &Dialog<'_, '_>,
    ) -> Result<Vec<Plan>> {
        let mut packages = Packages::new(self.provisioning.packages.as_deref());
        let mut plans = Vec::new();
        for member in outdated {
            logins.reach(member, dialog).await.with_context(|| {
                format!(
                    "Name the login of {}, as in \"portolan cluster upgrade USER@HOST\"",
                    member.name
                )
            })?;
            let host = logins.of(member)?;
            let mut plan = Plan::new(&host.login, &host.facts);
            plan.upgrade(&host.facts);
            plan.actions.push(format!("restart its agent, which runs {}", member.version()));
            if member.raft.as_deref() == Some("leader") && !before.is_redundant() {
                plan.warnings
                    .push("with fewer than three servers, changes wait during its restart".into());
            }
            if !before.problems.is_empty() && outdated.len() < before.members.len() {
                plan.risk =
                    Some("The hosts that are upgraded already may be the cause of the problems.");
            }
            plans.push(plan.with_package(&mut packages, dialog).await);
        }
        Ok(plans)
    }
}

/// Refuses hosts that can't be upgraded one at a time. Each is given with its release.
fn check_rolling<'a>(mut hosts: impl Iterator<Item = (&'a str, &'a str)>) -> Result<()> {
    if let Some((name, release)) = hosts.find(|(_, release)| is_older(release, PREVIOUS)) {
        bail!(
            "{name} has Portolan {release}, and a rolling upgrade starts from {PREVIOUS}. Stop the agents on all hosts, install \
             {VERSION} on each, and start them again"
        );
    }
    Ok(())
}

/// What the upgrade changes for all hosts. `is_open` says that some run a release before [`FIRST_CLOSED`], whose `status` can't
/// tell whether the traffic `is_undecided`. `traffic` is `None` if a host can't encrypt.
fn cluster_plan(is_open: bool, is_undecided: bool, traffic: Option<bool>) -> Option<Plan> {
    if !is_open && !is_undecided {
        return None;
    }

    let mut plan = Plan::of_cluster();
    match traffic {
        Some(true) => plan.actions.push(
            "encrypt the traffic between hosts on UDP port 4790, unless it is encrypted or \"secure --traffic=false\" has ended \
             that. --traffic=false declines this"
                .to_owned(),
        ),
        Some(false) => plan.actions.push("leave the traffic between hosts as it is".to_owned()),
        None => plan.warnings.push(
            "a host lacks WireGuard, so the traffic between hosts can't be encrypted. \"portolan secure --traffic\" does that later"
                .to_owned(),
        ),
    }
    if is_open {
        plan.warnings.push(format!(
            "a local user will need root, Docker, a token or the group {CLIENT_GROUP} for keys, services and sessions at the \
             HTTP port. For each other user whose programs need them, first run this on its host: \
             groupadd -f {CLIENT_GROUP} && usermod -aG {CLIENT_GROUP} USER"
        ));
    }
    Some(plan)
}

/// Declines the encryption, or turns it on unless an administrator has chosen. An upgraded leader may have turned it on meanwhile.
async fn set_traffic(server: &mut Host, is_encrypted: bool, dialog: &Dialog<'_, '_>) -> Result<()> {
    if is_encrypted && !Observation::read(server).await?.is_traffic_undecided {
        return Ok(());
    }

    let flag = format!("--traffic={is_encrypted}");
    server.shown_step("set the encryption", &["portolan", "secure", &flag, "--yes"], dialog).await
}

async fn upgrade(
    logins: &mut Logins,
    (member, plan): (&Member, &Plan),
    expected: &mut Expectation,
    waiter: Waiter<'_, '_, '_>,
) -> Result<()> {
    let (host, dialog) = (logins.of(member)?, waiter.dialog);
    let path = host.copy_package(plan, dialog).await?;
    // All that may take long comes before the check of the cluster, which would be outdated otherwise.
    host.quiet_step("check the configuration", &["prepare_upgrade"], dialog).await?;
    let now = waiter.until_ready(logins.server(), expected).await?;
    if now.is_redundant() && now.is_leader(member) {
        // A leader of an earlier release stops at once after its handover, and cuts off the writes that are under way.
        // If this fails, it still hands over when it stops.
        logins.server().shell.run(&["ask", "operator", "raft", "transfer-leader"]).await?;
        waiter.until_ready(logins.server(), expected).await?;
    }

    let host = logins.of(member)?;
    host.install_package(path, dialog).await?;
    host.quiet_step("restart the agent", &["run_installed_program"], dialog).await?;
    expected.upgraded.push(member.clone());
    sleep(SETTLE_TIME).await;
    waiter.until_ready(logins.server(), expected).await?;
    dialog.print(format_args!("{}: runs {VERSION}", member.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rolling_upgrade_starts_from_the_previous_release() {
        assert!(check_rolling([("h1", PREVIOUS), ("h2", VERSION)].into_iter()).is_ok());
        let refusal = check_rolling([("h1", PREVIOUS), ("h2", "0.6.0")].into_iter()).unwrap_err();
        assert!(refusal.to_string().starts_with("h2 has Portolan 0.6.0"));
    }

    #[test]
    fn the_plan_names_what_closes() {
        let text = |is_open, is_undecided, traffic| {
            cluster_plan(is_open, is_undecided, traffic).map_or_default(|plan| plan.to_string())
        };
        let first = text(true, false, Some(true));
        assert!(first.contains("usermod -aG portolan-clients") && first.contains("- encrypt"));
        assert!(text(true, false, None).contains("lacks WireGuard"));
        assert!(!text(true, false, Some(false)).contains("- encrypt"));

        let later = text(false, true, Some(true));
        assert!(later.contains("- encrypt") && !later.contains("usermod"), "{later}");
        assert_eq!(text(false, false, Some(true)), "");
    }
}
