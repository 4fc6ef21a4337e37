//! Tests a backup: starts the service's image on it, and removes everything again.
//!
//! The container has no network, no device, no privileges and none of the real data, so it can't reach the real service.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::time;
use bollard::models::{ContainerCreateBody, HealthConfig};
use bollard::query_parameters::{CreateContainerOptions, RemoveContainerOptions};
use engines::backups::{Result, Trial, content, failure};
use engines::volumes::on_thread;
use engines::{found, images};
use fleet_types::template::{DeliveryKind, Template};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout_at};

use super::super::refill::copy;
use super::command;
use super::restore::delete;
use super::worker::{Server, Working};
use crate::files::{deliver, remap_owners};

/// A host does one work at a time, so the next one finds what a crash has left.
const CONTAINER: &str = "portolan-backup-test";
const FOLDER: &str = "portolan-backup-test";
const SECRETS: &str = "/run/portolan/backup-test";
/// The settings of `HostConfig` that the container keeps.
const KEPT: &str = "CapAdd CapDrop GroupAdd Init Memory MemorySwap NanoCpus PidsLimit ReadonlyRootfs Runtime SecurityOpt \
    ShmSize Tmpfs Ulimits UsernsMode";
/// A service has this time to pass, its `start_period`, and a second for so many bytes, because a database replays its log.
const START_TIME: Duration = Duration::from_mins(1);
const BYTES_A_SECOND: u64 = 10_000_000;
/// A container without any check has to run for this time.
const RUNNING_MIN: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(500);

