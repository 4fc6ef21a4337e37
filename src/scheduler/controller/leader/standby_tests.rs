//! `x-standby`, with hosts that do at once what the record asks.

use client::Raw;
use fleet_types::api::{Change, Deployment};
use fleet_types::standby::{
    Condition, Contact, ConversionStep, Gap, Inability, Manual, Part, Rule, SnapshotId, Standby,
    StandbyReport, Support, SwitchStep, condition,
};
use fleet_types::template::NamedVolume;
use fleet_types::volumes::{AnonymousVolume, Intent, Kind, Luggage, VolumeChange};
use fleet_types::{Feature, Project, Standing, Wanted};
use serde_json::json;

use fleet_commands::Given;
use planner::standby::{self, Facts};
use planner::testing::{Fleet, on};

type Edit<T> = fn(&mut T);

/// A fleet with the project `p`.
struct Case {
    fleet: Fleet,
    /// Why the next copy fails.
    copy_error: Option<&'static str>,
    /// The host that gets no snapshot.
    starved: &'static str,
    /// Whether the last snapshot of a planned move arrives.
    flushes: bool,
}

fn automatic() -> Rule {
    Rule { max_loss_ms: Some(30_000), ..Rule::default() }
}

/// A database with a named volume, uploads in a bind mount, a cache in an image's volume, and a service without data.
fn deployment(rule: Option<Rule>) -> Deployment {
    let Change::Up(deployment) = Fleet::deployment(&json!({
        "db": {"placement": {"volumes": ["p_data"]}},
        "files": {"placement": {"home": "mounts ./uploads"}},
        "cache": {"image": {"volumes": ["/data"]}, "placement": {"stays": "its image", "stays_for": "anonymous"}},
        "web": {"replicas": 3},
    })) else {
        unreachable!()
    };

    let mut deployment = Deployment { standby: rule, knows_standby: true, ..*deployment };
    deployment.config_files = vec!["/srv/p/compose.yaml".to_owned()];
    bind(&mut deployment, "db", &["p_data:/db:rw"]);
    bind(
        &mut deployment,
        "files",
        &["/srv/p/uploads:/up:rw", "/srv/p/uploads/a:/a:rw", "/opt/keys:/k:ro"],
    );
    volume(&mut deployment).labels.insert("a".to_owned(), "b".to_owned());
    deployment
}

fn bind(deployment: &mut Deployment, service: &str, binds: &[&str]) {
    let request = &mut deployment.services.get_mut(service).unwrap().template.request;
    request.insert("HostConfig".to_owned(), json!({"Binds": binds}));
}

fn volume(deployment: &mut Deployment) -> &mut NamedVolume {
    let volumes = &mut deployment.services.get_mut("db").unwrap().template.volumes;
    volumes.entry("p_data".to_owned()).or_default()
}

fn up(deployment: Deployment) -> Change {
    Change::Up(Box::new(deployment))
}

fn converting(rule: Option<Rule>) -> Change {
    up(Deployment { converts_standby: true, ..deployment(rule) })
}

impl Case {
    fn new(hosts: usize) -> Self {
        let mut fleet = Fleet::new(hosts);
        for host in fleet.state.hosts.values_mut() {
            host.standby = Some(Support::default());
        }
        Self { fleet, copy_error: None, starved: "", flushes: true }
    }

    fn with(rule: Rule) -> Self {
        let mut case = Self::new(3);
        case.send(&up(deployment(Some(rule)))).unwrap();
        case
    }

    /// Stores a command as a server does, and returns its warnings.
    fn submit(&mut self, change: &Change) -> Result<Vec<String>, String> {
        let Fleet { state, blobs, .. } = &mut self.fleet;
        let home = state.standby("p").map_or("h1".to_owned(), |own| own.active.name.clone());
        let salt = format!("salt {}", blobs.len());
        let first = Project { home_id: Some(home.clone()), home, salt, ..Project::default() };
        let given = Given { first, now: 0, blob: &|id| blobs.get(id).cloned() };
        let changed =
            fleet_commands::apply(state, "p", change, &given).map_err(|why| why.to_string())?;

        blobs.extend(changed.blobs);
        let blob = |id: &str| -> Option<Raw> { blobs.get(id).cloned() };
        let commanded = standby::apply(state, ("p", &changed.project), change, &blob);
        let commanded = commanded.map_err(|why| why.to_string())?;
        state.projects.insert("p".to_owned(), changed.project);
        state.standbys.extend(commanded.record.map(|record| ("p".to_owned(), record)));
        self.fleet.steps.clear();
        Ok(commanded.warnings)
    }

