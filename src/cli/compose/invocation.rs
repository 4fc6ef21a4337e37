//! The flags that all commands of `compose` share, and what follows from them: the project and the fleet.

use std::io::{IsTerminal as _, Read as _};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use anyhow::{Context as _, Result, bail};
use base::encoding::decode_text;
use base::environment::all_variables;
use clap::ValueEnum as _;
use cli_base::columns::shown;
use cli_base::console::Console;
use cli_base::folder::current_folder;
use cli_base::target::Target;
use compose::{Omitted, Options, Project};
use deploy::Fleet;
use fleet_types::api::{ContainerView, Manner};
use fleet_types::harms::Consent;

use super::json_progress;

/// How much of standard input `-f -` reads, in bytes. The loader refuses much less than this.
const STDIN_BYTES_MAX: u64 = 64 << 20;

/// When colours and other control sequences are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Ansi {
    Never,
    Always,
    Auto,
}

/// How progress is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum ProgressStyle {
    Auto,
    Tty,
    Plain,
    Json,
    #[value(alias = "none")]
    Quiet,
}

/// The client of a server, with the name of its cluster unless that is this machine's.
#[derive(Default)]
struct Connection(OnceLock<(Fleet, Option<String>)>);

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection").finish_non_exhaustive()
    }
}

#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct Invocation {
    /// Compose file, or - for standard input. Several files are merged; also `COMPOSE_FILE`.
    #[arg(short, long = "file", value_name = "path")]
    files: Vec<PathBuf>,
    /// Name of the project; also `COMPOSE_PROJECT_NAME`.
    #[arg(short, long, value_name = "name")]
    pub(super) project_name: Option<String>,
    /// Folder at which relative paths start; by default that of the first file.
    #[arg(long, alias = "workdir", value_name = "path")]
    project_directory: Option<PathBuf>,
    /// File with variables, instead of .env.
    #[arg(long = "env-file", value_name = "path")]
    env_files: Vec<PathBuf>,
    /// Profile to activate; also `COMPOSE_PROFILES`.
    #[arg(long = "profile", value_name = "name")]
    profiles: Vec<String>,
    /// Show what would change, and change nothing.
    #[arg(long, global = true)]
    pub(super) dry_run: bool,
    /// When to print colours and other control sequences; also `COMPOSE_ANSI`. By default auto.
    #[arg(long, global = true, value_name = "when")]
    ansi: Option<Ansi>,
    /// How to show progress; also `COMPOSE_PROGRESS`. By default auto.
    #[arg(long, global = true, value_name = "style")]
    progress: Option<ProgressStyle>,
    /// How many images are pulled, built or pushed at the same time; also `COMPOSE_PARALLEL_LIMIT`.
    #[arg(long, value_name = "number", allow_negative_numbers = true)]
    parallel: Option<i32>,
    /// Accepted for old scripts, with a warning: names are joined with "-" all the same.
    #[arg(long)]
    compatibility: bool,
    /// The old form of --ansi=never.
    #[arg(long, hide = true)]
    no_ansi: bool,
    /// Docker Compose logs more with this. These commands have no log.
    #[arg(long, hide = true)]
    verbose: bool,
    #[command(flatten)]
    target: Target,
    /// The project's secrets, once they are fetched.
    #[arg(skip)]
    pub(super) secrets: compose::StoredSecrets,
    /// Why they could not be fetched.
    #[arg(skip)]
    pub(super) secrets_error: Option<String>,
    /// The harms that the command's `--accept` confirms.
    #[arg(skip)]
    pub(super) consent: Consent,
    /// The connection, which all steps of a command share.
    #[arg(skip)]
    fleet: Connection,
    /// The text of `-f -`, which can be read only once.
    #[arg(skip)]
    stdin: OnceLock<String>,
}

