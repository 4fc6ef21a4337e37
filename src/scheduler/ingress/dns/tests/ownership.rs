//! Who may change the records of a name, and in which order.

use fleet_types::ingress::Conflict;

use super::{NAME, address, addresses, apply, by_hand, claimant, listed, text, wish};
use crate::dns::mark::{Claimant, Mark};
use crate::dns::plan::{Found, Plan, Step, Wildcard, Wish, plan};
use crate::zones::{Data, Record};

fn own() -> Claimant {
    claimant("own", 1, 0)
}

fn of_0_6(mut claimant: Claimant) -> Claimant {
    claimant.has_old_servers = true;
    claimant
}

fn write(records: &mut Vec<Record>, claimant: &Claimant, wish: &Wish) -> Plan {
    write_below(None, records, claimant, wish)
}

/// Fails if the name exists without an address after any step, although it has resolved before.
fn write_below(
    wildcard: Option<&Wildcard>,
    records: &mut Vec<Record>,
    claimant: &Claimant,
    wish: &Wish,
) -> Plan {
    let plan =
        plan(&Found { records: records.clone(), wildcard: wildcard.cloned() }, claimant, wish);
    let must_resolve = wildcard.is_some() || !listed(records).is_empty() && !wish.drops_strangers;
    for step in &plan.steps {
        apply(records, step);
        let resolves = !listed(records).is_empty() || records.is_empty() && wildcard.is_some();
        assert!(resolves || !must_resolve, "after {step:?}");
    }
    plan
}

fn written(claimant: &Claimant, wanted: &[u8]) -> Vec<Record> {
    let mut records = Vec::new();
    write(&mut records, claimant, &wish(wanted));
    records
}

fn texts(records: &[Record]) -> Vec<String> {
    records
        .iter()
        .filter(|record| record.address().is_none())
        .map(|record| record.data.to_string())
        .collect()
}

fn without_route() -> Wish {
    Wish { has_route: false, drops_strangers: true, ..wish(&[]) }
}

fn wildcard_to(number: u8) -> Wildcard {
    Wildcard {
        name: "*.a.test".to_owned(),
        target: "*.a.test".to_owned(),
        records: vec![by_hand(number)],
    }
}

#[test]
fn the_texts_of_marks_are_a_stored_format() {
    assert_eq!(texts(&written(&of_0_6(own()), &[1])), ["portolan-c0a7f2fb3edce6b3=192.0.2.1"]);
    assert_eq!(
        texts(&written(&claimant("own", 1, 255), &[1, 2])),
        ["portolan-c0a7f2fb3edce6b3.00000001.ff=0202d6f9a965"]
    );
    assert_eq!(
        own().hand_over(Some("00000002")),
        "portolan-c0a7f2fb3edce6b3.00000001=takes-over-from-00000002"
    );

    for other in
        ["v=spf1 -all", "portolan-test-0123456789abcdef", "portolan-=192.0.2.1", "portolan-x.y.z=ü"]
    {
        assert_eq!(Mark::read(&text(other)), None, "{other}");
    }
}

#[test]
fn a_name_has_one_mark_which_only_its_account_can_match_to_an_address() {
    let records = written(&own(), &[1, 2, 3]);
    let [mark] = &texts(&records)[..] else { panic!("{records:?}") };
    assert!(!mark.contains("192"), "{mark}");

    let mark = Mark::read(&text(mark)).unwrap();
    assert!(own().covers(&mark, NAME, address(2)));
    assert!(!own().covers(&mark, "other.a.test", address(2)));
    assert!(!claimant("other", 1, 0).covers(&mark, NAME, address(2)));
}

#[test]
fn a_crash_at_any_step_leaves_an_address_and_nothing_that_the_next_leader_would_keep() {
    for first in [own(), of_0_6(own())] {
        for next in [own(), first.clone(), claimant("own", 2, 9)] {
            let before = written(&first, &[1]);
            let steps =
                plan(&Found { records: before.clone(), wildcard: None }, &next, &wish(&[2, 3]))
                    .steps;
            for done in 0..=steps.len() {
                let mut records = before.clone();
                steps[..done].iter().for_each(|step| apply(&mut records, step));
                assert!(!listed(&records).is_empty(), "after {done} steps");

                assert_eq!(write(&mut records, &next, &wish(&[1])).conflict, None);
                assert_eq!(
                    (listed(&records), records.len()),
                    (addresses(&[1]), 2),
                    "after {done} steps"
                );
            }
        }
    }
}

#[test]
fn old_marks_are_migrated_without_touching_an_address_or_needing_room() {
    let mut records = written(&of_0_6(own()), &[1, 2]);
    records.push(by_hand(9));
    let untested = Wish { working: addresses(&[]), ..wish(&[1, 2]) };
    assert_eq!(
        write(&mut records, &of_0_6(own()), &untested).steps,
        [],
        "an old server may still lead"
    );

    let steps = format!("{:?}", write(&mut records, &own(), &untested).steps);
    assert!(!steps.contains("Add") && !steps.contains("Address("), "{steps}");
    assert_eq!(texts(&records), texts(&written(&own(), &[1, 2])));
}