    fn send(&mut self, change: &Change) -> Result<Vec<String>, String> {
        let warnings = self.submit(change)?;
        self.settle();
        Ok(warnings)
    }

    fn settle(&mut self) {
        for _ in 0..200 {
            self.fleet.seed += 1;
            let facts = Facts { random: self.fleet.seed << 11, ..Facts::default() };
            if let Some(step) = standby::step(&self.fleet.state, "p", &facts) {
                step.apply_to(&mut self.fleet.state, "p");
            } else if !self.fleet.step() && !self.answer() {
                return;
            }
        }
        panic!("the steps never end: {:?}", self.fleet.state.standbys);
    }

    /// Writes the reports of the hosts that are up. Returns whether one has changed.
    fn answer(&mut self) -> bool {
        let state = &mut self.fleet.state;
        let Some(record) = state.standbys.get("p").cloned() else { return false };
        let before = state.standby_reports.clone();
        let hears = state.live.contains(&record.active.name);
        let snapshot = SnapshotId { epoch: record.epoch, at_ms: 7000 };

        for host in state.live.clone() {
            let reports = state.standby_reports.entry("p".to_owned()).or_default();
            let report = reports.entry(host.clone()).or_default();
            (report.id, report.revision) = (record.id, record.revision);
            if host == record.active.name {
                report.is_candidate_recent = true;
                report.closed_for = record.switch.as_ref().map(|switch| switch.id);
                report.flushed = record.switch.as_ref().and_then(|switch| {
                    (switch.step == SwitchStep::Flushing && self.flushes)
                        .then_some((switch.id, snapshot))
                });
                match record.conversion.as_ref().map(|own| (own.id, own.step)) {
                    Some((id, ConversionStep::Copying)) => {
                        report.copied =
                            Some((id, self.copy_error.map_or(Ok(()), |why| Err(why.into()))));
                    }
                    Some((id, ConversionStep::Switching)) => report.converted = Some(id),
                    _ => {}
                }
            } else if hears {
                report.has_snapshot = host != self.starved;
                report.generation = record.generation;
                report.armed = Some(5);
                report.contact = Contact::Heard;
                report.newest = Some((snapshot, 9000));
            }
        }
        before != state.standby_reports
    }

    fn record(&self) -> &Standby {
        &self.fleet.state.standbys["p"]
    }

    fn report(&mut self, host: &str) -> &mut StandbyReport {
        self.fleet.state.standby_reports.get_mut("p").unwrap().get_mut(host).unwrap()
    }

    fn condition(&self) -> Condition {
        condition(&self.fleet.state, "p").unwrap()
    }

    /// The active host, the standby host, and the hosts of the services with data.
    fn roles(&self) -> String {
        let record = self.record();
        let standby = record.standby.as_ref().map_or("none", |host| &host.name);
        let services = ["db", "files", "cache"].map(|service| self.fleet.hosts(service));
        format!("{} {standby}: {}", record.active.name, services.join(" "))
    }

    /// The host has been gone for so many seconds, and h2 says this of it.
    fn lose(&mut self, host: &str, seconds: u64, contact: Contact) {
        self.report("h2").contact = contact;
        self.fleet.cut(&[host], seconds);
        self.settle();
    }

    fn set_drained(&mut self, host: &str) {
        self.fleet.state.settings.entry(host.to_owned()).or_default().is_drained = true;
        self.fleet.steps.clear();
        self.settle();
    }
}

#[test]
fn a_new_project_gets_a_standby_for_all_its_data_before_any_container_starts() {
    let mut case = Case::new(3);
    case.submit(&up(deployment(Some(automatic())))).unwrap();
    case.fleet.settle();
    assert_eq!(["db", "files", "cache"].map(|own| case.fleet.hosts(own)), ["", "", ""]);
    assert!(case.fleet.progress().is_busy);

    case.settle();
    assert_eq!(case.roles(), "h1 h2: h1 h1 h1");
    assert_eq!(case.fleet.hosts("web"), "h1 h2 h3");
    let parts: Vec<_> = case.record().parts.iter().map(Part::to_string).collect();
    assert_eq!(parts, ["volume p_data", "/srv/p/uploads", "the anonymous volumes of cache"]);
    assert_eq!(Vec::from_iter(&case.record().other_paths), ["/opt/keys"]);
    assert_eq!(case.fleet.state.volumes["p_data"].host, "h1");
    assert!(!case.condition().is_problem() && !case.fleet.progress().is_busy);

    // The same files again wake no host.
    let before = case.record().clone();
    case.send(&up(deployment(Some(automatic())))).unwrap();
    assert_eq!(*case.record(), before);
}

