//! Checks that all code which explains a container to users asks the diagnosis, and has no rule of its own.

use std::path::Path;

use super::{CRATES, is_comment, sources, without_tests};

/// These decide what happens to a container, or define the diagnosis.
const DECIDERS: [&str; 3] =
    ["src/scheduler/planner", "src/scheduler/host", "src/scheduler/types/diagnosis.rs"];

/// `ps`, `status`, the outcome of `up`, the alerts, and both halves of the page.
const READERS: [&str; 6] = [
    "src/scheduler/types/words.rs",
    "src/scheduler/types/summary.rs",
    "src/scheduler/types/outcome/expectation.rs",
    "src/scheduler/controller/alerts/services.rs",
    "src/scheduler/controller/overview/views.rs",
    "src/ui/pages/container.rs",
];

#[test]
fn readers_ask_the_diagnosis_and_not_the_report() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut readers = 0;
    for source in CRATES.iter().flat_map(|one| sources(root, one.folder)) {
        let code = without_tests(&source.text);
        let code: String = code.lines().filter(|line| !is_comment(line)).collect();
        let path = source.path.display();

        if READERS.iter().any(|reader| source.path == Path::new(reader)) {
            assert!(code.contains(".diagnosis()"), "{path} doesn't ask the diagnosis");
            readers += 1;
        }
        if !DECIDERS.iter().any(|decider| source.path.starts_with(decider)) {
            assert!(!code.contains("Trouble::of("), "{path}: use `Placed::diagnosis`");
        }
    }
    assert_eq!(readers, READERS.len());
}
