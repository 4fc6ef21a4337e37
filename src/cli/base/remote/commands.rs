//! `context`: adds, chooses, lists and removes the clusters that a user works on.

use std::io::IsTerminal as _;
use std::time::Duration;

use anyhow::Result;
use base::environment::context_environment;
use config::environment;
use serde_json::json;
use tokio::time::timeout;

use super::contexts::{Cluster, Contexts, DEFAULT, NAME_RULE, check_address, is_name};
use crate::columns::{row, table};
use crate::console::{Console, DONE};
use crate::listing::{Listing, print_json};
use crate::target::Target;

/// How long `add` waits for a server, and how long at a terminal, where ssh may ask for a password or about a host's key.
const LEARNING_MAX: Duration = Duration::from_secs(15);
const ASKING_MAX: Duration = Duration::from_mins(2);

/// Names the clusters that commands work on.
#[derive(Debug, clap::Subcommand)]
pub enum Context {
    /// Adds a context.
    ///
    /// For example: portolan context add prod ssh://admin@server.
    ///
    /// A context with ssh learns the other servers of its cluster, now and with each command. Commands use the next server when
    /// one is gone. If no server answers now, the context is added with a warning.
    ///
    /// You can also list the servers yourself: portolan context add prod ssh://admin@h1 ssh://admin@h2. A command tries them
    /// in this order, but servers that were recently down come last. It moves on, with a note on standard error, if a server
    /// fails, has no leader, or doesn't respond for 2 seconds. An ssh prompt counts as no response.
    ///
    /// If a server stops responding during a command, the command switches servers after about 10 seconds. Reads are
    /// repeated. A write that was already sent fails, because it may have been applied. An open stream, as of "compose exec"
    /// or "volume backup", stays with its server, so run the command again. Commands that change the agent itself, such as
    /// "leave", "maint" and "services register", always go to the first server.
    Add {
        #[arg(value_name = "NAME ADDRESS")]
        args: Vec<String>,
    },
    /// Lists the contexts.
    ///
    /// A star marks the one in use.
    Ls {
        #[command(flatten)]
        listing: Listing,
        #[arg(hide = true)]
        args: Vec<String>,
    },
    /// Removes a context.
    ///
    /// If it is in use, "default" takes its place.
    Rm {
        #[arg(value_name = "NAME")]
        args: Vec<String>,
    },
    /// Switches to a context.
    ///
    /// "default" is the agent of this machine.
    Use {
        #[arg(value_name = "NAME")]
        args: Vec<String>,
    },
}

impl Context {
    pub async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let mut contexts = Contexts::load()?;
        let (args, expected) = match &self {
            Self::Add { args } => (args, 2),
            Self::Ls { args, .. } => (args, 0),
            Self::Rm { args } | Self::Use { args } => (args, 1),
        };
        let done = match (&self, args.as_slice()) {
            (Self::Add { .. }, [name, addresses @ ..]) if !addresses.is_empty() => {
                if !is_name(name) {
                    return console.fail(NAME_RULE);
                }
                if contexts.address(name).is_ok() {
                    return console.fail(format_args!(
                        "The context {name} exists already. To name other servers, run \"portolan context rm {name}\" first."
                    ));
                }
                addresses.iter().map(String::as_str).try_for_each(check_address)?;
                contexts.set(name, addresses);
                format!("Added {name}. \"portolan context use {name}\" makes commands use it.")
            }
            (Self::Rm { .. }, [name]) => {
                if contexts.address(name)?.is_none() {
                    return console.fail("The context default can't be removed");
                }
                contexts.set(name, &[]);
                let was_current = contexts.current.take_if(|current| current == name).is_some();
                let now = if was_current { " Commands use the agent of this machine." } else { "" };
                format!("Removed {name}.{now}")
            }
            (Self::Use { .. }, [name]) => {
                contexts.current = contexts.address(name)?.map(|_| name.clone());
                warn_of_variables(console, context_environment().context.is_some())?;
                format!("Commands use {name}.")
            }
            (Self::Ls { listing, .. }, []) => return list(&contexts, *listing, console),
            _ => return console.wrong_number_of_arguments(expected, args.len()),
        };
        contexts.save()?;
        console.print(done)?;

        if let (Self::Add { .. }, Some(name)) = (&self, args.first()) {
            Box::pin(learn_new_context(name, console)).await?;
        }
        Ok(DONE)
    }
}

/// Asks for the other servers at once, because the first command may come when the given one is gone.
async fn learn_new_context(name: &str, console: &mut Console<'_>) -> Result<()> {
    if Cluster::named(name)?.learning_context().is_none() {
        return Ok(());
    }
    console.flush()?;

    // A failure only leads to the warning below, because the user may be offline.
    let target = Target::of_context(name);
    if let Ok(api) = target.open() {
        let limit = if std::io::stderr().is_terminal() { ASKING_MAX } else { LEARNING_MAX };
        drop(timeout(limit, api.learn_servers()).await);
    }
    if !Contexts::load()?.learned(name).has_servers() {
        return console.print_error(format_args!(
            "Warning: no server has named the other servers, so {name} can't fail over to them yet. To try again, run \
             \"portolan status --context {name}\"."
        ));
    }

    console
        .print(format_args!("Its servers are {}.", Cluster::named(name)?.addresses.join(", ")))?;
    for (address, why) in target.open()?.refusing_servers().await {
        console.print_error(format_args!(
            "Warning: commands can't fail over to {address}. Log in there once with ssh. The error is: {why}"
        ))?;
    }
    Ok(())
}

fn list(contexts: &Contexts, listing: Listing, console: &mut Console<'_>) -> Result<u8> {
    let chosen = contexts.chosen();
    let mut rows = vec![row(["Name", "Address"])];
    let mut objects = Vec::new();
    for name in [DEFAULT].into_iter().chain(contexts.addresses.keys().map(String::as_str)) {
        let learned = contexts.learned(name);
        let mut servers = learned.addresses(&contexts.servers(name)?);
        servers.retain(|address| !learned.has_departed(address));
        objects.push(json!({"Name": name, "Addresses": servers, "Current": name == chosen}));

        let servers = servers.join(" ");
        let address = if name == DEFAULT { "the agent of this machine" } else { servers.as_str() };
        let mark = if name == chosen { " *" } else { "" };
        rows.push(row([&format!("{name}{mark}"), address]));
    }
    if listing.is_json() {
        print_json(&objects, console)?;
    } else {
        console.print(table(&rows))?;
    }
    warn_of_variables(console, false).map(|()| DONE)
}

pub(super) fn warn_of_variables(console: &mut Console<'_>, has_context: bool) -> Result<()> {
    let variable = match (context_environment().host, environment().http_addr) {
        (Some(_), _) => "PORTOLAN_HOST",
        (_, Some(_)) => "PORTOLAN_HTTP_ADDR or CONSUL_HTTP_ADDR",
        _ if has_context => "PORTOLAN_CONTEXT",
        _ => return Ok(()),
    };
    console.print_error(format_args!("{variable} is set, and takes precedence."))
}