#[test]
fn existing_data_moves_in_and_out_only_with_convert_and_while_its_services_are_stopped() {
    let mut case = Case::new(3);
    case.send(&up(deployment(None))).unwrap();
    assert!(case.fleet.state.standbys.is_empty());

    assert!(case.send(&up(deployment(Some(automatic())))).unwrap_err().contains("--convert"));
    case.send(&converting(Some(automatic()))).unwrap();
    assert_eq!(case.fleet.ordered(Wanted::Stop), ["cache-1 db-1 files-1"]);
    assert_eq!(case.roles(), "h1 h2: h1 h1 h1");

    // An older command line neither ends the standby nor fails.
    case.send(&up(Deployment { knows_standby: false, converts_standby: true, ..deployment(None) }))
        .unwrap();
    assert_eq!(case.record().parts.len(), 3);

    assert!(case.send(&up(deployment(None))).unwrap_err().contains("--convert"));
    case.send(&converting(None)).unwrap();
    assert_eq!(case.fleet.ordered(Wanted::Stop), ["cache-1 db-1 files-1"]);
    assert!(case.fleet.state.standbys.is_empty());
    assert!(!case.fleet.state.assignments["p"]["h1"].instances["p-db-1"].spec.uses_standby);
}

#[test]
fn anonymous_volumes_that_a_move_has_left_without_a_container_refuse_the_conversion() {
    let mut case = Case::new(3);
    case.send(&up(deployment(None))).unwrap();
    let assignments = case.fleet.state.assignments.get_mut("p").unwrap();
    let cache = assignments.values_mut().find_map(|own| own.instances.get_mut("p-cache-1"));
    let volumes = [("/data".to_owned(), "v".to_owned())].into();
    cache.unwrap().luggage = Some(Luggage { transfer: 1, volumes });

    let refusal = case.submit(&converting(Some(automatic()))).unwrap_err();
    assert!(refusal.contains("p-cache-1 without a container"), "{refusal}");
}

#[test]
fn anonymous_volumes_on_another_host_are_given_up_only_if_they_cannot_move() {
    let mut case = Case::new(3);
    let mut plain = deployment(None);
    let constraints = serde_json::from_value(on("h2")).unwrap();
    plain.services.get_mut("cache").unwrap().service.placement.constraints = constraints;
    case.send(&up(plain)).unwrap();
    let refusal = case.submit(&converting(Some(automatic()))).unwrap_err();
    assert!(refusal.contains("compose rm --stop cache"), "{refusal}");

    let volume = AnonymousVolume { name: "v".to_owned(), is_empty: false };
    case.fleet.report("p-cache-1").anonymous = [("/data".to_owned(), volume)].into();
    let refusal = case.submit(&converting(Some(automatic()))).unwrap_err();
    assert!(
        refusal.ends_with("\"portolan volume move p-cache-1 h1\" brings them there"),
        "{refusal}"
    );
}

#[test]
fn after_a_failed_conversion_the_services_run_on_their_plain_data() {
    let mut case = Case::new(3);
    case.send(&up(deployment(None))).unwrap();
    case.copy_error = Some("the disk is full");
    case.send(&converting(Some(automatic()))).unwrap();

    let db = &case.fleet.state.assignments["p"]["h1"].instances["p-db-1"];
    assert_eq!((db.wanted, db.spec.uses_standby), (Wanted::Run, false));
    assert!(case.fleet.progress().errors.first().unwrap().ends_with("the disk is full"));
    assert!(matches!(case.condition(), Condition::Failed { .. }));

    case.copy_error = None;
    case.send(&converting(Some(automatic()))).unwrap();
    assert!(!case.condition().is_problem() && case.fleet.progress().errors.is_empty());
}

