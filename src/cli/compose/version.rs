//! `compose version`, with which scripts check that the command exists.

use anyhow::Result;
use cli_base::console::{Console, DONE};

use super::invocation::Invocation;

/// Tools choose their flags by the first number, so that is the release of Docker Compose whose commands these are.
pub(super) const VERSION: &str = concat!("5.5.1-portolan.", env!("CARGO_PKG_VERSION"));

/// Prints the supported Docker Compose version.
///
/// The version of Portolan follows.
#[derive(Debug, clap::Args)]
pub(super) struct Version {
    /// Print only the number.
    #[arg(long)]
    short: bool,
    /// Format of the output.
    #[arg(short, long, value_name = "format", default_value = "pretty")]
    format: Format,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    Pretty,
    Json,
}

impl Version {
    #[expect(clippy::unused_async, reason = "all commands in the table have one signature")]
    pub(super) async fn run(self, _: &Invocation, console: &mut Console<'_>) -> Result<u8> {
        if self.format == Format::Json && !self.short {
            let version = format!("v{VERSION}");
            return console.print(serde_json::json!({"version": version})).map(|()| DONE);
        }
        let name = if self.short { "" } else { "Portolan Compose version v" };
        console.print(format_args!("{name}{VERSION}")).map(|()| DONE)
    }
}
