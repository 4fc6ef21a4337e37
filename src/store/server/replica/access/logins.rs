//! Carries out logins, and the changes of auth methods and binding rules.

use std::sync::Arc;

use acl::{Actor, Answered, AuthChange, Change, Told};
use base::model::{Feature, Unavailable};

use super::acting::{Origin, Sender};
use crate::replica::handle::Inner;

const ONLY_IN_PRIMARY: &str =
    "Invalid Auth Method: TokenLocality 'global' can only be used in the primary datacenter";

impl Inner {
    pub(super) async fn change_auth(
        self: &Arc<Self>,
        sender: &Sender,
        actor: Actor<'_>,
        mut change: AuthChange,
    ) -> Result<Answered, Unavailable> {
        if !self.supports(Feature::AuthMethods) {
            let why = "auth methods need this version on all servers; upgrade the others";
            return Err(Unavailable::NotApplied(why.to_owned()));
        }
        let tokens = &self.access.tokens;
        let mut is_global = matches!(&change, AuthChange::PutMethod(method) if method.is_global());
        if let AuthChange::Login(login) = &mut change {
            let method = tokens.table.read().auth_method(&login.method)?;
            is_global = method.is_global();
            let is_over_link = matches!(sender.origin, Origin::Link);
            **login = tokens.issuers.verify(login, method, is_over_link).await?;
        }
        if is_global && self.primary().is_some() {
            return Ok(self.answered(Told::Invalid(ONLY_IN_PRIMARY.to_owned())));
        }
        let has_rounds = matches!(change, AuthChange::DeleteMethod(_));
        let change = Change::Auth(change);
        if let Change::Auth(AuthChange::PutMethod(method)) = &change {
            let plan = acl::plan(&tokens.table.read(), actor, &change, base::time::wall_millis())?;
            if matches!(plan, acl::Plan::Write(..))
                && let Some(refusal) = tokens.issuers.probe(method).await
            {
                return Ok(self.answered(refusal));
            }
        }
        loop {
            let answered = self.change_tokens(actor, &change).await?;
            if !has_rounds || !matches!(answered.told, Told::AuthMethods(_)) {
                return Ok(answered);
            }
        }
    }
}
