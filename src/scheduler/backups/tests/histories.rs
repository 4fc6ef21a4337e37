//! Random histories of one service with backups. The model does what the controller and restic would, and knows the truth.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use fleet_types::backups::{
    Choice, Doubt, Machine, Part, Place, Records, RestorePlan, RestoreRequest, Saved, Target,
    host_of, jobs, notes, problems,
};
use fleet_types::template::{NamedVolume, Template};
use fleet_types::{Host, Service, State};
use planner::testing::{Fleet, MIDNIGHT};
use serde_json::json;

use crate::{NoRestore, Restorer, choose_place, expired, missing, next_number, select};

const SEEDS: u64 = 200;
const STEPS: usize = 60;
/// The size of a volume that has its data.
const FULL: u64 = 1 << 20;

#[derive(Default)]
struct World {
    state: State,
    random: DefaultHasher,
    name: String,
    sizes: BTreeMap<Part, u64>,
    /// All backups that were ever made, in their true order.
    made: Vec<Saved>,
    /// Those that the repositories still have.
    stored: Vec<Saved>,
    /// The volumes of which damage has taken a backup since their last good one.
    harmed: BTreeSet<Part>,
    /// The repositories that are damaged, or of another history.
    untouchable: BTreeSet<Place>,
    restores: usize,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut fleet = Fleet::new(2);
        fleet.up(&json!({"db": {"placement": {"volumes": ["data", "logs"]}, "upkeep": {"backup": {"every": 3600}}}}));
        let mut world = Self { state: fleet.state, name: "p/db".into(), ..Self::default() };
        let settings = &mut world.state.backups.settings;
        settings.secret = "secret".into();
        settings.target = Some(Target::default());
        settings.passwords.insert(String::new(), String::new());
        world.sizes = world.mounted().into_iter().map(|part| (part, FULL)).collect();
        seed.hash(&mut world.random);
        world
    }

    fn draw(&mut self, count: u64) -> u64 {
        count.hash(&mut self.random);
        self.random.finish() % count
    }

    fn any_stored(&mut self) -> Option<Saved> {
        let index = self.draw(self.stored.len() as u64 + 1);
        self.stored.get(usize::try_from(index).unwrap()).cloned()
    }

    fn services(&mut self) -> &mut BTreeMap<String, Service> {
        &mut self.state.projects.get_mut("p").unwrap().services
    }

    fn mounted(&self) -> BTreeSet<Part> {
        let all = self.state.projects["p"].services.values();
        all.flat_map(|service| service.placement.volumes.clone()).map(Part::Volume).collect()
    }

    fn host(&self) -> Machine {
        host_of(&self.state, &self.name).unwrap()
    }

    fn step(&mut self) {
        self.state.now += 600;
        match self.draw(24) {
            0 | 1 => self.state.now = MIDNIGHT - 40_000_000 + self.draw(80_000_000),
            2 => {
                let volume = if self.draw(2) == 0 { "data" } else { "logs" };
                let bytes = self.draw(2) * 20;
                self.sizes.insert(Part::Volume(volume.into()), bytes);
            }
            3 => self.move_to_a_new_host(),
            4 => self.lose_the_host(),
            5 => {
                let name = format!("db{}", self.draw(u64::MAX));
                let (_, service) = self.services().pop_first().unwrap();
                self.name = format!("p/{name}");
                self.services().insert(name, service);
            }
            6 => {
                let volumes = &mut self.services().values_mut().next().unwrap().placement.volumes;
                *volumes = &*volumes ^ &["logs".to_owned()].into();
            }
            7 => self.restore_the_cluster(),
            8 => self.damage(),
            9 | 10 => self
                .state
                .backups
                .repositories
                .values_mut()
                .for_each(|record| record.is_closed |= record.damage.is_some()),
            11..=13 => self.restore(),
            // The leader fails after restic has made the snapshot.
            14 => self.back_up(false),
            _ => self.back_up(true),
        }
    }

    fn back_up(&mut self, is_recorded: bool) {
        let Ok(place) = choose_place(&self.state, &self.host()) else { return };
        assert!(!self.untouchable.contains(&place), "a backup is added to {place:?}");
        let mut record = self.state.backups.services.get(&self.name).cloned().unwrap_or_default();
        let parts: Vec<_> =
            self.mounted().into_iter().map(|part| (part.clone(), self.sizes[&part])).collect();
        let usual = record.usual(&self.name, &self.stored);
        let saved = Saved {
            id: format!("{:08}", self.made.len()),
            service: self.name.clone(),
            number: next_number(&self.state, &self.stored),
            time: self.state.now,
            doubts: Doubt::of_sizes(&parts, &usual),
            place: place.clone(),
            parts,
            ..Saved::default()
        };
        self.harmed.retain(|part| !(is_good(&saved) && saved.has(part)));
        self.made.push(saved.clone());
        self.stored.push(saved.clone());
        let repository = self.state.backups.repositories.entry(place.key()).or_default();
        repository.place = place;
        if is_recorded {
            repository.known.insert(saved.id.clone());
            record.add(&saved, &usual);
            self.state.backups.services.insert(self.name.clone(), record);
            self.expire();
            assert!(self.stored.contains(&saved), "the new backup is deleted");
        }
    }

    fn expire(&mut self) {
        let keep = ["last", "hourly", "daily"]
            .map(|period| (period.to_owned(), u32::from(self.draw(3) == 0) * 2));
        let mut own = self.stored.clone();
        own.retain(|saved| saved.service == self.name && saved.place.is_writable(&self.state));
        for saved in expired(&own, &keep.into(), self.state.now) {
            assert!(
                !self.untouchable.contains(&saved.place),
                "a backup is deleted from {:?}",
                saved.place
            );
            self.state
                .backups
                .repositories
                .get_mut(&saved.place.key())
                .unwrap()
                .known
                .remove(&saved.id);
            self.stored.retain(|other| other != saved);
        }
    }

    fn move_to_a_new_host(&mut self) {
        let id = self.draw(u64::MAX).to_string();
        self.state.hosts.insert(id.clone(), Host { id: id.clone(), ..Host::default() });
        for volume in self.state.volumes.values_mut() {
            volume.host.clone_from(&id);
            volume.id.clone_from(&id);
        }
    }

    fn lose_the_host(&mut self) {
        let host = self.host();
        self.state.hosts.remove(&host.name);
        assert!(self.plan(Choice::Last).unwrap().is_lost);
        if let Ok(chosen) = select(&self.stored, &self.name, &host, &self.mounted(), &Choice::Last)
        {
            self.carry_out(&chosen, |_| true);
        }
        self.move_to_a_new_host();
    }

    /// First as a drill, and then for good.
    fn restore_the_cluster(&mut self) {
        let mut new = Records::default();
        new.settings.is_drill = true;
        let mut drill = self.state.clone();
        drill.backups.take_into(&new);
        assert_eq!(jobs(&drill), BTreeMap::new());
        self.untouchable.extend(self.made.iter().map(|saved| saved.place.clone()));
        self.state.backups.take_into(&Records::default());
        assert_eq!(self.state.backups.settings.history().number, None);
        self.state.backups.settings.change_history(|history| history.number = Some(2));
    }

    /// A backup vanishes, and the check runs.
    fn damage(&mut self) {
        let Some(gone) = self.any_stored() else { return };
        self.stored.retain(|saved| *saved != gone);
        self.harmed.extend(gone.parts.iter().map(|(part, _)| part.clone()));
        let listed: Vec<_> =
            self.stored.iter().filter(|saved| saved.place == gone.place).cloned().collect();
        let is_found = !missing(&self.state, &gone.place, &listed).is_empty();
        let record = self.state.backups.repositories.get_mut(&gone.place.key()).unwrap();
        assert!(is_found || !record.known.contains(&gone.id), "the check misses {}", gone.id);
        if is_found {
            record.damage = Some(String::new());
            self.untouchable.insert(gone.place);
        }
    }

    fn plan(&self, choice: Choice) -> Result<RestorePlan, NoRestore> {
        let volumes = self
            .mounted()
            .into_iter()
            .map(|part| (part.to_string(), NamedVolume::default()))
            .collect();
        let templates = &[(self.name.clone(), Template { volumes, ..Template::default() })].into();
        let request =
            &RestoreRequest { name: self.name.clone(), choice, ..RestoreRequest::default() };
        Restorer { state: &self.state, templates, request }.plan(&self.stored)
    }

    fn restore(&mut self) {
        let Some(some) = self.any_stored() else { return };
        let choice =
            if self.draw(2) == 0 { Choice::Id(some.id.clone()) } else { Choice::At(some.time) };
        let chosen: Vec<_> =
            self.plan(choice.clone()).unwrap().steps.into_iter().map(|step| step.saved).collect();
        self.carry_out(&chosen, |saved| {
            if matches!(choice, Choice::Id(_)) {
                saved.id == some.id
            } else {
                saved.time <= some.time
            }
        });
    }

    /// Each mounted volume has to get the last backup that the user has allowed, with the data that the plan names.
    fn carry_out(&mut self, chosen: &[Saved], is_allowed: impl Fn(&Saved) -> bool) {
        let planned = chosen
            .iter()
            .flat_map(|saved| saved.parts.iter().map(|part| (part.clone(), &saved.id)));
        let mut planned: Vec<_> = planned.collect();
        planned.sort();
        let expected = self.mounted().into_iter().filter_map(|part| {
            let last = self.stored.iter().rfind(|saved| is_allowed(saved) && saved.has(&part))?;
            Some((last.parts.iter().find(|(own, _)| *own == part)?.clone(), &last.id))
        });
        assert_eq!(planned, expected.collect::<Vec<_>>());
        self.sizes.extend(planned.into_iter().map(|(part, _)| part));
        self.restores += 1;
    }

    /// Returns whether `status` is content.
    fn check(&self) -> bool {
        for part in self.sizes.keys().filter(|part| !self.harmed.contains(part)) {
            let Some(good) = self.made.iter().rfind(|saved| is_good(saved) && saved.has(part))
            else {
                continue;
            };
            let is_kept = self
                .stored
                .iter()
                .any(|saved| saved.id >= good.id && saved.parts.contains(&(part.clone(), FULL)));
            assert!(is_kept, "the last good backup of {part}, {}, is deleted", good.id);
        }
        let is_content = problems(&self.state, self.state.now).is_empty()
            && !notes(&self.state).concat().contains("has no backup");
        let recorded = self.state.backups.services.get(&self.name).map(|record| &record.last);
        // After a failure of the leader, the next one repeats the backup at once.
        if is_content && recorded == self.made.last() {
            let plan = self.plan(Choice::Last).expect("status is content");
            assert_eq!(
                plan.steps.iter().map(|step| &step.saved.id).collect::<Vec<_>>(),
                [&recorded.unwrap().id]
            );
        }
        is_content
    }
}

fn is_good(saved: &Saved) -> bool {
    saved.parts.iter().all(|(_, bytes)| *bytes == FULL)
}

#[test]
fn a_good_backup_stays_and_a_restore_gives_what_its_plan_says() {
    let mut counts = [0; 3];
    for seed in 1..=SEEDS {
        println!("seed {seed}");
        let mut world = World::new(seed);
        for _ in 0..STEPS {
            world.step();
            counts[0] += usize::from(world.check());
        }
        counts[1] += world.restores;
        counts[2] += world.made.len() - world.stored.len();
    }
    assert!(counts.iter().all(|count| *count > 1000), "content, restored and deleted: {counts:?}");
}
