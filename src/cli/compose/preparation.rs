//! What happens before a command of `compose`: it names its cluster, fetches the project's secrets, makes sure that the project
//! is its own, and is logged.

use anyhow::Result;
use cli_base::console::Console;
use fleet_types::api::Activity;

use super::invocation::Invocation;

/// The steps that one command needs.
pub(super) struct Preparation {
    /// Whether the command changes something, and so names its cluster.
    pub(super) changes: bool,
    pub(super) secrets: SecretUse,
    pub(super) activity: Option<Activity>,
}

/// When a command fetches the project's secrets for the variables of its files.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SecretUse {
    Never,
    /// If the files can't be read without them, as with `${KEY:?}`.
    IfFilesFail,
    /// Always, but a failure is left to the command.
    IfPossible,
    /// Always. The command would deploy other values without them.
    Needed,
}

impl Preparation {
    pub(super) async fn carry_out(
        self,
        invocation: &mut Invocation,
        console: &mut Console<'_>,
    ) -> Result<()> {
        if self.changes {
            invocation.check_cluster()?;
            invocation.name_cluster(console)?;
        }

        let is_wanted = match self.secrets {
            SecretUse::Never => false,
            SecretUse::IfFilesFail => invocation.load_if_present().is_err(),
            SecretUse::IfPossible | SecretUse::Needed => true,
        };
        if is_wanted {
            match fetch_secrets(invocation).await {
                Ok(secrets) => invocation.secrets = secrets,
                Err(error) if self.secrets == SecretUse::Needed => return Err(error),
                Err(error) => invocation.secrets_error = Some(format!("{error:#}")),
            }
        }

        if self.changes || self.activity.is_some() {
            Box::pin(check_ownership(invocation)).await?;
        }

        // The command itself says better why it can't reach the project, or may not.
        if !invocation.dry_run
            && let Some(activity) = self.activity
            && let Ok(name) = invocation.project_name()
        {
            drop(invocation.fleet()?.announce(&name, &activity).await);
        }
        Ok(())
    }
}

/// Fails if the project's name belongs to another application, or to another installation.
async fn check_ownership(invocation: &Invocation) -> Result<()> {
    // Without files, the command itself says what is missing.
    let options = invocation.options(&[])?;
    if !invocation.is_only_named()
        && let Ok(name) = invocation.project_name()
    {
        deploy::check_installation(&invocation.fleet()?, &name).await?;
    }
    if !compose::is_named_after_folder(&options).unwrap_or(false) {
        return Ok(());
    }

    // `down` also works with files that can't be loaded.
    let files = match compose::load_outline(&options) {
        Ok(files) => files,
        Err(_) => compose::Project {
            name: invocation.project_name()?,
            working_dir: compose::project_folder(&options)?,
            ..compose::Project::default()
        },
    };
    deploy::check_ownership(&invocation.fleet()?, &files).await
}

async fn fetch_secrets(invocation: &Invocation) -> Result<compose::StoredSecrets> {
    let name = invocation.project_name()?;
    invocation.fleet()?.secrets_for_files(&name).await
}
