//! The node's identity, which is stored in the data folder: the node id, the id in Raft, and the
//! generation, a number that grows with each start.
//!
//! The id in Raft is random and not derived from the node id. The node id may be configured, and
//! then stays the same after the disk was wiped. But a server with a wiped disk has forgotten its
//! votes. With the same id in Raft, it could vote a second time in the same term.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use access::manage::IDENTITY_TAG;
use base::atomic_file::AtomicFile;
use base::model::{
    COMMANDS, COMMANDS_TAG, CONSUL_VERSION, KEYSPACES_TAG, Member, MemberStatus, SERVER_VERSION,
    VERSION_TAG,
};
use base::reach::REACH_TAG;
use base::time;
use config::Config;
use gossip::GENERATION_END;
use overlay::{NETWORKS_TAG, PROBING_FORMAT};
use server::replica::DataFolder;
use uuid::Uuid;

use super::NodeError;
use super::local::LocalNode;

/// The file of the node id in the data folder. Consul uses the same name.
pub(super) const NODE_ID_FILE: &str = "node-id";

/// The file of this server's id in Raft.
pub(super) const RAFT_ID_FILE: &str = "raft-id";

/// The file that stores the generation of the last start.
const GENERATION_FILE: &str = "generation";

/// The file with the versions of the other servers.
const VERSIONS_FILE: &str = "server-versions.json";

/// The folder of Raft's log.
const LOG_DIR: &str = "raft/log";

/// Returns the configured node id, or the one stored in `dir`, or a new one. A new or changed id is
/// stored.
pub(super) fn node_id(configured: Option<Uuid>, dir: &Path) -> Result<Uuid, NodeError> {
    let stored = stored_id(dir)?;
    let id = configured.or(stored).unwrap_or_else(Uuid::new_v4);
    if stored != Some(id) {
        let path = dir.join(NODE_ID_FILE);
        store(&path, &id.to_string()).map_err(|error| NodeError::file(path, &error))?;
    }
    Ok(id)
}

/// Returns this server's id in Raft: the one stored in `dir`, or a new random one, which is then
/// stored.
///
/// If there is a log but no stored id, an early version created the log. That version used the
/// first half of the node id, so this function does the same.
pub(super) fn raft_id(node_id: Uuid, dir: &Path) -> Result<u64, NodeError> {
    let path = dir.join(RAFT_ID_FILE);
    match std::fs::read_to_string(&path) {
        Ok(text) => {
            let id = text.trim().parse().ok().filter(|id| *id != 0);
            let why = || format!("{text:?} is not the Raft id of a server, a number above 0");
            id.ok_or_else(|| NodeError::File(path, why()))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let of_node = node_id.as_u64_pair().0;
            let id = if dir.join(LOG_DIR).exists() {
                DataFolder::new(dir).node().unwrap_or(of_node).max(1)
            } else {
                time::random().max(1)
            };
            let stored = store(&path, &id.to_string());
            stored.map(|()| id).map_err(|error| NodeError::file(path, &error))
        }
        Err(error) => Err(NodeError::file(path, &error)),
    }
}

/// Replaces the id in Raft of an emptied server that is about to found a cluster. The other servers of its old cluster
/// would take it for their leader, and not notice that only they have the data.
pub(super) fn renew_raft_id_if_emptied(dir: &Path) -> Result<(), NodeError> {
    let path = dir.join(RAFT_ID_FILE);
    let mut traces = [LOG_DIR, "state"].into_iter().chain(DataFolder::RECORDS);
    if !path.exists() || traces.any(|name| dir.join(name).exists()) {
        return Ok(());
    }
    store(&path, &time::random().max(1).to_string()).map_err(|error| NodeError::file(path, &error))
}

/// Whether `dir` holds a Raft log, or has lost one. Only such a server can have voted.
pub fn has_log(dir: &Path) -> bool {
    dir.join(LOG_DIR).exists() || DataFolder::new(dir).node().is_some()
}

/// The path of the file that holds the last generation.
pub(super) fn generation_file(dir: &Path) -> PathBuf {
    dir.join(GENERATION_FILE)
}

/// The path of the file that holds the versions of the other servers.
pub(super) fn versions_file(dir: &Path) -> PathBuf {
    dir.join(VERSIONS_FILE)
}

