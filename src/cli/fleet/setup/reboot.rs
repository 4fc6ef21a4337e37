//! `cluster reboot`: reboots hosts one at a time, after their visitors and containers have left.
//!
//! A drain does the leaving: it moves the copies, hands the primaries over, and takes the host out of the zones. A label
//! says that this command has drained the host, so that a repeated command activates it again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use cli_base::columns::shown;
use cli_base::console::{Console, DONE};
use cli_base::remote::Destination;
use config::read_duration;
use fleet_types::ingress::{IngressView, NameView};
use fleet_types::labels::HOST_REBOOT;
use fleet_types::what_if::{Effect, Forecast, Harm, Target};
use serde::Deserialize;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep, timeout};

use super::cluster::{Member, ask, command, members, open_server};
use super::commands::Provisioning;
use super::dialog::Dialog;
use super::host::Host;
use super::logins::Logins;
use super::plan::Plan;
use super::readiness::Expectation;
use super::rolling::{Waiter, turn};
use super::shell::{Shell, public_lines};
use crate::hosts::{Duty, Role};

/// The pause between two logins at a host that reboots, and how long one may take.
const LOGIN_PAUSE: Duration = Duration::from_secs(2);
const LOGIN_MAX: Duration = Duration::from_mins(1);
/// How long a change of a zone may take to reach its other name servers.
const SPREAD_TIME: Duration = Duration::from_secs(5);

/// Reboots hosts one at a time.
///
/// It uses ssh. Without HOST, it reboots all hosts.
///
/// It says which services will pause, and asks. Then it drains a host, which hands its primaries over and takes it out of
/// the zones of "ingress dns". It reboots the host, and waits until all works again. It stops at the first problem.
///
/// A project with x-standby moves to its standby host first, and the next host waits until that project has a recent standby.
#[derive(Debug, clap::Args)]
pub struct Reboot {
    /// Reboot without a question.
    #[arg(long)]
    yes: bool,
    /// Only check the hosts, and show the plan.
    #[arg(long = "dry-run")]
    dry_run: bool,
    /// How long to wait for a host, and for the cluster before and after it.
    #[arg(long, value_name = "duration", default_value = "15m", value_parser = read_duration)]
    timeout: Duration,
    /// Login for a host that was not added from this machine, if ssh can't reach it at its address in the cluster.
    #[arg(long, value_name = "USER@HOST")]
    login: Vec<String>,
    /// The names of the hosts; by default all.
    #[arg(value_name = "HOST")]
    args: Vec<String>,
}

/// A part of what `node inspect` prints. A host without Docker has none of the fields.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Settings {
    drained: Option<bool>,
    labels: BTreeMap<String, String>,
    standbys: BTreeMap<String, Duty>,
}

impl Settings {
    /// A project whose standby is behind, and can catch up.
    fn late_standby(&self) -> Option<&String> {
        self.find_project(|duty| duty.has_receiver && !duty.is_recent)
    }

    /// A project that has yet to move to its standby host.
    fn unmoved_project(&self) -> Option<&String> {
        self.find_project(|duty| duty.role == Role::Active && duty.has_receiver)
    }

    /// A project that stops if this host and the quorum are away together. After a drain, an active host is a standby host.
    fn fenced_project(&self) -> Option<&String> {
        self.find_project(|duty| duty.has_max_loss && duty.has_receiver)
    }

    fn find_project(&self, holds: fn(&Duty) -> bool) -> Option<&String> {
        self.standbys.iter().find(|(_, duty)| holds(duty)).map(|(project, _)| project)
    }
}

/// What the turns of all hosts share.
struct Turns<'d, 'a, 'b> {
    logins: Logins,
    waiter: Waiter<'d, 'a, 'b>,
    expected: Expectation,
    /// The containers that didn't work before the first reboot.
    unready: BTreeSet<String>,
}

impl Reboot {
    /// Runs the command, and returns its exit code.
    pub async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let named = self.login.iter().map(|login| Destination::of_argument(login));
        let named = named.collect::<Result<Vec<_>>>()?;
        let dialog = Dialog::new(console);
        let (mut server, members) = open_server(&dialog).await?;
        if let Some(unknown) =
            self.args.iter().find(|name| !members.iter().any(|own| own.name == **name))
        {
            bail!("There is no host {unknown}; \"portolan node ls\" lists them");
        }

        let waiter = Waiter { dialog: &dialog, timeout: self.timeout };
        let before = waiter.begin(&mut server).await?;
        let mut chosen = before.members.clone();
        chosen.retain(|member| self.args.is_empty() || self.args.contains(&member.name));
        chosen.sort_by_key(turn);

