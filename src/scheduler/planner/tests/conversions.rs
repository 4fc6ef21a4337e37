//! A volume gains or loses `x-per-copy`.

use fleet_types::Wanted;
use fleet_types::api::Change;
use fleet_types::standby::Rule;
use fleet_types::volumes::{ConversionPlan, Step, VolumeChange};
use serde_json::{Value, json};

use super::newest::{deployed, replicating};
use crate::WorkError;
use crate::testing::{Fleet, database, places};
use crate::transfers::{Facts, advance, assume_converted};

pub(super) fn single() -> Value {
    json!({"db": {"placement": {"volumes": ["data"]}}})
}

fn plan(fleet: &Fleet, file: &Value) -> Result<ConversionPlan, String> {
    let Change::Up(deployment) = Fleet::deployment(file) else { unreachable!() };
    let plans = assume_converted(&mut fleet.state.clone(), "p", &deployment);
    plans.map(|mut plans| plans.remove(0)).map_err(|refusal| refusal.to_string())
}

/// Takes the steps of `up --convert` until the data is copied, which ends with this result.
pub(super) fn convert(fleet: &mut Fleet, file: &Value, result: Result<(), String>) -> Step {
    let ConversionPlan { services, conversion, transfer } = plan(fleet, file).unwrap();
    let begin = VolumeChange::Convert(conversion);
    assert!(services.is_empty() || fleet.command(&begin).is_err());
    if !services.is_empty() {
        fleet.change(&Change::Remove { services, volumes: false });
    }
    fleet.command(&begin).unwrap();
    assert!(fleet.refusal(&Fleet::deployment(file)).contains("under way"));

    let host = fleet.state.hosts.get_mut(&transfer.to).unwrap();
    host.volumes.extend(transfer.renames.into_values().map(|name| (name, None)));
    let facts =
        Facts { results: [(7, result.map_err(WorkError::Failed))].into(), ..Facts::default() };
    while let Some(update) = advance(&fleet.state, &facts) {
        fleet.write(update);
    }

    // The hosts rename their old data.
    for (host, names) in std::mem::take(&mut fleet.state.transfers.leftovers) {
        fleet.state.hosts.get_mut(&host).unwrap().volumes.retain(|name, _| !names.contains(name));
    }
    fleet.state.transfers.list.pop().unwrap().step
}

#[test]
fn the_first_copy_gets_the_data_and_leads_before_the_others_start() {
    let mut fleet = Fleet::new(3);
    fleet.up(&single());
    let host = fleet.hosts("db");
    assert!(fleet.refusal(&Fleet::deployment(&replicating(3))).contains("--convert"));

    assert_eq!(convert(&mut fleet, &replicating(3), Ok(())), Step::Done);
    assert!(fleet.refusal(&Fleet::deployment(&single())).contains("--convert"));
    fleet.up(&replicating(3));
    assert_eq!(fleet.ordered(Wanted::Run), ["db-1", "db-2 db-3"]);
    assert_eq!(places(&fleet)[&1], host);
}

#[test]
fn the_single_volume_gets_the_newest_data_also_after_down() {
    for is_down in [false, true] {
        let mut fleet = deployed();
        let host = places(&fleet)[&3].clone();
        if is_down {
            fleet.change(&Change::Down { volumes: false, only: None });
        }
        assert!(fleet.refusal(&Fleet::deployment(&single())).contains("--convert"));
        assert_eq!(plan(&fleet, &single()).unwrap().transfer.names(), "data-3");

        assert_eq!(convert(&mut fleet, &single(), Ok(())), Step::Done);
        fleet.up(&single());
        assert_eq!(fleet.hosts("db"), host);
        assert_eq!(fleet.state.volumes.keys().collect::<Vec<_>>(), ["data"]);
    }
}

#[test]
fn after_a_failure_only_the_former_file_starts() {
    let mut fleet = deployed();
    let step = convert(&mut fleet, &single(), Err("the disk is full".to_owned()));
    assert!(matches!(step, Step::Failed(_)));

    assert!(fleet.refusal(&Fleet::deployment(&single())).contains("--convert"));
    fleet.up(&replicating(3));
    assert_eq!(fleet.ordered(Wanted::Run), ["db-3", "db-1 db-2"]);
}

#[test]
fn an_older_volume_with_the_new_name_is_never_taken_for_the_data() {
    let mut fleet = deployed();
    let volumes = &mut fleet.state.hosts.get_mut("h1").unwrap().volumes;
    volumes.insert("data".to_owned(), Some("p".to_owned()));
    assert!(fleet.refusal(&Fleet::deployment(&single())).contains("--convert"));

    fleet.change(&Change::Down { volumes: false, only: None });
    assert!(plan(&fleet, &single()).unwrap_err().contains("either may be newer"));
}

#[test]
fn the_conversion_for_a_standby_allows_a_new_volume() {
    let Change::Up(mut deployment) = Fleet::deployment(&single()) else { unreachable!() };
    let mut fleet = Fleet::new(3);
    assert!(assume_converted(&mut fleet.state, "p", &deployment).is_err());

    deployment.standby = Some(Rule::default());
    assert!(assume_converted(&mut fleet.state, "p", &deployment).unwrap().is_empty());
}

#[test]
fn a_conversion_that_could_lose_data_is_refused_before_anything_stops() {
    let mut shared = single();
    shared["db"]["replicas"] = 3.into();
    assert!(plan(&deployed(), &shared).unwrap_err().contains("give it one replica"));

    let mut fleet = deployed();
    fleet.cut(&[&places(&fleet)[&1]], 600);
    assert!(plan(&fleet, &single()).unwrap_err().contains("is down"));

    let mut shards = Fleet::new(3);
    shards.up(&database(3));
    assert!(plan(&shards, &single()).unwrap_err().contains("no replica is known to have all data"));

    let mut fleet = Fleet::new(3);
    fleet.up(&json!({"db": single()["db"], "reports": single()["db"]}));
    let other_name = json!({"db": {"placement": {"copy_volumes": {"pg-{{.Task.Slot}}": {}}}}});
    assert!(plan(&fleet, &other_name).unwrap_err().contains("would start empty"));
    assert!(plan(&fleet, &database(3)).unwrap_err().contains("without x-primary"));
    assert!(plan(&fleet, &replicating(3)).unwrap_err().contains("reports has the volume too"));
}
