//! Checks the rules for stored and exchanged types: each positional one has a pin, and none gets a new flag for a version.

use std::path::Path;

use super::crates::CRATES;
use super::{Broken, rust_files, sources, without_tests, words};

/// The crates that encode their own types with `codec`, each with the types that need no line in its pins. These are
/// JSON or never leave the process, and `FiniteF64` is pinned as the number that it is read from.
const PINNED_CRATES: &[(&str, &[&str])] = &[
    ("raft", &[]),
    ("src/base/core", &["FiniteF64", "Reach", "ServiceKey", "Topic"]),
    (
        "src/cluster/datacenters",
        &[
            "Announcement",
            "Directory",
            "Dismissal",
            "Greeting",
            "Hello",
            "Invited",
            "Link",
            "LinkKind",
            "LinkStatus",
            "Offer",
            "OwnKey",
            "Path",
            "Problem",
            "Reachability",
            "Refusal",
            "Report",
            "SentRefusal",
            "SharedProof",
            "Site",
            "Unlinked",
        ],
    ),
    (
        "src/cluster/gossip",
        &[
            "DatacenterKeys",
            "ForeignRequest",
            "Introduction",
            "KeyExchange",
            "PoolKeys",
            "Question",
        ],
    ),
    ("src/protocols/etcd/v2", &[]),
    ("src/protocols/etcd/v3", &[]),
    ("src/protocols/zookeeper/tree", &[]),
    ("src/store/client", &["Datacenter", "Role"]),
    ("src/store/server", &[]),
    ("src/store/state", &[]),
];

/// The flags that say whether a program is new enough. They are stored formats. This list doesn't grow.
const VERSION_FLAGS: &[(&str, &str)] = &[
    ("Deployment", "knows_standby"),
    ("FleetView", "knows_compose_steps"),
    ("FleetView", "knows_replication"),
    ("FleetView", "knows_route_options"),
    ("FleetView", "knows_standby"),
    ("Host", "knows_balanced_ports"),
    ("Host", "knows_forward_auth"),
    ("Host", "knows_pre_start"),
    ("Host", "knows_replication"),
    ("IngressView", "knows_zones"),
];

/// A struct or an enum that derives `Serialize` or `Deserialize`.
struct SerdeType<'a> {
    name: &'a str,
    line: usize,
    body: Vec<&'a str>,
}

#[test]
fn each_positional_type_has_a_pin() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut broken = Broken::default();
    for (folder, exempt) in PINNED_CRATES {
        let pins = pins_of(&root.join(folder));
        for source in sources(root, folder) {
            check_pins(&source.path, &source.text, (&pins, exempt), &mut broken);
        }
    }
    assert!(broken.0.is_empty(), "\n{}\n", broken.0.join("\n"));
}

#[test]
fn new_gates_use_features() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut broken = Broken::default();
    for source in CRATES.iter().flat_map(|one| sources(root, one.folder)) {
        check_flags(&source.path, &source.text, &mut broken);
    }
    assert!(broken.0.is_empty(), "\n{}\n", broken.0.join("\n"));
}

/// The text of all files with pins in a crate. Each is beside a source file, or in the crate's folder.
fn pins_of(folder: &Path) -> String {
    let mut files: Vec<_> =
        rust_files(folder).iter().map(|source| source.with_file_name("formats.pins")).collect();
    files.push(folder.join("formats.pins"));
    files.sort();
    files.dedup();
    files.iter().filter_map(|file| std::fs::read_to_string(file).ok()).collect()
}

fn check_pins(path: &Path, text: &str, (pins, exempt): (&str, &[&str]), broken: &mut Broken) {
    for SerdeType { name, line, .. } in serde_types(&without_tests(text)) {
        // A newtype has no line of its own.
        let is_pinned = pins.lines().any(|pin| words(pin).next() == Some(name))
            || pins.contains(&format!(" ({name}) "));
        if !is_pinned && !exempt.contains(&name) {
            let advice = "see src/base/core/model/growth.rs, or exempt it in tests/tidy/formats.rs";
            broken.say(path, line, &format!("{name} has no pin; {advice}"));
        }
    }
}

fn check_flags(path: &Path, text: &str, broken: &mut Broken) {
    for SerdeType { name, line, body } in serde_types(&without_tests(text)) {
        let code = body.iter().filter(|line| !super::is_comment(line));
        for flag in code.flat_map(|line| words(line)).filter(|word| word.starts_with("knows_")) {
            if !VERSION_FLAGS.contains(&(name, flag)) {
                broken.say(path, line, &format!("{name}::{flag}: a new gate uses model::Feature"));
            }
        }
    }
}

/// The types with serde's traits in formatted code.
fn serde_types(code: &str) -> Vec<SerdeType<'_>> {
    let lines: Vec<&str> = code.lines().collect();
    let mut found = Vec::new();
    let mut is_in_derive = false;
    let mut has_serde = false;

    for (at, line) in lines.iter().enumerate().filter(|(_, line)| !super::is_comment(line)) {
        is_in_derive |= line.trim_start().starts_with("#[derive(");
        has_serde |=
            is_in_derive && words(line).any(|word| word == "Serialize" || word == "Deserialize");
        is_in_derive &= !line.ends_with(")]");

        let name = words(line).skip_while(|word| *word != "struct" && *word != "enum").nth(1);
        if let Some(name) = name
            && has_serde
            && !line.trim_start().starts_with('#')
        {
            found.push(SerdeType { name, line: at + 1, body: item_at(&lines[at..]) });
            has_serde = false;
        }
    }
    found
}

/// The lines of the item that begins with the first of `lines`.
fn item_at<'a>(lines: &[&'a str]) -> Vec<&'a str> {
    let first = lines[0];
    if !first.ends_with('{') {
        return vec![first];
    }
    let end = format!("{}}}", " ".repeat(first.len() - first.trim_start().len()));
    lines.iter().copied().take_while(|line| *line != end).collect()
}

#[test]
fn the_rules_for_formats_bite() {
    let text = "#[derive(\n    Clone, Deserialize,\n)]\n#[serde(default)]\npub struct Host {\n    \
                pub knows_pre_start: bool,\n    pub knows_gpus: bool,\n}\n\
                #[derive(Clone)]\nstruct Inner {\n    knows_stage: bool,\n}\n\
                #[derive(Serialize)]\nstruct Id(u64);\n";
    let path = Path::new("f.rs");

    let mut broken = Broken::default();
    check_flags(path, text, &mut broken);
    assert_eq!(broken.0, ["f.rs:5: Host::knows_gpus: a new gate uses model::Feature"]);

    for (pins, exempt, unpinned) in [
        ("Host: id: (Id) u64=01\n", &[][..], 0),
        ("Host: id: u64=01\n", &[], 1),
        ("Fleet: host: Host\n", &["Id"], 1),
    ] {
        let mut broken = Broken::default();
        check_pins(path, text, (pins, exempt), &mut broken);
        assert_eq!(broken.0.len(), unpinned, "{pins}");
    }
}
