//! A service during its translation, and what all steps need.

use fleet_types::template::Template;
use fleet_types::{HomeNeed, OwnData, Service};
use serde_json::{Map, Value};

use super::placement::Ties;
use super::project::{Context, TranslateError, Translated};

pub(super) type Result<T = ()> = std::result::Result<T, TranslateError>;

/// Builds an object for the Engine. Values that mean "not set" are left out, so that a key which a
/// later version adds doesn't change the templates of services without it.
macro_rules! object {
    ($($key:literal: $value:expr),* $(,)?) => {
        super::draft::without_empty(vec![$(($key, serde_json::json!($value))),*])
    };
}
pub(super) use object;

pub(super) fn without_empty(pairs: Vec<(&str, Value)>) -> Map<String, Value> {
    let set = pairs.into_iter().filter(|(_, value)| is_set(value));
    set.map(|(key, value)| (key.to_owned(), value)).collect()
}

fn is_set(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(value) => *value,
        Value::Number(number) => number.as_i64() != Some(0),
        Value::String(text) => !text.is_empty(),
        Value::Array(list) => !list.is_empty(),
        Value::Object(map) => !map.is_empty(),
    }
}

/// A service during its translation.
pub(super) struct Draft<'a> {
    pub(super) project: &'a compose::Project,
    pub(super) context: &'a Context,
    pub(super) ties: &'a Ties<'a>,
    pub(super) service: &'a compose::Service,
    /// The service's key in the project.
    pub(super) key: &'a str,
    /// The same, but for the container of `run` the service that it was made from.
    pub(super) name: &'a str,
    /// `x-swarm`.
    pub(super) has_swarms_defaults: bool,
    pub(super) record: Service,
    pub(super) template: Template,
    /// The request's `HostConfig`.
    pub(super) host: Map<String, Value>,
    /// The secrets that it has used so far. Routes note theirs while they borrow the draft.
    pub(super) used_secrets: std::cell::RefCell<fleet_types::secrets::Secrets>,
    /// What the services share: networks, volumes and warnings.
    pub(super) whole: &'a mut Translated,
}

impl<'a> Draft<'a> {
    pub(super) fn new(
        (project, ties): (&'a compose::Project, &'a Ties<'a>),
        context: &'a Context,
        key: &'a str,
        service: &'a compose::Service,
        whole: &'a mut Translated,
    ) -> Self {
        let is_one_off = context.one_off.as_deref() == Some(key);
        let name = context.one_off_of.as_deref().filter(|_| is_one_off).unwrap_or(key);
        let record = Service {
            one_off_of: is_one_off.then(|| name.to_owned()),
            container_name: Some(service.container_name.clone()).filter(|name| !name.is_empty()),
            ..Service::default()
        };
        let (template, host) = Default::default();
        Self {
            project,
            context,
            ties,
            service,
            key,
            name,
            has_swarms_defaults: false,
            record,
            template,
            host,
            used_secrets: std::cell::RefCell::default(),
            whole,
        }
    }

    pub(super) fn is_one_off(&self) -> bool {
        self.record.one_off_of.is_some()
    }

    /// The other services of the files. Those that are not active count too, because they may run, and
    /// because a template must not depend on the profiles.
    pub(super) fn others(&self) -> Vec<(&'a str, &'a compose::Service)> {
        let all = self.project.services.iter().chain(&self.project.disabled_services);
        let all = all.map(|(name, service)| (name.as_str(), service));
        let one_off = self.context.one_off.as_deref();
        let mut others: Vec<_> =
            all.filter(|(name, _)| *name != self.name && Some(*name) != one_off).collect();
        others.sort_by_key(|(name, _)| *name);
        others
    }

    /// The error for a key of this service.
    pub(super) fn refuse(&self, key: &str, why: &str) -> TranslateError {
        let message = format!("service {}: {why}", self.name);
        TranslateError { place: self.service.place(key), message }
    }

    /// The error for a key outside of `services`.
    pub(super) fn refuse_top(&self, key: &str, why: &str) -> TranslateError {
        TranslateError { place: self.project.place(key), message: format!("{key}: {why}") }
    }

    pub(super) fn warn(&mut self, key: &str, what: &str) {
        self.warn_once(self.refuse(key, what).to_string());
    }

    pub(super) fn warn_top(&mut self, key: &str, what: &str) {
        self.warn_once(self.refuse_top(key, what).to_string());
    }

    fn warn_once(&mut self, warning: String) {
        if !self.whole.warnings.contains(&warning) {
            self.whole.warnings.push(warning);
        }
    }

    /// Appends to a list in `HostConfig`.
    pub(super) fn push(&mut self, list: &str, value: impl Into<Value>) {
        if let Value::Array(list) = self.host.entry(list).or_insert(Value::Array(Vec::new())) {
            list.push(value.into());
        }
    }

    /// Notes that the service uses something of its host. That means the home host, unless the file
    /// chooses the hosts.
    pub(super) fn use_host(&mut self, reason: String) {
        self.use_host_for(HomeNeed::Other, reason);
    }

    /// The same with the kind of the reason.
    pub(super) fn use_host_for(&mut self, need: HomeNeed, reason: String) {
        if !chooses_hosts(self.service) {
            self.record.placement.keep_home(need, reason);
        }
    }

    /// Keeps each copy on the host where it was created.
    pub(super) fn stay(&mut self, reason: String) {
        self.record.placement.stays.get_or_insert(reason);
        self.record.placement.stays_for = Some(OwnData::Named);
    }

    /// The same for an anonymous volume.
    pub(super) fn stay_with_anonymous(&mut self, reason: String) {
        self.record.placement.stays.get_or_insert(reason);
        self.record.placement.stays_for.get_or_insert(OwnData::Anonymous);
    }
}

pub(super) fn is_global(service: &compose::Service) -> bool {
    service.deploy.as_ref().is_some_and(|deploy| deploy.mode.starts_with("global"))
}

fn chooses_hosts(service: &compose::Service) -> bool {
    is_global(service)
        || service.deploy.as_ref().is_some_and(|deploy| !deploy.placement.constraints.is_empty())
}
