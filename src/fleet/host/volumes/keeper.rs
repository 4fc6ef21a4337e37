//! Answers the requests for the volumes of this host.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter};
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::lifecycle::Tasks;
use engines::volumes::{
    BUFFER_BYTES, Counted, Incoming, Inspection, Outgoing, Packed, Request, Result, VolumeError,
    on_thread, receive, send,
};
use model::volumes::incoming_for;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, DuplexStream};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::archive::{ArchiveError, Reading, measure, pack, unpack};
use super::shelf::{INCOMING, Shelf};
use crate::files::FileKeeper;

/// Maximum number of volumes that are read or written at the same time. Each takes a thread and some MiB.
const WORKING_MAX: usize = 16;
/// How much of a stream waits between the network and a thread, in bytes.
const STREAM_BYTES: usize = 1 << 20;
/// A buffer for headers and small files. The chunks of large files pass it by.
const SMALL_BYTES: usize = BUFFER_BYTES / 4;
/// The pause while an earlier attempt still writes a volume.
const PAUSE: Duration = Duration::from_millis(100);

/// A host's part for the data of volumes. Cheap to clone.
#[derive(Clone)]
pub struct Keeper(Arc<Inner>);

struct Inner {
    tasks: Tasks,
    files: FileKeeper,
    working: Semaphore,
    /// The volumes that data arrives in, each with its bytes so far.
    arriving: Mutex<BTreeMap<String, Arc<AtomicU64>>>,
    /// It is held while volumes change their names.
    renaming: tokio::sync::Mutex<()>,
}

impl Keeper {
    /// Requests run in `tasks`. They are not cancelled with their streams, so none stops halfway. `files` answers
    /// those for the files of projects.
    pub fn new(tasks: Tasks, files: FileKeeper) -> Self {
        let (arriving, renaming) = Default::default();
        Self(Arc::new(Inner {
            tasks,
            files,
            working: Semaphore::new(WORKING_MAX),
            arriving,
            renaming,
        }))
    }

    /// Returns the caller's end of a new stream for one request.
    pub fn open(&self) -> DuplexStream {
        let ((near, far), this) = (tokio::io::duplex(STREAM_BYTES), self.clone());
        self.0.tasks.spawn_until_shutdown(async move {
            if let Err(error) = Box::pin(this.serve(far)).await {
                tracing::debug!(%error, "a stream for a volume has ended");
            }
        });
        near
    }

    async fn serve(&self, stream: DuplexStream) -> Result {
        let (mut input, mut output) = tokio::io::split(stream);
        let request = receive(&mut input).await.map_err(|error| {
            VolumeError(format!("the agent can't read the request, and may be older: {error}"))
        });
        if let Ok(Request::Files { project, request }) = request {
            return self.0.files.serve((&project, request), input, output).await;
        }
        let Ok(Request::Pack { volume, is_move }) = request else {
            let answer = async { self.answer(request?, input).await }.await;
            return Ok(send(&mut output, &answer).await?);
        };
        let (permit, mut archive) = (self.permit(), Outgoing::new(output));
        let root = async {
            permit.as_ref().map_err(Clone::clone)?;
            let shelf = Shelf::connect()?;
            let root = shelf.get(&volume).await?.open()?;
            shelf.check_unused(&volume, if is_move { |_| true } else { |_| false }).await?;
            Ok(root)
        };
        let root: Result<File> = root.await;
        on_thread(move || {
            let reading = if is_move { Reading::Hashed } else { Reading::Plain };
            let out = BufWriter::with_capacity(SMALL_BYTES, &mut archive);
            let packed = root.and_then(|root| Ok(pack(&root, out, reading)?));
            let failed = |why| VolumeError(format!("{volume} can't be read: {why}"));
            Ok(archive.finish(&packed.map_err(failed))?)
        })
        .await
    }

