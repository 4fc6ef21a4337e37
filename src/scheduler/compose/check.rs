//! Checks that the parts of a project fit together. Inactive services aren't checked.

use std::collections::{BTreeMap, BTreeSet};

use crate::decode::suggestion;
use crate::{Error, MountType, Project, Service};

pub(crate) fn check(project: &Project) -> Result<(), Error> {
    check_resources(project)?;
    let mut container_names = BTreeMap::new();
    for service in project.services.values() {
        check_build(service, project)?;
        check_references(service, project)?;
        check_dependencies(service, project)?;
        check_numbers(service)?;
        check_targets(service)?;
        check_parts(service)?;
        check_health_test(service)?;
        let name = &service.container_name;
        if let Some(other) =
            container_names.insert(name, &service.name).filter(|_| !name.is_empty())
        {
            let message = format!("has the same container_name as {other}; change one of them");
            return Err(fault(service, "container_name", &message));
        }
    }
    check_cycles(project)
}

fn fault(service: &Service, key: &str, message: &str) -> Error {
    service.place(key).error(format!("the service {} {message}", service.name))
}

fn check_resources(project: &Project) -> Result<(), Error> {
    let fault =
        |path: String, message: &str| project.place(&path).error(format!("{path} {message}"));
    for (key, volume) in &project.volumes {
        let has = |option: &&str| project.places.has(&format!("volumes.{key}.{option}"));
        if let Some(option) = ["driver", "driver_opts", "labels"].into_iter().find(has)
            && volume.external
        {
            let message = "can't be set for an external volume; remove it";
            return Err(fault(format!("volumes.{key}.{option}"), message));
        }
    }
    let secrets = project.secrets.iter().map(|(key, secret)| {
        (format!("secrets.{key}"), &["file", "environment"][..], secret.external)
    });
    let configs = project.configs.iter().map(|(key, config)| {
        (format!("configs.{key}"), &["file", "environment", "content"][..], config.external)
    });
    for (path, sources, external) in secrets.chain(configs) {
        let given = sources.iter().filter(|key| project.places.has(&format!("{path}.{key}")));
        let count = given.count();
        if count > 1 || (count == 0 && !external) {
            return Err(fault(path, &format!("needs exactly one of: {}", sources.join(", "))));
        }
    }
    Ok(())
}

fn check_build(service: &Service, project: &Project) -> Result<(), Error> {
    let Some(build) = &service.build else {
        if service.image.is_empty() && service.provider.is_none() {
            return Err(fault(service, "image", "has neither `image` nor `build`; add one"));
        }
        return Ok(());
    };
    if !build.dockerfile.is_empty() && !build.dockerfile_inline.is_empty() {
        let message = "has both `dockerfile` and `dockerfile_inline`; remove one";
        return Err(fault(service, "build.dockerfile", message));
    }
    for other in build.additional_contexts.values().filter_map(|c| c.strip_prefix("service:")) {
        if project.services.get(other).is_none_or(|other| other.build.is_none()) {
            let message = format!("builds on {other:?}; name an active service that has `build`");
            return Err(fault(service, "build.additional_contexts", &message));
        }
    }
    let (platform, platforms) = (&service.platform, &build.platforms);
    if !platform.is_empty() && !platforms.is_empty() && !platforms.contains(platform) {
        let message = format!("isn't built for its platform; add {platform:?} to build.platforms");
        return Err(fault(service, "build.platforms", &message));
    }
    Ok(())
}

fn check_references(service: &Service, project: &Project) -> Result<(), Error> {
    if !service.network_mode.is_empty() && !service.networks.is_empty() {
        let message = "has both `network_mode` and `networks`; remove one";
        return Err(fault(service, "network_mode", message));
    }
    for name in service.networks.keys() {
        declared(service, &format!("networks.{name}"), name, &project.networks)?;
    }
    for name in service.models.keys() {
        declared(service, &format!("models.{name}"), name, &project.models)?;
    }
    for (at, mount) in service.volumes.iter().enumerate() {
        if mount.r#type == MountType::Volume && !mount.source.is_empty() {
            declared(service, &format!("volumes.{at}"), &mount.source, &project.volumes)?;
        }
    }
    for (at, config) in service.configs.iter().enumerate() {
        declared(service, &format!("configs.{at}"), &config.source, &project.configs)?;
    }
    let for_build = service.build.iter().flat_map(|build| &build.secrets);
    for (at, secret) in service.secrets.iter().chain(for_build).enumerate() {
        declared(service, &format!("secrets.{at}"), &secret.source, &project.secrets)?;
    }
    Ok(())
}

/// Checks that the top-level section with which `key` begins has `name`.
fn declared<T>(
    service: &Service,
    key: &str,
    name: &str,
    known: &BTreeMap<String, T>,
) -> Result<(), Error> {
    if known.contains_key(name) {
        return Ok(());
    }
    let section = key.split('.').next().unwrap_or(key);
    let cure = suggestion(name, known.keys().map(String::as_str)).unwrap_or_else(|| {
        let or_path = if section == "volumes" { ", or begin a path with ./" } else { "" };
        format!("declare it there{or_path}")
    });
    let message = format!("uses {name:?}, which the top-level `{section}` lacks; {cure}");
    Err(fault(service, key, &message))
}

fn check_dependencies(service: &Service, project: &Project) -> Result<(), Error> {
    for (name, dependency) in &service.depends_on {
        let message = match project.disabled_services.get(name) {
            _ if project.services.contains_key(name) => continue,
            Some(_) if !dependency.required => continue,
            Some(other) => format!(
                "depends on {name}, whose profile isn't active; add --profile {}, or write \
                 `required: false`",
                other.profiles.first().map_or("", String::as_str).escape_debug()
            ),
            None => {
                let cure = suggestion(name, project.services.keys().map(String::as_str));
                let cure = cure.as_deref().unwrap_or("add it, or remove the dependency");
                format!("depends on {name:?}, which is no service; {cure}")
            }
        };
        return Err(fault(service, &format!("depends_on.{name}"), &message));
    }
    Ok(())
}

