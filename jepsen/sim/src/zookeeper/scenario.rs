//! What happens before and after the faults.

use std::time::Duration;

use raft::sim::World;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use tokio::task::JoinSet;
use tokio::time::sleep;
use zookeeper_proto::{ClientError, ConnectRequest, Create, CreateMode, Op, Request};

use super::clients::Client;
use super::oracle::{MEMBERS, PAIR, TIMEOUT_MS};
use super::port::{Connection, connect, in_time};
use crate::elections;
use crate::plan::Plan;
use crate::shared::SharedState;

const CLIENTS: u64 = 8;
/// The number of pings, one each second, in which all abandoned sessions must end.
const PINGS: u32 = 15;

/// One seed in ten tests ZooKeeper's protocol.
pub(crate) fn is_zookeeper_seed(seed: u64) -> bool {
    seed % 10 == 7
}

async fn open(shared: &SharedState) -> Result<Connection, ClientError> {
    connect(shared, 1, &ConnectRequest::new(TIMEOUT_MS.into())).await
}

async fn create_nodes(shared: &SharedState) -> Result<(), ClientError> {
    let creates = [MEMBERS, "/pair", PAIR[0], PAIR[1]]
        .map(|path| Op::Create(Create::new(path, b"", CreateMode::Persistent)));
    // If they exist, the reply has that error only in its body.
    in_time(open(shared).await?.call(&Request::Multi(creates.into()))).await.map(drop)
}

pub(crate) async fn spawn_clients(
    shared: &SharedState,
    plan: &Plan,
    clients: &mut JoinSet<()>,
) -> Result<(), String> {
    let deadline = base::time::now() + Duration::from_mins(2);
    while let Err(error) = create_nodes(shared).await {
        if base::time::now() > deadline {
            return Err(format!("zookeeper: the first write fails: {error}"));
        }
        sleep(Duration::from_millis(100)).await;
    }
    for index in 1..=CLIENTS {
        let rng = StdRng::seed_from_u64(plan.seed ^ index << 32);
        clients.spawn(Client::run(shared.clone(), rng, plan.servers + plan.joiners));
    }
    Ok(())
}

/// In the healed cluster, pings keep a session while the abandoned ones end, and an election prolongs it.
pub(crate) async fn final_checks(world: &World, shared: &SharedState) -> Result<(), String> {
    let connection = outlive_others(shared)
        .await
        .map_err(|error| format!("zookeeper: a healthy client fails: {error}"))?;
    let request = connection.resumption();
    drop(connection);
    if elections::replace_leader(world, shared).await {
        // The client has then been away for more than twice its timeout.
        sleep(Duration::from_secs(3)).await;
        connect(shared, 1, &request).await.map_err(|error| {
            format!("zookeeper: a client can't return after an election: {error}")
        })?;
    }
    Ok(())
}

async fn outlive_others(shared: &SharedState) -> Result<Connection, ClientError> {
    let mut connection = open(shared).await?;
    for _ in 0..PINGS {
        sleep(Duration::from_secs(1)).await;
        in_time(connection.call(&Request::Ping)).await?;
    }
    let members = in_time(connection.children(MEMBERS)).await?;
    let (_, stat) = in_time(connection.get(PAIR[0])).await?;
    let mut oracle = shared.oracle();
    let is_current = stat.version >= oracle.known.version;
    oracle.note(shared.now(), connection.session().session_id, "replies", (&members, stat.version));
    oracle.require(is_current, "a write is lost");
    oracle.require(members.is_empty(), "the node of an abandoned session stays");
    Ok(connection)
}
