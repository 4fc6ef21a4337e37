//! Holds output until its reader takes it.
//!
//! A thread does the writes, which block while the reader is slow. What waits is in memory, and beyond that in a temporary
//! file without a name. Only when both are full do the containers have to wait.

use std::cell::{Cell, OnceCell};
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use base::time;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

/// What a waiting batch takes in memory besides its text, in bytes.
const BATCH_OVERHEAD: usize = 64;

/// How much may wait, in bytes.
#[derive(Clone, Copy)]
struct Limits {
    /// Further text goes to the file, if that has room.
    memory_first: usize,
    file: u64,
    /// From here on, the spool is full.
    memory: usize,
}

const LIMITS: Limits = Limits { memory_first: 4 << 20, file: 256 << 20, memory: 16 << 20 };

/// The output after it waits until this is dropped.
pub(super) struct Hold {
    _sender: SyncSender<()>,
}

enum Text {
    /// No text, but the other end of a [`Hold`].
    Held {
        release: Receiver<()>,
        deadline: Instant,
    },
    Memory(Vec<u8>),
    File {
        file: Arc<File>,
        offset: u64,
        length: usize,
    },
}

struct Batch {
    is_error: bool,
    text: Text,
}

impl Batch {
    /// What it takes in memory and in the file.
    fn bytes(&self) -> (usize, u64) {
        match &self.text {
            Text::Held { .. } => (BATCH_OVERHEAD, 0),
            Text::Memory(text) => (BATCH_OVERHEAD + text.len(), 0),
            Text::File { length, .. } => (BATCH_OVERHEAD, *length as u64),
        }
    }
}

#[derive(Default)]
struct Backlog {
    memory: usize,
    file: u64,
    /// Why the thread has ended.
    error: Option<io::Error>,
}

pub(crate) struct Spool {
    batches: mpsc::UnboundedSender<Batch>,
    backlog: watch::Sender<Backlog>,
    limits: Limits,
    /// It is created when it is first needed, and used as a ring. `None` if that has failed.
    file: OnceCell<Option<Arc<File>>>,
    offset: Cell<u64>,
}

impl Spool {
    /// Starts the thread that writes to the standard output and error of this process.
    pub(crate) fn start() -> io::Result<Self> {
        Self::start_with(io::stdout(), io::stderr(), LIMITS)
    }

    fn start_with(
        mut out: impl Write + Send + 'static,
        mut err: impl Write + Send + 'static,
        limits: Limits,
    ) -> io::Result<Self> {
        #[expect(clippy::disallowed_methods, reason = "the backlog has the limit, in bytes")]
        let (batches, mut waiting) = mpsc::unbounded_channel::<Batch>();
        let backlog = watch::Sender::new(Backlog::default());
        let shared = backlog.clone();
        std::thread::Builder::new().name("output".to_owned()).spawn(move || {
            while let Some(batch) = waiting.blocking_recv() {
                let (memory, file) = batch.bytes();
                let stream: &mut dyn Write = if batch.is_error { &mut err } else { &mut out };
                if let Err(error) = deliver(&batch.text, stream) {
                    return shared.send_modify(|backlog| backlog.error = Some(error));
                }
                shared.send_modify(|backlog| {
                    backlog.memory -= memory;
                    backlog.file -= file;
                });
            }
        })?;
        Ok(Self { batches, backlog, limits, file: OnceCell::new(), offset: Cell::new(0) })
    }

    /// Standard output and standard error. A write neither blocks nor fails.
    pub(crate) fn streams(&self) -> [impl Write; 2] {
        [false, true].map(|is_error| Stream { spool: self, is_error })
    }

    pub(super) fn is_full(&self) -> bool {
        self.backlog.borrow().memory >= self.limits.memory
    }

    /// Waits until the spool is not full. Whoever writes without an end must call this between writes.
    pub(super) async fn until_room(&self) {
        if self.is_full() {
            let mut changes = self.backlog.subscribe();
            drop(changes.wait_for(|backlog| backlog.memory < self.limits.memory).await);
        }
    }

    /// Waits until all is written.
    pub(crate) async fn flush(&self) -> io::Result<()> {
        let mut changes = self.backlog.subscribe();
        drop(changes.wait_for(|backlog| backlog.memory == 0 || backlog.error.is_some()).await);
        self.error().map_or(Ok(()), Err)
    }

    /// Waits until a write fails, as when the reader has closed its pipe.
    pub(crate) async fn failure(&self) -> io::Error {
        self.batches.closed().await;
        self.error().unwrap_or_else(|| io::ErrorKind::BrokenPipe.into())
    }

    /// Keeps further output from the reader, at most for `limit`. Writes go on meanwhile.
    pub(super) fn hold(&self, limit: Duration) -> Hold {
        let (sender, release) = sync_channel(0);
        let text = Text::Held { release, deadline: time::now() + limit };
        self.send(Batch { is_error: false, text });
        Hold { _sender: sender }
    }