impl Invocation {
    /// Takes what no flag has set from the variables of the shell and of `.env`.
    pub(super) fn read_settings(&mut self) -> Result<()> {
        // A command that needs a broken `.env` has the error for it.
        let variables = self.options(&[]).and_then(|options| Ok(compose::variables(&options)?));
        let variables = variables.unwrap_or_else(|_| all_variables().collect());
        let setting = |name: &str| variables.get(name).filter(|value| !value.is_empty());

        self.ansi = self.ansi.or_else(|| Ansi::from_str(setting("COMPOSE_ANSI")?, true).ok());
        if let Some(style) = setting("COMPOSE_PROGRESS").filter(|_| self.progress.is_none()) {
            let Ok(style) = ProgressStyle::from_str(style, true) else {
                bail!("COMPOSE_PROGRESS is {style:?}; write auto, tty, plain, json or quiet");
            };
            self.progress = Some(style);
        }
        Ok(())
    }

    /// The options for the loader. `services` are those on the command line, whose profiles become active.
    pub(super) fn options(&self, services: &[String]) -> Result<Options> {
        let reads_stdin = self.files.iter().any(|file| file == Path::new("-"));
        let mut environment: compose::Mapping = all_variables().collect();
        let limit = self.parallel.map(|limit| ("COMPOSE_PARALLEL_LIMIT".into(), limit.to_string()));
        environment.extend(limit);
        environment
            .extend(self.compatibility.then(|| ("COMPOSE_COMPATIBILITY".into(), "1".into())));
        Ok(Options {
            current_dir: current_folder(environment.get("PWD"))?,
            files: self.files.clone(),
            stdin: reads_stdin.then(|| self.read_stdin()).transpose()?,
            project_name: self.project_name.clone(),
            project_directory: self.project_directory.clone(),
            env_files: self.env_files.clone(),
            profiles: self.profiles.clone(),
            environment,
            secrets: self.secrets.clone(),
            services: services.to_vec(),
        })
    }

    /// Loads the project with all its active services, and prints the loader's warnings.
    pub(super) fn load(&self, services: &[String], console: &mut Console<'_>) -> Result<Project> {
        self.load_without(services, Omitted::default(), console)
    }

    /// The same for a command that creates no container, and so needs no `env_file`.
    pub(super) fn load_for_images(
        &self,
        services: &[String],
        console: &mut Console<'_>,
    ) -> Result<Project> {
        self.load_without(services, Omitted { env_files: true, ..Omitted::default() }, console)
    }

    /// The same without some steps of the loader.
    pub(super) fn load_without(
        &self,
        services: &[String],
        omitted: Omitted,
        console: &mut Console<'_>,
    ) -> Result<Project> {
        let project = compose::load_without(&self.options(services)?, omitted)?;
        for warning in &project.warnings {
            self.warn(warning, console)?;
        }
        Ok(project)
    }

    /// The project's name, and its [outline](compose::load_outline) if there is a file. With `-p`, there need not be one.
    pub(super) fn load_if_present(&self) -> Result<(String, Option<Project>)> {
        match compose::load_outline(&self.options(&[])?) {
            Ok(project) => Ok((project.name.clone(), Some(project))),
            Err(compose::Error::NoFile { .. }) => Ok((self.project_name()?, None)),
            Err(error) => Err(error.into()),
        }
    }

    /// Whether `-p` names a project without `-f`. Commands then leave the files of the current folder alone.
    pub(super) fn is_only_named(&self) -> bool {
        self.project_name.is_some() && self.files.is_empty()
    }

    /// The project's name, and the project unless there is no file or it [is only named](Self::is_only_named).
    pub(super) fn load_unless_named(&self) -> Result<(String, Option<Project>)> {
        if self.is_only_named() { Ok((self.project_name()?, None)) } else { self.load_if_present() }
    }

    /// The project's name. With `-p`, this needs no file.
    pub(super) fn project_name(&self) -> Result<String> {
        Ok(compose::project_name(&self.options(&[])?)?)
    }

