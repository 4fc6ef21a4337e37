//! The list of hosts, as a server's admin socket returns it.

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::cli::api::Api;
use crate::cli::columns::{printable, row, table};

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Hosts {
    /// `open`, `converting` or `secure`.
    pub(super) stage: String,
    pub(super) nodes: Vec<Host>,
    pub(super) obstacles: Vec<String>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Host {
    #[serde(rename = "ID")]
    pub(super) id: String,
    pub(super) name: String,
    address: Option<String>,
    pub(super) status: String,
    role: String,
    pub(super) runs_server: bool,
    pub(super) raft: Option<String>,
    pub(super) identity: String,
    key: Option<String>,
    version: Option<String>,
}

impl Hosts {
    pub(super) async fn read(api: &Api) -> Result<Self> {
        api.get_json("internal/nodes", &[]).await
    }

    pub(super) fn table(&self) -> String {
        let mut rows = vec![row(["Node", "Address", "Status", "Role", "Raft", "Identity", "ID"])];
        for Host { id, name, address, status, role, raft, identity, .. } in &self.nodes {
            let [address, raft] = [address, raft].map(|cell| cell.as_deref().unwrap_or("-"));
            let cells = [name, address, status, role, raft, identity, id];
            rows.push(cells.map(|cell| printable(cell).collect()).to_vec());
        }
        table(&rows)
    }
}

impl Host {
    /// The name, which the host itself has chosen, as it may be printed.
    pub(super) fn shown(&self) -> String {
        printable(&self.name).collect()
    }
}
