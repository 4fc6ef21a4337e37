//! The secrets and configs of a service.

use std::path::Path;

use compose::{Config, FileReference, Secret};
use fleet_types::template::{Content, Delivery, DeliveryKind, Entry};

use super::draft::{Draft, Result, object};
use super::pack::{PackError, pack};

/// Where the value of a secret or config comes from.
struct Source {
    /// Its key in the project, such as `secrets.password`.
    key: String,
    kind: DeliveryKind,
    file: String,
    variable: String,
    content: String,
    /// With `external`, its name among the secrets of the cluster.
    stored: Option<String>,
}

impl Draft<'_> {
    pub(super) fn add_secrets_and_configs(&mut self) -> Result {
        let service = self.service;
        // Only Swarm has objects for secrets and configs, which could have labels.
        for reference in &service.secrets {
            let key = format!("secrets.{}", reference.source);
            let Secret {
                file,
                environment,
                external,
                driver,
                driver_opts,
                template_driver,
                name,
                labels: _,
            } = self.project.secrets.get(&reference.source).cloned().unwrap_or_default();
            let has_driver = !driver.is_empty() || !driver_opts.is_empty();
            self.check_source(&key, has_driver, &template_driver)?;
            let (kind, content) = (DeliveryKind::Secret, String::new());
            self.deliver(
                reference,
                Source {
                    key,
                    kind,
                    file,
                    variable: environment,
                    content,
                    stored: external.then_some(name),
                },
            )?;
        }
        for reference in &service.configs {
            let key = format!("configs.{}", reference.source);
            let Config { file, environment, content, external, template_driver, name, labels: _ } =
                self.project.configs.get(&reference.source).cloned().unwrap_or_default();
            self.check_source(&key, false, &template_driver)?;
            // A variable's value may well be secret.
            let kind = if environment.is_empty() && !external {
                DeliveryKind::ReadOnly
            } else {
                DeliveryKind::Secret
            };
            self.deliver(
                reference,
                Source {
                    key,
                    kind,
                    file,
                    variable: environment,
                    content,
                    stored: external.then_some(name),
                },
            )?;
        }
        Ok(())
    }

    fn check_source(&self, key: &str, driver: bool, template: &str) -> Result {
        let refused = [("driver", driver), ("template_driver", !template.is_empty())];
        refused.into_iter().find(|(_, is_set)| *is_set).map_or(Ok(()), |(field, _)| {
            let why = "this is not supported; give the value with file or environment, or store it with \"portolan secret set\"";
            Err(self.refuse_top(&format!("{key}.{field}"), why))
        })
    }

    fn deliver(&mut self, reference: &FileReference, from: Source) -> Result {
        let FileReference { source, target, uid, gid, mode } = reference;
        let is_secret = from.key.starts_with("secrets.");
        let folder = Path::new(if is_secret { "/run/secrets" } else { "/" });
        let target = folder.join(if target.is_empty() { source } else { target });
        let target = target.display().to_string();
        let list = if is_secret { "secrets" } else { "configs" };
        if self.service.volumes.iter().any(|mount| mount.target == target) {
            self.warn(list, &format!("{source} has no effect, because a volume is at {target}"));
            return Ok(());
        }
        let Some(mut entries) = self.value(&from, &target)? else { return Ok(()) };
        let number = |text: &String| match text.parse::<u32>() {
            Err(_) if !text.is_empty() => {
                Err(self.refuse(list, &format!("uid and gid must be numbers, not {text:?}")))
            }
            parsed => Ok(parsed.ok()),
        };
        let (uid, gid) = (number(uid)?, number(gid)?);
        for entry in &mut entries {
            (entry.uid, entry.gid) = (uid.unwrap_or(entry.uid), gid.unwrap_or(entry.gid));
            if let (Some(mode), Content::File(_)) = (mode, &entry.content) {
                entry.mode = mode.0 & 0o777;
            }
        }
        let is_as_it_is = !from.file.is_empty() && uid.or(gid).is_none() && mode.is_none();
        if is_as_it_is {
            self.leave_modes_open(&target);
        }
        let original = self.original(&from.file).filter(|_| is_as_it_is && !is_secret);
        let (name, kind, selinux) = (from.key, from.kind, String::new());
        self.template.deliveries.push(Delivery {
            name,
            target,
            kind,
            selinux,
            original,
            entries,
            tree: None,
        });
        Ok(())
    }

    /// The value of a source that is no file.
    fn bytes(&self, from: &Source) -> Result<Vec<u8>> {
        let Source { key, variable, content, stored, .. } = from;
        if let Some(name) = stored {
            let project = &self.project.name;
            let why = format!(
                "the cluster has no secret {name} for this project; store it with \"portolan secret set -p \
                 {project} {name} <FILE\""
            );
            self.note_stored(name);
            let secret = self.project.stored_secrets.0.get(name);
            return secret
                .map(|secret| secret.value.clone())
                .ok_or_else(|| self.refuse_top(key, &why));
        }
        if variable.is_empty() {
            return Ok(content.clone().into_bytes());
        }

        let why = format!(
            "the variable {variable} is not set; export it, add it to .env, or store it with \"portolan secret set\""
        );
        self.note_variable(variable);
        let value = self.project.environment.get(variable);
        value.map(|value| value.clone().into_bytes()).ok_or_else(|| self.refuse_top(key, &why))
    }

    /// Returns `None` for a file that can't travel, and mounts it on the home host instead.
    fn value(&mut self, from: &Source, target: &str) -> Result<Option<Vec<Entry>>> {
        let Source { key, file, .. } = from;
        if file.is_empty() {
            let content = Content::File(self.bytes(from)?);
            return Ok(Some(vec![Entry {
                path: String::new(),
                mode: 0o444,
                uid: 0,
                gid: 0,
                content,
            }]));
        }
        let name = self.shown(file);
        match pack(Path::new(file), &self.template.deliveries) {
            Ok(entries) => Ok(Some(entries)),
            Err(PackError::Unreadable(error)) if error.kind() == std::io::ErrorKind::NotFound => {
                Err(self.refuse_top(key, &format!("the file {name} doesn't exist; create it")))
            }
            Err(why) if self.context.is_folder_on_home => {
                let home = &self.context.home;
                let what = format!("{name} stays on {home} with its own owner and mode: {why}");
                self.warn_top(key, &what);
                self.record.placement.keep_home_for_mount(&name);
                let mount =
                    object! { "Type": "bind", "Source": file, "Target": target, "ReadOnly": true };
                self.push("Mounts", mount);
                Ok(None)
            }
            Err(why) => {
                Err(self.refuse_top(key, &format!("{name} can't be sent to the fleet: {why}")))
            }
        }
    }
}
