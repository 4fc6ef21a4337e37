//! Runs `portolan etcd`.

use std::path::PathBuf;

use anyhow::Result;
use cli_base::console::{Console, DONE, FAILED};

use super::error::FlagError;
use super::values::Values;
use super::{logs, options, table};
use crate::etcd_import::Import;

/// The exit code of a Go program whose command line is wrong.
const WRONG_FLAG: u8 = 2;

/// Runs a replacement for etcd.
///
/// It also imports and saves snapshots of etcd.
///
/// Without a subcommand it takes etcd's flags, ETCD_* variables and configuration file, and uses only the
/// ports that they name. So does this binary under the name etcd. "etcd --help" lists the flags.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Etcd {
    Import(Box<Import>),
    /// Saves a snapshot of a stopped member.
    ///
    /// It reads the data directory, and writes the same file as "etcdctl snapshot save".
    ///
    /// The folder stays as it is. The file has every write of the v3 API that this member has received, and
    /// another member may have later ones. The command needs room for a copy of the folder beside the file.
    Snapshot {
        /// The folder "portolan" in --wal-dir, if the member has that option.
        #[arg(long, value_name = "path")]
        log: Option<PathBuf>,
        #[arg(value_name = "DATA_DIR")]
        data_dir: PathBuf,
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
}

impl Etcd {
    pub(crate) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        match self {
            Self::Import(import) => import.run(console).await,
            Self::Snapshot { log, data_dir, file } => {
                let revision =
                    members::save_etcd_snapshot(&data_dir, log.as_deref(), &file).await?;
                console.print(format_args!("Saved revision {revision} at {}", file.display()))?;
                Ok(DONE)
            }
        }
    }
}

/// The flags of the server, if the command line `args` starts one.
pub(crate) fn server_arguments(args: &[String]) -> Option<&[String]> {
    let is_etcd = |path: &str| path.rsplit('/').next() == Some("etcd");
    match args {
        [program, flags @ ..] if is_etcd(program) => Some(flags),
        [_, command, flags @ ..] if command == "etcd" => {
            flags.first().is_none_or(|word| word != "import" && word != "snapshot").then_some(flags)
        }
        _ => None,
    }
}

/// Runs the server until it stops, and returns the exit code.
pub(crate) fn run(flags: &[String], console: &mut Console<'_>) -> Result<u8> {
    let values = match Values::from_arguments(flags) {
        Ok(values) => values,
        Err(FlagError::Help) => return console.print(table::help()).map(|()| DONE),
        Err(error @ (FlagError::NoFlag(_) | FlagError::Subcommand(_))) => return Err(error.into()),
        Err(error) => {
            return console
                .print_error(format_args!("{error}\n{}", table::USAGE))
                .map(|()| WRONG_FLAG);
        }
    };
    if values.is_on("version") {
        let (etcd, own) = (etcd_api::VERSION, env!("CARGO_PKG_VERSION"));
        return console
            .print(format_args!("etcd Version: {etcd}\nPortolan Version: {own}"))
            .map(|()| DONE);
    }
    let values = values.complete(&base::environment::all_variables().collect())?;
    logs::start(&values)?;
    values.log_unused();
    let options = options::read(&values)?;
    let Err(error) = members::etcd::run(options) else { return Ok(DONE) };
    tracing::error!(%error, "the server has stopped");
    console.print_error(error).map(|()| FAILED)
}
