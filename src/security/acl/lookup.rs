//! Answers questions about the records (pure).

use super::messages::{Question, Selector, Told};
use super::records::{Grants, HIDDEN, Link, Role, Stamped, Token};
use super::rights::{Denied, Rights};
use super::rules::{Level, Resource};
use super::table::Table;

/// Answers a caller with these rights, at the time `now`. An administrator has no `rights`, and may ask all.
///
/// # Errors
///
/// If the caller may not ask that.
pub fn look_up(
    table: &Table,
    rights: Option<&Rights>,
    question: &Question,
    now: u64,
) -> Result<Told, Denied> {
    let sees_secrets = rights.is_none_or(|it| it.allows(Resource::Acl, "", Level::Write));
    let shown = |token: &Stamped<Token>| {
        let mut token = table.with_present_links(token.clone());
        let is_kept = rights.is_some_and(Rights::is_confined)
            && table.is_kept_from_links(&token.record.secret.0);
        if (!sees_secrets || is_kept) && *question != Question::OwnToken {
            HIDDEN.clone_into(&mut token.record.secret.0);
        }
        token
    };
    let role = |role: &Stamped<Role>| {
        let mut role = role.clone();
        table.update_policies(&mut role.record.grants);
        role
    };
    let has = |links: &[Link], id: &str| id.is_empty() || links.iter().any(|it| it.id == id);
    rights.map_or(Ok(()), |rights| question.check(rights))?;
    Ok(match question {
        Question::Mode(_) => Told::Mode(table.mode(now)),
        Question::Rights(_) => {
            Told::Rights(rights.ok_or_else(Denied::unknown_token)?.clone().into())
        }
        Question::OwnToken => {
            let own = rights.and_then(|it| table.token(&it.accessor, now));
            Told::Tokens(own.map(shown).into_iter().collect())
        }
        Question::Token(id) => Told::Tokens(table.token(id, now).map(shown).into_iter().collect()),
        Question::Tokens { policy, role, service } => {
            let is_wanted = |Stamped { record, .. }: &&Stamped<Token>| {
                record.expires.is_none_or(|at| at > now)
                    && has(&record.grants.policies, policy)
                    && has(&record.roles, role)
                    && (service.is_empty()
                        || record.grants.services.iter().any(|it| it.name == *service))
            };
            Told::Tokens(table.tokens().filter(is_wanted).map(shown).collect())
        }
        Question::Policy(selector) => {
            Told::Policies(table.policy(selector).into_iter().cloned().collect())
        }
        Question::Policies => Told::Policies(table.policies().cloned().collect()),
        Question::Role(selector) => {
            Told::Roles(table.role(selector).map(role).into_iter().collect())
        }
        Question::Roles(policy) => {
            let all = table.roles().filter(|it| has(&it.record.grants.policies, policy));
            Told::Roles(all.map(role).collect())
        }
        Question::Auth(question) => table.auth.answer(question),
        Question::Copies(request) => table.answer_secondary(request),
        Question::Replication => Told::Replication(table.replication(None, false)),
        Question::FromSecondary(question) => look_up(table, rights, question, now)?,
    })
}

impl Question {
    /// Decides whether a caller with these rights may ask this.
    ///
    /// # Errors
    ///
    /// If it may not.
    pub fn check(&self, rights: &Rights) -> Result<(), Denied> {
        let needed = match self {
            Self::Mode(_) | Self::Rights(_) | Self::OwnToken | Self::Replication => None,
            Self::Copies(request) => request.needs(),
            _ => Some(Level::Read),
        };
        needed.map_or(Ok(()), |level| rights.require(Resource::Acl, "", level))
    }
}

impl Table {
    /// The token with the present names of its policies and roles, and without those that were deleted.
    pub(super) fn with_present_links(&self, mut token: Stamped<Token>) -> Stamped<Token> {
        self.update_policies(&mut token.record.grants);
        update(&mut token.record.roles, |id| Some(&self.role(id)?.record.name));
        token
    }

    fn update_policies(&self, grants: &mut Grants) {
        update(&mut grants.policies, |id| Some(&self.policy(id)?.record.name));
    }

    /// The tokens that may manage tokens or deploy, with their secrets.
    pub fn powerful(&self, now: u64) -> impl Iterator<Item = &Token> {
        let all = self.own.tokens.keys().filter_map(move |id| Some(&self.token(id, now)?.record));
        all.filter(|token| {
            let rights = self.rights(token);
            rights.allows(Resource::Acl, "", Level::Write) || rights.has_projects()
        })
    }
}

fn update<'a>(links: &mut Vec<Link>, name: impl Fn(&Selector) -> Option<&'a String>) {
    links.retain_mut(|link| {
        name(&Selector::Id(link.id.clone())).map(|name| link.name.clone_from(name)).is_some()
    });
}
