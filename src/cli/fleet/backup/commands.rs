//! The table of the commands of `backup`, and all but `restore`.

use anyhow::Result;
use base::go_format::format_duration;
use base::time::wall_seconds;
use cli_base::api::Api;
use cli_base::columns::{row, shown, table};
use cli_base::console::{Console, DONE, FAILED};
use cli_base::target::Target;
use fleet_types::backups::{BackupCommand, Saved, ServiceBackup, age, size};
use fleet_types::date;

use super::client::{ask, named};
use super::location::read_target;
use super::restore::Restore;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Backup {
    /// Reads all backups back, and then deletes the data that none needs.
    Check(Plain),
    /// Lists the services with their last backups, or all backups of a project or service.
    Ls(Named),
    /// Backs up a project or a service, or else everything, and waits.
    Now(Named),
    Restore(Restore),
    /// Sets or shows the place of backups.
    #[command(subcommand)]
    Target(TargetCommand),
}

#[derive(Debug, clap::Subcommand)]
pub(crate) enum TargetCommand {
    /// Sends backups to a bucket of S3, or to a folder that all hosts have mounted. Prints their password, once.
    ///
    /// A bucket is `s3:https://SERVER/BUCKET`, with its credentials in `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`. To change
    /// these, set the same address again.
    Set {
        #[command(flatten)]
        target: Target,
        /// The bucket or the folder.
        #[arg(value_name = "URL")]
        args: Vec<String>,
    },
    /// Prints the address of the target.
    Show(Plain),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Plain {
    #[command(flatten)]
    target: Target,
    #[arg(hide = true)]
    args: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Named {
    #[command(flatten)]
    target: Target,
    /// A project, a service, or PROJECT/SERVICE.
    #[arg(value_name = "NAME")]
    args: Vec<String>,
}

impl Backup {
    pub(crate) async fn run(&self, console: &mut Console<'_>) -> Result<u8> {
        let (target, args, expected) = match self {
            Self::Restore(restore) => return Box::pin(restore.run(console)).await,
            Self::Check(Plain { target, args })
            | Self::Target(TargetCommand::Show(Plain { target, args })) => (target, args, 0),
            Self::Ls(Named { target, args })
            | Self::Now(Named { target, args })
            | Self::Target(TargetCommand::Set { target, args }) => (target, args, 1),
        };
        let api = &target.open()?;
        match (self, args.as_slice()) {
            (Self::Check(_), []) => run_jobs(api, &BackupCommand::Check, console).await,
            (Self::Now(_), []) => run_jobs(api, &BackupCommand::Now(None), console).await,
            (Self::Now(_), [name]) => {
                let mut code = DONE;
                for service in named(api, name).await? {
                    code =
                        code.max(run_jobs(api, &BackupCommand::Now(Some(service)), console).await?);
                }
                Ok(code)
            }
            (Self::Ls(_), []) => list_services(api, console).await,
            (Self::Ls(_), [name]) => list_backups(api, name, console).await,
            (Self::Target(TargetCommand::Set { .. }), [url]) => set_target(api, url, console).await,
            (Self::Target(TargetCommand::Show(_)), []) => {
                let url: Option<String> = ask(api, &BackupCommand::ShowTarget).await?;
                console
                    .print(shown(
                        url.as_deref()
                            .unwrap_or("There is no target, so backups go to other hosts."),
                    ))
                    .map(|()| DONE)
            }
            _ => console.wrong_number_of_arguments(expected, args.len()),
        }
    }
}

async fn set_target(api: &Api, url: &str, console: &mut Console<'_>) -> Result<u8> {
    let target = read_target(url)?;
    let password: Option<String> = ask(api, &BackupCommand::SetTarget(target.clone())).await?;
    console.print(format_args!("Backups go to {}.", target.url))?;
    let Some(password) = password else {
        return console.print("They keep their password.").map(|()| DONE);
    };
    console.print(format_args!("Password: {password}"))?;
    console.print("It is shown only now. Keep it outside the cluster: after the loss of all servers, nothing else opens the backups.")?;
    Ok(DONE)
}

async fn run_jobs(api: &Api, command: &BackupCommand, console: &mut Console<'_>) -> Result<u8> {
    let outcomes: Vec<(String, Option<String>)> = ask(api, command).await?;
    if outcomes.is_empty() {
        return console
            .fail("There are no such backups. A service gets them with the key x-backup");
    }
    let mut code = DONE;
    for (job, failure) in outcomes {
        match failure {
            Some(why) => code = console.fail(shown(&format!("Error: {job} has failed: {why}")))?,
            None => console.print(shown(&format!("Finished {job}.")))?,
        }
    }
    Ok(code)
}

fn place(saved: &Saved) -> String {
    shown(saved.place.keeper.as_ref().map_or("target", |keeper| &keeper.name))
}

async fn list_services(api: &Api, console: &mut Console<'_>) -> Result<u8> {
    let all: Vec<ServiceBackup> = ask(api, &BackupCommand::Services).await?;
    let mut rows = vec![row(["SERVICE", "EVERY", "LAST", "SIZE", "NEW", "PAUSE", "PLACE"])];
    for ServiceBackup { name, every, last, .. } in &all {
        let every = every
            .map_or("never".to_owned(), |seconds| format_duration(seconds.saturating_mul(1000)));
        let facts = last.as_ref().map(|last| {
            let ago = format!("{} ago", age(wall_seconds(), last.time));
            [
                ago,
                size(last.bytes()),
                size(last.added),
                format!("{} ms", last.paused_millis),
                place(last),
            ]
        });
        rows.push(
            [shown(name), every]
                .into_iter()
                .chain(facts.unwrap_or_else(|| ["-"; 5].map(str::to_owned)))
                .collect(),
        );
    }
    console.print(table(&rows))?;
    for (name, why) in all.iter().filter_map(|own| Some((&own.name, own.failure.as_ref()?))) {
        console.print_error(shown(&format!("The last attempt for {name} has failed: {why}")))?;
    }
    Ok(DONE)
}

async fn list_backups(api: &Api, name: &str, console: &mut Console<'_>) -> Result<u8> {
    let (mut rows, mut code) =
        (vec![row(["ID", "SERVICE", "TIME", "SIZE", "HOST", "PLACE"])], DONE);
    for service in named(api, name).await? {
        let (all, errors): (Vec<Saved>, Vec<String>) =
            ask(api, &BackupCommand::List(service.clone())).await?;
        for saved in all {
            let (id, host) = (shown(&format!("{:.8}", saved.id)), shown(&saved.place.owner.name));
            rows.push(vec![
                id,
                shown(&service),
                date(saved.time),
                size(saved.bytes()),
                host,
                place(&saved),
            ]);
        }
        for error in errors {
            code = FAILED;
            console.print_error(shown(&format!("Error: {error}")))?;
        }
    }
    console.print(table(&rows)).map(|()| code)
}