/// Returns the generation of this start, and stores it in `dir`. The generation is the wall clock's
/// time in milliseconds. If the clock was set back, the new generation is the stored one plus one,
/// because the other members ignore messages with an older generation.
///
/// A file that cannot be read or written does not stop the node. Gossip then raises the generation
/// above the one that the other members report.
pub(super) fn generation(dir: &Path) -> u64 {
    let path = generation_file(dir);
    let stored = std::fs::read_to_string(&path);

    // An earlier release doesn't update the versions of the other servers, so it may have missed a downgrade of another server.
    if !stored.as_ref().is_ok_and(|text| text.ends_with(GENERATION_END)) {
        drop(std::fs::remove_file(versions_file(dir)));
    }

    let last = match stored {
        Ok(text) => text.trim().parse::<u64>().map_err(|error| format!("{text:?}: {error}")),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(0),
        Err(error) => Err(error.to_string()),
    };
    let last = last.unwrap_or_else(|error| {
        tracing::warn!(file = %path.display(), error, "cannot read the last generation");
        0
    });
    let generation = time::wall_millis().max(last.saturating_add(1));
    if let Err(error) = replace(&path, &format!("{generation}{GENERATION_END}")) {
        tracing::warn!(file = %path.display(), %error, "cannot store the generation");
    }
    generation
}

