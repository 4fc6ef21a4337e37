//! `secure --local-users`: limits the users who may not use Docker, in a cluster that takes the place of Consul.

use anyhow::{Context as _, Result};
use cli_base::api::Api;
use cli_base::console::{Console, DONE};

use super::secure::confirm;
use super::tokens::Asking;

const ROUTE: &str = "internal/secure-local-users";

const LIMITS: &str = "\
Afterwards these need root, the right to use Docker, a token or a client certificate:
  - join, leave, force-leave, reload, keyring, snapshot restore, and the changes of \"operator\"
  - network create, rm and check
The catalog no longer has the output of the programs that check containers.";

const RIGHTS: &str = "\
Afterwards every client of an HTTP port may make hosts leave, change servers and networks, and read the
gossip key and the output of containers' health checks, unless tokens forbid it.";

pub(super) async fn limit(api: &Api, asking: Asking, console: &mut Console<'_>) -> Result<u8> {
    if let Some(code) = explain(LIMITS, asking, console)? {
        return Ok(code);
    }
    api.put(ROUTE, &[], Vec::new()).await.context("Error limiting local users")?;
    let text = "Local users are limited. \"portolan secure --no-local-users\" undoes this.";
    console.print(text).map(|()| DONE)
}

pub(super) async fn stop_limiting(
    api: &Api,
    asking: Asking,
    console: &mut Console<'_>,
) -> Result<u8> {
    if let Some(code) = explain(RIGHTS, asking, console)? {
        return Ok(code);
    }
    api.delete(ROUTE, &[]).await.context("Error undoing \"secure --local-users\"")?;
    console.print("Local users are not limited.").map(|()| DONE)
}

/// Shows what changes. Returns the exit code if the command ends here.
fn explain(changes: &str, asking: Asking, console: &mut Console<'_>) -> Result<Option<u8>> {
    console.print(changes)?;
    if asking.dry_run {
        Ok(Some(DONE))
    } else if asking.yes || confirm("Do you want that?", console)? {
        Ok(None)
    } else {
        console.fail("Nothing has changed. --yes confirms without a question.").map(Some)
    }
}
