//! Makes the backups of some services, all of one moment. The failure of one leaves the others alone.
//!
//! Each service is paused only for as long as its own data takes. But all are paused before the first goes on, also on other
//! hosts. So no backup has the effect of something that another one lacks.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base::time;
use engines::backups::{Event, HOLES_FILE, Order, RANGE_FILE, Result, failure, folder_of, tags_of};
use engines::volumes::on_thread;
use fleet_types::backups::{Doubt, Method, Part, Saved};
use futures::future::join_all;
use tokio::time::{Instant, timeout, timeout_at};

use super::super::archive::Survey;
use super::super::paths;
use super::containers::Container;
use super::moment::{Pause, Writers};
use super::sources::origin_of;
use super::trial::words_of;
use super::worker::{Server, Working};
use super::working_copy::{Prepared, WorkingCopy};
use super::{command, freeze, room};
use crate::files::remove_all;

/// How long the health check of a copy may take before its pause.
const CHECK_MAX: Duration = Duration::from_secs(30);

/// One backup under way.
struct Capture<'a> {
    order: &'a Order,
    copy: WorkingCopy,
    way: Way,
    saved: Saved,
    /// The outcome of the steps so far.
    result: Result,
}

enum Way {
    Command(Vec<String>),
    Copy(Arc<Prepared>),
    /// restic reads the data itself. This has the time of the last sync.
    Direct(u64),
}

/// Backups that share a pause.
type Group<'a, 'b> = Vec<&'a mut Capture<'b>>;

impl Capture<'_> {
    fn sources(&self) -> Vec<PathBuf> {
        self.copy.sources.values().cloned().collect()
    }

    /// Finds the sizes and the sparse files of what restic will read.
    async fn survey(&mut self) -> Result {
        let folder = self.copy.data();
        let copied = |part: &Part| (part.clone(), folder.join(folder_of(part)));
        let parts = match self.way {
            Way::Command(_) => [copied(&Part::Output)].into(),
            Way::Copy(_) => self.copy.sources.keys().map(copied).collect(),
            Way::Direct(_) => self.copy.sources.clone(),
        };
        let mut saved = self.saved.clone();
        let work = move || {
            let mut survey = Survey::default();
            for (part, path) in parts {
                let bytes = survey.add(&paths::open(&path)?, &folder_of(&part))?;
                saved.parts.push((part, bytes));
            }
            if survey.has_holes {
                saved.has_holes = true;
                fs::write(
                    folder.join(HOLES_FILE),
                    serde_json::to_vec(&survey.sparse).map_err(std::io::Error::from)?,
                )?;
            }
            Ok(saved)
        };
        self.saved = on_thread(work).await?;
        Ok(())
    }
}

