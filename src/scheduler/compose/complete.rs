//! Adds what follows from a decoded project: names, the default network, implied dependencies,
//! the active profiles, and the contents of `env_file` and `label_file`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::StoredSecrets;
use crate::context::Context;
use crate::locate::warn_of_unused;
use crate::syntax::env_file;
use crate::{Dependency, Error, Mapping, Project, Service, Usage, Variables};

/// Adds the default network, the resources' names and what each service's keys imply.
pub(crate) fn add_implied(project: &mut Project, context: &mut Context<'_>) -> Result<(), Error> {
    for service in project.services.values_mut() {
        // An empty `network_mode` also keeps a service out of the default network.
        let has_mode = service.places.has("network_mode");
        if service.networks.is_empty() && !has_mode && service.provider.is_none() {
            service.networks.insert("default".to_owned(), None);
        }
        if let Some(build) = &mut service.build
            && !service.places.has("build.dockerfile")
            && !service.places.has("build.dockerfile_inline")
        {
            "Dockerfile".clone_into(&mut build.dockerfile);
        }
        if let Some(deploy) = &mut service.deploy {
            deploy.replicas = deploy.replicas.or(service.scale);
        }
        for hook in service.pre_start.iter_mut().filter(|hook| hook.image.is_empty()) {
            context.spend(0, service.image.len(), &service.places.get("pre_start"))?;
            hook.image.clone_from(&service.image);
        }
        add_dependencies(service);
    }
    project.networks.entry("default".to_owned()).or_default();
    let mut name = |section: &str, key: &str, name: &mut String, external: bool| {
        let path = format!("{section}.{key}.name");
        if !project.places.has(&path) && name.is_empty() {
            *name = if external { key.to_owned() } else { format!("{}_{key}", project.name) };
        } else if name.is_empty() {
            context
                .warn(&project.places.get(&path), format!("{path} is empty; set it, or remove it"));
        }
        context.spend(0, name.len(), &project.places.get(&path))
    };
    for (key, network) in &mut project.networks {
        name("networks", key, &mut network.name, network.external)?;
    }
    for (key, volume) in &mut project.volumes {
        name("volumes", key, &mut volume.name, volume.external)?;
    }
    for (key, secret) in &mut project.secrets {
        name("secrets", key, &mut secret.name, secret.external)?;
    }
    for (key, config) in &mut project.configs {
        name("configs", key, &mut config.name, config.external)?;
    }
    Ok(())
}

fn add_dependencies(service: &mut Service) {
    let before_colon = |text: &String| text.split(':').next().unwrap_or_default().to_owned();
    let links = service.links.iter().map(|link| ("links", before_colon(link)));
    let namespaces = [
        ("network_mode", &service.network_mode),
        ("ipc", &service.ipc),
        ("pid", &service.pid),
        ("uts", &service.uts),
    ];
    let shared = namespaces
        .into_iter()
        .filter_map(|(key, mode)| Some((key, mode.strip_prefix("service:")?.to_owned())));
    let lenders = service.volumes_from.iter().filter(|from| !from.starts_with("container:"));
    let lenders = lenders.map(|from| ("volumes_from", before_colon(from)));
    for (key, name) in links.chain(shared).chain(lenders) {
        if !service.depends_on.contains_key(&name) {
            service.places.0.insert(format!("depends_on.{name}"), service.places.get(key));
            let restart = key != "volumes_from";
            let dependency = Dependency { restart, required: true, ..Dependency::default() };
            service.depends_on.insert(name, dependency);
        }
    }
}

/// Disables the services of inactive profiles.
///
/// A named service activates its profiles for itself and for what it depends on.
pub(crate) fn select_profiles(project: &mut Project, named: &[String]) {
    let is_active = |service: &Service, active: &BTreeSet<&String>| {
        service.profiles.is_empty() || service.profiles.iter().any(|p| active.contains(p))
    };
    if project.profiles.iter().any(|profile| profile == "*") {
        return;
    }
    let given: BTreeSet<_> = project.profiles.iter().collect();
    let mut pending: Vec<_> = named.iter().filter_map(|name| project.services.get(name)).collect();
    let mut widened = given.clone();
    widened.extend(pending.iter().filter(|s| !is_active(s, &given)).flat_map(|s| &s.profiles));
    let mut active = BTreeSet::new();
    while let Some(service) = pending.pop() {
        if is_active(service, &widened) && active.insert(service.name.clone()) {
            pending.extend(service.depends_on.keys().filter_map(|name| project.services.get(name)));
        }
    }
    let inactive = |name: &String, s: &mut Service| !active.contains(name) && !is_active(s, &given);
    let profiles = widened.into_iter().cloned().collect();
    project.disabled_services = project.services.extract_if(.., inactive).collect();
    project.profiles = profiles;
}

/// What the variables of a service may come from.
pub(crate) struct Outer<'a> {
    /// Those of the shell, the cluster and `.env`.
    pub(crate) variables: &'a Mapping,
    pub(crate) secrets: &'a StoredSecrets,
    /// The project's folder.
    pub(crate) folder: &'a Path,
    /// The `env_file` of all services.
    pub(crate) env_files: BTreeSet<PathBuf>,
    /// The result of [`askers`].
    pub(crate) askers: BTreeMap<String, BTreeSet<String>>,
}

