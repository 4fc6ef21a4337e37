//! The local node: its configuration, identity, address and keys, as they are loaded at the start.

use std::path::{Path, PathBuf};

use access::Identity;
use base::reach::{Detours, Reach};
use base::seal::Keyring;
use config::Config;
use tokio::runtime::Handle;
use uuid::Uuid;

use super::certificates::Certificates;
use super::{NodeError, identity, keyring, reach, secure};

/// The data from which `options.rs` creates the options of each module.
pub(super) struct LocalNode {
    /// The configuration at the start. A reload does not change this field, but passes the changed
    /// options directly to the modules.
    pub(super) config: Config,
    /// The node's id.
    pub(super) id: Uuid,
    /// This server's id in Raft; 0 on a client agent.
    pub(super) raft_id: u64,
    /// The generation of this start. Other members ignore messages with an older generation.
    pub(super) generation: u64,
    /// The data folder, a temporary one with `-dev`.
    pub(super) data_dir: PathBuf,
    /// The address at which other nodes reach this node.
    pub(super) address: String,
    /// All its addresses.
    pub(super) reach: Reach,
    /// Where it reaches the other nodes.
    pub(super) detours: Detours,
    /// The runtime for Raft's tasks. Only a server uses it.
    pub(super) raft_runtime: Handle,
    /// The gossip keys that all agents share.
    pub(super) keyring: Keyring,
    /// This node's key and certificate, if its cluster is secure.
    pub(super) identity: Identity,
    /// The certificates that the configuration names.
    pub(super) certificates: Certificates,
    /// The options for TLS between nodes, if they name any file.
    pub(super) configured: Option<access::Configured>,
    /// Whether this server may have given up the write that turned access control on.
    pub(super) restores_tokens: bool,
}

impl LocalNode {
    /// Loads the node's identity and keys from its data folder, which must be locked. Files that do
    /// not exist yet are created.
    pub(super) fn load(
        mut config: Config,
        data_dir: &Path,
        raft_runtime: Handle,
    ) -> Result<Self, NodeError> {
        let id = identity::node_id(config.node_id, data_dir)?;
        let keyring = keyring::load(&config, data_dir)?;
        secure::delete_old_replica(data_dir)?;
        let (address, reach) = reach::describe(&config, id)?;
        let address = address.to_string();
        let detours = reach::load_detours(&reach, data_dir);
        let certificates = Certificates::load(&config)?;
        let configured = certificates.configured(&config)?;
        let tls = access::TlsOptions {
            configured: configured.clone(),
            names: super::certificates::own_names(&config, &address),
        };
        let own = secure::load(&config, id, data_dir, &keyring, tls)?;
        super::certificates::warn_of_missing(&config, &own);
        certificates.use_identity(&own);
        if config.server && config.expect() == 1 {
            identity::renew_raft_id_if_emptied(data_dir)?;
        }
        let raft_id = if config.server { identity::raft_id(id, data_dir)? } else { 0 };
        if config.server && !config.dev {
            // This gives the new files their spare copies.
            super::healing::mend_own_files(data_dir)?;
        }
        let restores_tokens = super::tokens::keep_after_loss(&mut config, &own, data_dir);
        let generation = identity::generation(data_dir);
        let data_dir = data_dir.to_owned();
        Ok(Self {
            config,
            id,
            raft_id,
            generation,
            data_dir,
            address,
            reach,
            detours,
            raft_runtime,
            keyring,
            identity: own,
            certificates,
            configured,
            restores_tokens,
        })
    }
}