impl Working<'_> {
    pub(super) async fn save(
        &self,
        server: &mut Server<'_>,
        orders: &[Order],
    ) -> Result<Vec<Result<Saved>>> {
        let mut all = Vec::new();
        let preparing = async {
            for order in orders {
                all.push(Box::pin(self.prepare(order)).await);
            }
        };
        // Nothing is stopped or paused for a target that doesn't answer.
        tokio::join!(server.attend(self.restic.probe()), preparing).0?;
        for capture in all.iter_mut().flatten() {
            capture.result = server.attend(self.run_ahead(capture)).await;
        }
        for capture in all.iter_mut().flatten() {
            if capture.result.is_ok() {
                capture.result = Box::pin(self.check_copy(capture.order)).await;
            }
        }
        let mut paused: Group<'_, '_> = all.iter_mut().flatten().collect();
        let has_unfinished = paused.iter().any(|capture| capture.saved.lacked_room);
        paused.retain(|capture| capture.result.is_ok() && !matches!(capture.way, Way::Command(_)));
        Box::pin(self.capture(server, paused)).await?;
        let mut results = Vec::new();
        for capture in all {
            results.push(async { Box::pin(self.store(server, capture?)).await }.await);
        }
        if has_unfinished && let Err(error) = server.attend(self.remove_unfinished()).await {
            tracing::info!(%error, "unfinished snapshots stay until the next pruning");
        }
        Ok(results)
    }

    async fn prepare<'a>(&self, order: &'a Order) -> Result<Capture<'a>> {
        let folder = self.folder_for(&order.data)?;
        let container = Container::of(&self.shelf.engine, &order.data).await?;
        let method = order.rule.method.clone();
        let sources = match self.sources(&order.data, container.as_ref(), &folder).await {
            Err(_) if matches!(method, Method::Command(_)) => [].into(),
            found => found?,
        };
        let copy = WorkingCopy { folder, sources };
        let for_thread = copy.clone();
        let way = on_thread(move || {
            Ok(if let Method::Command(words) = method {
                for_thread.empty()?;
                Way::Command(words)
            } else if let Some(prepared) = for_thread.prepare()? {
                Way::Copy(Arc::new(prepared))
            } else {
                Way::Direct(for_thread.prepare_direct()?)
            })
        });
        let way = way.await?;
        fs::write(
            copy.data().join(RANGE_FILE),
            serde_json::to_vec(&self.shelf.user_range().await?)?,
        )?;
        let paths = copy.sources.iter().filter(|(part, _)| matches!(part, Part::Path(_)));
        let saved = Saved {
            service: order.data.name(),
            number: order.number,
            origin: origin_of(&copy.sources),
            identities: paths.filter_map(|(_, path)| paths::identity(path)).collect(),
            lacked_room: matches!(way, Way::Direct(_)),
            ..Saved::default()
        };
        Ok(Capture { order, copy, way, saved, result: Ok(()) })
    }

    /// Does what needs the target, but no pause. A dump comes before the moment, so that the files which it names are there.
    async fn run_ahead(&self, capture: &mut Capture<'_>) -> Result {
        let engine = &self.shelf.engine;
        match &capture.way {
            Way::Copy(_) => Ok(()),
            Way::Direct(_) => self.send_ahead(&capture.copy, &mut capture.saved).await,
            Way::Command(words) => {
                let container =
                    Container::of(engine, &capture.order.data).await?.filter(Container::is_alive);
                let container =
                    container.ok_or_else(|| failure("no container runs for the command"))?;
                let file = capture.copy.data().join(folder_of(&Part::Output));
                capture.saved.time = time::wall_seconds();
                command::dump(engine, container.id(), words, &file)
                    .await
                    .inspect_err(|_| drop(remove_all(&file)))
            }
        }
    }

    /// Runs the health check of a single copy. The Engine still calls one healthy that has just begun to fill anew.
    async fn check_copy(&self, order: &Order) -> Result {
        if order.data.copy.is_none() || matches!(order.rule.method, Method::Command(_)) {
            return Ok(());
        }
        let engine = &self.shelf.engine;
        let container = Container::of(engine, &order.data).await?;
        let container = container.ok_or_else(|| failure("the replica has no container"))?;
        let config = engine.inspect_container(container.id(), None).await?.config;
        let words = words_of(&config.and_then(|config| config.healthcheck).unwrap_or_default());
        if words.is_empty() {
            return Ok(());
        }
        match timeout(CHECK_MAX, command::run(engine, container.id(), words, None)).await {
            Ok(Ok(0)) => Ok(()),
            _ => Err(failure(format!("{} fails its health check", container.name()))),
        }
    }

    /// Brings all to one moment.
    async fn capture(&self, server: &mut Server<'_>, all: Group<'_, '_>) -> Result {
        let engine = &self.shelf.engine;
        server.meet().await?;
        let mut stopped = BTreeSet::new();
        for capture in &all {
            // The name of a service would stop all its copies. The server stops a single one by its volumes.
            if capture.order.rule.method == Method::Stop && capture.order.data.copy.is_none() {
                stopped.extend(Container::services(
                    &Container::using(engine, &capture.sources(), false).await?,
                ));
                stopped.insert(capture.saved.service.clone());
            }
        }
        if all.iter().any(|capture| capture.order.rule.method == Method::Stop) {
            server.report(Event::Stop(stopped)).await?;
        }
        let mut groups = Vec::<(Writers, Group<'_, '_>)>::new();
        for capture in all {
            let limit = Duration::from_millis(capture.order.rule.pause_millis);
            let mut writers = Writers::find(engine, capture.sources(), limit).await?;
            let mut group = vec![capture];
            while let Some(index) = groups.iter().position(|(other, _)| other.overlap(&writers)) {
                let (other, captures) = groups.remove(index);
                writers.add(other);
                group.extend(captures);
            }
            groups.push((writers, group));
        }
        server.meet().await?;
        let mut finishing = Vec::new();
        for (writers, group) in groups {
            let list = self.folder.join(format!("{}-{}", freeze::LIST, finishing.len()));
            finishing.push(self.finish_group(writers.pause(&list).await, group));
        }
        server.meet().await?;
        join_all(finishing).await;
        server.report(Event::Resume).await
    }

    async fn finish_group(&self, pause: Result<Pause>, mut group: Group<'_, '_>) {
        let ended = async {
            let pause = pause?;
            for capture in &mut group {
                capture.result = self.finish(capture, pause.deadline()).await;
            }
            pause.end(&self.shelf.engine).await
        };
        let ended = Box::pin(ended).await;
        for capture in group {
            match ended.clone() {
                Ok(millis) => capture.saved.paused_millis = millis,
                Err(error) if capture.saved.lacked_room => {
                    capture.result = Err(error.context("without room for a working copy, changed files go to the target during the pause"));
                }
                Err(error) => capture.result = Err(error),
            }
        }
    }

    /// Does what needs the pause.
    async fn finish(&self, capture: &mut Capture<'_>, deadline: Instant) -> Result {
        capture.saved.time = time::wall_seconds();
        match &capture.way {
            Way::Command(_) => Ok(()),
            Way::Copy(prepared) => {
                let copy = capture.copy.clone();
                let prepared = Arc::clone(prepared);
                Ok(on_thread(move || copy.finish(&prepared, deadline)).await?)
            }
            Way::Direct(synced) => {
                capture.copy.expose_changes(*synced).await?;
                capture.survey().await?;
                timeout_at(deadline, self.send_direct(&capture.copy, &mut capture.saved))
                    .await
                    .map_err(failure)?
            }
        }
    }

    async fn store(&self, server: &mut Server<'_>, mut capture: Capture<'_>) -> Result<Saved> {
        capture.result.clone()?;
        if !capture.saved.lacked_room {
            capture.survey().await?;
        }
        let Capture { order, copy, mut saved, .. } = capture;
        saved.doubts = self.left_out(&order.data, &saved, &copy.sources).await?;
        saved.doubts.extend(Doubt::of_sizes(&saved.parts, &order.usual));
        saved.doubts.retain(|doubt| !order.accepted.contains(doubt));
        let disk = |path: &Path| path.metadata().ok().map(|found| found.dev());
        let target = self.restic.repository.path().and_then(disk);
        saved.shares_disk =
            target.is_some() && copy.sources.values().any(|source| disk(source) == target);
        if saved.lacked_room {
            saved.id = server.attend(self.confirm(&saved)).await?;
            return Ok(saved);
        }
        let folder = copy.data();
        let tags = tags_of(&saved);
        let sent = tokio::select! {
            sent = server.attend(self.restic.save(&folder, &tags, &[])) => Some(sent),
            () = room::shortage(&folder) => None,
        };
        let Some(sent) = sent else { return Ok(on_thread(move || copy.give_up()).await?) };
        remove_all(&folder.join(folder_of(&Part::Output)))?;
        (saved.id, saved.added) = sent?;
        Ok(saved)
    }
}
