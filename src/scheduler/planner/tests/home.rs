//! A service never starts on empty data in place of lost data.

use fleet_types::api::{Change, Relocation};
use fleet_types::volumes::VolumeChange;
use fleet_types::{Host, Project, Summary, Wanted};
use serde_json::{Value, json};

use crate::check::check;
use crate::plan::{Plan, plan};
use crate::testing::{Fleet, on};
use crate::transfers::{self, relocation};
use fleet_commands::{Given, apply};

fn with_folder() -> Value {
    json!({"db": {"placement": {"home": "mounts ./pgdata"}}, "web": {}})
}

impl Fleet {
    fn remove_host(&mut self, host: &str) {
        self.state.hosts.remove(host);
        self.state.live.remove(host);
        self.state.statuses.get_mut("p").unwrap().remove(host);
    }

    /// Another machine joins under this name.
    fn add_namesake(&mut self, host: &str) {
        self.state.hosts.insert(host.to_owned(), Host { id: "new".to_owned(), ..Host::default() });
        self.state.live.insert(host.to_owned());
    }

    pub(super) fn relocation(&self, host: &str) -> Result<Relocation, String> {
        let blob = |id: &str| self.blobs.get(id).cloned();
        let given = Given { first: Project::default(), now: 0, blob: &blob };
        let changed = apply(&self.state, "p", &Change::Home(host.to_owned()), &given);
        changed
            .and_then(|changed| relocation(&self.state, ("p", &changed.project), &given))
            .map_err(|refusal| refusal.to_string())
    }
}

#[test]
fn a_new_machine_with_the_old_name_is_not_the_home_host() {
    for (is_stored_earlier, is_seen_gone) in
        [(false, false), (false, true), (true, false), (true, true)]
    {
        let mut fleet = Fleet::new(2);
        fleet.up(&with_folder());
        if is_stored_earlier {
            fleet.state.projects.get_mut("p").unwrap().home_id = None;
            let assignment = fleet.state.assignments.get_mut("p").unwrap().get_mut("h1").unwrap();
            assignment.instances.values_mut().for_each(|instance| instance.host_id = None);
            fleet.cut(&[], 0);
            assert_eq!(fleet.steps.len(), 0, "the upgrade orders nothing");
        }
        fleet.remove_host("h1");
        if is_seen_gone {
            fleet.settle();
        } else {
            let db = &fleet.state.assignments["p"]["h1"].instances["p-db-1"];
            assert!(db.is_of_other_machine("new"), "so the new machine ignores it");
        }
        fleet.add_namesake("h1");
        fleet.up(&with_folder());
        assert_eq!((fleet.hosts("db"), fleet.hosts("web").len()), (String::new(), 2));
        assert!(fleet.progress().unplaced["p-db-1"].contains("\"portolan compose home HOST\""));
        fleet.change(&Change::Home("h1".to_owned()));
        assert_eq!(fleet.hosts("db"), "h1");
    }
}

#[test]
fn a_home_host_that_has_left_before_the_upgrade_is_not_found_again_by_its_name() {
    let mut fleet = Fleet::new(2);
    fleet.up(&with_folder());
    fleet.state.projects.get_mut("p").unwrap().home_id = None;
    fleet.remove_host("h1");
    fleet.settle();
    fleet.add_namesake("h1");
    fleet.settle();
    assert_eq!(fleet.hosts("db"), "");
}

#[test]
fn the_checker_keeps_a_service_with_a_folder_on_its_machine() {
    let mut fleet = Fleet::new(2);
    fleet.submit(&Fleet::deployment(&json!({"db": with_folder()["db"]})));
    let good = plan(&fleet.state, ["p"], 1).remove(0);
    let assignments = [("h2".to_owned(), good.assignments["h1"].clone())].into();
    let elsewhere = check(&fleet.state, &Plan { assignments, ..good.clone() });
    assert_eq!(elsewhere[0].rule, "it needs the home host");
    fleet.add_namesake("h1");
    assert_eq!(check(&fleet.state, &good)[0].rule, "its host has only the name of the home host");
}

