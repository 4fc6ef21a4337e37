//! Completes a template to the Engine's request for one container (pure).

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use bollard::models::{
    ContainerCreateBody, EndpointSettings, HealthConfig, HostConfig, Mount, MountType,
    NetworkingConfig,
};
use engines::files::hash;
use fleet_types::template::{Content, DeliveryKind, Endpoint, Template};
use fleet_types::{Placeholders, labels};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::engine::Result;
use super::observe::{MountNotes, WritableFile};
use super::replaced::MountedOriginal;
use crate::runtime::{Creation, RuntimeError};

/// The first version of the API that takes several networks in the request: Engine 25.
const SEVERAL_NETWORKS: u32 = 44;
/// The same for the `start_interval` of a health check.
const START_INTERVAL: u32 = 44;
/// The fields that an older Engine would drop in silence: the field, the key in the file, and the first
/// versions of the API and of the Engine that have it.
const NEWER_FIELDS: [(&str, &str, u32, &str); 10] = [
    ("CreateMountpoint", "create_host_path with further options", 42, "23"),
    ("Annotations", "annotations", 43, "24"),
    ("StartInterval", "healthcheck.start_interval", 44, "25"),
    ("MacAddress", "mac_address", 44, "25"),
    ("ReadOnlyNonRecursive", "bind.recursive", 44, "25"),
    ("ReadOnlyForceRecursive", "bind.recursive", 44, "25"),
    ("Subpath", "subpath", 45, "26"),
    ("GwPriority", "gw_priority", 48, "28"),
    ("ImageOptions", "a mounted image", 48, "28"),
    ("com.docker.network.endpoint.ifname", "interface_name", 48, "28"),
];

/// What the host has found out for a new container.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The second number of the Engine's API version.
    pub(super) api: u32,
    /// The name under which the Engine has the image, and its id there.
    pub(super) image: String,
    pub(super) image_id: String,
    /// The paths that the image declares as volumes.
    pub(super) image_volumes: Vec<String>,
    /// The image's health check.
    pub(super) image_check: Option<HealthConfig>,
    /// The predecessor's anonymous volumes, by target.
    pub(super) inherited: BTreeMap<String, String>,
    /// Where each delivery of the template is.
    pub(super) sources: Vec<PathBuf>,
    /// Whether SELinux confines the container.
    pub(super) has_selinux: bool,
}

/// The error doesn't quote the value, which may be secret.
pub(super) fn decode<T: DeserializeOwned>(object: &Map<String, Value>) -> Result<T> {
    let why = "the service has a setting that this host's version of Portolan can't read";
    T::deserialize(object).or(Err(RuntimeError::Failed(why.to_owned())))
}

/// The service that a template describes.
pub(super) fn service(template: &Template) -> &str {
    let all = template.request.get("Labels");
    all.and_then(|all| all.get(labels::COMPOSE_SERVICE)?.as_str()).unwrap_or_default()
}

/// Whether the template is that of `compose run`.
pub(super) fn is_one_off(template: &Template) -> bool {
    template.request.get("Labels").is_some_and(|all| all[labels::COMPOSE_ONE_OFF] == "True")
}

/// Refuses a template that needs a newer Engine.
pub(super) fn check_version(template: &Template, api: u32) -> Result {
    fn has(object: &Map<String, Value>, field: &str) -> bool {
        // The keys below the labels are the user's.
        let inner = object.iter().filter(|(key, _)| *key != "Labels").map(|(_, value)| value);
        let inner = inner
            .flat_map(|value| value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice));
        object.contains_key(field)
            || inner.filter_map(Value::as_object).any(|object| has(object, field))
    }
    let endpoints = template.endpoints.iter().map(|endpoint| &endpoint.settings);
    let objects: Vec<_> = endpoints.chain([&template.request]).collect();
    let mut newer = NEWER_FIELDS.iter().filter(|(_, _, since, _)| api < *since);
    match newer.find(|(field, ..)| objects.iter().any(|object| has(object, field))) {
        Some((_, key, _, version)) => {
            Err(RuntimeError::Failed(format!("{key} needs Docker Engine {version} or later")))
        }
        None => Ok(()),
    }
}

