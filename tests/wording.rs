//! Keeps retired words out of the messages, the web UI and the manual.
//!
//! "Copy" is still the right word for a copy of a file, an image or a backup, so only phrases with one meaning are listed.

use std::path::{Path, PathBuf};

use regex::Regex;

/// Patterns of retired words, each with what to write instead.
const RETIRED: [(&str, &str); 9] = [
    ("(number of|running|ready|healthy|unhealthy) cop(y|ies)|one copy at a time", "replica"),
    ("cop(y|ies) of (a|the|each|this|your) service|service's cop(y|ies)", "replica"),
    ("(writable|read-only) paths?", "bind mount"),
    ("(file|path|profile|configuration)s? (that )?travels?", "is synced"),
    ("processors?", "CPU"),
    ("web interface", "web UI"),
    ("mend(s|ed|ing)?", "fix or repair"),
    ("twins?", "duplicate"),
    ("upkeep", "automation"),
];

/// Matches a comment, a string or a character of Rust, so that a quote inside of one begins nothing.
const TOKEN: &str = r##"(?s)//[^\n]*|r#".*?"#|"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)'"##;

#[test]
fn texts_for_people_have_no_retired_words() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let token = Regex::new(TOKEN).unwrap();
    let retired = RETIRED
        .map(|(pattern, better)| (Regex::new(&format!(r"(?i)\b({pattern})\b")).unwrap(), better));

    let mut paths = vec![root.join("README.md")];
    for folder in ["docs", "src", "raft/src"] {
        add_files(&root.join(folder), &mut paths);
    }

    let mut found = Vec::new();
    for path in &paths {
        let name = path.strip_prefix(root).unwrap().to_str().unwrap();
        let read = || std::fs::read_to_string(path).unwrap();
        let text = match name.rsplit_once('.') {
            Some((stem, "rs")) if !stem.ends_with("tests") && !stem.contains("/tests/") => {
                sentences(&read(), &token)
            }
            Some((_, "md")) if !name.starts_with("src/") => read(),
            Some((_, "html")) if name.starts_with("src/") => read(),
            _ => continue,
        };

        // A phrase may continue on the next line.
        let words: Vec<_> = text.split_whitespace().filter(|word| *word != "\\").collect();

        // A placeholder such as `{processors}` is code. With the underscore, its name is no word of its own.
        let text = words.join(" ").replace('{', "_");
        for (pattern, better) in &retired {
            for hit in pattern.find_iter(&text) {
                found.push(format!("{name}: write \"{better}\", not \"{}\"", hit.as_str()));
            }
        }
    }
    assert!(found.is_empty(), "\n{}\n", found.join("\n"));
}

#[test]
fn only_sentences_outside_of_tests_are_read() {
    let source =
        "// a \"b c\"\nf('\"', \"key\", \"d \\\"e\\\"\");\n#[cfg(test)]\nmod tests { \"f g\" }";
    assert_eq!(sentences(source, &Regex::new(TOKEN).unwrap()), r#""d \"e\"""#);
}

/// Returns the string literals of a source file before its tests. A literal of one word is left out, because it may be a key.
fn sentences(source: &str, token: &Regex) -> String {
    let code = source.split_once("#[cfg(test)]\nmod tests {").map_or(source, |(code, _)| code);
    let tokens = token.find_iter(code).map(|found| found.as_str());
    tokens.filter(|text| text.starts_with(['"', 'r']) && text.contains(' ')).collect()
}

fn add_files(folder: &Path, paths: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).expect("a folder can be listed") {
        let path = entry.expect("a folder can be listed").path();
        if path.is_dir() {
            add_files(&path, paths);
        } else {
            paths.push(path);
        }
    }
}