impl Outer<'_> {
    /// Whether a secret that doesn't stand for the `env_file` at `path` still replaces its line with that name.
    fn replaces_line(&self, name: &str, service: &str, path: &Path) -> bool {
        let Some(secret) = self.secrets.0.get(name) else { return false };
        let is_default_file = path == self.folder.join(".env");
        match &secret.file {
            Some(file) => {
                is_default_file
                    && !self.env_files.contains(&crate::StoredSecret::path_of(self.folder, file))
            }
            // A line with the name of another service's secret is a namesake.
            None => {
                is_default_file || self.askers.get(name).is_none_or(|all| all.contains(service))
            }
        }
    }
}

/// For each stored secret, the services that name it in the Compose file.
pub(crate) fn askers(
    project: &Project,
    secrets: &StoredSecrets,
    usage: &Usage,
) -> BTreeMap<String, BTreeSet<String>> {
    let mut askers = BTreeMap::<String, BTreeSet<String>>::new();
    for (name, service) in project.services.iter().chain(&project.disabled_services) {
        let filled = usage.of_service(name).filled;
        let passed = service.environment.iter().filter(|(_, value)| value.is_none());
        let mounted = service.secrets.iter().filter_map(|own| project.secrets.get(&own.source));
        let mounted = mounted.flat_map(|secret| [&secret.name, &secret.environment]);
        let asked = filled.iter().chain(passed.map(|(variable, _)| variable)).chain(mounted);
        for secret in asked.filter(|secret| secrets.0.contains_key(*secret)) {
            askers.entry(secret.clone()).or_default().insert(name.clone());
        }
    }
    askers
}

/// Gives the variables without values those of the project, and reads the service's files.
pub(crate) fn read_variables(
    service: &mut Service,
    outer: &Outer<'_>,
    context: &mut Context<'_>,
) -> Result<(), Error> {
    let mut inherit = |variables: &mut Variables| {
        variables.iter_mut().filter(|(_, value)| value.is_none()).try_for_each(|(name, value)| {
            *value = outer.variables.get(name).cloned();
            context.usage.note(name, value.as_deref(), false);
            context.spend(0, value.as_ref().map_or(0, String::len), &service.places.get(""))
        })
    };
    inherit(&mut service.environment)?;
    if let Some(build) = &mut service.build {
        inherit(&mut build.args)?;
        build.args.retain(|_, value| value.is_some());
    }

    let from_files = if context.omitted.env_files {
        Mapping::new()
    } else {
        read_env_files(service, outer, context)?
    };
    for (name, value) in from_files {
        if !value.is_empty() && !service.environment.contains_key(&name) {
            context.usage.present().from_files.insert(name.clone());
        }
        service.environment.entry(name).or_insert(Some(value));
    }

    let mut labels = Mapping::new();
    for path in &service.label_file {
        let source = context.read(Path::new(path), Some(&service.place("label_file")))?;
        let mut added = Mapping::new();
        env_file::parse(&source, &[&labels], &mut added, context)?;
        labels.extend(added);
    }
    labels.append(&mut service.labels);
    service.labels = labels;
    Ok(())
}

/// Returns the variables of a service's `env_file`. A secret that was read from such a file replaces its line, and also
/// stands for it where the file, or the line, is missing.
fn read_env_files(
    service: &Service,
    outer: &Outer<'_>,
    context: &mut Context<'_>,
) -> Result<Mapping, Error> {
    let own = service.environment.iter();
    let own: Mapping =
        own.filter_map(|(name, value)| Some((name.clone(), value.clone()?))).collect();
    // As in Compose, the shell replaces no line of such a file. Only `NAME=` empties a stored one, which `up` has to be told to accept.
    let value = |name: &String| {
        let stored = outer.secrets.0.get(name)?.text()?;
        let is_emptied = outer.variables.get(name).is_some_and(String::is_empty);
        Some((name.clone(), if is_emptied { "" } else { stored }.to_owned()))
    };
    let mut variables = Mapping::new();
    let mut replaced = Mapping::new();

    for (at, file) in service.env_file.iter().enumerate() {
        let path = Path::new(&file.path);
        let stored = outer.secrets.of_file(outer.folder, path);
        if context.files.has(path) || file.required && stored.is_empty() {
            let source = context.read(path, Some(&service.place(&format!("env_file.{at}"))))?;
            let parse = if file.format == "raw" { env_file::parse_raw } else { env_file::parse };
            parse(&source, &[outer.variables, &own], &mut variables, context)?;
        } else if stored.is_empty() {
            context.usage.present().lacks_env_file = true;
        }

        let named = variables.keys().filter(|name| outer.replaces_line(name, &service.name, path));
        let secrets: Mapping = named.chain(stored).filter_map(value).collect();
        let used = context.usage.present();
        for (name, value) in
            secrets.iter().filter(|(name, _)| !service.environment.contains_key(*name))
        {
            let names = if value.is_empty() { &mut used.blank } else { &mut used.stored_lines };
            names.insert(name.clone());
        }
        warn_of_unused(path, &variables, &secrets, context);
        let lines = variables
            .iter()
            .filter(|(name, own)| secrets.get(*name).is_some_and(|new| new != *own));
        replaced.extend(lines.map(|(name, own)| (name.clone(), own.clone())));
        let bytes = secrets.values().map(String::len).sum();
        context.spend(0, bytes, &service.places.get(""))?;
        variables.extend(secrets);
    }

    // One service must not get the password of another.
    for (name, own) in replaced {
        if context
            .replaced_lines
            .insert(name.clone(), own.clone())
            .is_some_and(|other| other != own)
        {
            return Err(service.place("env_file").error(format!(
                "the secret {name} would replace different values in the env_file of several services; remove it, and \
                 store it for one file with \"portolan secret set --from-env-file FILE {name}\""
            )));
        }
    }
    Ok(variables)
}
