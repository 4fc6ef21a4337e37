//! Writes the files of a transfer into the store's folder of objects, and checks their hashes.
//!
//! On a processor without instructions for SHA-256, hashing a small file takes as long as creating it. So a second
//! thread hashes. It gets the content of all files in large batches, and cuts it by the lengths in the tree.

use std::fs::File;
use std::io::{self, BufRead, Read as _, Write as _};
use std::path::Path;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use engines::files::{Hasher, Kind, Node};
use engines::volumes::BUFFER_BYTES;
use rustix::fs::{AtFlags, Mode, OFlags, openat, unlinkat};
use rustix::io::Errno;

use super::copy::set_owner_and_mode;

/// Maximum number of batches that wait to be hashed.
const BATCHES_MAX: usize = 4;

/// A file that the store lacks.
pub(super) struct Object<'a> {
    pub name: String,
    pub node: &'a Node,
}

/// Reads these files from `input` into `folder`. Returns those whose content is not the one of the tree.
pub(super) fn write_objects<'a>(
    folder: &Path,
    objects: &'a [Object<'a>],
    input: &mut impl BufRead,
) -> io::Result<Vec<&'a Object<'a>>> {
    let folder = File::open(folder)?;
    thread::scope(|scope| {
        let (batches, content) = sync_channel(BATCHES_MAX);
        let hashing =
            thread::Builder::new().spawn_scoped(scope, || changed(objects, content.into_iter()))?;
        let mut writer = ObjectWriter { folder, batch: Vec::new(), batches };
        for object in objects {
            writer.write(object, input)?;
        }
        writer.send_batch()?;
        drop(writer);
        hashing.join().map_err(|_panic| io::Error::other("a thread has failed"))
    })
}

/// The objects whose part of `content` has another hash than their node.
fn changed<'a>(
    objects: &'a [Object<'a>],
    mut content: impl Iterator<Item = Bytes>,
) -> Vec<&'a Object<'a>> {
    let mut batch = Bytes::new();
    let mut hash_of_next = |bytes: u64| {
        let mut rest = usize::try_from(bytes).ok()?;
        let mut hasher = Hasher::default();
        while rest > batch.len() {
            hasher.add(&batch);
            rest -= batch.len();
            batch = content.next()?;
        }
        hasher.add(&batch.split_to(rest));
        Some(hasher.finish())
    };
    let is_changed = |object: &&Object<'_>| match &object.node.kind {
        Kind::File { hash, bytes } => hash_of_next(*bytes).as_ref() != Some(hash),
        Kind::Folder | Kind::Link(_) => true,
    };
    objects.iter().filter(is_changed).collect()
}

struct ObjectWriter {
    folder: File,
    /// The content that was written since the last batch.
    batch: Vec<u8>,
    batches: SyncSender<Bytes>,
}

impl ObjectWriter {
    fn write(&mut self, object: &Object<'_>, input: &mut impl BufRead) -> io::Result<()> {
        let mut time = [0; 8];
        input.read_exact(&mut time)?;
        let mut file = self.create(&object.name)?;
        let mut input = input.take(object.node.bytes());
        while input.limit() > 0 {
            let part = input.fill_buf()?;
            let count = part.len();
            if count == 0 {
                return Err(io::Error::other("the connection has ended too early"));
            }
            file.write_all(part)?;
            if self.batch.len() + count > BUFFER_BYTES {
                self.send_batch()?;
            }
            self.batch.extend_from_slice(part);
            input.consume(count);
        }
        set_owner_and_mode(&file, object.node)?;
        let seconds = Duration::from_secs(i64::from_be_bytes(time).max(0).unsigned_abs());
        file.set_modified(UNIX_EPOCH.checked_add(seconds).unwrap_or(UNIX_EPOCH))
    }

    fn create(&self, name: &str) -> io::Result<File> {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let create = || openat(&self.folder, name, flags, Mode::RUSR | Mode::WUSR);
        match create() {
            // A copy may still have a link to an earlier file with this name.
            Err(Errno::EXIST) => {
                unlinkat(&self.folder, name, AtFlags::empty())?;
                Ok(create()?.into())
            }
            created => Ok(created?.into()),
        }
    }

    fn send_batch(&mut self) -> io::Result<()> {
        // After the last byte, the other thread may have ended.
        if self.batch.is_empty() {
            return Ok(());
        }
        let batch = std::mem::replace(&mut self.batch, Vec::with_capacity(BUFFER_BYTES));
        self.batches.send(batch.into()).map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use engines::files::hash;

    use super::*;

    #[test]
    fn only_the_damaged_file_is_named_wherever_the_batches_end() {
        let lengths = [0, 5, BUFFER_BYTES - 5, 0, 2 * BUFFER_BYTES + 1, 7, 0];
        let nodes = lengths.map(|length| {
            let kind = Kind::File { hash: hash(&vec![0; length]), bytes: length as u64 };
            Node { path: String::new(), mode: 0o666, uid: 0, gid: 0, kind }
        });
        let objects = nodes.iter().enumerate();
        let objects: Vec<_> =
            objects.map(|(at, node)| Object { name: at.to_string(), node }).collect();
        let folder = tempfile::tempdir().unwrap();
        for damaged in [1, 2, 4, 5] {
            let mut files = lengths.map(|length| vec![0; 8 + length]);
            *files[damaged].last_mut().unwrap() = 1;
            let input = files.concat();
            let write = |input| write_objects(folder.path(), &objects, &mut BufReader::new(input));
            assert!(write(&input[..input.len() / 2]).is_err());
            let changed = write(&input[..]).unwrap();
            let names: Vec<_> = changed.iter().map(|object| object.name.clone()).collect();
            assert_eq!(names, [damaged.to_string()]);
        }
    }
}
