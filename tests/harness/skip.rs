//! What a test does when it lacks something. `.ci/test` counts the lines that this module prints.

use std::path::{Path, PathBuf};

use super::setting;

/// Reports that a test lacks a program or a right, so that it isn't mistaken for a pass. In CI,
/// which fetches everything, the test fails.
#[track_caller]
pub(crate) fn skip(test: &str, why: &str) {
    assert!(setting("CI").as_deref() != Some("true"), "{test} can't be skipped in CI: {why}");
    print_uncaptured(&format!("SKIPPED: {test}: {why}"));
}

/// Whether all these programs are in `PATH`. If not, the test is reported as skipped.
pub(crate) fn has_programs(names: &[&str]) -> bool {
    let path = setting("PATH").unwrap_or_default();
    let exists = |name: &str| std::env::split_paths(&path).any(|folder| folder.join(name).exists());
    let Some(missing) = names.iter().find(|name| !exists(name)) else { return true };

    let why = format!("there is no {missing} in PATH");
    skip(std::thread::current().name().unwrap_or("a test"), &why);
    false
}

/// Returns a path in the folder `shared` beside the checkout, which has public Compose files.
/// Nothing can fetch that folder, so a missing path is reported but fails no test.
pub(crate) fn shared_input(path: &str) -> Option<PathBuf> {
    let found = Path::new(env!("CARGO_MANIFEST_DIR")).join("../shared").join(path).canonicalize();
    if found.is_err() {
        let thread = std::thread::current();
        let test = thread.name().unwrap_or("a test");
        print_uncaptured(&format!("SKIPPED (optional): {test}: there is no ../shared/{path}"));
    }
    found.ok()
}

/// Writes a line to stderr, bypassing the capture of `cargo test`, so that it is shown for passing
/// tests too.
pub(crate) fn print_uncaptured(text: &str) {
    let shown = std::io::Write::write_all(&mut std::io::stderr(), format!("{text}\n").as_bytes());
    shown.expect("stderr is writable");
}
