//! Finds the named volumes that differ from their definitions. Docker can't change a volume, so `renewal` creates them anew
//! or warns.

use std::collections::{BTreeMap, HashMap};

use bollard::models::Volume;
use deploy::FleetSnapshot;
use engines::Engines as _;
use engines::volumes::is_unprunable;
use fleet_types::Placeholders;
use fleet_types::api::Deployment;
use fleet_types::labels::{COMPOSE_HASH, COMPOSE_PROJECT, DECLARED, LABELS_DECLARED};
use fleet_types::limits::COPIES_WITH_VOLUMES_MAX;
use fleet_types::standby::{Part, Standby};
use fleet_types::template::NamedVolume;
use futures::StreamExt as _;

/// On how many hosts one volume is inspected. That of a global service is on all of them.
const HOSTS_MAX: usize = 8;
/// How many volumes are inspected at the same time.
const CALLS_MAX: usize = 8;
/// Labels with these prefixes differ between the programs and the releases that create volumes.
const INTERNAL_PREFIXES: [&str; 2] = ["com.docker.compose.", "portolan."];

/// How a volume differs from its definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Difference {
    /// What the volume has, in words.
    pub(super) what: &'static str,
    pub(super) consent: Consent,
    pub(super) fate: Fate,
}

/// What becomes of the data of a volume that is created anew.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// It stays on its host as old data.
    OldData,
    /// It stays on the device or the file server that the volume only mounts.
    Untouched,
    /// Docker deletes it, or a plugin may.
    Lost,
}

/// A volume that differs from its definition.
pub(super) struct Differing {
    pub(super) difference: Difference,
    /// The definition that matches the volume as it is.
    pub(super) present: NamedVolume,
}

/// What lets `up` create a volume anew that differs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Consent {
    /// Nothing does.
    Never,
    /// The answer to a question at a terminal.
    Answer,
    /// That, or `--yes`.
    Flag,
}

/// The kinds of named volumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Plain,
    /// It belongs to one replica, and may have the only recent data of a database.
    OfReplica,
    /// It has a standby, and its host gives it options of its own.
    InStandby,
}

/// Returns the differences by the names of the volumes. A host that doesn't answer is left to the deployment to report.
pub(super) async fn differing_volumes(
    snapshot: &FleetSnapshot,
    project: &str,
    deployment: &Deployment,
) -> BTreeMap<String, Differing> {
    let fleet = &snapshot.hosts;
    let mut places = Vec::new();
    for (name, (wanted, kind)) in definitions(deployment, fleet.standbys.get(project)) {
        let hosts = fleet.hosts.iter().filter(|(host, view)| {
            view.is_up
                && view.host.volumes.contains_key(&name)
                && fleet.volumes.get(&name).is_none_or(|recorded| recorded == *host)
        });
        places.extend(hosts.take(HOSTS_MAX).map(|(host, _)| (host, name.clone(), wanted, kind)));
    }

    let calls = futures::stream::iter(places).map(|(host, name, wanted, kind)| async move {
        let engine = snapshot.fleet.connect(host).await.ok()?;
        let mut found = engine.inspect_volume(&name).await.ok()?;
        forget_protection(&mut found, wanted);
        let difference = compare(&found, wanted, kind, !fleet.is_confined)?;
        Some((name, Differing { difference, present: present_definition(&found, wanted, kind) }))
    });
    let found = Box::pin(calls.buffered(CALLS_MAX).collect::<Vec<_>>()).await;

    let mut differences = BTreeMap::new();
    for (name, differing) in found.into_iter().flatten() {
        let Difference { consent, fate, .. } = differing.difference;
        let known: &mut Differing = differences.entry(name).or_insert(differing);
        known.difference.consent = known.difference.consent.min(consent);
        // One question is about the volumes of all hosts.
        if known.difference.fate != fate {
            known.difference.consent = Consent::Never;
        }
    }
    differences
}

/// The volumes that a deployment defines, by their full names.
fn definitions<'a>(
    deployment: &'a Deployment,
    standby: Option<&Standby>,
) -> BTreeMap<String, (&'a NamedVolume, Kind)> {
    let mut all = BTreeMap::new();
    for own in deployment.services.values() {
        for (name, volume) in own.template.volumes.iter().filter(|(_, volume)| !volume.is_external)
        {
            let mut patterns = own.service.placement.copy_volumes.keys();
            if let Some(pattern) = patterns.find(|pattern| pattern.0 == *name) {
                let count = own.service.replicas.min(COPIES_WITH_VOLUMES_MAX);
                all.extend(
                    (1..=count).map(|number| (pattern.name(number), (volume, Kind::OfReplica))),
                );
            } else if standby.is_some_and(|record| is_in_standby(record, name)) {
                all.insert(name.clone(), (volume, Kind::InStandby));
            } else {
                all.insert(name.clone(), (volume, Kind::Plain));
            }
        }
    }
    all
}

/// Whether a volume has a standby, or is moving in or out.
fn is_in_standby(record: &Standby, volume: &str) -> bool {
    let part = Part::Volume(volume.to_owned());
    record.has_volume(volume)
        || record.conversion.as_ref().is_some_and(|conversion| conversion.parts.contains(&part))
}

