//! Finds the services of a project that are probably members of one cluster (pure).
//!
//! Guides write a replicated database as several services with one image, each with a volume of its own. No key says that
//! they belong together, so this module decides by likeness. Peers have the same image, or the same `build`, and:
//!
//! | their data | they also have |
//! |---|---|
//! | separate volumes or folders | the same path in the container, or similar names |
//! | those, and one that they share | similar names, or the same path and the same command |
//! | only anonymous volumes | similar names, or the same command |
//!
//! The last two rows ask for more, because an application and its worker often look like that. Files and read-only mounts
//! are no data, so a shared configuration or key file changes nothing.
//!
//! Names are similar if they differ only in digits, in single letters, or in a role such as `primary`. With such names, the tags
//! and the registries of the images may differ, as while the members are upgraded one by one. Different builds need a role in both
//! names and the same path, because `service-a` and `service-b` are usually two applications.
//!
//! A wrong guess is cheap, because it only chooses the host of a new service and causes a warning. `x-peers: false` ends both.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::images::Reference;
use crate::records::{Project, Service};

/// Maximum number of names in a sentence.
const LISTED_MAX: usize = 9;
/// The words by which guides tell the members of a cluster apart.
const ROLES: [&str; 9] = [
    "master",
    "slave",
    "primary",
    "secondary",
    "replica",
    "standby",
    "leader",
    "follower",
    "arbiter",
];

/// What the file says of a service with data, as far as that tells its peers.
///
/// The hashes are short on purpose: a command or a build argument may have a password, which 16 bits can't confirm.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Traits {
    /// A hash of `build`. Each service gets an image with a name of its own from that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub build: Option<u16>,
    /// A hash of `entrypoint` and `command`.
    pub command: u16,
    /// The named volumes and the folders that it can write, by their paths in the container.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub data: BTreeMap<String, String>,
    /// Services of the files that mount its volumes beside another service's, or beside a writable folder. While one of them
    /// is not deployed, as with a backup in a profile, only this says that the data has to stay together.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub tied_by: BTreeSet<String>,
}

/// What identifies the image of a service.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Origin {
    /// The name, in any of its spellings.
    Image(Reference),
    Build(u16),
    /// The last part of the name, without a tag.
    Program(String),
    AnyBuild,
}

/// What makes two services with the same [`Origin`] peers, if both have it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Likeness<'a> {
    Name(String),
    Path(&'a str),
    PathAndCommand(&'a str, u16),
    NameAndPath(String, &'a str),
    AnonymousCommand(u16),
}

/// A service that may have peers.
struct Candidate<'a> {
    name: &'a str,
    service: &'a Service,
    /// What it has in common with services of the same image.
    exact: Vec<Origin>,
    /// What it has in common with services whose images are only related.
    related: Option<Origin>,
}

/// How many services of each origin write to each volume or folder, by the [`stem`] of their names.
type Writers<'a> = BTreeMap<(&'a Origin, &'a str), BTreeMap<String, usize>>;

/// The sets of peers. Each has at least two services, sorted by name, and no service is in two.
///
/// This says nothing about hosts: a bind mount, a constraint or `x-standby` may keep peers together.
#[must_use]
pub fn of(project: &Project) -> Vec<Vec<&str>> {
    let jobs = project.jobs();
    let services = project.services.iter().map(|(name, service)| (name.as_str(), service));
    let services = services.filter(|(name, service)| may_be_peer(service) && !jobs.contains(name));
    let candidates: Vec<_> =
        services.map(|(name, service)| Candidate::new(name, service)).collect();

    let mut writers = Writers::new();
    for candidate in &candidates {
        for origin in candidate.exact.iter().chain(&candidate.related) {
            for source in sources(candidate.service) {
                let by_stem = writers.entry((origin, source)).or_default();
                *by_stem.entry(stem(candidate.name)).or_default() += 1;
            }
        }
    }

    // Each candidate points to an earlier one of its set, and the first one to itself.
    let mut links: Vec<_> = (0..candidates.len()).collect();
    let mut first_with = BTreeMap::new();
    for (at, candidate) in candidates.iter().enumerate() {
        for mark in candidate.marks(&writers) {
            let other = *first_with.entry(mark).or_insert(at);
            let firsts = [first_of_set(&links, at), first_of_set(&links, other)];
            links[firsts[0].max(firsts[1])] = firsts[0].min(firsts[1]);
        }
    }

    let mut sets = BTreeMap::<_, Vec<_>>::new();
    for (at, candidate) in candidates.iter().enumerate() {
        sets.entry(first_of_set(&links, at)).or_default().push(candidate.name);
    }
    sets.into_values().filter(|set| set.len() > 1).collect()
}

/// A service of the files that is not deployed, and that will need the data of `service` where other data is.
#[must_use]
pub fn absent_user<'a>(project: &Project, service: &'a Service) -> Option<&'a str> {
    let mut users = service.peer_traits.iter().flat_map(|traits| &traits.tied_by);
    users.find(|user| !project.services.contains_key(*user)).map(String::as_str)
}

