//! The table of the commands of `compose`.

use anyhow::{Result, bail};
use cli_base::console::Console;
use fleet_types::api::Activity;
use fleet_types::harms::Consent;

use super::invocation::{Invocation, ProgressStyle};
use super::json_progress;
use super::preparation::{Preparation, SecretUse};

/// Makes the enum of the commands from rows of the form `Name(its arguments);`.
macro_rules! commands {
    ($($(#[$more:meta])* $name:ident($arguments:ty);)*) => {
        #[derive(Debug, clap::Subcommand)]
        enum Command {
            $($(#[$more])* $name(Box<$arguments>),)*
        }

        impl Command {
            async fn run(self, invocation: &Invocation, console: &mut Console<'_>) -> Result<u8> {
                match self {
                    $(Self::$name(command) => Box::pin(command.run(invocation, console)).await,)*
                }
            }
        }
    };
}

commands! {
    Attach(super::attach_command::Attach);
    Build(super::build::Build);
    Commit(super::commit::Commit);
    Config(super::config::Config);
    Cp(super::cp::Cp);
    Create(super::up::Create);
    Down(super::down::Down);
    Events(super::events::Events);
    Exec(super::exec::Exec);
    Export(super::export::Export);
    Failover(super::failover::Failover);
    History(super::history::History);
    Home(super::home::Home);
    Images(super::image_list::Images);
    Kill(super::signals::Kill);
    Logs(super::logs::Logs);
    Ls(super::project_list::Ls);
    Pause(super::signals::Pause);
    Port(super::port::Port);
    Ps(super::ps::Ps);
    Pull(super::pull::Pull);
    Push(super::push::Push);
    Restart(super::lifecycle::Restart);
    Rm(super::rm::Rm);
    Rollback(super::history::Rollback);
    Run(super::run::Run);
    Scale(super::lifecycle::Scale);
    Secret(super::secret::Secret);
    Start(super::lifecycle::Start);
    Stats(super::stats::Stats);
    Stop(super::lifecycle::Stop);
    Top(super::top::Top);
    Unpause(super::signals::Unpause);
    Up(super::up::Up);
    Version(super::version::Version);
    Volumes(super::volume_list::Volumes);
    Wait(super::wait::Wait);
}

impl Command {
    /// What has to happen before the command runs.
    fn preparation(&self) -> Preparation {
        let (changes, secrets) = match self {
            Self::Build(build) if build.print => (false, SecretUse::Never),
            Self::Build(_)
            | Self::Create(_)
            | Self::Pull(_)
            | Self::Push(_)
            | Self::Run(_)
            | Self::Up(_) => (true, SecretUse::Needed),
            Self::Down(_) | Self::Scale(_) => (true, SecretUse::IfPossible),
            Self::Commit(_)
            | Self::Failover(_)
            | Self::Home(_)
            | Self::Kill(_)
            | Self::Pause(_)
            | Self::Restart(_)
            | Self::Rm(_)
            | Self::Rollback(_)
            | Self::Start(_)
            | Self::Stop(_)
            | Self::Unpause(_) => (true, SecretUse::IfFilesFail),
            Self::Ps(_) => (false, SecretUse::IfFilesFail),
            Self::Secret(secret) => (secret.changes(), SecretUse::Never),
            _ => (false, SecretUse::Never),
        };
        Preparation { changes, secrets, activity: self.activity() }
    }

    /// The harms that the user has confirmed.
    fn consent(&self) -> Consent {
        match self {
            Self::Create(create) => create.accept.consent(),
            Self::Rollback(rollback) => rollback.accept.consent(),
            Self::Run(run) => run.accept.consent(),
            Self::Scale(scale) => scale.accept.consent(),
            Self::Up(up) => up.accept.consent(),
            _ => Consent::default(),
        }
    }

    /// The line for the server's log, if the command goes straight to the Engines.
    fn activity(&self) -> Option<Activity> {
        let (command, subject) = match self {
            Self::Attach(attach) => ("attach", attach.service.clone()),
            Self::Commit(commit) => ("commit", commit.service.clone()),
            Self::Cp(cp) => ("cp", format!("{} {}", cp.source, cp.destination)),
            Self::Exec(exec) => ("exec", format!("{} {}", exec.service, exec.command.first()?)),
            Self::Export(export) => ("export", export.service.clone()),
            Self::Kill(kill) => ("kill", kill.services.join(" ")),
            Self::Pause(pause) => ("pause", pause.services.join(" ")),
            Self::Push(_) => ("push", String::new()),
            Self::Rm(rm) => ("rm", rm.services.join(" ")),
            Self::Unpause(unpause) => ("unpause", unpause.services.join(" ")),
            _ => return None,
        };
        Some(Activity { command: command.to_owned(), subject })
    }
}

/// Runs a Compose project across all hosts.
///
/// It takes the commands and flags of Docker Compose.
///
/// Most of these commands need the admin socket of a server: run them there with sudo, or with a context.
#[derive(Debug, clap::Parser)]
#[command(disable_help_subcommand = true)]
pub(crate) struct Compose {
    #[command(flatten)]
    invocation: Invocation,
    #[command(subcommand)]
    command: Command,
}

impl Compose {
    pub(crate) fn has_command(name: &str) -> bool {
        name == "list" || <Command as clap::Subcommand>::has_subcommand(name)
    }

    pub(crate) async fn run(mut self, console: &mut Console<'_>) -> Result<u8> {
        if !matches!(self.command, Command::Version(_)) {
            self.invocation.read_settings()?;
        }
        if self.invocation.dry_run
            && matches!(&self.command, Command::Secret(secret) if secret.changes())
        {
            bail!("This command does not support --dry-run, so nothing was done");
        }
        if matches!(&self.command, Command::Run(run) if run.quiet) {
            self.invocation.hide_progress();
        }
        if let Command::Secret(secret) = &self.command
            && let Some(name) = &secret.project
        {
            self.invocation.project_name = Some(name.clone());
        }

        self.invocation.consent = self.command.consent();
        let preparation = self.command.preparation();
        // The exit code of `run` is that of its container.
        let may_advise = preparation.changes && !matches!(self.command, Command::Run(_));
        let ended = match preparation.carry_out(&mut self.invocation, console).await {
            Ok(()) => self.command.run(&self.invocation, console).await,
            Err(error) => Err(error),
        };
        if may_advise && !matches!(ended, Ok(0)) {
            self.invocation.remind_of_flags(console)?;
        }
        match ended {
            Err(error) if self.invocation.progress() == ProgressStyle::Json => {
                console.fail(json_progress::error(format_args!("{error:#}")))
            }
            ended => ended,
        }
    }
}
