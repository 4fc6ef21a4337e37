//! Recognizes a proxy, and a service behind one, by their templates.

use fleet_types::Service;
use fleet_types::labels;
use fleet_types::template::Template;
use serde_json::{Map, Value};

/// What the image names of the proxies themselves begin with. They often have labels for their own pages.
const PROXIES: [&str; 3] = ["traefik", "caddy-docker-proxy", "nginx-proxy"];

/// Whether the containers have labels or variables for a proxy that reads Docker's socket.
pub(super) fn is_behind_proxy(template: &Template) -> bool {
    let image = last_part(&template.image.name);
    labels::is_for_proxy(labels_of(template), texts(&template.request, "Env"))
        && !PROXIES.iter().any(|proxy| image.starts_with(proxy))
        && !is_proxy(template)
}

/// Whether the containers run such a proxy. The socket alone doesn't show that, because monitors mount it too.
pub(super) fn is_proxy(template: &Template) -> bool {
    // With this setting, Traefik may also reach the socket through another container.
    if has_traefik_setting(template, "providers.docker") {
        return true;
    }

    let request = &template.request;
    let program = texts(request, "Entrypoint").chain(texts(request, "Cmd")).next();
    let mut names = program.into_iter().chain([template.image.name.as_str()]).map(last_part);
    names.any(|name| PROXIES.iter().any(|proxy| name.contains(proxy))) && mounts_socket(template)
}

/// Whether an argument or a variable sets this option of Traefik, or one below it. `option` is in lower case.
pub(super) fn has_traefik_setting(template: &Template, option: &str) -> bool {
    let argument = format!("--{option}");
    let variable = format!("traefik_{}", option.replace('.', "_"));
    let all =
        ["Entrypoint", "Cmd", "Env"].into_iter().flat_map(|key| texts(&template.request, key));
    all.map(str::to_lowercase).any(|text| {
        let is_off = text == format!("{argument}=false") || text == format!("{variable}=false");
        !is_off && (text.contains(&argument) || text.starts_with(&variable))
    })
}

/// The networks in which a proxy may connect to a service. Without Traefik's label, it may choose any.
pub(super) fn proxied_networks<'a>(service: &'a Service, template: &Template) -> Vec<&'a str> {
    let networks = &service.reach.networks;
    let label = labels_of(template).find(|(name, _)| *name == "traefik.docker.network");
    match label.and_then(|(_, chosen)| networks.get_key_value(chosen)) {
        Some((chosen, _)) => vec![chosen.as_str()],
        None => networks.keys().map(String::as_str).collect(),
    }
}

pub(super) fn labels_of(template: &Template) -> impl Iterator<Item = (&str, &str)> {
    let all = template.request.get("Labels").and_then(Value::as_object).into_iter().flatten();
    all.filter_map(|(name, value)| Some((name.as_str(), value.as_str()?)))
}

pub(super) fn uses_host_network(template: &Template) -> bool {
    template.request.get("HostConfig").is_some_and(|host| host["NetworkMode"] == "host")
}

fn mounts_socket(template: &Template) -> bool {
    let Some(host) = template.request.get("HostConfig").and_then(Value::as_object) else {
        return false;
    };

    let short = texts(host, "Binds").filter_map(|bind| bind.split(':').next());
    let long = host.get("Mounts").and_then(Value::as_array).into_iter().flatten();
    let mut sources = short.chain(long.filter_map(|mount| mount["Source"].as_str()));
    sources.any(|source| source.ends_with("/docker.sock"))
}

fn texts<'a>(object: &'a Map<String, Value>, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    object.get(key).and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str)
}

fn last_part(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}
