//! The settings of the user's Docker client that commands honour.

use anyhow::Result;
use cli_base::console::Console;

use super::invocation::Invocation;

/// Returns a text such as `psFormat` from Docker's `config.json`, and warns if that file can't be used.
pub(super) async fn docker_setting(
    name: &'static str,
    invocation: &Invocation,
    console: &mut Console<'_>,
) -> Result<Option<String>> {
    let found = deploy::client_setting(name).await;
    for warning in &found.warnings {
        invocation.warn(warning, console)?;
    }
    Ok(found.value)
}