    fn permit(&self) -> Result<tokio::sync::SemaphorePermit<'_>> {
        let busy = |_none| VolumeError(format!("the host works on {WORKING_MAX} volumes already"));
        self.0.working.try_acquire().map_err(busy)
    }

    async fn answer(
        &self,
        request: Request,
        input: impl AsyncRead + Send + Unpin + 'static,
    ) -> Result<Value> {
        let shelf = Shelf::connect()?;
        let done = match request {
            Request::Inspect { volume, measures } => {
                let _permit = self.permit()?;
                return Ok(json!(inspect(&shelf, &volume, measures).await?));
            }
            Request::Received(name) => {
                let arriving = self.0.arriving.lock();
                return Ok(json!(arriving.get(&name).map(|bytes| bytes.load(Ordering::Relaxed))));
            }
            Request::Unpack { incoming, is_trusted } => {
                let (_permit, count) = (self.permit()?, self.reserve(&incoming).await);
                let archive = Counted(Incoming::new(input), count);
                let result = take_in(&shelf, &incoming, archive, is_trusted).await;
                if result.is_err() {
                    drop(shelf.discard(&incoming).await); // otherwise the leader asks for it later
                }
                self.0.arriving.lock().remove(&incoming);
                return result.map(Value::from);
            }
            Request::Discard(name) if self.0.arriving.lock().contains_key(&name) => {
                Err(VolumeError(format!("data still arrives in {name}")))
            }
            Request::Discard(name) => {
                let _lock = self.0.renaming.lock().await;
                shelf.discard(&name).await
            }
            Request::SetAside(name) => {
                let _lock = self.0.renaming.lock().await;
                shelf.set_aside(&name).await
            }
            Request::Install(installation) => {
                let _lock = self.0.renaming.lock().await;
                shelf.install(installation).await
            }
            Request::Pack { .. } | Request::Files { .. } => {
                Err(VolumeError("this request has another kind of answer".to_owned()))
            }
        };
        done.map(|()| Value::Null)
    }

    /// Waits until no earlier attempt writes this volume, which ends with its connection.
    async fn reserve(&self, incoming: &str) -> Arc<AtomicU64> {
        let count = Arc::default();
        let is_own = || {
            let mut arriving = self.0.arriving.lock();
            let holder = arriving.entry(incoming.to_owned()).or_insert_with(|| Arc::clone(&count));
            Arc::ptr_eq(holder, &count)
        };
        while !is_own() {
            sleep(PAUSE).await;
        }
        // An installation of the earlier attempt must not find a volume that is being written.
        drop(self.0.renaming.lock().await);
        count
    }
}

async fn inspect(shelf: &Shelf, name: &str, measures: bool) -> Result<Inspection> {
    let mut inspection = Inspection { free: shelf.free().await?, ..Inspection::default() };
    let Some(volume) = shelf.find(name).await? else { return Ok(inspection) };
    for user in shelf.users(name).await? {
        inspection.running.extend(user.runs.then(|| user.name.clone()));
        inspection.foreign.extend(user.is_foreign.then_some(user.name));
    }
    on_thread(move || {
        let bytes = if measures { measure(&volume.open()?)? } else { 0 };
        Ok(Inspection { has_data: volume.has_data()?, bytes, labels: volume.labels, ..inspection })
    })
    .await
}

/// Unpacks an archive into a new volume, and returns the inode of its folder.
async fn take_in(
    shelf: &Shelf,
    incoming: &str,
    archive: Counted<Incoming<impl AsyncRead + Send + Unpin + 'static>>,
    is_trusted: bool,
) -> Result<u64> {
    let Some((volume, _)) = incoming_for(incoming) else {
        return Err(VolumeError(format!("no data arrives in a volume such as {incoming:?}")));
    };
    shelf.discard(incoming).await?;
    let labels = [(INCOMING.to_owned(), volume.to_owned())].into();
    let root = shelf.create(incoming, labels).await?.open()?;
    // An archive need not describe its top folder, and the users must still be able to write there.
    if let Some(present) = shelf.find(volume).await? {
        let stat = present.open()?.metadata()?;
        std::os::unix::fs::fchown(&root, Some(stat.uid()), Some(stat.gid()))?;
        root.set_permissions(stat.permissions())?;
    }
    on_thread(move || {
        let mut archive = BufReader::with_capacity(SMALL_BYTES, archive);
        unpack(&mut archive, &root, is_trusted)?;
        verify(&root, &archive.into_inner().0.packed.unwrap_or_default())?;
        Ok(root.metadata()?.ino())
    })
    .await
}

/// Reads a copy back from the disk, and compares it with what its sender has read.
fn verify(root: &File, sent: &Packed) -> Result {
    let why = if sent.digest.is_none() {
        return Ok(());
    } else if sent.changed > 0 {
        "something has changed the volume while it was copied"
    } else if sent.unlinked > 0 {
        "the volume has too many hard links"
    } else if pack(root, io::sink(), Reading::FromDisk)?.digest != sent.digest {
        "the copy differs from the original when it is read back"
    } else {
        return Ok(());
    };
    Err(VolumeError(why.to_owned()))
}

impl From<ArchiveError> for VolumeError {
    fn from(error: ArchiveError) -> Self {
        Self(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_that_differs_from_what_was_sent_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let (root, path) = (File::open(folder.path()).unwrap(), folder.path().join("a"));
        std::fs::write(&path, "one").unwrap();
        let sent = pack(&root, io::sink(), Reading::Hashed).unwrap();
        verify(&root, &sent).unwrap();
        verify(&root, &Packed { changed: 1, ..sent.clone() }).unwrap_err();
        std::fs::write(&path, "two").unwrap();
        assert!(verify(&root, &sent).unwrap_err().0.contains("differs"));
    }
}
