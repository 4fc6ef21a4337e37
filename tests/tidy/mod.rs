//! Checks the house rules that Cargo can't: the direction between the crates, the order of the modules
//! inside a crate, how long a file and a crate may be, and that it begins with documentation. `CONTRIBUTING.md`
//! lists them.

mod booleans;
mod crates;
mod diagnosis;
mod formats;
mod map;
mod string_errors;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use self::crates::{CRATES, Crate, HEAVY};

/// Longest file in lines, its tests left out.
const FILE_LINES_MAX: usize = 800;
/// Longest `mod.rs` in lines. It has only documentation, `mod` and `pub use`.
const MOD_LINES_MAX: usize = 80;

/// A source file and what the rules need to know of it.
struct Source {
    path: PathBuf,
    module: String,
    /// How many `super::` lead from this file to the crate's root.
    depth: usize,
    text: String,
}

/// Rules broken so far, each with file and line.
#[derive(Default)]
struct Broken(Vec<String>);

impl Broken {
    fn say(&mut self, path: &Path, line: usize, what: &str) {
        self.0.push(format!("{}:{line}: {what}", path.display()));
    }
}

#[test]
fn house_rules() {
    let mut broken = Broken::default();
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let read = |folder: &str| {
        std::fs::read_to_string(root.join(folder).join("Cargo.toml"))
            .expect("a crate has a manifest")
    };
    let workspace = read("");
    for one in CRATES {
        depends_downwards(one, &read(one.folder), &workspace, &mut broken);
        for source in sources(root, one.folder) {
            opens_and_ends(&source, &mut broken);
            imports_downwards(&source, one.layers, &mut broken);
        }
    }
    for folder in ["tests", "raft/tests", "benches", "examples"] {
        for path in rust_files(&root.join(folder)) {
            let text = std::fs::read_to_string(&path).expect("a source file can be read");
            opens_with_words(path.strip_prefix(root).unwrap_or(&path), &text, &mut broken);
        }
    }
    let broken = broken.0;
    assert!(broken.is_empty(), "{} rules broken\n{}\n", broken.len(), broken.join("\n"));
}

/// A folder directly below `src` is a crate or a group of crates, and no crate lies inside another one.
#[test]
fn the_folders_show_the_crates() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut folders = BTreeSet::<PathBuf>::new();
    for path in rust_files(&root.join("src")) {
        let inner = path.strip_prefix(root).expect("it is below the root");
        let is_crate = |folder: &&Path| {
            folder.starts_with("src") && root.join(folder).join("Cargo.toml").exists()
        };
        let folder = match inner.ancestors().filter(is_crate).collect::<Vec<_>>()[..] {
            [] if inner.parent() == Some(Path::new("src")) => continue,
            [folder] if folder.components().count() <= 4 => folder,
            ref other => panic!("{} is in the crates {other:?}", inner.display()),
        };
        folders.insert(folder.to_owned());
    }

    let groups: BTreeSet<_> = folders.iter().filter_map(|folder| folder.iter().nth(1)).collect();
    assert_eq!(
        groups.len(),
        10,
        "a new crate belongs into one of the folders of ARCHITECTURE.md: {groups:?}"
    );
    for folder in folders {
        let shown = folder.display();
        assert!(
            CRATES.iter().any(|one| folder == Path::new(one.folder)),
            "the table lacks {shown}"
        );
    }
}

/// The planner has no I/O, and neither the scheduler nor the commands that are clients need RocksDB. This holds for
/// their tests too.
#[test]
fn clients_have_no_heavy_dependencies() {
    let below_planner = packages_below("planner");
    assert!(below_planner.contains("portolan-fleet-types"), "{below_planner:?}");
    for package in ["tokio", "bollard"] {
        assert!(!below_planner.contains(package), "the planner depends on {package}");
    }
    for name in [
        "planner",
        "engines",
        "controller",
        "host",
        "deploy",
        "cli-consul",
        "cli-fleet",
        "cli-compose",
    ] {
        assert!(!packages_below(name).contains("librocksdb-sys"), "{name} depends on RocksDB");
    }
    let below_client = packages_below("cli-client");
    // `overlay` compiles only for Linux.
    for package in ["librocksdb-sys", "openraft", "portolan-overlay"] {
        assert!(!below_client.contains(package), "the client depends on {package}");
    }
    assert!(packages_below("server").contains("librocksdb-sys"), "RocksDB has another name");
}

/// All packages that a crate of ours or its tests need, directly or not.
fn packages_below(name: &str) -> BTreeSet<String> {
    let output = std::process::Command::new(env!("CARGO"))
        .args(["tree", "--frozen", "--all-features", "--prefix", "none", "--package"])
        .arg(format!("portolan-{name}"))
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo can be started");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let tree = String::from_utf8_lossy(&output.stdout);
    tree.lines().filter_map(|line| line.split(' ').next()).map(str::to_owned).collect()
}

