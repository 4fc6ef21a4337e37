//! This server's copy of the identities, and how it changes them in the store.

use std::sync::Arc;

use access::{Edit, Facts, Identity, Registry, Stage, State};
use base::limits::ENROLMENTS_MAX;
use base::model::{
    ACCESS_PREFIX, Index, KvEntry, Member, MemberStatus, SessionId, Topic, Unavailable,
};
use client::Client;
use tokio::sync::{Mutex, Semaphore, watch};

use super::callbacks::Expected;
use super::tokens::Tokens;
use crate::replica::handle::{Inner, Replica};
use crate::store::View;

/// How often a change begins anew if other servers change the identities at the same moment.
pub(super) const ATTEMPTS_MAX: usize = 50;

/// What a server knows about identities and tokens.
pub(in crate::replica) struct Access {
    /// The state machine updates it before it answers a write.
    pub(super) registry: watch::Sender<Registry>,
    /// The identity of this server; `None` if the program has none, as in a simulation.
    pub(super) identity: Option<Identity>,
    /// This server makes one change at a time, because each one would make the others begin anew.
    turn: Mutex<()>,
    /// One permit for each host that asks for its standing.
    pub(super) enrolments: Semaphore,
    pub(super) expected: Expected,
    pub(in crate::replica) tokens: Tokens,
    view: View,
}

impl Access {
    pub(in crate::replica) fn new(
        view: View,
        identity: Option<Identity>,
        acl: acl::Settings,
    ) -> Self {
        let enrolments = Semaphore::new(ENROLMENTS_MAX);
        let access = Self {
            registry: watch::Sender::default(),
            tokens: Tokens::new(acl),
            identity,
            turn: Mutex::default(),
            enrolments,
            expected: Expected::default(),
            view,
        };
        access.apply(&[Topic::All]);
        access
    }

    /// Follows a batch of commands.
    pub(in crate::replica) fn apply(&self, changes: &[Topic]) {
        self.apply_to_identities(changes);
        let is_enforced = self.registry.borrow().cluster().is_some_and(|it| it.needs_tokens);
        self.tokens.apply(&self.view, changes, is_enforced);
        let limits = self.registry.borrow().cluster().map(|cluster| cluster.limits_local_users);
        self.tokens.limit_local_users(limits.map(|limits| limits || self.always_limits_users()));
    }

    /// Whether local users are limited whatever an earlier release has recorded.
    pub(super) fn always_limits_users(&self) -> bool {
        self.identity.as_ref().is_some_and(|identity| !identity.replaces_consul())
    }

    fn apply_to_identities(&self, changes: &[Topic]) {
        if changes.contains(&Topic::All) {
            self.registry.send_replace(Registry::of(self.view.entries(ACCESS_PREFIX)));
            return;
        }
        let changed = changes.iter().filter_map(|topic| match topic {
            Topic::Key(key) if key.starts_with(ACCESS_PREFIX) => self.view.entry(key),
            _ => None,
        });
        let changed: Vec<_> = changed.collect();
        if !changed.is_empty() {
            let update = |all: &mut Registry| changed.into_iter().for_each(|it| all.update(it));
            self.registry.send_modify(update);
        }
    }

    /// The stage of the cluster as this server knows it without its store.
    pub(in crate::replica) fn own_stage(&self) -> Stage {
        self.identity.as_ref().map_or(Stage::Open, Identity::stage)
    }
}

impl Inner {
    /// Carries out what `plan` makes of the latest identities. Afterwards this server's copy has the change.
    pub(super) async fn edit<E: From<Unavailable>>(
        self: &Arc<Self>,
        plan: impl Fn(&Registry) -> Result<Option<Edit>, E>,
    ) -> Result<(), E> {
        let client = Client::local(Replica { inner: Arc::clone(self) });
        let _turn = self.access.turn.lock().await;
        for _ in 0..ATTEMPTS_MAX {
            self.barrier().await?;
            let operations = {
                let registry = self.access.registry.borrow();
                let Some(edit) = plan(&registry)? else { return Ok(()) };
                registry.operations(&client, &edit)
            };
            if client.transact(operations).await?.is_applied() {
                return Ok(self.barrier().await?);
            }
        }
        Err(Unavailable::TooMany("changes of identities at the same time".to_owned()).into())
    }

    /// Whether gossip reports the member with this node id as alive. Does not lock the registry.
    pub(super) fn is_alive(&self, id: &str) -> bool {
        self.members.borrow().iter().any(|it| it.id == id && it.status == MemberStatus::Alive)
    }

    /// Corrects what members of a secure cluster say about themselves: a removed one has left, and only
    /// its record makes one a new server.
    pub(in crate::replica) fn correct(&self, members: &mut [Arc<Member>]) {
        let registry = self.access.registry.borrow();
        if registry.cluster().is_none() {
            return;
        }
        let peers = self.raft.now().peers;
        for member in members {
            let record = registry.host(&member.id);
            if record.is_some_and(|record| record.state == State::Removed) {
                Arc::make_mut(member).status = MemberStatus::Left;
            } else if member.server_port != 0
                && peers.get(&member.raft).is_none_or(|peer| peer.id != member.id)
                && !record.is_some_and(|record| record.is_server() && !record.is_draining)
            {
                let member = Arc::make_mut(member);
                (member.server_port, member.raft) = (0, 0);
            }
        }
    }
}

/// The store, as the rules for the requests of hosts read it.
pub(super) struct StoredFacts<'a>(pub(super) &'a View);

impl Facts for StoredFacts<'_> {
    fn index(&self) -> Index {
        self.0.index()
    }

    fn entry(&self, key: &str) -> Option<Arc<KvEntry>> {
        self.0.entry(key)
    }

    fn entries(&self, prefix: &str) -> Vec<Arc<KvEntry>> {
        self.0.entries(prefix)
    }

    fn lease_owner(&self, id: SessionId) -> Option<String> {
        self.0.session(id).map(|lease| lease.spec.node.clone())
    }
}
