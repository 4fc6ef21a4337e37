//! Plans logins, logouts, and the changes of auth methods and binding rules. Most texts of errors are Consul's.

use base::go_format::{format_duration, quoted};
use base::limits::TXN_OPS_MAX;
use base::model::KvVerb;
use client::{Record as _, Secret};
use serde_json::json;

use super::binding::RuleError;
use super::claims::Refusal;
use super::config::Config;
use super::records::{AuthChange, AuthMethod, AuthQuestion, BindingRule, Login, RULES, Verified};
use super::selector::selects;
use crate::manage::{Actor, LIFE_MIN, Planned, Planner, random_id};
use crate::messages::Question;
use crate::records::{TOKENS, Token};
use crate::rights::{Denied, Rights};
use crate::table::Table;

/// Maximum number of valid tokens of one method. One JWT can log in any number of times.
const TOKENS_MAX: usize = 100_000;
/// Maximum length of `Meta` as JSON, in bytes.
const META_BYTES_MAX: usize = 2048;
/// How many records one transaction removes. It also writes the epoch and the version.
const REMOVED_MAX: usize = TXN_OPS_MAX - 2;

/// Plans a change. The caller has checked the right to manage methods and rules.
pub(crate) fn plan_auth(planner: &mut Planner<'_>, change: &AuthChange) -> Result<Planned, Denied> {
    let table = planner.table;
    Ok(match change {
        AuthChange::PutMethod(method) => planner.put_method(method.clone()),
        AuthChange::DeleteMethod(name) => Ok(planner.delete_method(name)),
        AuthChange::PutRule(rule) => planner.put_rule(rule.clone()),
        AuthChange::DeleteRule(id) => {
            planner.delete(RULES, table.auth.rule(id).map(|rule| &rule.record.id))
        }
        AuthChange::Login(login) => {
            let verified = login.verified.as_ref().ok_or(Refusal::Signature)?;
            match planner.bind(verified) {
                Ok(token) if token.has_grants() => planner.log_in(login, token),
                Ok(_) => return Err(Refusal::Unbound(verified.identity.values.clone()).into()),
                Err(why) => Err(why),
            }
        }
        AuthChange::Logout => {
            let Actor::Token(rights) = planner.actor else { return Err(Denied::unknown_token()) };
            let own = table.own_token(&rights.accessor).ok_or_else(Denied::unknown_token)?;
            if own.stored.record.auth_method.is_empty() {
                return Err(Denied("Permission denied: token wasn't created via login".to_owned()));
            }
            planner.delete(TOKENS, Some(&rights.accessor))
        }
    })
}

impl Table {
    /// The auth method with this name.
    ///
    /// # Errors
    ///
    /// If there is none.
    pub fn auth_method(&self, name: &str) -> Result<AuthMethod, Denied> {
        let missing = || Denied(format!("ACL not found: auth method {} not found", quoted(name)));
        self.auth.method(name).map(|method| method.record.clone()).ok_or_else(missing)
    }

    /// Whether a secondary datacenter makes a change itself. It passes on only the logout of a copied token.
    pub(crate) fn is_auth_here(&self, change: &AuthChange, rights: Option<&Rights>) -> bool {
        *change != AuthChange::Logout
            || rights.is_none_or(|rights| self.own_token(&rights.accessor).is_some())
    }

    fn tokens_of(&self, method: &str) -> impl Iterator<Item = &Token> {
        let all = self.own.tokens.values().map(|known| &known.stored.record);
        all.filter(move |token| token.auth_method.eq_ignore_ascii_case(method))
    }
}

