//! etcd's API on a simulated server, and the way of a request to it.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use base::lifecycle::Tasks;
use bytes::Bytes;
use etcd_api::{
    Backends, Changed, Cluster, ClusterError, Connection, Etcd, Member, MemberChange, RaftState,
    Settings,
};
use http_body_util::{BodyExt as _, Full};
use portolan_jepsen::clients::{Client as _, EtcdClient, Handler, HandlerFuture};
use portolan_jepsen::history::{Action, Answer, Op, Outcome};
use server::replica::Replica;

use crate::execute::{TIMEOUT, fail_unanswered_read};
use crate::shared::SharedState;

/// Short, so that a watcher that has lost its last event is noticed.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(300);

/// The API of one running server.
#[derive(Clone)]
pub(crate) struct Gateway(Arc<Etcd>);

impl Gateway {
    pub(crate) fn start(number: u64, replica: &Replica, tasks: &Tasks) -> Self {
        let backends = Backends {
            v3: Arc::new(replica.space()),
            v2: Arc::new(replica.space()),
            cluster: Arc::new(Membership(number)),
            process_metrics: Box::new(String::new),
        };
        let settings =
            Settings { watch_progress_interval: PROGRESS_INTERVAL, ..Settings::default() };
        Self(Etcd::start(backends, settings, tasks))
    }
}

impl std::fmt::Debug for Gateway {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_tuple("Gateway").finish_non_exhaustive()
    }
}

impl Handler for Gateway {
    fn call(&self, request: axum::http::Request<Full<Bytes>>) -> HandlerFuture {
        let etcd = Arc::clone(&self.0);
        Box::pin(async move {
            let response =
                etcd.answer(Connection::default(), request.map(axum::body::Body::new)).await;
            response.map(|body| body.map_err(std::io::Error::other).boxed_unsync())
        })
    }
}

/// Sends an action to a server and records the operation. Returns the answer, if there is one.
pub(crate) async fn invoke(shared: &SharedState, server: u64, action: Action) -> Option<Answer> {
    let (gateway, mut incarnation) = shared.gateway(server)?;
    let mut client = EtcdClient::in_process(Box::new(gateway), TIMEOUT);
    let invoked = shared.now();
    let outcome = tokio::select! {
        biased;
        // A stream ends by itself with its server, and keeps what it has received.
        _ = incarnation.changed(), if !matches!(action, Action::Events { .. }) => {
            fail_unanswered_read(&action, Outcome::Unknown { reason: "the server has ended".to_owned() })
        }
        outcome = client.act(&action) => outcome,
    };
    let answer = if let Outcome::Ok(answer) = &outcome { Some(answer.clone()) } else { None };
    let (client, node) = (shared.next_client_id(), u32::try_from(server - 1).expect("few servers"));
    shared.record(Op { client, node, invoked, completed: shared.now(), action, outcome });
    answer
}

/// Fills the headers of answers. The simulated clients don't ask about members or leaders.
struct Membership(u64);

#[async_trait]
impl Cluster for Membership {
    fn cluster_id(&self) -> u64 {
        1
    }

    fn member_id(&self) -> u64 {
        self.0
    }

    fn term(&self) -> u64 {
        1
    }

    fn is_learner(&self) -> bool {
        false
    }

    fn raft(&self) -> RaftState {
        RaftState { leader: Some(1), ..RaftState::default() }
    }

    async fn members(&self) -> Vec<Member> {
        Vec::new()
    }

    async fn change(&self, _: MemberChange) -> Result<Changed, ClusterError> {
        Err(ClusterError::Managed)
    }

    async fn move_leader(&self, _: u64) -> Result<(), ClusterError> {
        Err(ClusterError::Managed)
    }
}
