//! Two laptops build, pull, edit, deploy, roll back and remove two projects in a random order.
//!
//! The loader, the translation, the choice of images and the server's records are the real ones. Engines are only their
//! tags. After each `up`, an image or a secret may have changed only if a command has asked for that.

use std::collections::{BTreeMap, BTreeSet};

use compose::{Options, StoredSecret, StoredSecrets};
use fleet_commands::{Comparison, Given, apply};
use fleet_types::api::{Change, Deployment};
use fleet_types::images::{Choice, ImageMemory, ImageOrder, Provenance, Situation, Tag};
use fleet_types::secrets::Secrets;
use fleet_types::template::Template;
use fleet_types::{Host, Image, Project, State};
use record::{Raw, Record as _};
use tempfile::TempDir;

use crate::translate::{Context, translate};

const SEEDS: u64 = 40;
const STEPS: usize = 80;
const PROJECTS: [&str; 2] = ["live", "staging"];
/// Only the first one has a `.env`.
const LAPTOPS: [&str; 2] = ["anna", "ben"];
const HOSTS: [&str; 2] = ["h1", "h2"];
/// Each service has the name of its image. `web` is built, `db` is pulled, and `tool` is made by hand.
const SERVICES: [&str; 3] = ["db", "tool", "web"];
const FILE: &str = "
services:
  web: {build: ., image: web, environment: {KEY: '${KEY}'}, labels: {edit: 'EDIT'}}
  db: {image: db}
  tool: {image: tool}
";

/// A project or an Engine, and a service.
type Key = (&'static str, &'static str);

#[derive(Default)]
struct Team {
    /// The number of the step, which is also the time.
    now: u64,
    log: Vec<String>,
    folders: BTreeMap<&'static str, TempDir>,
    /// The image that a build of each laptop's folder gives.
    code: BTreeMap<&'static str, String>,
    tags: BTreeMap<Key, Tag>,

    state: State,
    blobs: BTreeMap<String, Raw>,
    memories: BTreeMap<&'static str, ImageMemory>,
    secrets: BTreeMap<&'static str, String>,

    /// What each service has had last. This field and the next two are the test's own account.
    running: BTreeMap<Key, String>,
    /// What `compose build` or `compose pull` has asked for.
    ordered: BTreeMap<Key, String>,
    /// For each project and service, the laptops that have made an image by hand since their last `up`.
    made: BTreeSet<(Key, &'static str)>,
}

impl Team {
    fn new() -> Self {
        let mut team = Self::default();
        for host in HOSTS {
            team.state.hosts.insert(host.to_owned(), Host::default());
            team.state.live.insert(host.to_owned());
        }
        for laptop in LAPTOPS {
            team.folders.insert(laptop, tempfile::tempdir().unwrap());
            team.edit(laptop);
        }
        std::fs::write(team.folders["anna"].path().join(".env"), "KEY=of-anna").unwrap();

        for project in PROJECTS {
            for service in SERVICES {
                team.order(project, service, "first".to_owned());
            }
            team.up(project, "anna");
        }
        team
    }

    fn step(&mut self, number: u64) {
        self.now += 1;
        let choose = |shift: u32| usize::from(number >> shift & 1 == 1);
        let project = PROJECTS[choose(8)];
        let laptop = LAPTOPS[choose(9)];
        let host = HOSTS[choose(10)];
        let new = |kind: &str, now: u64| format!("{kind}-{now}");

        let action = (number >> 16) % 16;
        self.log.push(format!("{}: action {action} for {project} by {laptop}, {host}", self.now));
        match action {
            0 => self.edit(laptop),
            1 => self.order(project, "web", self.code[laptop].clone()),
            2 => self.order(project, "db", new("pulled", self.now)),
            3 => self.make_by_hand(laptop, "web", new("branch", self.now)),
            4 => self.make_by_hand(laptop, "tool", new("loaded", self.now)),
            5 => self.tag((laptop, "db"), new("merely-pulled", self.now), Provenance::Pulled),
            6 => self.tag((host, "db"), new("merely-pulled", self.now), Provenance::Pulled),
            7 | 8 => self.command(project, &Change::Rollback(None)),
            9 => self.command(project, &Change::Down { volumes: false, only: None }),
            10 => self.command(project, &Change::Home(host.to_owned())),
            11 => drop(self.secrets.insert(project, new("secret", self.now))),
            _ => self.up(project, laptop),
        }
    }