impl Planner<'_> {
    fn put_method(&mut self, mut method: AuthMethod) -> Planned {
        method.is_confined = self.is_confined;
        if let Some(old) = self.table.auth.method(&method.name) {
            method.is_confined |= old.record.is_confined;
            if method.kind.is_empty() {
                method.kind.clone_from(&old.record.kind);
            }
        }
        self.check_rules(&method, &config_of(&method)?)?;
        if (1..LIFE_MIN).contains(&method.token_ttl) {
            return Err(format!(
                "MaxTokenTTL {} cannot be less than 1m0s",
                format_duration(method.token_ttl)
            ));
        }
        self.set(&method.key(), method.encode(None))?;
        Ok(Some(Question::Auth(AuthQuestion::Method(method.name))))
    }

    fn check_rules(&self, method: &AuthMethod, config: &Config) -> Result<(), String> {
        let open =
            self.table.auth.rules_of(&method.name).find(|rule| rule.record.is_open_to_all(config));
        open.map_or(Ok(()), |rule| {
            Err(format!("Binding rule {}: {}", rule.record.id, RuleError::OpenToAll))
        })
    }

    /// The rules go first, so that no new token is made. The method goes last, so that the change can be repeated.
    fn delete_method(&mut self, name: &str) -> Option<Question> {
        let table = self.table;
        let method = table.auth.method(name)?;
        let rules = table.auth.rules_of(name).map(|rule| rule.record.key());
        let tokens = table.tokens_of(name).map(|token| [TOKENS, &token.accessor].concat());
        let mut keys = rules.chain(tokens).chain([method.record.key()]);
        for key in keys.by_ref().take(REMOVED_MAX) {
            self.push(&key, KvVerb::Delete);
        }
        self.revoke();
        keys.next().map(|_| Question::Auth(AuthQuestion::Method(name.to_owned())))
    }

    fn put_rule(&mut self, mut rule: BindingRule) -> Planned {
        rule.is_confined = self.is_confined;
        if rule.id.is_empty() {
            rule.id = random_id();
        } else {
            let old = self.table.auth.rule(&rule.id);
            let old = &old.ok_or_else(|| format!("cannot find binding rule {}", rule.id))?.record;
            if !rule.method.is_empty() && !rule.method.eq_ignore_ascii_case(&old.method) {
                return Err("the AuthMethod field of an Binding Rule is immutable".to_owned());
            }
            rule.id.clone_from(&old.id);
            rule.method.clone_from(&old.method);
            rule.is_confined |= old.is_confined;
        }
        if rule.method.is_empty() {
            return Err("Invalid Binding Rule: no AuthMethod is set".to_owned());
        }
        let missing = || format!("cannot find auth method with name {}", quoted(&rule.method));
        let config = config_of(&self.table.auth.method(&rule.method).ok_or_else(missing)?.record)?;
        rule.validate(self.table, &config).map_err(|why| format!("Invalid Binding Rule: {why}"))?;
        self.set(&rule.key(), rule.encode(None))?;
        Ok(Some(Question::Auth(AuthQuestion::Rule(rule.id))))
    }

    /// Returns a token with the rights of all matching rules. Their authors decide whether it is confined.
    fn bind(
        &mut self,
        Verified { method, identity, is_over_link }: &Verified,
    ) -> Result<Token, String> {
        let table = self.table;
        if table.auth.method(&method.name).is_none_or(|present| present.record != *method) {
            return Err("The auth method has changed during the login; try again".to_owned());
        }
        let config = config_of(method)?;
        self.check_rules(method, &config)?; // an import has not checked them
        let mut token = Token {
            accessor: random_id(),
            secret: Secret(random_id()),
            is_local: !method.is_global(),
            expires: (method.token_ttl > 0).then(|| self.now.saturating_add(method.token_ttl)),
            auth_method: method.name.clone(),
            ..Token::default()
        };
        self.is_confined = method.is_confined || *is_over_link;
        for rule in table.auth.rules_of(&method.name).map(|rule| &rule.record) {
            if selects(&rule.selector, identity) == Ok(true) {
                let bound = rule.bind(table, &config, identity, &mut token);
                bound.map_err(|why| format!("Binding rule {}: {why}", rule.id))?;
                self.is_confined |= rule.is_confined;
            }
        }
        Ok(token)
    }

    fn log_in(&mut self, login: &Login, mut token: Token) -> Planned {
        let meta = json!(login.meta).to_string();
        if meta.len() > META_BYTES_MAX {
            return Err(format!("Meta has more than {META_BYTES_MAX} bytes"));
        }
        let is_valid = |token: &&Token| token.expires.is_none_or(|at| at > self.now);
        if self.table.own.tokens.len() >= TOKENS_MAX
            && self.table.tokens_of(&login.method).filter(is_valid).count() >= TOKENS_MAX
        {
            return Err(format!(
                "The auth method has {TOKENS_MAX} tokens; delete some, and set its MaxTokenTTL"
            ));
        }
        token.description.push_str("token created via login");
        if !login.meta.is_empty() {
            token.description.extend([": ", &meta]);
        }
        self.link_token(&mut token)?;
        self.add_token(token)
    }
}

fn config_of(method: &AuthMethod) -> Result<Config, String> {
    Config::of(method).map_err(|why| format!("Invalid Auth Method: {why}"))
}
