//! The flags and the output of `zookeeper import`.

use anyhow::{Context as _, Result, ensure};
use base::space::Machine as _;
use cli_base::api::Api;
use cli_base::console::{Console, DONE};
use cli_base::target::Target;
use reqwest::Method;
use snapshot::encode_rows;

use super::copy::{Copied, copy_tree};
use super::source::Source;

const ROUTE: &str = "internal/zookeeper/tree";

/// How many of the ephemeral nodes are named.
const LISTED_MAX: usize = 10;

/// Runs a server in place of ZooKeeper, or imports the tree of a running ZooKeeper.
///
/// "portolan zookeeper zoo.cfg" runs the server. It reads that file and myid, and uses only the ports that they name.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ZooKeeper {
    Import(Import),
}

/// Copies the tree of a running ZooKeeper, with its ACLs, versions, quotas and the counters of sequential nodes.
///
/// The cluster gets all of it or nothing. Stop the clients that write first: the import fails if the tree changes
/// meanwhile. Sessions and ephemeral nodes are not copied, and container and TTL nodes become persistent.
///
/// This command needs the admin socket of a server: run it there with sudo, or with a context. For a server
/// that reads zoo.cfg, use -http-addr=unix://DATADIR/portolan/admin.sock.
#[derive(Debug, clap::Args)]
pub(crate) struct Import {
    #[command(flatten)]
    source: Source,
    /// Replace the nodes that the cluster has, and end the sessions of its clients.
    #[arg(long)]
    overwrite: bool,
    #[command(flatten)]
    target: Target,
    #[arg(value_name = "HOST:PORT")]
    args: Vec<String>,
}

impl ZooKeeper {
    pub(crate) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let Self::Import(Import { source, overwrite, target, args }) = self;
        let [addresses] = args.as_slice() else {
            return console.wrong_number_of_arguments(1, args.len());
        };
        let api = target.open()?;
        check_target(&api).await?;
        let mut client = source.connect(addresses).await?;
        let copied = copy_tree(&mut client).await;
        Source::close(client).await;
        let Copied { tree, node_count, ephemerals } = copied.context("Nothing was imported")?;
        let body = encode_rows(tree.rows());
        let has_hard_quotas = tree.has_hard_quotas();
        drop(tree);
        let query = overwrite.then_some(("overwrite", ""));
        let answer = api.send(Method::PUT, ROUTE, query.as_slice(), body).await?;
        ensure!(
            answer.status != 409,
            "Nothing was imported: the cluster's tree is in use already. -overwrite replaces it"
        );
        answer.expect_ok()?.expect_done()?;
        console.print(format_args!("Imported {node_count} nodes."))?;
        if has_hard_quotas {
            console.print(
                "The tree has hard quotas. They refuse writes only with enforceQuota=true in zoo.cfg, or with the \
                 option zookeeper.enforce_quotas.",
            )?;
        }
        print_losses(&ephemerals, console)?;
        Ok(DONE)
    }
}

/// Finds a wrong target before the long copy. A server that takes imports refuses an empty body as damaged.
async fn check_target(api: &Api) -> Result<()> {
    let answer = api.send(Method::PUT, ROUTE, &[], Vec::new()).await.context(
        "Nothing was imported (a server that reads zoo.cfg needs \
         -http-addr=unix://DATA_DIR/portolan/admin.sock)",
    )?;
    ensure!(
        !answer.is_unknown_path(),
        "Nothing was imported: the agent runs a release without ZooKeeper's protocol. Upgrade and restart all servers"
    );
    if answer.status == 400 { Ok(()) } else { answer.expect_done().context("Nothing was imported") }
}

fn print_losses(ephemerals: &[String], console: &mut Console<'_>) -> Result<()> {
    console.print("Container and TTL nodes have become persistent, because ZooKeeper doesn't show clients which they are.")?;
    console.print("/zookeeper/config lists the new servers, not the old ones.")?;
    if ephemerals.is_empty() {
        return Ok(());
    }
    console.print("Sessions can't be copied, so these ephemeral nodes were left out:")?;
    for path in ephemerals.iter().take(LISTED_MAX) {
        console.print(format_args!("  {path}"))?;
    }
    if ephemerals.len() > LISTED_MAX {
        console.print(format_args!("  and {} more", ephemerals.len() - LISTED_MAX))?;
    }
    Ok(())
}
