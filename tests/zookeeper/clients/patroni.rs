//! Runs the scenario of `clients::patroni` with our servers as Patroni's ZooKeeper.

use super::servers::leader_first;
use crate::clients::patroni::{Store, fail_over};
use crate::clients::program::find;
use crate::harness::skip;
use crate::zookeeper::ensemble::Ensemble;
use crate::zookeeper::real::Release;

const READ_PRIMARY: &str = "import sys, kazoo.client
client = kazoo.client.KazooClient(sys.argv[1])
client.start(60)
sys.stdout.buffer.write(client.get('/service/fleet/leader')[0])
client.stop()";

#[tokio::test]
async fn patroni_fails_over() {
    let Some(release) = Release::find() else { return };
    if find("patroni").is_none() || find("initdb").is_none() {
        return skip(
            "patroni_fails_over",
            "no Patroni or PostgreSQL 15 here (tests/peers/get --clients)",
        );
    }
    let mut cluster = Ensemble::start(3, &[]).await.cluster;
    let hosts = leader_first(&cluster).await;
    let store = Store { section: format!("zookeeper: {{hosts: {hosts:?}}}"), retry_seconds: 9 };
    let stored_primary = async || {
        let output = release.python().args(["-c", READ_PRIMARY, &hosts[0]]).output().await;
        let output = output.expect("Python starts");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    fail_over(&mut cluster, &[store.clone(), store], stored_primary).await;
}
