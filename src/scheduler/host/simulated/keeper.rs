//! Answers the leader's requests for the volumes of a simulated host.
//!
//! The real [`Keeper`](host_data::volumes::Keeper) needs threads and a file system. This one speaks the same
//! protocol and makes the same checks, but its archive is one message. Each of its steps is a call to the
//! Engine, so a fault can come between any two.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use base::time;
use engines::volumes::{Inspection, Installation, Request, Result, VolumeError, receive, send};
use fleet_types::volumes::old_name;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::DuplexStream;
use tokio::time::sleep;

use super::engine::Engine;
use super::machine::Machine;
use super::volumes::Data;

/// The longest time that it takes to read a volume.
const READING_MAX: Duration = Duration::from_secs(4);
/// The pause while an earlier attempt still writes a volume.
const PAUSE: Duration = Duration::from_millis(100);
/// The only label of a simulated volume.
const PROJECT_LABEL: &str = "project";

/// The part of a simulated host's agent that works on volumes. It ends with the agent. Cheap to clone.
#[derive(Clone)]
pub struct Keeper {
    engine: Engine,
    /// The volumes that data arrives in.
    arriving: Arc<Mutex<BTreeSet<String>>>,
    /// It is held while volumes change their names.
    renaming: Arc<tokio::sync::Mutex<()>>,
}

fn refuse<T>(why: &str) -> Result<T> {
    Err(VolumeError(why.to_owned()))
}

impl Keeper {
    /// A keeper of the volumes of this Engine.
    pub fn new(engine: Engine) -> Self {
        Self { engine, arriving: Arc::default(), renaming: Arc::default() }
    }

    /// Answers the one request of a stream. The work goes on if the stream breaks.
    pub async fn serve(self, mut stream: DuplexStream) {
        let Ok(request) = receive::<Request>(&mut stream).await else { return };
        let answer = self.answer(request.clone(), &mut stream).await;
        tracing::debug!(?request, error = ?answer.as_ref().err(), "a simulated keeper answers");
        drop(send(&mut stream, &answer).await); // the caller may be gone
    }

    async fn answer(&self, request: Request, stream: &mut DuplexStream) -> Result<Value> {
        Ok(match request {
            Request::Inspect { volume, .. } => json!(self.inspect(&volume).await?),
            Request::Pack { volume, .. } => json!(self.pack(&volume).await?),
            Request::Unpack { incoming, .. } => json!(self.unpack(&incoming, stream).await?),
            Request::Install(installation) => json!(self.install(installation).await?),
            Request::SetAside(name) => json!(self.set_aside(&name).await?),
            Request::Discard(name) if self.arriving.lock().contains(&name) => {
                return refuse("data still arrives");
            }
            Request::Discard(name) => {
                let _lock = self.renaming.lock().await;
                json!(self.remove(&name).await?)
            }
            Request::Files { .. }
            | Request::Path { .. }
            | Request::SavedLogs(_)
            | Request::Backups(_)
            | Request::Starts(_)
            | Request::Upload(_) => {
                return refuse("a simulated host has no files");
            }
            Request::Received(_) => return refuse("a simulated host counts no bytes"),
        })
    }

    async fn step<T>(&self, step: impl FnOnce(&mut Machine) -> Result<T>) -> Result<T> {
        let called = self.engine.call(|machine, _| Ok(step(machine))).await;
        called.map_err(|error| VolumeError(error.to_string()))?
    }

    async fn inspect(&self, name: &str) -> Result<Inspection> {
        self.step(|Machine { volumes, .. }| {
            let project = volumes.by_name.get(name).and_then(|volume| volume.project.clone());
            let labels = project.into_iter().map(|name| (PROJECT_LABEL.to_owned(), name)).collect();
            Ok(Inspection { has_data: volumes.has_data(name), labels, ..Inspection::default() })
        })
        .await
    }

    async fn pack(&self, name: &str) -> Result<Data> {
        let read = |machine: &mut Machine| match machine.volumes.by_name.get(name) {
            Some(volume) => Ok(volume.data.clone()),
            None => refuse("there is no such volume"),
        };
        let data = self.step(|machine| check_unused(machine, name).and(read(machine))).await?;
        sleep(time::jitter(READING_MAX, 1, time::random())).await;
        if self.step(read).await? != data {
            return refuse("something has changed the volume while it was copied");
        }
        Ok(data)
    }

    /// Returns the inode of the new folder.
    async fn unpack(&self, incoming: &str, stream: &mut DuplexStream) -> Result<u64> {
        while !self.arriving.lock().insert(incoming.to_owned()) {
            sleep(PAUSE).await;
        }
        drop(self.renaming.lock().await);
        let take_in = async {
            self.remove(incoming).await?;
            let inode = self.step(|host| Ok(host.volumes.create(incoming, None).inode)).await?;
            let data = receive::<Result<Data>>(stream).await??;
            self.step(|machine| {
                machine.volumes.create(incoming, None).data = data;
                Ok(inode)
            })
            .await
        };
        let result = take_in.await;
        if result.is_err() {
            drop(self.remove(incoming).await); // otherwise the leader asks for it later
        }
        self.arriving.lock().remove(incoming);
        result
    }

    async fn install(&self, installation: Installation) -> Result {
        let Installation { volume: name, incoming, inode, labels, old } = installation;
        let _lock = self.renaming.lock().await;
        let prepare = |machine: &mut Machine| {
            if machine.volumes.inode(&name) == Some(inode) {
                return Ok(false);
            }
            if machine.users(&name).any(|user| user.report.phase.is_alive()) {
                return refuse("a container runs with the volume");
            }
            if machine.volumes.inode(&incoming) != Some(inode) {
                return refuse("the data that has arrived is gone");
            }
            machine.volumes.create(&name, labels.get(PROJECT_LABEL).map(String::as_str));
            Ok(true)
        };
        if self.step(prepare).await? {
            self.step(|machine| {
                keep_as_old(machine, &name, &old)?;
                machine.volumes.exchange(&incoming, &name);
                Ok(())
            })
            .await?;
        }
        self.remove(&incoming).await
    }

    async fn set_aside(&self, name: &str) -> Result {
        let _lock = self.renaming.lock().await;
        self.step(|machine| {
            check_unused(machine, name)?;
            keep_as_old(machine, name, &old_name(name, time::wall_seconds()))
        })
        .await?;
        self.remove(name).await
    }

    async fn remove(&self, name: &str) -> Result {
        self.step(|machine| {
            check_unused(machine, name)?;
            machine.volumes.by_name.remove(name);
            Ok(())
        })
        .await
    }
}

fn check_unused(machine: &Machine, name: &str) -> Result {
    machine.users(name).next().map_or(Ok(()), |_| refuse("a container uses the volume"))
}

/// Gives the data of a volume, if it has any, the name for old data.
fn keep_as_old(Machine { volumes, .. }: &mut Machine, name: &str, old: &str) -> Result {
    if volumes.has_data(name) {
        if volumes.has_data(old) {
            return refuse("there is old data of this name already");
        }
        volumes.exchange(name, old);
    }
    Ok(())
}
