//! Finds the keys with `x-` that were meant as one of Portolan's.
//!
//! Any key may begin with `x-`, so the loader accepts `x-singelton`. Its user would rely on a guarantee or a backup that doesn't
//! exist. A key of another tool that happens to be near one of ours is confirmed like any other harm.

use compose::{Place, Project, distance};
use fleet_types::harms::{Harm, Harms};
use serde_json::Value;

use super::keys::KEYS;

const TOP_LEVEL_KEYS: [&str; 3] = ["x-context", "x-standby", "x-swarm"];
const VOLUME_KEYS: [&str; 3] = ["x-per-replica", "x-per-copy", "x-shared"];
/// The key of a service that users expect on a volume.
const BACKUP: &str = "x-backup";
/// What users append to a key, as in `x-autoscaling` and `x-cronjob`.
const ENDINGS: [&str; 4] = ["ing", "ed", "er", "job"];
/// From this length on, a word stays recognizable with two wrong letters.
const LONG_LETTERS_MIN: usize = 8;

/// The misspelt keys of the top level, of the active services, and of their volumes.
pub(crate) fn misspelt_keys(project: &Project) -> Harms {
    let mut harms = Harms::default();
    let mut add = |key: &str, place: Place, advice: String| {
        harms.add(Harm::MisspeltKey, key, &format!("{place}: {advice}"));
    };

    for (key, value) in &project.extensions {
        // The top level is also the place for YAML anchors, and only `x-standby` takes a mapping.
        let is_anchor = matches!(value, Value::Object(_) | Value::Array(_));
        let known = meant_key(key, &TOP_LEVEL_KEYS);
        if let Some(known) = known.filter(|known| !is_anchor || *known == "x-standby") {
            add(key, project.place(key), format!("did you mean {known}?"));
        }
    }

    let service_keys: Vec<_> =
        KEYS.iter().map(|(key, _)| *key).filter(|key| key.starts_with("x-")).collect();
    for service in project.services.values() {
        let under_deploy = service.deploy.as_ref().map(|deploy| ("deploy.", &deploy.extensions));
        for (prefix, extensions) in [("", &service.extensions)].into_iter().chain(under_deploy) {
            for key in extensions.keys() {
                if let Some(known) = meant_key(key, &service_keys) {
                    add(
                        key,
                        service.place(&format!("{prefix}{key}")),
                        format!("did you mean {known}?"),
                    );
                }
            }
        }
    }

    for (name, volume) in &project.volumes {
        for key in volume.extensions.keys() {
            let place = project.place(&format!("volumes.{name}.{key}"));
            if let Some(known) = meant_key(key, &VOLUME_KEYS) {
                add(key, place, format!("did you mean {known}?"));
            } else if is_near(key, BACKUP) {
                add(key, place, format!("{BACKUP} belongs to a service"));
            }
        }
    }
    harms
}

/// The known key that `key` resembles, unless it is a known one itself.
fn meant_key<'a>(key: &str, known: &[&'a str]) -> Option<&'a str> {
    if known.contains(&key) {
        return None;
    }
    known.iter().copied().find(|known| is_near(key, known))
}

fn is_near(key: &str, known: &str) -> bool {
    let [word, known] = [key, known].map(letters);
    let ending = word.strip_prefix(known.trim_end_matches('e'));
    if ending.is_some_and(|ending| ENDINGS.contains(&ending)) {
        return true;
    }

    match distance(&word, &known) {
        0 | 1 => true,
        // Two swapped letters count as two edits.
        2 => known.len() >= LONG_LETTERS_MIN || sorted(&word) == sorted(&known),
        _ => false,
    }
}

/// A key without `x-`, separators and capitals.
fn letters(key: &str) -> String {
    key.strip_prefix("x-").unwrap_or(key).to_lowercase().replace(['-', '_'], "")
}

fn sorted(word: &str) -> Vec<u8> {
    let mut bytes = word.as_bytes().to_vec();
    bytes.sort_unstable();
    bytes
}
