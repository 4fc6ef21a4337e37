//! Which address records the leader changes, and in which order.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::{addresses, mark_of};
use crate::zones::addresses::{Step, Written, plan};
use crate::zones::editor::{Data, Record};

fn apply(records: &mut Vec<Record>, step: &Step) {
    match step {
        Step::Add(record) => records.push(record.clone()),
        Step::Remove(record) => records.retain(|other| other != record),
    }
}

fn write(records: &mut Vec<Record>, cluster: &str, wanted: &[u8]) -> Written {
    let own = addresses(&[1, 2, 3]);
    let (steps, written) = plan(records, &mark_of(cluster), &addresses(wanted), &own);
    for step in &steps {
        apply(records, step);
    }
    written
}

fn listed(records: &[Record]) -> BTreeSet<IpAddr> {
    let address = |record: &Record| match record.data {
        Data::Address(address) => Some(address),
        _ => None,
    };
    records.iter().filter_map(address).collect()
}

fn by_hand(number: u8) -> Record {
    Data::Address([192, 0, 2, number].into()).into()
}

#[test]
fn a_crash_at_any_step_leaves_an_address_and_nothing_that_the_next_leader_would_keep() {
    let mut before = Vec::new();
    write(&mut before, "own", &[1]);
    let (steps, _) = plan(&before, &mark_of("own"), &addresses(&[2, 3]), &addresses(&[1, 2, 3]));
    assert_eq!(steps.len(), 6);

    for done in 0..=steps.len() {
        let mut records = before.clone();
        for step in &steps[..done] {
            apply(&mut records, step);
        }
        assert!(!listed(&records).is_empty(), "after {done} steps");

        assert_eq!(write(&mut records, "own", &[1]), Written::All);
        assert_eq!((listed(&records), records.len()), (addresses(&[1]), 2), "after {done} steps");
    }
}

#[test]
fn no_empty_set_is_written() {
    let mut records = Vec::new();
    write(&mut records, "own", &[1, 2]);
    write(&mut records, "own", &[]);
    assert_eq!(listed(&records), addresses(&[1, 2]));
}

#[test]
fn a_name_of_somebody_else_is_left_alone() {
    let mut of_other_cluster = Vec::new();
    write(&mut of_other_cluster, "other", &[9]);

    for before in [vec![by_hand(9)], vec![by_hand(1)], of_other_cluster] {
        let mut records = before.clone();
        assert!(matches!(write(&mut records, "own", &[1, 2]), Written::Blocked(_)));
        assert_eq!(records, before);
    }

    let mut alias = vec![Data::Alias("a.b".to_owned()).into()];
    assert_eq!((write(&mut alias, "own", &[1]), alias.len()), (Written::Alias, 1));
}

#[test]
fn the_advice_hands_a_record_over() {
    let mut records = vec![by_hand(9)];
    let Written::Blocked(advice) = write(&mut records, "own", &[1]) else { panic!() };
    records.push(Data::Text(advice.rsplit('"').nth(1).unwrap().to_owned()).into());

    assert_eq!(write(&mut records, "own", &[1]), Written::All);
    assert_eq!(listed(&records), addresses(&[1]));
}

#[test]
fn records_without_the_mark_stay_beside_the_own_ones() {
    let policy = Record::from(Data::Text("v=spf1 -all".to_owned()));
    let mut records = vec![policy.clone()];
    write(&mut records, "own", &[1]);
    records.push(by_hand(9));
    assert_eq!(write(&mut records, "own", &[2]), Written::All);
    assert!(records.contains(&policy));

    // That of an entry host would stay when the host dies.
    records.push(by_hand(3));
    assert!(matches!(write(&mut records, "own", &[2]), Written::Blocked(_)));
    assert_eq!(listed(&records), addresses(&[2, 3, 9]));
}
