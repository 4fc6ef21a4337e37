//! Carries out a request with the rights of its credential: decides, runs it, and filters the answer.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use acl::{Denied, Level, Mode, Resource, Rights};
use base::model::{Answer, Consistency, Query, Read, Reply, TxnError, Unavailable, Written};
use base::time;
use client::{Action, Credential, Response, Secret};

use crate::replica::handle::{Inner, Replica};

/// How old this server's tokens may be when it passes on a write. It confirms its state each second.
pub(super) const WRITE_AGE_MAX: Duration = Duration::from_secs(3);

/// Where a request comes from.
#[derive(Clone, Debug)]
pub(in crate::replica) enum Origin {
    /// This process.
    Server,
    /// Another member, with the name in its identity if the cluster is secure.
    Host(Option<String>),
    /// A member of a secure cluster that has no identity.
    Guest,
    /// Another datacenter.
    Link,
}

/// A credential, and the host that sends it.
pub(in crate::replica) struct Sender {
    pub(super) origin: Origin,
    pub(super) credential: Credential,
}

impl Sender {
    pub(in crate::replica) fn new(origin: Origin, credential: Credential) -> Self {
        let credential = match (&origin, credential) {
            (Origin::Guest | Origin::Link, Credential::Host | Credential::Dns) => {
                Credential::Anonymous
            }
            (_, credential) => credential,
        };
        Self { origin, credential }
    }

    pub(super) fn is_server(&self) -> bool {
        matches!((&self.origin, &self.credential), (Origin::Server, Credential::Host))
    }
}

/// The permission for one action.
#[derive(Default)]
struct Permission {
    /// The rights that limit the answer; `None` if nothing does.
    rights: Option<Arc<Rights>>,
    /// The operations of a transaction that are refused.
    refused: Vec<TxnError>,
    /// Whether the decision has looked for a record that this server doesn't have, perhaps not yet.
    has_missed: bool,
}

impl Replica {
    /// Decides without waiting that a credential may read a key. The decision holds while [`Self::token_mode`]
    /// equals the result. `None` is no refusal, because this server may not have the token or its rule yet.
    pub fn permit_key(&self, credential: &Credential, key: &str) -> Option<Mode> {
        if self.inner.state_age.needs_barrier(Consistency::Stale) {
            return None;
        }
        // Take the mode before the rights, so that no revocation is lost in between.
        let mode = self.token_mode();
        let rights = self.inner.rights(credential).ok()?;
        rights.allows(Resource::Key, key, Level::Read).then_some(mode)
    }

    /// A value that changes with each write that may take a right from a token.
    pub fn token_mode(&self) -> Mode {
        *self.inner.access.tokens.mode.borrow()
    }

    /// Carries out an action if its sender may.
    pub(in crate::replica) async fn act(
        &self,
        sender: Sender,
        action: Action,
    ) -> Result<Response, Unavailable> {
        let inner = &self.inner;
        let consistency = match &action {
            Action::Read(_, options) | Action::Ask(_, options) => options.consistency,
            Action::Execute(execute) => execute.consistency,
            _ => Consistency::StaleWithin(WRITE_AGE_MAX),
        };
        // A server that has just started or joined may not know yet that tokens count.
        let enough = if matches!(action, Action::Read(..) | Action::Ask(..) | Action::Execute(_)) {
            Consistency::Stale
        } else {
            consistency
        };
        if inner.state_age.needs_barrier(enough) {
            Box::pin(inner.freshen(consistency)).await?;
        }
        // Without the boxes, each waiting read would need as much memory as the largest future here.
        match action {
            Action::Read(..) => self.read_as(&sender, &action).await,
            Action::Ask(question, options) => {
                Box::pin(inner.ask_as(&sender, &question, options)).await
            }
            Action::Manage(change) => Box::pin(inner.manage_as(&sender, &change)).await,
            Action::Execute(execute) => Box::pin(self.execute_as(&sender, execute)).await,
            other => Box::pin(self.write_as(&sender, other)).await,
        }
    }

    async fn write_as(&self, sender: &Sender, action: Action) -> Result<Response, Unavailable> {
        let Permission { rights, refused, .. } = self.inner.permit(sender, &action).await?;
        if !refused.is_empty() {
            return Ok(Response::Written(Written {
                reply: Reply::Txn(Err(refused)),
                index: self.inner.view.index(),
            }));
        }
        Ok(match action {
            Action::Write(command) => {
                let mut written = self.inner.write_encoded(command).await?;
                if let (Reply::Txn(Ok(results)), Some(rights)) = (&mut written.reply, rights) {
                    results.retain(|result| rights.sees_result(result));
                }
                Response::Written(written)
            }
            Action::Renew(id) => Response::Renewed(self.renew(id).await?),
            Action::RemoveServer(id) => Response::Flag(self.remove_server(&id).await?),
            Action::Transfer(to) => {
                self.transfer_leader(to.as_deref()).await.map(|()| Response::Flag(true))?
            }
            Action::Health => Response::Health(self.health().await?),
            Action::Read(..) | Action::Ask(..) | Action::Manage(_) | Action::Execute(_) => {
                unreachable!("`act` takes these")
            }
        })
    }

