//! The manual stays short enough to be read, and each page can be found.

use super::pages::{names, read};

const PAGES_MAX: usize = 40;

#[test]
fn the_manual_has_at_most_40_pages() {
    let count = names().len();
    assert!(count <= PAGES_MAX, "docs/ has {count} pages: add to a page that exists");
}

#[test]
fn the_table_of_contents_and_the_readme_list_every_page() {
    let contents = read("docs/SUMMARY.md");
    let readme = read("README.md");
    for name in names().iter().filter(|name| *name != "SUMMARY.md") {
        assert!(contents.contains(&format!("]({name})")), "add {name} to docs/SUMMARY.md");
        assert!(readme.contains(&format!("](docs/{name})")), "add {name} to README.md");
    }
}

#[test]
fn the_page_of_figures_has_at_most_150_lines_and_one_plot() {
    let page = read("docs/performance.md");
    assert!(page.lines().count() <= 150, "move commands and methods to benches/README.md");
    assert_eq!(page.matches("![").count(), 1);
}

#[test]
fn the_readme_has_at_most_120_lines() {
    let lines = read("README.md").lines().count();
    assert!(lines <= 120, "README.md has {lines} lines: move details to a page below docs/");
}

#[test]
fn the_readme_has_the_figures_of_the_manual() {
    let page = read("docs/performance.md");
    let readme = read("README.md");
    let (_, table) = readme.split_once("| requests per second |").expect("the README has figures");
    let rows: Vec<_> = table.lines().skip(2).take_while(|line| line.starts_with('|')).collect();

    assert!(!rows.is_empty());
    for row in rows {
        let (_title, figures) = row.split_once(" | ").unwrap();
        assert!(page.contains(figures), "docs/performance.md doesn't have {figures}");
    }
}
