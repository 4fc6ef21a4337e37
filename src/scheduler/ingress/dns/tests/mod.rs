//! The rules for address records. The tests on hosts have them with a real name server.

mod keeper;
mod listing;
mod ownership;
mod providers;
mod seeded;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use fleet_types::ingress::{Account, Identity};

use super::mark::Claimant;
use super::plan::{Step, Wish};
use crate::zones::{Data, Record};

const NAME: &str = "www.a.test";

/// The address 192.0.2.N.
fn address(number: u8) -> IpAddr {
    [192, 0, 2, number].into()
}

fn addresses(numbers: &[u8]) -> BTreeSet<IpAddr> {
    numbers.iter().copied().map(address).collect()
}

fn account(name: &str) -> Account {
    Account { key: format!("the key of {name}"), thumbprint: name.to_owned() }
}

fn claimant(account_name: &str, cluster: usize, rank: u64) -> Claimant {
    Claimant::new(
        &account(account_name),
        &Identity { cluster: format!("{cluster:08x}"), rank },
        false,
    )
}

/// The wish of a cluster whose hosts have the addresses 1 to 3. The site works at the `wanted` ones.
fn wish(wanted: &[u8]) -> Wish {
    Wish {
        name: NAME.to_owned(),
        has_route: true,
        wanted: addresses(wanted),
        working: addresses(wanted),
        hosts: addresses(&[1, 2, 3]),
        ..Wish::default()
    }
}

/// Takes a step as a name server does: it has no record twice, and ignores the removal of a missing one.
fn apply(records: &mut Vec<Record>, step: &Step) {
    let (old, new) = match step {
        Step::Add(record) => (&record.data, Some(record.clone())),
        Step::Remove(record) => (&record.data, None),
        Step::Replace(record, text) => (&record.data, Some(text.clone().into())),
    };
    records.retain(|record| {
        record.data != *old && new.as_ref().is_none_or(|new| new.data != record.data)
    });
    records.extend(new);
}

fn listed(records: &[Record]) -> BTreeSet<IpAddr> {
    records.iter().filter_map(Record::address).collect()
}

fn by_hand(number: u8) -> Record {
    Data::Address(address(number)).into()
}

fn text(text: &str) -> Record {
    Data::Text(text.to_owned()).into()
}

fn host_names(addresses: &BTreeSet<IpAddr>) -> BTreeMap<IpAddr, String> {
    addresses.iter().map(|address| (*address, address.to_string())).collect()
}
