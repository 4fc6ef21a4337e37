//! `ingress dns take` and `ingress dns prune`: the address records that the leader changes only when it is told to.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use cli_base::api::Api;
use cli_base::columns::{row, shown, table};
use cli_base::console::{Console, DONE, FAILED};
use cli_base::target::Servers;
use fleet_types::IngressProblem;
use fleet_types::ingress::{
    Conflict, IngressChange, IngressView, RecordChange, RecordState, RecordView,
};
use tokio::time::{Instant, sleep};

use crate::ingress::{PATH, send_recent};
use crate::ingress_dns::dns_name;
use crate::volume::confirm;

/// How long a command waits for the leader, and the pause between its reads.
const CHANGE_MAX: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(500);

/// Leads the visitors of a host name to this cluster.
///
/// Portolan leaves a name alone that another cluster keeps, that has other address records, or that a wildcard record leads
/// elsewhere. This command says who gets the visitors now, and asks for confirmation. The leader then adds the addresses at
/// which the site works, and deletes all other address records of the name. A cluster that kept the name stops changing it.
#[derive(Debug, clap::Args)]
pub(super) struct Take {
    #[command(flatten)]
    target: Servers,
    /// Don't ask for confirmation.
    #[arg(short, long)]
    yes: bool,
    /// The host name of a route.
    #[arg(value_name = "NAME")]
    args: Vec<String>,
}

/// Deletes the DNS records of removed routes.
///
/// It deletes only records that Portolan has made. If Portolan no longer keeps the addresses of their zone, it only forgets
/// them.
#[derive(Debug, clap::Args)]
pub(super) struct Prune {
    #[command(flatten)]
    target: Servers,
    /// Don't ask for confirmation.
    #[arg(short, long)]
    yes: bool,
    /// The host names; by default all without a route.
    #[arg(value_name = "NAME")]
    args: Vec<String>,
}

impl Take {
    pub(super) async fn run(&self, console: &mut Console<'_>) -> Result<u8> {
        let [name] = self.args.as_slice() else {
            return console.wrong_number_of_arguments(1, self.args.len());
        };
        let name = dns_name(name);
        let api = self.target.open()?;
        read(&api).await?;

        // Another cluster may have taken the name since the leader has last looked.
        send(&api, RecordChange::Check(name.clone())).await?;
        let view =
            wait_until(&api, |view| view.names.get(&name).is_none_or(|needs| !needs.is_unchecked))
                .await?;
        let present = view.names.get(&name).with_context(|| {
            format!("No route has the host name {name:?}. Deploy it first; \"portolan ingress ls\" lists the routes")
        })?;

        let beside =
            (!present.foreign.is_empty()).then(|| Conflict::Records(present.foreign.clone()));
        if let Some(from) = present.conflict.clone().or(beside) {
            if !self.yes {
                confirm(
                    &shown(&format!("{name}: {from}. Lead all its visitors to this cluster?")),
                    console,
                )?;
            }
            send(&api, RecordChange::Take { name: name.clone(), from }).await?;
        } else if present.problem.is_some() {
            bail!("Nothing has changed. {}", shown(&present.advice(&name)));
        } else if !present.is_kept {
            let why = present.alias.as_ref().map_or_else(
                || "add its zone with \"portolan ingress dns add --addresses\"".to_owned(),
                |target| format!("replace its CNAME to {} with address records at your DNS provider, and run this command again", shown(target)),
            );
            bail!("Portolan keeps no address records for {name}; {why}");
        }

        let view = wait_until(&api, |view| is_published(view, &name)).await?;
        if is_published(&view, &name) {
            return console.print(shown(&view.names[&name].advice(&name))).map(|()| DONE);
        }
        console.fail(format_args!(
            "DNS doesn't lead {name} to this cluster yet. The leader changes it once the site works at an entry host; \
             \"portolan ingress dns ls\" says what is wrong"
        ))
    }
}

fn is_published(view: &IngressView, name: &str) -> bool {
    view.names.get(name).is_some_and(|needs| {
        needs.problem.is_none()
            && !needs.is_unchecked
            && needs.foreign.is_empty()
            && !needs.published.is_empty()
    })
}

