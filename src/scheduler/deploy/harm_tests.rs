//! What a second command would harm. The loader, the translation and the server's records are the real ones.

use std::collections::BTreeMap;

use compose::{Options, StoredSecret};
use fleet_commands::{Comparison, Given, apply};
use fleet_types::api::Change;
use fleet_types::harms::Harms;
use fleet_types::images::ImageMemory;
use fleet_types::secrets::{Secret, Secrets};
use fleet_types::{Project, State};
use record::Raw;
use tempfile::TempDir;

use crate::translate::{Context, misspelt_keys, translate};

const NAME: &str = "p";

struct Cluster {
    folder: TempDir,
    state: State,
    memory: ImageMemory,
    blobs: BTreeMap<String, Raw>,
    secrets: Secrets,
}

impl Cluster {
    fn new() -> Self {
        Self {
            folder: tempfile::tempdir().unwrap(),
            state: State::default(),
            memory: ImageMemory::default(),
            blobs: BTreeMap::new(),
            secrets: Secrets::default(),
        }
    }

    /// Runs steps that ` | ` separates, and returns the harms of the last one. All earlier ones count as confirmed.
    fn harms_of(steps: &str) -> String {
        let mut cluster = Self::new();
        let mut last = Harms::default();
        for step in steps.split(" | ") {
            last = cluster.take(step);
        }
        last.names().map(|(harm, name)| format!("{harm:?} {name}")).collect::<Vec<_>>().join(", ")
    }

    fn take(&mut self, step: &str) -> Harms {
        let (word, rest) = step.split_once(' ').unwrap_or((step, ""));
        match word {
            "up" => return self.send(&self.up(rest)),
            "only-b" => {
                let Change::Up(mut deployment) = self.up("") else { unreachable!() };
                deployment.services.remove("a");
                return self.send(&Change::Up(deployment));
            }
            "down" => return self.send(&Change::Down { volumes: rest == "-v", only: None }),
            "rollback" => return self.send(&Change::Rollback(Some(1))),
            "scale" => return self.send(&Change::Scale([("a".to_owned(), 2)].into())),
            "a:" => self.write("compose.yaml", &file(rest)),
            "clone" => self.move_to_new_folder(),
            "unset" => drop(self.secrets.secrets.remove(rest)),
            "secret" => {
                let (line, file) = rest
                    .split_once(" for ")
                    .map_or((rest, None), |(line, file)| (line, Some(file.to_owned())));
                let (name, value) = line.split_once('=').unwrap();
                let secret = Secret { value: value.into(), file, ..Secret::default() };
                self.secrets.secrets.insert(name.to_owned(), secret);
            }
            name => self.write(name, rest),
        }
        Harms::default()
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.folder.path().join(name), text).unwrap();
    }

    fn move_to_new_folder(&mut self) {
        let text = std::fs::read_to_string(self.folder.path().join("compose.yaml")).unwrap();
        self.folder = tempfile::tempdir().unwrap();
        self.write("compose.yaml", &text);
    }

    fn load(&self, shell: &str) -> compose::Project {
        let variable =
            shell.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut options = Options {
            current_dir: self.folder.path().to_owned(),
            project_name: Some(NAME.to_owned()),
            environment: variable.into_iter().collect(),
            ..Options::default()
        };
        for (name, Secret { value, file, .. }) in self.secrets.secrets.clone() {
            options.secrets.0.insert(name, StoredSecret { value, file, is_exact: false });
        }
        compose::load(&options).unwrap()
    }

    fn up(&self, shell: &str) -> Change {
        let files = self.load(shell);
        let mut deployment = translate(&files, &Context::default()).unwrap().deployment;
        deployment.origin = Some(crate::ownership::folder_of(&files));
        Change::Up(Box::new(deployment))
    }

    fn send(&mut self, change: &Change) -> Harms {
        let given =
            Given { first: Project::default(), now: 1, blob: &|id| self.blobs.get(id).cloned() };
        let changed = apply(&self.state, NAME, change, &given).unwrap();
        self.blobs.extend(changed.blobs);

        let before = self.state.projects.remove(NAME);
        let none = Project::default();
        let comparison = Comparison {
            change,
            before: before.as_ref().unwrap_or(&none),
            removed: &self.memory.removed,
            senders: &self.memory.senders,
            after: &changed.project,
            stored: &self.secrets,
            blob: &|id| self.blobs.get(id),
        };
        let harms = comparison.harms();

        self.memory.follow(before.as_ref(), &changed.project, change, 1);
        if !changed.project.is_ending {
            self.state.projects.insert(NAME.to_owned(), changed.project);
        }
        harms
    }
}

