//! Reads a whole tree through ZooKeeper's protocol.
//!
//! The protocol has no snapshots, so the `Stat` of each node is read twice: before its content, and after the whole
//! tree. Every write changes a `Stat`. If none differs, the copy is the tree of the moment between the two passes.

use std::time::Duration;

use snapshot::SPACE_BYTES_MAX;
use tokio::time::timeout;
use units::size;
use zookeeper_proto::{Acl, ClientError, ErrorCode, Id, Incoming, Request, Response, Stat, path};
use zookeeper_tree::Builder;

use super::source::Connection;

/// How many nodes are requested at once. ZooKeeper may have to buffer a megabyte for each.
const WINDOW: usize = 64;
const REPLY_TIMEOUT: Duration = Duration::from_mins(1);
/// What a node is assumed to take besides its path, data and ACL.
const NODE_BYTES: usize = 128;
const MORE_RIGHTS: &str = "Use --digest with a user who has the permissions READ and ADMIN, or with ZooKeeper's \
    superDigest user, or restart ZooKeeper with skipACL=yes";

/// Why a tree can't be copied in full.
#[derive(Debug, thiserror::Error)]
pub(super) enum CopyError {
    #[error("the ACL of {0} forbids reading it. {MORE_RIGHTS}")]
    Unreadable(String),
    #[error("ZooKeeper hides the digests in the ACL of {0}. {MORE_RIGHTS}")]
    Masked(String),
    #[error("{0} has changed during the import. Stop the clients that write, and try again")]
    Changed(String),
    #[error("{0} can't be stored here ({1:?})")]
    Invalid(String, ErrorCode),
    #[error("the tree is larger than {}", size::exact(SPACE_BYTES_MAX as u64))]
    TooLarge,
    #[error(
        "ZooKeeper requires a login, and the import has only --digest and --source-cert. If it requires SASL, restart \
         one of its servers without sessionRequireClientSASLAuth and enforce.auth.enabled, and import from that"
    )]
    LoginRequired,
    #[error("ZooKeeper no longer answers")]
    Silent,
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// A complete copy.
pub(super) struct Copied {
    pub(super) builder: Builder,
    pub(super) nodes: Vec<(String, Stat)>,
    pub(super) zxid: i64,
    /// The paths of the nodes that were left out.
    pub(super) ephemerals: Vec<String>,
}

type Answer = Result<Response, ErrorCode>;

#[derive(Default)]
struct Progress {
    builder: Builder,
    unread: Vec<String>,
    copied: Vec<(String, Stat)>,
    ephemerals: Vec<String>,
    bytes: usize,
}

pub(super) async fn copy_tree(client: &mut Connection) -> Result<Copied, CopyError> {
    let mut progress = Progress { unread: vec!["/".to_owned()], ..Progress::default() };
    catch_up(client).await?;
    while !progress.unread.is_empty() {
        let paths = progress.unread.split_off(progress.unread.len().saturating_sub(WINDOW));
        for path in &paths {
            client.send(&Request::Exists { path: path.clone(), watch: false });
            client.send(&Request::GetData { path: path.clone(), watch: false });
            client.send(&Request::GetAcl { path: path.clone() });
            client.send(&Request::GetChildren { path: path.clone(), watch: false });
        }
        for path in paths {
            let answers = [
                answer(client).await?,
                answer(client).await?,
                answer(client).await?,
                answer(client).await?,
            ];
            progress.add(path, answers)?;
        }
    }
    catch_up(client).await?;
    verify(client, &progress.copied).await?;
    progress.ephemerals.sort();
    Ok(Copied {
        builder: progress.builder,
        nodes: progress.copied,
        zxid: client.last_zxid(),
        ephemerals: progress.ephemerals,
    })
}

impl Progress {
    fn add(&mut self, path: String, answers: [Answer; 4]) -> Result<(), CopyError> {
        let (stat, data, acl, names) = match answers {
            [Ok(Response::Stat(stat)), ..] if stat.ephemeral_owner != 0 => {
                self.ephemerals.push(path);
                return Ok(());
            }
            [
                Ok(Response::Stat(stat)),
                Ok(Response::Data(data, _)),
                Ok(Response::Acl(acl, _)),
                Ok(Response::Children(names)),
            ] => (stat, data, acl, names),
            failed => return Err(failure(path, failed.into_iter().find_map(Result::err))),
        };
        if is_masked(&acl) {
            return Err(CopyError::Masked(path));
        }
        self.bytes += data.as_ref().map_or(0, bytes::Bytes::len);
        self.bytes +=
            acl.iter().map(|entry| entry.id.scheme.len() + entry.id.id.len()).sum::<usize>();
        self.bytes += names.iter().map(|name| NODE_BYTES + path.len() + name.len()).sum::<usize>();
        if self.bytes > SPACE_BYTES_MAX {
            return Err(CopyError::TooLarge);
        }
        if let Err(code) = self.builder.add(&path, data.as_deref(), &acl, &stat) {
            return Err(CopyError::Invalid(path, code));
        }
        self.unread.extend(names.iter().map(|name| path::join(&path, name)));
        self.copied.push((path, stat));
        Ok(())
    }
}

async fn verify(client: &mut Connection, copied: &[(String, Stat)]) -> Result<(), CopyError> {
    for nodes in copied.chunks(4 * WINDOW) {
        for (path, _) in nodes {
            client.send(&Request::Exists { path: path.clone(), watch: false });
        }
        for (path, before) in nodes {
            match answer(client).await? {
                Ok(Response::Stat(after)) if after == *before => {}
                Ok(_) => return Err(CopyError::Changed(path.clone())),
                Err(code) => return Err(failure(path.clone(), Some(code))),
            }
        }
    }
    Ok(())
}

/// A follower of ZooKeeper may lack the newest writes until it is asked to catch up.
async fn catch_up(client: &mut Connection) -> Result<(), CopyError> {
    client.send(&Request::Sync { path: "/".to_owned() });
    answer(client).await?.map_err(|code| failure("/".to_owned(), Some(code)))?;
    Ok(())
}

async fn answer(client: &mut Connection) -> Result<Answer, CopyError> {
    match timeout(REPLY_TIMEOUT, client.receive()).await.ok().ok_or(CopyError::Silent)?? {
        Incoming::Reply(reply) => Ok(reply.result),
        Incoming::Event(_) => Err(ClientError::Unexpected.into()),
    }
}

fn failure(path: String, code: Option<ErrorCode>) -> CopyError {
    match code {
        Some(ErrorCode::NoAuth) => CopyError::Unreadable(path),
        Some(ErrorCode::SessionClosedRequireAuth) => CopyError::LoginRequired,
        Some(ErrorCode::NoNode) => CopyError::Changed(path),
        other => other.map_or(ClientError::Unexpected, ClientError::Refused).into(),
    }
}

/// A client without the permission ADMIN sees `x` in place of every digest.
fn is_masked(acl: &[Acl]) -> bool {
    let is_open = acl.iter().any(|entry| entry.perms & Acl::ADMIN != 0 && entry.id == Id::anyone());
    let mut digests = acl.iter().filter(|entry| entry.id.scheme == "digest").peekable();
    !is_open && digests.peek().is_some() && digests.all(|entry| entry.id.id.ends_with(":x"))
}
