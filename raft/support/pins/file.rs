//! Collects the lines of some types, and compares them with a file.

use std::any::type_name;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::sampler::{Sampler, Settings};
use crate::added::{FIRST_VERSION, in_version};
use crate::codec;

/// Where a developer whose change fails a pin finds the rules.
const GUIDE: &str = "src/base/core/model/growth.rs";

/// The lines that describe the bytes of some types.
#[derive(Debug, Default)]
#[must_use]
pub struct Pins {
    settings: Settings,
    /// Each line with the first version that has it.
    lines: BTreeMap<String, u8>,
}

/// How the types differ from their file.
#[derive(Debug, PartialEq, Eq)]
enum Difference {
    /// These pinned lines no longer hold.
    Changed(Vec<String>),
    /// All pinned lines hold, and these have no pin.
    Unpinned(Vec<String>),
}

impl Pins {
    /// Leaves out the types of these crates, such as `portolan_base`, which have their own pins.
    pub fn without(skipped_crates: &'static [&'static str]) -> Self {
        Self { settings: Settings { skipped_crates, ..Settings::default() }, ..Self::default() }
    }

    /// Gives the struct with this name other bytes, because it would refuse or change those of a sample.
    pub fn bytes_in(mut self, name: &'static str, bytes: Vec<u8>) -> Self {
        self.settings.bytes.insert(name, bytes);
        self
    }

    /// Adds a type, with all types inside of it.
    ///
    /// # Panics
    ///
    /// If a type refuses its sample, or the codec writes or reads other bytes than those of the lines.
    pub fn with<T: Serialize + DeserializeOwned>(mut self) -> Self {
        let mut version = FIRST_VERSION;
        while self.add_samples::<T>(version) > version {
            version += 1;
        }
        self
    }

    /// Compares the lines with a file.
    ///
    /// # Panics
    ///
    /// If they differ.
    pub fn check(self, path: impl AsRef<Path>) {
        let path = path.as_ref();
        let pinned = fs::read_to_string(path).unwrap_or_default();
        let lines = self.into_lines();

        match compare(&pinned, &lines) {
            None => {}
            Some(Difference::Changed(changed)) => panic!(
                "Stored data and other releases have these bytes, but the types have changed:\n\n{}\n\n\
                 {GUIDE} says how to add a field or a variant. Remove a line from {} only if no release has it, \
                 or if only a name has changed.",
                changed.join("\n"),
                path.display()
            ),
            Some(Difference::Unpinned(_)) if std::env::var_os("UPDATE_GOLDENFILES").is_some() => {
                let text = Vec::from_iter(lines).join("\n") + "\n";
                fs::write(path, text).expect("the file can be written");
            }
            Some(Difference::Unpinned(new)) => panic!(
                "These bytes have no pin:\n\n{}\n\nOlder releases can't read them, so follow {GUIDE}. \
                 Then run this test with UPDATE_GOLDENFILES=1, which adds them to {}.",
                new.join("\n"),
                path.display()
            ),
        }
    }

    /// Makes samples until each variant of each enum was in one. Returns the highest version of an added field.
    fn add_samples<T: Serialize + DeserializeOwned>(&mut self, version: u8) -> u8 {
        let mut highest = FIRST_VERSION;
        let mut explored = BTreeSet::new();
        let mut pending = vec![Vec::new()];

        while let Some(choices) = pending.pop() {
            let mut sampler = Sampler::new(choices, self.settings.clone());
            let (value, met) = in_version(version, || sampler.sample::<T>());
            let value =
                value.unwrap_or_else(|why| panic!("no sample of {}: {why}", type_name::<T>()));
            assert_codec_agrees(&value, version, &sampler.bytes);
            highest = highest.max(met);

            // The same choices lead to this enum again, and one more selects another of its variants.
            for fork in sampler.forks {
                if explored.insert(fork.type_name) {
                    pending.extend(
                        (1..fork.variants).map(|other| [&fork.choices[..], &[other]].concat()),
                    );
                }
            }
            for line in sampler.lines {
                self.lines.entry(line).or_insert(version);
            }
        }
        highest
    }

    fn into_lines(self) -> BTreeSet<String> {
        let lines = self.lines.into_iter().map(|(line, version)| match version {
            FIRST_VERSION => line,
            later => format!("since {later} {line}"),
        });
        lines.collect()
    }
}

