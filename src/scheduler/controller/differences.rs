//! What a version has changed (pure).
//!
//! Any text of a template may have a secret in it, also a command. So only the names of its parts are shown.

use std::collections::{BTreeMap, BTreeSet};

use client::{Raw, Record as _};
use fleet_commands::{edition, is_same};
use fleet_types::api::Deployment;
use fleet_types::overview::Difference;
use fleet_types::template::Template;
use fleet_types::{Project, Service, Version};
use serde_json::Value;

/// Maximum number of differences of a version.
const DIFFERENCES_MAX: usize = 100;
/// Maximum number of settings that [`Version::details`] names for a service, and the length of each in characters.
const DETAILS_MAX: usize = 4;
const DETAIL_CHARS_MAX: usize = 50;
/// Maximum number of settings that `up` names for a service.
const SUMMARY_PARTS_MAX: usize = 30;
/// What stands for a value that may be a secret.
const HIDDEN: &str = "(hidden)";
/// The number of digits of an image's id that people compare.
const ID_DIGITS: usize = 12;

/// The settings of a service by name. The flag says whether a value may be shown.
type Settings = BTreeMap<String, (String, bool)>;

pub(crate) fn of<'a>(
    history: &[Version],
    number: u64,
    blob: &dyn Fn(&str) -> Option<&'a Raw>,
) -> Option<Vec<Difference>> {
    let at = history.iter().position(|version| version.number == number)?;
    let services = |version: &Version| Some(edition(blob(&version.blob)?)?.services);
    let (new, old) = (services(&history[at])?, history[..at].last().and_then(services));
    let old = old.unwrap_or_default();
    let mut all = Vec::new();
    for name in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
        all.extend(compare(name, [old.get(name), new.get(name)], blob));
    }
    all.truncate(DIFFERENCES_MAX);
    Some(all)
}

/// The differences between two states of a service. If it is added or removed, only its image is named.
fn compare<'a>(
    name: &str,
    states: [Option<&Service>; 2],
    blob: &dyn Fn(&str) -> Option<&'a Raw>,
) -> Vec<Difference> {
    let [before, after] = states.map(|service| service.map(|service| settings(service, blob)));
    let is_whole = before.is_none() || after.is_none();
    let [before, after] = [before, after].map(Option::unwrap_or_default);

    let mut all = Vec::new();
    for what in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
        let both = [before.get(what), after.get(what)];
        if both[0] == both[1] || (is_whole && what != "image") {
            continue;
        }
        let shown = |(text, is_open): &(String, bool)| {
            if *is_open { text.clone() } else { HIDDEN.to_owned() }
        };
        let [before, after] = both.map(|setting| setting.map_or_default(shown));
        all.push(Difference { service: name.to_owned(), what: what.clone(), before, after });
    }
    all
}

/// The [`Version::details`] of the newest version. The first one of a project has nothing to be compared with.
pub(crate) fn details<'a>(
    history: &[Version],
    blob: &dyn Fn(&str) -> Option<&'a Raw>,
) -> BTreeMap<String, String> {
    let [.., _, newest] = history else { return BTreeMap::new() };
    let all = of(history, newest.number, blob).unwrap_or_default();
    let of_service = |name: &String| {
        let own = all.iter().filter(|difference| difference.service == *name);
        let mut words: Vec<_> = own.filter_map(detail).collect();
        let more = words.len().saturating_sub(DETAILS_MAX);
        words.truncate(DETAILS_MAX);
        words.extend((more > 0).then(|| format!("{more} more")));
        (!words.is_empty()).then(|| (name.clone(), words.join(", ")))
    };
    newest.changes.keys().filter_map(of_service).collect()
}

