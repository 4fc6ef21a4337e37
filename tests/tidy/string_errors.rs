//! Checks that no public signature has a text as its error.
//!
//! The lint `unreachable_pub` makes sure that `pub` marks only what other crates can use. The check reads functions,
//! fields, aliases, the members of traits and enums, and the errors of conversions. It doesn't follow a private alias.

use std::collections::BTreeSet;
use std::path::Path;

use super::{Broken, CRATES, is_comment, sources, without_tests, words};

/// What a release offers through `src/lib.rs`, by file. Each function is a wrapper of one whose error has a type.
const RELEASED: &[(&str, &[&str])] = &[
    ("src/base/core/model/go_regex.rs", &["go_regex"]),
    ("src/base/core/model/template.rs", &["compile", "render"]),
    (
        "src/cluster/config/released.rs",
        &[
            "Rules",
            "address_towards",
            "decode_text",
            "own_address",
            "parse_duration",
            "parse_integer",
            "view",
        ],
    ),
    ("src/cluster/gossip/released.rs", &["join", "start", "start_with_detours"]),
    ("src/cluster/node/run.rs", &["validate"]),
    ("src/discovery/docker/list.rs", &["list_services"]),
    ("src/network/netspec/options.rs", &["check_driver"]),
    ("src/network/overlay/mac.rs", &["parse_mac"]),
    ("src/protocols/http/api/definitions.rs", &["parse_check", "parse_service"]),
    // These are fields and types, which no wrapper can stand in for.
    ("src/base/core/model/coordinate.rs", &["Error"]),
    ("src/cluster/gossip/keyring.rs", &["answers"]),
    ("src/discovery/docker/list.rs", &["service"]),
    ("src/network/overlay/check/answer.rs", &["overlay"]),
    ("src/protocols/http/api/context.rs", &["ReloadRequest"]),
];

/// What the scheduler's crates still hand to each other as a text. This list may only get shorter.
const UNTYPED: &[(&str, &[&str])] = &[
    ("src/scheduler/host/standby/state.rs", &["copied"]),
    ("src/scheduler/types/sample.rs", &["Measurement"]),
    ("src/scheduler/types/standby/report.rs", &["copied"]),
];

/// The words that can come before the name of an item.
const KEYWORDS: [&str; 8] = ["pub", "async", "const", "unsafe", "static", "fn", "type", "struct"];

#[test]
fn public_errors_have_types() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut listed = BTreeSet::new();
    for (file, names) in RELEASED.iter().chain(UNTYPED) {
        listed.extend(names.iter().map(|name| format!("{file}: {name}")));
    }

    let mut broken = Broken::default();
    for source in CRATES.iter().flat_map(|one| sources(root, one.folder)) {
        for (line, name) in find_string_errors(&source.text) {
            if !listed.remove(&format!("{}: {name}", source.path.display())) {
                broken.say(&source.path, line, &format!("give the error of `{name}` a type"));
            }
        }
    }

    assert!(broken.0.is_empty(), "{}", broken.0.join("\n"));
    assert!(listed.is_empty(), "these no longer have a text as their error: {listed:#?}");
}

/// The line and the name of each public item whose error is a text.
fn find_string_errors(text: &str) -> Vec<(usize, String)> {
    let code = without_tests(text);
    let lines: Vec<_> = code.lines().map(|line| if is_comment(line) { "" } else { line }).collect();

    let mut found = Vec::new();
    // The members of a trait or an enum are public without `pub`. Inside of one, this is their indentation.
    let mut member_indent = None;
    for (at, line) in lines.iter().enumerate() {
        let start = line.trim_start();
        let indent = line.len() - start.len();
        if start.starts_with("pub trait ") || start.starts_with("pub enum ") {
            member_indent = Some(indent + 4);
        } else if start == "}" && member_indent == Some(indent + 4) {
            member_indent = None;
        }

        let is_member = member_indent == Some(indent) && start.starts_with(char::is_alphabetic);
        let has_text = if start.starts_with("type Err ") || start.starts_with("type Error ") {
            start.split_once('=').is_some_and(|(_, error)| is_text(error.trim_end_matches(';')))
        } else {
            (is_member || start.starts_with("pub ")) && has_string_error(&signature(&lines[at..]))
        };
        if has_text {
            let name = words(start).find(|word| !KEYWORDS.contains(word));
            found.push((at + 1, name.unwrap_or_default().to_owned()));
        }
    }
    found
}

