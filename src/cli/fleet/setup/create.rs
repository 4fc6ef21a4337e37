//! `cluster create USER@HOST`: makes a machine the first server of a cluster, and a context for it.

use std::net::IpAddr;

use anyhow::{Context as _, Result};
use cli_base::console::{Console, DONE};
use cli_base::remote::{Destination, name_new_context, remember_login, use_new_context};

use super::address::public_address;
use super::cluster::{members, share_login, update_context};
use super::commands::{Provisioning, flag};
use super::dialog::Dialog;
use super::host::Host;
use super::packages::Packages;
use super::plan::Plan;

/// Installs Docker and Portolan on a host over ssh, starts a new cluster there, and makes commands use it.
#[derive(Debug, clap::Args)]
pub struct RemoteCreate {
    #[command(flatten)]
    #[expect(missing_docs, reason = "a comment here would become part of the help")]
    pub provisioning: Provisioning,
    /// Name of the new context; by default that of the datacenter if you give one, or else of the host.
    #[arg(long, value_name = "name")]
    pub context: Option<String>,
    /// Address of the host on which it listens for other hosts; by default it is found out.
    #[arg(long, value_name = "address")]
    pub bind: Option<IpAddr>,
    /// Address at which other hosts reach it; by default the one that ssh uses, if that is public.
    #[arg(long, value_name = "address")]
    pub advertise: Option<IpAddr>,
    /// Name of the datacenter; by default dc1. Clusters that you will link need different names.
    #[arg(long, value_name = "name")]
    pub datacenter: Option<String>,
    /// Encrypt the traffic of containers between hosts, which is the default. A kernel without WireGuard needs `--traffic=false`.
    #[arg(long, value_name = "bool", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub traffic: Option<bool>,
    /// The host, as USER@HOST, USER@HOST:PORT or a name from the configuration of ssh.
    #[arg(value_name = "USER@HOST")]
    pub args: Vec<String>,
}

impl RemoteCreate {
    /// Runs the command, and returns its exit code.
    pub async fn run(mut self, console: &mut Console<'_>) -> Result<u8> {
        let [login] = self.args.as_slice() else {
            return console.fail(
                "Name one host: portolan cluster create USER@HOST. \"portolan node add\" adds the others.",
            );
        };
        let destination = Destination::of_argument(login)?;
        let dialog = Dialog::new(console);
        let mut host = Host::log_in(Some(destination.clone())).await?;
        let public = public_address(&mut host).await;
        host.examine(&dialog).await?;
        let is_new = !host.facts.has("cluster") || host.facts.has("unfinished-create");
        if is_new && self.bind.is_none() {
            self.advertise = self.advertise.or(public);
        }
        let proposal = self.datacenter.as_deref().unwrap_or(host.name());
        let context = name_new_context(self.context.as_deref(), proposal, &destination, is_new)?;
        let plan = if is_new { self.plan_new(&host) } else { self.plan_again(&host) };
        let mut packages = Packages::new(self.provisioning.packages.as_deref());
        let mut plan = plan.with_package(&mut packages, &dialog).await;
        plan.actions.extend(host.user.iter().map(|user| {
            format!("add {user} to the group portolan, whose members administer the cluster")
        }));
        plan.actions
            .push(format!("make the commands of this machine use it, as the context {context}"));
        if let Some(code) = dialog.propose(std::slice::from_ref(&plan), &self.provisioning)? {
            return Ok(code);
        }

        if is_new {
            host.install(&plan, &dialog).await?;
            let flags = self.flags();
            let words: Vec<_> =
                ["create"].into_iter().chain(flags.iter().map(String::as_str)).collect();
            host.shown_step("create the cluster", &words, &dialog).await?;
        } else {
            host.quiet_step("start the agent", &["start_agent"], &dialog).await?;
        }
        let members = members(&mut host).await?;
        let own = members.iter().find(|member| member.name == host.name() && member.is_server());
        let own = own.context("This host is no server of its cluster. Name one of the servers")?;
        host.make_administrator(&dialog).await?;
        remember_login(&own.id, &destination)?;
        if is_new {
            share_login(&mut host, &own.name, &destination).await;
        }
        use_new_context(&context, &destination, console)?;
        update_context(&mut host, Some(&context)).await?;
        console.print("Add more hosts with \"portolan node add USER@HOST\".").map(|()| DONE)
    }

    fn flags(&self) -> Vec<String> {
        let flags = [
            flag("bind", self.bind),
            flag("advertise", self.advertise),
            flag("datacenter", self.datacenter.as_ref()),
            flag("traffic", self.traffic),
        ];
        flags.into_iter().flatten().collect()
    }

    fn plan_new(&self, host: &Host) -> Plan {
        let facts = &host.facts;
        let mut plan = Plan::new(&host.login, facts);
        plan.install(facts);
        if self.traffic != Some(false) && facts.all("lacks_module").any(|name| name == "wireguard")
        {
            plan.refuse(
                "without WireGuard, the traffic between hosts can't be encrypted. Use another kernel, or pass --traffic=false",
            );
        }
        if facts.has("cluster") {
            plan.actions.push("move the files of the unfinished cluster aside".to_owned());
            plan.risk = Some("If you have used that cluster, answer no, and start its agent.");
        }
        let flags = self.flags().join(" ");
        let with = if flags.is_empty() { "" } else { " with " };
        plan.actions.push(format!("create a cluster{with}{flags}"));
        for port in [80, 443].into_iter().filter(|port| facts.listens("tcp", *port)) {
            plan.warnings.push(format!("port {port}/tcp is in use, and x-ingress would need it"));
        }
        plan
    }

    fn plan_again(&self, host: &Host) -> Plan {
        let mut plan = Plan::new(&host.login, &host.facts);
        plan.actions.push("keep the cluster that it has already".to_owned());
        plan.keep(&host.facts, "datacenter", self.datacenter.as_ref());
        plan.keep(&host.facts, "bind_addr", self.bind);
        plan.keep(&host.facts, "advertise_addr", self.advertise);
        plan.warnings.extend(self.traffic.map(|wanted| {
            format!("its encryption stays as it is. \"portolan secure --traffic={wanted}\" sets it")
        }));
        plan
    }
}
