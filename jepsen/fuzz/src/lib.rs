//! Fuzzes every parser of untrusted input.
//!
//! The targets are next to the parsers, in `fuzz.rs` files behind the `fuzz` feature. This crate
//! runs them in two ways. An ordinary test uses the stored inputs (`corpus` and `regressions`) and
//! mutations of them. `make long NAME=fuzz` uses libFuzzer, which is guided by coverage. Both enforce each
//! target's memory limit.

mod meter;
mod mutate;

use std::path::{Path, PathBuf};

use raft::fuzz::{INPUT_BYTES_MAX, Target};

pub use mutate::Mutations;

#[global_allocator]
static ALLOCATOR: meter::CountingAllocator = meter::CountingAllocator;

/// Returns all targets, sorted by name.
pub fn targets() -> Vec<Target> {
    let portolan_targets = [
        etcd_api::fuzz::TARGETS,
        etcd_api::transfer::FUZZ_TARGETS,
        etcd_api::fuzz::V2_TARGETS,
        etcd_v3::fuzz::TARGETS,
        portolan::compose::fuzz::TARGETS,
        portolan::config::fuzz::TARGETS,
        portolan::dns::fuzz::TARGETS,
        portolan::gossip::fuzz::TARGETS,
        portolan::http::fuzz::TARGETS,
        portolan::model::fuzz::TARGETS,
        portolan::seal::fuzz::TARGETS,
        portolan::store::fuzz::TARGETS,
        zookeeper_proto::fuzz::TARGETS,
    ];
    let all = portolan_targets.iter().chain(raft::fuzz::TARGETS);
    let mut all: Vec<Target> = all.copied().flatten().copied().collect();
    all.sort_by_key(|target| target.name);
    all
}

/// Runs a target on an input.
///
/// # Panics
///
/// Panics if the target panics or exceeds its memory limit.
pub fn run(target: &Target, input: &[u8]) {
    let input = input.get(..INPUT_BYTES_MAX).unwrap_or(input);
    let (name, limit) = (target.name, target.memory);
    let used = meter::peak_usage(|| (target.run)(input));
    assert!(used <= limit, "{name} used {used} bytes at its peak, but the limit is {limit}");
}

/// Returns a folder with a target's inputs. `kind` is `corpus`, or `regressions` for inputs that
/// once failed.
pub fn folder(kind: &str, target: &Target) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(kind).join(target.name)
}

/// Reads the inputs in a folder, sorted by path. A missing folder has no inputs.
///
/// # Errors
///
/// Fails if a file can't be read.
pub fn inputs(folder: &Path) -> std::io::Result<Vec<(PathBuf, Vec<u8>)>> {
    let mut found = Vec::new();
    if !folder.is_dir() {
        return Ok(found);
    }
    for item in std::fs::read_dir(folder)? {
        let path = item?.path();
        found.push((path.clone(), std::fs::read(path)?));
    }
    found.sort();
    Ok(found)
}
