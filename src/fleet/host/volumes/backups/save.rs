//! Makes one backup of a service.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base::time;
use bollard::Docker;
use bollard::container::LogOutput;
use bollard::exec::StartExecResults;
use bollard::models::ExecConfig;
use engines::backups::{Event, ORIGIN, ServiceData, folder_of, part_tag};
use engines::volumes::{Result, VolumeError, on_thread};
use fleet_types::backups::{Method, Part, Rule, Saved};
use futures::TryStreamExt as _;
use tokio::io::AsyncWriteExt as _;
use tokio::time::{Instant, sleep, timeout};

use super::super::archive::{ArchiveError, Pass, Stamps, check_room};
use super::super::paths;
use super::containers::Container;
use super::freeze::Frozen;
use super::worker::Working;
use crate::files::{present, remove_all};

/// The file in a backup with the range of users that its host had.
pub(super) const RANGE_FILE: &str = "user-range.json";
/// A pass that takes longer is repeated, so that less has changed at the pause, but only so many times in all.
const SHORT_PASS: Duration = Duration::from_secs(3);
const PASSES_MAX: usize = 3;
/// How long a command may print nothing.
const SILENCE_MAX: Duration = Duration::from_mins(30);

/// The working copy of a service. It stays for the next backup, which then copies and reads only what has changed.
struct WorkingCopy {
    folder: PathBuf,
    sources: BTreeMap<Part, PathBuf>,
}

/// What the passes beside the service have left.
struct Prepared {
    stamps: Stamps,
    /// When the last one began, in milliseconds since 1970.
    synced: u64,
}

impl WorkingCopy {
    fn data(&self) -> PathBuf {
        self.folder.join("data")
    }

    /// Nothing waits until the copy is on the disk, so its stamps count only until the next boot.
    fn stamps_file(&self) -> io::Result<PathBuf> {
        Ok(self.folder.join(format!(
            "stamps-{}",
            fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim()
        )))
    }

    /// Deletes all but the copies of the present parts. So the stamps are gone if the backup is interrupted.
    fn clear(&self) -> io::Result<()> {
        let kept: Vec<_> =
            self.sources.keys().map(|part| self.data().join(folder_of(part))).collect();
        let mut folders = vec![self.folder.clone()];
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder)? {
                let path = entry?.path();
                if !kept.iter().any(|copy| copy.starts_with(&path)) {
                    remove_all(&path)?;
                } else if !kept.contains(&path) {
                    folders.push(path);
                }
            }
        }
        kept.iter()
            .filter_map(|copy| copy.parent())
            .chain([self.data().as_path()])
            .try_for_each(fs::create_dir_all)
    }

    fn pass(&self, pass: &mut Pass<'_>) -> Result<Vec<(Part, u64)>> {
        let all = self.sources.iter().map(|(part, source)| {
            let mirrored = pass.mirror(&paths::open(source)?, &self.data().join(folder_of(part)));
            if matches!(&mirrored, Err(ArchiveError::File(_, error)) if error.kind() == ErrorKind::StorageFull) {
                remove_all(&self.data())?;
            }
            Ok((part.clone(), mirrored.map_err(|error| VolumeError(format!("{part} can't be copied: {error}")))?))
        });
        all.collect()
    }

    fn prepare(&self) -> Result<Prepared> {
        let stored = present(fs::read(self.stamps_file()?))?.unwrap_or_default();
        let mut prepared =
            Prepared { stamps: stored.as_chunks().0.iter().copied().collect(), synced: 0 };
        self.clear()?;
        for _ in 0..PASSES_MAX {
            let (began, synced) = (time::now(), time::wall_millis());
            for source in self.sources.values() {
                let folder = source.ancestors().find(|path| path.is_dir()).unwrap_or(source);
                rustix::fs::syncfs(File::open(folder)?).map_err(io::Error::from)?;
            }
            let mut pass = Pass::new(&prepared.stamps, synced, None);
            self.pass(&mut pass)?;
            prepared = Prepared { stamps: pass.stamps, synced };
            if began.elapsed() < SHORT_PASS {
                break;
            }
        }
        Ok(prepared)
    }

    fn finish(&self, prepared: &Prepared, deadline: Instant) -> Result<Vec<(Part, u64)>> {
        let mut pass = Pass::new(&prepared.stamps, prepared.synced, Some(deadline));
        let parts = self.pass(&mut pass)?;
        fs::write(self.stamps_file()?, Vec::from_iter(pass.stamps).as_flattened())?;
        Ok(parts)
    }
}