/// The alias keeps the instance's name valid whatever the container is called when it joins.
pub(super) fn endpoint(
    endpoint: &Endpoint,
    instance: &str,
    number: &str,
) -> Result<EndpointSettings> {
    let mut settings: EndpointSettings = decode(&endpoint.settings)?;
    let aliases = settings.aliases.get_or_insert_default();
    for alias in &mut *aliases {
        *alias = alias.replace(fleet_types::SLOT, number);
    }
    if endpoint.network != "bridge" && !aliases.iter().any(|alias| alias == instance) {
        aliases.insert(0, instance.to_owned());
    }
    Ok(settings)
}

pub(super) fn build(
    creation: Creation<'_>,
    findings: &Findings,
    placeholders: &Placeholders<'_>,
) -> Result<ContainerCreateBody> {
    let template = creation.template;
    let mut body: ContainerCreateBody = decode(&template.request)?;
    let mut host = body.host_config.take().unwrap_or_default();
    if template.has_placeholders {
        let sources = host.mounts.iter_mut().flatten().filter_map(|mount| mount.source.as_mut());
        let lists = body.env.iter_mut().chain(&mut host.binds).flatten();
        for text in lists.chain(&mut body.hostname).chain(sources) {
            *text = placeholders.fill(text);
        }
    }
    if creation.is_singleton {
        host.restart_policy = None;
    }
    let mut notes = add_deliveries(&mut host, template, findings);
    notes.anonymous = add_anonymous_volumes(&mut host, findings);
    notes.unmounted.clone_from(&findings.inherited);
    notes.unmounted.retain(|target, _| !notes.anonymous.contains(target));
    let count = if findings.api < SEVERAL_NETWORKS { 1 } else { usize::MAX };
    let number = creation.number.to_string();
    let endpoints = template.endpoints.iter().take(count);
    let endpoints = endpoints
        .map(|wanted| Ok((wanted.network.clone(), endpoint(wanted, creation.instance, &number)?)));
    let endpoints_config = Some(endpoints.collect::<Result<_>>()?);
    body.networking_config = Some(NetworkingConfig { endpoints_config });
    (body.image, body.host_config) = (Some(findings.image.clone()), Some(host));
    let is_early = creation.is_awaited && findings.api >= START_INTERVAL;
    let mut checks = body.healthcheck.iter().chain(&findings.image_check);
    let has_start_period = checks.any(|check| check.start_period > Some(0));
    let early = is_early
        .then(|| check_early(&mut body.healthcheck, findings.image_check.as_ref()))
        .flatten();

    let all = body.labels.get_or_insert_default();
    all.extend(early.map(|millis| (labels::EARLY_CHECK.to_owned(), millis.to_string())));
    if early.is_some() && !has_start_period {
        all.insert(labels::ADDED_START_PERIOD.to_owned(), "true".to_owned());
    }
    let is_one_off = all.get(labels::COMPOSE_ONE_OFF).is_some_and(|value| value == "True");
    let mut set = |name: &str, value: &str| all.insert(name.to_owned(), value.to_owned());
    set(labels::NODE, placeholders.node_id);
    set(labels::PROJECT, creation.project);
    set(labels::INSTANCE, creation.instance);
    set(labels::INCARNATION, creation.incarnation);
    set(labels::SINGLETON, &creation.is_singleton.to_string());
    set(labels::MOUNTS, &serde_json::to_string(&notes).unwrap_or_default());
    set(labels::COMPOSE_HASH, &hash(&serde_json::to_vec(template).unwrap_or_default()));
    set(labels::COMPOSE_IMAGE, &findings.image_id);
    set(labels::COMPOSE_VERSION, labels::REFERENCE_VERSION);
    // Tools expect these. A template can't have their values, because no change to them may replace
    // a container.
    for name in [labels::COMPOSE_DEPENDS_ON, labels::COMPOSE_FOLDER, labels::COMPOSE_FILES] {
        set(name, "");
    }
    if !template.pre_start.is_empty() {
        set(labels::PRE_START, "true");
    }
    if !is_one_off {
        set(labels::COMPOSE_NUMBER, &number);
    }
    if creation.predecessor.is_some() {
        set(labels::COMPOSE_REPLACE, &format!("{}-{}", service(template), creation.number));
    }
    Ok(body)
}

