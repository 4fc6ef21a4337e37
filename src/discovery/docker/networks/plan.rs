//! Decides what has to change, in the Engine or in the cluster, so that both have the same networks.
//!
//! If a network is missing in the cluster while a container of this host uses it, this host creates it again. That
//! happens when it was removed while the container started, or when a restored backup lacks it.

use std::collections::BTreeMap;

use ipnet::Ipv4Net;
use overlay::{DOCKERS_GATEWAY, NetworkRecord, overlap};

/// A network of the Engine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Present {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) origin: Origin,
    pub(super) subnet: Option<Ipv4Net>,
    /// The number of the cluster's network for which the Engine has created it, if that is known.
    pub(super) number: Option<u32>,
    pub(super) internal: bool,
    pub(super) attachable: bool,
    pub(super) labels: BTreeMap<String, String>,
}

/// Where a network of the Engine comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Origin {
    /// It has another driver.
    #[default]
    Other,
    /// The agent has created it, as a copy of one in the cluster.
    Copy,
    /// A user has created it, and its name has not been compared with the cluster yet.
    Unconfirmed,
    /// A user has created it.
    Confirmed,
}

/// One change.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step<'a> {
    /// Removes a network from the Engine, for this reason.
    Remove(&'a Present, String),
    /// Gives the record the name and the labels of the network that a user has created.
    Name(&'a Present, &'a NetworkRecord),
    /// Lets containers join a network that a user has created.
    Confirm(&'a Present, &'a NetworkRecord),
    /// Removes a copy that lacks options of the record, unless containers have it.
    Renew(&'a Present, &'a NetworkRecord),
    /// Creates a copy.
    Create(&'a NetworkRecord),
    /// Reports that the Engine has a network of another driver with this name.
    NameTaken(&'a NetworkRecord),
}

impl Present {
    /// Whether this is the Engine's side of a network of the cluster. The subnet may be that of an
    /// earlier network too, and the Engine lists it as the user has typed it, such as 0.0.0.0/24.
    pub(super) fn belongs_to(&self, record: &NetworkRecord) -> bool {
        self.origin != Origin::Other
            && self.number.map_or(self.subnet == Some(record.subnet), |it| it == record.number)
    }
}

/// The changes, in the order in which they are made. `host` is this one.
pub(super) fn plan<'a>(
    present: &'a [Present],
    records: &'a [NetworkRecord],
    host: &str,
) -> Vec<Step<'a>> {
    let (others, ours): (Vec<_>, Vec<_>) =
        present.iter().partition(|it| it.origin == Origin::Other);
    // Docker creates this network again, with a free subnet, when a container needs it.
    let clashes = |it: &&&Present| {
        let overlaps = |subnet| records.iter().any(|record| overlap(record.subnet, subnet));
        it.name == DOCKERS_GATEWAY && it.subnet.is_some_and(overlaps)
    };
    let why = || "a network of the cluster has its subnet".to_owned();
    let mut steps: Vec<_> =
        others.iter().filter(clashes).map(|it| Step::Remove(it, why())).collect();
    for network in &ours {
        steps.extend(match records.iter().find(|record| network.belongs_to(record)) {
            Some(record) => step_for(network, record, host),
            None => Some(Step::Remove(network, "the cluster has it no longer".to_owned())),
        });
    }
    for record in records.iter().filter(|record| !record.name.is_empty()) {
        if others.iter().any(|network| network.name == record.name) {
            steps.push(Step::NameTaken(record));
        } else if !ours.iter().any(|it| it.belongs_to(record) || it.name == record.name) {
            // Engine 20 would accept the same name twice.
            steps.push(Step::Create(record));
        }
    }
    steps
}

fn step_for<'a>(network: &'a Present, record: &'a NetworkRecord, host: &str) -> Option<Step<'a>> {
    let options = record.options();
    let differs = (network.internal, &network.labels) != (options.internal, &options.labels);
    match network.origin {
        _ if record.name.is_empty() => (record.host == host).then_some(Step::Name(network, record)),
        Origin::Unconfirmed if network.name == record.name => Some(Step::Confirm(network, record)),
        Origin::Unconfirmed => {
            let why = format!("{} is the subnet of the network {}", record.subnet, record.name);
            Some(Step::Remove(network, why))
        }
        // Records of the first format lack what only the creating Engine has.
        Origin::Confirmed if differs && !record.has_options() && record.host == host => {
            Some(Step::Name(network, record))
        }
        Origin::Copy if differs => Some(Step::Renew(network, record)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn record(name: &str, options: &Value) -> NetworkRecord {
        let mut record =
            json!({"name": name, "number": 7, "subnet": "172.18.0.0/16", "host": "h1"});
        if !options.is_null() {
            record["options"] = options.clone();
        }
        serde_json::from_value(record).unwrap()
    }

    fn present(name: &str, origin: Origin, internal: bool) -> Present {
        let (name, subnet) = (name.to_owned(), "172.18.0.0/16".parse().ok());
        Present { name, origin, subnet, internal, ..Present::default() }
    }

    #[test]
    fn each_difference_has_its_step() {
        use Origin::{Confirmed, Copy, Other, Unconfirmed};
        let (plain, internal) = (json!({}), json!({"internal": true}));
        let earlier = Present { number: Some(6), ..present("shop", Copy, false) };
        for (network, record, expected) in [
            (present("shop", Copy, false), record("shop", &plain), ""),
            (present("blog", Other, false), record("shop", &plain), "Create"),
            (present("shop", Other, false), record("shop", &plain), "NameTaken"),
            (present(DOCKERS_GATEWAY, Other, false), record("shop", &plain), "Remove Create"),
            (earlier, record("shop", &plain), "Remove"),
            (present("shop", Unconfirmed, false), record("", &plain), "Name"),
            (present("shop", Unconfirmed, false), record("shop", &plain), "Confirm"),
            (present("blog", Unconfirmed, false), record("shop", &plain), "Remove"),
            (present("shop", Confirmed, true), record("shop", &Value::Null), "Name"),
            (present("shop", Copy, false), record("shop", &internal), "Renew"),
        ] {
            let (networks, records) = ([network], [record]);
            let steps = plan(&networks, &records, "h1").into_iter().map(|step| format!("{step:?}"));
            let steps: Vec<_> = steps.map(|it| it.split('(').next().unwrap().to_owned()).collect();
            assert_eq!(steps.join(" "), expected, "{networks:?} {records:?}");
        }
    }
}
