//! Lets a host work on a repository, and does the server's part of that: it stops services, and passes restic's connections on.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use engines::backups::{Event, Fault, Probe, Repository, Request, Restic, Result, Work, failure};
use engines::tunnel::Socket;
use engines::volumes::{self, BUFFER_BYTES, receive, send};
use fleet_types::State;
use fleet_types::api::{Change, Manner};
use fleet_types::backups::{Machine, Method, Place};
use fleet_types::volumes::{Intent, RENEWAL_INTERVAL, Step, VolumeChange};
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::handle::Backups;

/// How long a host may take for a probe.
const PROBE_MAX: Duration = Duration::from_secs(30);
/// The pause between two looks at services that stop.
const PAUSE: Duration = Duration::from_millis(100);

/// A host that is ready for work.
pub(super) struct Worker<'a> {
    backups: &'a Backups,
    host: &'a str,
    /// Whether the services that the host names are stopped. Those of a lost host wait already.
    pub stops_services: bool,
    pub meeting: Option<&'a Meeting>,
    /// The single copies that the host will pause or stop, by their services.
    pub paused_copies: BTreeMap<String, u32>,
}

/// How often each host of one moment has sent [`Event::Meet`]. A host is taken out when its work ends.
pub(super) type Meeting = watch::Sender<BTreeMap<String, u32>>;

/// Services that stay stopped during some work.
pub(super) struct Hold {
    pub host: String,
    pub volumes: BTreeSet<String>,
    pub services: BTreeSet<String>,
    /// Whether a failure would leave their data partly restored.
    pub is_replacing: AtomicBool,
}

impl Backups {
    pub(super) fn on<'a>(&'a self, state: &State, host: &'a Machine) -> Result<Worker<'a>> {
        let name = &host.name;
        match state.hosts.get(name) {
            _ if host.is_ready(state) => Ok(Worker {
                backups: self,
                host: name,
                stops_services: true,
                meeting: None,
                paused_copies: BTreeMap::new(),
            }),
            _ if host.is_gone(state) => Err(failure(format!(
                "{name} has left the fleet; \"portolan backup restore --lost\" restores its services"
            ))),
            Some(record) if record.files.is_none() => {
                Err(failure(format!("{name} runs a release without backups")))
            }
            _ => Err(failure(format!("{name} is down"))),
        }
    }

    pub(super) async fn request(&self, host: &str, request: Request) -> Result<Box<dyn Socket>> {
        let mut stream = self.engines.volumes(host).await?;
        send(&mut stream, &volumes::Request::Backups(request)).await?;
        Ok(stream)
    }

    /// Asks a host for its room, and whether it sees a file. One of an earlier release sees none.
    pub(super) async fn probe(
        &self,
        state: &State,
        host: &Machine,
        file: Option<String>,
    ) -> Result<Probe> {
        if !host.is_upgraded(state) {
            let room = volumes::Remote::new(std::sync::Arc::clone(&self.engines), &host.name)
                .free_bytes()
                .await?;
            return Ok(Probe { room, has_file: false });
        }
        let asking =
            async { receive(&mut self.request(&host.name, Request::Probe(file)).await?).await? };
        timeout(PROBE_MAX, asking)
            .await
            .unwrap_or_else(|_late| Err(failure(format!("{} doesn't answer", host.name))))
    }

    /// Passes a connection of restic on to the host that keeps the repository. If it breaks, restic reports that.
    async fn pass_on(&self, mut restic: impl Socket, place: &Place) -> Result {
        let keeper = place.keeper.as_ref().map_or("", |keeper| &keeper.name);
        let mut kept = self.request(keeper, Request::Keep(place.folder())).await?;
        drop(
            tokio::io::copy_bidirectional_with_sizes(
                &mut restic,
                &mut kept,
                BUFFER_BYTES,
                BUFFER_BYTES,
            )
            .await,
        );
        Ok(())
    }

    /// Opens the repository of a host on this server.
    pub(super) async fn open(&self, state: &State, place: &Place) -> Result<Restic> {
        Restic::open(repository(state, place)?, &self.folder.join("server")).await
    }

    /// The same for work that may take long, and must not keep lists waiting.
    pub(super) async fn open_for_long(&self, state: &State, place: &Place) -> Result<Restic> {
        Restic::open(repository(state, place)?, &self.folder.join("upkeep")).await
    }

    /// Serves the connections of that restic during one of its commands.
    pub(super) async fn connected<T>(
        &self,
        restic: &Restic,
        place: &Place,
        command: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let listener = restic.listen()?;
        let passing = async {
            loop {
                self.pass_on(listener.accept().await?.0, place).await?;
            }
        };
        tokio::select! {
            result = Box::pin(command) => result,
            failed = passing => failed,
        }
    }
}

fn repository(state: &State, place: &Place) -> Result<Repository> {
    let mut repository = Repository::of_host(&state.backups.settings, place)?;
    if let Some(record) = place.record(state) {
        repository.key.clone_from(&record.key);
        repository.is_closed = record.is_closed;
    }
    Ok(repository)
}