#[test]
fn what_a_standby_cannot_keep_is_refused_with_the_reason() {
    let cases: [(Edit<Deployment>, &str); 9] = [
        (|own| volume(own).is_external = true, "it is external"),
        (|own| volume(own).driver = "nas".to_owned(), "x-shared"),
        (|own| drop(volume(own).options.insert("size".into(), "1G".into())), "driver_opts"),
        (|own| bind(own, "files", &["/:/host:rw"]), "belongs to the host"),
        (|own| bind(own, "files", &["/etc/passwd:/p:rw"]), "belongs to the host"),
        (|own| bind(own, "files", &["/srv/p:/app:rw"]), "contains the Compose file"),
        (|own| own.take_over = Some("h1".to_owned()), "Docker Compose still runs"),
        (|own| own.standby.as_mut().unwrap().after_ms = 1000, "out of range"),
        (
            |own| {
                bind(own, "web", &["/srv/p/uploads:/up:ro"]);
                own.services.get_mut("web").unwrap().service.is_global = true;
            },
            "web is global",
        ),
    ];
    for (change, reason) in cases {
        let mut wanted = deployment(Some(automatic()));
        change(&mut wanted);
        let refusal = Case::new(3).send(&up(wanted)).unwrap_err();
        assert!(refusal.contains(reason), "{refusal}");
    }

    let mut case = Case::new(3);
    let obstacle = Some("it lacks the program btrfs".to_owned());
    case.fleet.state.hosts.get_mut("h1").unwrap().standby =
        Some(Support { obstacle, root: (0, 0) });
    let refusal = case.send(&up(deployment(Some(automatic())))).unwrap_err();
    assert!(refusal.ends_with("it lacks the program btrfs"), "{refusal}");
}

#[test]
fn the_standby_host_has_to_fit() {
    let constraints = serde_json::from_value::<Vec<_>>(on("h3")).unwrap();
    assert_eq!(Case::with(Rule { constraints, ..automatic() }).roles(), "h1 h3: h1 h1 h1");

    let mut case = Case::new(3);
    case.fleet.state.hosts.get_mut("h2").unwrap().standby = None;
    case.fleet.state.hosts.get_mut("h3").unwrap().standby =
        Some(Support { obstacle: None, root: (9, 9) });
    case.send(&up(deployment(Some(automatic())))).unwrap();
    let sentence = case.condition().to_string();
    assert!(
        sentence.contains("h2: it runs an earlier release") && sentence.contains("h3: its Engine"),
        "{sentence}"
    );

    let mut case = Case::new(3);
    case.fleet.state.hosts.get_mut("h2").unwrap().capacity.memory = 1 << 30;
    let mut large = deployment(Some(automatic()));
    large.services.get_mut("db").unwrap().service.placement.reserved.memory = 2 << 30;
    case.send(&up(large)).unwrap();
    assert_eq!(case.roles(), "h1 h3: h1 h1 h1");
}

#[test]
fn a_drain_moves_the_data_only_after_the_last_snapshot_has_arrived() {
    let mut case = Case::with(Rule::default());
    case.flushes = false;
    case.set_drained("h1");
    assert_eq!(case.fleet.ordered(Wanted::Stop), ["cache-1 db-1 files-1"]);
    assert_eq!(case.roles(), "h1 h2: h1 h1 h1");
    assert!(case.fleet.progress().is_busy && case.fleet.progress().stuck.is_empty());

    // The services start again where they were, and the move is repeated later.
    case.fleet.state.now += 121;
    case.settle();
    assert_eq!(case.fleet.state.assignments["p"]["h1"].instances["p-db-1"].wanted, Wanted::Run);
    assert!(case.fleet.progress().stuck["p-db-1"].contains("was given up"));

    case.flushes = true;
    case.fleet.state.now += 120;
    case.settle();
    assert_eq!(case.roles(), "h2 h3: h2 h2 h2");
    let state = &case.fleet.state;
    assert_eq!([&state.projects["p"].home, &state.volumes["p_data"].host], ["h2", "h2"]);
    assert_eq!(case.record().failover, None);
}

#[test]
fn a_new_home_host_gets_its_snapshot_while_the_services_run_and_the_standby_stays() {
    let mut case = Case::with(automatic());
    case.starved = "h3";
    case.send(&Change::Home("h3".to_owned())).unwrap();
    assert_eq!(case.roles(), "h1 h2: h1 h1 h1");
    assert!(case.fleet.steps.is_empty() && case.fleet.state.projects["p"].home == "h1");

    case.starved = "";
    case.settle();
    assert_eq!(case.roles(), "h3 h1: h3 h3 h3");
}

#[test]
fn a_failover_waits_for_the_leader_and_for_the_standby_host() {
    for (seconds, contact, roles) in [
        (53, Contact::Gone, "h1 h2: h1 h1 h1"),
        (600, Contact::Missed, "h1 h2: h1 h1 h1"),
        (600, Contact::Heard, "h1 h2: h1 h1 h1"),
        (600, Contact::Answering, "h1 h2: h1 h1 h1"),
        (600, Contact::Unattended, "h1 h2: h1 h1 h1"),
        (54, Contact::Gone, "h2 h3: h2 h2 h2"),
    ] {
        let mut case = Case::with(automatic());
        case.lose("h1", seconds, contact);
        assert_eq!(case.roles(), roles, "{seconds} s, {contact:?}");
    }

    let mut case = Case::with(automatic());
    case.lose("h1", 60, Contact::Gone);
    let failover = case.record().failover.clone().unwrap();
    assert_eq!(
        (failover.from.as_str(), failover.as_of_ms, failover.was_confirmed),
        ("h1", 9000, false)
    );

    // Nothing moves back.
    case.fleet.bring_back("h1");
    case.settle();
    assert_eq!(case.roles(), "h2 h3: h2 h2 h2");
    assert_eq!(case.record().released, []);
}

