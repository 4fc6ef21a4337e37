//! Carries out the requests of other datacenters, and keeps this one's own tokens from them.

use std::sync::Arc;

use access::{InputLimits, LinkPolicy};
use acl::{ANONYMOUS_SECRET, HIDDEN, Level, Resource};
use base::codec;
use base::limits::{ARCHIVE_WAIT_MAX, COMMAND_BYTES_MAX};
use base::model::{Answer, Command, Consistency, PreparedQuery, Query, Unavailable};
use bytes::Bytes;
use client::{Action, Credential, LinkCall, Response};

use super::acting::{Origin, Sender, WRITE_AGE_MAX};
use crate::replica::handle::{Inner, Replica};
use crate::store::keep_reserved_keys;

impl Replica {
    /// Applies this server's configured limits to what other datacenters write.
    pub fn limit_links(&self, limits: InputLimits) {
        *self.inner.links.limits.lock() = limits;
    }

    /// Carries out a request of another datacenter, with the rights of its token or of the anonymous one. The
    /// node answers a [`LinkCall::Gossip`] itself, after [`Self::permit_link`].
    ///
    /// # Errors
    ///
    /// [`Unavailable::Denied`], or those of [`Self::answer`].
    pub async fn answer_link(
        &self,
        credential: Credential,
        call: LinkCall,
    ) -> Result<Response, Unavailable> {
        let inner = &self.inner;
        let action = match call {
            LinkCall::Act(action) => action,
            LinkCall::Status => return Ok(Response::Status(Box::new(self.status()))),
            LinkCall::Gossip(_) => return Err(not_applied("this server has no gossip")),
        };
        // The policy for writes depends on records, which a new server may not have yet.
        if !matches!(action, Action::Read(..) | Action::Ask(..) | Action::Execute(_)) {
            Box::pin(inner.freshen(Consistency::StaleWithin(WRITE_AGE_MAX))).await?;
        }
        let action = inner.admit_link(&credential, action)?;
        let _backup = if matches!(action, Action::Read(Query::Backup, _)) {
            let permit = tokio::time::timeout(ARCHIVE_WAIT_MAX, inner.links.backup.lock()).await;
            Some(permit.map_err(|_elapsed| Unavailable::TooMany("snapshots".to_owned()))?)
        } else {
            None
        };
        let mut response = self.act(Sender::new(Origin::Link, credential), action).await?;
        if let Response::Read(read) | Response::Filtered(read) = &mut response {
            inner.remove_secrets(&mut read.answer)?;
        }
        Ok(response)
    }

    /// Decides about a request of another datacenter that doesn't reach the store.
    ///
    /// # Errors
    ///
    /// [`Unavailable::Denied`] if tokens count and the credential lacks this right, or those of a read.
    pub async fn permit_link(
        &self,
        credential: Credential,
        resource: Resource,
        name: &str,
        level: Level,
    ) -> Result<(), Unavailable> {
        self.inner.barrier().await?;
        if !self.inner.access.tokens.is_on() {
            return Ok(());
        }
        let rights = self.inner.fresh_rights(&only_token(credential)).await?;
        Ok(rights.require(resource, name, level)?)
    }
}

impl Inner {
    /// The credential with which a request leaves this datacenter. As in Consul, a local token becomes the
    /// anonymous one, so no other datacenter learns its secret.
    pub(in crate::replica) fn outgoing_credential(&self, credential: Credential) -> Credential {
        match credential {
            Credential::Token(secret) if self.stays_here(&secret.0) => Credential::Anonymous,
            other => only_token(other),
        }
    }

    /// Whether this is the secret of a token that no other datacenter may learn.
    fn stays_here(&self, secret: &str) -> bool {
        self.access.tokens.table.read().stays_here(secret)
    }