/// What a deployment changes in each of its services, with the origin of a new image.
pub(crate) fn summaries<'a>(
    before: &Project,
    after: &Project,
    deployment: &Deployment,
    blob: &dyn Fn(&str) -> Option<&'a Raw>,
) -> BTreeMap<String, String> {
    let mut summaries = BTreeMap::new();
    for name in deployment.services.keys() {
        let old = before.services.get(name);
        let Some(new) = after.services.get(name).filter(|new| new.one_off_of.is_none()) else {
            continue;
        };
        if is_same(old, Some(new)) {
            continue;
        }

        let origin = deployment.origins.get(name).map_or("as before", String::as_str);
        let image = format!("image {} ({origin})", new.image.name);
        let words = match old {
            Some(old) => changed_parts(name, [old, new], image, blob),
            None => vec![format!("new, with {image}")],
        };
        summaries.insert(name.clone(), words.join(", "));
    }
    summaries
}

/// The parts of a service that differ, each in a few words. `image` stands for a new image.
fn changed_parts<'a>(
    service: &str,
    [old, new]: [&Service; 2],
    image: String,
    blob: &dyn Fn(&str) -> Option<&'a Raw>,
) -> Vec<String> {
    let mut words = Vec::new();
    if old.image.name != new.image.name || old.image.id != new.image.id {
        words.push(image);
    }

    let others = compare(service, [Some(old), Some(new)], blob).into_iter();
    let others = others.filter(|difference| !["image", "image id"].contains(&&*difference.what));
    words.extend(others.filter_map(|difference| detail(&difference)));
    if words.is_empty() {
        words.push("other settings".to_owned());
    }
    if words.len() > SUMMARY_PARTS_MAX {
        let more = words.drain(SUMMARY_PARTS_MAX..).count();
        words.push(format!("{more} more"));
    }
    words
}

/// A difference in a few words. The history names the image anyway.
fn detail(Difference { what, before, after, .. }: &Difference) -> Option<String> {
    let text = match (what.as_str(), after.as_str()) {
        ("image", _) => return before.is_empty().then(|| "added".to_owned()),
        (_, "") => format!("no {what}"),
        (_, HIDDEN) => what.clone(),
        _ => format!("{what} {after}"),
    };
    Some(text.chars().take(DETAIL_CHARS_MAX).collect())
}

/// The settings whose values may be shown.
fn open_settings(service: &Service) -> [(&'static str, String); 12] {
    let list = |all: Vec<String>| all.join(", ");
    let id: String =
        service.image.id.trim_start_matches("sha256:").chars().take(ID_DIGITS).collect();
    let Service { placement, reach, routes, .. } = service;
    [
        ("image", service.image.name.clone()),
        ("image id", id),
        (
            "replicas",
            if service.is_global { "global".to_owned() } else { service.replicas.to_string() },
        ),
        ("constraints", list(placement.constraints.iter().map(ToString::to_string).collect())),
        ("named volumes", list(placement.volumes.iter().cloned().collect())),
        (
            "volumes of each replica",
            list(placement.copy_volumes.keys().map(|pattern| pattern.0.clone()).collect()),
        ),
        ("networks", list(reach.networks.keys().cloned().collect())),
        ("depends on", list(service.depends_on.keys().cloned().collect())),
        (
            "ingress",
            list(routes.iter().map(|route| format!("{}{}", route.host, route.path)).collect()),
        ),
        ("x-store", if service.uses_store { "true".to_owned() } else { String::new() }),
        ("balanced ports", if reach.balances_ports { "on".to_owned() } else { String::new() }),
        ("schedule", service.cron.iter().map(|cron| cron.schedule.as_str()).collect()),
    ]
}

fn settings<'a>(service: &Service, blob: &dyn Fn(&str) -> Option<&'a Raw>) -> Settings {
    let Service { placement, reach, routes, .. } = service;
    let open = open_settings(service);
    let mut all: Settings =
        open.into_iter().map(|(what, value)| (what.to_owned(), (value, true))).collect();
    // Several fields may come from one key of the Compose file.
    let mut hide = |what: String, value: String| {
        let (text, is_open) = all.entry(what).or_default();
        text.push_str(&value);
        *is_open = false;
    };
    hide("rules for updates".to_owned(), format!("{:?}", (&service.update, &service.rollback)));
    hide("autoscaling, healing or backups".to_owned(), format!("{:?}", service.upkeep));
    hide("reservations".to_owned(), format!("{:?}", placement.reserved));
    let options = routes.iter().filter(|route| route.has_options()).map(|route| &route.options);
    hide("options of routes".to_owned(), format!("{:?}", options.collect::<Vec<_>>()));
    for route in routes.iter().filter(|route| route.inherits_nothing) {
        hide("options of routes".to_owned(), route.url());
    }
    hide("ports".to_owned(), format!("{:?}", reach.ports));
    let template = blob(&service.template).and_then(|raw| Template::decode(&raw.0).ok());
    let Template { request, deliveries, primary, .. } = template.unwrap_or_default();
    if let Some(commands) = primary {
        hide("x-primary".to_owned(), serde_json::to_string(&commands).unwrap_or_default());
    }
    // A mount that becomes a travelling file leaves the request, but the service still has volumes.
    hide("volumes".to_owned(), String::new());
    for delivery in deliveries {
        hide(
            format!("file {}", delivery.target),
            serde_json::to_string(&delivery).unwrap_or_default(),
        );
    }
    for (name, value) in request {
        match (name.as_str(), value) {
            ("Env", Value::Array(variables)) => {
                for variable in variables.iter().filter_map(Value::as_str) {
                    let name = variable.split('=').next().unwrap_or_default();
                    hide(format!("variable {name}"), variable.to_owned());
                }
            }
            ("HostConfig", Value::Object(fields)) => {
                for (name, value) in fields {
                    hide(compose_key(&name), value.to_string());
                }
            }
            (_, value) => hide(compose_key(&name), value.to_string()),
        }
    }
    all
}