#[test]
fn a_part_that_the_snapshot_lacks_holds_only_its_services_until_a_confirmation() {
    let volume = Part::Volume("p_data".to_owned());
    let mut case = Case::with(automatic());
    case.lose("h1", 600, Contact::Gone);
    case.report("h2").lacking_part = Some((case.record().revision, volume.clone()));
    case.settle();
    "h1".clone_into(&mut case.fleet.state.volumes.get_mut("p_data").unwrap().host);

    // An ordinary `up`, as from CI, is no confirmation.
    for _ in 0..2 {
        assert_eq!(Vec::from_iter(case.record().users_of_lost_parts()), ["db"]);
        assert!(!case.record().parts.contains(&volume) && case.record().conversion.is_none());
        let text = case.condition().to_string();
        assert!(text.contains("volume p_data") && text.contains("up --convert"), "{text}");
        case.send(&up(deployment(Some(automatic())))).unwrap();
    }

    // The report of h2 is out of date by then, and takes the new data away no more.
    let warnings = case.send(&converting(Some(automatic()))).unwrap();
    assert!(warnings.concat().contains("without the data of volume p_data"), "{warnings:?}");
    assert!(case.record().lost_parts.is_empty() && !case.record().may_replace_lost_parts);
    assert!(case.record().parts.contains(&volume) && !case.condition().is_problem());
}

#[test]
fn a_part_that_is_moving_in_at_a_failover_does_not_begin_empty() {
    let mut case = Case::with(automatic());
    let mut larger = deployment(Some(automatic()));
    bind(&mut larger, "db", &["p_data:/db:rw", "/srv/p/logs:/logs:rw"]);
    case.submit(&up(larger)).unwrap();
    case.lose("h1", 600, Contact::Gone);
    assert!(case.condition().to_string().contains("before the project had /srv/p/logs"));
    assert_eq!(case.roles(), "h2 h3: h1 h2 h2", "db gets no container on h2");

    case.fleet.bring_back("h1");
    case.send(&Change::Down { volumes: true, only: None }).unwrap();
    assert!(case.fleet.state.standby("p").is_none());
}

#[test]
fn a_lost_part_that_leaves_the_file_and_returns_still_needs_a_confirmation() {
    let mut case = Case::with(automatic());
    let mut larger = deployment(Some(automatic()));
    bind(&mut larger, "db", &["p_data:/db:rw", "/srv/p/logs:/logs:rw"]);
    case.submit(&up(larger.clone())).unwrap();
    case.lose("h1", 600, Contact::Gone);
    case.fleet.bring_back("h1");

    // This `--convert` confirms nothing, because no service uses the part.
    assert_eq!(case.send(&converting(Some(automatic()))).unwrap(), [""; 0]);
    assert!(!case.condition().is_problem(), "{}", case.condition());

    // Nor does a second failover forget it.
    case.report("h3").contact = Contact::Gone;
    case.fleet.cut(&["h2"], 600);
    case.settle();
    assert_eq!(case.record().active.name, "h3");

    case.send(&up(larger)).unwrap();
    assert_eq!(Vec::from_iter(case.record().users_of_lost_parts()), ["db"]);
    assert!(case.condition().to_string().contains("before the project had /srv/p/logs"));
}

#[test]
fn otherwise_only_a_confirmed_command_fails_over() {
    let cases: [(Rule, Edit<Case>, Manual); 6] = [
        (Rule::default(), |_| {}, Manual::NoMaxLoss),
        (automatic(), |case| case.report("h2").armed = None, Manual::TooFarBehind),
        (automatic(), |case| case.report("h1").disarmed = 5, Manual::TooFarBehind),
        (automatic(), |case| case.report("h2").generation -= 1, Manual::TooFarBehind),
        (
            automatic(),
            |case| case.fleet.state.hosts.get_mut("h1").unwrap().is_away = true,
            Manual::Unattended,
        ),
        (
            automatic(),
            |case| case.report("h1").present_paths = ["/opt/keys".to_owned()].into(),
            Manual::LacksPath("/opt/keys".to_owned()),
        ),
    ];
    for (rule, change, reason) in cases {
        let mut case = Case::with(rule);
        change(&mut case);
        case.lose("h1", 600, Contact::Gone);
        assert!(
            matches!(case.condition(), Condition::AwaitsCommand { why, .. } if why == reason),
            "{reason}"
        );
        assert!(case.send(&Change::Home("h2".to_owned())).unwrap_err().contains("-p p failover"));

        let warnings = case.send(&Change::Failover { epoch: 1, is_confirmed: false }).unwrap();
        assert!(warnings[0].contains("the writes after 1970-01-01 00:00:09 UTC"), "{warnings:?}");
        assert_eq!(case.roles(), "h1 h2: h1 h1 h1");

        assert!(case.send(&Change::Failover { epoch: 0, is_confirmed: true }).is_err());
        case.send(&Change::Failover { epoch: 1, is_confirmed: true }).unwrap();
        assert_eq!(case.roles(), "h2 h3: h2 h2 h2");
    }
}