/// Names as a part of a sentence, such as "db1, db2 and db3".
#[must_use]
pub fn listed(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [only] => (*only).to_owned(),
        _ if names.len() > LISTED_MAX => {
            format!("{} and {} more", names[..LISTED_MAX].join(", "), names.len() - LISTED_MAX)
        }
        [others @ .., last] => format!("{} and {last}", others.join(", ")),
    }
}

fn first_of_set(links: &[usize], mut at: usize) -> usize {
    while links[at] != at {
        at = links[at];
    }
    at
}

/// Tasks are no members of a cluster, and the other services that are left out spread their own replicas.
fn may_be_peer(service: &Service) -> bool {
    let is_task = service.one_off_of.is_some() || service.cron.is_some();
    let spreads_itself = service.is_global || service.has_copy_volumes();
    let has_data = has_only_anonymous(service) || !sources(service).is_empty();
    service.replicas > 0 && has_data && !service.has_no_peers && !is_task && !spreads_itself
}

fn has_only_anonymous(service: &Service) -> bool {
    let placement = &service.placement;
    placement.stays_only_for_anonymous() && placement.volumes.is_empty() && service.replicas == 1
}

/// The volumes and folders that a service writes. Of an earlier release's record, only the named volumes are known.
fn sources(service: &Service) -> BTreeSet<&str> {
    match &service.peer_traits {
        Some(traits) => traits.data.values().map(String::as_str).collect(),
        None => service.placement.volumes.iter().map(String::as_str).collect(),
    }
}

impl<'a> Candidate<'a> {
    fn new(name: &'a str, service: &'a Service) -> Self {
        let image = Reference::parse(&service.image.name).ok();
        let build = service.peer_traits.as_ref().and_then(|traits| traits.build);
        let related = match &image {
            _ if build.is_some() => has_role(name).then_some(Origin::AnyBuild),
            Some(image) if !names_version(name, image) => {
                let repository = image.repository();
                repository.rsplit('/').next().map(|last| Origin::Program(last.to_owned()))
            }
            _ => None,
        };

        let exact = image.map(Origin::Image).into_iter().chain(build.map(Origin::Build));
        Self { name, service, exact: exact.collect(), related }
    }

    /// Two candidates are peers if they have one of these in common.
    fn marks(&self, writers: &Writers<'_>) -> Vec<(&Origin, Likeness<'a>)> {
        let mut marks = Vec::new();
        for likeness in self.likenesses(&self.exact, writers) {
            marks.extend(self.exact.iter().map(|origin| (origin, likeness.clone())));
        }

        let Some(origin) = &self.related else { return marks };
        for likeness in self.likenesses(self.related.as_slice(), writers) {
            match (origin, likeness) {
                (Origin::Program(_), name @ Likeness::Name(_)) => marks.push((origin, name)),
                (Origin::AnyBuild, Likeness::Path(path)) => {
                    marks.push((origin, Likeness::NameAndPath(stem(self.name), path)));
                }
                _ => {}
            }
        }
        marks
    }

