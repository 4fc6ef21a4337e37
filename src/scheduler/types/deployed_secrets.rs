//! Compares the values with which services were deployed with each other, and with the stored secrets (pure).
//!
//! A template has the values, but doesn't say where: a secret may be any part of any setting. So `up` also sends the secrets
//! that each service has used, and the server keeps them in a blob of their own, for as long as a version needs it.
//!
//! That blob is missing if an earlier release has deployed the service, and lacks a variable that has become a secret since.
//! Then the template is searched for the value.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use record::{Raw, Record as _};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::records::{Project, Service};
use crate::secrets::{Secret, Secrets};
use crate::template::{Content, Delivery, Template};

/// How the ids of these blobs begin, so that one query finds those of all versions.
pub const BLOB_ID_PREFIX: &str = "secrets-";
/// A shorter value may occur in a template by chance.
const DISTINCT_BYTES_MIN: usize = 6;

/// Returns a blob of the project by its id.
pub type BlobById<'a, 'b> = &'b dyn Fn(&str) -> Option<&'a Raw>;

/// The secrets of a project without their values, and where they are deployed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SecretListing {
    /// The stored secrets, by name.
    pub secrets: BTreeMap<String, Secret>,
    /// The services that use each secret, also a removed one. `None` if the server is too old to know.
    pub users: Option<BTreeMap<String, SecretUsers>>,
}

/// The services that use a secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SecretUsers {
    /// Those that have the stored value.
    pub current: BTreeSet<String>,
    /// Those that have another value, at least in the containers that an update has not reached.
    pub outdated: BTreeSet<String>,
}

impl SecretUsers {
    fn services_mut(&mut self, are_current: bool) -> &mut BTreeSet<String> {
        if are_current { &mut self.current } else { &mut self.outdated }
    }
}

impl SecretListing {
    /// Compares the stored secrets with the services of a project.
    pub fn of(stored: Secrets, project: &Project, blob: BlobById<'_, '_>) -> Self {
        let mut users = BTreeMap::<String, SecretUsers>::new();
        for (name, service) in &project.services {
            if service.one_off_of.is_some() {
                continue;
            }

            let replaced = service.previous.as_deref().filter(|_| service.is_changing());
            for version in [service].into_iter().chain(replaced) {
                let version = Deployed::read(version, blob);
                for secret in version.names(&stored) {
                    let is_current = version.has_stored_value(secret, &stored);
                    let users = users.entry(secret.clone()).or_default();
                    users.services_mut(is_current).insert(name.clone());
                }
            }
        }

        for SecretUsers { current, outdated } in users.values_mut() {
            current.retain(|service| !outdated.contains(service));
        }
        Self { secrets: stored.without_values().secrets, users: Some(users) }
    }
}

/// The secrets that a rollback gives an older value, each with its services.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct OlderSecrets(BTreeMap<String, BTreeSet<String>>);

impl OlderSecrets {
    /// Compares a project before and after `rollback`.
    pub fn of_rollback(
        before: &Project,
        after: &Project,
        stored: &Secrets,
        blob: BlobById<'_, '_>,
    ) -> Self {
        let mut all = Self::default();
        for (name, restored) in &after.services {
            all.add(name, &older_values(before.services.get(name), restored, stored, blob));
        }
        all
    }

    /// Notes that these secrets go back in a service.
    pub fn add(&mut self, service: &str, secrets: &BTreeSet<String>) {
        for secret in secrets {
            self.0.entry(secret.clone()).or_default().insert(service.to_owned());
        }
    }

    /// Each secret with each of its services.
    pub fn pairs(&self) -> impl Iterator<Item = (&String, &String)> {
        self.0.iter().flat_map(|(secret, all)| all.iter().map(move |service| (secret, service)))
    }

    /// A sentence for each secret.
    pub fn sentences(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(secret, services)| {
            let services: Vec<_> = services.iter().map(String::as_str).collect();
            format!("the secret {secret} goes back to an older value in {}", services.join(", "))
        })
    }
}