impl Working<'_> {
    pub(super) async fn save(&mut self, data: &ServiceData, rule: &Rule) -> Result<Saved> {
        let folder = self.folder_for(data).await?;
        let container = Container::of(&self.shelf.engine, &data.name()).await?;
        let (content, mut saved) = (folder.join("data"), Saved::default());
        let mut tags = vec![data.name()];
        if let Method::Command(words) = &rule.method {
            on_thread(move || Ok(WorkingCopy { folder, sources: BTreeMap::new() }.clear()?))
                .await?;
            let container = container
                .filter(Container::is_alive)
                .ok_or_else(|| VolumeError("no container runs for the command".to_owned()))?;
            if let Ok(sources) = self.sources(data, Some(&container), &content).await {
                tags.push(origin_of(&sources));
            }
            let file = content.join(folder_of(&Part::Output));
            let bytes =
                self.server.attend(run(&self.shelf.engine, container.id(), words, &file)).await;
            saved.parts.push((Part::Output, bytes.inspect_err(|_| drop(remove_all(&file)))?));
        } else {
            let sources = self.sources(data, container.as_ref(), &folder).await?;
            tags.push(origin_of(&sources));
            saved = self.capture(WorkingCopy { folder, sources }, data, rule).await?;
        }
        saved.time = time::wall_seconds();
        fs::write(
            content.join(RANGE_FILE),
            serde_json::json!(self.shelf.user_range().await?).to_string(),
        )?;
        tags.extend(saved.parts.iter().map(|(part, bytes)| part_tag(part, *bytes)));
        let result = self.server.attend(self.restic.save(&content, &tags)).await;
        remove_all(&content.join(folder_of(&Part::Output)))?;
        (saved.id, saved.added) = result?;
        Ok(saved)
    }

    /// Where the parts are. One that is missing is an error, so that no backup lacks data.
    async fn sources(
        &self,
        data: &ServiceData,
        container: Option<&Container>,
        copy: &Path,
    ) -> Result<BTreeMap<Part, PathBuf>> {
        if data.needs_container && container.is_none() {
            return Err(VolumeError(
                "the service has no container, so its anonymous volumes are unknown".to_owned(),
            ));
        }
        let mut sources = BTreeMap::new();
        for (target, name) in container.map(Container::anonymous_volumes).unwrap_or_default() {
            sources.insert(Part::Anonymous(target), self.shelf.get(&name).await?.path);
        }
        for part in &data.parts {
            let source = match part {
                Part::Volume(name) => self.shelf.get(name).await?.path,
                Part::Path(path) => tokio::fs::canonicalize(path)
                    .await
                    .map_err(|error| VolumeError(format!("{path}: {error}")))?,
                Part::Anonymous(_) | Part::Output => continue,
            };
            if copy.starts_with(&source) {
                return Err(VolumeError(format!(
                    "{part} contains the Engine's own folder; mount it with :ro"
                )));
            }
            sources.insert(part.clone(), source);
        }
        if sources.is_empty() {
            Err(VolumeError("the service has no volume and no writable path".to_owned()))
        } else {
            Ok(sources)
        }
    }

    /// Brings the working copy to one moment.
    async fn capture(
        &mut self,
        copy: WorkingCopy,
        data: &ServiceData,
        rule: &Rule,
    ) -> Result<Saved> {
        let (sources, copy): (Vec<_>, _) =
            (copy.sources.values().cloned().collect(), Arc::new(copy));
        let (engine, first) = (&self.shelf.engine, Arc::clone(&copy));
        let prepared = on_thread(move || first.prepare()).await?;
        if rule.method == Method::Stop {
            let mut services =
                Container::services(&Container::using(engine, &sources, false).await?);
            services.insert(data.name());
            self.server.report(Event::Stop(services)).await?;
        }
        let before = writers(engine, &sources).await?;
        let running: Vec<_> =
            before.iter().filter_map(|(id, run)| Some((id.clone(), run.process?))).collect();
        let (began, limit) = (time::now(), Duration::from_millis(rule.pause_millis));
        let frozen = Frozen::new(&running, &self.frozen_list, began + limit).await?;
        let parts = on_thread(move || copy.finish(&prepared, began + limit)).await;
        let (has_held, is_late) = (frozen.holds(), began.elapsed() >= limit);
        frozen.end().await;
        let paused_millis = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        if is_late {
            return Err(VolumeError(format!(
                "the pause has reached its limit of {limit:?}; max_pause sets another"
            )));
        } else if !has_held
            || writers(engine, &sources).await?.iter().any(|(id, run)| run.is_new(before.get(id)))
        {
            return Err(VolumeError("a container has started during the pause".to_owned()));
        }
        let parts = parts?;
        self.server.report(Event::Resume).await?;
        Ok(Saved { parts, paused_millis, ..Saved::default() })
    }
}

