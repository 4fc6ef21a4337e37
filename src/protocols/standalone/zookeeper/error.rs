//! Why a server does not start or stops.

use std::io;
use std::path::{Path, PathBuf};

use node::NodeError;
use server::replica::RecoverError;

use super::line::Endpoint;

/// Why a server does not start, or stops without being asked to.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error("cannot listen on {0}: {1}")]
    Listen(Endpoint, io::Error),
    #[error(
        "{} has data of ZooKeeper, whose files this server can't read. To keep the tree, start this server with \
        other folders and ports while ZooKeeper runs, and copy it with `portolan zookeeper import \
        --http-addr=unix://DATA_DIR/portolan/admin.sock HOST:PORT`. To go on without it, move that folder away", .0.display()
    )]
    ZooKeeperData(PathBuf),
    #[error(
        "{} is a log whose dataDir is lost or elsewhere. Correct dataDir, or move the log away to start without \
        data. A server of an ensemble then gets the tree from the others", .0.display()
    )]
    ForeignLog(PathBuf),
    #[error(
        "the log {} is missing. Correct dataLogDir, or move {} away to start without data. A server of an ensemble \
        then gets the tree from the others", .log.display(), .folder.display()
    )]
    LostLog { log: PathBuf, folder: PathBuf },
    #[error("dataLogDir has changed. Undo that, or move {} to {}. If this dataDir is a copy with its own log, remove its link portolan/raft/log instead", .found.display(), .wanted.display())]
    LogElsewhere { found: PathBuf, wanted: PathBuf },
    #[error("{path} is the data of server.{1}. Correct myid, or move that folder away to get the tree from the others", path = .0.display())]
    OtherId(PathBuf, u64),
    #[error(
        "dataDir belongs to an ensemble whose other servers still run, but the file doesn't list them. Stop them first \
        to go on alone, or remove one line at a time from all files"
    )]
    NotAlone,
    #[error(
        "another server has replaced this ensemble after the loss of its majority. This server joins it while that one \
        runs and both files list both. `portolan zookeeper snapshot` saves the old tree. To serve it, create the file \
        `force-new-ensemble` in the dataDir of only one old server or copy, which must not reach the new ensemble"
    )]
    Replaced,
    #[error("cannot go on without the other servers: {0}")]
    Recover(#[from] RecoverError),
    #[error("a newer version has written the list of servers; upgrade this server")]
    NewerRoster,
}

/// Makes the error for a file.
pub(super) fn in_file(path: &Path) -> impl Fn(io::Error) -> MemberError {
    move |error| NodeError::file(path, &error).into()
}