impl Prune {
    pub(super) async fn run(&self, console: &mut Console<'_>) -> Result<u8> {
        let api = self.target.open()?;
        let mut records = read(&api).await?.records.unwrap_or_default();
        let mut names: BTreeSet<_> = self.args.iter().map(|name| dns_name(name)).collect();
        if names.is_empty() {
            let unused = records.iter().filter(|record| record.state == RecordState::NoRoute);
            names = unused.map(|record| record.name.clone()).collect();
            if names.is_empty() {
                return console.print("There is no DNS record without a route.").map(|()| DONE);
            }
        }
        records.retain(|record| names.contains(&record.name));

        // After a restore, the records are those of the source, which may have a route for the name by now.
        let deleted = records.iter().filter(|record| record.state == RecordState::NoRoute);
        let listed: Vec<_> =
            deleted.map(|record| format!("{} ({})", record.name, record.address)).collect();
        if !self.yes && !listed.is_empty() {
            confirm(&shown(&format!("Delete the DNS records of {}?", listed.join(", "))), console)?;
        }

        send(&api, RecordChange::Prune(names)).await?;
        let view =
            wait_until(&api, |view| records.iter().all(|record| !has_record(view, record))).await?;
        for record in &records {
            let RecordView { name, address, state, .. } = record;
            console.print(shown(&if has_record(&view, record) {
                format!("{name} still leads to {address}; \"portolan ingress dns ls\" says why")
            } else if *state == RecordState::Unmanaged {
                format!("Forgot the record {address} of {name}, and changed nothing in DNS")
            } else {
                format!("Deleted the record {address} of {name}")
            }))?;
        }
        Ok(if records.iter().any(|record| has_record(&view, record)) { FAILED } else { DONE })
    }
}

fn has_record(view: &IngressView, record: &RecordView) -> bool {
    view.records.as_ref().is_some_and(|records| records.contains(record))
}

/// The table of `ingress dns ls`.
pub(super) fn table_of(records: &[RecordView]) -> String {
    let mut rows = vec![row(["RECORD", "ADDRESS", "HOST", "STATE"])];
    for RecordView { name, address, host, state } in records {
        let state = match state {
            RecordState::InUse => "in use",
            RecordState::NoRoute => "no route; \"portolan ingress dns prune\" deletes it",
            RecordState::Unmanaged => "no longer managed",
        };
        let host = if host.is_empty() { "-" } else { host };
        rows.push([name, &address.to_string(), host, state].map(shown).to_vec());
    }
    table(&rows)
}

/// Fails for a server of an earlier release, which would ignore the commands.
async fn read(api: &Api) -> Result<IngressView> {
    let view: IngressView = api.get_json(PATH, &[]).await?;
    ensure!(view.records.is_some(), IngressProblem::ServersOutdated);
    Ok(view)
}

async fn send(api: &Api, change: RecordChange) -> Result<()> {
    let view =
        send_recent(api, &IngressChange { records: Some(change), ..IngressChange::default() })
            .await?;
    ensure!(view.records.is_some(), IngressProblem::ServersOutdated);
    Ok(())
}

/// Returns the last view, also if the time has run out.
async fn wait_until(api: &Api, is_done: impl Fn(&IngressView) -> bool) -> Result<IngressView> {
    let until = Instant::now() + CHANGE_MAX;
    loop {
        let view = read(api).await?;
        if is_done(&view) || Instant::now() > until {
            return Ok(view);
        }
        sleep(PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use crate::table::COMMANDS;

    #[test]
    fn a_server_that_would_ignore_the_commands_is_an_error() {
        for words in [&["ingress", "dns", "take", "a.b"][..], &["ingress", "dns", "prune"]] {
            let (code, _, error, _) =
                COMMANDS.run_with(words, &[(200, r#"{"knows_zones": true}"#)]);
            assert!(code == 1 && error.contains("finish the upgrade"), "{error}");
        }
    }
}
