//! `version`: shows the version of this program.

use anyhow::Result;
use cli_base::console::{Console, DONE};
use serde_json::json;

/// This program is compatible with the command line, the HTTP API and the DNS server of this
/// version of Consul.
const COMPATIBLE_CONSUL: &str = "1.8";

/// Shows the version of this program.
#[derive(Debug, clap::Args)]
pub(super) struct Version {
    /// Output format: pretty or json.
    #[arg(long, value_name = "format", default_value = "pretty")]
    format: String,
    #[arg(hide = true)]
    args: Vec<String>,
}

impl Version {
    pub(super) fn run(self, console: &mut Console<'_>) -> Result<u8> {
        match self.format.as_str() {
            "pretty" => print(console),
            "json" => {
                let version =
                    json!({"Version": env!("CARGO_PKG_VERSION"), "Speaks": COMPATIBLE_CONSUL});
                console.print(serde_json::to_string_pretty(&version)?)?;
                Ok(DONE)
            }
            other => console.fail(format_args!("Invalid format: {other}; use pretty or json")),
        }
    }
}

/// Prints the version as text.
pub(super) fn print(console: &mut Console<'_>) -> Result<u8> {
    let version = env!("CARGO_PKG_VERSION");
    console.print(format_args!("Portolan v{version} (speaks Consul {COMPATIBLE_CONSUL})"))?;
    Ok(DONE)
}
