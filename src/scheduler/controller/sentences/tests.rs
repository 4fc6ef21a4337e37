//! Compares all readers with `expected.txt`. With `UPDATE_SENTENCES=1`, the test writes that file.

use std::fmt::Write as _;
use std::time::Duration;

use fleet_types::api::ProjectView;
use fleet_types::mask::Mask;
use fleet_types::outcome::{Expectation, Observation, OutcomeTracker};
use fleet_types::overview::{FleetOverview, Focus};
use fleet_types::{State, Summary};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::situations;
use crate::{admin, alerts, overview};

#[test]
fn each_reader_has_its_sentence_for_each_situation() {
    let mut found = String::new();
    for situation in situations::all() {
        writeln!(found, "{}\n{}", situation.name, readings(&situation.state())).unwrap();
    }

    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/sentences/expected.txt");
    if std::env::var_os("UPDATE_SENTENCES").is_some() {
        std::fs::write(path, &found).unwrap();
    }
    let expected = std::fs::read_to_string(path).unwrap();
    for (found, expected) in found.split("\n\n").zip(expected.split("\n\n")) {
        assert_eq!(found, expected, "if the change is intended, set UPDATE_SENTENCES=1");
    }
    assert_eq!(found.len(), expected.len());
}

#[test]
fn no_answer_to_a_reading_token_quotes_the_error_of_a_host() {
    let focus = Focus { project: "p".to_owned(), ..Focus::default() };
    for situation in situations::all() {
        let state = situation.state();
        let answers = (view(&state), overview::project(&state, &focus), page(&state));
        let text = serde_json::to_string(&masked(&answers)).unwrap();
        assert!(!text.contains("hush"), "{}: {text}", situation.name);
    }
}

/// A line for each reader that has something to say.
fn readings(state: &State) -> String {
    let view = view(state);
    let page = page(state);
    let summary = Summary::of(state);
    let counts = [summary.running, summary.unplaced, summary.failing, summary.restarting];

    let mut lines = vec![
        ("ps", ps(&view)),
        ("counts", format!("{counts:?}, page {}", page.projects["p"].tally.failing)),
    ];
    lines.extend(summary.problems.into_iter().map(|problem| ("status", problem)));
    lines.extend(obstacles(&view, false).into_iter().map(|obstacle| ("up", obstacle)));
    lines.extend(obstacles(&view, true).into_iter().map(|obstacle| ("up --wait", obstacle)));
    lines.extend(alerts::of_services(state).into_iter().map(|alert| ("alert", alert)));

    // A token that only reads gets the same sentences, unless they quote a secret.
    let shown = masked(&view);
    if ps(&shown) != ps(&view) {
        lines.push(("reader's ps", ps(&shown)));
    }
    for (finding, shown) in page.problems.iter().zip(masked(&page).problems) {
        if finding.text != shown.text {
            lines.push(("reader's page", shown.text.as_str().to_owned()));
        }
    }

    lines
        .into_iter()
        .fold(String::new(), |all, (reader, text)| all + "  " + reader + ": " + &text + "\n")
}

fn view(state: &State) -> ProjectView {
    admin::project_view(state, "p", 0).unwrap()
}

fn page(state: &State) -> FleetOverview {
    overview::fleet(state, &Summary::count(state).1)
}

fn ps(view: &ProjectView) -> String {
    let container = &view.containers[0];
    format!("{} | {}", container.state(), view.reason(container))
}

/// The obstacles with which `up` fails within an hour, each with its time.
fn obstacles(view: &ProjectView, needs_health: bool) -> Vec<String> {
    let expectation = Expectation { revision: 1, needs_health, ..Expectation::default() };
    let mut tracker = OutcomeTracker::new(expectation);
    for seconds in [0, 2, 5, 15, 30, 45, 3600] {
        if let Some(outcome) =
            tracker.observe(&Observation::from(view), Duration::from_secs(seconds))
        {
            let all = outcome.obstacles().iter();
            return all.map(|obstacle| format!("after {seconds} s, {obstacle}")).collect();
        }
    }
    vec!["waits".to_owned()]
}

/// An answer as a token gets it that only reads the project.
fn masked<T: Serialize + DeserializeOwned>(answer: &T) -> T {
    let mut json = serde_json::to_value(answer).unwrap();
    Mask::new(&[]).view(&mut json);
    serde_json::from_value(json).unwrap()
}
