//! Finds the services of a project that are probably members of one cluster (pure).
//!
//! Guides write a replicated database as several services with one image, each with a volume of its own. No key says that
//! they belong together, so this module decides by likeness. Peers have the same image, or the same `build`, and:
//!
//! | their data | they also have |
//! |---|---|
//! | separate volumes or folders | the same path in the container, or names that differ only in digits |
//! | those, and one that they share | such names, or the same path and the same command |
//! | only anonymous volumes | such names, or the same command |
//!
//! The last two rows ask for more, because an application and its worker often look like that. Files and read-only mounts
//! are no data, so a shared configuration or key file changes nothing.
//!
//! A wrong guess is cheap, because it only chooses the host of a new service and causes a warning. `x-peers: false` ends both.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::records::{Project, Service};

/// Maximum number of names in a sentence.
const LISTED_MAX: usize = 9;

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
}

/// What identifies the image of a service.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Origin<'a> {
    Name(&'a str),
    Build(u16),
}

/// What makes two services with the same image peers, if both have it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Likeness<'a> {
    Name(String),
    Path(&'a str),
    PathAndCommand(&'a str, u16),
    AnonymousName(String),
    AnonymousCommand(u16),
}

/// How many services of each image write to each volume or folder.
type Writers<'a> = BTreeMap<(Origin<'a>, &'a str), usize>;

/// The sets of peers. Each has at least two services, sorted by name, and no service is in two.
///
/// This says nothing about hosts: a bind mount, a constraint or `x-standby` may keep peers together.
#[must_use]
pub fn of(project: &Project) -> Vec<Vec<&str>> {
    let jobs = project.jobs();
    let services = project.services.iter().map(|(name, service)| (name.as_str(), service));
    let candidates: Vec<_> =
        services.filter(|(name, service)| may_be_peer(service) && !jobs.contains(name)).collect();

    let mut writers = Writers::new();
    for (_, service) in &candidates {
        for origin in origins(service) {
            for source in sources(service) {
                *writers.entry((origin, source)).or_default() += 1;
            }
        }
    }

    // Each candidate points to an earlier one of its set, and the first one to itself.
    let mut links: Vec<_> = (0..candidates.len()).collect();
    let mut first_with = BTreeMap::new();
    for (at, &(name, service)) in candidates.iter().enumerate() {
        for likeness in likenesses(name, service, &writers) {
            for origin in origins(service) {
                let other = *first_with.entry((origin, likeness.clone())).or_insert(at);
                let firsts = [first_of_set(&links, at), first_of_set(&links, other)];
                links[firsts[0].max(firsts[1])] = firsts[0].min(firsts[1]);
            }
        }
    }

    let mut sets = BTreeMap::<_, Vec<_>>::new();
    for (at, (name, _)) in candidates.iter().enumerate() {
        sets.entry(first_of_set(&links, at)).or_default().push(*name);
    }
    sets.into_values().filter(|set| set.len() > 1).collect()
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
    service.replicas > 0 && !service.has_no_peers && !is_task && !spreads_itself
}

fn origins(service: &Service) -> impl Iterator<Item = Origin<'_>> {
    let name = service.image.name.as_str();
    let build = service.peer_traits.as_ref().and_then(|traits| traits.build);
    (!name.is_empty()).then_some(Origin::Name(name)).into_iter().chain(build.map(Origin::Build))
}

/// The volumes and folders that a service writes. Of an earlier release's record, only the named volumes are known.
fn sources(service: &Service) -> BTreeSet<&str> {
    match &service.peer_traits {
        Some(traits) => traits.data.values().map(String::as_str).collect(),
        None => service.placement.volumes.iter().map(String::as_str).collect(),
    }
}

fn likenesses<'a>(name: &str, service: &'a Service, writers: &Writers<'a>) -> Vec<Likeness<'a>> {
    let (own, shared): (BTreeSet<_>, BTreeSet<_>) = sources(service)
        .into_iter()
        .partition(|source| origins(service).all(|origin| writers[&(origin, *source)] == 1));
    let traits = service.peer_traits.as_ref();

    if own.is_empty() {
        let is_anonymous = service.placement.stays_only_for_anonymous()
            && service.placement.volumes.is_empty()
            && service.replicas == 1;
        if !is_anonymous {
            return Vec::new();
        }
        let command = traits.map(|traits| Likeness::AnonymousCommand(traits.command));
        return [Likeness::AnonymousName(without_digits(name))]
            .into_iter()
            .chain(command)
            .collect();
    }

    let mut all = vec![Likeness::Name(without_digits(name))];
    let Some(traits) = traits else { return all };
    for (path, _) in traits.data.iter().filter(|(_, source)| own.contains(source.as_str())) {
        all.push(if shared.is_empty() {
            Likeness::Path(path)
        } else {
            Likeness::PathAndCommand(path, traits.command)
        });
    }
    all
}

/// The part of a name that `db`, `db2` and `db-3` have in common.
fn without_digits(name: &str) -> String {
    name.chars().filter(char::is_ascii_alphabetic).collect()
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
    fn a_sentence_names_only_the_first_services() {
        assert_eq!(listed(&["a", "b", "c"]), "a, b and c");
        assert_eq!(listed(&["a"; 11]), "a, a, a, a, a, a, a, a, a and 2 more");
    }
}