#[test]
fn only_an_address_that_works_is_added_and_the_last_one_stays() {
    let mut records = written(&own(), &[1]);
    write(
        &mut records,
        &own(),
        &Wish { working: addresses(&[]), dropped: addresses(&[1]), ..wish(&[2]) },
    );
    assert_eq!(listed(&records), addresses(&[1]));

    write(&mut records, &own(), &Wish { working: addresses(&[2]), ..wish(&[2, 3]) });
    assert_eq!(listed(&records), addresses(&[2]));
}

#[test]
fn a_name_of_somebody_else_is_left_alone() {
    let other = claimant("other", 2, 0);
    let of_cluster = |owner: &str| Conflict::Cluster { owner: owner.to_owned(), is_related: false };
    for (before, expected) in [
        (vec![by_hand(9)], Conflict::Records(addresses(&[9]))),
        (vec![by_hand(1)], Conflict::Records(addresses(&[1]))),
        (written(&other, &[9]), of_cluster("00000002")),
        (
            written(&of_0_6(other.clone()), &[9]),
            of_cluster(&other.owner.account.chars().take(8).collect::<String>()),
        ),
    ] {
        let mut records = before.clone();
        assert_eq!(write(&mut records, &own(), &wish(&[1, 2])).conflict, Some(expected));
        assert_eq!(
            write(&mut records, &own(), &Wish { is_pruned: true, ..without_route() }).steps,
            []
        );
        assert_eq!(records, before);
    }

    let mut alias = vec![Data::Alias("a.b".to_owned()).into()];
    assert_eq!(write(&mut alias, &own(), &wish(&[1])).alias.as_deref(), Some("a.b"));
    assert_eq!(alias.len(), 1);
}

#[test]
fn a_restored_cluster_supersedes_its_source_once_the_site_works_there() {
    let successor = claimant("own", 2, 100);
    let mut records = written(&own(), &[1, 2]);
    records.push(by_hand(9));
    for source in [own(), of_0_6(own())] {
        for has_route in [true, false] {
            let wish = Wish { has_route, hosts: addresses(&[3]), ..without_route() };
            let waiting = write(&mut written(&source, &[1, 2]), &successor, &wish);
            assert!(waiting.waits && waiting.steps.is_empty(), "{waiting:?}");
        }
    }

    write(&mut records, &successor, &wish(&[3]));
    let conflict = write(&mut records, &own(), &wish(&[1])).conflict;
    assert_eq!(
        conflict,
        Some(Conflict::Cluster { owner: "00000002".to_owned(), is_related: true })
    );
    assert_eq!(listed(&records), addresses(&[3, 9]));

    // The restore was a mistake, and the administrator gives the name back.
    write(&mut records, &own(), &Wish { consent: conflict, ..wish(&[1]) });
    assert!(write(&mut records, &successor, &wish(&[3])).conflict.is_some());
    assert_eq!(listed(&records), addresses(&[1]));
}

#[test]
fn a_hand_over_must_name_the_present_owner_and_ends_its_claim() {
    let other = claimant("other", 2, 100);
    let mut records = written(&other, &[8, 9]);
    records.extend([None, Some("00000007")].map(|from| text(&own().hand_over(from))));
    assert_eq!(write(&mut records, &own(), &wish(&[1])).steps, []);

    records.push(text(&own().hand_over(Some("00000002"))));
    assert!(write(&mut records, &own(), &wish(&[])).waits);
    assert_eq!(write(&mut records, &own(), &wish(&[1])).conflict, None);
    assert_eq!((listed(&records), records.len()), (addresses(&[1]), 2));

    let former = write(&mut records, &other, &wish(&[8]));
    assert_eq!(
        former.conflict,
        Some(Conflict::Cluster { owner: "00000001".to_owned(), is_related: false })
    );
    assert_eq!(former.steps, []);
}

#[test]
fn records_are_handed_over_by_either_text_or_by_a_consent_that_names_them() {
    let agreed = |numbers: &[u8]| Some(Conflict::Records(addresses(numbers)));
    for (token, consent, expected) in [
        (Some(text(&own().hand_over(None))), None, 1),
        (Some(own().address_mark(address(9)).into()), None, 1),
        (None, agreed(&[9]), 1),
        (None, agreed(&[8]), 9),
        (Some(text(&claimant("other", 2, 0).hand_over(None))), None, 9),
    ] {
        let mut records = Vec::from_iter(token.into_iter().chain([by_hand(9)]));
        write(&mut records, &own(), &Wish { consent, ..wish(&[1]) });
        assert_eq!(listed(&records), addresses(&[expected]));
    }
}

