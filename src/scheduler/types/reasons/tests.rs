//! Pins the stored form and the sentence of each reason.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::*;
use crate::mask::Mask;
use crate::records::{Progress, Report, RolloutStatus, Setback};

const DETAILS: &str = "; \"portolan status\" on a server has the details";

/// Each line has the JSON of a reason, ` => ` and the beginning of its sentence.
fn assert_stored<Kind: Explanation + Serialize + DeserializeOwned>(lines: &str) {
    for line in lines.lines() {
        let (stored, beginning) = line.trim().split_once(" => ").unwrap();
        let kind: Kind = serde_json::from_str(stored).expect(stored);
        assert_eq!(serde_json::to_string(&kind).unwrap(), stored);
        assert!(kind.to_string().starts_with(beginning), "{kind}");
        assert!(!kind.sentence().redacted().contains("hush"), "{kind}");
    }
}

#[test]
fn the_reasons_of_the_planner_keep_their_names_and_sentences() {
    assert_stored::<Awaited>(
        r#"{"dependency":{"service":"db","condition":"healthy"}} => db to be healthy
        {"failed_dependency":{"blocked":{"why":"a hush","why_details":{"before_error":"a "}}}} => a hush
        {"transfer":{"kind":"move","volumes":"data"}} => the move of volume data
        "standby_conversion" => the conversion of its data by x-standby
        "standby_move" => the planned move to the standby host
        {"standby_delay":"job to finish"} => job to finish
        {"standby_data":"h1"} => h1 to open its data
        {"primary":"db"} => db to have a primary
        {"handover":"db-1"} => db-1 to hand the role of the primary over
        {"restored_copy":2} => replica 2, which has the restored data, to become the primary
        {"newest_copy":2} => replica 2, which has the newest data, to become the primary
        "filled_copy" => a replica with data to become the primary, before the empty ones start
        "pre_start" => its steps of pre_start
        {"old_data":{"host":"h1","volume":"v"}} => h1 to rename its old data of volume v"#,
    );
    assert_stored::<Blocker>(
        r#"{"dependency":{"pre_start":{"container":"c"}}} => c has not got past its steps of pre_start
        {"dependency":{"blocked":{"why":"a hush","why_details":{"before_error":"a "}}}} => a hush
        {"dependency":{"unplaced":{"service":"db"}}} => db has no host
        {"dependency":{"host_down":{"container":"c"}}} => the host of c is down
        {"dependency":{"exited":{"container":"c","code":3}}} => c has exited with code 3
        {"dependency":{"no_health_check":{"container":"c"}}} => c has no health check
        {"dependency":{"unhealthy":{"container":"c"}}} => c is unhealthy
        {"failed":{"check":{"container":"c","host":"h","why":"a hush","why_details":{"before_error":"a "}}}} => c on h a hush
        {"failed":{"no_takeover":"c"}} => no new replica has passed the check of x-primary after the handover of c
        {"failed":{"host_down":{"host":"h","volume":"v"}}} => h is down with v
        {"others_wait":{"unchecked":{"container":"c","trouble":{"error":"hush"}}}} => c can't start: hush, so the other replicas stay
        {"update_paused":{"order":{"container":"c","host":"h","trouble":{"error":"hush"}}}} => c on h can't start: hush, so the update
        {"rollback_paused":{"unchecked":{"container":"c","trouble":{"error":"hush"}}}} => c can't start: hush, so the rollback is paused
        {"paused_for_data":{"unchecked":{"container":"c","trouble":{"error":"hush"}}}} => c can't start: hush, so the update is paused. It is not
        {"name_taken":"c"} => another container still has the name c
        {"held_back":"c"} => c can neither stay on its host nor leave it
        {"handover":{"container":"c","error":"e"}} => c stays the primary, because its handover has failed
        {"newest_away":{"volume":"v"}} => the newest data is in v, whose host is down or gone
        {"newest_is_gone":{"volume":"v"}} => the newest data was in v, which its host no longer has
        {"newest_has_ended":{"volume":"v"}} => the replica with the newest data, in v, has ended
        {"newest_above_scale":{"volume":"v","copies":3}} => the newest data is in v, so it needs 3 replicas to start
        {"only_empty":{"volume":"v"}} => no replica with data can run, and v is empty
        {"superseded":{"volume":"v"}} => the replica with v passes the test of x-primary, but gets no clients
        {"schedule":"no time zone"} => no time zone"#,
    );
}

