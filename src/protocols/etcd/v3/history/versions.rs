//! All versions in the order of their positions.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Position, Version};

/// The most versions in a chunk. A change of a shared chunk copies that many pointers.
const CHUNK_VERSIONS: usize = 256;
/// The most prefixes that a report tells apart. With more, it uses shorter ones.
const PREFIXES_MAX: usize = 4096;
/// The longest prefix in a report, in bytes.
const PREFIX_BYTES_MAX: usize = 128;

#[derive(Clone, Default)]
struct Chunk(Vec<Version>);

/// A list of versions in shared chunks. A clone is cheap, so backups and reports need the lock only briefly.
#[derive(Clone, Default)]
pub struct Versions {
    /// No version is below the position of its chunk, and no chunk is empty.
    chunks: BTreeMap<Position, Arc<Chunk>>,
}

impl Versions {
    /// All versions, the oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Version> {
        self.chunks.values().flat_map(|chunk| &chunk.0)
    }

    /// The versions at `start` and after it.
    pub fn iter_from(&self, start: Position) -> impl Iterator<Item = &Version> {
        let first = self.chunks.range(..start).next_back().map_or(&[][..], |(_, chunk)| &chunk.0);
        let skipped = first.partition_point(|version| version.position() < start);
        first[skipped..].iter().chain(self.chunks.range(start..).flat_map(|(_, chunk)| &chunk.0))
    }

    /// All versions, the oldest first. Each chunk is released when it is done.
    pub fn into_versions(self) -> impl Iterator<Item = Version> {
        self.chunks.into_values().flat_map(|chunk| Arc::unwrap_or_clone(chunk).0)
    }

    pub(super) fn push(&mut self, version: Version) {
        match self.chunks.values_mut().next_back() {
            Some(chunk) if chunk.0.len() < CHUNK_VERSIONS => Arc::make_mut(chunk).0.push(version),
            _ => drop(self.chunks.insert(version.position(), Arc::new(Chunk(vec![version])))),
        }
    }

    pub(super) fn remove(&mut self, position: Position) {
        let mut chunks = self.chunks.range_mut(..=position);
        let Some((&start, chunk)) = chunks.next_back() else { return };
        let Ok(index) = chunk.0.binary_search_by_key(&position, Version::position) else { return };
        let versions = &mut Arc::make_mut(chunk).0;
        versions.remove(index);
        if let Some((_, earlier)) = chunks.next_back()
            && earlier.0.len() + versions.len() <= CHUNK_VERSIONS / 2
        {
            Arc::make_mut(earlier).0.append(versions);
        }
        if versions.is_empty() {
            self.chunks.remove(&start);
        } else if versions.len() < versions.capacity() / 4 {
            versions.shrink_to_fit();
        }
    }

    /// The `count` prefixes that use most of the quota, with their bytes. A prefix has up to two folders,
    /// as in `/registry/pods/`. This visits every version.
    pub fn largest_prefixes(&self, count: usize) -> Vec<(Vec<u8>, u64)> {
        let mut length = PREFIX_BYTES_MAX;
        let mut sums = BTreeMap::<&[u8], u64>::new();
        for version in self.iter() {
            *sums.entry(prefix(version.key(), length)).or_default() += version.cost();
            while sums.len() > PREFIXES_MAX {
                length = length * 3 / 4;
                for (longer, bytes) in std::mem::take(&mut sums) {
                    *sums.entry(prefix(longer, length)).or_default() += bytes;
                }
            }
        }
        let mut sums = Vec::from_iter(sums);
        sums.sort_by_key(|(_, bytes)| Reverse(*bytes));
        sums.into_iter().take(count).map(|(prefix, bytes)| (prefix.to_vec(), bytes)).collect()
    }
}

fn prefix(key: &[u8], length: usize) -> &[u8] {
    let key = key.get(..length).unwrap_or(key);
    let slashes = key.iter().enumerate().skip(1).filter(|(_, byte)| **byte == b'/');
    slashes.take(2).last().map_or(key, |(index, _)| &key[..=index])
}