        let logins = Logins::open(server, named, &before.members, &dialog).await?;
        let expected =
            Expectation { known_problems: Some(before.problems), ..Expectation::default() };
        let mut turns = Turns { logins, waiter, expected, unready: BTreeSet::new() };
        // A project then moves to a host that has had its turn, and so only once.
        let mut active = BTreeSet::new();
        for Member { name, .. } in &chosen {
            active.extend(turns.settings(name).await?.unmoved_project().map(|_| name.clone()));
        }
        chosen.sort_by_key(|member| active.contains(&member.name));

        let mut plans = Vec::new();
        for member in &chosen {
            plans.push(turns.plan(member, before.members.len()).await?);
        }
        let flags = Provisioning { yes: self.yes, dry_run: self.dry_run, packages: None };
        if let Some(code) = dialog.propose(&plans, &flags)? {
            return Ok(code);
        }
        turns.logins.remember()?;

        let mut interrupts = signal(SignalKind::interrupt())?;
        for (done, member) in chosen.iter().enumerate() {
            let result = tokio::select! {
                biased;
                _ = interrupts.recv() => Err(anyhow!("Interrupted.")),
                result = Box::pin(turns.reboot(member)) => result,
            };
            if let Err(error) = result {
                let rest: Vec<_> =
                    chosen[done..].iter().map(|member| member.name.as_str()).collect();
                return console.fail(format_args!(
                    "{error:#}\nThe reboot has stopped at {0}, which may be drained. \"portolan cluster reboot {1}\" \
                     continues, and \"portolan node activate {0}\" gives up.",
                    member.name,
                    rest.join(" ")
                ));
            }
        }
        console.print("The hosts have rebooted.").map(|()| DONE)
    }
}