/// The key of a Compose file from which a field of the Engine's request comes.
fn compose_key(field: &str) -> String {
    let key = match field {
        "Binds" | "Mounts" => "volumes",
        "CgroupnsMode" => "cgroup",
        "Cmd" => "command",
        "CpuRealtimePeriod" => "cpu_rt_period",
        "CpuRealtimeRuntime" => "cpu_rt_runtime",
        "CpusetCpus" => "cpuset",
        "DeviceRequests" => "devices",
        "DnsOptions" => "dns_opt",
        "ExposedPorts" => "expose",
        "IpcMode" => "ipc",
        "LogConfig" => "logging",
        "MaskedPaths" | "ReadonlyPaths" => "security_opt",
        "Memory" => "mem_limit",
        "MemoryReservation" => "mem_reservation",
        "MemorySwap" => "memswap_limit",
        "MemorySwappiness" => "mem_swappiness",
        "NanoCpus" => "cpus",
        "OpenStdin" | "StdinOnce" | "AttachStdin" => "stdin_open",
        "PidMode" => "pid",
        "PortBindings" => "ports",
        "ReadonlyRootfs" => "read_only",
        "RestartPolicy" => "restart",
        "StopTimeout" => "stop_grace_period",
        "UTSMode" => "uts",
        _ if field.starts_with("Blkio") => "blkio_config",
        _ => return snake_case(field),
    };
    key.to_owned()
}

fn snake_case(field: &str) -> String {
    let mut key = String::new();
    for letter in field.chars() {
        if letter.is_ascii_uppercase() && !key.is_empty() {
            key.push('_');
        }
        key.push(letter.to_ascii_lowercase());
    }
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_have_the_names_of_the_compose_file_and_stay_hidden() {
        let mut template = Template::default();
        let host = serde_json::json!({"Binds": ["/a:/a"], "Mounts": [{"Target": "/b"}], "Memory": 1, "CapAdd": []});
        template.request.insert("HostConfig".to_owned(), host);
        template.request.insert("WorkingDir".to_owned(), Value::Null);
        let raw = Raw::of(&template);
        let all = settings(&Service::default(), &|_| Some(&raw));
        for key in ["volumes", "mem_limit", "cap_add", "working_dir"] {
            assert!(matches!(all.get(key), Some((_, false))), "{key}: {all:?}");
        }
        assert!(all["volumes"].0.contains("/a") && all["volumes"].0.contains("/b"));
    }
}