/// Continues a sentence about the rollback. It is stored in the history, so it names only the first secrets.
impl fmt::Display for OlderSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const NAMED_MAX: usize = 10;
        self.sentences().take(NAMED_MAX).try_for_each(|sentence| write!(f, "; {sentence}"))?;
        match self.0.len().saturating_sub(NAMED_MAX) {
            0 => Ok(()),
            more => write!(f, "; so do {more} more"),
        }
    }
}

/// Notes in each service to which a failed update would go back, which secrets that gives an older value. The leader
/// decides about that rollback without reading blobs.
pub fn note_older_secrets(project: &mut Project, stored: &Secrets, blob: BlobById<'_, '_>) {
    for service in project.services.values_mut() {
        let Some(mut previous) = service.previous.take() else { continue };
        previous.older_secrets = older_values(Some(service), &previous, stored, blob);
        service.previous = Some(previous);
    }
}

/// The names of the secrets that a service was deployed with. For a removed service, only its variables are known.
pub fn secret_names(service: &Service, blob: BlobById<'_, '_>) -> BTreeSet<String> {
    let variables = service.variables.iter().flat_map(|all| all.from_secrets.iter().cloned());
    Deployed::read(service, blob).noted.secrets.into_keys().chain(variables).collect()
}

/// The variables that were secrets in `old`, and that have another value from the sender's machine in `new`.
pub fn lost_secrets(old: &Service, new: &Service, blob: BlobById<'_, '_>) -> BTreeSet<String> {
    let Some(variables) = &new.variables else { return BTreeSet::new() };
    let mut names = &secret_names(old, blob) - &secret_names(new, blob);
    names.retain(|name| variables.used.contains(name) || variables.from_files.contains(name));

    let [old, new] = [old, new].map(|service| Deployed::read(service, blob));
    names.retain(|name| {
        let keeps_line = old.variable(name).is_some_and(|had| new.variable(name) == Some(had));
        !keeps_line && !old.value(name).is_some_and(|had| new.has(name, had))
    });
    names
}

/// The secrets for which `restored` has neither the value of `running` nor the stored one.
fn older_values(
    running: Option<&Service>,
    restored: &Service,
    stored: &Secrets,
    blob: BlobById<'_, '_>,
) -> BTreeSet<String> {
    let is_unchanged = running.is_some_and(|running| {
        running.template == restored.template && running.routes == restored.routes
    });
    if is_unchanged || stored.secrets.is_empty() && restored.secrets.is_none() {
        return BTreeSet::new();
    }

    let running = running.map(|service| Deployed::read(service, blob));
    let restored = Deployed::read(restored, blob);
    let mut names = restored.names(stored);
    names.retain(|name| {
        let present = running.as_ref().and_then(|running| running.value(name));
        let stays = present.is_some_and(|value| restored.has(name, value));
        !stays && !restored.has_stored_value(name, stored)
    });
    names.into_iter().cloned().collect()
}

/// One version of a service with its blobs.
struct Deployed<'a> {
    service: &'a Service,
    noted: Secrets,
    template: Template,
}

impl<'a> Deployed<'a> {
    fn read(service: &'a Service, blob: BlobById<'_, '_>) -> Self {
        let noted = service.secrets.as_deref().and_then(blob);
        let template = blob(&service.template);
        Self {
            service,
            noted: noted.and_then(|raw| Secrets::decode(&raw.0).ok()).unwrap_or_default(),
            template: template.and_then(|raw| Template::decode(&raw.0).ok()).unwrap_or_default(),
        }
    }

    /// The secrets that it uses, whether they are still stored or not.
    fn names<'s>(&'s self, stored: &'s Secrets) -> BTreeSet<&'s String> {
        let used = stored.secrets.iter().filter(|(name, secret)| self.uses(name, secret));
        self.noted.secrets.keys().chain(used.map(|(name, _)| name)).collect()
    }