    fn error(&self) -> Option<io::Error> {
        let backlog = self.backlog.borrow();
        backlog.error.as_ref().map(|error| io::Error::new(error.kind(), error.to_string()))
    }

    fn push(&self, is_error: bool, text: &[u8]) {
        let text = self.put_in_file(text).unwrap_or_else(|| Text::Memory(text.to_vec()));
        self.send(Batch { is_error, text });
    }

    fn send(&self, batch: Batch) {
        let (memory, file) = batch.bytes();
        self.backlog.send_modify(|backlog| {
            backlog.memory += memory;
            backlog.file += file;
        });
        drop(self.batches.send(batch)); // `failure` reports a thread that has ended
    }

    /// `None` if the text belongs into memory, or if the file can't take it.
    fn put_in_file(&self, text: &[u8]) -> Option<Text> {
        let (memory, in_file) = {
            let backlog = self.backlog.borrow();
            (backlog.memory, backlog.file)
        };
        if memory < self.limits.memory_first || in_file + text.len() as u64 > self.limits.file {
            return None;
        }

        // The ring is at least as long as the limit, so this overwrites nothing that waits.
        let is_at_start = in_file == 0 || self.offset.get() >= self.limits.file;
        let offset = if is_at_start { 0 } else { self.offset.get() };
        let file = self.file.get_or_init(|| create_file().ok().map(Arc::new)).as_ref()?;
        file.write_all_at(text, offset).ok()?;
        self.offset.set(offset + text.len() as u64);
        Some(Text::File { file: Arc::clone(file), offset, length: text.len() })
    }
}

/// `/tmp` is often in memory.
fn create_file() -> io::Result<File> {
    if std::env::var_os("TMPDIR").is_some() {
        return tempfile::tempfile();
    }
    tempfile::tempfile_in("/var/tmp").or_else(|_| tempfile::tempfile())
}

fn deliver(text: &Text, stream: &mut dyn Write) -> io::Result<()> {
    match text {
        Text::Held { release, deadline } => {
            let _ended = release.recv_timeout(deadline.saturating_duration_since(time::now()));
        }
        Text::Memory(bytes) => stream.write_all(bytes)?,
        Text::File { file, offset, length } => {
            let mut bytes = vec![0; *length];
            file.read_exact_at(&mut bytes, *offset)?;
            stream.write_all(&bytes)?;
        }
    }
    stream.flush()
}

struct Stream<'a> {
    spool: &'a Spool,
    is_error: bool,
}

impl Write for Stream<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.spool.push(self.is_error, bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    const SMALL: Limits = Limits { memory_first: 20_000, file: 300_000, memory: 50_000 };

    fn block(number: usize) -> String {
        format!("{number:09}\n").repeat(700)
    }

    #[tokio::test]
    async fn a_stalled_reader_fills_the_file_and_then_gets_everything_in_order() {
        let (mut reader, writer) = io::pipe().unwrap();
        let spool = Spool::start_with(writer, io::sink(), SMALL).unwrap();
        let mut count = 0;
        while !spool.is_full() {
            spool.push(false, block(count).as_bytes());
            count += 1;
        }
        assert!((45..300).contains(&count), "{count} blocks wait");

        // The ring wraps many times.
        let reading = std::thread::spawn(move || {
            let mut text = String::new();
            reader.read_to_string(&mut text).unwrap();
            text
        });
        for number in count..1000 {
            spool.until_room().await;
            spool.push(false, block(number).as_bytes());
        }
        spool.flush().await.unwrap();
        drop(spool);
        let is_whole = reading.join().unwrap() == (0..1000).map(block).collect::<String>();
        assert!(is_whole);
    }

    #[tokio::test]
    async fn output_waits_for_a_hold() {
        let spool = Spool::start_with(io::sink(), io::sink(), SMALL).unwrap();
        let hold = spool.hold(Duration::from_hours(1));
        spool.push(false, b"line\n");
        assert!(tokio::time::timeout(Duration::from_millis(50), spool.flush()).await.is_err());
        drop(hold);
        spool.flush().await.unwrap();

        let _forgotten = spool.hold(Duration::from_millis(1));
        spool.flush().await.unwrap();
    }

    #[tokio::test]
    async fn a_closed_pipe_is_reported() {
        let (reader, writer) = io::pipe().unwrap();
        drop(reader);
        let spool = Spool::start_with(writer, io::sink(), SMALL).unwrap();
        spool.push(false, b"line\n");
        assert_eq!(spool.failure().await.kind(), io::ErrorKind::BrokenPipe);
        assert_eq!(spool.flush().await.unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    }
}
