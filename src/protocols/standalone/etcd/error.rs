//! Why a member does not start or stops. Where etcd has the same error, the text begins as there.

use std::io;
use std::path::{Path, PathBuf};

use etcd_api::Url;
use node::NodeError;
use server::replica::RecoverError;

use super::takeover::Obstacle;

/// Why a member does not start, or stops without being asked to.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error(transparent)]
    Tls(#[from] tls::TlsError),
    #[error("--force-new-cluster: {0}")]
    Recover(#[from] RecoverError),
    #[error("cannot listen on {0}: {1}")]
    Listen(Url, io::Error),
    #[error(
        "TLS key/cert (--{1}cert-file, --{1}key-file) or --{1}auto-tls must be provided for {0}"
    )]
    NoCertificate(Url, &'static str),
    #[error("couldn't find local name {0:?} in the initial cluster configuration")]
    NameMissing(String),
    #[error("initial cluster has duplicate url {0}")]
    DuplicateUrl(Url),
    #[error(
        "--initial-cluster has {listed} but missing from --initial-advertise-peer-urls={advertised}"
    )]
    NotAdvertised { listed: String, advertised: String },
    #[error(
        "cannot fetch cluster info from peer urls: no other member of --initial-cluster answers as `portolan etcd`"
    )]
    NoPeer,
    #[error(
        "error validating peerURLs: no member has the URLs {0}; run `etcdctl member add` first"
    )]
    NotAdded(String),
    #[error(
        "member {0:x} has already been bootstrapped, and has lost its data. Run `etcdctl member remove {0:x}` and \
        `etcdctl member add`, and start it with an empty --data-dir and --initial-cluster-state=existing"
    )]
    LostData(u64),
    #[error(
        "this member has lost its data, and has founded a new cluster, but its earlier cluster still runs. --data-dir has only \
        the writes since the loss, and `portolan etcd snapshot` saves them. To get the earlier data, move that folder away, run \
        `etcdctl member remove` and `etcdctl member add` at another member, and start this one with \
        --initial-cluster-state=existing. If the others have no quorum, first start the newest of them with \
        --force-new-cluster. To give the earlier data up instead, restore that snapshot"
    )]
    Emptied,
    #[error(
        "a running cluster waits for this member as {0:x}. Start it with --initial-cluster-state=existing"
    )]
    MustJoin(u64),
    #[error(
        "--force-new-cluster is still set, and would split this member from those that have joined since its last start. \
        Remove the flag. If the majority is lost again, start once without the flag, and then with it"
    )]
    ForcedAgain,
    #[error(
        "{0:x} found data inconsistency with peers. If the others are sound, run `etcdctl member remove {0:x}` and \
        `etcdctl member add`, and start it with an empty --data-dir and --initial-cluster-state=existing"
    )]
    Inconsistent(u64),
    #[error(
        "this member was not restored from the same snapshot as the majority, which has formed the cluster without it. \
        To take their data, start it with an empty --data-dir and --initial-cluster-state=existing. To keep its data, \
        restore its snapshot for all members"
    )]
    OtherSnapshot,
    #[error("the member has been permanently removed from the cluster")]
    Removed,
    #[error(
        "the member has been permanently removed from the cluster, because another one was started with \
        --force-new-cluster. To join that one, run `etcdctl member add`, and start this member with an empty --data-dir \
        and --initial-cluster-state=existing. `portolan etcd snapshot` saves the data of this folder. If that flag was \
        a mistake, stop that member, move its folder away, and start only the newest of the others with the flag"
    )]
    Replaced,
    #[error(
        "another member was started with --force-new-cluster already, and a second one would split the cluster. \
        Add this member to that one, or stop that one for good"
    )]
    ForcedElsewhere,
    #[error(
        "--force-new-cluster can't revive a removed member. Save its data with `portolan etcd snapshot`, and restore that"
    )]
    ForcedAfterRemoval,
    #[error(
        "this folder is a copy of a member that runs at {0}. To use the copy by itself, start it with \
        --force-new-cluster and its own --initial-advertise-peer-urls"
    )]
    Copy(String),
    #[error(
        "{}: `snap/db` is new since this member has run, as after a restore. Move `portolan` away, also in --wal-dir, \
        to serve the restored data. Move `snap` and `wal` away to go on with the member's own data", .0.display()
    )]
    Restored(PathBuf),
    #[error("{}: this member's log is there, which does not fit --wal-dir", .0.display())]
    LogElsewhere(PathBuf),
    #[error("{}: this is data of another server, or of a member whose member.json is lost", .0.display())]
    ForeignData(PathBuf),
    #[error(
        "{path} has data of etcd that can't be taken over: {1}. While etcd runs, use `etcdctl snapshot save FILE`. Then \
        make a new folder for each member with `etcdutl snapshot restore FILE`, or start with empty folders and run \
        `portolan etcd import FILE`", path = .0.display()
    )]
    EtcdData(PathBuf, Obstacle),
    #[error(
        "{}: etcd has run in this folder after Portolan, so each has writes that the other lacks. Move `wal` and `snap` \
        away to go on with Portolan's data, or `portolan` to go on with etcd's", .0.display()
    )]
    Diverged(PathBuf),
}

/// Makes the error for a file.
pub(super) fn in_file(path: &Path) -> impl Fn(io::Error) -> MemberError {
    move |error| NodeError::file(path, &error).into()
}
