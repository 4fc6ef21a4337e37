//! Writes the records of transfers.

use client::{Collection, Operation, Raw, Record as _, Stored};
use fleet_types::keys;
use fleet_types::volumes::{KEY, Update};

/// The operations of one transaction, which holds only if the records still are as they were read.
pub(crate) fn operations<'a>(
    update: &Update,
    all: &Collection<Raw>,
    read: impl Fn(&str) -> Option<&'a Stored<Raw>>,
) -> Vec<Operation> {
    let record = Raw(update.transfers.encode(read(KEY).map(|stored| &stored.value.0)));
    let mut operations = vec![all.save(KEY, read(KEY), &record)];
    for (name, host) in &update.hosts {
        let key = format!("{}{name}", keys::VOLUME);
        match host {
            Some(host) => operations.push(all.save(&key, read(&key), &Raw::of(host))),
            None => operations.extend([all.expect(&key, read(&key)), all.remove(&key)]),
        }
    }
    operations
}
