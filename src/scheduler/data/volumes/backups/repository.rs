//! Keeps the repository of another host in a folder. This host can't read it, because it lacks the password.
//!
//! Source: restic's "REST Backend", version 2. The folder has the layout of a local repository.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read as _, Seek as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use base::atomic_file::{AtomicFile, Synced};
use bytes::Bytes;
use engines::files::is_hash;
use engines::volumes::{BUFFER_BYTES, Incoming, Outgoing, Result, VolumeError, on_thread, send};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use h2::RecvStream;
use h2::server::SendResponse;
use hyper::http::request::Parts;
use hyper::{Method, Request, Response};
use serde_json::{Value, json};
use tokio::io::DuplexStream;

use super::super::archive::{Reading, check_room, pack, unpack};
use super::super::paths;
use crate::files::{present, remove_all};

const KINDS: [&str; 5] = ["data", "index", "keys", "locks", "snapshots"];
const LIST_TYPE: &str = "application/vnd.x.restic.rest.v2";
/// Maximum size of a file, in bytes. restic aims at 16 MiB.
const FILE_BYTES_MAX: usize = 64 << 20;
/// Maximum number of requests at a time. restic sends five, and one for its lock.
const REQUESTS_MAX: u32 = 8;
const WINDOW_BYTES: u32 = 4 << 20;

/// Answers the requests of one connection.
pub(super) async fn serve(root: &Path, stream: DuplexStream) -> Result {
    let mut builder = h2::server::Builder::new();
    builder
        .max_concurrent_streams(REQUESTS_MAX)
        .initial_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES);
    let (mut connection, mut answers) =
        (builder.handshake(stream).await.map_err(broken)?, FuturesUnordered::new());
    loop {
        tokio::select! {
            next = connection.accept() => {
                let Some((request, respond)) = next.transpose().map_err(broken)? else { return Ok(()) };
                answers.push(answer(root.to_owned(), request, respond));
            }
            // A failure resets its stream, and restic tries again.
            Some(_) = answers.next() => {}
        }
    }
}

/// Sends a repository as an archive. It must not change meanwhile.
pub(super) async fn export(root: PathBuf, stream: DuplexStream) -> Result {
    let mut output = Outgoing::new(stream);
    on_thread(move || {
        let buffered = io::BufWriter::with_capacity(BUFFER_BYTES, &mut output);
        let packed = paths::open(&root)
            .map_err(broken)
            .and_then(|root| Ok(pack(&root, buffered, Reading::Hashed)?));
        Ok(output.finish(&packed)?)
    })
    .await
}

/// Receives such an archive. No record names `root` yet, so only an earlier attempt can have left something there.
pub(super) async fn import(root: PathBuf, stream: DuplexStream) -> Result {
    let (input, mut output) = tokio::io::split(stream);
    let mut input = Incoming::new(input);
    let result = on_thread(move || {
        remove_all(&root)?;
        paths::receive(&root, true, |folder| {
            unpack(io::BufReader::with_capacity(BUFFER_BYTES, &mut input), folder, false)?;
            io::copy(&mut input, &mut io::sink())?;
            check_room(folder, 0)?;
            input
                .packed
                .take()
                .filter(|packed| packed.changed == 0)
                .ok_or_else(|| broken("the repository has changed meanwhile"))
        })?;
        Ok(paths::confirm(&root)?)
    });
    Ok(send(&mut output, &result.await).await?)
}

fn broken(error: impl std::fmt::Display) -> VolumeError {
    VolumeError(error.to_string())
}