/// A file whose service `a` has these keys. What follows ` & ` are those of a service `b`.
fn file(keys: &str) -> String {
    let (a, b) = keys.split_once(" & ").unwrap_or((keys, ""));
    format!(
        "services: {{a: {{image: postgres, {a}}}, b: {{image: box, {b}}}}}\n\
         volumes: {{data: {{}}, own: {{x-per-replica: true}}}}\nsecrets: {{key: {{file: key}}}}"
    )
}

fn check(cases: &[(&str, &str)]) {
    let found: Vec<_> = cases.iter().map(|(steps, _)| (*steps, Cluster::harms_of(steps))).collect();
    let wrong = found.iter().zip(cases).filter(|((_, found), (_, expected))| found != expected);
    let wrong: Vec<_> = wrong.collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_variable_keeps_the_value_that_it_has_had() {
    check(&[
        ("a: command: 'x $V' | .env V=1 | up | clone | up", "EmptiedVariable V"),
        ("a: command: 'x $V' | .env V=1 | up | down | clone | up", "EmptiedVariable V"),
        ("a: command: 'x $V' | .env V=1 | up | .env V= | up", "EmptiedVariable V"),
        ("a: command: 'x $V' | .env V=1 | up | up V=", "EmptiedVariable V"),
        ("a: command: 'x $V' | up | a: command: 'y $V' | up", ""),
        ("a: env_file: e | e V=1 | up | e W=1 | up", "EmptiedVariable V"),
        ("a: env_file: e | e V=1 | up | e W=1 | up V=", "EmptiedVariable V"),
        ("a: env_file: e | e V=1 | up | a: | up", ""),
        ("a: command: '${V:-0}' | .env V=1 | up | clone | up", "DefaultedVariable V"),
        ("a: command: '${V:-0}' | .env V=1 | up | down -v | clone | up", "DefaultedVariable V"),
        ("a: command: '${V:-0}' | .env V=1 | up | up V=", "DefaultedVariable V"),
        ("a: command: '${V:-0}' | .env V=0 | up | down | clone | up", ""),
        ("a: command: '${V:-0}' | up V=1 | up", "DefaultedVariable V"),
        ("a: command: '${PASSWORD:-0}' | up PASSWORD=1 | up", "DefaultedVariable PASSWORD"),
    ]);
}

#[test]
fn a_secret_is_neither_replaced_nor_spread() {
    check(&[
        ("a: command: $V | secret V=1 | up V=2", "OverriddenSecret V"),
        ("a: command: 'x $V' | secret V=1 | up V=", "OverriddenSecret V"),
        ("a: command: $V | secret V=1\n | up V=1", ""),
        ("a: | secret V=1 | up V=2", ""),
        ("a: command: $V | .env V=local | secret V=stored | up | unset V | up", "LostSecret V"),
        (
            "a: command: $V | .env V=local | secret V=stored | up | down | unset V | up",
            "LostSecret V",
        ),
        (
            "a: command: $V | .env V=stored | secret V=stored | up | unset V | a: command: x $V | up",
            "",
        ),
        (
            "a: env_file: e | e V=local | secret V=stored | up | a: env_file: e & command: $V | up",
            "LostSecret V",
        ),
        (
            "a: env_file: e & command: $V | .env V=local | secret V=of-a for e | up",
            "ForeignSecret V",
        ),
        ("a: env_file: e & command: $V | secret V=1 for e | up | secret V=2 for e | up", ""),
        ("a: env_file: e, command: $V | secret V=1 for e | up", ""),
        ("a: env_file: .env & command: $V | secret V=1 for .env | up", ""),
    ]);
}

#[test]
fn an_old_clone_drops_no_backup_guarantee_or_protection() {
    let backup = "a: volumes: ['data:/d'], x-backup: true | up";
    let route = "a: x-ingress: {host: a.test, port: 80, allow: [192.0.2.0/24]} | up";
    let open = "a: x-ingress: {host: a.test, port: 80} | up";
    check(&[
        (&format!("{backup} | a: volumes: ['data:/d'] | up"), "DroppedKey x-backup"),
        (&format!("{backup} | down | a: volumes: ['data:/d'] | up"), "DroppedKey x-backup"),
        (&format!("{backup} | down -v | a: volumes: ['data:/d'] | up"), ""),
        (&format!("{backup} | a: volumes: ['data:/d'] | up | up"), ""),
        (&format!("a: volumes: ['data:/d'] | up | {backup} | rollback"), "DroppedKey x-backup"),
        ("a: x-singleton: true | up | a: | up", "DroppedKey x-singleton"),
        (&format!("{route} | {open}"), "OpenedRoute allow"),
        (&format!("{route} | down | {open}"), "OpenedRoute allow"),
        (&format!("{route} | a: | up"), ""),
    ]);
}

#[test]
fn the_replicas_of_a_database_share_no_volume() {
    check(&[
        ("a: volumes: ['data:/d'], scale: 2 | up", "SharedData shared-data"),
        ("a: volumes: ['data:/d'] | up | scale", "SharedData shared-data"),
        ("a: volumes: ['data:/d'], scale: 2 | up | up", ""),
        ("a: volumes: ['own:/d'], scale: 2 | up", ""),
        ("a: volumes: ['data:/d:ro', /anonymous], scale: 2 | up", ""),
        ("a:  & volumes: ['data:/d'], scale: 2 | up", ""),
    ]);
}

#[test]
fn a_rollback_brings_back_no_older_secret_or_certificate() {
    let mount = "a: volumes: ['./f:/f:ro']";
    check(&[
        ("a: command: $V | secret V=1 | up | secret V=2 | up | rollback", "OlderSecret V"),
        ("a: secrets: [key] | key 1 | up | key 2 | up | rollback", "OlderCredentials secrets.key"),
        ("a: secrets: [key] | key 1 | up | a: secrets: [key], user: x | up | rollback", ""),
        (
            &format!("{mount} | f -----BEGIN 1 | up | f -----BEGIN 2 | up | rollback"),
            "OlderCredentials ./f",
        ),
        (&format!("{mount} | f 1 | up | f 2 | up | rollback"), ""),
    ]);
}

#[test]
fn a_clone_replaces_no_certificate_or_file_with_secrets() {
    let mount = "a: volumes: ['./f:/f:ro']";
    check(&[
        ("a: secrets: [key] | key 1 | up | clone | key 2 | up", "ReplacedCredentials secrets.key"),
        (
            "a: secrets: [key] | key 1 | up | clone | key 2 | only-b | up",
            "ReplacedCredentials secrets.key",
        ),
        ("a: secrets: [key] | key 1 | up | clone | key 1 | up", ""),
        ("a: secrets: [key] | key 1 | up | key 2 | up", ""),
        (
            &format!("{mount} | f -----BEGIN 1 | up | clone | f none | up"),
            "ReplacedCredentials ./f",
        ),
        (
            &format!("{mount} | f ann:$2y$1 | up | clone | f ann:$2y$2 | up"),
            "ReplacedCredentials ./f",
        ),
        (&format!("{mount} | f $1:$2 | up | clone | f $1:$2; | up"), ""),
    ]);
}

#[test]
fn a_changed_file_of_a_secret_needs_up() {
    let cluster = &mut Cluster::new();
    for step in ["a: secrets: [key]", "key 1", "up"] {
        cluster.take(step);
    }
    let changed = |service: &str| {
        crate::ownership::changed_secret(
            &cluster.memory.senders,
            &cluster.load(""),
            &[service.to_owned()].into(),
        )
    };
    assert_eq!(changed("a"), None);

    let file = std::fs::File::open(cluster.folder.path().join("key")).unwrap();
    file.set_modified(std::time::UNIX_EPOCH).unwrap();
    assert_eq!([changed("a"), changed("b")], [Some("key".to_owned()), None]);
}

#[test]
fn a_key_near_one_of_ours_is_misspelt() {
    let folder = tempfile::tempdir().unwrap();
    for (service, volume, top, expected) in [
        ("x-singelton: true", "", "", "did you mean x-singleton?"),
        ("x-backups: daily", "", "", "did you mean x-backup?"),
        ("x-bakcup: daily", "", "", "did you mean x-backup?"),
        ("x-crom: '@daily'", "", "", "did you mean x-cron?"),
        ("deploy: {x-Auto-Scaling: {max: 3}}", "", "", "did you mean x-autoscale?"),
        ("", "x-per_replica: true", "", "did you mean x-per-replica?"),
        ("", "x-percopy: true", "", "did you mean x-per-copy?"),
        ("", "x-share: true", "", "did you mean x-shared?"),
        ("", "x-backup: daily", "", "belongs to a service"),
        ("", "", "x-stand-by: {after: 1m}", "did you mean x-standby?"),
        ("", "", "x-contxt: prod", "did you mean x-context?"),
        ("x-backup: daily, x-healthcheck: {}, x-storage: 1", "x-shared: true", "x-content: {}", ""),
    ] {
        let text = format!(
            "name: p\nservices: {{a: {{image: box, volumes: ['data:/d'], {service}}}}}\nvolumes: {{data: {{{volume}}}}}\n{top}"
        );
        std::fs::write(folder.path().join("compose.yaml"), &text).unwrap();
        let options = Options { current_dir: folder.path().to_owned(), ..Options::default() };
        let harms = misspelt_keys(&compose::load(&options).unwrap());
        let refusal = harms.check(|_, _| false).err().map_or_default(|open| open.to_string());
        assert!(
            refusal.contains(expected) && refusal.is_empty() == expected.is_empty(),
            "{text}: {refusal}"
        );
    }
}
