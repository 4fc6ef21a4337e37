//! The volumes of a host, as the command line and the leader reach them.

use std::io::{self, Read, Write};
use std::sync::Arc;

use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncWriteExt as _, BufReader};

use super::paths::{PathFacts, PathKind, PathRequest};
use super::upload::{Upload, Uploaded};
use super::wire::{
    BUFFER_BYTES, Incoming, Inspection, Outgoing, Packed, Request, Result, VolumeError, on_thread,
    receive, send,
};
use crate::connect::Engines;
use crate::tunnel::Socket;

/// The way to the volumes of one host. Each method fails if the host refuses, or can't be reached.
pub struct Remote {
    engines: Arc<dyn Engines>,
    host: String,
}

#[expect(clippy::missing_errors_doc, reason = "the type says it for all")]
impl Remote {
    /// Opens no connection yet.
    pub fn new(engines: Arc<dyn Engines>, host: &str) -> Self {
        Self { engines, host: host.to_owned() }
    }

    /// Adds the host's name to an error.
    fn failed(&self, error: impl std::fmt::Display) -> VolumeError {
        VolumeError(format!("{}: {error}", self.host))
    }

    async fn open(&self, request: &Request) -> Result<Box<dyn Socket>> {
        let mut stream = self.engines.volumes(&self.host).await?;
        send(&mut stream, request).await.map_err(|error| self.failed(error))?;
        Ok(stream)
    }

    async fn answer<T: DeserializeOwned>(&self, from: &mut (impl AsyncRead + Unpin)) -> Result<T> {
        let answer: Result<T> = receive(from).await.map_err(|error| self.failed(error))?;
        answer.map_err(|error| self.failed(error))
    }

    /// Sends a request whose answer is no archive.
    pub async fn ask<T: DeserializeOwned>(&self, request: &Request) -> Result<T> {
        self.answer(&mut self.open(request).await?).await
    }

    /// Describes a volume, which need not exist. To measure it, the host looks at each file.
    pub async fn inspect(&self, volume: &str, measures: bool) -> Result<Inspection> {
        self.ask(&Request::Inspect { volume: volume.to_owned(), measures }).await
    }

    /// The bytes that are free on the Engine's disk.
    pub async fn free_bytes(&self) -> Result<u64> {
        Ok(self.inspect("portolan-no-volume", false).await?.free)
    }

    /// The bytes that have arrived under this name; `None` if nothing is arriving.
    pub async fn received(&self, incoming: &str) -> Result<Option<u64>> {
        self.ask(&Request::Received(incoming.to_owned())).await
    }

    /// Writes a volume as an archive. `write` runs in a thread of its own, and reads the archive to its end.
    pub async fn download(
        &self,
        volume: &str,
        write: impl FnOnce(&mut dyn Read) -> io::Result<()> + Send + 'static,
    ) -> Result<Packed> {
        let request = Request::Pack {
            volume: volume.to_owned(),
            is_move: false,
            for_range: None,
            is_remappable: false,
        };
        let mut archive = Incoming::new(self.open(&request).await?);
        on_thread(move || {
            write(&mut archive)?;
            archive.packed.ok_or_else(|| VolumeError("the archive is not complete".to_owned()))
        })
        .await
    }

    /// Unpacks the archive that `read` writes in a thread of its own. `host` shows which request the host can read.
    pub async fn upload(
        &self,
        upload: Upload,
        host: &Inspection,
        read: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
    ) -> Result<Uploaded> {
        // An older host refuses this request, so it never ignores the folder.
        if host.takes_uploads || !upload.folder.is_empty() {
            return Box::pin(self.send_archive(Request::Upload(upload), read)).await;
        }
        let request = Request::Unpack { incoming: upload.incoming, is_trusted: upload.is_trusted };
        let inode: u64 = Box::pin(self.send_archive(request, read)).await?;
        Ok(Uploaded { inode, only_folder: None })
    }

    async fn send_archive<T: DeserializeOwned>(
        &self,
        request: Request,
        read: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
    ) -> Result<T> {
        let (mut answers, stream) = tokio::io::split(self.open(&request).await?);
        let mut archive = Outgoing::new(stream);
        let sending = on_thread(move || {
            let result = read(&mut archive).map(|()| Packed::default()).map_err(VolumeError::from);
            Ok(archive.finish(&result)?)
        });
        // The host's answer has each failure: its own, the sender's, or that of the connection.
        tokio::select! {
            answer = self.answer(&mut answers) => answer,
            never = async { drop(sending.await); std::future::pending().await } => never,
        }
    }

    /// Copies a volume to another host, which verifies it. Returns the inode of the new folder.
    pub async fn copy(
        &self,
        volume: &str,
        target: &Self,
        incoming: &str,
        is_remappable: bool,
    ) -> Result<u64> {
        let unpack = Request::Unpack { incoming: incoming.to_owned(), is_trusted: true };
        let for_range = target.inspect(volume, false).await?.user_range;
        let pack =
            Request::Pack { volume: volume.to_owned(), is_move: true, for_range, is_remappable };
        self.relay(&pack, target, &unpack).await
    }

    /// Sends a request about a path whose answer is no archive.
    pub async fn ask_path<T: DeserializeOwned>(
        &self,
        path: &str,
        request: PathRequest,
    ) -> Result<T> {
        self.ask(&Request::Path { path: path.into(), request }).await
    }

    /// Copies a file or a folder to the same path of another host, which verifies and marks it. The owners are
    /// translated for its Engine, unless the users of the path have the ids of the host.
    pub async fn copy_path(&self, path: &str, target: &Self, has_host_ids: bool) -> Result {
        let here: PathFacts = self.ask_path(path, PathRequest::Look).await?;
        let there: PathFacts = target.ask_path(path, PathRequest::Look).await?;
        let range = if has_host_ids { here.user_range } else { there.user_range };
        let is_folder = here.kind != PathKind::File;
        let [pack, unpack] = [PathRequest::Pack(range), PathRequest::Unpack { is_folder }]
            .map(|request| Request::Path { path: path.into(), request });
        self.relay(&pack, target, &unpack).await
    }

    /// Passes an archive on to another host, and returns its answer.
    async fn relay<T: DeserializeOwned>(
        &self,
        pack: &Request,
        target: &Self,
        unpack: &Request,
    ) -> Result<T> {
        let (mut answers, mut to) = tokio::io::split(target.open(unpack).await?);
        let from = self.open(pack).await?;
        let sending = async {
            let mut from = BufReader::with_capacity(BUFFER_BYTES, from);
            let copied = tokio::io::copy_buf(&mut from, &mut to).await.and(to.shutdown().await);
            match copied {
                Ok(()) => std::future::pending().await,
                Err(error) => {
                    Err(VolumeError(format!("{} to {}: {error}", self.host, target.host)))
                }
            }
        };
        tokio::select! {
            biased;
            answer = target.answer(&mut answers) => answer,
            failed = sending => failed,
        }
    }
}