/// Takes away the option with which a host has protected the volume from prunes. It is no part of the definition.
fn forget_protection(found: &mut Volume, wanted: &NamedVolume) {
    if is_unprunable(&found.options) && !has_entries(&found.options, &wanted.options, true) {
        found.options.clear();
    }
}

/// A token for some projects can't ask a host to keep old data, which is what `keeps_old_data` says.
fn fate_of(found: &Volume, keeps_old_data: bool) -> Fate {
    if found.driver != "local" {
        Fate::Lost
    } else if found.options.contains_key("device") {
        Fate::Untouched
    } else if keeps_old_data && (found.options.is_empty() || is_unprunable(&found.options)) {
        Fate::OldData
    } else {
        Fate::Lost
    }
}

fn compare(
    found: &Volume,
    wanted: &NamedVolume,
    kind: Kind,
    keeps_old_data: bool,
) -> Option<Difference> {
    let is_own = found.labels.get(COMPOSE_PROJECT) == wanted.labels.get(COMPOSE_PROJECT);
    // As in Docker Compose, `--yes` spares a volume of which nobody knows what its definition was.
    let marks = [COMPOSE_HASH, DECLARED, LABELS_DECLARED];
    let is_declared = is_own && marks.iter().any(|key| found.labels.contains_key(*key));

    // A volume that was created by hand may have more than the file asks for.
    let driver = if wanted.driver.is_empty() { "local" } else { &wanted.driver };
    let has_driver = plugin(&found.driver) == plugin(driver) || !is_own && wanted.driver.is_empty();
    let has_options = has_entries(&found.options, &wanted.options, is_own);
    let (what, consent) = if kind != Kind::InStandby && !(has_driver && has_options) {
        (
            "another driver or other options",
            if is_declared { Consent::Flag } else { Consent::Answer },
        )
    } else if has_entries(&found.labels, &wanted.labels, is_declared) {
        return None;
    } else if found.labels.contains_key(LABELS_DECLARED) {
        ("other labels", Consent::Flag)
    } else {
        // Earlier releases ignored such a change, so the `--yes` of an old script must not empty a volume for it.
        ("other labels", Consent::Answer)
    };

    // Scripts pass `--yes` on every run, so it never deletes data.
    let fate = fate_of(found, keeps_old_data);
    let consent = if !is_own || kind != Kind::Plain {
        Consent::Never
    } else if fate == Fate::Lost {
        consent.min(Consent::Answer)
    } else {
        consent
    };
    Some(Difference { what, consent, fate })
}

/// Returns `wanted` with the driver, the options and the user's labels that the volume has.
fn present_definition(found: &Volume, wanted: &NamedVolume, kind: Kind) -> NamedVolume {
    let mut present = wanted.clone();
    present.labels.retain(|key, _| is_internal(key));
    present.labels.extend(present_entries(&found.labels, &wanted.labels));
    if kind == Kind::InStandby {
        return present;
    }

    present.options = present_entries(&found.options, &wanted.options);
    if plugin(&found.driver) != plugin(&wanted.driver) {
        let driver = if found.driver == "local" { "" } else { plugin(&found.driver) };
        driver.clone_into(&mut present.driver);
    }
    present
}

/// The user's entries of `found`. Where a host has filled in placeholders, they have the value of `wanted`.
fn present_entries(
    found: &HashMap<String, String>,
    wanted: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let entries = found.iter().filter(|(key, _)| !is_internal(key)).map(|(key, value)| {
        let pattern = wanted.get(key).filter(|pattern| Placeholders::are_in(pattern));
        (key.clone(), pattern.unwrap_or(value).clone())
    });
    entries.collect()
}

/// The Engine adds the tag to the name of a plugin.
fn plugin(name: &str) -> &str {
    name.trim_end_matches(":latest")
}

/// Whether `found` has the user's entries of `wanted`, and with `is_exact` no others.
fn has_entries(
    found: &HashMap<String, String>,
    wanted: &BTreeMap<String, String>,
    is_exact: bool,
) -> bool {
    let mut own = wanted.iter().filter(|(key, _)| !is_internal(key));
    let has_all = own.all(|(key, value)| {
        found.get(key).is_some_and(|other| other == value || Placeholders::are_in(value))
    });
    has_all && (!is_exact || found.keys().all(|key| is_internal(key) || wanted.contains_key(key)))
}

