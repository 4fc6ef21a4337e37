//! The files of a project on one host, as the command line and the servers reach them.

use serde::de::DeserializeOwned;
use tokio::io::{AsyncWriteExt as _, BufReader};

use super::offer::Offer;
use super::wire::{Arrival, Channel, Destination, Reply, Request, Source};
use crate::connect::Engines;
use crate::tunnel::Socket;
use crate::volumes::{self, BUFFER_BYTES, Result, VolumeError, on_thread, receive, send};

/// The way to the files of one project on one host. Each method fails if the host refuses, or can't be reached.
#[derive(Clone, Copy)]
pub struct Remote<'a> {
    /// The way to all hosts.
    pub engines: &'a dyn Engines,
    /// The project.
    pub project: &'a str,
    /// The host.
    pub host: &'a str,
}

#[expect(clippy::missing_errors_doc, reason = "the type says it for all")]
impl Remote<'_> {
    /// Sends a request, and returns the stream with the answers.
    pub async fn open(&self, request: Request) -> Result<Box<dyn Socket>> {
        let mut stream = self.engines.volumes(self.host).await?;
        let project = self.project.to_owned();
        send(&mut stream, &volumes::Request::Files { project, request }).await?;
        Ok(stream)
    }

    /// Sends a request that has one answer.
    pub async fn ask<T: DeserializeOwned>(&self, request: Request) -> Result<T> {
        receive::<Result<T>>(&mut self.open(request).await?).await?
    }

    /// Whether the host stores this tree. That is the first message of a transfer, which then is broken off.
    pub async fn has_tree(&self, id: &str) -> Result<bool> {
        let pages = self.ask::<Option<Vec<String>>>(Request::Send(Source::Tree(id.to_owned())));
        Ok(pages.await?.is_some())
    }

    /// Sends a tree of this machine to the host.
    pub async fn upload(&self, offer: Offer, destination: Destination) -> Result<Arrival> {
        let receiver = self.open(Request::Receive(destination)).await?;
        let (near, far) = tokio::io::duplex(BUFFER_BYTES);
        let (input, output) = tokio::io::split(far);
        let channel = Channel::new(input, output);
        let sending = on_thread(move || Ok(Offer::send(Ok(Some(offer)), channel)?));
        // The receiver's answer has each failure.
        tokio::select! {
            arrival = connect(near, receiver) => arrival,
            never = async { drop(sending.await); std::future::pending().await } => never,
        }
    }

    /// Lets the host `from` send a tree to this one. The receiver knows of it at once, and the sender begins after
    /// `turn`, whose result is kept until the end.
    pub async fn fetch<T>(
        &self,
        (from, source): (&str, Source),
        destination: Destination,
        turn: impl Future<Output = T>,
    ) -> Result<Arrival> {
        let receiver = self.open(Request::Receive(destination)).await?;
        let _turn = turn.await;
        let sender = Remote { host: from, ..*self }.open(Request::Send(source)).await?;
        connect(sender, receiver).await
    }
}

/// Passes on the bytes of the sender and the wishes of the receiver, until that is done.
async fn connect(sender: impl Socket, receiver: impl Socket) -> Result<Arrival> {
    let (from_sender, mut to_sender) = tokio::io::split(sender);
    let (mut from_receiver, mut to_receiver) = tokio::io::split(receiver);
    let bytes = async {
        let mut from_sender = BufReader::with_capacity(BUFFER_BYTES, from_sender);
        let copied = tokio::io::copy_buf(&mut from_sender, &mut to_receiver).await;
        // The receiver notices if something is missing.
        drop((copied, to_receiver.shutdown().await));
        std::future::pending().await
    };
    let replies = async {
        loop {
            match receive(&mut from_receiver).await.map_err(VolumeError::from)? {
                Reply::Done(arrival) => return arrival,
                wish @ Reply::Wants(_) => send(&mut to_sender, &wish).await?,
            }
        }
    };
    tokio::select! {
        never = bytes => never,
        arrival = replies => arrival,
    }
}
