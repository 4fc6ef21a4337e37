//! Finds a project's files, variables and name.

use std::path::{Path, PathBuf};

use crate::assemble::join;
use crate::context::Context;
use crate::syntax::env_file;
use crate::syntax::interpolate::interpolate;
use crate::syntax::yaml::{self, Document};
use crate::tree::Node;
use crate::{Error, Mapping, Options, Place};

const FILE_NAMES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
const OVERRIDE_NAMES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];
pub(crate) const STDIN: &str = "-";
pub(crate) const NAME_VARIABLE: &str = "COMPOSE_PROJECT_NAME";

/// A project before its Compose files are read.
pub(crate) struct Location {
    pub(crate) folder: PathBuf,
    /// The Compose files. The list is empty if the search found none.
    pub(crate) files: Vec<PathBuf>,
    pub(crate) variables: Mapping,
}

impl Location {
    /// Reads `.env` twice, because the first may name Compose files in a folder with another.
    pub(crate) fn find(options: &Options, context: &mut Context<'_>) -> Result<Self, Error> {
        let here = &options.current_dir;
        let mut variables = options.environment.clone();
        variables.entry("PWD".to_owned()).or_insert_with(|| here.to_string_lossy().into_owned());
        let files = options.files.iter().map(|file| absolute(here, file)).collect();
        let mut location = Self { folder: PathBuf::new(), files, variables };
        location.settle(options, context)?;
        if location.files.is_empty() {
            location.files = match location.variable("COMPOSE_FILE") {
                Some(list) => {
                    let separator = location.variable("COMPOSE_PATH_SEPARATOR").unwrap_or(":");
                    list.split(separator).map(|file| absolute(here, Path::new(file))).collect()
                }
                None => search(&location.folder, context),
            };
            location.settle(options, context)?;
        }
        location.warn_of_replaced_secrets(options, context);
        Ok(location)
    }

    /// Whether a file of variables may choose the Compose files, whatever is wrong with it.
    pub(crate) fn may_depend_on_env_file(options: &Options, context: &mut Context<'_>) -> bool {
        if !options.files.is_empty() || options.environment.contains_key("COMPOSE_FILE") {
            return false;
        }

        let here = &options.current_dir;
        let folder = join(here, options.project_directory.as_deref().unwrap_or(here));
        let mut paths = named_env_files(options);
        if paths.is_empty() {
            paths.extend(default_env_file(&folder, options, context));
        }
        paths.iter().any(|path| {
            context.read(path, None).ok().is_none_or(|file| file.text.contains("COMPOSE_FILE"))
        })
    }

    /// Returns a variable that is set and not empty.
    pub(crate) fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Determines the folder from the files known so far, and adds the variables of its `.env`.
    fn settle(&mut self, options: &Options, context: &mut Context<'_>) -> Result<(), Error> {
        let here = &options.current_dir;
        let first = self.files.iter().find(|file| *file != Path::new(STDIN));
        let folder = options.project_directory.as_deref().or(first.and_then(|file| file.parent()));
        let folder = join(here, folder.unwrap_or(here));
        if folder == self.folder {
            return Ok(());
        }
        self.folder = folder;
        let mut paths = named_env_files(options);
        let is_named = !paths.is_empty();
        if !is_named {
            paths.extend(default_env_file(&self.folder, options, context));
        }

        // A file that the user has named replaces the cluster's secrets. One that merely lies there doesn't.
        let secrets = options.secrets.variables();
        let mut variables = secrets.clone();
        for path in paths {
            let source = context.read(&path, None)?;
            let outer =
                if is_named { &[&self.variables][..] } else { &[&self.variables, &secrets] };
            env_file::parse(&source, outer, &mut variables, context)?;
        }
        if !is_named {
            warn_of_unused(&self.folder.join(".env"), &variables, &secrets, context);
            variables.extend(secrets);
        }

        variables.append(&mut self.variables);
        self.variables = variables;
        Ok(())
    }

    fn warn_of_replaced_secrets(&self, options: &Options, context: &mut Context<'_>) {
        let names = differing(&self.variables, &options.secrets.variables());
        if !names.is_empty() {
            let message =
                format!("the shell or --env-file replaces these secrets of the cluster: {names}");
            let first = self.files.first().unwrap_or(&self.folder);
            context.warn(&context.place_of(first), message);
        }
    }

    pub(crate) fn read(
        &self,
        options: &Options,
        context: &mut Context<'_>,
    ) -> Result<Vec<(PathBuf, Vec<Document>)>, Error> {
        if self.files.is_empty() {
            return Err(Error::NoFile { folder: self.folder.clone() });
        }
        let read = |path: &PathBuf| {
            let source = if path == Path::new(STDIN) {
                let place = Place { file: "standard input".into(), line: 0 };
                let Some(text) = options.stdin.clone() else {
                    return Err(place.error("it is read only with `-f -`; use that"));
                };
                context.decode(text.into_bytes(), place)?
            } else {
                context.read(path, None)?
            };
            Ok((path.clone(), yaml::parse(&source, context)?))
        };
        self.files.iter().map(read).collect()
    }

