//! `status --what-if`: what the loss of each host would interrupt or lose.

use anyhow::{Context as _, Result};
use cli_base::api::Api;
use cli_base::columns::shown;
use cli_base::console::{Console, DONE};
use fleet_types::what_if::{Effect, Forecast};

/// Maximum number of effects that the screen shows for one host. `--json` has them all.
const SHOWN_MAX: usize = 30;

pub(crate) async fn run(
    api: &Api,
    host: Option<&str>,
    is_json: bool,
    console: &mut Console<'_>,
) -> Result<u8> {
    let query = Vec::from_iter(host.map(|host| ("host", host)));
    let forecast = api.get_json::<Forecast>("internal/compose/glance/what-if", &query).await;
    let forecast = forecast
        .map_err(cli_base::answer::plain_error)
        .context("Error asking what a loss would do")?;
    if is_json {
        return console.print(serde_json::to_string_pretty(&forecast)?).map(|()| DONE);
    }

    for (host, effects) in &forecast.hosts {
        print_effects(host, effects, console)?;
    }
    if let Some(first) = forecast.skipped.first() {
        let count = forecast.skipped.len();
        console.print(shown(&format!(
            "{count} more hosts are not examined. Name one: portolan status --what-if {first}"
        )))?;
    }
    if let Some(first) = forecast.unready.first() {
        let count = forecast.unready.len();
        console.print(shown(&format!(
            "Containers that don't work now are not counted: {count}, such as {first}."
        )))?;
    }
    for (address, why) in api.refusing_servers().await {
        console.print(shown(&format!(
            "Commands of this machine can't change to {address}. Log in there once with ssh. The error is: {why}"
        )))?;
    }
    Ok(DONE)
}

fn print_effects(host: &str, effects: &[Effect], console: &mut Console<'_>) -> Result<()> {
    if effects.is_empty() {
        return console.print(shown(&format!("If {host} is lost, nothing is interrupted.")));
    }

    console.print(shown(&format!("If {host} is lost:")))?;
    for Effect { harm, text, remedy, .. } in effects.iter().take(SHOWN_MAX) {
        console.print(shown(&format!("  {:6}  {text}", harm.to_string().to_uppercase())))?;
        if let Some(remedy) = remedy {
            console.print(shown(&format!("          prevented by: {remedy}")))?;
        }
    }
    if effects.len() > SHOWN_MAX {
        console
            .print(format_args!("  and {} more; --json shows all", effects.len() - SHOWN_MAX))?;
    }
    Ok(())
}