/// Lets the Engine check a container several times before its first interval is over. These checks can
/// only pass, because they are in the start period. Returns that interval in milliseconds.
fn check_early(own: &mut Option<HealthConfig>, image: Option<&HealthConfig>) -> Option<i64> {
    const MILLI: i64 = 1_000_000;
    let both = || own.iter().chain(image);
    let time =
        |field: fn(&HealthConfig) -> Option<i64>| both().filter_map(field).find(|nanos| *nanos > 0);
    let kind = both().find_map(|check| check.test.as_ref()?.first())?;
    if kind == "NONE" || time(|check| check.start_interval).is_some() {
        return None;
    }
    let interval = time(|check| check.interval).unwrap_or(30_000 * MILLI);
    let period = time(|check| check.start_period).unwrap_or(interval);
    let own = own.get_or_insert_default();
    own.start_period = Some(period);
    own.start_interval = Some((interval / 5).clamp(MILLI, 1000 * MILLI));
    Some(interval / MILLI)
}

fn add_deliveries(host: &mut HostConfig, template: &Template, findings: &Findings) -> MountNotes {
    let mut notes = MountNotes::default();
    for (delivery, path) in template.deliveries.iter().zip(&findings.sources) {
        let is_writable = delivery.kind == DeliveryKind::Writable;
        notes.has_secrets |= delivery.kind == DeliveryKind::Secret;
        let content = delivery.entries.first().map(|entry| &entry.content);
        if let (true, Some(Content::File(bytes))) = (is_writable, content) {
            let (name, path) = (delivery.name.clone(), path.clone());
            notes.writable.push(WritableFile { name, path, hash: hash(bytes) });
        }
        let (source, target) = (path.display().to_string(), delivery.target.clone());
        let is_original = delivery.original.as_ref().is_some_and(|own| own.path == source);
        if !is_writable && is_original {
            let (name, target) = (delivery.name.clone(), target.clone());
            notes.originals.push(MountedOriginal { name, source: path.clone(), target });
        }

        // Only the user may have the user's own file relabelled. A secret gets its label when it is written.
        let needs_label = findings.has_selinux
            && !is_original
            && delivery.kind != DeliveryKind::Secret
            && !target.contains(':');
        let label =
            if delivery.selinux.is_empty() && needs_label { "z" } else { &delivery.selinux };
        if label.is_empty() {
            // In this form, the Engine doesn't put a folder in the place of a secret that is gone.
            host.mounts.get_or_insert_default().push(Mount {
                typ: Some(MountType::BIND),
                source: Some(source),
                target: Some(target),
                read_only: Some(!is_writable),
                ..Mount::default()
            });
        } else {
            let access = if is_writable { "rw" } else { "ro" };
            let bind = format!("{source}:{target}:{access},{label}");
            host.binds.get_or_insert_default().push(bind);
        }
    }
    notes
}