    /// Returns the name that the last `name` gives, or else the folder.
    pub(crate) fn name_from_files(
        &self,
        files: &[(PathBuf, Vec<Document>)],
        context: &mut Context<'_>,
    ) -> Result<String, Error> {
        let name = match written_name(files) {
            Some(node) => {
                let text = node.text().unwrap_or_default();
                interpolate(text, &[&self.variables], &node.place, context)?
            }
            None => self.folder.file_name().unwrap_or_default().to_string_lossy().into_owned(),
        };
        Some(normalize(&name)).filter(|name| !name.is_empty()).ok_or(Error::BadProjectName { name })
    }
}

/// The last `name` of the files that is not empty.
pub(crate) fn written_name(files: &[(PathBuf, Vec<Document>)]) -> Option<&Node> {
    let documents = files.iter().flat_map(|(_, documents)| documents);
    let mut names = documents.filter_map(|document| document.root.get("name"));
    names.rfind(|node| node.text().is_some_and(|text| !text.is_empty()))
}

/// The files of `--env-file`, or else those of `COMPOSE_ENV_FILES`.
fn named_env_files(options: &Options) -> Vec<PathBuf> {
    let here = &options.current_dir;
    if !options.env_files.is_empty() {
        return options.env_files.iter().map(|path| join(here, path)).collect();
    }
    let list = options.environment.get("COMPOSE_ENV_FILES").map_or("", String::as_str);
    list.split(',').filter(|path| !path.is_empty()).map(|path| join(here, path)).collect()
}

/// The `.env` of a folder, if it exists and is not disabled.
fn default_env_file(folder: &Path, options: &Options, context: &Context<'_>) -> Option<PathBuf> {
    let switch = options.environment.get("COMPOSE_DISABLE_ENV_FILE");
    let path = folder.join(".env");
    (!switch.is_some_and(|value| units::boolean::is_true_in_any_case(value))
        && context.files.has(&path))
    .then_some(path)
}

/// Warns of the variables of a file that give way to other values of the cluster.
pub(crate) fn warn_of_unused(
    file: &Path,
    variables: &Mapping,
    secrets: &Mapping,
    context: &mut Context<'_>,
) {
    let names = differing(variables, secrets);
    if !names.is_empty() {
        let message = format!("the cluster's secrets take the place of these variables: {names}");
        context.warn(&context.place_of(file), message);
    }
}

/// The names that have another value in each of the two.
fn differing(variables: &Mapping, secrets: &Mapping) -> String {
    let differs = |name: &&String| variables.get(*name).is_some_and(|own| *own != secrets[*name]);
    secrets.keys().filter(differs).map(String::as_str).collect::<Vec<_>>().join(", ")
}

/// Returns the name that `-p` or a variable gives. Such a name is never corrected.
pub(crate) fn given_name(options: &Options, variables: &Mapping) -> Result<Option<String>, Error> {
    let names = options.project_name.iter().chain(variables.get(NAME_VARIABLE));
    match names.into_iter().find(|name| !name.is_empty()) {
        Some(name) if normalize(name) != *name => Err(Error::BadProjectName { name: name.clone() }),
        name => Ok(name.cloned()),
    }
}

fn normalize(name: &str) -> String {
    let mut name = name.to_lowercase();
    name.retain(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-');
    name.trim_start_matches(['_', '-']).to_owned()
}

fn absolute(folder: &Path, file: &Path) -> PathBuf {
    if file == Path::new(STDIN) { file.to_owned() } else { join(folder, file) }
}

/// Returns the Compose file and its override from the nearest folder that has one.
fn search(start: &Path, context: &mut Context<'_>) -> Vec<PathBuf> {
    for folder in start.ancestors() {
        if let Some(file) = first_of(FILE_NAMES, folder, context) {
            return [file].into_iter().chain(first_of(OVERRIDE_NAMES, folder, context)).collect();
        }
    }
    Vec::new()
}

fn first_of(names: [&str; 4], folder: &Path, context: &mut Context<'_>) -> Option<PathBuf> {
    let files = context.files;
    let mut found = names.into_iter().filter(|name| files.has(&folder.join(name)));
    let first = found.next()?;
    for other in found {
        let place = context.place_of(&folder.join(other));
        context.warn(&place, format!("{other} isn't read, because {first} is beside it"));
    }
    Some(folder.join(first))
}
