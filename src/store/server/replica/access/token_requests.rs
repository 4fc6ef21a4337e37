//! Carries out the questions about tokens and their changes, here or at the primary datacenter.

use std::sync::Arc;

use acl::{Actor, Answered, Change, Destination, Question, Rights, Told};
use base::model::{ReadOptions, Unavailable};
use client::{Action, Credential, Response, Secret};

use super::acting::{Origin, Sender};
use crate::replica::handle::Inner;

impl Sender {
    fn limit(&self, rights: Arc<Rights>) -> Arc<Rights> {
        if matches!(self.origin, Origin::Link) { rights.over_link() } else { rights }
    }
}

impl Inner {
    pub(super) async fn ask_as(
        self: &Arc<Self>,
        sender: &Sender,
        question: &Secret,
        options: ReadOptions,
    ) -> Result<Response, Unavailable> {
        let question = Question::decode(question)?;
        let answered = match &question {
            Question::Mode(_) | Question::Rights(_) => {
                self.ask_here(sender, &question, options).await?
            }
            Question::Replication => self.answered(Told::Replication(self.token_replication())),
            _ => Box::pin(self.ask_about_records(sender, &question, options)).await?,
        };
        Ok(Response::Acl(answered.encode()))
    }

    async fn ask_about_records(
        self: &Arc<Self>,
        sender: &Sender,
        question: &Question,
        options: ReadOptions,
    ) -> Result<Answered, Unavailable> {
        self.may_manage(sender).await?;
        if matches!(question, Question::Copies(_) | Question::FromSecondary(_)) {
            self.serves_secondary(sender)?;
        }
        match self.primary() {
            Some(primary) => self.ask_with_primary(&primary, sender, question, options).await,
            None => self.ask_here(sender, question, options).await,
        }
    }

    /// Answers with the records of this datacenter.
    pub(super) async fn ask_here(
        self: &Arc<Self>,
        sender: &Sender,
        question: &Question,
        options: ReadOptions,
    ) -> Result<Answered, Unavailable> {
        if sender.is_server() || matches!(question, Question::Mode(_)) {
            self.wait_for_news(question, options).await?;
            return self.tell(None, question);
        }
        let rights = self.fresh_rights(&sender.credential).await?;
        if options.after.is_some() {
            question.check(&rights)?;
        }
        let action = Action::Ask(Secret::default(), options);
        // Both branches are cancel safe, because they change nothing.
        tokio::select! {
            biased;
            waited = self.wait_for_news(question, options) => waited?,
            denied = self.revoked(sender, &action, Some(&rights)) => return Err(denied.into()),
        }
        self.tell(Some(&sender.limit(self.rights(&sender.credential)?)), question)
    }

    pub(super) async fn manage_as(
        self: &Arc<Self>,
        sender: &Sender,
        change: &Secret,
    ) -> Result<Response, Unavailable> {
        let change = Change::decode(change)?;
        if !matches!(change, Change::Seen(..)) {
            self.may_manage(sender).await?;
        }
        let answered = if let Change::FromSecondary(change) = change {
            self.serves_secondary(sender)?;
            let told = self.change_as(sender, &change).await?.told;
            let told = self.access.tokens.table.read().with_copies(&change, told);
            self.answered(told)
        } else {
            self.change_as(sender, &change).await?
        };
        Ok(Response::Acl(answered.encode()))
    }

    async fn change_as(
        self: &Arc<Self>,
        sender: &Sender,
        change: &Change,
    ) -> Result<Answered, Unavailable> {
        self.barrier().await?;
        if matches!(change, Change::Bootstrap(_)) {
            if let Some(primary) = self.primary() {
                return Ok(self.answered(no_bootstrap(&primary.name)));
            }
            self.may_bootstrap(sender)?;
        }
        let rights = if sender.is_server() {
            None
        } else {
            Some(sender.limit(self.fresh_rights(&sender.credential).await?))
        };
        let actor = match (rights.as_deref(), &sender.origin, &sender.credential) {
            (None, ..) => Actor::Server,
            (Some(rights), Origin::Host(name), Credential::Host) => {
                Actor::Host(name.as_deref(), rights)
            }
            (Some(rights), ..) => Actor::Token(rights),
        };
        let Some(primary) = self.primary() else {
            return self.change_here(sender, actor, change).await;
        };
        let destination = self.access.tokens.table.read().destination(change, rights.as_deref());
        match destination {
            Destination::Primary => self.change_at_primary(&primary, sender, change).await,
            Destination::Invalid(why) => {
                // The reason names a record.
                rights.map_or(Ok(()), |rights| Question::Policies.check(&rights))?;
                Ok(self.answered(Told::Invalid(why)))
            }
            Destination::Here => {
                let answered = self.change_here(sender, actor, change).await?;
                // The change may name a policy that the primary has just got.
                if matches!(answered.told, Told::Invalid(_)) && self.fetch_policies(&primary).await
                {
                    return self.change_here(sender, actor, change).await;
                }
                Ok(answered)
            }
        }
    }

    async fn change_here(
        self: &Arc<Self>,
        sender: &Sender,
        actor: Actor<'_>,
        change: &Change,
    ) -> Result<Answered, Unavailable> {
        match change {
            Change::Auth(change) => Box::pin(self.change_auth(sender, actor, change.clone())).await,
            _ => self.change_tokens(actor, change).await,
        }
    }

    fn may_bootstrap(&self, sender: &Sender) -> Result<(), Unavailable> {
        let why = if matches!(sender.origin, Origin::Link) {
            "run \"portolan acl bootstrap\" in the datacenter itself"
        } else if !sender.is_server() && self.access.registry.borrow().cluster().is_some() {
            "in a secure cluster, run \"portolan acl bootstrap\" with sudo on a server"
        } else {
            return Ok(());
        };
        Err(Unavailable::Denied(format!("Permission denied: {why}")))
    }

    /// A secondary serves no other one. So no request goes round between two that name each other.
    fn serves_secondary(&self, sender: &Sender) -> Result<(), Unavailable> {
        if !matches!(sender.origin, Origin::Link) {
            return Err(Unavailable::Denied(
                "Permission denied: only another datacenter may ask this".to_owned(),
            ));
        }
        self.primary().map_or(Ok(()), |primary| {
            Err(Unavailable::NotApplied(format!("its own primary_datacenter is {}", primary.name)))
        })
    }

    /// While tokens don't count, only an administrator reaches the records, to prepare them.
    async fn may_manage(self: &Arc<Self>, sender: &Sender) -> Result<(), Unavailable> {
        if !sender.is_server() && !self.access.tokens.is_on() {
            return Err(Unavailable::Denied("ACL support disabled".to_owned()));
        }
        self.prepare_tokens().await
    }
}

/// The answer of a secondary datacenter. Its first words are Consul's.
fn no_bootstrap(primary: &str) -> Told {
    Told::Invalid(format!(
        "ACL support disabled for bootstrap: the first token is made in the primary datacenter, {primary}. For a token \
         of this datacenter, run \"portolan acl token create --local --policy-name global-management\" with sudo on a server"
    ))
}
