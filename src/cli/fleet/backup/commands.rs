//! The table of the commands of `backup`, and all but `ls` and `restore`.

use anyhow::Result;
use cli_base::api::Api;
use cli_base::columns::shown;
use cli_base::console::{Console, DONE};
use cli_base::listing::Listing;
use cli_base::target::Target;
use fleet_types::backups::{BackupCommand, ServiceBackup, circumstances};

use super::client::{ask, is_project, named, only};
use super::list::{list_backups, list_services, print_doubts};
use super::location::read_target;
use super::restore::Restore;
use crate::volume::confirm;

/// Jobs in words, each with its failure.
type Outcomes = Vec<(String, Option<String>)>;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Backup {
    /// Verifies all backups, and deletes unused data.
    Check(Plain),
    /// Lists backups.
    ///
    /// Without NAME, it lists each service with its last backup. With NAME, it lists all backups of that project or service.
    Ls {
        #[command(flatten)]
        named: Named,
        #[command(flatten)]
        listing: Listing,
    },
    /// Starts a backup and waits for it.
    ///
    /// NAME is a project or a service. Without NAME, everything is backed up.
    Now {
        #[command(flatten)]
        named: Named,
        /// Say that the warnings about the last backup are harmless, so that the new one counts in full.
        #[arg(long)]
        accept: bool,
    },
    /// Repairs a damaged backup repository.
    ///
    /// If the damage that "backup check" has found can't be repaired, it starts a new repository. It deletes no backup.
    Repair(Plain),
    Restore(Restore),
    /// Deletes one backup.
    Rm {
        #[command(flatten)]
        target: Target,
        /// Do not ask.
        #[arg(long)]
        yes: bool,
        /// The service, and an id from "backup ls SERVICE".
        #[arg(value_name = "SERVICE ID")]
        args: Vec<String>,
    },
    /// Sets or shows where backups are stored.
    #[command(subcommand)]
    Target(TargetCommand),
    /// Tests a backup by starting its service.
    ///
    /// The service starts without a network on its last backup. The command waits for the health check, and then removes the
    /// test container.
    Test {
        #[command(flatten)]
        named: Named,
        /// Wait until this line for the shell succeeds in the container, in place of the health check.
        #[arg(long, value_name = "line")]
        command: Option<String>,
    },
}

#[derive(Debug, clap::Subcommand)]
pub(crate) enum TargetCommand {
    /// Sets where backups are stored.
    ///
    /// The target is an S3 bucket, or a directory that all hosts have mounted. The password of the backups is printed only
    /// once.
    ///
    /// A bucket is `s3:https://SERVER/BUCKET`, with its credentials in `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`. To change
    /// these, set the same address again.
    ///
    /// Without a target, a host's backups are in backups/kept/ID in the data directory of another host.
    Set {
        #[command(flatten)]
        target: Target,
        /// The bucket or the folder.
        #[arg(value_name = "URL")]
        args: Vec<String>,
    },
    /// Shows where backups are stored.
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
            Self::Rm { target, args, .. } => (target, args, 2),
            Self::Check(Plain { target, args })
            | Self::Repair(Plain { target, args })
            | Self::Target(TargetCommand::Show(Plain { target, args })) => (target, args, 0),
            Self::Ls { named: Named { target, args }, .. }
            | Self::Now { named: Named { target, args }, .. }
            | Self::Test { named: Named { target, args }, .. }
            | Self::Target(TargetCommand::Set { target, args }) => (target, args, 1),
        };
        let api = &target.open()?;
        match (self, args.as_slice()) {
            (Self::Check(_), []) => run_jobs(api, &BackupCommand::Check, console).await,
            (Self::Now { accept: false, .. }, []) => save(api, None, false, console).await,
            (Self::Now { accept, .. }, [name]) => save(api, Some(name), *accept, console).await,
            (Self::Repair(_), []) => repair(api, console).await,
            (Self::Rm { yes, .. }, [name, id]) if !id.is_empty() => {
                let name = only(&named(api, name).await?)?;
                if !yes {
                    confirm(&shown(&format!("Delete the backup {id} of {name}?")), console)?;
                }
                ask::<()>(api, &BackupCommand::Remove(name, id.clone())).await?;
                console.print(format_args!("Deleted {id}.")).map(|()| DONE)
            }
            (Self::Test { command, .. }, [name]) => {
                test(api, name, command.as_deref(), console).await
            }
            (Self::Ls { listing, .. }, []) => list_services(api, *listing, console).await,
            (Self::Ls { listing, .. }, [name]) => list_backups(api, name, *listing, console).await,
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
    let outcomes: Outcomes = ask(api, command).await?;
    if outcomes.is_empty() {
        return console
            .fail("There are no such backups. A service gets them with the key x-backup");
    }
    print_outcomes(outcomes, console)
}

fn print_outcomes(outcomes: Outcomes, console: &mut Console<'_>) -> Result<u8> {
    let mut code = DONE;
    for (job, failure) in outcomes {
        match failure {
            Some(why) => code = console.fail(shown(&format!("Error: {job} has failed: {why}")))?,
            None => console.print(shown(&format!("Finished {job}.")))?,
        }
    }
    Ok(code)
}

async fn save(
    api: &Api,
    name: Option<&String>,
    accepts: bool,
    console: &mut Console<'_>,
) -> Result<u8> {
    let services = if let Some(name) = name { named(api, name).await? } else { Vec::new() };
    if accepts {
        for service in &services {
            ask::<()>(api, &BackupCommand::Accept(service.clone())).await?;
        }
    }
    // One command saves a project at one moment.
    let is_one = name.is_none_or(|name| is_project(name, &services));
    let names =
        if is_one { vec![name.cloned()] } else { services.iter().cloned().map(Some).collect() };
    let mut code = DONE;
    for name in names {
        code = code.max(run_jobs(api, &BackupCommand::Now(name), console).await?);
    }
    let mut all: Vec<ServiceBackup> = ask(api, &BackupCommand::Services).await?;
    all.retain(|own| {
        own.every.is_some()
            && own.failure.is_none()
            && (name.is_none() || services.contains(&own.name))
    });
    for service in all {
        print_doubts(&service, console)?;
        for note in service.last.iter().flat_map(|last| circumstances(&service.name, last)) {
            console.print_error(shown(&note))?;
        }
    }
    Ok(code)
}

async fn repair(api: &Api, console: &mut Console<'_>) -> Result<u8> {
    let (notes, outcomes): (Vec<String>, Outcomes) = ask(api, &BackupCommand::Repair).await?;
    if notes.is_empty() {
        console.print("No damage is known. \"portolan backup check\" looks for it.")?;
    }
    notes.iter().try_for_each(|note| console.print(shown(note)))?;
    print_outcomes(outcomes, console)
}

async fn test(api: &Api, name: &str, line: Option<&str>, console: &mut Console<'_>) -> Result<u8> {
    let words: Vec<_> =
        line.into_iter().flat_map(|line| ["sh", "-c", line]).map(str::to_owned).collect();
    let mut code = DONE;
    for service in named(api, name).await? {
        match ask::<String>(api, &BackupCommand::Test(service.clone(), words.clone())).await {
            Ok(sentence) => console.print(shown(&sentence))?,
            Err(error) => {
                let error = cli_base::answer::plain_error(error);
                code = console.fail(shown(&format!(
                    "Error: the test of the backup of {service} has failed: {error:#}"
                )))?;
            }
        }
    }
    Ok(code)
}
