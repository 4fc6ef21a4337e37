//! `kubernetes check`: what `helm test` runs. It needs no token, and writes nothing.

use std::time::Duration;

use anyhow::{Result, ensure};
use cli_base::api::Api;
use cli_base::console::{Console, DONE};
use cli_base::target::Target;
use config::read_duration;
use tokio::time::{Instant, sleep, timeout};

/// The pause between two attempts.
const PAUSE: Duration = Duration::from_secs(1);
/// The limit of one attempt. A server without a leader holds a read for some seconds.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(20);

/// Checks that all servers are voters, and that a majority confirms a read.
#[derive(Debug, clap::Args)]
pub(crate) struct Check {
    #[command(flatten)]
    target: Target,
    /// Number of servers that the cluster must have.
    #[arg(long, value_name = "number", default_value_t = 1)]
    servers: usize,
    /// How long to repeat the check, because a new server votes only after a while.
    #[arg(long, value_name = "duration", default_value = "2m", value_parser = read_duration)]
    wait: Duration,
}

impl Check {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let api = self.target.open()?;
        let began = Instant::now();
        loop {
            let attempt = timeout(ATTEMPT_TIMEOUT, self.attempt(&api)).await;
            match attempt.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Ok(()) => break,
                Err(error) if began.elapsed() >= self.wait => return Err(error),
                Err(_) => sleep(PAUSE).await,
            }
        }
        console.print(format_args!("The cluster has a quorum. Voters: {}", self.servers))?;
        Ok(DONE)
    }

    async fn attempt(&self, api: &Api) -> Result<()> {
        // This read is linearizable, and access control only filters its answer.
        api.get("session/info/00000000-0000-0000-0000-000000000000", &[]).await?.expect_ok()?;

        let voters = api.get_json::<Vec<String>>("status/peers", &[]).await?.len();
        ensure!(voters == self.servers, "expected {} voters, but found {voters}", self.servers);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::table::COMMANDS;

    #[test]
    fn the_check_needs_a_quorum_and_all_voters() {
        let line = ["kubernetes", "check", "--servers=2", "--wait=0s"];
        let both = [(200, "[]"), (200, r#"["a:8300", "b:8300"]"#)];
        assert_eq!(COMMANDS.run_with(&line, &both).0, 0);

        let (code, _, err, _) = COMMANDS.run_with(&line, &[(200, "[]"), (200, r#"["a:8300"]"#)]);
        assert_eq!((code, err.as_str()), (1, "expected 2 voters, but found 1\n"));
        assert_eq!(COMMANDS.run_with(&line, &[(500, "No cluster leader")]).0, 1);
    }
}