impl Turns<'_, '_, '_> {
    async fn plan(&mut self, member: &Member, host_count: usize) -> Result<Plan> {
        let name = &member.name;
        let reached = self.logins.reach(member, self.waiter.dialog).await;
        reached.with_context(|| format!("Name the login of {name} with --login USER@HOST"))?;

        let host = self.logins.of(member)?;
        let mut plan = Plan::new(&host.login, &host.facts);
        if host.destination.is_none() {
            plan.refuse(
                "this command runs on it. Run it on another machine, or name only the other hosts",
            );
        }
        if !host.facts.has("systemd") {
            plan.refuse("it does not run systemd");
        }
        plan.actions.push("drain it, reboot it, and wait for it".to_owned());

        let settings = self.settings(name).await?;
        if member.is_server() || settings.drained.is_some() {
            let forecast = forecast(self.logins.server(), name).await?;
            // With a third host, the drain gives the project another standby host.
            if let Some(project) = settings.fenced_project()
                && host_count <= 2
                && loses_quorum(&forecast)
            {
                plan.refuse(shown(&format!(
                    "{project} has max_loss, and would stop while it reaches neither a quorum nor its standby host. \
                     Add a third host, or deploy it without max_loss for the reboot"
                )));
            }
            plan.warnings.extend(forecast.hosts.values().flatten().filter_map(pause));
            self.unready = forecast.unready;
        }
        Ok(plan)
    }

    async fn settings(&mut self, name: &str) -> Result<Settings> {
        ask(self.logins.server(), &["node", "inspect", name]).await
    }

    async fn reboot(&mut self, member: &Member) -> Result<()> {
        let (name, dialog) = (&member.name, self.waiter.dialog);
        self.logins.of(member)?.reconnect(dialog).await?;
        self.waiter.until_ready(self.logins.server(), &self.expected).await?;

        self.await_recent_standbys(name).await?;

        // A host that an administrator has drained stays so.
        let settings = self.settings(name).await?;
        let activates =
            settings.drained == Some(false) || settings.labels.contains_key(HOST_REBOOT);
        if activates {
            command(self.logins.server(), &["node", "label", name, &format!("{HOST_REBOOT}=yes")])
                .await?;
        }
        if settings.drained.is_some() {
            self.drain(name).await?;
            self.leave_dns(name).await?;
        }

        // The drain may have taken long.
        self.waiter.until_ready(self.logins.server(), &Expectation::default()).await?;
        dialog.print(format_args!("{name}: reboot"))?;
        restart_machine(self.logins.of(member)?, self.waiter).await?;
        self.waiter.until(self.logins.of(member)?, has_started).await?;
        self.logins.server().reconnect(dialog).await?;
        self.waiter
            .until(self.logins.server(), async |server| is_back(server, member).await)
            .await?;

        if activates {
            // A server that has just started may not take commands yet.
            let activate =
                async |server: &mut Host| command(server, &["node", "activate", name]).await;
            self.waiter.until(self.logins.server(), activate).await?;
        }
        if settings.drained.is_some() {
            self.await_containers(name).await?;
        }
        self.await_recent_standbys(name).await?;
        self.waiter.until_ready(self.logins.server(), &self.expected).await?;
        dialog.print(format_args!("{name}: is back"))
    }

    async fn drain(&mut self, name: &str) -> Result<()> {
        let dialog = self.waiter.dialog;
        dialog.print(format_args!("{name}: drain"))?;

        // The command also fails for containers that stay with their data, which the plan has announced.
        let text = self.logins.server().shell.run(&["portolan", "node", "drain", name]).await?.text;
        public_lines(&text).try_for_each(|line| dialog.print(format_args!("  {line}")))?;
        ensure!(self.settings(name).await?.drained == Some(true), "{name} can't be drained");

        let has_handed_over = async |server: &mut Host| {
            let effects = forecast(server, name).await?.hosts.into_values();
            match effects.flatten().find(|effect| effect.target == Target::Primary) {
                Some(effect) => bail!("{name} still has the primary of {}", effect.name),
                None => Ok(()),
            }
        };
        self.waiter.until(self.logins.server(), has_handed_over).await?;
        self.waiter
            .until(self.logins.server(), async |server| is_spared(server, name).await)
            .await?;
        self.await_containers(name).await
    }

    async fn await_recent_standbys(&mut self, name: &str) -> Result<()> {
        self.waiter.until(self.logins.server(), async |server| are_recent(server, name).await).await
    }

    async fn leave_dns(&mut self, name: &str) -> Result<()> {
        let has_left = async |server: &mut Host| {
            let view: IngressView = ask(server, &["ingress", "ls", "-json"]).await?;
            let mut names = view.names.iter().filter(|(_, view)| can_leave(view, name));
            let ttl = names.clone().map(|(_, view)| view.ttl).max();
            match names.find(|(_, view)| view.published.contains(name)) {
                Some((site, _)) => {
                    bail!("DNS still leads {site} to {name}; see \"portolan ingress dns ls\"")
                }
                None => Ok(ttl),
            }
        };
        let Some(ttl) = self.waiter.until(self.logins.server(), has_left).await? else {
            return Ok(());
        };

        let time = Duration::from_secs(ttl.into()) + SPREAD_TIME;
        let seconds = time.as_secs();
        self.waiter
            .dialog
            .print(format_args!("{name}: is out of DNS; wait {seconds} s for the resolvers"))?;
        sleep(time).await;
        Ok(())
    }

    /// Waits until all containers work, such as a replica that has to catch up before the next host takes its turn.
    async fn await_containers(&mut self, name: &str) -> Result<()> {
        let known = &self.unready;
        let all_work = async |server: &mut Host| match forecast(server, name)
            .await?
            .unready
            .difference(known)
            .next()
        {
            Some(container) => bail!("{} doesn't work yet", shown(container)),
            None => Ok(()),
        };
        self.waiter.until(self.logins.server(), all_work).await
    }
}

async fn are_recent(server: &mut Host, name: &str) -> Result<()> {
    let settings: Settings = ask(server, &["node", "inspect", name]).await?;
    match settings.late_standby() {
        Some(project) => bail!("the standby of {} has not caught up", shown(project)),
        None => Ok(()),
    }
}

/// Fails while a project with a standby still needs a drained host.
async fn is_spared(server: &mut Host, name: &str) -> Result<()> {
    let settings: Settings = ask(server, &["node", "inspect", name]).await?;
    if let Some(project) = settings.unmoved_project() {
        bail!("{name} is still the active host of {}", shown(project));
    }
    if let Some(project) = settings.fenced_project()
        && loses_quorum(&forecast(server, name).await?)
    {
        bail!(
            "{} needs another standby host, because {name} takes the quorum along",
            shown(project)
        );
    }
    Ok(())
}

fn loses_quorum(forecast: &Forecast) -> bool {
    forecast.hosts.values().flatten().any(|effect| effect.target == Target::Quorum)
}

async fn forecast(server: &mut Host, name: &str) -> Result<Forecast> {
    ask(server, &["status", "-json", "-what-if", name]).await
}

/// Whether the leader takes a drained host out of the records of a name.
fn can_leave(view: &NameView, host: &str) -> bool {
    view.is_kept && view.hosts.contains_key(host) && view.hosts.len() > 1
}