#[test]
fn the_reasons_of_a_host_keep_their_names_and_sentences() {
    assert_stored::<Hold>(
        r#""lease_ending" => waits until the servers renew the lease of this host
        {"stray_container":"c"} => waits until c has stopped
        {"lost_data":{"volume":"v","is_older":false}} => its volume v is gone
        {"lost_data":{"volume":"v","path":"/data","is_older":true}} => its anonymous volume at /data has older
        {"foreign_writer":{"container":"c","volume":"v"}} => the container c, which Portolan did not start, writes to its volume v
        "unresponsive" => is in an unknown state
        {"data":"fenced"} => waits for a quorum: this host has stopped the project
        {"data":"not_active"} => waits until this host is the active host of x-standby
        {"data":"closed"} => waits until the data of x-standby is ready on this host
        {"data":{"failing":"no space"}} => waits for the data of x-standby: no space
        {"data":{"lost":["db"]}} => waits for data that the snapshot of the failover lacks
        "template" => waits until this host has read its settings
        "image" => waits until this host has pulled its image
        "take_over" => waits until this host has all images of the project
        "rollout_check" => waits until the new container works
        {"call":"stop"} => waits until the running container has stopped
        "retry" => waits for the next attempt"#,
    );
}

#[test]
fn a_record_has_the_text_where_earlier_releases_read_it() {
    let mut progress = Progress::default();
    progress.waiting.insert("web".to_owned(), Reason::of(Awaited::PreStart));
    let stored = serde_json::to_value(&progress).unwrap();
    assert_eq!(stored["waiting"], json!({"web": "its steps of pre_start"}));
    assert_eq!(stored["waiting_details"], json!({"web": {"kind": "pre_start"}}));
    assert_eq!(stored.get("blocked_details"), None);
    assert_eq!(serde_json::from_value::<Progress>(stored).unwrap(), progress);

    let failure =
        Reason { sentence: Trouble::Unhealthy.sentence(), kind: Some(CheckFailure::DoesntWork) };
    let rollout_status = Some((4, RolloutStatus::Failed(failure)));
    let report =
        Report { rollout_status, hold: Some(Reason::of(Hold::Image)), ..Report::default() };
    let stored = serde_json::to_value(&report).unwrap();
    assert_eq!(stored["verdict"], json!([4, {"failed": "is unhealthy"}]));
    assert_eq!(stored["hold"], "waits until this host has pulled its image");
    assert_eq!(serde_json::from_value::<Report>(stored).unwrap(), report);
    assert_eq!(serde_json::to_value(Report::default()).unwrap().get("hold"), None);
}

#[test]
fn a_reason_of_an_earlier_or_a_later_release_keeps_its_sentence() {
    for details in
        [Value::Null, json!({"kind": {"moon": 1}}), json!([7]), json!({"before_error": 7})]
    {
        let stored = json!({"hold": "waits for the moon", "hold_details": details});
        let report: Report = serde_json::from_value(stored).unwrap();
        assert_eq!(report.hold, Some("waits for the moon".into()));
    }
}

#[test]
fn only_a_known_cause_of_an_error_remains() {
    for (error, expected) in [
        (r#"exec: "db -p hush": executable file not found in $PATH"#, "executable file not found"),
        ("post_start exited with 1: hush has not started: permission denied", "post_start exited"),
        ("hush can't start: hush", "an error that may quote secrets"),
    ] {
        let trouble = Trouble::Error(error.to_owned());
        let failure = Failure::Unchecked { container: "db-1".to_owned(), trouble };
        let shown = Blocker::UpdatePaused(failure).sentence().redacted();
        assert_eq!(shown, format!("db-1 can't start: {expected}{DETAILS}"));
    }

    let plain = "db-1 can't start: this is no error of a host";
    assert_eq!(Sentence::from(plain).redacted(), plain, "our own words decide nothing");
    let escaped = Sentence::quoting("it said hu\\sh".to_owned(), Some("hush"));
    assert_eq!(escaped.redacted(), format!("an error that may quote secrets{DETAILS}"));
}

#[test]
fn a_reader_gets_no_error_whatever_words_come_before_it() {
    let sentence = Sentence::quoting("Köln refuses it: hush".to_owned(), Some("hush"));
    let mut progress = Progress::default();
    for service in ["web", "before_error", "why_details"] {
        progress
            .blocked
            .insert(service.to_owned(), Reason { sentence: sentence.clone(), kind: None });
    }
    let failed = RolloutStatus::Failed(Reason { sentence: sentence.clone(), kind: None });
    let report = Report { rollout_status: Some((1, failed)), ..Report::default() };
    let records = (progress, report, Setback { why: sentence, ..Setback::default() });

    // The records go through the store, as they do on their way to a reader.
    let stored = serde_json::to_string(&records).unwrap();
    let records: (Progress, Report, Setback) = serde_json::from_str(&stored).unwrap();
    let mut view = serde_json::to_value(records).unwrap();
    Mask::new(&[]).view(&mut view);
    assert!(!view.to_string().contains("hush"), "{view}");
    assert_eq!(
        view[2]["why"],
        format!("Köln refuses it: an error that may quote secrets{DETAILS}")
    );
}

#[test]
fn a_mark_that_an_earlier_release_has_kept_beside_its_own_text_does_not_count() {
    let stored = json!({"why": "c can't start: hush", "why_details": {"before_error": "a much longer name can't start: "}});
    let setback: Setback = serde_json::from_value(stored).unwrap();
    assert_eq!(setback.why.quoted_error(), Some("hush"));
}