    /// Creates the client of a server, without sending a request.
    pub(super) fn fleet(&self) -> Result<Fleet> {
        Ok(self.connection()?.0.clone())
    }

    /// How the user knows the cluster; `None` if it is that of this machine.
    pub(super) fn cluster_name(&self) -> Result<Option<&str>> {
        Ok(self.connection()?.1.as_deref())
    }

    /// The cluster of this command, which the project's files may name.
    pub(super) fn bound_target(&self) -> Result<Target> {
        self.target.for_project(&self.options(&[])?)
    }

    fn connection(&self) -> Result<&(Fleet, Option<String>)> {
        if let Some(connection) = self.fleet.0.get() {
            return Ok(connection);
        }

        let target = self.bound_target()?;
        // Only some commands name their cluster, and they do it in the style of their progress.
        let fleet = Fleet::new(target.open()?.announcing(None), target.is_remote()?);
        let fleet = fleet.with_consent(self.consent.clone());
        let name = target.cluster_name()?;
        Ok(self.fleet.0.get_or_init(|| (fleet, name)))
    }

    /// Fails if the current context would take the command to another cluster than this folder was deployed to.
    pub(super) fn check_cluster(&self) -> Result<()> {
        if self.is_only_named() {
            return Ok(());
        }
        self.target.check_folder(&self.options(&[])?)
    }

    /// Notes that this folder was deployed to the cluster of this command.
    pub(super) fn remember_cluster(&self, console: &mut Console<'_>) -> Result<()> {
        // The deployment is stored, and a read-only home directory must not make it look failed.
        match self.bound_target()?.remember_folder(&self.options(&[])?) {
            Ok(()) => Ok(()),
            Err(error) => self.warn(format_args!("{error:#}"), console),
        }
    }

    /// The flag with which another command reaches this cluster, whatever its files are.
    pub(super) fn context_flag(&self) -> Option<String> {
        Some(format!("--context {}", shown(&self.bound_target().ok()?.context_name().ok()??)))
    }

    /// The advice of an error names no project and no cluster. So this warns if a plain command may reach other ones.
    pub(super) fn remind_of_flags(&self, console: &mut Console<'_>) -> Result<()> {
        let is_cluster_chosen = self.target.context.is_some() || !self.files.is_empty();
        let context = self.context_flag().filter(|_| is_cluster_chosen);
        let project = self.project_flags();
        let what = if project.is_empty() { "cluster" } else { "project" };
        let flags: Vec<_> = context.into_iter().chain(project).collect();
        if flags.is_empty() {
            return Ok(());
        }

        let flags = flags.join(" ");
        self.warn(format_args!("a command without your flags may reach another {what}; add \"{flags}\" to any that is advised here"), console)
    }

    /// `-p` and `-f` as they were given, if a command without them would have another project.
    fn project_flags(&self) -> Vec<String> {
        let plain = |options| {
            compose::project_name(&Options { files: Vec::new(), project_name: None, ..options })
                .ok()
        };
        let plain = self.options(&[]).ok().and_then(plain);
        if plain.is_none() || plain == self.project_name().ok() {
            return Vec::new();
        }
        let name = self.project_name.iter().map(|name| format!("-p {name}"));
        name.chain(self.files.iter().map(|file| format!("-f {}", file.display()))).collect()
    }

    /// Says on which cluster the command works.
    pub(super) fn name_cluster(&self, console: &mut Console<'_>) -> Result<()> {
        let Some(name) = self.cluster_name()? else { return Ok(()) };
        match self.progress() {
            ProgressStyle::Quiet => Ok(()),
            ProgressStyle::Json => {
                console.print_error(json_progress::done("Cluster", name, self.dry_run))
            }
            _ => console.print_error(format_args!("Cluster: {}", shown(name))),
        }
    }

    /// How a change is carried out, with the `--timeout` of its command.
    pub(super) fn manner(&self, timeout: Option<u32>) -> Manner {
        Manner { is_dry_run: self.dry_run, timeout }
    }