    fn uses(&self, name: &str, secret: &Secret) -> bool {
        let variables = self.service.variables.as_ref();
        variables.is_some_and(|all| {
            all.used.contains(name)
                || all.from_files.contains(name) && !all.own_lines.contains(name)
        }) || self.service.secrets.is_none()
            && (self.file(name).is_some() || self.files().any(|file| file == secret.value))
    }

    /// Its value of a secret, as far as that is known.
    fn value(&self, name: &str) -> Option<&[u8]> {
        let noted = self.noted.secrets.get(name).map(|secret| secret.value.as_slice());
        noted.or_else(|| self.variable(name)).or_else(|| self.file(name))
    }

    fn has_stored_value(&self, name: &str, stored: &Secrets) -> bool {
        stored.secrets.get(name).is_some_and(|secret| self.has(name, &secret.value))
    }

    fn has(&self, name: &str, value: &[u8]) -> bool {
        let value = without_line_end(value);
        let known = self.value(name).map(without_line_end);
        if known == Some(value) {
            return true;
        }

        // A variable or a file with this name is only a guess, because it may get its value from another secret.
        let is_certain = self.noted.secrets.contains_key(name)
            || known.is_some() && value.len() < DISTINCT_BYTES_MIN;
        !is_certain && self.mentions(value)
    }

    /// Whether a value occurs anywhere in the template.
    fn mentions(&self, value: &[u8]) -> bool {
        let text = String::from_utf8_lossy(value);
        let Template { request, volumes, pre_start, post_start, pre_stop, primary, .. } =
            &self.template;
        let settings =
            serde_json::json!([request, volumes, pre_start, post_start, pre_stop, primary]);
        has_text(&settings, &text)
            || self.files().any(|file| String::from_utf8_lossy(file).contains(&*text))
    }

    fn variable(&self, name: &str) -> Option<&[u8]> {
        let lines = self.template.request.get("Env")?.as_array()?.iter();
        let mut pairs = lines.filter_map(|line| line.as_str()?.split_once('='));
        pairs.find(|(own, _)| *own == name).map(|(_, value)| value.as_bytes())
    }

    /// The entry of `secrets` or `configs` with this name.
    fn file(&self, name: &str) -> Option<&[u8]> {
        let keys = ["secrets", "configs"].map(|section| format!("{section}.{name}"));
        self.template.deliveries.iter().find(|file| keys.contains(&file.name)).and_then(content)
    }

    fn files(&self) -> impl Iterator<Item = &[u8]> {
        self.template.deliveries.iter().filter_map(content)
    }
}

/// The bytes of a delivery that is one file.
fn content(delivery: &Delivery) -> Option<&[u8]> {
    match &delivery.entries.first()?.content {
        Content::File(bytes) => Some(bytes),
        Content::Folder | Content::Link(_) => None,
    }
}

fn has_text(json: &Value, wanted: &str) -> bool {
    match json {
        Value::String(text) => text.contains(wanted),
        Value::Array(items) => items.iter().any(|item| has_text(item, wanted)),
        Value::Object(fields) => fields.values().any(|field| has_text(field, wanted)),
        _ => false,
    }
}