/// The lines come from `Deserialize` alone, so this shows that `Serialize` and the codec have the same format.
fn assert_codec_agrees<T: Serialize + DeserializeOwned>(value: &T, version: u8, bytes: &[u8]) {
    let name = type_name::<T>();
    let mut written = Vec::new();
    codec::write_body(value, version, &mut written);
    assert_eq!(written, bytes, "{name} is not written as it is read; see {GUIDE}");

    let read: T = codec::decode(&codec::encode(value)).expect("a sample can be decoded");
    written.clear();
    codec::write_body(&read, version, &mut written);
    assert_eq!(written, bytes, "{name} changes when it is decoded; see {GUIDE}");
}

fn compare(pinned: &str, lines: &BTreeSet<String>) -> Option<Difference> {
    let pinned: BTreeSet<String> = pinned.lines().map(str::to_owned).collect();
    let new = lines.difference(&pinned).cloned();

    if !pinned.is_subset(lines) {
        let removed = pinned.difference(lines).map(|line| format!("- {line}"));
        let added = new.map(|line| format!("+ {line}"));
        return Some(Difference::Changed(removed.chain(added).collect()));
    }
    (pinned != *lines).then(|| Difference::Unpinned(new.collect()))
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;
    use crate::codec::Added;

    const PINNED: &str = "Command::Put: variant=01 list=01 Entry\n\
                          Command::Tick: variant=00\n\
                          Entry: create: u64=fb2d01 modify: u64=fb2e01\n";

    /// Compares a `Command` with these variants, and an `Entry` with these fields, with [`PINNED`].
    macro_rules! difference {
        ({ $($variants:tt)* }, { $($fields:tt)* }) => {{
            #[derive(Serialize, Deserialize)]
            enum Command { $($variants)* }
            #[derive(Serialize, Deserialize)]
            struct Entry { $($fields)* }
            compare(PINNED, &Pins::default().with::<Command>().into_lines())
        }};
    }

    #[test]
    fn a_changed_field_or_variant_breaks_its_pin() {
        assert_eq!(difference!({ Tick, Put(Vec<Entry>) }, { create: u64, modify: u64 }), None);

        let changed = [
            difference!({ Tick, Put(Vec<Entry>) }, { create: u64, modify: u64, flags: u64 }),
            difference!({ Tick, Put(Vec<Entry>) }, { create: u64 }),
            difference!({ Tick, Put(Vec<Entry>) }, { modify: u64, create: u64 }),
            difference!({ Tick, Put(Vec<Entry>) }, { create: u64, modify: Option<u64> }),
            difference!({ Put(Vec<Entry>), Tick }, { create: u64, modify: u64 }),
            difference!({ Put(Vec<Entry>) }, { create: u64, modify: u64 }),
            difference!({ Tick, Reap, Put(Vec<Entry>) }, { create: u64, modify: u64 }),
        ];
        for (case, found) in changed.iter().enumerate() {
            assert!(matches!(found, Some(Difference::Changed(_))), "case {case}: {found:?}");
        }
    }

    #[test]
    fn a_last_variant_and_an_added_field_only_need_a_new_pin() {
        let found = difference!(
            { Tick, Put(Vec<Entry>), All(Vec<Command>) },
            { create: u64, #[serde(default, with = "Added::<13>")] zone: String, modify: u64 }
        );
        let new = [
            "Command::All: variant=02 list=01 Command",
            "since 13 Entry: create: u64=fb2d01 zone: str=0163 modify: u64=fb2f01",
        ];
        assert_eq!(found, Some(Difference::Unpinned(new.map(str::to_owned).into())));
    }

    #[test]
    #[should_panic(expected = "is not written as it is read")]
    fn a_field_that_is_only_written_is_noticed() {
        #[derive(Serialize, Deserialize)]
        struct Entry {
            #[serde(skip_deserializing)]
            flags: u64,
        }
        drop(Pins::default().with::<Entry>());
    }
}