    pub(super) async fn read_as(
        &self,
        sender: &Sender,
        action: &Action,
    ) -> Result<Response, Unavailable> {
        let Action::Read(query, options) = action else { unreachable!("`act` takes the others") };
        let inner = &self.inner;
        let modes = inner.access.tokens.mode.subscribe();
        let Permission { mut rights, refused, .. } = inner.permit(sender, action).await?;
        if !refused.is_empty() {
            let (answer, index) = (Arc::new(Answer::Txn(Err(refused))), inner.view.index());
            return Ok(Response::Read(Read {
                answer,
                index,
                known_leader: inner.has_leader(),
                last_contact: Duration::ZERO,
            }));
        }
        let wider = rights.as_ref().and_then(|rights| acl::unabridged(rights, query));
        let asked = wider.as_ref().unwrap_or(query);
        let mut read = if options.after.is_none() {
            Box::pin(inner.read_now(asked, options.consistency)).await?
        } else {
            // Both branches are cancel safe, because they change nothing.
            Box::pin(async {
                tokio::select! {
                    read = inner.read(asked.clone(), *options) => read,
                    denied = inner.revoked(sender, action, rights.as_deref()) => Err(denied.into()),
                }
            })
            .await?
        };
        if modes.has_changed().unwrap_or(true) {
            rights = inner.decide(sender, action)?.rights.or(rights);
        }
        let Some(rights) = rights else {
            return Ok(Response::Read(if sender.is_server() {
                read
            } else {
                without_tokens(read)
            }));
        };
        if matches!(*read.answer, Answer::Backup(_) | Answer::Prepared(_) | Answer::Resolved(_))
            && rights.is_confined()
            && rights.allows(Resource::Acl, "", Level::Write)
        {
            inner.hide_local_secrets(&mut read.answer)?;
        }
        let rights = match &*read.answer {
            Answer::Executed(Ok(found)) if !found.query.token.is_empty() => {
                let token = Credential::Token(Secret(found.query.token.clone()));
                Box::pin(inner.fresh_rights(&token)).await?
            }
            _ => rights,
        };
        Ok(match acl::filter(&rights, query, &read.answer)? {
            Some(answer) => Response::Filtered(Read { answer: Arc::new(answer), ..read }),
            None => Response::Read(read),
        })
    }
}

/// Removes the tokens from a backup, for a caller whose right to them nobody has checked.
pub(in crate::replica) fn without_tokens(mut read: Read) -> Read {
    if matches!(*read.answer, Answer::Backup(_))
        && let Answer::Backup(backup) = Arc::make_mut(&mut read.answer)
    {
        backup.remove_tokens();
    }
    read
}

impl Inner {
    pub(super) fn rights(&self, credential: &Credential) -> Result<Arc<Rights>, Denied> {
        let rights = self.access.tokens.table.read().resolve(credential, time::wall_millis())?;
        // The gossip key is enough to act as the anonymous token.
        let is_limited = rights.is_anonymous() && self.access.registry.borrow().cluster().is_some();
        Ok(if is_limited { rights.harmless() } else { rights })
    }

    /// The same, after this server has caught up and asked the primary datacenter if it doesn't know the token.
    pub(super) async fn fresh_rights(
        self: &Arc<Self>,
        credential: &Credential,
    ) -> Result<Arc<Rights>, Unavailable> {
        if let Ok(rights) = self.rights(credential) {
            return Ok(rights);
        }
        if self.access.tokens.is_on() {
            self.prepare_tokens().await?;
        }
        self.barrier().await?;
        if let Credential::Token(secret) = credential {
            Box::pin(self.fetch_token(secret)).await;
        }
        Ok(self.rights(credential)?)
    }

    /// Decides with what this server has now.
    fn decide(&self, sender: &Sender, action: &Action) -> Result<Permission, Denied> {
        let is_own = |host: &Option<String>| {
            sender.credential == Credential::Host && acl::is_hosts_own(host.as_deref(), action)
        };
        if sender.is_server()
            || !self.access.tokens.is_on()
            || matches!(&sender.origin, Origin::Host(host) if is_own(host))
        {
            return Ok(Permission::default());
        }
        let (rights, has_missed) = (self.rights(&sender.credential)?, Cell::new(false));
        let facts = |query: &Query| {
            let answer = self.view.query(query).answer;
            let is_missing = match &*answer {
                Answer::Sessions(found) => found.is_empty(),
                Answer::Prepared(found) => found.is_empty(),
                other => matches!(other, Answer::Txn(Err(_))),
            };
            has_missed.set(has_missed.get() || is_missing);
            answer
        };
        let refused = acl::check(&rights, action, &facts)?;
        Ok(Permission { rights: Some(rights), refused, has_missed: has_missed.get() })
    }

    /// Decides, and again after catching up if a write that this server has not applied could change the result.
    /// So a new token or right works on all servers as soon as its write has returned.
    async fn permit(
        self: &Arc<Self>,
        sender: &Sender,
        action: &Action,
    ) -> Result<Permission, Unavailable> {
        let may_change = match self.decide(sender, action) {
            Ok(permission) if permission.refused.is_empty() && !permission.has_missed => {
                return Ok(permission);
            }
            Ok(permission) => permission.has_missed || self.has_leader(),
            Err(_) => self.has_leader(),
        };
        Box::pin(async {
            self.fresh_rights(&sender.credential).await?;
            if may_change {
                self.barrier().await?;
            }
            Ok(self.decide(sender, action)?)
        })
        .await
    }

    /// Ends when the sender may no longer do what it waits for. `rights` are those with which it has begun.
    pub(super) async fn revoked(
        &self,
        sender: &Sender,
        action: &Action,
        rights: Option<&Rights>,
    ) -> Denied {
        let mut modes = self.access.tokens.mode.subscribe();
        loop {
            if let Err(denied) = self.decide(sender, action) {
                return denied;
            }
            let left =
                rights.and_then(Rights::expires).map(|at| at.saturating_sub(time::wall_millis()));
            match left.filter(|_| self.access.tokens.is_on()) {
                Some(left) => drop(
                    Box::pin(tokio::time::timeout(
                        Duration::from_millis(left + 1),
                        modes.changed(),
                    ))
                    .await,
                ),
                None => drop(modes.changed().await), // `self` holds the sender
            }
        }
    }
}