    /// Whether standard output gets colours.
    pub(super) fn has_colours(&self) -> bool {
        let is_unwanted =
            all_variables().any(|(name, value)| name == "NO_COLOR" && !value.is_empty());
        self.ansi() == Ansi::Always
            || self.ansi() == Ansi::Auto && std::io::stdout().is_terminal() && !is_unwanted
    }

    /// How progress is shown on standard error. The result is never `Auto`.
    pub(super) fn progress(&self) -> ProgressStyle {
        let can_redraw = self.ansi() != Ansi::Never && std::io::stderr().is_terminal();
        match self.progress.unwrap_or(ProgressStyle::Auto) {
            ProgressStyle::Auto if can_redraw => ProgressStyle::Tty,
            ProgressStyle::Auto => ProgressStyle::Plain,
            chosen => chosen,
        }
    }

    pub(super) fn hide_progress(&mut self) {
        self.progress = Some(ProgressStyle::Quiet);
    }

    /// Reports a finished step, such as "Killed" for "Container shop-web-1".
    pub(super) fn report(
        &self,
        subject: &str,
        text: &str,
        console: &mut Console<'_>,
    ) -> Result<()> {
        let note = if self.dry_run { " (dry run)" } else { "" };
        match self.progress() {
            ProgressStyle::Quiet => Ok(()),
            ProgressStyle::Json => {
                let events = json_progress::step(subject, text, self.dry_run);
                events.iter().try_for_each(|event| console.print_error(event))
            }
            _ => console.print_error(shown(&format!("{subject} {text}{note}"))),
        }
    }

    /// Prints a warning, in the style of the progress.
    pub(super) fn warn(
        &self,
        text: impl std::fmt::Display,
        console: &mut Console<'_>,
    ) -> Result<()> {
        match self.progress() {
            ProgressStyle::Json => console.print_error(json_progress::warning(text)),
            _ => console.print_error(format_args!("Warning: {}", shown(&text.to_string()))),
        }
    }

    /// Prints an error that doesn't end the command, in the style of the progress.
    pub(super) fn complain(
        &self,
        text: impl std::fmt::Display,
        console: &mut Console<'_>,
    ) -> Result<()> {
        match self.progress() {
            ProgressStyle::Json => console.print_error(json_progress::error(text)),
            _ => console.print_error(format_args!("Error: {text}")),
        }
    }

    /// Prints a sentence for people, in the style of the progress.
    pub(super) fn remark(&self, text: &str, console: &mut Console<'_>) -> Result<()> {
        match self.progress() {
            ProgressStyle::Json => {
                console.print_error(json_progress::done("Compose", text.trim(), self.dry_run))
            }
            _ => console.print_error(text),
        }
    }

    /// Warns if a reload in this container would read a file that was replaced.
    pub(super) fn warn_of_old_mount(
        &self,
        project: &str,
        copy: &ContainerView,
        console: &mut Console<'_>,
    ) -> Result<()> {
        let Some(path) = copy.report.replaced_path.clone() else { return Ok(()) };
        let (container, host) = (copy.name.clone(), copy.host.clone());
        let problem = fleet_types::Problem::PathReplaced {
            project: project.to_owned(),
            container,
            host,
            path,
        };
        self.warn(shown(&problem.to_string()), console)
    }

    fn ansi(&self) -> Ansi {
        if self.no_ansi { Ansi::Never } else { self.ansi.unwrap_or(Ansi::Auto) }
    }

    fn read_stdin(&self) -> Result<String> {
        if let Some(text) = self.stdin.get() {
            return Ok(text.clone());
        }
        let failed = "Error reading the Compose file from standard input";
        let mut bytes = Vec::new();
        std::io::stdin().take(STDIN_BYTES_MAX).read_to_end(&mut bytes).context(failed)?;
        let text = decode_text(bytes).context(failed)?;
        Ok(self.stdin.get_or_init(|| text).clone())
    }
}