fn is_internal(key: &str) -> bool {
    INTERNAL_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BY_HAND: &[&str] = &[];
    const BY_COMPOSE: &[&str] = &[COMPOSE_PROJECT, COMPOSE_HASH, "com.docker.compose.version"];
    const BY_EARLIER: &[&str] = &[COMPOSE_PROJECT, DECLARED];
    const BY_THIS: &[&str] = &[COMPOSE_PROJECT, DECLARED, LABELS_DECLARED];

    /// Reads `a=1 b=2`. A key alone has an empty value.
    fn entries<T: FromIterator<(String, String)>>(text: &str) -> T {
        let pairs = text.split_whitespace().map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    fn volumes(marks: &[&str], found: &str, wanted: &str) -> (Volume, NamedVolume) {
        let labels = entries(&format!("{} {found}", marks.join(" ")));
        let found = Volume { driver: "local".to_owned(), labels, ..Volume::default() };
        let labels = entries(&format!("{COMPOSE_PROJECT} {wanted}"));
        (found, NamedVolume { labels, ..NamedVolume::default() })
    }

    #[test]
    fn the_flag_renews_for_a_label_only_what_this_release_has_created() {
        for (marks, found, wanted, kind, expected) in [
            (BY_THIS, "a=1", "a=1", Kind::Plain, None),
            (BY_EARLIER, "a=1", "a=1", Kind::Plain, None),
            (BY_COMPOSE, "a=1", "a=1", Kind::Plain, None),
            (BY_HAND, "a=1 b=1", "a=1", Kind::Plain, None),
            (BY_THIS, "a=1", "a={{.Task.Slot}}", Kind::OfReplica, None),
            (BY_THIS, "a=1", "a=2", Kind::Plain, Some(Consent::Flag)),
            (BY_THIS, "a=1", "", Kind::Plain, Some(Consent::Flag)),
            (BY_THIS, "", "a=1", Kind::Plain, Some(Consent::Flag)),
            (BY_EARLIER, "a=1", "a=2", Kind::Plain, Some(Consent::Answer)),
            (BY_COMPOSE, "a=1", "a=2", Kind::Plain, Some(Consent::Answer)),
            (BY_HAND, "", "a=1", Kind::Plain, Some(Consent::Never)),
            (BY_THIS, "a=1", "a=2", Kind::OfReplica, Some(Consent::Never)),
            (BY_THIS, "a=1", "a=2", Kind::InStandby, Some(Consent::Never)),
        ] {
            let (found, wanted) = volumes(marks, found, wanted);
            let consent = compare(&found, &wanted, kind, true).map(|difference| difference.consent);
            assert_eq!(consent, expected, "{:?} {:?} {kind:?}", found.labels, wanted.labels);
        }
    }

    #[test]
    fn the_flag_never_deletes_data() {
        for (driver, options, keeps_old_data, expected) in [
            ("local", "", true, (Consent::Flag, Fate::OldData)),
            ("local", "size=0", true, (Consent::Flag, Fate::OldData)),
            ("local", "type=nfs device=:/a", true, (Consent::Flag, Fate::Untouched)),
            ("local", "", false, (Consent::Answer, Fate::Lost)),
            ("local", "size=1G", true, (Consent::Answer, Fate::Lost)),
            ("nas", "", true, (Consent::Answer, Fate::Lost)),
        ] {
            let (mut found, wanted) = volumes(BY_THIS, "a=1", "a=2");
            found.driver = driver.to_owned();
            found.options = entries(options);
            let difference = compare(&found, &wanted, Kind::Plain, keeps_old_data).unwrap();
            assert_eq!((difference.consent, difference.fate), expected, "{driver} {options}");
        }
    }

    #[test]
    fn the_protection_from_prunes_is_no_difference() {
        for wanted_options in ["", "size=0"] {
            let (mut found, mut wanted) = volumes(BY_THIS, "", "");
            found.options = engines::volumes::unprunable_options();
            wanted.options = entries(wanted_options);
            forget_protection(&mut found, &wanted);
            assert_eq!(compare(&found, &wanted, Kind::Plain, true), None, "{wanted_options}");
        }
    }

    #[test]
    fn the_present_definition_is_the_one_that_has_created_the_volume() {
        for (former, new) in [("a=1", "a=2"), ("", "a=1"), ("a=1 b=1", "")] {
            let (mut found, mut expected) = volumes(BY_THIS, former, former);
            found.options = entries(former);
            expected.options = entries(former);

            let (_, mut wanted) = volumes(BY_THIS, former, new);
            wanted.options = entries(new);
            wanted.driver = "nas".to_owned();
            let is_former = present_definition(&found, &wanted, Kind::Plain) == expected;
            assert!(is_former, "{former} -> {new}");
        }
    }

    #[test]
    fn options_count_unless_the_host_or_the_user_has_added_them() {
        for (marks, found_options, wanted_options, kind, expected) in [
            (BY_EARLIER, "device=1", "", Kind::Plain, Some(Consent::Flag)),
            (&[COMPOSE_PROJECT][..], "device=1", "", Kind::Plain, Some(Consent::Answer)),
            (BY_THIS, "o=1", "", Kind::InStandby, None),
            (BY_THIS, "o=1", "o=2", Kind::OfReplica, Some(Consent::Never)),
            (BY_HAND, "o=1", "", Kind::Plain, None),
            (BY_HAND, "", "o=1", Kind::Plain, Some(Consent::Never)),
        ] {
            let (mut found, mut wanted) = volumes(marks, "", "");
            found.options = entries(found_options);
            wanted.options = entries(wanted_options);
            let consent = compare(&found, &wanted, kind, true).map(|difference| difference.consent);
            assert_eq!(consent, expected, "{marks:?} {found_options} {wanted_options} {kind:?}");
        }
    }
}