/// Returns the node id that is stored in `dir`, if there is one.
pub(super) fn stored_id(dir: &Path) -> Result<Option<Uuid>, NodeError> {
    let path = dir.join(NODE_ID_FILE);
    match std::fs::read_to_string(&path) {
        Ok(text) => text
            .trim()
            .parse::<Uuid>()
            .map(Some)
            .map_err(|error| NodeError::File(path, format!("{text:?} is not a UUID: {error}"))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(NodeError::file(path, &error)),
    }
}

/// Replaces a file that has one line.
pub fn store(path: &Path, text: &str) -> std::io::Result<()> {
    replace(path, &format!("{text}\n"))
}

fn replace(path: &Path, content: &str) -> std::io::Result<()> {
    AtomicFile::new(path).write(content)?;
    base::spare::update(path)
}

/// This node as it announces itself to the other members.
pub(super) fn member(local: &LocalNode) -> Member {
    let config = &local.config;
    let port = if config.server { config.ports.server } else { 0 };
    let expect = config.expect();
    let mut tags = tags(config, local.id, port, expect);
    let urls = super::etcd::client_urls(local);
    tags.extend(urls.map(|urls| (super::etcd_cluster::CLIENT_URLS_TAG.to_owned(), urls)));
    if !local.reach.is_ordinary() {
        tags.insert(REACH_TAG.to_owned(), serde_json::json!(local.reach).to_string());
    }
    Member {
        id: local.id.to_string(),
        name: config.node_name.clone(),
        address: local.address.clone(),
        port: config.ports.serf_lan,
        server_port: port,
        datacenter: config.datacenter.clone(),
        expect,
        bootstrapped: false,
        tags,
        status: MemberStatus::Alive,
        generation: local.generation,
        raft: local.raft_id,
    }
}

/// The tags that Consul's clients read.
fn tags(config: &Config, id: Uuid, port: u16, expect: u32) -> BTreeMap<String, String> {
    let mut tags = BTreeMap::from([
        ("role", if config.server { "consul" } else { "node" }.to_owned()),
        ("dc", config.datacenter.clone()),
        ("id", id.to_string()),
        ("segment", String::new()),
        ("build", format!("{CONSUL_VERSION}:portolan")),
        ("portolan", env!("CARGO_PKG_VERSION").to_owned()),
        (NETWORKS_TAG, PROBING_FORMAT.to_string()),
        // Version 2 can limit local users.
        (IDENTITY_TAG, "2".to_owned()),
        ("vsn", "2".to_owned()),
        ("vsn_min", "2".to_owned()),
        ("vsn_max", "3".to_owned()),
        ("acls", u8::from(config.acl.is_enabled).to_string()),
    ]);
    if config.server {
        tags.insert("port", port.to_string());
        tags.insert("raft_vsn", "3".to_owned());
        tags.insert("ft_fs", "1".to_owned());
        tags.insert(COMMANDS_TAG, COMMANDS.to_string());
        tags.insert(VERSION_TAG, SERVER_VERSION.to_string());
        tags.extend(super::datacenters::tags(config));
        if config.etcd.is_some() || config.zookeeper.is_some() {
            tags.insert(KEYSPACES_TAG, "1".to_owned());
        }
        match expect {
            0 => {}
            1 if config.dev && !config.bootstrap => {}
            1 => drop(tags.insert("bootstrap", "1".to_owned())),
            more => drop(tags.insert("expect", more.to_string())),
        }
    }
    tags.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn raft_id_is_stored_and_a_wiped_disk_gets_another() {
        let (dir, id) = (tempfile::tempdir().unwrap(), Uuid::from_u128(7 << 64));
        let first = raft_id(id, dir.path()).unwrap();
        assert_eq!(raft_id(id, dir.path()).unwrap(), first);
        assert_eq!(raft_id(Uuid::new_v4(), dir.path()).unwrap(), first);
        std::fs::remove_file(dir.path().join(RAFT_ID_FILE)).unwrap();
        assert_ne!(
            raft_id(id, dir.path()).unwrap(),
            first,
            "a wiped disk is another server, even with the same node id"
        );
        std::fs::remove_file(dir.path().join(RAFT_ID_FILE)).unwrap();
        std::fs::create_dir_all(dir.path().join(LOG_DIR)).unwrap();
        assert_eq!(
            raft_id(id, dir.path()).unwrap(),
            7,
            "a log without a stored id keeps half of the node id"
        );
        for nonsense in ["0", "x", ""] {
            std::fs::write(dir.path().join(RAFT_ID_FILE), nonsense).unwrap();
            let error = raft_id(id, dir.path()).unwrap_err().to_string();
            assert!(error.contains("raft-id"), "{error}");
        }
    }

    #[test]
    fn a_founder_keeps_its_raft_id_only_with_a_trace_of_its_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let first = raft_id(Uuid::nil(), dir.path()).unwrap();
        std::fs::write(dir.path().join("raft-history"), "").unwrap();
        renew_raft_id_if_emptied(dir.path()).unwrap();
        assert_eq!(raft_id(Uuid::nil(), dir.path()).unwrap(), first);

        std::fs::remove_file(dir.path().join("raft-history")).unwrap();
        renew_raft_id_if_emptied(dir.path()).unwrap();
        assert_ne!(raft_id(Uuid::nil(), dir.path()).unwrap(), first);
    }

    #[test]
    fn generation_rises_even_if_the_clock_was_set_back() {
        let dir = tempfile::tempdir().unwrap();
        let stored = || std::fs::read_to_string(generation_file(dir.path())).unwrap();
        let first = generation(dir.path());
        assert_eq!(stored().trim(), first.to_string());
        let ahead = first + 86_400_000;
        std::fs::write(generation_file(dir.path()), ahead.to_string()).unwrap();
        assert_eq!(generation(dir.path()), ahead + 1);
        assert_eq!(stored().trim(), (ahead + 1).to_string());
        std::fs::write(generation_file(dir.path()), "nonsense").unwrap();
        assert!(generation(dir.path()) >= first, "a damaged file does not stop the node");
    }

    #[test]
    fn the_versions_of_other_servers_outlast_a_start_but_not_an_earlier_release() {
        let dir = tempfile::tempdir().unwrap();
        let versions = versions_file(dir.path());
        generation(dir.path());
        std::fs::write(&versions, "{}").unwrap();
        let last = generation(dir.path());
        assert!(versions.exists());

        std::fs::write(generation_file(dir.path()), format!("{}\n", last + 1)).unwrap();
        generation(dir.path());
        assert!(!versions.exists());
    }

    #[test]
    fn node_id_is_created_once_and_a_damaged_file_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let first = node_id(None, dir.path()).unwrap();
        assert_eq!(node_id(None, dir.path()).unwrap(), first);
        let configured = Uuid::from_u128(7);
        assert_eq!(node_id(Some(configured), dir.path()).unwrap(), configured);
        assert_eq!(node_id(None, dir.path()).unwrap(), configured);
        std::fs::write(dir.path().join(NODE_ID_FILE), "nonsense").unwrap();
        let error = node_id(None, dir.path()).unwrap_err().to_string();
        assert!(error.contains("node-id") && error.contains("nonsense"), "{error}");
    }
}
