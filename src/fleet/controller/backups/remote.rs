//! Lets a host work on a repository, and does the server's part of that: it stops services, and passes restic's connections on.

use std::collections::BTreeSet;
use std::time::Duration;

use engines::backups::{Event, Repository, Request, Restic, Work};
use engines::tunnel::Socket;
use engines::volumes::{self, BUFFER_BYTES, Result, receive, send};
use fleet_types::State;
use fleet_types::api::{Change, Manner};
use fleet_types::backups::{Machine, Part, Place};
use fleet_types::volumes::{Intent, RENEWAL_INTERVAL, Step, VolumeChange};
use serde::de::DeserializeOwned;
use tokio::time::sleep;

use super::handle::{Backups, failure};

/// The pause between two looks at services that stop.
const PAUSE: Duration = Duration::from_millis(100);

/// A host that is ready for work.
pub(super) struct Worker<'a> {
    backups: &'a Backups,
    host: &'a str,
    /// Whether the services that the host names are stopped. Those of a lost host wait already.
    pub stops_services: bool,
}

impl Backups {
    pub(super) fn on<'a>(&'a self, state: &State, host: &'a Machine) -> Result<Worker<'a>> {
        let name = &host.name;
        match state.hosts.get(name) {
            _ if host.is_ready(state) => {
                Ok(Worker { backups: self, host: name, stops_services: true })
            }
            _ if host.is_gone(state) => Err(failure(format!(
                "{name} has left the fleet; \"portolan backup restore -lost\" restores its services"
            ))),
            Some(record) if record.files.is_none() => {
                Err(failure(format!("{name} runs a release without backups")))
            }
            _ => Err(failure(format!("{name} is down"))),
        }
    }

    async fn request(&self, host: &str, request: Request) -> Result<Box<dyn Socket>> {
        let mut stream = self.engines.volumes(host).await?;
        send(&mut stream, &volumes::Request::Backups(request)).await?;
        Ok(stream)
    }

    /// Passes a connection of restic on to the host that keeps the repository. If it breaks, restic reports that.
    async fn pass_on(&self, mut restic: impl Socket, place: &Place) -> Result {
        let keeper = place.keeper.as_ref().map_or("", |keeper| &keeper.name);
        let mut kept = self.request(keeper, Request::Keep(place.owner.id.clone())).await?;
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
    repository.key = state
        .backups
        .repositories
        .get(&place.key())
        .map(|record| record.key.clone())
        .unwrap_or_default();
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
        let (Self { backups, host, .. }, mut volumes) = (self, BTreeSet::new());
        if let Work::Save(data, _) | Work::Restore(data, _) = &work {
            volumes.extend(data.parts.iter().filter_map(|part| {
                if let Part::Volume(name) = part { Some(name.clone()) } else { None }
            }));
        }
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
            receive::<Result<Event>>(&mut stream).await??;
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
            .map_err(|error| failure(format!("{host}{}: {error}", keeper.unwrap_or_default())))
    }

    async fn follow<T: DeserializeOwned>(
        &self,
        stream: &mut Box<dyn Socket>,
        volumes: BTreeSet<String>,
    ) -> Result<T> {
        loop {
            match next_event(stream).await? {
                Event::Done(result) => return serde_json::from_value(result).map_err(failure),
                Event::Stop(services) if self.stops_services => {
                    let intent = Intent {
                        volumes: volumes.clone(),
                        host: Some(self.host.to_owned()),
                        ..Intent::default()
                    };
                    self.hold(intent, &services, stream).await?;
                }
                Event::Begun | Event::Replacing | Event::Stop(_) | Event::Resume => {}
            }
        }
    }

    /// Keeps services stopped until the host lets them start. If this server fails, the leader starts them again.
    async fn hold(
        &self,
        intent: Intent,
        services: &BTreeSet<String>,
        stream: &mut Box<dyn Socket>,
    ) -> Result {
        let (admin, mut is_replacing) = (&self.backups.admin, false);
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
            while matches!(next_event(stream).await?, Event::Replacing) {
                is_replacing = true;
            }
            Ok(())
        };
        let mut result: Result = tokio::select! {
            result = Box::pin(working) => result,
            failed = Box::pin(renewals) => failed,
        };
        if let Err(error) = &mut result
            && is_replacing
        {
            for (project, service) in services.iter().filter_map(|name| name.split_once('/')) {
                let stop = Change::Stop([service.to_owned()].into());
                Box::pin(admin.change(project, &stop, Manner::default())).await.map_err(failure)?;
            }
            error.0.push_str(". Only a part may be restored, so the users are stopped. Restore again, and then start them");
        }
        let end = if result.is_ok() { VolumeChange::Finish(id) } else { VolumeChange::Cancel(id) };
        result.and(admin.change_volumes(&end).await.map(drop).map_err(failure))
    }
}

/// Lets the host go on after its last event, and waits for the next.
async fn next_event(stream: &mut Box<dyn Socket>) -> Result<Event> {
    send(stream, &true).await?;
    receive(stream).await?
}
