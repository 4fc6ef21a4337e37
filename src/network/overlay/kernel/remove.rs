//! Removes from the kernel what outlives the agent, for a host that needs it no longer.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use base::netns::{Namespace, Visitor};
use base::nftables::remove_table;

use super::encryption::remove_encryption;
use super::filter;
use super::links::{self, Link, TUNNEL};
use super::namespaces::{Namespaces, OWN_NAMESPACE};
use super::netlink::Netlink;
use super::placeholders::hold_places;
use super::ports::remove_forwards;
use crate::firewall::HAIRPIN;

/// Removes the networks that are mounted in `folder`. With `keep_used`, those that have a container
/// stay, and the filter and the encryption of their tunnels with them. Forwarded ports are closed in any case. No agent
/// may run meanwhile.
///
/// # Errors
///
/// The first one.
pub async fn remove_networks(folder: PathBuf, keep_used: bool) -> io::Result<()> {
    let visitor = Visitor::start()?;
    let host = Namespace::open(Path::new(OWN_NAMESPACE), visitor.clone())?;
    let namespaces = Namespaces::new(folder, host.clone(), visitor)?;
    hold_places(&host, &BTreeSet::new()).await?;
    host.run(remove_forwards).await?;
    for number in namespaces.list()? {
        if let Some(namespace) = namespaces.open(number)? {
            let mut netlink = Netlink::open(&namespace).await?;
            let found = links::dump(&mut netlink).await?;
            if keep_used && found.iter().any(Link::is_port) {
                continue;
            }
            // The kernel would remove them with the namespace, but only some time later.
            let ours = found.iter().filter(|link| link.is_port() || link.name == TUNNEL);
            links::remove(&mut netlink, ours).await?;
        }
        namespaces.remove(number)?;
    }
    if namespaces.list()?.is_empty() {
        host.run(|| {
            for rule in &HAIRPIN {
                rule.remove();
            }
            Ok(())
        })
        .await?;
        remove_encryption(&host).await?;
        host.run(|| remove_table(filter::TABLE)).await?;
    }
    Ok(())
}
