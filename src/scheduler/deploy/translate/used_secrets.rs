//! Notes the values that a service gets under the names of the cluster's secrets. See [`fleet_types::deployed_secrets`].

use std::path::Path;

use fleet_types::mask::MASKED_BYTES_MIN;
use fleet_types::secrets::{DEFAULT_FILE, Secret};

use super::draft::Draft;

/// How the labels begin that the catalog copies.
const CATALOG_LABELS: [&str; 2] = ["traefik.", "SERVICE_"];

impl Draft<'_> {
    /// Notes that the service gets the cluster's value of a secret, if there is one with this name.
    pub(super) fn note_stored(&self, name: &str) {
        if let Some(stored) = self.project.stored_secrets.0.get(name) {
            self.note_value(name, &stored.value);
        }
    }

    /// Notes that the service gets a variable, which the shell may have given another value than the cluster.
    pub(super) fn note_variable(&self, name: &str) {
        if self.project.stored_secrets.0.contains_key(name)
            && let Some(value) = self.project.environment.get(name)
        {
            self.note_value(name, value.as_bytes());
        }
    }

    fn note_value(&self, name: &str, value: &[u8]) {
        let secret = Secret { value: value.to_vec(), ..Secret::default() };
        self.used_secrets.borrow_mut().secrets.insert(name.to_owned(), secret);
    }

    /// Adds the secrets of the service to the deployment. Its files and routes must have been translated.
    pub(super) fn add_used_secrets(&mut self) {
        let variables = self.project.usage.of_service(self.name);
        for name in &variables.stored_lines {
            self.note_stored(name);
        }
        for name in variables.filled.iter().chain(&variables.blank) {
            self.note_variable(name);
        }
        for name in &variables.filled {
            if self.is_foreign(name) {
                let foreign = self.whole.deployment.foreign_secrets.entry(self.key.to_owned());
                foreign.or_default().insert(name.clone());
            }
        }

        let used = self.used_secrets.take();
        for (name, secret) in &used.secrets {
            self.warn_if_in_catalog(name, String::from_utf8_lossy(&secret.value).trim());
        }
        if !used.secrets.is_empty() {
            self.whole.deployment.secrets.insert(self.key.to_owned(), used);
        }
    }

    /// Whether a secret stands for an `env_file` that only other services read.
    fn is_foreign(&self, name: &str) -> bool {
        let stored = self.project.stored_secrets.0.get(name);
        let Some(file) = stored.and_then(|secret| secret.file.as_deref()) else { return false };
        let path = compose::StoredSecret::path_of(&self.project.working_dir, file);
        file != DEFAULT_FILE
            && !reads(self.service, &path)
            && self.others().iter().any(|(_, other)| reads(other, &path))
    }

    /// The catalog must have these settings as they are, because Traefik and other clients act on them.
    fn warn_if_in_catalog(&mut self, secret: &str, value: &str) {
        if value.len() < MASKED_BYTES_MIN {
            return;
        }

        let service = self.service;
        let labels = service.labels.iter().filter(|(name, _)| is_catalog_label(name));
        let labels = labels.map(|(name, text)| ("labels", name, text));
        let variables = service.environment.iter().filter(|(name, _)| is_catalog_variable(name));
        let variables =
            variables.filter_map(|(name, text)| Some(("environment", name, text.as_ref()?)));
        for (key, name, text) in labels.chain(variables) {
            if text.contains(value) {
                let what = format!(
                    "{name} has the value of the secret {secret}, and the catalog shows it to each client that may read the service"
                );
                self.warn(key, &what);
            }
        }
    }
}

fn reads(service: &compose::Service, env_file: &Path) -> bool {
    service.env_file.iter().any(|file| Path::new(&file.path) == env_file)
}

fn is_catalog_label(name: &str) -> bool {
    CATALOG_LABELS.iter().any(|start| name.starts_with(start))
}

/// Other variables with this prefix belong to the application, and stay out of the catalog.
fn is_catalog_variable(name: &str) -> bool {
    let ends = ["_NAME", "_ID", "_TAGS", "_CHECK_HTTP", "_CHECK_HTTPS"];
    let Some(rest) = name.strip_prefix("SERVICE") else { return false };
    let port = ends.iter().find_map(|end| rest.strip_suffix(end));
    port.is_some_and(|port| port.bytes().all(|byte| byte == b'_' || byte.is_ascii_digit()))
}