/// A variable gets the value without the line end that `echo` has added.
pub fn without_line_end(value: &[u8]) -> &[u8] {
    value.strip_suffix(b"\r\n").or(value.strip_suffix(b"\n")).unwrap_or(value)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::NotedVariables;

    fn key(value: &str) -> Secrets {
        let secret = Secret { value: format!("{value}\n").into(), ..Secret::default() };
        let secrets = (!value.is_empty()).then(|| ("KEY".to_owned(), secret));
        Secrets { secrets: secrets.into_iter().collect() }
    }

    /// A project whose `web` is described as `CODE PLACE VALUE`. With the place `noted`, the value is in its blob.
    fn project(web: &str, blobs: &mut BTreeMap<String, Raw>) -> Project {
        let [_, place, value] = web.split(' ').collect::<Vec<_>>()[..] else {
            return Project::default();
        };
        let mut service = Service { template: web.to_owned(), ..Service::default() };
        let mut template = json!({"request": {"Cmd": [format!("--key={value}")]}});
        match place {
            "noted" => service.secrets = Some(value.to_owned()),
            "variable" => template = json!({"request": {"Env": [format!("KEY={value}")]}}),
            "file" => {
                let content = Content::File(key(value).secrets["KEY"].value.clone());
                let entry = json!({"path": "", "mode": 0, "uid": 0, "gid": 0, "content": content});
                template = json!({"deliveries": [{"name": "secrets.KEY", "entries": [entry]}]});
            }
            _ => {}
        }
        if ["variable", "command"].contains(&place) {
            let used = ["KEY".to_owned()].into();
            service.variables = Some(NotedVariables { used, ..NotedVariables::default() });
        }

        blobs.insert(
            web.to_owned(),
            Raw::of(&serde_json::from_value::<Template>(template).unwrap()),
        );
        blobs.insert(value.to_owned(), Raw::of(&key(value)));
        Project { services: [("web".to_owned(), service)].into(), ..Project::default() }
    }

    #[test]
    fn a_rollback_names_a_secret_only_if_it_gets_an_older_value() {
        for (case, running, restored, stored, is_named) in [
            ("replaced", "2 noted b", "1 noted a", "b", true),
            ("only the code differs", "2 noted a", "1 noted a", "a", false),
            ("the change is not deployed", "2 noted a", "1 noted a", "b", false),
            ("replaced once more", "2 noted b", "1 noted a", "c", true),
            ("forward to the stored value", "1 noted a", "2 noted b", "b", false),
            ("removed since", "2 unused -", "1 noted a", "", true),
            ("the service comes back", "", "1 noted a", "b", true),
            ("not used then", "2 noted b", "1 unused -", "b", false),
            ("from .env then", "2 noted b", "1 variable ab", "b", true),
            ("imported from .env", "2 noted first", "1 command first", "first", false),
            ("an earlier release", "2 command second", "1 command first", "second", true),
            ("its files", "2 file second", "1 file first", "second", true),
            ("its undeployed change", "2 variable first", "1 variable first", "second", false),
        ] {
            let blobs = &mut BTreeMap::new();
            let before = project(running, blobs);
            let after = project(restored, blobs);
            let older =
                OlderSecrets::of_rollback(&before, &after, &key(stored), &|id| blobs.get(id));
            let expected = "; the secret KEY goes back to an older value in web";
            assert_eq!(older.to_string(), if is_named { expected } else { "" }, "{case}");
        }
    }

    #[test]
    fn a_change_is_deployed_when_no_container_has_another_value() {
        for (case, web, previous, stored, expected) in [
            ("deployed", "1 noted a", "", "a", Some((1, 0))),
            ("changed", "1 noted a", "", "b", Some((0, 1))),
            ("removed", "1 noted a", "", "", Some((0, 1))),
            ("the update is under way", "2 noted b", "1 noted a", "b", Some((0, 1))),
            ("an update goes to an older value", "2 noted a", "1 noted b", "b", Some((0, 1))),
            ("unused", "1 unused -", "", "a", None),
            ("down", "", "", "a", None),
            ("imported from .env", "1 command first", "", "first", Some((1, 0))),
            ("differs from .env", "1 command first", "", "second", Some((0, 1))),
            ("a file of an earlier release", "1 file first", "", "first", Some((1, 0))),
        ] {
            let blobs = &mut BTreeMap::new();
            let mut deployed = project(web, blobs);
            if let Some(web) = deployed.services.get_mut("web") {
                web.previous = project(previous, blobs).services.remove("web").map(Box::new);
            }

            let listing = SecretListing::of(key(stored), &deployed, &|id| blobs.get(id));
            assert!(listing.secrets.values().all(|secret| secret.value.is_empty()));
            let users = listing.users.unwrap().remove("KEY");
            let counts = users.map(|users| (users.current.len(), users.outdated.len()));
            assert_eq!(counts, expected, "{case}");
        }
    }
}
