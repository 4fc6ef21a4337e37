//! `operator verify`: checks the data of all servers at once.

use anyhow::{Context as _, Result};
use base::model::Verification;
use cli_base::columns::printable;
use cli_base::console::{Console, DONE};
use cli_base::target::Target;

/// The exit code if damage was found.
const DAMAGED: u8 = 2;

#[derive(Debug, clap::Args)]
pub(super) struct Verify {
    #[command(flatten)]
    target: Target,
}

impl Verify {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let answer = self.target.open()?.put("internal/verify", &[], Vec::new()).await;
        let Verification { same, unchecked, found } = answer.context("Error verifying")?.json()?;

        let mut lines = Vec::new();
        if same.len() > 1 {
            lines.push(format!("These servers have the same data: {}.", same.join(", ")));
        }
        lines.extend(found.iter().map(|finding| format!("Found: {finding}")));
        lines.extend(
            unchecked.iter().map(|(server, why)| format!("Server {server} was not checked: {why}")),
        );
        for line in lines {
            console.print(printable(&line).collect::<String>())?;
        }

        if !found.is_empty() {
            return Ok(DAMAGED);
        }
        if !unchecked.is_empty() {
            return console.fail("Not all servers were checked.");
        }
        console.print("The logs, states and snapshots are whole.")?;
        Ok(DONE)
    }
}
