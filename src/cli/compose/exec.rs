//! `compose exec`: runs a command in a container, on whatever host that is.

use anyhow::Result;
use bollard::exec::StartExecOptions;
use bollard::models::ExecConfig;
use cli_base::console::{Console, DONE};
use engines::Engines as _;
use fleet_types::api::{ContainerView, ProjectView};

use super::attach::Process;
use super::containers::{Selection, engine_error};
use super::docker_settings::docker_setting;
use super::invocation::Invocation;
use super::terminal::{self, Streams, TerminalFlags};

/// Runs a command in a running container.
///
/// The exit code is that of the command.
#[derive(Debug, clap::Args)]
pub(super) struct Exec {
    /// Start the command, and don't wait for it.
    #[arg(short, long)]
    detach: bool,
    /// Variable of the command, as NAME=VALUE. A name alone takes the value from this shell or from .env.
    #[arg(short, long, value_name = "variable")]
    env: Vec<String>,
    /// Number of the replica; by default the lowest one that runs.
    #[arg(long, value_name = "number")]
    index: Option<u32>,
    /// Give the command all capabilities.
    #[arg(long)]
    privileged: bool,
    /// User of the command, as NAME, UID or UID:GID.
    #[arg(short, long, value_name = "user")]
    user: Option<String>,
    /// Folder in which the command runs.
    #[arg(short, long, value_name = "path")]
    workdir: Option<String>,
    #[command(flatten)]
    terminal: TerminalFlags,
    pub(super) service: String,
    #[arg(required = true, trailing_var_arg = true)]
    pub(super) command: Vec<String>,
}

impl Exec {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let streams = self.terminal.for_exec(self.detach)?;
        let (name, fleet) = (invocation.project_name()?, invocation.fleet()?);
        let view = fleet.deployed(&name).await?;
        let container @ ContainerView { host, report, .. } = self.choose(&view)?;
        if invocation.dry_run {
            let subject = format!("Container {}", container.name);
            return invocation.report(&subject, "Executed", console).map(|()| DONE);
        }

        invocation.warn_of_old_mount(&name, container, console)?;
        // The command may be the reload after an edit of a moment ago. The home host mounts the originals.
        // A failure doesn't refuse the command, which may also be the user's way to find the cause.
        if *host != view.project.home
            && let Err(error) = fleet.refresh_files(&name, host).await
        {
            invocation
                .warn(format_args!("the container may have older files: {error:#}"), console)?;
        }
        let engine = fleet.connect(host).await.map_err(engine_error)?;
        let detach_keys = docker_setting("detachKeys", invocation, console).await?;
        let config = ExecConfig { detach_keys, ..self.config(invocation, streams)? };
        let exec = engine.create_exec(&report.id, config).await.map_err(engine_error)?;
        if self.detach {
            let tty = streams.has_terminal;
            let options = StartExecOptions { detach: true, tty, output_capacity: None };
            engine.start_exec(&exec.id, Some(options)).await.map_err(engine_error)?;
            return Ok(DONE);
        }
        let process = Process { fleet: &fleet, host, id: &exec.id, streams };
        Ok(process.run_exec(&engine, console).await?.unwrap_or(DONE))
    }

    fn choose<'a>(&self, view: &'a ProjectView) -> Result<&'a ContainerView> {
        let index = self.index.filter(|index| *index > 0);
        let selection = Selection {
            services: vec![self.service.clone()],
            index,
            has_one_offs: index.is_none(),
        };
        selection.first_running(view)
    }

    fn config(&self, invocation: &Invocation, streams: Streams) -> Result<ExecConfig> {
        let mut known = compose::Mapping::new();
        if self.env.iter().any(|variable| !variable.contains('=')) {
            known = compose::variables(&invocation.options(&[])?)?;
        }
        let with_value = |variable: &String| {
            known
                .get(variable)
                .map_or_else(|| variable.clone(), |value| format!("{variable}={value}"))
        };
        let size = terminal::size().filter(|_| streams.has_terminal);
        Ok(ExecConfig {
            attach_stdin: Some(streams.has_input),
            attach_stdout: Some(!self.detach),
            attach_stderr: Some(!self.detach),
            console_size: size.map(|(rows, columns)| vec![rows.into(), columns.into()]),
            detach_keys: None,
            tty: Some(streams.has_terminal),
            env: Some(self.env.iter().map(with_value).collect()),
            cmd: Some(self.command.clone()),
            privileged: Some(self.privileged),
            user: self.user.clone(),
            working_dir: self.workdir.clone(),
        })
    }
}