impl Worker<'_> {
    /// Lets the host work on the repository at this place.
    pub(super) async fn at<T: DeserializeOwned>(
        &self,
        state: &State,
        place: &Place,
        work: Work,
    ) -> Result<T> {
        self.work(
            repository(state, place)?,
            Some(place).filter(|place| place.keeper.is_some()),
            work,
        )
        .await
    }

    /// `kept` is the place of the repository, if another host keeps it.
    pub(super) async fn work<T: DeserializeOwned>(
        &self,
        repository: Repository,
        kept: Option<&Place>,
        work: Work,
    ) -> Result<T> {
        let Self { backups, host, .. } = self;
        let volumes = stopped_volumes(&work);
        let passing = async {
            let Some(place) = kept else { return std::future::pending().await };
            loop {
                let mut restic = backups.request(host, Request::Accept).await?;
                receive::<bool>(&mut restic).await?;
                backups.pass_on(restic, place).await?;
            }
        };
        let working = async {
            let mut stream =
                backups.request(host, Request::Work(Box::new(repository), Box::new(work))).await?;
            receive_event(&mut stream).await?;
            tokio::select! {
                biased;
                result = self.follow(&mut stream, volumes) => result,
                failed = passing => failed,
            }
        };
        let keeper = kept
            .and_then(|place| place.keeper.as_ref())
            .map(|keeper| format!(" with the repository on {}", keeper.name));
        Box::pin(working)
            .await
            .map_err(|error| error.context(format!("{host}{}", keeper.unwrap_or_default())))
    }

    async fn follow<T: DeserializeOwned>(
        &self,
        stream: &mut Box<dyn Socket>,
        volumes: BTreeSet<String>,
    ) -> Result<T> {
        let mut is_confirmed = self.paused_copies.is_empty();
        loop {
            match self.next_event(stream).await? {
                Event::Meet if !is_confirmed => {
                    Box::pin(self.backups.confirm_copies(&self.paused_copies)).await?;
                    is_confirmed = true;
                }
                Event::Done(result) => return Ok(serde_json::from_value(result)?),
                Event::Stop(services) if self.stops_services => {
                    let hold = Hold {
                        host: self.host.to_owned(),
                        volumes: volumes.clone(),
                        services,
                        is_replacing: false.into(),
                    };
                    self.backups.hold(&hold, self.until_resumed(stream, &hold)).await?;
                }
                Event::Begun | Event::Meet | Event::Replacing | Event::Stop(_) | Event::Resume => {}
            }
        }
    }

    async fn until_resumed(&self, stream: &mut Box<dyn Socket>, hold: &Hold) -> Result {
        loop {
            match self.next_event(stream).await? {
                Event::Replacing => hold.is_replacing.store(true, Ordering::Relaxed),
                Event::Meet => {}
                _ => return Ok(()),
            }
        }
    }

    /// Lets the host go on after its last event, and waits for the next.
    async fn next_event(&self, stream: &mut Box<dyn Socket>) -> Result<Event> {
        send(stream, &true).await?;
        let event = receive_event(stream).await?;
        if let (Event::Meet, Some(meeting)) = (&event, self.meeting) {
            meeting.send_modify(|all| *all.entry(self.host.to_owned()).or_default() += 1);
            let mut others = meeting.subscribe();
            others
                .wait_for(|all| all.values().min() == all.get(self.host))
                .await
                .map_err(failure)?;
        }
        Ok(event)
    }
}

impl Backups {
    /// Keeps services stopped during the work. If this server fails, the leader starts them again.
    pub(super) async fn hold(&self, hold: &Hold, work: impl Future<Output = Result>) -> Result {
        let Hold { host, volumes, services, is_replacing } = hold;
        let admin = &self.admin;
        let intent =
            Intent { volumes: volumes.clone(), host: Some(host.clone()), ..Intent::default() };
        let begin = &VolumeChange::Hold(intent, services.clone());
        let id = admin.change_volumes(begin).await.map_err(failure)?.unwrap_or_default().id;
        let renewals = async {
            loop {
                sleep(RENEWAL_INTERVAL).await;
                admin.change_volumes(&VolumeChange::Renew(id)).await.map_err(failure)?;
            }
        };
        let working = async {
            while !admin
                .transfers()
                .await
                .map_err(failure)?
                .open()
                .any(|own| own.id == id && own.step == Step::Working)
            {
                sleep(PAUSE).await;
            }
            work.await
        };
        let mut result: Result = tokio::select! {
            result = Box::pin(working) => result,
            failed = Box::pin(renewals) => failed,
        };
        if let Err(error) = &mut result
            && is_replacing.load(Ordering::Relaxed)
        {
            for (project, service) in services.iter().filter_map(|name| name.split_once('/')) {
                let stop = Change::Stop([service.to_owned()].into());
                Box::pin(admin.change(project, &stop, Manner::default())).await.map_err(failure)?;
            }
            error.text.push_str(". Only a part may be restored, so the users are stopped. Restore again with the id from the plan, and then start them");
        }
        let end = if result.is_ok() { VolumeChange::Finish(id) } else { VolumeChange::Cancel(id) };
        result.and(admin.change_volumes(&end).await.map(drop).map_err(failure))
    }
}

/// The volumes whose users stop if the host asks for that.
fn stopped_volumes(work: &Work) -> BTreeSet<String> {
    let stopped = match work {
        Work::SaveAll(orders, _) => orders
            .iter()
            .filter(|order| order.rule.method == Method::Stop)
            .map(|order| &order.data)
            .collect(),
        Work::Save(data, _) | Work::Restore(data, _) | Work::Replace(data, _) => vec![data],
        _ => Vec::new(),
    };
    stopped
        .iter()
        .flat_map(|data| data.parts.iter().filter_map(|part| part.volume_of(data.copy)))
        .collect()
}

async fn receive_event(stream: &mut Box<dyn Socket>) -> Result<Event> {
    match receive::<volumes::Result<Event>>(stream).await? {
        Ok(event) => Ok(event),
        Err(error) => Err(receive::<Fault>(stream).await.unwrap_or_default().because(error)),
    }
}
