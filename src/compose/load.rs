//! The entrance of the loader.

use crate::{Error, Options, Project};

/// Loads a project with all its active services. [`Project::select`] narrows it.
///
/// # Errors
///
/// There is no Compose file, or a file is unreadable or wrong.
pub fn load(options: &Options) -> Result<Project, Error> {
    Err(Error::NoFile { folder: options.current_dir.clone() })
}

/// Returns the project's name. It needs no Compose file if `-p` or the shell gives the name.
///
/// # Errors
///
/// The name is invalid, or it has to come from files that are missing or wrong.
pub fn project_name(options: &Options) -> Result<String, Error> {
    match &options.project_name {
        Some(name) => Ok(name.clone()),
        None => load(options).map(|project| project.name),
    }
}
