//! Runs every target on all stored inputs and on thousands of mutations of them.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use portolan_fuzz::{Mutations, folder, inputs, run, targets};
use raft::fuzz::Target;

/// The maximum number of mutations per stored input.
const MUTATIONS: usize = 2_000;
/// The time limit for all mutations of one target.
const BUDGET: Duration = Duration::from_millis(1_200);
/// The stack size of a thread in bytes. It equals that of the server threads that handle untrusted
/// input.
const STACK_BYTES: usize = 2 * 1024 * 1024;
/// The maximum total size of the stored inputs, in bytes.
const STORED_BYTES_MAX: usize = 300 * 1024;

/// Calls `work` for every target, on two threads with the same stack size as a server's.
fn for_each_target(work: impl Fn(&Target) + Sync) {
    let targets = targets();
    let next = AtomicUsize::new(0);
    let failed = AtomicUsize::new(0);
    let worker = || {
        while let Some(target) = targets.get(next.fetch_add(1, Ordering::Relaxed)) {
            let done = catch_unwind(AssertUnwindSafe(|| work(target)));
            failed.fetch_add(usize::from(done.is_err()), Ordering::Relaxed);
        }
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..2)
            .map(|_| {
                std::thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, worker)
            })
            .collect();
        for thread in threads {
            thread.expect("a thread can be spawned").join().expect("the worker catches panics");
        }
    });
    assert_eq!(failed.into_inner(), 0, "targets failed: see above");
}

/// Runs a target. If it fails, the input is saved to a file.
fn run_or_save(target: &Target, input: &[u8], from: &Path) {
    if catch_unwind(AssertUnwindSafe(|| run(target, input))).is_ok() {
        return;
    }
    let found = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{}.found", target.name));
    std::fs::write(&found, input).expect("an input can be written");
    panic!("{}: failed on {}, derived from {}", target.name, found.display(), from.display());
}

fn stored(target: &Target) -> Vec<(std::path::PathBuf, Vec<u8>)> {
    ["corpus", "regressions"]
        .iter()
        .flat_map(|kind| inputs(&folder(kind, target)).expect("inputs can be read"))
        .collect()
}

#[test]
fn every_target_passes_on_stored_inputs_and_their_mutations() {
    for_each_target(|target| {
        let stored = stored(target);
        stored.iter().for_each(|(path, input)| run_or_save(target, input, path));
        let others: Vec<Vec<u8>> = stored.iter().map(|(_, input)| input.clone()).collect();
        let mut mutators: Vec<_> =
            stored.iter().map(|(path, input)| (path, Mutations::new(input, &others))).collect();
        let deadline = portolan::time::now() + BUDGET;
        for _ in 0..MUTATIONS {
            for (path, mutations) in &mut mutators {
                if portolan::time::now() > deadline {
                    return;
                }
                run_or_save(target, &mutations.next().expect("mutations are endless"), path);
            }
        }
    });
}

/// `UPDATE_GOLDENFILES=1` rewrites the stored seeds from the code.
#[test]
fn stored_seeds_match_the_generated_ones() {
    #[expect(clippy::disallowed_methods, reason = "this variable controls the test")]
    let update = std::env::var("UPDATE_GOLDENFILES").is_ok();
    let mut bytes = 0;
    for target in targets() {
        let folder = folder("corpus", &target);
        for (index, seed) in (target.seeds)().into_iter().enumerate() {
            let path = folder.join(format!("seed-{index:02}"));
            if update {
                std::fs::create_dir_all(&folder).expect("a folder can be made");
                std::fs::write(&path, &seed).expect("a seed can be written");
            }
            let stored = std::fs::read(&path).unwrap_or_default();
            assert!(stored == seed, "{}: UPDATE_GOLDENFILES=1 writes it", path.display());
        }
        bytes += stored(&target).iter().map(|(_, input)| input.len()).sum::<usize>();
    }
    assert!(
        bytes <= STORED_BYTES_MAX,
        "{bytes} bytes are stored, but the limit is {STORED_BYTES_MAX}"
    );
}

#[test]
fn target_names_are_unique_and_every_folder_has_a_target() {
    let names: Vec<&str> = targets().iter().map(|target| target.name).collect();
    let mut unique = names.clone();
    unique.dedup();
    assert_eq!(names, unique);
    for kind in ["corpus", "regressions"] {
        let all = Path::new(env!("CARGO_MANIFEST_DIR")).join(kind);
        for item in std::fs::read_dir(all).into_iter().flatten() {
            let name = item.expect("a folder can be read").file_name();
            assert!(names.iter().any(|known| name == *known), "{name:?} is not a target");
        }
    }
}

/// The allocator counts reserved memory, even if it is never used.
#[test]
fn target_that_allocates_a_forged_length_fails() {
    let allocate = |input: &[u8]| {
        let count = input.first().map_or(0, |count| usize::from(*count) << 20);
        drop(Vec::<u8>::with_capacity(count));
    };
    let memory = 16 << 20;
    let target = Target { name: "claims", about: "", memory, run: allocate, seeds: Vec::new };
    run(&target, &[16]);
    assert!(catch_unwind(|| run(&target, &[17])).is_err());
}