#[test]
fn no_command_fails_over_from_a_host_that_answers() {
    let mut case = Case::with(Rule::default());
    case.lose("h1", 600, Contact::Answering);
    let refusal = case.send(&Change::Failover { epoch: 1, is_confirmed: true }).unwrap_err();
    assert!(refusal.contains("h1 still answers"), "{refusal}");
}

#[test]
fn a_lost_standby_host_is_replaced_but_one_that_reboots_is_not() {
    let mut case = Case::with(automatic());
    case.lose("h2", 59, Contact::Heard);
    assert_eq!(case.condition(), Condition::Down { host: "h2".to_owned() });

    case.lose("h2", 60, Contact::Heard);
    assert_eq!(case.roles(), "h1 h3: h1 h1 h1");
    assert_eq!(case.record().released[0].name, "h2");
}

#[test]
fn down_keeps_the_standby_and_down_with_volumes_keeps_only_the_bind_mounts() {
    let mut case = Case::with(automatic());
    let anonymous = case.record().users["cache"].clone();
    case.set_drained("h1");
    case.send(&Change::Down { volumes: false, only: None }).unwrap();
    assert!(case.fleet.state.projects.is_empty());

    case.send(&up(deployment(Some(automatic())))).unwrap();
    assert_eq!(case.roles(), "h2 h3: h2 h2 h2");
    assert_ne!(case.record().users["cache"], anonymous);

    case.copy_error = Some("the disk is full");
    case.send(&Change::Down { volumes: true, only: None }).unwrap();
    assert!(case.fleet.progress().stuck["p"].ends_with("the disk is full"));

    case.copy_error = None;
    case.submit(&Change::Down { volumes: true, only: None }).unwrap();
    let step = standby::step(&case.fleet.state, "p", &Facts::default()).unwrap();
    let kept = step.record.unwrap().conversion.unwrap().parts;
    assert_eq!(Vec::from_iter(kept), [Part::Path("/srv/p/uploads".to_owned())]);
    case.settle();
    let state = &case.fleet.state;
    assert!(state.projects.is_empty() && state.standbys.is_empty() && state.volumes.is_empty());
}

#[test]
fn a_volume_that_joins_later_stops_no_service() {
    let mut case = Case::with(automatic());
    let mut larger = deployment(Some(automatic()));
    bind(&mut larger, "db", &["p_data:/db:rw", "/srv/p/dumps:/dumps:rw"]);
    case.send(&up(larger)).unwrap();

    assert!(case.record().parts.contains(&Part::Path("/srv/p/dumps".to_owned())));
    assert_eq!(case.fleet.ordered(Wanted::Stop), [""; 0]);
}

#[test]
fn no_other_command_takes_a_volume_out_of_the_standby() {
    let mut case = Case::with(automatic());
    let (volumes, host) = (["p_data".to_owned()].into(), Some("h3".to_owned()));
    let moving = Intent { kind: Kind::Move, volumes, host, replaces: true };
    let restoring = Intent { kind: Kind::Restore, ..moving.clone() };
    case.lose("h1", 10, Contact::Missed);

    let changes = [
        VolumeChange::Try(moving),
        VolumeChange::Try(restoring),
        VolumeChange::Forget("p_data".into()),
    ];
    for change in changes {
        let refusal = planner::transfers::apply(&case.fleet.state, &change, (1, 1)).err().unwrap();
        assert!(refusal.to_string().starts_with("x-standby keeps p_data"), "{refusal}");
    }

    let other = Project { home: "h1".to_owned(), ..Project::default() };
    let refusal =
        standby::apply(&case.fleet.state, ("q", &other), &up(deployment(None)), &|_| None);
    assert!(refusal.unwrap_err().to_string().contains("project p keeps that"));
}