    fn likenesses(&self, origins: &[Origin], writers: &Writers<'_>) -> Vec<Likeness<'a>> {
        // A helper with the same image may write to the volumes of all members. It has another kind of name.
        let name = stem(self.name);
        let mut separate = sources(self.service);
        separate
            .retain(|source| origins.iter().all(|origin| writers[&(origin, *source)][&name] == 1));
        if separate.is_empty() && !has_only_anonymous(self.service) {
            return Vec::new();
        }

        let (own, shared): (BTreeSet<_>, BTreeSet<_>) =
            sources(self.service).into_iter().partition(|source| {
                separate.contains(source)
                    && origins.iter().all(|origin| writers[&(origin, *source)].len() == 1)
            });
        let mut all = vec![Likeness::Name(name)];
        let Some(traits) = &self.service.peer_traits else { return all };
        if separate.is_empty() {
            all.push(Likeness::AnonymousCommand(traits.command));
        }
        for (path, _) in traits.data.iter().filter(|(_, source)| own.contains(source.as_str())) {
            all.push(if shared.is_empty() {
                Likeness::Path(path)
            } else {
                Likeness::PathAndCommand(path, traits.command)
            });
        }
        all
    }
}

/// The part of a name that `db`, `db2`, `db-b` and `db-replica` have in common.
fn stem(name: &str) -> String {
    let name = name.to_ascii_lowercase();
    let words = name.split(|sign: char| !sign.is_ascii_alphabetic());
    let long: String = words.clone().filter(|word| word.len() > 1).collect();
    let letters = if long.is_empty() { words.collect() } else { long };
    ROLES.iter().fold(letters, |rest, role| rest.replace(role, ""))
}

fn has_role(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    ROLES.iter().any(|role| name.contains(role))
}

/// Whether the digits in a name are the version of its image, as in `mysql57` beside `mysql80`.
fn names_version(name: &str, image: &Reference) -> bool {
    let digits: String = name.chars().filter(char::is_ascii_digit).collect();
    let tag = image.tag.as_deref().unwrap_or_default();
    let mut numbers =
        tag.split(|sign: char| !sign.is_ascii_digit()).filter(|digits| !digits.is_empty());
    let Some(major) = numbers.next() else { return false };
    digits.strip_prefix(major).is_some_and(|rest| rest.is_empty() || Some(rest) == numbers.next())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::records::OwnData;

    /// Each service is a name with words: `SOURCE:PATH` for data, `KEY=VALUE`, or a flag.
    fn project(services: &str) -> Project {
        let mut project = Project::default();
        for line in services.split(", ") {
            let mut words = line.split(' ');
            let name = words.next().unwrap();
            let mut service = Service { replicas: 1, ..Service::default() };
            service.image.name = "db:1".to_owned();
            service.peer_traits = Some(Traits::default());
            for word in words {
                add_word(&mut service, word);
            }
            project.services.insert(name.to_owned(), service);
        }
        project
    }

    fn add_word(service: &mut Service, word: &str) {
        let traits = service.peer_traits.as_mut().unwrap();
        match word.split_once([':', '=']).unwrap_or((word, "")) {
            ("image", name) => service.image.name = name.to_owned(),
            ("build", hash) => traits.build = hash.parse().ok(),
            ("command", hash) => traits.command = hash.parse().unwrap(),
            ("replicas", count) => service.replicas = count.parse().unwrap(),
            ("awaits", job) => {
                let dependencies = json!({job: {"condition": "completed"}});
                service.depends_on = serde_json::from_value(dependencies).unwrap();
            }
            ("anonymous", _) => service.placement.stays_for = Some(OwnData::Anonymous),
            ("global", _) => service.is_global = true,
            ("no-peers", _) => service.has_no_peers = true,
            ("released", _) => service.peer_traits = None,
            (source, path) => {
                traits.data.insert(path.to_owned(), source.to_owned());
                if !source.starts_with('.') {
                    service.placement.volumes.insert(source.to_owned());
                }
            }
        }
    }

    #[test]
    fn peers_have_one_image_and_separate_data() {
        for (services, expected) in [
            ("db1 a:/d, db2 b:/d, db3 c:/d, web", "db1 db2 db3"),
            ("primary a:/d command=1, replica b:/d command=2", "primary replica"),
            ("db a:/d1, db-2 b:/d2", "db db-2"),
            ("db1 ./a:/d, db2 ./b:/d", "db1 db2"),
            ("one a:/d image=p-one build=7, two b:/d image=p-two build=7", "one two"),
            ("a1 a:/d, a2 b:/d, b1 c:/d image=x, b2 d:/d image=x", "a1 a2; b1 b2"),
            ("es1 a:/d certs:/c, es2 b:/d certs:/c, setup certs:/c", "es1 es2"),
            ("left a:/d certs:/c, right b:/d certs:/c", "left right"),
            ("mq1 anonymous command=1, mq2 anonymous command=2", "mq1 mq2"),
            ("left anonymous, right anonymous", "left right"),
            ("db1 a:/d anonymous, db2 b:/d anonymous, init anonymous", "db1 db2"),
            ("db1 a:/d released, db2 b:/d, other c:/d released", "db1 db2"),
            ("db1 a:/d, db2 b:/d, seed c:/d, web awaits=seed", "db1 db2"),
            ("db1 a:/d, db2 b:/d, backup a:/a b:/b", "db1 db2"),
            ("app a:/d, worker a:/d", ""),
            ("db1 a:/d, db2 b:/d image=x", ""),
            ("one a:/d image=p-one build=7, two b:/d image=p-two build=8", ""),
            ("web1, web2", ""),
            ("app1 a:/d, app2 a:/d", ""),
            ("app a:/static, beat b:/schedule", ""),
            ("app a:/log m:/media command=1, worker b:/log m:/media command=2", ""),
            ("app anonymous command=1, worker anonymous command=2", ""),
            ("app1 m:/media anonymous, app2 m:/media anonymous", ""),
            ("mq1 anonymous replicas=2, mq2 anonymous replicas=2", ""),
            ("db1 a:/d, db2 b:/d no-peers, db3 c:/d global, db4 d:/d replicas=0", ""),
        ] {
            let sets: Vec<_> = of(&project(services)).iter().map(|set| set.join(" ")).collect();
            assert_eq!(sets.join("; "), expected, "{services}");
        }
    }

    #[test]
    fn the_clusters_of_guides_are_found() {
        for (services, are_peers) in [
            ("redis-master anonymous command=1, redis-replica anonymous command=2", true),
            ("redis anonymous command=1, redis_slave_1 anonymous command=2", true),
            ("pgmaster a:/d, pgslave anonymous", true),
            ("primary a:/p, secondary b:/s", true),
            ("node-a anonymous command=1, node-b anonymous command=2", true),
            ("left a:/d image=mongo, right b:/d image=docker.io/library/mongo:latest", true),
            ("mongo1 a:/d image=mongo:8, mongo2 b:/d image=mongo:7.0", true),
            ("minio1 a:/d image=minio/minio, minio2 b:/d image=quay.io/minio/minio", true),
            ("db-master a:/d image=m build=1, db-slave b:/d image=s build=2", true),
            ("db-master a:/d image=m build=1, mq-slave b:/d image=s build=2", false),
            ("service-a a:/d image=a build=1, service-b b:/d image=b build=2", false),
            ("shop a:/d image=postgres:13, wiki b:/d image=postgres:16", false),
            ("pg13 a:/d image=postgres:13, pg16 b:/d image=postgres:16-alpine", false),
            ("mysql57 a:/d image=mysql:5.7, mysql80 b:/d image=mysql:8.0.40", false),
            ("app1 a:/d image=app:7, app2 a:/d image=app:8", false),
            ("spark-master anonymous command=1, spark-worker anonymous command=2", false),
            ("a anonymous command=1, b anonymous command=2", false),
        ] {
            assert_eq!(!of(&project(services)).is_empty(), are_peers, "{services}");
        }
    }

    #[test]
    fn a_sentence_names_only_the_first_services() {
        assert_eq!(listed(&["a", "b", "c"]), "a, b and c");
        assert_eq!(listed(&["a"; 11]), "a, a, a, a, a, a, a, a, a and 2 more");
    }
}