fn check_numbers(service: &Service) -> Result<(), Error> {
    fn differs<T: Copy + Default + PartialEq>(own: T, other: Option<T>) -> bool {
        own != T::default() && other.is_some_and(|other| other != own)
    }
    let deploy = service.deploy.as_ref();
    let replicas = deploy.and_then(|deploy| deploy.replicas);
    let limits = deploy.and_then(|deploy| deploy.resources.limits.as_ref());
    let reserved = deploy.and_then(|deploy| deploy.resources.reservations.as_ref());
    let conflicts = [
        ("scale", "replicas", service.scale.zip(replicas).is_some_and(|(a, b)| a != b)),
        ("cpus", "resources.limits.cpus", differs(service.cpus, limits.map(|l| l.cpus))),
        (
            "mem_limit",
            "resources.limits.memory",
            differs(service.mem_limit, limits.map(|l| l.memory)),
        ),
        (
            "pids_limit",
            "resources.limits.pids",
            differs(service.pids_limit, limits.map(|l| l.pids)),
        ),
        (
            "mem_reservation",
            "resources.reservations.memory",
            differs(service.mem_reservation, reserved.map(|r| r.memory)),
        ),
    ];
    if let Some((key, other, _)) = conflicts.iter().find(|(_, _, differ)| *differ) {
        let message = format!("has a `{key}` that differs from `deploy.{other}`; set only that");
        return Err(fault(service, key, &message));
    }
    let key = if service.scale.is_some() { "scale" } else { "deploy.replicas" };
    match service.scale.or(replicas) {
        Some(..0) => Err(fault(service, key, "has a negative number of replicas; write 0 or more")),
        Some(2..) if !service.container_name.is_empty() => {
            Err(fault(service, key, "has several replicas with one name; remove `container_name`"))
        }
        _ => Ok(()),
    }
}

fn check_targets(service: &Service) -> Result<(), Error> {
    let in_memory = service.tmpfs.iter().filter_map(|entry| entry.split(':').next());
    let mounts = service.volumes.iter().map(|mount| mount.target.as_str());
    let mut targets = BTreeSet::new();
    match in_memory.chain(mounts).find(|target| !targets.insert(*target)) {
        Some(target) => {
            Err(fault(service, "tmpfs", &format!("mounts {target:?} twice; remove one mount")))
        }
        None => Ok(()),
    }
}

fn check_parts(service: &Service) -> Result<(), Error> {
    let reserved = service.deploy.iter().filter_map(|d| d.resources.reservations.as_ref());
    let requests = reserved.flat_map(|reserved| &reserved.devices);
    let requests = requests.map(|request| ("deploy.resources.reservations.devices", request));
    for (key, request) in requests.chain(service.gpus.iter().map(|request| ("gpus", request))) {
        if request.count != 0 && !request.device_ids.is_empty() {
            return Err(fault(service, key, "has both `count` and `device_ids`; remove one"));
        }
    }
    let watches = || service.develop.iter().flat_map(|develop| &develop.watch);
    if watches().any(|w| w.path.is_empty() || (w.target.is_empty() && w.action.starts_with("sync")))
    {
        let message = "has a watch without a `path`, or a sync without a `target`; add it";
        return Err(fault(service, "develop.watch", message));
    }
    let hooks = service.post_start.iter().map(|hook| ("post_start", hook));
    let hooks = hooks.chain(service.pre_stop.iter().map(|hook| ("pre_stop", hook)));
    for (key, hook) in hooks.chain(watches().map(|watch| ("develop.watch", &watch.exec))) {
        if !hook.image.is_empty() || hook.per_replica {
            let message = "has `image` or `per_replica` outside of `pre_start`; remove it";
            return Err(fault(service, key, message));
        }
    }
    Ok(())
}

fn check_health_test(service: &Service) -> Result<(), Error> {
    let kind = service.healthcheck.as_ref().and_then(|check| check.test.first());
    if kind.is_none_or(|kind| matches!(kind.as_str(), "CMD" | "CMD-SHELL" | "NONE")) {
        return Ok(());
    }

    let message = "has a healthcheck.test that doesn't begin with CMD, CMD-SHELL or NONE; put \"CMD\" before the program";
    Err(fault(service, "healthcheck.test", message))
}

/// Searches depth first, with a stack of its own, because a chain may be long.
fn check_cycles(project: &Project) -> Result<(), Error> {
    let (mut entered, mut finished) = (BTreeSet::new(), BTreeSet::new());
    for start in project.services.values() {
        if !entered.insert(&start.name) {
            continue;
        }
        let mut stack = vec![(start, start.depends_on.keys())];
        while let Some((service, dependencies)) = stack.last_mut() {
            let service = *service;
            let Some(name) = dependencies.next() else {
                finished.insert(&service.name);
                stack.pop();
                continue;
            };
            let Some(next) = project.services.get(name) else { continue };
            if entered.insert(name) {
                stack.push((next, next.depends_on.keys()));
            } else if !finished.contains(name) {
                let names = stack.iter().map(|(service, _)| service.name.as_str());
                let cycle: Vec<_> = names.skip_while(|other| other != name).collect();
                let cycle = cycle.join(" -> ");
                let message = format!("closes a cycle: {cycle} -> {name}; remove one dependency");
                return Err(fault(service, &format!("depends_on.{name}"), &message));
            }
        }
    }
    Ok(())
}
