//! A hash of a folder that is the same on every file system.
//!
//! It doesn't depend on the order of a folder's names, so no list has to be sorted in memory. Nor does it
//! depend on which zeros are holes, or on parts of a second.

use ring::digest::{Context, SHA256};

use super::entry::{Entry, Kind};

/// The unit in which zeros are left out, in bytes. Each piece of content starts at a multiple of it.
pub(super) const PAGE: usize = 4096;

/// The hash of one file without its name.
pub(super) struct FileHash {
    context: Context,
    /// The end of the last page that was hashed.
    position: u64,
}

impl FileHash {
    pub(super) fn new(Entry { kind, meta, .. }: &Entry) -> Self {
        let mut context = Context::new(&SHA256);
        let (kind, target) = match kind {
            Kind::Folder => ("folder".to_owned(), &[][..]),
            Kind::Fifo => ("fifo".to_owned(), &[][..]),
            Kind::File { size, .. } => (format!("file {size}"), &[][..]),
            Kind::Device { is_block, major, minor } => {
                (format!("device {is_block} {major} {minor}"), &[][..])
            }
            Kind::Symlink(target) | Kind::HardLink(target) => ("link".to_owned(), &target[..]),
        };
        let facts = format!("{kind} {} {} {} {}", meta.mode, meta.uid, meta.gid, meta.mtime.0);
        let attributes = meta.xattrs.iter().flat_map(|(name, value)| [&name[..], &value[..]]);
        for part in [facts.as_bytes(), target].into_iter().chain(attributes) {
            context.update(&(part.len() as u64).to_le_bytes());
            context.update(part);
        }
        Self { context, position: 0 }
    }

    pub(super) fn add(&mut self, mut offset: u64, mut bytes: &[u8]) {
        static ZEROS: [u8; PAGE] = [0; PAGE];
        let is_zero = |page: &&[u8]| **page == ZEROS[..page.len()];
        while !bytes.is_empty() {
            let zeros: usize = bytes.chunks(PAGE).take_while(is_zero).map(<[u8]>::len).sum();
            let pages = bytes[zeros..].chunks(PAGE).take_while(|page| !is_zero(page));
            let (data, rest) = bytes[zeros..].split_at(pages.map(<[u8]>::len).sum());
            offset += zeros as u64;
            if !data.is_empty() {
                if offset != self.position {
                    self.context.update(&offset.to_le_bytes());
                }
                self.context.update(data);
                offset += data.len() as u64;
                self.position = offset;
            }
            bytes = rest;
        }
    }

    pub(super) fn finish(self) -> [u8; 32] {
        self.context.finish().as_ref().try_into().unwrap_or_default()
    }
}

/// The hash of all names with their files.
#[derive(Default)]
pub(super) struct FolderHash([u8; 32]);

impl FolderHash {
    pub(super) fn add(&mut self, path: &[u8], file: &[u8; 32]) {
        let hash = ring::digest::digest(&SHA256, &[file, path].concat());
        self.0.iter_mut().zip(hash.as_ref()).for_each(|(own, other)| *own ^= other);
    }

    pub(super) fn finish(self) -> [u8; 32] {
        self.0
    }
}
