//! Checks that `ARCHITECTURE.md` has a short index, and that it and the indexes of the folders name only files that exist.

use std::path::{Path, PathBuf};

use super::rust_files;

/// A longer index belongs into the `README.md` of a folder.
const ROWS_MAX: usize = 16;

#[test]
fn the_index_is_short_and_leads_to_those_of_the_folders() {
    let map = std::fs::read_to_string(root().join("src/ARCHITECTURE.md")).unwrap();
    let index = map.split("\n## ").find(|part| part.starts_with("Where to start")).unwrap();
    let rows = index.lines().filter(|line| line.starts_with("| ")).count() - 1;
    assert!(rows <= ROWS_MAX, "the index has {rows} rows");

    for page in folder_pages() {
        let path = format!("`{}`", page.strip_prefix(root()).unwrap().display());
        assert!(index.contains(&path), "the index doesn't name {path}");
    }
}

#[test]
fn each_source_file_in_the_map_exists() {
    let files =
        [rust_files(&root().join("src")), rust_files(&root().join("tests")), folder_pages()]
            .concat();
    let mut missing = Vec::new();
    for page in folder_pages().into_iter().chain([root().join("src/ARCHITECTURE.md")]) {
        let text = std::fs::read_to_string(&page).unwrap();
        let quoted = text.lines().flat_map(|line| line.split('`').skip(1).step_by(2));
        for path in quoted.filter(|word| is_source_path(word)).flat_map(expand_braces) {
            // A path may be relative to the one before it.
            if !files.iter().any(|file| file.ancestors().any(|inner| inner.ends_with(&path))) {
                missing.push(format!("{}: {path}", page.display()));
            }
        }
    }
    assert!(missing.is_empty(), "{missing:#?}");
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn folder_pages() -> Vec<PathBuf> {
    let folders = std::fs::read_dir(root().join("src")).unwrap();
    let pages = folders.map(|folder| folder.unwrap().path().join("README.md"));
    pages.filter(|page| page.exists()).collect()
}

fn is_source_path(word: &str) -> bool {
    word.starts_with("src/")
        || Path::new(word).extension().is_some_and(|extension| extension == "rs")
}

/// Turns `plan/{pins,jobs}.rs` into two paths.
fn expand_braces(path: &str) -> Vec<String> {
    let Some((before, rest)) = path.split_once('{') else { return vec![path.to_owned()] };
    let (names, after) = rest.split_once('}').unwrap();
    names.split(',').map(|name| format!("{before}{name}{after}")).collect()
}
