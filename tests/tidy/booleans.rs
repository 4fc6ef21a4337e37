//! Checks that Go's spellings of booleans are listed only in `units::boolean`.

use std::path::Path;

use super::{Broken, CRATES, is_comment, sources, without_tests};

const HOME: &str = "src/base/units/boolean.rs";

/// How many lines one list of spellings takes at most, if each spelling has a line of its own.
const LIST_LINES_MAX: usize = 6;

#[test]
fn booleans_are_parsed_in_one_place() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut broken = Broken::default();
    let mut is_home_found = false;
    for source in CRATES.iter().flat_map(|one| sources(root, one.folder)) {
        let Some(line) = find_table(&source.text) else { continue };
        if source.path == Path::new(HOME) {
            is_home_found = true;
        } else {
            broken.say(&source.path, line, "use `units::boolean` or `go_format::parse_bool`");
        }
    }

    assert!(is_home_found, "the table is not recognized in {HOME}");
    assert!(broken.0.is_empty(), "{}", broken.0.join("\n"));
}

/// The first line that has a boolean of one letter near its long form. YAML, JSON and Java have no such letters.
fn find_table(text: &str) -> Option<usize> {
    let code = without_tests(text).to_lowercase();
    let lines: Vec<_> = code.lines().map(|line| if is_comment(line) { "" } else { line }).collect();
    for (at, line) in lines.iter().enumerate() {
        for (letter, word) in [(r#""t""#, r#""true""#), (r#""f""#, r#""false""#)] {
            let mut near =
                lines.iter().skip(at.saturating_sub(LIST_LINES_MAX)).take(2 * LIST_LINES_MAX);
            if line.contains(letter) && near.any(|other| other.contains(word)) {
                return Some(at + 1);
            }
        }
    }
    None
}

#[test]
fn a_copy_of_the_table_is_found_in_each_form() {
    for (code, line) in [
        (r#""1" | "t" | "T" | "true" | "TRUE" | "True" => true,"#, Some(1)),
        (r#"matches!(value, Some("0" | "F" | "False"))"#, Some(1)),
        ("[\n\"true\",\n\"1\",\n\"t\",\n]", Some(4)),
        (r#""true" | "True" | "TRUE" => Value::Bool(true),"#, None),
        (r#"// Go takes "t" for "true"."#, None),
    ] {
        assert_eq!(find_table(code), line, "{code}");
    }
}
