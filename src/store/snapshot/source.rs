//! An archive that is read twice: first to check it, and then to restore it.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use bytes::Bytes;
use flate2::read::GzDecoder;

use super::progress::{Meter, Metered};

/// The free memory is measured each time that this many bytes were read.
const MEASURE_EVERY_BYTES: usize = 16 << 20;
/// A restore ends if less than this many bytes, and less than a quarter of the memory, are free. The database needs
/// some to write the data.
const FREE_MEMORY_MIN: u64 = 128 << 20;

/// The content of one file of an archive.
pub(super) type Content = Box<dyn BufRead + Send>;

/// An archive, and a position in it. A clone has a position of its own.
#[derive(Clone)]
pub struct Source {
    storage: Storage,
    position: u64,
    pause: fn(),
    pub(super) meter: Arc<Meter>,
}

#[derive(Clone)]
enum Storage {
    /// The bytes from the position on.
    Memory(Bytes),
    File(Arc<File>),
}

impl Source {
    pub fn in_memory(bytes: impl Into<Bytes>) -> Self {
        let storage = Storage::Memory(bytes.into());
        Self { storage, position: 0, pause: || (), meter: Arc::default() }
    }

    pub fn in_file(file: File, meter: Arc<Meter>, pause: fn()) -> Self {
        Self { storage: Storage::File(Arc::new(file)), position: 0, pause, meter }
    }

    /// Opens this part of the decompressed archive. That takes as long as reading all before it.
    pub(super) fn open(&self, place: &Range<u64>) -> io::Result<Content> {
        let mut plain = GzDecoder::new(self.clone());
        io::copy(&mut plain.by_ref().take(place.start), &mut io::sink())?;
        let content = Complete(plain.take(place.end - place.start));
        Ok(Box::new(within_memory(Metered(content, Arc::clone(&self.meter)))))
    }
}

impl Read for Source {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        (self.pause)();
        let bytes = match &mut self.storage {
            Storage::Memory(rest) => bytes::Buf::reader(rest).read(into)?,
            Storage::File(file) => file.read_at(into, self.position)?,
        };
        self.position += bytes as u64;
        Ok(bytes)
    }
}

/// Fails if the content ends early, so that a part is never treated as the whole.
struct Complete<R>(io::Take<R>);

impl<R: Read> Read for Complete<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self.0.read(into)? {
            0 if self.0.limit() > 0 && !into.is_empty() => Err(io::ErrorKind::UnexpectedEof.into()),
            bytes => Ok(bytes),
        }
    }
}

/// Makes reads fail before what was read fills the memory, and the kernel ends the process.
pub(super) fn within_memory(content: impl Read) -> impl BufRead {
    BufReader::new(WithinMemory { content, unmeasured: 0 })
}

struct WithinMemory<R> {
    content: R,
    unmeasured: usize,
}

impl<R: Read> Read for WithinMemory<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.unmeasured >= MEASURE_EVERY_BYTES {
            if is_memory_short() {
                heap::release();
                if is_memory_short() {
                    return Err(io::ErrorKind::OutOfMemory.into());
                }
            }
            self.unmeasured = 0;
        }
        self.content.read(into).inspect(|bytes| self.unmeasured += bytes)
    }
}

fn is_memory_short() -> bool {
    base::capacity::memory()
        .is_some_and(|memory| memory.free < FREE_MEMORY_MIN.min(memory.total / 4))
}
