//! What the commands that set hosts up read from the file of contexts, and store in it.

use anyhow::{Result, bail};
use base::environment::context_environment;
use config::environment;

use super::commands::warn_of_variables;
use super::contexts::{Cluster, Contexts, NAME_RULE, chosen_addresses, is_name};
use super::learning::{Report, is_other_cluster, learn};
use super::ssh::Destination;
use crate::console::Console;

/// The addresses that commands use; none for the agent of this machine.
pub fn addresses_in_use() -> Result<Vec<String>> {
    let of_variable = context_environment().host.or_else(|| environment().http_addr);
    of_variable.map_or_else(chosen_addresses, |address| Ok(vec![address]))
}

/// Chooses the name of the context for a server: the `wanted` one, one that it has already, or a free one like `proposal`.
pub fn name_new_context(
    wanted: Option<&str>,
    proposal: &str,
    server: &Destination,
    is_new_cluster: bool,
) -> Result<String> {
    let contexts = Contexts::load()?;
    let address = format!("ssh://{server}");
    // The other servers of a context don't belong to a new cluster on this one.
    let fits = |name: &str| {
        let servers = contexts.servers(name).unwrap_or_default();
        servers.contains(&address) && (servers.len() == 1 || !is_new_cluster)
    };
    let is_taken = |name: &str| contexts.address(name).is_ok();
    match wanted {
        Some(name) if !is_name(name) => bail!("Invalid --context. {NAME_RULE}"),
        Some(name) if is_taken(name) && !fits(name) => {
            bail!("The context {name} exists already. Choose another name with --context")
        }
        Some(name) => return Ok(name.to_owned()),
        None => {}
    }
    if let Some(name) = contexts.addresses.keys().find(|name| fits(name)) {
        return Ok(name.clone());
    }
    let proposal = if is_name(proposal) { proposal } else { "cluster" };
    let mut name = proposal.to_owned();
    let mut number = 1;
    while is_taken(&name) {
        number += 1;
        name = format!("{proposal}-{number}");
    }
    Ok(name)
}

/// Adds the context unless it exists, and makes commands use it.
pub fn use_new_context(name: &str, server: &Destination, console: &mut Console<'_>) -> Result<()> {
    let mut contexts = Contexts::load()?;
    let address = format!("ssh://{server}");
    match contexts.servers(name) {
        // The server may have another cluster now.
        Ok(servers) if servers.contains(&address) => drop(contexts.learned.remove(name)),
        Ok(_) => bail!("The context {name} was added meanwhile. Repeat the command"),
        Err(_) => contexts.set(name, &[address]),
    }
    contexts.current = Some(name.to_owned());
    contexts.save()?;
    console.print(format_args!("Commands use the context {name}."))?;
    warn_of_variables(console, context_environment().context.is_some())
}

/// Lets a context learn from one of its servers: the named context, or else the one in use. Fails if that server
/// belongs to another cluster than the context's other servers.
pub fn learn_servers(context: Option<&str>, asked: &Destination, report: &Report) -> Result<()> {
    let cluster = context.map_or_else(Cluster::in_use, Cluster::named)?;
    let is_own = cluster
        .addresses
        .iter()
        .any(|own| Destination::of_argument(own).is_ok_and(|own| own == *asked));
    let (Some(name), true) = (cluster.learning_context(), is_own) else { return Ok(()) };

    if cluster.addresses.len() > 1 && is_other_cluster(cluster.id.as_ref(), report) {
        bail!("{asked} belongs to another cluster than the context {name}");
    }
    learn(name, asked, report)
}

/// Stores how ssh reaches the host with this id.
pub fn remember_login(id: &str, login: &Destination) -> Result<()> {
    let mut contexts = Contexts::load()?;
    let login = login.to_string();
    contexts.logins.retain(|_, former| *former != login);
    contexts.logins.insert(id.to_owned(), login);
    contexts.save()
}

pub fn remembered_login(id: &str) -> Result<Option<Destination>> {
    Contexts::load()?.logins.get(id).map(|login| Destination::parse(login)).transpose()
}