/// The declaration that begins in the first of the lines, without its body.
fn signature(lines: &[&str]) -> String {
    let first = lines.first().map_or("", |line| line.trim_start());
    let is_function =
        words(first).take_while(|word| KEYWORDS.contains(word)).any(|word| word == "fn");
    let is_variant = first.starts_with(char::is_uppercase);

    let mut text = String::new();
    let mut depth = 0;
    for sign in lines.iter().flat_map(|line| line.chars()) {
        // The commas of a function's `where` don't end it, and the braces of a variant hold its fields.
        let is_end = sign == ';' || (sign == ',' && !is_function) || (sign == '{' && !is_variant);
        if is_end && depth <= 0 {
            break;
        }
        depth += depth_change(sign, &text);
        text.push(sign);
    }
    text
}

/// Whether the second argument of any `Result` in a signature is a text.
fn has_string_error(signature: &str) -> bool {
    let mut results = signature.match_indices("Result<");
    results.any(|(at, mark)| {
        second_argument(signature.split_at(at + mark.len()).1).is_some_and(|error| is_text(&error))
    })
}

/// The second of the type arguments with which `rest` begins.
fn second_argument(rest: &str) -> Option<String> {
    let mut arguments = vec![String::new()];
    let mut depth = 0;
    for sign in rest.chars() {
        let current = arguments.last_mut()?;
        depth += depth_change(sign, current);
        match (sign, depth) {
            (_, -1) => break,
            (',', 0) => arguments.push(String::new()),
            _ => current.push(sign),
        }
    }
    arguments.into_iter().nth(1)
}

/// How a character that follows `before` changes the number of open brackets.
fn depth_change(sign: char, before: &str) -> i32 {
    match sign {
        '>' if before.ends_with('-') => 0,
        '<' | '(' | '[' | '{' => 1,
        '>' | ')' | ']' | '}' => -1,
        _ => 0,
    }
}

/// Whether a type is a string, or a standard container of one.
fn is_text(name: &str) -> bool {
    let mut parts =
        words(name).filter(|word| word.starts_with(char::is_uppercase) || *word == "str");
    let mut inner = parts.by_ref().skip_while(|part| ["Arc", "Box", "Cow", "Vec"].contains(part));
    matches!(inner.next(), Some("String" | "str")) && parts.next().is_none()
}

#[test]
fn a_text_as_an_error_is_found_in_each_kind_of_signature() {
    for (code, name) in [
        ("pub fn a() -> Result<(), String> {", Some("a")),
        (
            "pub async fn a(\n    b: [u8; 4],\n) -> Result<\n    Map<A, B>,\n    &'static str,\n> {",
            Some("a"),
        ),
        (
            "pub fn a<F, G>(f: F)\nwhere\n    G: Send,\n    F: Fn() -> Result<(), String>,\n{",
            Some("a"),
        ),
        ("pub fn a() -> io::Result<Result<fn() -> u8, Cow<'a, str>>> {", Some("a")),
        ("pub struct A {\n    pub b: Option<Result<u8, String>>,\n}", Some("b")),
        ("pub type A = Sender<Result<(), Vec<String>>>;", Some("A")),
        ("pub trait A {\n    fn b(&self) -> Result<(), String>;\n}", Some("b")),
        ("pub enum A {\n    B { c: u8, d: Result<(), String> },\n}", Some("B")),
        ("impl FromStr for A {\n    type Err = String;\n}", Some("Err")),
        ("pub(crate) fn a() -> Result<(), String> {", None),
        ("pub fn a() -> Result<String, Invalid<String>> {\n    let b: Result<(), String>;", None),
        ("pub fn a() -> Result<Map<String, String>> {", None),
        ("pub struct A {\n    pub b: u8,\n    c: Result<u8, String>,\n}", None),
        ("pub trait A {\n}\nimpl B {\n    fn c() -> Result<(), String> {", None),
        ("/// pub fn a() -> Result<(), String>", None),
    ] {
        let found: Vec<_> = find_string_errors(code).into_iter().map(|(_, name)| name).collect();
        assert_eq!(found, name.as_slice(), "{code}");
    }
}