/// What the reboot does of that which a loss would do. A drain prevents the rest.
fn pause(effect: &Effect) -> Option<String> {
    let name = &effect.name;
    let text = match (effect.target, effect.harm) {
        (Target::Quorum, _) => {
            "with fewer than three servers, changes wait during its reboot".to_owned()
        }
        (Target::Site, Harm::Stops) => {
            format!("visitors of {name} whom DNS leads to it fail during its reboot")
        }
        (Target::Service, Harm::Stops) => {
            format!("{name} pauses until it is back, unless the drain can move it")
        }
        (Target::Service, Harm::Pauses) if effect.remedy.is_none() => {
            format!("{name} pauses while it moves")
        }
        (Target::Primary, _) => format!("{name} pauses while it hands its primary over"),
        (Target::PrimaryWithoutHandover, _) => {
            format!("{name} has no handover, and pauses until it has a new primary")
        }
        (Target::Ports, _) => {
            format!("the published ports of {name} are closed there during its reboot")
        }
        (Target::Site | Target::Service | Target::Data, _) => return None,
    };
    Some(shown(&text))
}

/// Reboots a host, and logs in to it again.
async fn restart_machine(host: &mut Host, waiter: Waiter<'_, '_, '_>) -> Result<()> {
    let destination = host.destination.clone().context("it is this machine")?;
    let earlier = host.shell.define("boot_id").await?;
    host.quiet_step("reboot", &["reboot_soon"], waiter.dialog).await?;

    let until = Instant::now() + waiter.timeout;
    while Instant::now() < until {
        sleep(LOGIN_PAUSE).await;
        let login = async {
            let mut shell = Shell::open_quietly(&destination).await?;
            anyhow::Ok((shell.define("boot_id").await?, shell))
        };
        if let Ok(Ok((boot, shell))) = timeout(LOGIN_MAX, login).await
            && boot != earlier
        {
            host.shell = shell;
            return host.become_root(waiter.dialog).await;
        }
    }
    bail!("{} is not back: ssh to {destination} reaches no host that has rebooted", host.name())
}

/// Asks the host itself. After a quick boot, the others have not missed it, and still have its reports from before.
async fn has_started(host: &mut Host) -> Result<()> {
    let name = host.name().to_owned();
    let agent = host.shell.run(&["agent_has_started"]).await?.success();
    ensure!(
        agent.is_ok(),
        "the agent of {name} has not started. See \"journalctl -u portolan\" there"
    );

    let docker = host.shell.run(&["docker_is_starting"]).await?.success();
    ensure!(docker.is_err(), "Docker on {name} is still starting");
    Ok(())
}

async fn is_back(server: &mut Host, member: &Member) -> Result<()> {
    let is_alive =
        members(server).await?.iter().any(|own| own.id == member.id && own.status == "alive");
    ensure!(
        is_alive,
        "the agent of {} has not come back. See \"journalctl -u portolan\" there",
        member.name
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_standby_holds_a_reboot_up_only_while_another_host_can_have_it() {
        // The results say whether the project is late, unmoved, and fenced.
        for (role, has_max_loss, has_receiver, is_recent, expected) in [
            (Role::Active, false, true, true, [false, true, false]),
            (Role::Active, true, true, false, [true, true, true]),
            (Role::Active, true, false, false, [false, false, false]),
            (Role::Standby, true, true, true, [false, false, true]),
            (Role::Candidate, false, true, false, [true, false, false]),
        ] {
            let duty = Duty { role, has_max_loss, has_receiver, is_recent };
            let printed = serde_json::json!({ "Standbys": { "p": duty } });
            let own: Settings = serde_json::from_value(printed).unwrap();
            let found = [own.late_standby(), own.unmoved_project(), own.fenced_project()];
            assert_eq!(found.map(|project| project.is_some()), expected, "{duty:?}");
        }
    }

    #[test]
    fn only_what_a_drain_cannot_prevent_is_announced() {
        for (target, harm, has_remedy, is_announced) in [
            (Target::Service, Harm::Stops, true, true),
            (Target::Service, Harm::Pauses, true, false),
            (Target::Service, Harm::Pauses, false, true),
            (Target::Service, Harm::Weakens, false, false),
            (Target::Site, Harm::Pauses, false, false),
            (Target::Site, Harm::Stops, true, true),
            (Target::Primary, Harm::Pauses, false, true),
            (Target::Data, Harm::Loses, true, false),
        ] {
            let effect =
                Effect { target, harm, remedy: has_remedy.then(String::new), ..Effect::default() };
            assert_eq!(pause(&effect).is_some(), is_announced, "{effect:?}");
        }
    }
}