/// A tag that changes when a volume or a folder is created anew, or when its disk is missing.
fn origin_of(sources: &BTreeMap<Part, PathBuf>) -> String {
    let folders =
        sources.values().filter_map(|path| fs::metadata(path).ok().filter(fs::Metadata::is_dir));
    let births: Vec<_> = folders.map(|folder| (folder.ino(), folder.created().ok())).collect();
    format!("{ORIGIN}{:.12}", engines::files::hash(format!("{births:?}").as_bytes()))
}

/// The last run of a container.
struct Run {
    started_at: Option<String>,
    /// Its first process, unless it has ended or a user has paused it.
    process: Option<i64>,
}

impl Run {
    fn is_new(&self, before: Option<&Self>) -> bool {
        let has_woken =
            self.process.is_some() && before.is_none_or(|before| before.process.is_none());
        has_woken || before.is_some_and(|before| before.started_at != self.started_at)
    }
}

/// The containers of Portolan that may write these paths, by id.
async fn writers(engine: &Docker, sources: &[PathBuf]) -> Result<BTreeMap<String, Run>> {
    let mut runs = BTreeMap::new();
    for container in Container::using(engine, sources, false).await? {
        let found = engines::found(engine.inspect_container(container.id(), None).await)?;
        if let Some(state) =
            found.and_then(|found| found.state).filter(|_| container.service().is_some())
        {
            let process = state.pid.filter(|process| *process > 0 && state.paused != Some(true));
            runs.insert(container.id().to_owned(), Run { started_at: state.started_at, process });
        }
    }
    Ok(runs)
}

/// Writes the output of a command into a file, and returns its length. Its messages may have a password, so they are dropped.
async fn run(engine: &Docker, container: &str, words: &[String], path: &Path) -> Result<u64> {
    let config = ExecConfig {
        cmd: Some(words.to_vec()),
        attach_stdout: Some(true),
        attach_stderr: Some(true),
        ..ExecConfig::default()
    };
    let (exec, mut file, mut bytes) =
        (engine.create_exec(container, config).await?.id, tokio::fs::File::create(path).await?, 0);
    let silent =
        |_late| VolumeError(format!("the command has printed nothing for {SILENCE_MAX:?}"));
    if let StartExecResults::Attached { mut output, input: _input } =
        engine.start_exec(&exec, None).await?
    {
        while let Some(part) = timeout(SILENCE_MAX, output.try_next()).await.map_err(silent)?? {
            if let LogOutput::StdOut { message } = part {
                check_room(&file, 0)?;
                file.write_all(&message).await?;
                bytes += message.len() as u64;
            }
        }
    }
    file.flush().await?;
    let ended = async {
        loop {
            match engine.inspect_exec(&exec).await {
                Ok(state) if state.running == Some(true) => sleep(Duration::from_millis(50)).await,
                ended => return ended,
            }
        }
    };
    match timeout(SILENCE_MAX, ended).await.map_err(silent)??.exit_code.unwrap_or(-1) {
        0 if bytes == 0 => Err(VolumeError("the command has printed nothing".to_owned())),
        0 => Ok(bytes),
        code => Err(VolumeError(format!(
            "the command has exited with code {code}; \"compose exec\" shows its messages"
        ))),
    }
}
