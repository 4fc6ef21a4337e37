//! `version`: shows the version of this program.

use std::sync::OnceLock;

use anyhow::Result;
use serde_json::json;

use super::console::{Console, DONE};

/// This program is compatible with the command line, the HTTP API and the DNS server of this
/// version of Consul.
const COMPATIBLE_CONSUL: &str = "1.8";

static REVISION: OnceLock<&str> = OnceLock::new();

/// Names the commit that `version` prints. The first call counts.
///
/// `main` passes it at run time, so that a new commit doesn't rebuild the crates below.
pub fn set_revision(commit: &'static str) {
    REVISION.get_or_init(|| commit);
}

fn revision() -> &'static str {
    REVISION.get().filter(|commit| !commit.is_empty()).unwrap_or(&"unknown")
}

/// Shows the version and the commit.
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
                let version = json!({
                    "Version": env!("CARGO_PKG_VERSION"),
                    "Revision": revision(),
                    "Speaks": COMPATIBLE_CONSUL,
                });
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
    console.print(format_args!(
        "Portolan v{version} (speaks Consul {COMPATIBLE_CONSUL})\nRevision {}",
        revision()
    ))?;
    Ok(DONE)
}
