//! Answers the requests for the volumes of this host.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufReader, BufWriter, Write};
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::lifecycle::Tasks;
use engines::files::is_hash;
use engines::starts::StartGate;
use engines::volumes::{
    BUFFER_BYTES, Counted, Incoming, Inspection, Outgoing, Packed, PathRequest, Request, Result,
    Upload, Uploaded, UserRange, VolumeError, on_thread, receive, send,
};
use fleet_types::volumes::incoming_for;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::archive::{ArchiveError, Owners, Reading, measure, pack_for, unpack, unpack_upload};
use super::backups::Backups;
use super::parking::Parking;
use super::paths;
use super::shelf::{INCOMING, Shelf, Volume};
use super::verify::verify;
use crate::files::FileKeeper;
use crate::saved_logs::LogKeeper;
use crate::volumes::pool::Pool;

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
    logs: LogKeeper,
    pool: Pool,
    backups: Backups,
    starts: StartGate,
    working: Semaphore,
    /// The volumes that data arrives in, each with its bytes so far.
    arriving: Mutex<BTreeMap<String, Arc<AtomicU64>>>,
    /// It is held while volumes change their names.
    renaming: tokio::sync::Mutex<()>,
}

impl Keeper {
    /// Requests run in `tasks`. They are not cancelled with their streams, so none stops halfway. `files` answers
    /// those for the files of projects, and `logs` those for saved logs.
    pub fn new(tasks: Tasks, files: FileKeeper, logs: LogKeeper, pool: Pool) -> Self {
        let (arriving, renaming) = Default::default();
        Self(Arc::new(Inner {
            backups: Backups::new(files.root(), pool.clone(), &tasks),
            starts: StartGate::default(),
            tasks,
            files,
            logs,
            pool,
            working: Semaphore::new(WORKING_MAX),
            arriving,
            renaming,
        }))
    }

    /// What announces the starts of containers to the callers that have subscribed to them.
    pub fn starts(&self) -> StartGate {
        self.0.starts.clone()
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
        match request {
            Ok(Request::Files { project, request }) => {
                self.0.files.serve((&project, request), input, output).await
            }
            Ok(Request::Backups(request)) => {
                let served = self.0.backups.serve(request, input.unsplit(output)).await;
                served.map_err(|error| VolumeError(error.text))
            }
            Ok(Request::SavedLogs(query)) => self.0.logs.serve(query, output).await,
            Ok(Request::Starts(interest)) => self.0.starts.serve(interest, input, output).await,
            Ok(Request::Pack { volume, is_move: false, .. }) => {
                Box::pin(self.export(volume, output)).await
            }
            Ok(Request::Pack { volume, is_move: true, for_range, is_remappable }) => {
                let source = async {
                    let shelf = Shelf::connect()?;
                    let root = Box::pin(open_for_move(&shelf, &volume)).await?;
                    let from = shelf.user_range().await?;
                    // Without remapping, only the caller knows whether the users have `userns_mode: host`.
                    let to = for_range.filter(|_| from.uid != 0 || is_remappable).unwrap_or(from);
                    Ok((root, Owners::new(from, to)?))
                };
                let source = source.await;
                self.send_archive(volume, source, output).await
            }
            Ok(Request::Path { path, request: PathRequest::Pack(to) }) => {
                let name = path.display().to_string();
                let source = async {
                    let from = Shelf::connect()?.user_range().await?;
                    on_thread(move || Ok((paths::open(&path)?, Owners::new(from, to)?))).await
                };
                self.send_archive(name, source.await, output).await
            }
            other => {
                let answer = async { self.answer(other?, input).await }.await;
                Ok(send(&mut output, &answer).await?)
            }
        }
    }

