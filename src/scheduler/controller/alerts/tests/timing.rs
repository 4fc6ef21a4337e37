//! When alerts begin and end, with and without a quorum.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use base::model::{Member, MemberStatus};
use base::time;

use crate::alerts::find::Finding;
use crate::alerts::outage::{Outage, Sight};
use crate::alerts::records::{Kind, Ledger, Subject, Webhook};
use crate::alerts::timing::Timing;

/// A problem with its name, its hold, and the seconds in which it is there.
type Problem = (String, u64, Range<u64>);

fn problem(name: &str, hold: u64, seconds: Range<u64>) -> Problem {
    (name.to_owned(), hold, seconds)
}

/// `SECOND +NAME -NAME` for each message. Nobody leads in the seconds of `gap`. A name with `!` is critical.
fn messages(problems: &[Problem], gap: Range<u64>) -> Vec<String> {
    let (start, mut timing, mut ledger) = (time::now(), Timing::default(), Ledger::default());
    let mut sent = Vec::new();
    for second in 0..120 {
        if gap.contains(&second) {
            timing = Timing::default();
            continue;
        }
        let present = problems.iter().filter(|(.., seconds)| seconds.contains(&second));
        let findings = present.map(|(name, hold, _)| {
            let kind = if name.ends_with('!') { Kind::HostDown } else { Kind::DiskFull };
            let finding = Finding { text: name.clone(), hold: Duration::from_secs(*hold) };
            (Subject { name: name.clone(), ..Subject::of(kind) }, finding)
        });
        let now = start + Duration::from_secs(second);
        let step = timing.advance(&ledger, &findings.collect(), (now, second));
        timing.stored(step.changes.len(), now);
        let signs = step.changes.iter().map(|alert| {
            format!(" {}{}", if alert.until.is_some() { '-' } else { '+' }, alert.text)
        });
        sent.extend(
            (!step.changes.is_empty()).then(|| format!("{second}{}", signs.collect::<String>())),
        );
        ledger = step.ledger;
    }
    sent
}

#[test]
fn a_short_problem_is_no_alert_and_a_short_pause_is_no_end() {
    assert_eq!(messages(&[problem("a", 6, 0..6), problem("a", 6, 7..13)], 0..0), [""; 0]);
    assert_eq!(
        messages(&[problem("a", 6, 0..20), problem("a", 6, 26..30)], 0..0),
        ["6 +a", "37 -a"]
    );
    // An agent comes back from an upgrade.
    assert_eq!(messages(&[problem("a", 60, 0..30), problem("a", 6, 30..32)], 0..0), [""; 0]);
}

#[test]
fn a_new_leader_neither_repeats_nor_waits_anew() {
    let problems = [problem("a", 2, 0..40), problem("b", 7, 10..999), problem("c", 60, 0..50)];
    assert_eq!(messages(&problems, 16..19), ["2 +a", "21 +b", "47 -a"]);
}

#[test]
fn what_happens_together_is_one_message_and_a_storm_is_followed_by_calm() {
    let trickle = [problem("a", 2, 0..999), problem("b", 2, 2..999), problem("c", 2, 4..999)];
    assert_eq!(messages(&trickle, 0..0), ["4 +a +b", "6 +c"]);
    let mut storm: Vec<_> = (0..11).map(|number| problem(&number.to_string(), 2, 0..999)).collect();
    storm.extend([problem("a", 2, 5..999), problem("b!", 2, 10..999), problem("c", 2, 15..999)]);
    assert_eq!(messages(&storm, 0..0)[1..], ["12 +b! +a", "32 +c"]);
}

fn member(name: &str, generation: u64, is_alive: bool) -> Arc<Member> {
    Arc::new(Member {
        id: name.to_owned(),
        name: name.to_owned(),
        address: String::new(),
        port: 1,
        server_port: 1,
        datacenter: String::new(),
        expect: 0,
        bootstrapped: true,
        tags: [].into(),
        status: if is_alive { MemberStatus::Alive } else { MemberStatus::Failed },
        generation,
        raft: 1,
    })
}

#[test]
fn one_survivor_reports_the_loss_of_the_quorum_and_its_end() {
    let voters = ["a", "b", "c", "d", "e"].map(str::to_owned);
    let sent = ["a", "b", "c"].map(|own_name| {
        let (mut outage, mut sent) = (Outage::default(), Vec::new());
        // Gossip is late for d. Later a comes back, and c, which has sent the alert, restarts.
        for second in if own_name == "a" { 30 } else { 0 }..100 {
            let of_c = if second < 50 { 2 } else { 50 };
            let members = &[
                member("a", 30, second >= 30),
                member("b", 3, true),
                member("c", of_c, true),
                member("d", 1, second < 15),
            ];
            let (has_leader, since) = if second < 90 { (false, 0) } else { (true, 90) };
            let lasted = Duration::from_secs(second - since);
            outage.adopt(&[("hook".to_owned(), Webhook::default())].into());
            outage.judge(Sight { own_name, has_leader, lasted, voters: &voters, members }, second);
            let message = outage.webhooks.get_mut("hook").unwrap().outbox.first.take();
            sent.extend(message.into_iter().flat_map(|message| message.alerts));
            outage = serde_json::from_value(serde_json::to_value(&outage).unwrap()).unwrap();
        }
        sent
    });
    let [a, b, c] = &sent;
    assert_eq!((a.len(), b.len()), (0, 0));
    assert_eq!(*c, [c[0].clone(), c[0].clone().ended(92)]);
    assert!(c[0].since == 15 && c[0].text.ends_with("missing: a, d, e"), "{c:?}");
}