#[test]
fn clusters_of_0_6_that_share_a_name_report_that_and_neither_wins_by_chance() {
    let other = claimant("other", 2, 0);
    let mut records =
        [written(&of_0_6(own()), &[1]), written(&of_0_6(other.clone()), &[9])].concat();
    let of_other = Wish { hosts: addresses(&[9]), ..wish(&[9]) };
    for _ in 0..2 {
        assert!(write(&mut records, &own(), &wish(&[2])).conflict.is_some());
        assert!(write(&mut records, &other, &of_other).conflict.is_some());
    }
    assert_eq!(listed(&records), addresses(&[2, 9]));
}

#[test]
fn records_without_the_mark_stay_beside_the_own_ones() {
    let policy = text("v=spf1 -all");
    let mut records = vec![policy.clone()];
    write(&mut records, &own(), &wish(&[1]));
    records.push(by_hand(9));
    assert_eq!(write(&mut records, &own(), &wish(&[2])).conflict, None);
    assert!(records.contains(&policy));

    let mut taken = records.clone();
    let consent = Some(Conflict::Records(write(&mut taken, &own(), &wish(&[2])).foreign));
    write(&mut taken, &own(), &Wish { consent, ..wish(&[2]) });
    assert_eq!(listed(&taken), addresses(&[2]));

    // That of an entry host would stay when the host dies.
    records.push(by_hand(3));
    assert!(write(&mut records, &own(), &wish(&[2])).conflict.is_some());
    assert_eq!(listed(&records), addresses(&[2, 3, 9]));
}

#[test]
fn a_wildcard_keeps_its_visitors_until_they_are_taken_and_gets_them_back() {
    let wildcard = wildcard_to(80);
    let mut records = Vec::new();
    let conflict = write_below(Some(&wildcard), &mut records, &own(), &wish(&[1])).conflict;
    assert_eq!(
        conflict.as_ref().unwrap().to_string(),
        "the wildcard record *.a.test leads its visitors to 192.0.2.80"
    );
    assert_eq!(records, []);

    for wish in
        [Wish { consent: conflict, ..wish(&[1]) }, Wish { may_hide_wildcard: true, ..wish(&[1]) }]
    {
        assert!(write_below(Some(&wildcard), &mut records, &own(), &wish).hides_wildcard);
        assert_eq!(listed(&records), addresses(&[1]));
        write_below(Some(&wildcard), &mut records, &own(), &without_route());
        assert_eq!(records, []);
    }
}

#[test]
fn a_wildcard_that_leads_here_is_no_obstacle_and_passes_its_cdn_on() {
    let mut wildcard = wildcard_to(2);
    wildcard.records[0].is_proxied = true;
    let mut records = Vec::new();
    assert!(!write_below(Some(&wildcard), &mut records, &own(), &wish(&[1])).hides_wildcard);
    assert_eq!(records[0], Record { is_proxied: true, ..by_hand(1) });

    let after_a_gap = plan(&Found::default(), &own(), &Wish { was_proxied: true, ..wish(&[1]) });
    assert!(after_a_gap.steps.contains(&Step::Add(records[0].clone())));

    // The leader has died before it could add the mark.
    records.truncate(1);
    write(&mut records, &own(), &Wish { unconfirmed: addresses(&[1]), ..wish(&[2]) });
    assert_eq!(listed(&records), addresses(&[2]));
}

#[test]
fn the_records_of_a_removed_route_stay_until_their_hosts_go_or_they_are_pruned() {
    let mut records = written(&own(), &[1, 2, 3]);
    assert_eq!(write(&mut records, &own(), &without_route()).steps, []);
    write(&mut records, &own(), &Wish { hosts: addresses(&[1, 2]), ..without_route() });
    assert_eq!(listed(&records), addresses(&[1, 2]));

    for wish in [
        Wish { is_pruned: true, ..without_route() },
        Wish { hosts: addresses(&[]), ..without_route() },
        Wish { hosts: addresses(&[]), has_route: true, ..without_route() },
    ] {
        let mut records = records.clone();
        write(&mut records, &own(), &wish);
        assert_eq!(records, []);
    }
}

#[test]
fn a_deeper_name_does_not_silently_hide_its_parent_from_the_wildcard_of_a_route() {
    let wildcard = Wildcard { records: written(&own(), &[1]), ..wildcard_to(1) };
    let conflict = |name: &str| {
        write_below(
            Some(&wildcard),
            &mut Vec::new(),
            &own(),
            &Wish { name: name.to_owned(), ..wish(&[1]) },
        )
        .conflict
    };
    assert_eq!(conflict("shop.a.test"), None);
    assert!(
        conflict("api.shop.a.test")
            .unwrap()
            .to_string()
            .contains("no longer answer for shop.a.test")
    );
}
