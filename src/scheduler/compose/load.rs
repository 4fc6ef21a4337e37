//! The entrance of the loader, which runs its steps in order.

use crate::assemble::{Scope, assemble};
use crate::context::{Context, Disk, Files};
use crate::locate::{Location, NAME_VARIABLE, given_name, is_true};
use crate::tree::{Entries, Node};
use crate::{Error, Options, Project, check, complete, decode};

/// Loads a project with all its active services. [`Project::select`] narrows it.
///
/// # Errors
///
/// There is no Compose file, or a file is unreadable or wrong.
pub fn load(options: &Options) -> Result<Project, Error> {
    load_from(&Disk, options)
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

pub(crate) fn load_from(files: &dyn Files, options: &Options) -> Result<Project, Error> {
    let context = &mut Context::new(files, &options.current_dir);
    let mut project = outline(options, context)?;
    for service in project.services.values_mut() {
        complete::read_variables(service, &project.environment, context)?;
    }
    project.environment.append(&mut context.included_variables);
    project.drop_unused();
    project.warnings = std::mem::take(&mut context.warnings);
    Ok(project)
}

fn outline(options: &Options, context: &mut Context<'_>) -> Result<Project, Error> {
    let (name, location, root) = merge_files(options, context)?;
    if location.variable("COMPOSE_COMPATIBILITY").is_some_and(is_true) {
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
    complete::add_implied(&mut project, context)?;
    complete::select_profiles(&mut project, &options.services);
    check::check(&project)?;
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
