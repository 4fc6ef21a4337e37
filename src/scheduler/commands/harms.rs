//! Compares a project before and after a command, and finds what it would harm (pure). See [`fleet_types::harms`].
//!
//! Only a change counts. So a harm is confirmed once, and an upgrade refuses no file that is already deployed. The exception is a
//! variable that replaces a stored secret, because it comes from the sender's shell with each command.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::api::{Change, Deployment};
use fleet_types::deployed_secrets::{
    BlobById, OlderSecrets, lost_secrets, secret_names, without_line_end,
};
use fleet_types::harms::{Harm, Harms};
use fleet_types::ingress::{Route, Tls, lost_protections};
use fleet_types::origin::Origin;
use fleet_types::secrets::Secrets;
use fleet_types::template::{DeliveryKind, Template};
use fleet_types::{Placeholders, Project, Service};
use record::Record as _;

use super::credentials::{are_lost_by_upload, are_older, changed_in_trees};
use super::mounts::written_sources;
use super::variables::add_lost_variables;

/// The names of images whose programs damage their files, or don't start, if two processes have them.
const DATABASES: &str = "cassandra clickhouse cockroach couchdb elasticsearch etcd influxdb kafka keydb mariadb \
    minio mongo mongodb mssql mysql neo4j opensearch patroni percona pgvector postgis postgres postgresql \
    rabbitmq redis scylla spilo timescaledb valkey zookeeper";
/// The name that confirms [`Harm::SharedData`].
const SHARED_DATA: &str = "shared-data";

/// A project before and after one command.
pub struct Comparison<'a, 'b> {
    /// The command.
    pub change: &'b Change,
    /// The project before it. It is empty if the project is not deployed.
    pub before: &'b Project,
    /// What the cluster remembers of the services that have left the project, as with `down`.
    pub removed: &'b BTreeMap<String, Service>,
    /// From where each of its services was last deployed.
    pub senders: &'b BTreeMap<String, Origin>,
    /// The project after it.
    pub after: &'b Project,
    /// The stored secrets of the project.
    pub stored: &'b Secrets,
    /// Returns the blobs of both.
    pub blob: BlobById<'a, 'b>,
}

impl Comparison<'_, '_> {
    /// All that the sender has to confirm.
    pub fn harms(&self) -> Harms {
        let mut harms = Harms::default();
        match self.change {
            Change::Up(deployment) => self.add_values(deployment, &mut harms),
            Change::Rollback(_) => self.add_older_values(&mut harms),
            Change::Scale(_) => {}
            _ => return harms,
        }

        self.add_dropped_keys(&mut harms);
        for (name, new) in &self.after.services {
            let is_known = self.before.services.get(name).is_some_and(|old| self.shares_data(old));
            if !is_known && self.shares_data(new) {
                harms.add(Harm::SharedData, SHARED_DATA, name);
            }
        }
        harms
    }

    /// A service as it runs, or as it has run last.
    fn earlier(&self, name: &str) -> Option<&Service> {
        self.before.services.get(name).or_else(|| self.removed.get(name))
    }

    fn template(&self, service: &Service) -> Template {
        let raw = (self.blob)(&service.template);
        raw.and_then(|raw| Template::decode(&raw.0).ok()).unwrap_or_default()
    }

    fn add_values(&self, deployment: &Deployment, harms: &mut Harms) {
        for name in deployment.services.keys() {
            let Some(new) = self.after.services.get(name) else { continue };
            if deployment.keep.contains(name) && self.before.services.contains_key(name) {
                continue;
            }

            for (secret, sent) in
                deployment.secrets.get(name).into_iter().flat_map(|all| &all.secrets)
            {
                let stored = self.stored.secrets.get(secret).map(|stored| stored.value.as_slice());
                if stored
                    .is_some_and(|own| sent.value != own && sent.value != without_line_end(own))
                {
                    harms.add(Harm::OverriddenSecret, secret, name);
                }
            }

            // The container of `run` may have the secrets of its service.
            let lasting = new.one_off_of.as_ref().unwrap_or(name);
            let Some(old) = self.earlier(lasting) else {
                add_foreign_secrets(deployment, name, &BTreeSet::new(), harms);
                continue;
            };
            if old.template == new.template {
                continue;
            }

            add_foreign_secrets(deployment, name, &secret_names(old, self.blob), harms);
            if new.one_off_of.is_some() {
                continue;
            }
            self.add_replaced_files(deployment, name, [old, new], harms);
            for secret in lost_secrets(old, new, self.blob) {
                harms.add(Harm::LostSecret, &secret, name);
            }
            if let Some(unset) = deployment.unset.get(name) {
                let templates = [&self.template(old), &self.template(new)];
                add_lost_variables((name, old), templates, unset, harms);
            }
        }
    }

