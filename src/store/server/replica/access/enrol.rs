//! Answers a host that asks for its standing, when that has changed.

use std::sync::Arc;
use std::time::Duration;

use access::{Identity, Presented, Registry, Step, enrol};
use acl::{Level, Resource};
use base::limits::ENROLMENT_WAIT;
use base::model::Unavailable;
use base::time;
use client::{Credential, Enrolled, Enrolment, Secret, Standing};
use tokio::time::timeout;

use crate::replica::handle::{Inner, Replica};

/// How often a waiting question checks that this server still hears from a leader.
const CONTACT_ROUND: Duration = Duration::from_secs(2);

impl Inner {
    /// Answers the question of this server itself.
    pub(in crate::replica) async fn enrol_itself(
        self: &Arc<Self>,
        request: &Enrolment,
    ) -> Result<Enrolled, Unavailable> {
        let none = || Unavailable::NotApplied("this server has no identity".to_owned());
        let identity = self.access.identity.as_ref().ok_or_else(none)?;
        self.certify(identity)?;
        self.await_news(request).await?;
        let before = identity.epoch();
        self.certify(identity)?;
        if request.key.is_empty() || identity.epoch() != before {
            // The question was put before this server had its certificate.
            let standing = match self.access.registry.borrow().cluster() {
                Some(_) => Standing::NeedsKey,
                None => Standing::Open,
            };
            return Ok(Enrolled { standing, version: 0, clock: time::wall_seconds() });
        }
        self.standing(&identity.presented(), request).await
    }

    /// Answers the question of another host.
    pub(in crate::replica) async fn enrol(
        self: &Arc<Self>,
        presented: &Presented,
        request: &Enrolment,
    ) -> Result<Enrolled, Unavailable> {
        let permit = self.access.enrolments.try_acquire();
        let _permit = permit.map_err(|_full| Unavailable::TooMany("enrolments".to_owned()))?;
        self.await_news(request).await?;
        if let Presented::Applicant { token } = presented {
            self.may_apply(token, &request.name).await?;
        }
        self.standing(presented, request).await
    }

    /// While tokens count, `auto_encrypt` needs one that may write the node. Source: Consul.
    async fn may_apply(self: &Arc<Self>, token: &Secret, name: &str) -> Result<(), Unavailable> {
        self.barrier().await?;
        if !self.access.tokens.is_on() {
            return Ok(());
        }
        let credential = if token.0.is_empty() {
            Credential::Anonymous
        } else {
            Credential::Token(token.clone())
        };
        let rights = self.fresh_rights(&credential).await;
        let decided = rights.and_then(|it| Ok(it.require(Resource::Node, name, Level::Write)?));
        decided.map_err(|why| match why {
            Unavailable::Denied(why) => {
                Unavailable::Denied(format!("auto_encrypt needs acl.tokens.agent: {why}"))
            }
            other => other,
        })
    }

    fn certify(&self, identity: &Identity) -> Result<(), Unavailable> {
        let followed = identity.follow_store(&self.access.registry.borrow());
        followed.map_err(|error| Unavailable::NotApplied(format!("cannot store it: {error}")))
    }

    /// Waits until the host doesn't know the answer. Fails if this server may miss changes.
    async fn await_news(&self, request: &Enrolment) -> Result<(), Unavailable> {
        let (mut registry, until) =
            (self.access.registry.subscribe(), time::now() + ENROLMENT_WAIT);
        let is_news = |registry: &Registry| Some(registry.version(&request.id)) != request.known;
        loop {
            if self.last_contact() > self.raft.timeouts().election.1 * 2 {
                return Err(Unavailable::NoLeader);
            }
            if time::now() >= until
                || timeout(CONTACT_ROUND, registry.wait_for(is_news)).await.is_ok()
            {
                return Ok(());
            }
        }
    }

    async fn standing(
        self: &Arc<Self>,
        presented: &Presented,
        request: &Enrolment,
    ) -> Result<Enrolled, Unavailable> {
        let decide =
            |registry: &Registry| enrol(registry, presented, request, &|id| self.is_alive(id));
        let decided = || {
            let registry = self.access.registry.borrow();
            (decide(&registry), registry.version(&request.id))
        };
        let (mut step, mut version) = decided();
        // Only good news may come from a copy that lags.
        if !matches!(step, Step::Answer(Standing::Member(_) | Standing::NeedsKey)) {
            let plan = |registry: &Registry| match decide(registry) {
                Step::Write(edit) => Ok::<_, Unavailable>(Some(edit)),
                Step::Answer(_) => Ok(None),
            };
            let before = self.access.registry.borrow().host(&request.id).cloned();
            self.edit(plan).await?;
            (step, version) = decided();
            let is_member = matches!(step, Step::Answer(Standing::Member(_)));
            if let Some(old) =
                before.filter(|it| is_member && it.is_admitted() && it.name != request.name)
            {
                Replica { inner: Arc::clone(self) }.release_name(&old.name).await?;
            }
        }
        let is_founding = self.access.identity.as_ref().is_some_and(|it| it.founding().is_some());
        let mut standing = match step {
            Step::Answer(Standing::Open) if is_founding => return Err(Unavailable::NoLeader),
            Step::Answer(standing) => standing,
            Step::Write(_) => return Err(Unavailable::TooMany("changes of this host".to_owned())),
        };
        if let Standing::Member(grant) = &mut standing {
            grant.servers = self.raft.now().peers.values().map(|it| it.address.clone()).collect();
        }
        Ok(Enrolled { standing, version, clock: time::wall_seconds() })
    }
}