/// Passes on the predecessor's anonymous volumes, and returns the targets of all anonymous volumes.
fn add_anonymous_volumes(host: &mut HostConfig, findings: &Findings) -> BTreeSet<String> {
    let clean = |path: &str| Path::new("/").join(path).components().collect::<PathBuf>();
    let clean = |path: &str| clean(path).display().to_string();
    let binds = host.binds.iter().flatten().filter_map(|bind| bind.split(':').nth(1));
    let mounts = host.mounts.iter().flatten().filter_map(|mount| mount.target.as_deref());
    let tmpfs = host.tmpfs.iter().flat_map(|all| all.keys().map(String::as_str));
    let covered: BTreeSet<_> = binds.chain(mounts).chain(tmpfs).map(clean).collect();
    let mut targets = BTreeSet::new();
    for mount in host.mounts.iter_mut().flatten() {
        if mount.typ == Some(MountType::VOLUME) && mount.source.is_none() {
            let target = clean(mount.target.as_deref().unwrap_or_default());
            mount.source = findings.inherited.get(&target).cloned();
            targets.insert(target);
        }
    }
    let declared = findings.image_volumes.iter().map(|path| clean(path));
    for target in declared.filter(|target| !covered.contains(target)) {
        if let Some(volume) = findings.inherited.get(&target) {
            host.mounts.get_or_insert_default().push(Mount {
                typ: Some(MountType::VOLUME),
                source: Some(volume.clone()),
                target: Some(target.clone()),
                ..Mount::default()
            });
        }
        targets.insert(target);
    }
    targets
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn template() -> Template {
        let request = json!({ "Hostname": "{{.Node.Hostname}}", "HostConfig": {
            "RestartPolicy": { "Name": "always" }, "Binds": ["named:/named:rw"],
            "Mounts": [{ "Type": "volume", "Target": "/cache/" }] } });
        let endpoints = json!([{ "network": "a", "settings": { "Aliases": ["web"] } },
            { "network": "b", "settings": { "GwPriority": 1 } }]);
        let template =
            json!({ "request": request, "endpoints": endpoints, "has_placeholders": true });
        serde_json::from_value(template).unwrap()
    }

    fn built(findings: &Findings, is_singleton: bool) -> Value {
        let creation = Creation {
            is_awaited: false,
            uses_standby: false,
            needed_volumes: &[].into(),
            luggage: None,
            project: "p",
            instance: "p-web-1",
            number: 1,
            incarnation: "x",
            is_singleton,
            template: &template(),
            predecessor: None,
            former_volumes: &[].into(),
        };
        let placeholders = Placeholders { node_name: "h2", ..Placeholders::default() };
        json!(build(creation, findings, &placeholders).unwrap())
    }

    #[test]
    fn anonymous_volumes_are_inherited_by_target() {
        let inherited = ["/cache", "/data", "/named", "/dropped"];
        let findings = Findings {
            image_volumes: ["/data/", "/named", "/new"].map(str::to_owned).into(),
            inherited: inherited.map(|at| (at.to_owned(), at.replace('/', "old-"))).into(),
            ..Findings::default()
        };
        let body = built(&findings, false);
        let expected = json!([{ "Type": "volume", "Source": "old-cache", "Target": "/cache/" },
            { "Type": "volume", "Source": "old-data", "Target": "/data" }]);
        assert_eq!(body["HostConfig"]["Mounts"], expected);
        let notes = body["Labels"][labels::MOUNTS].as_str().unwrap();
        assert!(notes.contains(r#"["/cache","/data","/new"]"#), "{notes}");
    }

    #[test]
    fn the_request_fits_the_copy_and_the_engine() {
        let new = built(&Findings { api: 51, ..Findings::default() }, false);
        let old = built(&Findings { api: 41, ..Findings::default() }, true);
        let networks = |body: &Value| body["NetworkingConfig"]["EndpointsConfig"].clone();
        assert_eq!(networks(&old), json!({ "a": { "Aliases": ["p-web-1", "web"] } }));
        assert_eq!(networks(&new)["b"]["GwPriority"], 1);
        assert_eq!(new["Hostname"], "h2");
        assert_eq!(new["HostConfig"]["RestartPolicy"]["Name"], "always");
        assert_eq!(old["HostConfig"]["RestartPolicy"], Value::Null, "it is a singleton");
        assert_eq!(check_version(&template(), 48), Ok(()));
        let refusal = check_version(&template(), 45).unwrap_err().to_string();
        assert_eq!(refusal, "gw_priority needs Docker Engine 28 or later");
    }

    #[test]
    fn an_early_check_keeps_what_the_file_and_the_image_say() {
        let check = |json: Value| serde_json::from_value::<Option<HealthConfig>>(json).unwrap();
        let (second, test) = (1_000_000_000_i64, ["CMD", "true"]);
        for (own, image, expected) in [
            (Value::Null, Value::Null, None),
            (Value::Null, serde_json::json!({"Test": test}), Some((30_000, 30 * second, second))),
            (
                serde_json::json!({"Interval": second}),
                serde_json::json!({"Test": test}),
                Some((1000, second, second / 5)),
            ),
            (
                serde_json::json!({"Test": test, "StartPeriod": 5 * second}),
                Value::Null,
                Some((30_000, 5 * second, second)),
            ),
            (serde_json::json!({"Test": ["NONE"]}), serde_json::json!({"Test": test}), None),
            (serde_json::json!({"Test": test}), serde_json::json!({"StartInterval": second}), None),
        ] {
            let mut changed = check(own.clone());
            let interval = check_early(&mut changed, check(image).as_ref());
            assert!(interval.is_some() || changed == check(own.clone()));
            let found = interval.zip(changed).map(|(usual, new)| {
                (usual, new.start_period.unwrap(), new.start_interval.unwrap())
            });
            assert_eq!(found, expected, "{own}");
        }
    }
}