#[test]
fn a_new_home_host_gets_the_volumes_the_paths_and_the_single_copies() {
    let mut fleet = Fleet::new(3);
    let mut project = with_folder();
    project["store"] = json!({"placement": {"volumes": ["data"]}});
    project["fixed"] = json!({"placement": {"volumes": ["kept"], "constraints": on("h1")}});
    let Change::Up(mut deployment) = Fleet::deployment(&project) else { unreachable!() };
    let mounts = json!({
        "Binds": ["/srv/p/pgdata:/data:rw", "/srv/big:/big:ro,z", "/run/docker.sock:/s:rw", "data:/d:rw"],
        "Mounts": [{"Type": "bind", "Source": "/srv/long", "Target": "/long"}],
    });
    let request = &mut deployment.services.get_mut("db").unwrap().template.request;
    request.insert("HostConfig".to_owned(), mounts);
    fleet.change(&Change::Up(deployment));
    assert_eq!(fleet.relocation("h1"), Ok(Relocation::default()));
    assert!(fleet.relocation("h9").unwrap_err().contains("no host"));

    let Relocation { from, is_reachable, paths, moves, unmoved, .. } =
        fleet.relocation("h2").unwrap();
    let paths: Vec<_> = paths.iter().map(|(path, used)| (&**path, used.is_written)).collect();
    assert_eq!(paths, [("/srv/big", false), ("/srv/long", true), ("/srv/p/pgdata", true)]);
    assert_eq!((from.as_deref(), is_reachable), (Some("h1"), true));
    assert_eq!(moves, [["data".to_owned()].into()]);
    assert!(unmoved["kept"].contains("doesn't meet node.hostname == h1"));
    fleet.change(&Change::Home("h2".to_owned()));
    assert_eq!(["db", "web", "store"].map(|service| fleet.hosts(service)), ["h2", "h2", "h1"]);
}

#[test]
fn an_empty_twin_is_a_problem_and_never_takes_the_place_of_a_lost_volume() {
    for twin in ["h1", "h2"] {
        let mut fleet = Fleet::new(2);
        fleet.up(&json!({"db": {"placement": {"volumes": ["data"]}}}));
        let add_twin = |fleet: &mut Fleet| {
            fleet.state.hosts.get_mut(twin).unwrap().volumes.insert("data".to_owned(), None);
        };
        add_twin(&mut fleet);
        let problems = Summary::of(&fleet.state).problems.concat();
        assert_eq!(problems.contains("\"portolan volume rm --host h2 data\""), twin == "h2");
        fleet.remove_host("h1");
        fleet.add_namesake("h1");
        add_twin(&mut fleet);
        fleet.settle();
        assert!(fleet.progress().unplaced["p-db-1"].contains("which may be empty"));
        let forget = VolumeChange::Forget("data".to_owned());
        let (update, _) = transfers::apply(&fleet.state, &forget, (0, 0)).unwrap();
        fleet.state.transfers = update.transfers;
        fleet.state.volumes.clear();
        fleet.settle();
        assert_eq!(fleet.hosts("db"), twin);
    }
}

#[test]
fn a_copy_that_writes_to_a_path_of_a_lost_host_waits_for_its_owner() {
    let mut fleet = Fleet::new(2);
    let placement =
        json!({"stays": "writes to /srv", "stays_for": "named", "constraints": on("h2")});
    let project = json!({"db": {"placement": placement}});
    fleet.up(&project);
    fleet.remove_host("h2");
    fleet.settle();
    fleet.add_namesake("h2");
    fleet.up(&project);
    assert_eq!(fleet.steps.len(), 0);
    assert!(fleet.progress().stuck["p-db-1"].contains("--force-recreate db"));
    let Change::Up(mut deployment) = Fleet::deployment(&project) else { unreachable!() };
    deployment.recreate.insert("db".to_owned());
    fleet.change(&Change::Up(deployment));
    assert_eq!(fleet.ordered(Wanted::Run), ["db-1"]);
}