#[test]
fn a_restored_store_does_not_take_the_data_back_to_an_earlier_epoch() {
    let mut case = Case::with(automatic());
    let saved = case.fleet.state.clone();
    case.set_drained("h1");
    assert!(planner::snapshots::kept(&case.fleet.state, &saved).projects.contains("p"));

    case.fleet.state = saved;
    case.report("h2").live_epoch = Some(2);
    case.settle();
    assert_eq!((case.record().active.name.as_str(), case.record().epoch), ("h2", 2));
}

#[test]
fn a_later_machine_with_the_name_of_the_active_host_starts_nothing() {
    let mut case = Case::with(automatic());
    case.fleet.state.hosts.get_mut("h1").unwrap().id = "second".to_owned();
    case.report("h2").contact = Contact::Gone;
    case.fleet.settle();

    assert_eq!(case.fleet.state.standing_of(&case.record().active), Standing::Removed);
    assert_eq!(case.roles(), "h1 h2:   ");
    assert!(matches!(case.condition(), Condition::AwaitsCommand { why: Manual::Removed, .. }));
}

#[test]
fn a_confirmation_does_not_count_for_the_next_outage() {
    let mut case = Case::with(automatic());
    case.lose("h1", 5, Contact::Missed);
    case.send(&Change::Failover { epoch: 1, is_confirmed: true }).unwrap();
    assert!(case.record().is_failover_confirmed);

    case.fleet.state.live.insert("h1".to_owned());
    case.settle();
    case.report("h2").armed = None;
    case.lose("h1", 600, Contact::Gone);
    assert_eq!(case.record().active.name, "h1");
}

#[test]
fn a_candidate_that_is_down_keeps_the_last_snapshot() {
    let mut case = Case::with(automatic());
    let record = case.fleet.state.standbys.get_mut("p").unwrap();
    record.candidate = record.standby.take();
    case.fleet.state.hosts.get_mut("h1").unwrap().id = "second".to_owned();
    case.lose("h2", 5, Contact::Gone);

    assert!(case.record().released.is_empty() && !case.record().parts.is_empty());
}

#[test]
fn a_command_without_the_key_cannot_add_a_volume_of_another_host() {
    let mut case = Case::with(automatic());
    let placed = fleet_types::VolumeHost { host: "h3".to_owned(), ..Default::default() };
    case.fleet.state.volumes.insert("p_old".to_owned(), placed);

    let mut older = Deployment { knows_standby: false, ..deployment(None) };
    let volumes = &mut older.services.get_mut("db").unwrap().template.volumes;
    volumes.insert("p_old".to_owned(), NamedVolume::default());
    let refusal = case.submit(&up(older)).unwrap_err();
    assert!(refusal.contains("volume p_old is on h3"), "{refusal}");
}

#[test]
fn a_project_that_is_being_removed_can_fail_over() {
    let mut case = Case::with(Rule::default());
    case.lose("h1", 600, Contact::Gone);
    case.send(&Change::Down { volumes: true, only: None }).unwrap();
    case.send(&Change::Failover { epoch: 1, is_confirmed: true }).unwrap();
    assert_eq!(case.record().active.name, "h2");

    // The containers of the lost host hold "down" up, and "node rm" asks for the failover first.
    case.fleet.state.hosts.remove("h1");
    case.settle();
    assert!(case.fleet.state.projects.is_empty() && case.fleet.state.standbys.is_empty());
}

#[test]
fn a_move_that_a_command_waits_for_says_what_blocks_it() {
    let mut case = Case::with(automatic());
    case.report("h2").error = Some("the disk is full".to_owned());
    case.send(&Change::Home("h2".to_owned())).unwrap();

    assert!(case.fleet.progress().stuck["p"].ends_with("the disk is full"));
}

#[test]
fn a_host_without_its_engine_hands_over_and_loses_nothing() {
    for (seconds, active) in [(59, "h1"), (60, "h2")] {
        let mut case = Case::with(Rule::default());
        case.report("h1").live_epoch = Some(1);
        let state = &mut case.fleet.state;
        state.hosts.get_mut("h1").unwrap().problem = Some("no Engine".to_owned());
        state.down_for.insert("h1".to_owned(), std::time::Duration::from_secs(seconds));
        assert!(matches!(case.condition(), Condition::HandingOver { .. }));

        case.settle();
        assert_eq!((&*case.record().active.name, &case.record().failover), (active, &None));
    }
}