fn opens_with_words(path: &Path, text: &str, broken: &mut Broken) {
    if !text.starts_with("//!") && !text.starts_with("#![doc = include_str!") {
        broken.say(path, 1, "a file opens with what it is for (//!)");
    }
    for (at, line) in text.lines().enumerate() {
        if line.trim_start().starts_with(concat!("#[", "ignore")) {
            broken.say(path, at + 1, "no test is left out");
        }
    }
}

fn opens_and_ends(source: &Source, broken: &mut Broken) {
    opens_with_words(&source.path, &source.text, broken);
    let code = without_tests(&source.text);
    let is_mod = source.path.file_name().is_some_and(|name| name == "mod.rs");
    let bound = if is_mod { MOD_LINES_MAX } else { FILE_LINES_MAX };
    let tests = source.text.lines().zip(code.lines()).filter(|(there, left)| there != left);
    if code.lines().count() - tests.count() > bound {
        broken.say(&source.path, bound + 1, &format!("longer than {bound} lines"));
    }
    for (at, line) in code.lines().enumerate().filter(|_| is_mod) {
        if words(line).any(|word| word == "fn" || word == "impl") && !is_comment(line) {
            broken.say(&source.path, at + 1, "mod.rs holds no logic");
        }
    }
}

/// A module imports only modules of lower layers.
fn imports_downwards(source: &Source, layers: &[&[&str]], broken: &mut Broken) {
    let own = source.module.as_str();
    if layers.is_empty() || own == "lib" || own == "main" {
        return;
    }
    let layer = |module: &str| layers.iter().position(|layer| layer.contains(&module));
    let Some(own_layer) = layer(own) else {
        return broken.say(&source.path, 1, &format!("module {own} is in no layer of its crate"));
    };
    for (line, named) in modules_named(&without_tests(&source.text), source.depth) {
        if named != own && layer(&named).is_some_and(|layer| layer >= own_layer) {
            broken.say(&source.path, line, &format!("{own} may not import {named}"));
        }
    }
}

/// Cargo refuses only a cycle. This also refuses a shortcut, such as from a client to the server.
fn depends_downwards(one: &Crate, manifest: &str, workspace: &str, broken: &mut Broken) {
    let is_ours = |name: &str| workspace.contains(&format!("\n{name} = {{ package = \"portolan-"));
    let lines = manifest.lines().enumerate().skip_while(|(_, line)| *line != "[dependencies]");
    for (at, line) in lines.take_while(|(_, line)| !line.is_empty()) {
        let name = line.split(['.', ' ']).next().unwrap_or_default();
        if (is_ours(name) || HEAVY.contains(&name)) && !one.may_use.contains(&name) {
            let path = Path::new(one.folder).join("Cargo.toml");
            broken.say(&path, at + 1, &format!("this crate may not use {name}"));
        }
    }
}

/// A file with the lines of its test modules left empty, so that line numbers stay true.
fn without_tests(text: &str) -> String {
    let mut code = String::with_capacity(text.len());
    let mut before = "";
    let mut testing = false;
    for line in text.lines() {
        testing |= before == "#[cfg(test)]" && line.starts_with("mod ") && line.ends_with('{');
        if !testing {
            code.push_str(line);
        }
        code.push('\n');
        testing &= line != "}";
        before = line;
    }
    code
}

fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with("//")
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split(|sign: char| !sign.is_alphanumeric() && sign != '_').filter(|word| !word.is_empty())
}

/// The names right behind `crate::`, or behind as many `super::` as lead to the root, each with
/// its line; `crate::{a, b::c}` names two.
fn modules_named(code: &str, depth: usize) -> Vec<(usize, String)> {
    let plain: String = code
        .lines()
        .map(|line| if is_comment(line) { "\n".to_owned() } else { format!("{line}\n") })
        .collect();
    let mut named = Vec::new();
    for mark in ["crate::".to_owned(), "super::".repeat(depth)] {
        for (at, _) in plain.match_indices(&mark) {
            let before = plain.get(..at).unwrap_or_default();
            if before.ends_with(|sign: char| sign.is_alphanumeric() || "_:$".contains(sign)) {
                continue;
            }
            let line = before.matches('\n').count() + 1;
            let rest = plain.get(at + mark.len()..).unwrap_or_default();
            if rest.starts_with("super::") {
                continue;
            }
            named.extend(heads(rest).into_iter().map(|head| (line, head)));
        }
    }
    named
}