    /// Sends an archive of one moment of a volume whose users may run, or why there is none.
    async fn export(
        &self,
        name: String,
        output: impl AsyncWrite + Send + Unpin + 'static,
    ) -> Result {
        let mut archive = Outgoing::new(output);
        let prepared = async {
            let permit = self.permit()?;
            let shelf = Shelf::connect()?;
            let range = shelf.user_range().await?;
            let owners = Owners::new(range, range)?;
            let (volume, _) = require(&name).await?;
            let export = Box::pin(self.0.backups.export(&shelf, &name, &volume)).await?;
            Ok::<_, VolumeError>((permit, shelf, owners, export))
        };
        let (_permit, shelf, owners, (root, export)) = match Box::pin(prepared).await {
            Ok(prepared) => prepared,
            Err(error) => return on_thread(move || Ok(archive.finish(&Err(error))?)).await,
        };

        let packing = on_thread(move || {
            let packed = pack(&name, Ok((root, owners)), Reading::Plain, &mut archive);
            Ok((archive, packed))
        });
        let packed = packing.await;
        let ended = Box::pin(export.end(&shelf)).await;
        let (mut archive, packed) = packed?;
        on_thread(move || Ok(archive.finish(&ended.and(packed))?)).await
    }

    /// Sends the archive of a volume or a path that moves, or why there is none.
    async fn send_archive(
        &self,
        name: String,
        source: Result<(File, Owners)>,
        output: impl AsyncWrite + Send + Unpin + 'static,
    ) -> Result {
        let (permit, mut archive) = (self.permit(), Outgoing::new(output));
        let source = permit.as_ref().map_err(Clone::clone).and(source);
        on_thread(move || {
            let packed = pack(&name, source, Reading::Hashed, &mut archive);
            Ok(archive.finish(&packed)?)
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
                let upload = Upload { incoming, is_trusted, ..Upload::default() };
                let uploaded = Box::pin(self.receive_archive(&shelf, upload, None, input)).await?;
                return Ok(Value::from(uploaded.inode));
            }
            Request::Upload(upload) => {
                let range = Some(shelf.user_range().await?);
                let uploaded = Box::pin(self.receive_archive(&shelf, upload, range, input)).await?;
                return Ok(json!(uploaded));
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
                Box::pin(Parking::enter().await?.set_aside(&name)).await
            }
            Request::Install(installation) => {
                let _lock = self.0.renaming.lock().await;
                Box::pin(Parking::enter().await?.install(&self.0.pool, installation)).await
            }
            Request::Path { path, request } => {
                let _permit = self.permit()?;
                return answer_for_path(&shelf, path, request, input).await;
            }
            Request::Pack { .. }
            | Request::Files { .. }
            | Request::SavedLogs(_)
            | Request::Starts(_)
            | Request::Backups(_) => Err(other_answer()),
        };
        done.map(|()| Value::Null)
    }

