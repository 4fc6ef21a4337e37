//! The entrance of the loader, which runs its steps in order.

use std::path::{Path, PathBuf};

use crate::assemble::{Scope, assemble};
use crate::complete::Outer;
use crate::context::{Context, Disk, Files};
use crate::locate::{Location, NAME_VARIABLE, STDIN, given_name, written_name};
use crate::syntax::interpolate::interpolate;
use crate::tree::{Entries, Node};
use crate::usage::Part;
use crate::{Error, Mapping, Omitted, Options, Project, check, complete, decode};

/// Loads a project with all its active services. [`Project::select`] narrows it.
///
/// # Errors
///
/// There is no Compose file, or a file is unreadable or wrong. The `env_file` of a service counts only if the options name
/// no service, that one, or one that depends on it.
pub fn load(options: &Options) -> Result<Project, Error> {
    load_from(&Disk, options)
}

/// The same without some steps.
///
/// # Errors
///
/// Those of [`load`].
pub fn load_without(options: &Options, omitted: Omitted) -> Result<Project, Error> {
    let context = &mut Context::new(&Disk, &options.current_dir);
    context.omitted = omitted;
    load_in(options, context)
}

/// Returns the variables of the shell, the cluster and `.env`. It needs no Compose file.
///
/// # Errors
///
/// A file of variables is unreadable or wrong.
pub fn variables(options: &Options) -> Result<Mapping, Error> {
    Ok(Location::find(options, &mut Context::new(&Disk, &options.current_dir))?.variables)
}

/// Loads a project without reading `env_file` and `label_file`, for a command that creates no container. A
/// deployment may delete a file with secrets after `up`, and must still be able to stop.
///
/// # Errors
///
/// Those of [`load`].
pub fn load_outline(options: &Options) -> Result<Project, Error> {
    let mut project = outline(options, &mut Context::new(&Disk, &options.current_dir))?;
    project.drop_unused();
    Ok(project)
}

/// Returns the project's name. It needs no Compose file if `-p` or a variable gives the name, and
/// otherwise only one that is valid YAML.
///
/// # Errors
///
/// The name is invalid, or it has to come from files that are missing or wrong.
pub fn project_name(options: &Options) -> Result<String, Error> {
    if let Some(name) = given_name(options, &options.environment)? {
        return Ok(name);
    }
    let context = &mut Context::new(&Disk, &options.current_dir);
    let location = Location::find(options, context)?;
    match given_name(options, &location.variables)? {
        Some(name) => Ok(name),
        None => location.name_from_files(&location.read(options, context)?, context),
    }
}

/// Whether the project has its name only from its folder: no flag, variable or `name` gives one.
///
/// # Errors
///
/// Those of [`project_name`].
pub fn is_named_after_folder(options: &Options) -> Result<bool, Error> {
    if given_name(options, &options.environment)?.is_some() {
        return Ok(false);
    }
    let context = &mut Context::new(&Disk, &options.current_dir);
    let location = Location::find(options, context)?;
    Ok(given_name(options, &location.variables)?.is_none()
        && written_name(&location.read(options, context)?).is_none())
}

/// Returns the folder in which the project's relative paths begin.
///
/// # Errors
///
/// A file of variables is unreadable or wrong.
pub fn project_folder(options: &Options) -> Result<PathBuf, Error> {
    Ok(Location::find(options, &mut Context::new(&Disk, &options.current_dir))?.folder)
}

/// Returns the text of a top-level key with `x-`, without loading the project. The last file that has the key counts.
///
/// # Errors
///
/// The value is no text, or a file mentions the key and can't be read. The mistakes of other projects are no error, so
/// that commands with `-p` work in spite of them.
pub fn extension_text(options: &Options, key: &str) -> Result<Option<String>, Error> {
    read_extension(options, key)
        .or_else(|error| if mentions(options, key) { Err(error) } else { Ok(None) })
}

/// Whether a Compose file of the project has this text, whatever is wrong with it or with `.env`.
fn mentions(options: &Options, key: &str) -> bool {
    let context = &mut Context::new(&Disk, &options.current_dir);
    let location = Location::find(options, context)
        .or_else(|_error| Location::find(&without_env_files(options), context));

    let has_key =
        |path: &PathBuf| context.read(path, None).is_ok_and(|file| file.text.contains(key));
    options.stdin.as_ref().is_some_and(|text| text.contains(key))
        || location.is_ok_and(|location| location.files.iter().any(has_key))
}

/// Makes sure that a key which [`extension_text`] has not found is in no file of the project. The files need not be valid.
///
/// # Errors
///
/// A Compose file is missing or can't be read, or a wrong file of variables may name other Compose files.
pub fn check_readable(options: &Options) -> Result<(), Error> {
    let context = &mut Context::new(&Disk, &options.current_dir);
    let location = match Location::find(options, context) {
        Ok(location) => location,
        Err(error) if Location::may_depend_on_env_file(options, context) => return Err(error),
        Err(_) => Location::find(&without_env_files(options), context)?,
    };

    let mut on_disk = location.files.iter().filter(|path| *path != Path::new(STDIN));
    on_disk.try_for_each(|path| context.read(path, None).map(drop))
}

