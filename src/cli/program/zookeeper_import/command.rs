//! The flags and the output of `zookeeper import` and `zookeeper snapshot`.

use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use base::space::Machine as _;
use cli_base::api::Api;
use cli_base::console::{Console, DONE};
use cli_base::target::Target;
use reqwest::Method;
use snapshot::encode_rows;

use super::copy::{Copied, copy_tree};
use super::kinds::{Kinds, find_kinds};
use super::source::Source;

const ROUTE: &str = "internal/zookeeper/tree";

/// How many of the ephemeral nodes are named.
const LISTED_MAX: usize = 10;

/// Runs a replacement for ZooKeeper.
///
/// It also imports and saves the tree of ZooKeeper.
///
/// "portolan zookeeper zoo.cfg" runs the server. It reads that file and myid, and uses only the ports that they name.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ZooKeeper {
    Import(Box<Import>),
    /// Saves the tree of a stopped server.
    ///
    /// It reads the server's data directory.
    ///
    /// The folder stays as it is. The file has every write that this server has received, and another server
    /// may have later ones. The command needs room for a copy of the folder beside the file.
    Snapshot {
        /// The folder "portolan-log" in dataLogDir, if the server has that option.
        #[arg(long, value_name = "path")]
        log: Option<PathBuf>,
        #[arg(value_name = "DATA_DIR")]
        data_dir: PathBuf,
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
}

/// Imports the tree of a running ZooKeeper.
///
/// It keeps the ACLs, versions, quotas and the counters of sequential nodes.
///
/// The cluster gets all of it or nothing. Stop the clients that write first: the import fails if the tree changes
/// meanwhile. Sessions and ephemeral nodes are not copied.
///
/// This command needs the admin socket of a server: run it there with sudo, or with a context. For a server
/// that reads zoo.cfg, use --http-addr=unix://DATADIR/portolan/admin.sock.
#[derive(Debug, clap::Args)]
pub(crate) struct Import {
    #[command(flatten)]
    source: Source,
    /// A folder with ZooKeeper's snapshots or logs, which show the container and TTL nodes. May be repeated. The
    /// default is the folders that ZooKeeper names, if they are on this host.
    #[arg(long, value_name = "path")]
    source_dir: Vec<PathBuf>,
    /// Replace the nodes that the cluster has, and end the sessions of its clients.
    #[arg(long)]
    overwrite: bool,
    /// Import the nodes that are in none of ZooKeeper's files too. Container and TTL nodes among them become persistent.
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    target: Target,
    #[arg(value_name = "HOST:PORT")]
    args: Vec<String>,
}

impl ZooKeeper {
    pub(crate) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        match self {
            Self::Import(import) => import.run(console).await,
            Self::Snapshot { log, data_dir, file } => {
                let nodes =
                    members::save_zookeeper_snapshot(&data_dir, log.as_deref(), &file).await?;
                console.print(format_args!("Saved {nodes} nodes at {}", file.display()))?;
                Ok(DONE)
            }
        }
    }
}

impl Import {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let Self { source, source_dir, overwrite, yes, target, args } = self;
        let [addresses] = args.as_slice() else {
            return console.wrong_number_of_arguments(1, args.len());
        };
        let api = target.open()?;
        check_target(&api).await?;
        let mut client = source.connect(addresses).await?;
        let copied = copy_tree(&mut client).await;
        Source::close(client).await;
        let Copied { mut builder, nodes, zxid, ephemerals } =
            copied.context("Nothing was imported")?;
        let folders =
            if source_dir.is_empty() { source.folders(addresses).await } else { source_dir };
        let kinds = find_kinds(&folders, &nodes, &mut builder);
        ensure!(
            yes || kinds.unknown == 0,
            "Nothing was imported: {} nodes are in no readable file of ZooKeeper, and only its files show which are container \
             and TTL nodes. Name its present dataDir and dataLogDir with --source-dir; snapshots with snappy can't be read. \
             With --yes, all these nodes become persistent, and never expire",
            kinds.unknown
        );
        let node_count = nodes.len();
        drop(nodes);
        let tree = builder.finish(zxid);
        let body = encode_rows(tree.rows());
        let has_hard_quotas = tree.has_hard_quotas();
        drop(tree);
        let query = overwrite.then_some(("overwrite", ""));
        let answer = api.send(Method::PUT, ROUTE, query.as_slice(), body).await?;
        ensure!(
            answer.status != 409,
            "Nothing was imported: the cluster's tree is in use already. --overwrite replaces it"
        );
        answer.expect_ok()?.expect_done()?;
        console.print(format_args!("Imported {node_count} nodes."))?;
        if has_hard_quotas {
            console.print(
                "The tree has hard quotas. They refuse writes only with enforceQuota=true in zoo.cfg, or with the \
                 option zookeeper.enforce_quotas.",
            )?;
        }
        print_losses(&kinds, &ephemerals, console)?;
        Ok(DONE)
    }
}

/// Finds a wrong target before the long copy. A server that takes imports refuses an empty body as damaged.
async fn check_target(api: &Api) -> Result<()> {
    let answer = api.send(Method::PUT, ROUTE, &[], Vec::new()).await.context(
        "Nothing was imported (a server that reads zoo.cfg needs \
         --http-addr=unix://DATA_DIR/portolan/admin.sock)",
    )?;
    ensure!(
        !answer.is_unknown_path(),
        "Nothing was imported: the agent runs a release without ZooKeeper's protocol. Upgrade and restart all servers"
    );
    if answer.status == 400 { Ok(()) } else { answer.expect_done().context("Nothing was imported") }
}

fn print_losses(kinds: &Kinds, ephemerals: &[String], console: &mut Console<'_>) -> Result<()> {
    let Kinds { timed, unknown } = *kinds;
    if timed > 0 {
        console.print(format_args!(
            "{timed} of them are container or TTL nodes. Their time begins again now."
        ))?;
    }
    if unknown > 0 {
        console.print(format_args!(
            "Any container and TTL nodes among {unknown} of them have become persistent."
        ))?;
    }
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