    /// Fills an incoming volume, or deletes it after an error. Without a `range`, the owners stay as they are.
    async fn receive_archive(
        &self,
        shelf: &Shelf,
        upload: Upload,
        range: Option<UserRange>,
        input: impl AsyncRead + Send + Unpin + 'static,
    ) -> Result<Uploaded> {
        let incoming = upload.incoming.clone();
        let (_permit, count) = (self.permit()?, self.reserve(&incoming).await);
        let result = take_in(shelf, upload, range, Counted(Incoming::new(input), count)).await;
        if result.is_err() {
            drop(shelf.discard(&incoming).await); // otherwise the leader asks for it later
        }
        self.0.arriving.lock().remove(&incoming);
        result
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

/// Writes the archive of the volume or path with this name. This blocks.
fn pack(
    name: &str,
    source: Result<(File, Owners)>,
    reading: Reading,
    out: impl Write,
) -> Result<Packed> {
    let out = BufWriter::with_capacity(SMALL_BYTES, out);
    let packed = source.and_then(|(root, owners)| Ok(pack_for(owners, &root, out, reading)?));
    packed.map_err(|why| VolumeError(format!("{name} can't be read: {why}")))
}

fn other_answer() -> VolumeError {
    VolumeError("this request has another kind of answer".to_owned())
}

async fn answer_for_path(
    shelf: &Shelf,
    path: PathBuf,
    request: PathRequest,
    input: impl AsyncRead + Send + Unpin + 'static,
) -> Result<Value> {
    let (user_range, archive) = (shelf.user_range().await?, Incoming::new(input));
    on_thread(move || {
        match request {
            PathRequest::Look => {
                let facts = serde_json::to_value(paths::look(&path, user_range)?);
                return facts.map_err(|error| VolumeError(error.to_string()));
            }
            PathRequest::Hash => return Ok(json!(paths::content_hash(&path))),
            PathRequest::Pack(_) => return Err(other_answer()),
            PathRequest::Confirm => paths::confirm(&path)?,
            PathRequest::Unpack { is_folder } => paths::receive(&path, is_folder, |root| {
                let mut archive = BufReader::with_capacity(SMALL_BYTES, archive);
                unpack(&mut archive, root, true)?;
                Ok(archive.into_inner().packed.unwrap_or_default())
            })?,
        }
        Ok(Value::Null)
    })
    .await
}

/// The volume with the data of `name`, which may be parked. It stays as it is while the caller has the guard.
async fn locate(name: &str) -> Result<Option<(Volume, Parking)>> {
    let parking = Parking::enter().await?;
    Ok(Box::pin(parking.find(name)).await?.map(|volume| (volume, parking)))
}

/// The same, but the volume has to exist.
async fn require(name: &str) -> Result<(Volume, Parking)> {
    locate(name).await?.ok_or_else(|| VolumeError(format!("there is no volume {name}")))
}

/// Opens the folder of a volume that moves. The file follows the folder if that is parked later.
async fn open_for_move(shelf: &Shelf, name: &str) -> Result<File> {
    let (volume, parking) = require(name).await?;
    volume.check_movable(name)?;
    shelf.check_unused(name, |_| true).await?;
    let root = volume.open()?;

    // The volume may have had no container whose removal would have protected it.
    if !is_hash(name) {
        Box::pin(parking.protect_if_unused(name)).await?;
    }
    Ok(root)
}

async fn inspect(shelf: &Shelf, name: &str, measures: bool) -> Result<Inspection> {
    let (free, user_range) = (shelf.free().await?, Some(shelf.user_range().await?));
    let mut inspection = Inspection {
        free,
        user_range,
        takes_uploads: true,
        pauses_users: true,
        ..Inspection::default()
    };
    let Some((volume, parking)) = locate(name).await? else { return Ok(inspection) };
    // Measuring can take minutes, for which other moves must not wait.
    let _parking = (!measures).then_some(parking);
    for user in shelf.users(name).await? {
        inspection.running.extend(user.runs.then(|| user.name.clone()));
        inspection.foreign.extend(user.is_foreign.then_some(user.name));
    }
    inspection.has_standby = volume.gate().is_some();
    on_thread(move || {
        let bytes = if measures { measure(&volume.open()?)? } else { 0 };
        Ok(Inspection {
            has_data: volume.has_data()?,
            bytes,
            labels: volume.labels_for_copy(),
            ..inspection
        })
    })
    .await
}

/// Unpacks an archive into a new volume.
async fn take_in(
    shelf: &Shelf,
    upload: Upload,
    range: Option<UserRange>,
    archive: Counted<Incoming<impl AsyncRead + Send + Unpin + 'static>>,
) -> Result<Uploaded> {
    let incoming = upload.incoming.as_str();
    let Some((volume, _)) = incoming_for(incoming) else {
        return Err(VolumeError(format!("no data arrives in a volume such as {incoming:?}")));
    };
    shelf.discard(incoming).await?;
    let labels = [(INCOMING.to_owned(), volume.to_owned())].into();
    let root = shelf.create_unprunable(incoming, labels).await?.open()?;
    // An archive need not describe its top folder, and the users must still be able to write there.
    if let Some(present) = shelf.find(volume).await? {
        let stat = present.open()?.metadata()?;
        std::os::unix::fs::fchown(&root, Some(stat.uid()), Some(stat.gid()))?;
        root.set_permissions(stat.permissions())?;
    }
    on_thread(move || {
        let mut archive = BufReader::with_capacity(SMALL_BYTES, archive);
        let only_folder = unpack_upload(&mut archive, &root, &upload, range)?;
        verify(&root, &archive.into_inner().0.packed.unwrap_or_default())?;
        Ok(Uploaded { inode: root.metadata()?.ino(), only_folder })
    })
    .await
}

impl From<ArchiveError> for VolumeError {
    fn from(error: ArchiveError) -> Self {
        Self(error.to_string())
    }
}
