//! The real programs of etcd, which `tests/peers/get` fetches.

use std::path::PathBuf;

use tempfile::TempDir;
use tokio::process::Command;

use super::{Endpoint, Etcdctl};
use crate::clients::program::Program;
use crate::harness::{free_address, skip};
use crate::real_clients::peers;

/// The programs of one version of etcd.
pub(crate) struct Release {
    folder: PathBuf,
}

impl Release {
    /// etcd 3.5. If it is missing, the test is reported as skipped.
    pub(crate) fn v3_5() -> Option<Self> {
        Self::find("usr/bin")
    }

    /// etcd 3.4, the reference for the v2 API. If it is missing, the test is reported as skipped.
    pub(crate) fn v3_4() -> Option<Self> {
        Self::find("etcd-3.4/usr/bin")
    }

    fn find(folder: &str) -> Option<Self> {
        let folder = peers().join(folder);
        if folder.join("etcd").exists() {
            return Some(Self { folder });
        }
        let why = format!("no etcd in {} (tests/peers/get)", folder.display());
        skip(std::thread::current().name().unwrap_or("a test"), &why);
        None
    }

    pub(crate) fn program(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    pub(crate) fn etcdctl(&self, endpoint: Endpoint) -> Etcdctl {
        Etcdctl::new(self.program("etcdctl"), &endpoint.url())
    }

    /// Starts a cluster of one member named `default`, and waits for it. `flags` override the harness's own.
    pub(crate) async fn start(&self, flags: &[&str]) -> RealEtcd {
        let address = free_address();
        let endpoint = Endpoint::at(address);
        let (client, peer) = (endpoint.url(), format!("http://{address}:2380"));
        let folder = TempDir::with_prefix("portolan-etcd-").expect("a temporary folder");
        let program = Program::start_in("etcd", folder, |folder| {
            let mut command = Command::new(self.program("etcd"));
            command.env_clear().arg("--data-dir").arg(folder.join("data"));
            command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
            command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
            command.arg(format!("--initial-cluster=default={peer}")).args(flags);
            command
        });
        endpoint.wait_until_ready().await;
        RealEtcd { endpoint, _program: program }
    }
}

/// A running etcd. Dropping it kills it.
pub(crate) struct RealEtcd {
    endpoint: Endpoint,
    _program: Program,
}

impl RealEtcd {
    pub(crate) fn endpoint(&self) -> Endpoint {
        self.endpoint
    }
}