    /// A clone has the certificates and the files with secrets for development, or none.
    fn add_replaced_files(
        &self,
        deployment: &Deployment,
        name: &str,
        services: [&Service; 2],
        harms: &mut Harms,
    ) {
        let Some((last, sender)) = self.senders.get(name).zip(deployment.origin.as_ref()) else {
            return;
        };
        if last.has_folder_of(sender) {
            return;
        }

        let [running, sent] = services.map(|service| self.template(service).deliveries);
        let changed = changed_in_trees([(services[0], &running), (services[1], &sent)]);
        for path in
            changed.into_iter().filter(|path| services[0].tree_credentials.contains_key(path))
        {
            harms.add(Harm::ReplacedCredentials, &path, name);
        }
        for file in &sent {
            // Other secrets come from variables, which have their own checks.
            let is_file =
                file.kind != DeliveryKind::Secret || sender.secret_files.contains_key(&file.name);
            if is_file && running.iter().any(|own| are_lost_by_upload(own, file)) {
                harms.add(Harm::ReplacedCredentials, &file.name, name);
            }
        }
    }

    fn add_older_values(&self, harms: &mut Harms) {
        let older = OlderSecrets::of_rollback(self.before, self.after, self.stored, self.blob);
        for (secret, service) in older.pairs() {
            harms.add(Harm::OlderSecret, secret, service);
        }

        for (name, restored) in &self.after.services {
            let Some(running) = self.before.services.get(name) else { continue };
            for route in &restored.routes {
                if let Some(key) = running.routes.iter().find_map(|own| older_route_key(own, route))
                {
                    harms.add(Harm::OlderCredentials, key, &route.url());
                }
            }
            if running.template != restored.template {
                let present = self.template(running).deliveries;
                let mut older = self.template(restored).deliveries;
                for path in changed_in_trees([(running, &present), (restored, &older)]) {
                    harms.add(Harm::OlderCredentials, &path, name);
                }
                older.retain(|file| present.iter().any(|own| are_older(own, file)));
                for file in &older {
                    harms.add(Harm::OlderCredentials, &file.name, name);
                }
            }
        }
    }

    fn add_dropped_keys(&self, harms: &mut Harms) {
        let gone =
            self.removed.iter().filter(|(name, _)| !self.before.services.contains_key(*name));
        let mut routes = Vec::new();
        for (name, old) in self.before.services.iter().chain(gone) {
            // The routes of a removed service matter again when it returns.
            if self.before.services.contains_key(name) || self.after.services.contains_key(name) {
                routes.extend(&old.routes);
            }

            let successors = self.successors(name, old);
            let Some((successor, _)) = successors.first() else { continue };
            let mut records = successors.iter().map(|(_, new)| new);
            if old.upkeep.backup.is_some() && records.clone().all(|new| new.upkeep.backup.is_none())
            {
                harms.add(Harm::DroppedKey, "x-backup", successor);
            }
            if old.is_declared_singleton() && !records.any(|new| new.is_singleton) {
                harms.add(Harm::DroppedKey, "x-singleton", successor);
            }
        }

        for (route, key) in lost_protections(routes, self.after.routes().map(|(_, route)| route)) {
            harms.add(Harm::OpenedRoute, key, &route.url());
        }
    }

    /// The service with this name after the command, or else the new ones that get its volumes, as after a rename.
    fn successors(&self, name: &str, old: &Service) -> Vec<(&String, &Service)> {
        if let Some(same) = self.after.services.get_key_value(name) {
            return vec![same];
        }

        let heirs = self.after.services.iter().filter(|(other, new)| {
            let is_new = self.earlier(other).is_none() && new.one_off_of.is_none();
            is_new && !new.placement.volumes.is_disjoint(&old.placement.volumes)
        });
        heirs.collect()
    }

    /// Whether a service is a database whose replicas write to the same volume or folder.
    fn shares_data(&self, service: &Service) -> bool {
        if service.replicas < 2 || service.is_global || service.has_copy_volumes() {
            return false;
        }
        if !is_database(&service.image.name) && service.primary.is_none() {
            return false;
        }
        written_sources(&self.template(service))
            .any(|source| !source.is_empty() && !Placeholders::are_in(source))
    }
}

/// `known` has the secrets that the service has had so far.
fn add_foreign_secrets(
    deployment: &Deployment,
    service: &str,
    known: &BTreeSet<String>,
    harms: &mut Harms,
) {
    for secret in deployment.foreign_secrets.get(service).into_iter().flatten() {
        if !known.contains(secret) {
            harms.add(Harm::ForeignSecret, secret, service);
        }
    }
}

/// The key of a route whose certificate or users a rollback replaces.
fn older_route_key(running: &Route, restored: &Route) -> Option<&'static str> {
    if running.url() != restored.url() {
        return None;
    }
    if matches!(restored.tls, Tls::Own { .. }) && running.tls != restored.tls {
        return Some("tls");
    }

    let (now, then) = running.options.users.as_ref().zip(restored.options.users.as_ref())?;
    (now != then).then_some("basic_auth")
}

fn is_database(image: &str) -> bool {
    let mut words = image.split(|sign: char| !sign.is_ascii_alphabetic());
    words.any(|word| DATABASES.split(' ').any(|known| known == word))
}