#[test]
fn a_host_without_the_newest_data_hands_over_as_far_as_the_rule_allows() {
    for (rule, inability, needs_command) in [
        (Rule::default(), Inability::Older, false),
        (Rule::default(), Inability::Failed, true),
        (automatic(), Inability::Failed, false),
        (automatic(), Inability::Failing, true),
    ] {
        let mut case = Case::with(rule);
        (case.flushes, case.report("h1").inability) = (false, Some(inability));
        case.settle();
        assert_eq!(case.record().active.name == "h1", needs_command, "{inability:?}");

        if needs_command {
            case.send(&Change::Failover { epoch: 1, is_confirmed: true }).unwrap();
        }
        assert!(case.roles().ends_with(": h2 h2 h2"), "{inability:?}: {}", case.roles());
        assert_eq!(case.record().failover.as_ref().unwrap().was_confirmed, needs_command);
    }
}

#[test]
fn a_host_that_answers_is_replaced_once_its_lease_in_the_kernel_has_ended() {
    for (contact, has_lease_ended, is_away, active) in [
        (Contact::Answering, true, false, "h2"),
        (Contact::Unattended, true, false, "h2"),
        (Contact::Answering, false, false, "h1"),
        (Contact::Answering, true, true, "h1"),
    ] {
        let mut case = Case::with(automatic());
        case.report("h2").has_lease_ended = has_lease_ended;
        case.fleet.state.hosts.get_mut("h1").unwrap().is_away = is_away;
        case.lose("h1", 600, contact);
        assert_eq!(case.record().active.name, active, "{contact:?}, {has_lease_ended}, {is_away}");
    }
}

#[test]
fn a_removed_host_is_replaced_although_another_machine_answers_at_its_address() {
    let mut case = Case::with(automatic());
    case.fleet.state.hosts.get_mut("h1").unwrap().id = "second".to_owned();
    case.report("h2").contact = Contact::Answering;
    case.submit(&Change::Failover { epoch: 1, is_confirmed: true }).unwrap();
    let step = standby::step(&case.fleet.state, "p", &Facts::default()).unwrap();
    assert_eq!(step.record.unwrap().active.name, "h2");
}

#[test]
fn the_brake_for_mass_failures_does_not_hold_a_fenced_takeover() {
    let mut case = Case::with(automatic());
    case.report("h2").contact = Contact::Gone;
    case.fleet.cut(&["h1", "h3"], 60);
    case.settle();
    case.fleet.cut(&["h1", "h3"], 61);
    case.settle();
    assert_eq!(case.roles(), "h2 none: h2 h2 h2");
}

#[test]
fn a_standby_host_with_other_data_at_a_path_is_not_ready() {
    let mut case = Case::with(automatic());
    case.report("h2").present_paths = ["/srv/p/uploads".to_owned()].into();
    assert!(case.condition().to_string().contains("other data at /srv/p/uploads"));

    case.lose("h1", 600, Contact::Gone);
    assert!(matches!(
        case.condition(),
        Condition::AwaitsCommand { why: Manual::OccupiedPath(_), .. }
    ));
}

#[test]
fn a_damaged_active_host_moves_the_project_after_the_standby_has_read_its_copy() {
    let mut case = Case::with(automatic());
    case.fleet.state.hosts.get_mut("h2").unwrap().agent_version = Feature::SafeDefaults.version();
    case.report("h1").is_damaged = true;
    case.settle();
    assert_eq!(case.roles(), "h1 h2: h1 h1 h1");

    case.report("h2").scrubbed = Some(case.record().scrub.unwrap());
    case.settle();
    assert_eq!(case.roles(), "h2 h1: h2 h2 h2");
    assert_eq!(Vec::from_iter(&case.fleet.state.projects["p"].former_homes), ["h1"]);
}

#[test]
fn the_record_takes_in_the_gap_of_an_active_host() {
    let mut case = Case::with(automatic());
    let id = |at_ms| SnapshotId { epoch: 1, at_ms };
    case.report("h1").gap = Some(Gap { after: id(10), before: id(20) });
    case.settle();
    assert_eq!(
        [10, 15, 20].map(|at_ms| case.record().has_left_out(id(at_ms))),
        [false, true, false]
    );
}

#[test]
fn a_command_learns_why_the_last_step_of_a_conversion_keeps_failing() {
    let mut case = Case::with(automatic());
    case.submit(&converting(None)).unwrap();
    let record = case.fleet.state.standbys.get_mut("p").unwrap();
    record.conversion.as_mut().unwrap().step = ConversionStep::Switching;
    case.report("h1").error = Some("a container uses the volume".to_owned());
    case.fleet.settle();

    assert!(case.fleet.progress().errors.first().unwrap().ends_with("a container uses the volume"));
}