/// The first name of a path, or the first names of all paths of a group in braces.
fn heads(rest: &str) -> Vec<String> {
    let Some(group) = rest.strip_prefix('{') else {
        return words(rest).next().map(str::to_owned).into_iter().collect();
    };
    let mut open = 1_usize;
    let mut parts = vec![String::new()];
    for sign in group.chars() {
        match sign {
            '{' => open += 1,
            '}' => open -= 1,
            ',' if open == 1 => parts.push(String::new()),
            _ => {}
        }
        if open == 0 {
            break;
        }
        parts.last_mut().expect("there is always one").push(sign);
    }
    parts.iter().filter_map(|part| words(part).next().map(str::to_owned)).collect()
}

/// All source files of the crate in a folder that are not tests as a whole.
fn sources(root: &Path, folder: &str) -> Vec<Source> {
    let own = root.join(folder);
    let base = if own.join("src").exists() { own.join("src") } else { own.clone() };
    let mut paths = rust_files(&base);
    paths.retain(|path| path.ancestors().find(|it| it.join("Cargo.toml").exists()) == Some(&own));
    let mut read = Vec::new();
    let mut tests = BTreeSet::new();
    for path in paths {
        let text = std::fs::read_to_string(&path).expect("a source file can be read");
        tests.extend(test_modules(&path, &text));
        read.push((path, text));
    }
    let of_tests = |path: &Path| {
        tests.iter().any(|test| path.starts_with(test) || path == test.with_extension("rs"))
    };
    read.into_iter()
        .filter(|(path, _)| !of_tests(path))
        .map(|(path, text)| {
            let inner = path.strip_prefix(&base).expect("it is below the folder");
            let parts = inner.components().count();
            let is_mod = inner.file_name().is_some_and(|name| name == "mod.rs");
            let first = inner.components().next().expect("a file has a name").as_os_str();
            let module = first.to_string_lossy().trim_end_matches(".rs").to_owned();
            let depth = if is_mod { parts - 1 } else { parts };
            let path = path.strip_prefix(root).expect("it is below the root").to_owned();
            Source { path, module, depth, text }
        })
        .collect()
}

/// The modules that a file declares for tests only, as paths without an ending.
fn test_modules(path: &Path, text: &str) -> Vec<PathBuf> {
    let stem = path.file_stem().expect("a file has a name");
    let parent = path.parent().expect("a file has a folder");
    let inside = if ["mod", "lib", "main"].iter().any(|name| stem == *name) {
        parent.to_owned()
    } else {
        parent.join(stem)
    };
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    let pairs = lines.windows(2).filter(|pair| pair[0] == "#[cfg(test)]");
    let names = pairs.filter_map(|pair| pair[1].strip_prefix("mod ")?.strip_suffix(';'));
    names.map(|name| inside.join(name)).collect()
}

fn rust_files(folder: &Path) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(folder) else { return Vec::new() };
    let mut found = Vec::new();
    for entry in entries {
        let path = entry.expect("a folder can be listed").path();
        if path.is_dir() {
            found.extend(rust_files(&path));
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// The rules catch what they are for: each of these breaks exactly one.
#[test]
fn rules_bite() {
    let layers: &[&[&str]] = &[&["store", "watch"], &["replica"]];
    let check = |module: &str, text: &str| {
        let (path, module, text) = (PathBuf::from("f.rs"), module.to_owned(), text.to_owned());
        let (source, mut broken) = (Source { path, module, depth: 2, text }, Broken::default());
        opens_and_ends(&source, &mut broken);
        imports_downwards(&source, layers, &mut broken);
        broken.0
    };
    for (module, text, wanted) in [
        ("store", "//! x\nuse crate::replica::Handle;\n", "2: store may not import replica"),
        (
            "store",
            "//! x\nuse crate::{\n    a,\n    watch::Hub,\n};\n",
            "2: store may not import watch",
        ),
        ("store", "//! x\nuse super::super::watch::Hub;\n", "2: store may not import watch"),
        (
            "store",
            "//! x\n#[cfg(test)]\nmod tests {\n    use crate::watch;\n}\nuse crate::watch::Hub;\n",
            "6: store may not import watch",
        ),
        ("cellar", "//! x\n", "1: module cellar is in no layer of its crate"),
        ("store", "use std::fmt;\n", "1: a file opens with what it is for (//!)"),
    ] {
        assert_eq!(check(module, text), [format!("f.rs:{wanted}")], "{text}");
    }
    let fine =
        "//! x\n// crate::watch::Hub\nuse super::watch::Own;\nuse crate::store::{a, watch};\n";
    assert_eq!(check("store", fine), [""; 0]);

    let client = Crate { folder: "overlay", may_use: &["client"], layers: &[] };
    let workspace =
        "\nclient = { package = \"portolan-client\" }\nserver = { package = \"portolan-server\" }";
    let manifest =
        "[dependencies]\nclient.workspace = true\nserver.workspace = true\ntokio = \"1\"\n";
    let mut broken = Broken::default();
    depends_downwards(&client, manifest, workspace, &mut broken);
    assert_eq!(broken.0, ["overlay/Cargo.toml:3: this crate may not use server"]);
}
