//! Makes the address records of a name equal to a set, and leaves those without the cluster's mark alone.
//!
//! A mark looks like `portolan-3f9a1c07b2d45e68=203.0.113.1`. A cluster that is restored from a backup has the same id, and so
//! manages the same records.

use std::collections::BTreeSet;
use std::net::IpAddr;

use fleet_types::ingress::{Account, Zone, digest};

use super::editor::{Data, Editor, Record, ZoneError};

/// What the TXT records of this cluster begin with.
#[derive(Clone, Debug)]
pub(crate) struct Mark(String);

impl Mark {
    /// The account is in the cluster's backup, so a rebuilt cluster finds its records.
    pub(crate) fn of(account: &Account) -> Self {
        Self(format!("portolan-{:.16}=", digest(&account.thumbprint)))
    }

    fn text(&self, address: IpAddr) -> String {
        format!("{}{address}", self.0)
    }

    fn address(&self, record: &Record) -> Option<IpAddr> {
        let Data::Text(text) = &record.data else { return None };
        text.strip_prefix(&self.0)?.parse().ok()
    }
}

/// How far the records of a name are as wanted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Written {
    /// They are.
    All,
    /// The name has a CNAME, and so follows another name.
    Alias,
    /// It has records without the mark that the leader would have to change. The text says what to do.
    Blocked(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Add(Record),
    Remove(Record),
}

/// `own` has the addresses of all entry hosts, also of those that are not `wanted` now.
pub(crate) async fn write_addresses(
    (zone_name, zone): (&str, &Zone),
    name: &str,
    mark: &Mark,
    wanted: &BTreeSet<IpAddr>,
    own: &BTreeSet<IpAddr>,
) -> Result<Written, ZoneError> {
    let editor = Editor::open(zone_name, zone).await?;
    let (steps, written) = plan(&editor.list(name).await?, mark, wanted, own);
    for step in steps {
        match &step {
            Step::Add(record) => editor.add(name, record).await?,
            Step::Remove(record) => editor.remove(name, record).await?,
        }
        if let Step::Add(Record { data: Data::Address(address), .. }) = step {
            tracing::info!(name, %address, "added an address to DNS");
        } else if let Step::Remove(Record { data: Data::Address(address), .. }) = step {
            tracing::info!(name, %address, "removed an address from DNS");
        }
    }
    Ok(written)
}

/// Gives the marked addresses of a name the zone's TTL.
pub(crate) async fn renew_ttl(
    (zone_name, zone): (&str, &Zone),
    name: &str,
    mark: &Mark,
) -> Result<(), ZoneError> {
    let editor = Editor::open(zone_name, zone).await?;
    let present = editor.list(name).await?;
    let marked: BTreeSet<_> = present.iter().filter_map(|record| mark.address(record)).collect();
    for record in &present {
        if address(record).is_some_and(|own| marked.contains(&own)) {
            editor.renew_ttl(name, record).await?;
        }
    }
    Ok(())
}

/// Removes all that the cluster has written for a name, so that a wildcard answers for it.
pub(crate) async fn remove_addresses(
    (zone_name, zone): (&str, &Zone),
    name: &str,
    mark: &Mark,
) -> Result<(), ZoneError> {
    let editor = Editor::open(zone_name, zone).await?;
    let present = editor.list(name).await?;
    for old in present.iter().filter_map(|record| mark.address(record)) {
        for record in records_of(&present, mark, old) {
            editor.remove(name, record).await?;
        }
    }
    Ok(())
}

/// The changes in their order (pure). Additions come first, so that the name has an address after each step.
pub(super) fn plan(
    present: &[Record],
    mark: &Mark,
    wanted: &BTreeSet<IpAddr>,
    own: &BTreeSet<IpAddr>,
) -> (Vec<Step>, Written) {
    if present.iter().any(|record| matches!(record.data, Data::Alias(_))) {
        return (Vec::new(), Written::Alias);
    }
    if wanted.is_empty() {
        return (Vec::new(), Written::All);
    }

    let marked: BTreeSet<_> = present.iter().filter_map(|record| mark.address(record)).collect();
    let listed: BTreeSet<_> = present.iter().filter_map(address).collect();
    let mut unmarked: BTreeSet<_> = listed.difference(&marked).copied().collect();

    // The name may be that of another site, which must not lose a share of its visitors.
    if marked.is_empty() && !unmarked.is_empty() {
        return (Vec::new(), blocked(mark, &unmarked));
    }

    let is_proxied = present.iter().any(|record| record.is_proxied);
    let mut steps = Vec::new();
    for new in wanted.difference(&listed) {
        if !marked.contains(new) {
            steps.push(Step::Add(Data::Text(mark.text(*new)).into()));
        }
        steps.push(Step::Add(Record { is_proxied, ..Data::Address(*new).into() }));
    }
    for old in marked.difference(wanted) {
        steps.extend(records_of(present, mark, *old).cloned().map(Step::Remove));
    }

    // Such a record would stay when its host dies.
    unmarked.retain(|address| own.contains(address));
    (steps, if unmarked.is_empty() { Written::All } else { blocked(mark, &unmarked) })
}

/// The record of an address, and then its mark.
fn records_of<'a>(
    present: &'a [Record],
    mark: &'a Mark,
    own: IpAddr,
) -> impl Iterator<Item = &'a Record> {
    let addresses = present.iter().filter(move |record| address(record) == Some(own));
    addresses.chain(present.iter().filter(move |record| mark.address(record) == Some(own)))
}

fn address(record: &Record) -> Option<IpAddr> {
    if let Data::Address(address) = record.data { Some(address) } else { None }
}

fn blocked(mark: &Mark, addresses: &BTreeSet<IpAddr>) -> Written {
    let texts: Vec<_> =
        addresses.iter().take(5).map(|address| format!("\"{}\"", mark.text(*address))).collect();
    Written::Blocked(format!(
        "it has address records that this cluster has not made. Hand them over with these TXT records of that name: {}. \
         Or delete them, which leaves the name without an address for half a minute",
        texts.join(", ")
    ))
}