    /// Returns the action to carry out, if a link may send it.
    fn admit_link(&self, credential: &Credential, action: Action) -> Result<Action, Unavailable> {
        let mode = *self.access.tokens.mode.borrow();
        let has_token =
            matches!(credential, Credential::Token(secret) if secret.0 != ANONYMOUS_SECRET);
        let rules_decide = mode.is_on && (mode.denies || has_token);
        let limits = *self.links.limits.lock();
        let policy = LinkPolicy {
            limits,
            is_limited_user: mode.limits_local_users == Some(true) && !rules_decide,
            holds_records: &|session| self.view.holds_reserved_keys(session),
        };
        match &action {
            Action::Write(command) => return admit_command(&policy, command).map(Action::Write),
            Action::Read(query, _) => policy.query(query)?,
            Action::Execute(execute) => policy.query(&Query::Resolve(execute.name.clone()))?,
            Action::Renew(id) => policy.session(*id)?,
            Action::RemoveServer(_) | Action::Transfer(_) => policy.operator()?,
            // The crate `acl` decides about the last two, and knows that they come from a link.
            Action::Health | Action::Ask(..) | Action::Manage(_) => {}
        }
        Ok(action)
    }

    /// Removes the reserved keys, and the secrets of tokens that stay here.
    fn remove_secrets(&self, answer: &mut Arc<Answer>) -> Result<(), Unavailable> {
        self.hide_local_secrets(answer)?;
        if matches!(**answer, Answer::Backup(_))
            && let Answer::Backup(backup) = Arc::make_mut(answer)
        {
            backup.remove_reserved();
        }
        Ok(())
    }

    /// Removes the secrets of tokens that stay here from prepared queries.
    pub(super) fn hide_local_secrets(&self, answer: &mut Arc<Answer>) -> Result<(), Unavailable> {
        let has_secret = |query: &PreparedQuery| self.stays_here(&query.token);
        if !matches!(
            **answer,
            Answer::Backup(_) | Answer::Prepared(_) | Answer::Resolved(_) | Answer::Executed(_)
        ) {
            return Ok(());
        }
        let queries = match Arc::make_mut(answer) {
            // Without its token, the query would be broken after a restore.
            Answer::Backup(backup) if backup.prepared.iter().any(has_secret) => {
                let why = "Permission denied: a prepared query has a token that stays in its datacenter, so save \
                           the snapshot there, with sudo on a server";
                return Err(Unavailable::Denied(why.to_owned()));
            }
            Answer::Prepared(found) => found.as_mut_slice(),
            Answer::Resolved(Ok(found)) => std::slice::from_mut(found),
            Answer::Executed(Ok(found)) => std::slice::from_mut(&mut found.query),
            _ => return Ok(()),
        };
        for query in queries.iter_mut().filter(|query| has_secret(query)) {
            HIDDEN.clone_into(&mut Arc::make_mut(query).token);
        }
        Ok(())
    }
}

/// The log gets the command as it was checked, and not the bytes of the other datacenter.
fn admit_command(policy: &LinkPolicy<'_>, encoded: &[u8]) -> Result<Bytes, Unavailable> {
    if encoded.len() > COMMAND_BYTES_MAX {
        return Err(not_applied("the command is too large"));
    }
    let mut command: Command = codec::decode(encoded).map_err(|_unknown| {
        not_applied("the other datacenter runs an older version; upgrade it")
    })?;
    policy.command(&command)?;
    if let Command::Restore(records) | Command::RestorePart { part: 0, records, .. } = &mut command
    {
        keep_reserved_keys(records);
    }
    Ok(codec::to_bytes(&command))
}

/// The rights of a host and of DNS hold only in their own datacenter.
fn only_token(credential: Credential) -> Credential {
    match credential {
        Credential::Token(_) => credential,
        Credential::Anonymous | Credential::Host | Credential::Dns => Credential::Anonymous,
    }
}

fn not_applied(why: &str) -> Unavailable {
    Unavailable::NotApplied(why.to_owned())
}