fn without_env_files(options: &Options) -> Options {
    let mut plain = Options { env_files: Vec::new(), ..options.clone() };
    plain.environment.remove("COMPOSE_ENV_FILES");
    plain.environment.insert("COMPOSE_DISABLE_ENV_FILE".to_owned(), "1".to_owned());
    plain
}

fn read_extension(options: &Options, key: &str) -> Result<Option<String>, Error> {
    let context = &mut Context::new(&Disk, &options.current_dir);
    let location = Location::find(options, context)?;
    let files = location.read(options, context)?;
    let documents = files.iter().flat_map(|(_, documents)| documents);
    let Some(node) = documents.filter_map(|document| document.root.get(key)).next_back() else {
        return Ok(None);
    };

    let text = node.scalar().ok_or_else(|| node.error(format!("{key} must be a name")))?;
    Ok(Some(interpolate(&text, &[&location.variables], &node.place, context)?))
}

pub(crate) fn load_from(files: &dyn Files, options: &Options) -> Result<Project, Error> {
    load_in(options, &mut Context::new(files, &options.current_dir))
}

fn load_in(options: &Options, context: &mut Context<'_>) -> Result<Project, Error> {
    let mut project = outline(options, context)?;
    // An unknown name is left to the selection, which has the error for it.
    let needed = project.selected_names(&options.services, true).unwrap_or_default();
    let env_files = project.services.values().flat_map(|service| &service.env_file);
    let outer = Outer {
        env_files: env_files.map(|file| PathBuf::from(&file.path)).collect(),
        askers: complete::askers(&project, &options.secrets, &context.usage),
        variables: &project.environment,
        secrets: &options.secrets,
        folder: &project.working_dir,
    };
    for (name, service) in &mut project.services {
        context.usage.part = Part::Service(name.clone());
        // The other services are read too, because the placement of one may follow from the variables of another.
        let read = complete::read_variables(service, &outer, context);
        if options.services.is_empty() || needed.contains(name) {
            read?;
            let used = context.usage.of_service(name);
            options.secrets.require_text(&used, &options.environment, &service.places.get(""))?;
        }
    }

    project.has_unread_env_files = context.omitted.env_files;
    project.stored_secrets.clone_from(&options.secrets);
    project.usage = std::mem::take(&mut context.usage);
    project.environment.append(&mut context.included_variables);
    project.drop_unused();
    project.warnings = std::mem::take(&mut context.warnings);
    Ok(project)
}

fn outline(options: &Options, context: &mut Context<'_>) -> Result<Project, Error> {
    read_outline(options, context).map_err(|error| options.secrets.hide_in(error))
}

fn read_outline(options: &Options, context: &mut Context<'_>) -> Result<Project, Error> {
    let (name, location, root) = merge_files(options, context)?;
    if location.variable("COMPOSE_COMPATIBILITY").is_some_and(units::boolean::is_true_in_any_case) {
        let message =
            "--compatibility and COMPOSE_COMPATIBILITY have no effect: names are joined with \"-\"";
        context.warn(&root.place, message.to_owned());
    }
    let mut project = Project {
        name,
        profiles: profiles(options, &location),
        working_dir: location.folder,
        config_files: location.files,
        environment: location.variables,
        ..decode::project(root)?
    };
    if !context.omitted.normalization {
        complete::add_implied(&mut project, context)?;
    }
    complete::select_profiles(&mut project, &options.services);
    if !context.omitted.consistency {
        check::check(&project)?;
    }
    Ok(project)
}

/// Returns the project's name, its location, and the tree of all its files.
pub(crate) fn merge_files(
    options: &Options,
    context: &mut Context<'_>,
) -> Result<(String, Location, Node), Error> {
    let mut location = Location::find(options, context)?;
    let files = location.read(options, context)?;
    let name = match given_name(options, &location.variables)? {
        Some(name) => name,
        None => location.name_from_files(&files, context)?,
    };
    location.variables.insert(NAME_VARIABLE.to_owned(), name.clone());
    let scope = Scope { folder: &location.folder, variables: &location.variables, including: &[] };
    let root = assemble(files, &scope, context)?;
    if root.entries().is_none_or(Entries::is_empty) {
        return Err(root.error("the file is empty; begin it with `services:`"));
    }
    Ok((name, location, root))
}

fn profiles(options: &Options, location: &Location) -> Vec<String> {
    match location.variable("COMPOSE_PROFILES") {
        Some(list) if options.profiles.is_empty() => {
            list.split(',').map(|profile| profile.trim().to_owned()).collect()
        }
        _ => options.profiles.clone(),
    }
}