    fn edit(&mut self, laptop: &'static str) {
        let text = FILE.replace("EDIT", &self.now.to_string());
        std::fs::write(self.folders[laptop].path().join("compose.yaml"), text).unwrap();
        self.code.insert(laptop, format!("code-{}", self.now));
    }

    fn tag(&mut self, key @ (engine, _): Key, id: String, provenance: Provenance) {
        let tag = Tag {
            engine: engine.to_owned(),
            is_local: false,
            id,
            changed_at: self.now,
            provenance,
        };
        self.tags.insert(key, tag);
    }

    fn make_by_hand(&mut self, laptop: &'static str, service: &'static str, id: String) {
        self.tag((laptop, service), id, Provenance::ByHand);
        self.made.extend(PROJECTS.map(|project| ((project, service), laptop)));
    }

    fn home(&self, project: &str) -> &'static str {
        let home = self.state.projects.get(project).map(|own| own.home.as_str());
        HOSTS.into_iter().find(|host| Some(*host) == home).unwrap_or(HOSTS[0])
    }

    /// Portolan puts an image under its name on the project's home host.
    fn bring(&mut self, project: &str, service: &'static str, id: String) -> Image {
        self.tag((self.home(project), service), id.clone(), Provenance::Brought);
        Image { name: service.to_owned(), id, resolved_at: self.now, ..Image::default() }
    }

    fn order(&mut self, project: &'static str, service: &'static str, id: String) {
        self.ordered.insert((project, service), id.clone());
        let image = self.bring(project, service, id);
        let order = ImageOrder::Use { images: [(service.to_owned(), image)].into(), commit: None };
        self.memories.entry(project).or_default().order(order, "");
    }

    /// What the command line does for one image. Also returns whether it is another than the stored one.
    fn resolve(&mut self, (project, service): Key, laptop: &'static str) -> (Image, bool) {
        let memory = self.memories[project].clone();
        let ordered = memory.ordered.get(service);
        let present = memory.present(self.state.projects.get(project));
        let stored = present.get(service).or(ordered).unwrap();

        let engines = [self.home(project), laptop];
        let tags = engines.iter().filter_map(|engine| self.tags.get(&(*engine, service)));
        let tags =
            tags.filter(|tag| tag.id != stored.id && ordered.is_none_or(|own| own.id != tag.id));
        let tags: Vec<_> =
            tags.map(|tag| Tag { is_local: tag.engine == laptop, ..tag.clone() }).collect();
        let can_build = service == "web";
        let choice =
            Situation { stored, ordered, can_build, has_memory: true, tags: &tags }.choose();

        let mut image = match choice {
            Choice::Stored => stored.clone(),
            Choice::Ordered => ordered.unwrap().clone(),
            Choice::Tag(index) => self.bring(project, service, tags[index].id.clone()),
            Choice::Build => self.bring(project, service, self.code[laptop].clone()),
        };
        let seen = |engine| self.tags.get(&(engine, service)).map(|tag| tag.id.clone());
        image.tags_seen =
            engines.map(|engine| (engine.to_owned(), seen(engine).unwrap_or_default())).into();
        (image, choice != Choice::Stored)
    }

    fn deployment(&mut self, project: &'static str, laptop: &'static str) -> Deployment {
        let stored = |value: &String| StoredSecret {
            value: value.clone().into(),
            ..StoredSecret::default()
        };
        let secrets = self.secrets.get(project).map(|value| ("KEY".to_owned(), stored(value)));
        let options = Options {
            current_dir: self.folders[laptop].path().to_owned(),
            project_name: Some(project.to_owned()),
            secrets: StoredSecrets(secrets.into_iter().collect()),
            ..Options::default()
        };

        let mut context = Context::default();
        let mut origins = BTreeMap::new();
        for service in SERVICES {
            let (image, is_obtained) = self.resolve((project, service), laptop);
            context.images.insert(service.to_owned(), image);
            if is_obtained {
                origins.insert(service.to_owned(), String::new());
            }
        }
        let translated = translate(&compose::load(&options).unwrap(), &context).unwrap();
        Deployment { origins, ..translated.deployment }
    }

