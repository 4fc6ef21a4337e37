//! The planner and the checker agree on the rules of placement. [`Fleet`] has each plan checked.

use fleet_types::Platform;
use serde_json::{Value, json};

use crate::check::check;
use crate::fit::Rules;
use crate::plan::{mix, plan};
use crate::testing::Fleet;

/// The spellings in one row are the same value, and differ from those in all other rows.
const SPELLINGS: [&[&str]; 8] = [
    &["Köln", "KÖLN", "köln"],
    &["Koln", "\u{212a}OLN"],
    &["straße", "STRAẞE"],
    &["strasse", "STRASSE", "ſtraſſe"],
    &["οδος", "ΟΔΟΣ", "οδοσ"],
    &["İzmir", "İZMIR"],
    &["ızmir"],
    &["izmir", "IZMIR"],
];

fn in_zone(zone: &str, is_equal: bool) -> Value {
    json!([{"attribute": {"label": "zone"}, "is_equal": is_equal, "value": zone}])
}

/// Returns a row of [`SPELLINGS`], and one of its spellings.
fn draw(seed: u64, purpose: &str) -> (usize, &'static str) {
    let number = usize::try_from(mix(seed, purpose) >> 40).unwrap();
    let row = number % SPELLINGS.len();
    (row, SPELLINGS[row][number / SPELLINGS.len() % SPELLINGS[row].len()])
}

#[test]
fn a_label_meets_a_constraint_in_another_case() {
    for (is_equal, hosts) in [(false, "h2 h2"), (true, "h1 h1")] {
        let mut fleet = Fleet::new(2);
        fleet.label("h1", "Köln");
        fleet.up(&json!({"web": {"replicas": 2, "placement": {"constraints": in_zone("KÖLN", is_equal)}}}));
        assert_eq!(fleet.hosts("web"), hosts);
    }
}

#[test]
fn the_checker_accepts_every_plan_on_hosts_with_odd_labels() {
    for seed in 0..60 {
        let (wanted, zone) = draw(seed, "constraint");
        let is_equal = seed % 2 == 0;
        let placement = json!({"constraints": in_zone(zone, is_equal), "spread_over": [{"label": "zone"}], "copies_a_host": 1});
        let services = json!({
            "web": {"replicas": 6, "placement": placement},
            "each": {"is_global": true, "placement": {"constraints": in_zone(zone, is_equal)}},
        });
        let mut fleet = Fleet::new(6);

        // The second round changes the labels under running containers. h6 never has one.
        for round in 0..2 {
            let mut fitting = Vec::new();
            for host in ["h1", "h2", "h3", "h4", "h5"] {
                let (row, label) = draw(seed, &format!("{host} in round {round}"));
                fleet.label(host, label);
                if (row == wanted) == is_equal {
                    fitting.push(host);
                }
            }
            if !is_equal {
                fitting.push("h6");
            }

            fleet.up(&services);
            assert_eq!(fleet.hosts("each"), fitting.join(" "), "seed {seed}");
            // A replica without another host stays where it is, so only the first round is exact.
            if round == 0 {
                assert_eq!(fleet.hosts("web"), fitting.join(" "), "seed {seed}");
            }
        }
    }
}

#[test]
fn the_checker_refuses_a_new_container_on_a_host_that_does_not_fit() {
    let mut fleet = Fleet::new(1);
    let image = json!({"platforms": [Platform::default()]});
    let placement = json!({"constraints": in_zone("KÖLN", false)});
    fleet.submit(&Fleet::deployment(&json!({"web": {"image": image, "placement": placement}})));
    let plan = plan(&fleet.state, ["p"], 1).remove(0);
    assert_eq!(check(&fleet.state, &plan), []);

    fleet.state.hosts.get_mut("h1").unwrap().platform.architecture = "arm64".to_owned();
    assert_eq!(check(&fleet.state, &plan)[0].rule, "its host can't run the image");

    fleet.label("h1", "Köln");
    assert_eq!(check(&fleet.state, &plan)[0].rule, "its host doesn't meet a constraint");
}

#[test]
fn a_host_takes_replicas_up_to_the_limit() {
    let mut fleet = Fleet::new(1);
    fleet.up(&json!({"web": {"placement": {"copies_a_host": 2}}}));
    let project = &fleet.state.projects["p"];
    let rules = Rules {
        state: &fleet.state,
        project_name: "p",
        project,
        service: &project.services["web"],
    };

    for (present, added, refused_at) in
        [(1, 1, None), (0, 2, None), (2, 1, Some(2)), (1, 2, Some(2)), (3, 1, Some(3))]
    {
        let expected = refused_at
            .map(|count| format!("has {count} of these containers, and may have no more"));
        let found = rules.allows_replicas(present, added).err().map(|unfit| unfit.to_string());
        assert_eq!(found, expected, "{present} and {added}");
    }
}

#[test]
fn the_limit_of_replicas_also_holds_on_a_host_that_is_no_choice() {
    let mut fleet = Fleet::new(2);
    fleet.up(
        &json!({"web": {"replicas": 3, "placement": {"copies_a_host": 2, "home": "mounts ./a"}}}),
    );
    assert_eq!(fleet.hosts("web"), "h1 h1");
    assert!(fleet.progress().unplaced["p-web-3"].contains("h1 has 2 of these containers"));
}
