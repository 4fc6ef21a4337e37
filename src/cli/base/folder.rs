//! One folder, one cluster: the only place that reads `x-context`, and decides what it means for a command.
//!
//! The commands of the table know nothing of this. Before one runs, [`context_for`] looks up its [`Scope`], and the command
//! gets the result as its `--context`. `compose` has flags that choose other files, so it passes its options to
//! [`Target::for_project`](crate::target::Target::for_project), which asks the same [`project_context`].
//!
//! The files are those that `up` would read here: with overrides, `COMPOSE_FILE` and the search in parent folders. If they
//! may name a cluster and can't be read, a command for a project fails. It never falls back to the current context.
//!
//! Without the key, the folder remembers the contexts to which it was deployed. `cluster create` and `context use` switch the
//! current context for all folders, so [`check_deployed_context`] keeps a change away from a cluster that is new to this one.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, bail};
use base::environment::{all_variables, context_environment};
use clap::{ArgMatches, Command};
use compose::Options;
use config::environment;

use super::console::Console;
use super::remote::Contexts;
use super::scopes::{Scope, scope_of};

/// The top-level key that names a project's context.
const KEY: &str = "x-context";

/// A parsed command line.
pub(crate) struct Line<'a> {
    /// The words that name the command, such as `backup restore`.
    path: String,
    command: &'a Command,
    flags: &'a ArgMatches,
}

impl<'a> Line<'a> {
    pub(crate) fn new(mut command: &'a Command, mut flags: &'a ArgMatches) -> Self {
        let mut words = Vec::new();
        while let Some((name, inner)) = flags.subcommand()
            && let Some(sub) = command.find_subcommand(name)
        {
            words.push(name);
            command = sub;
            flags = inner;
        }
        Self { path: words.join(" "), command, flags }
    }

    fn value(&self, id: &str) -> Option<&str> {
        self.flags.try_get_one::<String>(id).ok()?.map(String::as_str)
    }

    /// What the user adds to the line to choose this context.
    fn way_to(&self, context: &str) -> String {
        if self.command.get_arguments().any(|flag| flag.get_id() == "context") {
            format!("--context {context}")
        } else {
            format!("PORTOLAN_CONTEXT={context}")
        }
    }
}

/// Whether a flag or a variable overrides `x-context`. The arguments are the values of `--context` and `--http-addr`.
pub(crate) fn is_overridden(context: Option<&str>, address: Option<&str>) -> bool {
    context.is_some()
        || address.is_some_and(|address| !address.is_empty())
        || overriding_variable().is_some()
}

fn overriding_variable() -> Option<&'static str> {
    if context_environment().host.is_some() {
        Some("PORTOLAN_HOST")
    } else {
        environment().http_addr.as_ref().map(|_| "CONSUL_HTTP_ADDR")
    }
}

/// The context that a command has to use because of the current folder. `None` leaves the command as it is.
pub(crate) fn context_for(line: &Line<'_>, console: &mut Console<'_>) -> Result<Option<String>> {
    let path = &line.path;
    let scope = scope_of(path).with_context(|| format!("\"{path}\" has no row in scopes.rs"))?;
    let has_flag = line.value("context").is_some()
        || line.value("http_addr").is_some_and(|address| !address.is_empty());
    if scope == Scope::Local || has_flag {
        return Ok(None);
    }
    // A folder that was deleted names no cluster.
    let Ok(options) = options_here() else { return Ok(None) };

    // A variable may have been exported long ago, for another cluster.
    if let Some(variable) = overriding_variable() {
        if matches!(scope, Scope::Project | Scope::AllProjects)
            && let Ok(Some(named)) = named_context(&options)
        {
            console.print_error(format_args!(
                "Warning: {variable} overrides this folder's {KEY}, {named}."
            ))?;
        }
        return Ok(None);
    }

    match scope {
        Scope::Project => follow(&options, console),
        Scope::Health => follow(&options, console).or_else(|error| {
            let current = Contexts::load()?.chosen();
            let warning = format!("Warning: this is about the context {current}. {error:#}");
            console.print_error(warning).map(|()| None)
        }),
        Scope::AllProjects => match other_context(&options)? {
            Some(Mismatch { named, current }) => bail!(
                "The current context is {current}, but this folder's {KEY} is {named}. \"{path}\" affects all projects \
                 of a cluster, so choose one with --context"
            ),
            None => Ok(None),
        },
        Scope::Cluster | Scope::Local => {
            if let Ok(Some(Mismatch { named, current })) = other_context(&options) {
                console.print_error(format_args!(
                    "Warning: \"{path}\" uses the current context, {current}. For this folder's {KEY}, add {}",
                    line.way_to(&named)
                ))?;
            }
            Ok(None)
        }
    }
}

