//! [`Etcd`]: the state that all handlers of one server share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use base::lifecycle::Tasks;
use base::space::Replicated;
use etcd_proto::etcdserverpb::ResponseHeader;
use etcd_v2::Tree;
use etcd_v3::Keyspace;

use crate::auth::{Passwords, Renewals};
use crate::metrics::Metrics;
use crate::rpc::{self, Calls};
use crate::watch::Hub;
use crate::{Cluster, Settings, kv, lease};

/// The version of etcd whose behaviour this API has. Kubernetes chooses features by it, and `kubeadm` requires
/// 3.5.24. From 3.5.28 on, etcd refuses more calls of anonymous clients, such as those for leases.
pub const VERSION: &str = "3.5.27";

/// What the API is served from.
pub struct Backends {
    /// The keyspace of the v3 API.
    pub v3: Arc<dyn Replicated<Keyspace>>,
    /// The keyspace of the v2 API.
    pub v2: Arc<dyn Replicated<Tree>>,
    /// The servers.
    pub cluster: Arc<dyn Cluster>,
    /// Returns the metrics of the process in the text format of Prometheus. `/metrics` appends them.
    pub process_metrics: Box<dyn Fn() -> String + Send + Sync>,
}

/// The API of one server.
pub struct Etcd {
    pub(crate) v3: Arc<dyn Replicated<Keyspace>>,
    pub(crate) v2: Arc<dyn Replicated<Tree>>,
    pub(crate) cluster: Arc<dyn Cluster>,
    pub(crate) settings: Settings,
    pub(crate) tasks: Tasks,
    pub(crate) transfers: crate::transfer::Transfers,
    pub(crate) read_budget: kv::ReadBudget,
    pub(crate) renewals: lease::Renewals,
    pub(crate) metrics: Metrics,
    pub(crate) calls: Calls,
    pub(crate) passwords: Passwords,
    pub(crate) token_renewals: Renewals,
    pub(crate) watches: Arc<Hub>,
    pub(crate) v2_waits: crate::v2::Waits,
    pub(crate) v2_stats: crate::v2::Stats,
    refuses_anonymous: AtomicBool,
}

impl Etcd {
    /// Starts the work in the background. It ends with `tasks`, and so do all streams.
    pub fn start(backends: Backends, settings: Settings, tasks: &Tasks) -> Arc<Self> {
        let metrics = Metrics::new(&settings, backends.process_metrics);
        let etcd = Arc::new(Self {
            watches: Hub::new(Arc::clone(&backends.v3)),
            v3: metrics.proposals.count(backends.v3),
            v2: metrics.proposals.count(backends.v2),
            cluster: backends.cluster,
            tasks: tasks.clone(),
            transfers: crate::transfer::Transfers::default(),
            read_budget: kv::ReadBudget::default(),
            renewals: lease::Renewals::default(),
            calls: Calls::new(crate::methods::all(), &metrics),
            refuses_anonymous: AtomicBool::new(false),
            passwords: Passwords::default(),
            token_renewals: Renewals::default(),
            v2_waits: crate::v2::Waits::default(),
            v2_stats: crate::v2::Stats::default(),
            metrics,
            settings,
        });
        tasks.spawn_until_shutdown(kv::compact_automatically(Arc::clone(&etcd)));
        tasks.spawn_until_shutdown(kv::watch_quota(Arc::clone(&etcd)));
        tasks.spawn_until_shutdown(lease::send_renewals(Arc::clone(&etcd)));
        tasks.spawn_until_shutdown(rpc::follow_leader(Arc::clone(&etcd)));
        tasks.spawn_until_shutdown(Arc::clone(&etcd.watches).run());
        tasks.spawn_until_shutdown(crate::v2::notify_waits(Arc::clone(&etcd)));
        etcd
    }

    /// Sets whether clients without a user or a certificate are refused. Beginning to refuse them ends
    /// all streams, so that their clients are checked again.
    pub fn refuse_anonymous(&self, refuses: bool) {
        if !self.refuses_anonymous.swap(refuses, Ordering::SeqCst) && refuses {
            self.calls.end_streams();
        }
    }

    pub(crate) fn refuses_anonymous(&self) -> bool {
        self.refuses_anonymous.load(Ordering::SeqCst)
    }

    /// Whether `etcdctl auth enable` is in force, so that clients of v3 need a user.
    pub fn has_authentication(&self) -> bool {
        self.v3.read().auth().is_enabled()
    }

    /// Whether the authentication of v2 leaves some keys to anonymous clients.
    pub fn has_v2_guests(&self) -> bool {
        let accounts = self.v2.read().accounts();
        let guest = accounts.roles.get(etcd_v2::GUEST);
        self.settings.enable_v2 && accounts.enabled && guest.is_some_and(|role| !role.is_empty())
    }

    pub(crate) fn has_leader(&self) -> bool {
        self.cluster.raft().leader.is_some()
    }

    #[expect(clippy::unnecessary_wraps, reason = "this is the type of the field in every answer")]
    pub(crate) fn header(&self, revision: i64) -> Option<ResponseHeader> {
        Some(ResponseHeader {
            cluster_id: self.cluster.cluster_id(),
            member_id: self.cluster.member_id(),
            revision,
            raft_term: self.cluster.term(),
        })
    }
}