async fn answer(
    root: PathBuf,
    request: Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
) -> Result {
    let ((head, mut body), mut content) = (request.into_parts(), Vec::new());
    while let Some(chunk) = body.data().await.transpose().map_err(broken)? {
        body.flow_control().release_capacity(chunk.len()).map_err(broken)?;
        content.extend_from_slice(&chunk);
        if content.len() > FILE_BYTES_MAX {
            return Err(broken("the file is too large"));
        }
    }
    let success = if head.headers.contains_key("range") { 206 } else { 200 };
    let (status, (length, bytes)) =
        match on_thread(move || Ok(carry_out(&root, &head, &content))).await? {
            Ok(found) => (success, found),
            Err(error) if error.kind() == ErrorKind::NotFound => (404, (0, Vec::new())),
            Err(error) => {
                tracing::warn!(%error, "cannot keep the backups of another host");
                (if error.kind() == ErrorKind::StorageFull { 507 } else { 500 }, (0, Vec::new()))
            }
        };
    let head = Response::builder()
        .status(status)
        .header("content-length", length)
        .header("content-type", LIST_TYPE);
    let mut body =
        respond.send_response(head.body(()).map_err(broken)?, bytes.is_empty()).map_err(broken)?;
    if bytes.is_empty() { Ok(()) } else { body.send_data(bytes.into(), true).map_err(broken) }
}

/// Returns the length that the answer states, and its body.
fn carry_out(root: &Path, head: &Parts, content: &[u8]) -> io::Result<(u64, Vec<u8>)> {
    let path = head.uri.path().trim_matches('/');
    let file = || file_of(root, path).ok_or(ErrorKind::NotFound);
    let mut bytes = Vec::new();
    match head.method {
        // The folders are created with their first files.
        Method::POST if path.is_empty() => {}
        Method::GET if KINDS.contains(&path) => {
            bytes = serde_json::to_vec(&list(&root.join(path))?)?;
        }
        Method::HEAD => return Ok((fs::metadata(file()?)?.len(), bytes)),
        Method::GET => {
            let range = head
                .headers
                .get("range")
                .and_then(|text| text.to_str().ok()?.strip_prefix("bytes=")?.split_once('-'));
            let (first, last) = range.unwrap_or_default();
            let (first, last): (u64, u64) =
                (first.parse().unwrap_or(0), last.parse().unwrap_or(u64::MAX));
            let mut file = File::open(file()?)?;
            file.seek(io::SeekFrom::Start(first))?;
            file.take(last.saturating_add(1).saturating_sub(first)).read_to_end(&mut bytes)?;
        }
        Method::POST => store(&file()?, content, path.starts_with("data/"))?,
        Method::DELETE => fs::remove_file(file()?)?,
        _ => return Err(ErrorKind::NotFound.into()),
    }
    Ok((bytes.len() as u64, bytes))
}

fn file_of(root: &Path, path: &str) -> Option<PathBuf> {
    match path.split_once('/') {
        Some(("data", name)) if is_hash(name) => {
            Some(root.join("data").join(name.get(..2)?).join(name))
        }
        Some((kind, name)) => (KINDS.contains(&kind) && is_hash(name)).then(|| root.join(path)),
        None => (path == "config").then(|| root.join(path)),
    }
}

fn list(folder: &Path) -> io::Result<Vec<Value>> {
    let mut all = Vec::new();
    for entry in present(fs::read_dir(folder))?.into_iter().flatten() {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        match present(entry.metadata())? {
            Some(found) if found.is_dir() => all.extend(list(&entry.path())?),
            Some(found) if is_hash(&name) => all.push(json!({"name": name, "size": found.len()})),
            _ => {}
        }
    }
    Ok(all)
}

/// A file has its name only when it is on the disk. On a nearly full disk, only data is refused, so that pruning can begin.
fn store(path: &Path, content: &[u8], is_data: bool) -> io::Result<()> {
    let folder = path.with_file_name("");
    DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
    if is_data {
        check_room(File::open(&folder)?, content.len() as u64)?;
    }
    AtomicFile::new(path).with_other_writers().synced(Synced::Content).write(content)?;
    path.ancestors().skip(1).take(3).try_for_each(|folder| File::open(folder)?.sync_all())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_of_a_repository_are_files() {
        let (root, hash) = (Path::new("/r"), "ab".repeat(32));
        assert_eq!(file_of(root, &format!("data/{hash}")), Some(root.join("data/ab").join(&hash)));
        for path in
            [format!("../{hash}"), format!("data/../{hash}"), "keys/..".into(), "other".into()]
        {
            assert_eq!(file_of(root, &path), None, "{path}");
        }
    }
}
