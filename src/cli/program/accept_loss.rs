//! `operator accept-loss`: lets a server go on without writes that its disk has lost.

use std::path::PathBuf;

use anyhow::Result;
use cli_base::console::{Console, DONE};
use node::healing::{Accepted, accept_loss};

/// Lets a server continue after losing writes.
///
/// The server goes on without the writes that its disk may have lost.
///
/// Run this only if `status` or the server's log names it; they also say what may be lost. A running server then votes
/// again, and a stopped one starts with what is whole. It counts once. This also works for the folders of `etcd` and
/// `zookeeper`.
#[derive(Debug, clap::Args)]
pub(super) struct AcceptLoss {
    /// Data folder of the server on this host.
    #[arg(long = "data-dir", value_name = "path")]
    data_dir: PathBuf,
}

impl AcceptLoss {
    pub(super) fn run(self, console: &mut Console<'_>) -> Result<u8> {
        match accept_loss(&self.data_dir) {
            Ok(Accepted::AtOnce) => console.print(
                "Accepted. The server votes again as soon as a majority runs. \
                 A missing server must not come back with its old data: replace it.",
            )?,
            Ok(Accepted::AtNextStart) => console
                .print("Accepted. At its next start, the server goes on with what is whole.")?,
            Err(error) => return console.fail(format_args!("Error accepting the loss: {error}")),
        }
        Ok(DONE)
    }
}