    /// What a server does. Returns whether it has taken the command.
    fn send(&mut self, name: &'static str, change: &Change) -> bool {
        let first = Project { home: HOSTS[0].to_owned(), ..Project::default() };
        let given = Given { first, now: self.now, blob: &|id| self.blobs.get(id).cloned() };
        let Ok(changed) = apply(&self.state, name, change, &given) else { return false };
        self.blobs.extend(changed.blobs);

        let before = self.state.projects.get(name);
        if let (Change::Up(_), Some(before)) = (change, before) {
            let comparison = Comparison {
                senders: &BTreeMap::new(),
                change,
                before,
                removed: &BTreeMap::new(),
                after: &changed.project,
                stored: &Secrets::default(),
                blob: &|id| self.blobs.get(id),
            };
            if comparison.harms().names().next().is_some() {
                return false;
            }
        }

        self.memories.entry(name).or_default().follow(before, &changed.project, change, self.now);
        if changed.project.is_ending {
            self.state.projects.remove(name);
        } else {
            self.state.projects.insert(name.to_owned(), changed.project);
        }
        true
    }

    fn command(&mut self, project: &'static str, change: &Change) {
        if self.send(project, change) && matches!(change, Change::Rollback(_)) {
            for service in SERVICES {
                self.running.insert((project, service), self.image((project, service)));
            }
        }
    }

    fn up(&mut self, project: &'static str, laptop: &'static str) {
        let key_before = self.key(project);
        let change = Change::Up(Box::new(self.deployment(project, laptop)));
        let is_taken = self.send(project, &change);

        let own = (laptop == "anna").then(|| "of-anna".to_owned());
        let available = self.secrets.get(project).cloned().or(own).unwrap_or_default();
        let would_empty = available.is_empty() && !key_before.is_empty();
        assert_eq!(is_taken, !would_empty, "{:#?}", self.log);
        if !is_taken {
            return;
        }

        assert_eq!(self.key(project), available, "{:#?}", self.log);
        for service in SERVICES {
            self.check_image((project, service), laptop);
        }
    }

    fn check_image(&mut self, key @ (_, service): Key, laptop: &'static str) {
        let expected = self.ordered.remove(&key).or_else(|| self.running.get(&key).cloned());
        let mut allowed = Vec::from_iter(expected);
        if self.made.remove(&(key, laptop)) {
            let by_hand = &self.tags[&(laptop, service)].id;
            allowed.push(if service == "web" { &self.code[laptop] } else { by_hand }.clone());
        }

        let found = self.image(key);
        assert!(allowed.contains(&found), "{key:?} has {found}, not {allowed:?}: {:#?}", self.log);
        self.running.insert(key, found);
    }

    fn image(&self, (project, service): Key) -> String {
        self.state.projects[project].services[service].image.id.clone()
    }

    /// The value of the variable in the containers of `web`.
    fn key(&self, project: &str) -> String {
        let Some(project) = self.state.projects.get(project) else { return String::new() };
        let template = Template::decode(&self.blobs[&project.services["web"].template].0).unwrap();
        template.request["Env"][0].as_str().unwrap().trim_start_matches("KEY=").to_owned()
    }
}

#[test]
fn no_image_or_secret_changes_without_a_command_that_asks_for_it() {
    for seed in 1..=SEEDS {
        let mut team = Team::new();
        team.log.push(format!("seed {seed}"));

        // Source: Knuth's generator of MMIX. Its high bits are the good ones.
        let mut number = seed;
        for _ in 0..STEPS {
            number = number
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            team.step(number >> 32);
        }
    }
}