/// Returns the project's context, and names it if the user may expect another cluster.
fn follow(options: &Options, console: &mut Console<'_>) -> Result<Option<String>> {
    let Some(named) = project_context(options)? else { return Ok(None) };
    if Contexts::load()?.is_other_than_chosen(&named) {
        console.print_error(format_args!("Using this folder's {KEY}, {named}."))?;
    }
    Ok(Some(named))
}

/// The context that a project's files name. This fails unless commands can use it.
pub(crate) fn project_context(options: &Options) -> Result<Option<String>> {
    let Some(named) = named_context(options)? else { return Ok(None) };
    if let Some(other) = context_environment().context.filter(|other| *other != named) {
        bail!(
            "The project's {KEY} is {named}, but PORTOLAN_CONTEXT is {other}. Choose one with --context"
        );
    }
    if !Contexts::load()?.has(&named) {
        bail!(
            "The project's {KEY} is {named:?}, which this machine doesn't have. Add it with \"portolan \
             context add\", or choose another with --context. On a server of that cluster, pass --context default"
        );
    }
    Ok(Some(named))
}

/// Fails if only the current context chooses the cluster, and the project's folder was deployed to other ones.
pub(crate) fn check_deployed_context(options: &Options) -> Result<()> {
    let contexts = Contexts::load()?;
    if contexts.is_empty()
        || context_environment().context.is_some()
        || named_context(options)?.is_some()
    {
        return Ok(());
    }

    let Ok(folder) = compose::project_folder(options) else { return Ok(()) };
    let deployed = contexts.others_of_folder(&folder.to_string_lossy());
    let Some(first) = deployed.first() else { return Ok(()) };
    let current = contexts.chosen();
    bail!(
        "This folder was deployed to {}, but the current context is {current}. Choose with \"--context {first}\" or \
         \"--context {current}\", or write \"{KEY}: {first}\" into the Compose file",
        deployed.join(" and ")
    )
}

/// Two contexts that may lead to different clusters.
struct Mismatch {
    /// The one in the project's files.
    named: String,
    current: String,
}

fn other_context(options: &Options) -> Result<Option<Mismatch>> {
    let contexts = Contexts::load()?;
    // On a host without contexts, a command has only one cluster, and need not read any file.
    if contexts.is_empty() {
        return Ok(None);
    }

    let named = named_context(options)?.filter(|named| contexts.is_other_than_chosen(named));
    Ok(named.map(|named| Mismatch { named, current: contexts.chosen() }))
}

/// The value of `x-context`.
fn named_context(options: &Options) -> Result<Option<String>> {
    let unknown = |error| {
        anyhow!(
            "{error}\nSo the project's {KEY} is unknown. Correct that, or choose a cluster with --context"
        )
    };
    match compose::extension_text(options, KEY).map_err(unknown)? {
        Some(name) if name.is_empty() => bail!(
            "The project's {KEY} is empty. Set its variable, or choose a cluster with --context"
        ),
        Some(name) => Ok(Some(name)),
        None if Contexts::load()?.is_empty() => Ok(None),
        // The key may be in a file that can't be read.
        None => {
            compose::check_readable(options).map_err(unknown)?;
            check_parent(options).map(|()| None)
        }
    }
}

/// Fails in a subfolder of a project whose `.env` chooses the file with the key. As with Docker Compose, that `COMPOSE_FILE`
/// counts only in the project's own folder.
fn check_parent(options: &Options) -> Result<()> {
    let is_searched = options.files.is_empty()
        && options.project_directory.is_none()
        && !options.environment.contains_key("COMPOSE_FILE");
    let Ok(folder) = compose::project_folder(options) else { return Ok(()) };
    if !is_searched || folder == options.current_dir || !options.current_dir.starts_with(&folder) {
        return Ok(());
    }

    let above = Options { current_dir: folder.clone(), ..options.clone() };
    match compose::extension_text(&above, KEY) {
        Ok(None) => Ok(()),
        _ => bail!(
            "The project's {KEY} is unknown in this subfolder. Run the command in {}, or choose a cluster with --context",
            folder.display()
        ),
    }
}

/// The options with which `compose` finds the project here, if it gets no flags.
pub fn options_here() -> Result<Options> {
    let environment: compose::Mapping = all_variables().collect();
    let current_dir = current_folder(environment.get("PWD"))?;
    Ok(Options { current_dir, environment, ..Options::default() })
}

/// The current folder as the shell names it in `PWD`, with its symbolic links. A project in `current`, which
/// points at a new folder for each release, so keeps its name.
pub fn current_folder(of_shell: Option<&String>) -> Result<PathBuf> {
    let real = std::env::current_dir().context("Error finding the current folder")?;
    let identity = |path: &Path| path.metadata().ok().map(|found| (found.dev(), found.ino()));
    let is_same = |path: &PathBuf| {
        let is_plain = path.is_absolute() && path.iter().all(|part| part != "..");
        is_plain && identity(path).is_some_and(|found| Some(found) == identity(&real))
    };
    Ok(of_shell.map(PathBuf::from).filter(is_same).unwrap_or(real))
}