impl Working<'_> {
    /// Returns what has worked.
    pub(super) async fn test(
        &self,
        server: &mut Server<'_>,
        trial: &Trial,
    ) -> Result<&'static str> {
        let testing = async {
            self.make_room(trial.saved.bytes()).await?;
            let fetched = self.trial_folder().join("fetched");
            super::worker::create_private(&fetched)?;
            self.fetch_guarded(&trial.saved, None, &fetched).await?;
            let Some(template) = &trial.template else { return Ok("all of it was read back") };
            let body = self.describe(trial, template, fetched).await?;
            let options =
                CreateContainerOptions { name: Some(CONTAINER.to_owned()), ..Default::default() };
            self.shelf.engine.create_container(Some(options), body).await?;
            self.shelf.engine.start_container(CONTAINER, None).await?;
            self.await_success(trial).await
        };
        let result = server.attend(testing).await;
        self.end_test().await.and(result)
    }

    fn trial_folder(&self) -> PathBuf {
        self.copies.with_file_name(FOLDER)
    }

    /// Removes all that a test has created.
    pub(super) async fn end_test(&self) -> Result {
        if self.trial_folder().exists() {
            let options = RemoveContainerOptions { force: true, v: true, ..Default::default() };
            found(self.shelf.engine.remove_container(CONTAINER, Some(options)).await)?;
            delete(SECRETS.into()).await?;
            delete(self.trial_folder()).await?;
        }
        Ok(())
    }

    async fn describe(
        &self,
        trial: &Trial,
        template: &Template,
        mut fetched: PathBuf,
    ) -> Result<ContainerCreateBody> {
        if let Some(owners) = self.owners(&trial.data, &fetched).await? {
            self.make_room(trial.saved.bytes()).await?;
            let from = std::mem::replace(&mut fetched, self.trial_folder().join("remapped"));
            fs::create_dir(&fetched)?;
            let to = File::open(&fetched)?;
            on_thread(move || copy(&from, &to, owners)).await?;
        }
        let mut body = Value::from(template.request.clone());
        let mut host = body["HostConfig"].as_object().cloned().unwrap_or_default();
        let mut mounts = body["HostConfig"]["Mounts"].as_array().cloned().unwrap_or_default();
        mounts.retain(|mount| mount["Type"] == "tmpfs");
        for (target, name) in &trial.mounts {
            mounts.push(bind(&content(&fetched, name)?, target, false));
        }
        mounts.extend(
            trial.read_paths.iter().map(|(target, path)| bind(Path::new(path), target, true)),
        );
        mounts.extend(self.deliver_all(trial, template).await?);
        host.retain(|key, _| KEPT.split_whitespace().any(|kept| kept == key));
        body["HostConfig"] = host.into();
        body["HostConfig"]["Mounts"] = mounts.into();
        body["HostConfig"]["NetworkMode"] = "none".into();
        // If memory gets short, the test ends and the service doesn't.
        body["HostConfig"]["OomScoreAdj"] = 1000.into();
        body["Labels"] = json!({"SERVICE_IGNORE": "true"});
        body["MacAddress"].take();
        let image = images::find(&self.shelf.engine, &template.image).await.map_err(failure)?;
        body["Image"] = image
            .ok_or_else(|| failure(format!("the host lacks the image {}", template.image.name)))?
            .into();
        serde_json::from_value(body)
            .or(Err(failure("the service has a setting that this host can't read")))
    }

    /// Writes the configs and secrets, and returns their mounts.
    async fn deliver_all(&self, trial: &Trial, template: &Template) -> Result<Vec<Value>> {
        let range = self.shelf.user_range().await?;
        let mut mounts = Vec::new();
        for (index, mut delivery) in template.deliveries.clone().into_iter().enumerate() {
            let folder = if delivery.kind == DeliveryKind::Secret {
                SECRETS.into()
            } else {
                self.trial_folder()
            };
            let mut path = folder.join(index.to_string()).join("file");
            if !trial.data.has_host_ids {
                remap_owners(&mut delivery, (range.uid, range.gid));
            }
            if delivery.tree.is_none() {
                deliver(&path, &delivery, false)?;
            } else {
                let real =
                    super::containers::Container::of(&self.shelf.engine, &trial.data).await?;
                let present = real.and_then(|real| real.source_of(&delivery.target));
                let present = present
                    .or(delivery.original.map(|original| original.path.into()))
                    .filter(|path| path.exists());
                path =
                    present.ok_or_else(|| failure(format!("the host lacks {}", delivery.name)))?;
            }
            mounts.push(bind(&path, &delivery.target, delivery.kind != DeliveryKind::Writable));
        }
        Ok(mounts)
    }

    async fn await_success(&self, trial: &Trial) -> Result<&'static str> {
        const ADVICE: &str =
            "If it needs a network, give x-backup a command as test, or test: false";
        let engine = &self.shelf.engine;
        let config = engine.inspect_container(CONTAINER, None).await?.config;
        let check = config.and_then(|config| config.healthcheck).unwrap_or_default();
        let (words, name, success) = if trial.command.is_empty() {
            (words_of(&check), "health check", "the service has passed its health check on it")
        } else {
            (trial.command.clone(), "command", "the command has succeeded on it")
        };
        let start_period = Duration::from_nanos(check.start_period.unwrap_or(0).unsigned_abs());
        let limit =
            START_TIME + start_period + Duration::from_secs(trial.saved.bytes() / BYTES_A_SECOND);
        let began = time::now();
        let mut last = "has not ended".to_owned();
        while began.elapsed() < limit {
            let state = engine.inspect_container(CONTAINER, None).await?.state.unwrap_or_default();
            if state.running != Some(true) {
                return Err(failure(format!(
                    "the service has exited with code {}. {ADVICE}",
                    state.exit_code.unwrap_or(-1)
                )));
            } else if words.is_empty() {
                if began.elapsed() >= RUNNING_MIN {
                    return Ok("the service runs on it, and has no health check");
                }
            } else if let Ok(Ok(code)) =
                timeout_at(began + limit, command::run(engine, CONTAINER, words.clone(), None))
                    .await
            {
                if code == 0 {
                    return Ok(success);
                }
                last = format!("still exits with code {code}");
            }
            sleep(PAUSE).await;
        }
        Err(failure(format!("the {name} {last} after {limit:?}. {ADVICE}")))
    }
}

/// The command of a health check. The Engine would wait for its interval.
pub(super) fn words_of(check: &HealthConfig) -> Vec<String> {
    match check.test.as_deref().unwrap_or_default() {
        [kind, words @ ..] if kind == "CMD" => words.to_vec(),
        [kind, words @ ..] if kind == "CMD-SHELL" => {
            [&["/bin/sh".to_owned(), "-c".to_owned()], words].concat()
        }
        _ => Vec::new(),
    }
}

fn bind(source: &Path, target: &str, is_read_only: bool) -> Value {
    json!({"Type": "bind", "Source": source.to_string_lossy(), "Target": target, "ReadOnly": is_read_only})
}
