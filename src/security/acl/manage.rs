//! Plans the changes of tokens, policies and roles (pure but for new ids). The texts of errors are Consul's.

use base::go_format::quoted;
use base::limits::ACL_RECORD_BYTES_MAX;
use base::model::{ACL_PREFIX, Index, KvOp, KvVerb};
use base::time;
use bytes::Bytes;
use client::{Record as _, Secret};
use uuid::Uuid;

use super::grants::{DNS, NAME_BYTES_MAX, is_name};
use super::login::{AuthChange, plan_auth};
use super::messages::{Change, Question, Selector, TokenDraft};
use super::parse::{Parsed, parse};
use super::record_set::Author;
use super::records::{ANONYMOUS_ID, ANONYMOUS_SECRET, DNS_ID, MANAGEMENT_ID, MANAGEMENT_RULES};
use super::records::{COPIES, EPOCH, LINKED, POLICIES, ROLES, SEEN, SURVEY, TOKENS, VERSION};
use super::records::{
    Entry, Grants, Link, Policy, READ_ONLY, READ_ONLY_ID, Role, Templated, Token,
};
use super::rights::{Denied, Rights};
use super::rules::{Level, Resource};
use super::table::Table;
use super::trust::{Linked, TokenMarks};

/// Ids that begin like this are for built-in records. Source: Consul.
const RESERVED_IDS: &str = "00000000-0000-0000-0000-0000000000";
const MANAGEMENT: &str = "global-management";
/// Maximum length of the name of a policy, in bytes. Source: Consul.
const POLICY_NAME_BYTES_MAX: usize = 128;
/// The shortest life of a token, in milliseconds. Source: Consul.
pub(super) const LIFE_MIN: u64 = 60_000;
/// How long an expired token is kept, in milliseconds, so that a refusal can say that it has expired.
const EXPIRED_KEPT: u64 = 3_600_000;
/// How many expired tokens are removed with each new token. So they never pile up, and nothing has to wake up.
const REAPED_MAX: usize = 8;

/// The caller of a change.
#[derive(Clone, Copy, Debug)]
pub enum Actor<'a> {
    /// The server itself, or its admin socket.
    Server,
    /// A token with these rights.
    Token(&'a Rights),
    /// A host without a token, with the name in its identity, and the rights of the anonymous token.
    Host(Option<&'a str>, &'a Rights),
}

/// What a change comes to.
#[derive(Debug, PartialEq, Eq)]
pub enum Plan {
    /// The operations of one transaction, and the question whose answer is the result. If the transaction is
    /// refused, another change came first.
    Write(Vec<KvOp>, Option<Question>),
    /// The change is invalid, for this reason.
    Invalid(String),
}

/// Plans a change at the time `now`, in milliseconds since 1970.
///
/// # Errors
///
/// If the caller may not make it.
pub fn plan(table: &Table, actor: Actor<'_>, change: &Change, now: u64) -> Result<Plan, Denied> {
    match (change, actor) {
        (Change::Bootstrap(_), _) => {
            if let Some(Index(index)) = table.bootstrap {
                let why = format!("ACL bootstrap no longer allowed (reset index: {index})");
                let cure = ". No reset is needed: \"sudo portolan acl token create --policy-name global-management\" \
                            on a server makes another such token";
                return Err(Denied(format!("Permission denied: {why}{cure}")));
            }
        }
        (_, Actor::Server)
        | (Change::Seen(..), Actor::Host(..))
        | (Change::Auth(AuthChange::Login(_) | AuthChange::Logout), _) => {}
        (Change::Prepare(_) | Change::PrepareDns | Change::Survey(_) | Change::Seen(..), _) => {
            return Err(Denied("Permission denied: no token may do this".to_owned()));
        }
        (_, Actor::Token(rights) | Actor::Host(_, rights)) => {
            rights.require(Resource::Acl, "", Level::Write)?;
            table.confine(rights, change)?;
        }
    }
    if table.changes_copy(change) {
        let why = "This is a copy from another datacenter, which primary_datacenter of this server doesn't name";
        return Ok(Plan::Invalid(why.to_owned()));
    }
    // The first token is trusted, although its caller has no rights.
    let actor = if matches!(change, Change::Bootstrap(_)) { Actor::Server } else { actor };
    let is_confined =
        matches!(actor, Actor::Token(rights) | Actor::Host(_, rights) if rights.is_confined());
    let mut planner = Planner { table, actor, now, is_confined, operations: Vec::new() };
    let planned = match change {
        Change::Auth(change) => plan_auth(&mut planner, change)?,
        _ => planner.change(change.clone()),
    };
    Ok(match planned {
        Ok(question) => planner.finish(question),
        Err(why) => Plan::Invalid(why),
    })
}

pub(super) struct Planner<'a> {
    pub(super) table: &'a Table,
    pub(super) actor: Actor<'a>,
    pub(super) now: u64,
    /// Whether the records that it writes are confined.
    pub(super) is_confined: bool,
    operations: Vec<KvOp>,
}

pub(super) type Planned = Result<Option<Question>, String>;

impl Planner<'_> {
    fn change(&mut self, change: Change) -> Planned {
        match change {
            Change::Bootstrap(secret) => {
                let secret = self.new_id("SecretID", secret.0)?;
                self.first_token(secret, "Bootstrap Token (Global Management)")
            }
            Change::Prepare(secret) => self.prepare(secret),
            Change::PrepareDns if self.table.own.tokens.contains_key(DNS_ID) => Ok(None),
            Change::PrepareDns => {
                let templated =
                    vec![Templated { template: DNS.to_owned(), ..Templated::default() }];
                self.revoke(); // DNS has used another token so far
                self.add_token(Token {
                    accessor: DNS_ID.to_owned(),
                    secret: Secret(random_id()),
                    description: "DNS of all agents without acl.tokens.dns".to_owned(),
                    grants: Grants { templated, ..Grants::default() },
                    ..Token::default()
                })
            }
            Change::CreateToken(draft) => self.create_token(draft),
            Change::UpdateToken(draft) => self.update_token(draft),
            Change::CloneToken { accessor, description } => self.clone_token(accessor, description),
            Change::DeleteToken(accessor) => self.delete_token(&accessor.to_ascii_lowercase()),
            Change::PutPolicy(policy) => self.put_policy(policy),
            Change::DeletePolicy(id) if id == MANAGEMENT_ID => {
                Err(format!("Delete operation not permitted on the builtin {MANAGEMENT} policy"))
            }
            Change::DeletePolicy(id) if id == READ_ONLY_ID => {
                Err(format!("Delete operation not permitted on the builtin {READ_ONLY} policy"))
            }
            Change::DeletePolicy(id) if self.table.copies.is_orphan(POLICIES, &id) => {
                self.delete(&[COPIES, POLICIES].concat(), Some(&id))
            }
            Change::DeleteRole(id) if self.table.copies.is_orphan(ROLES, &id) => {
                self.delete(&[COPIES, ROLES].concat(), Some(&id))
            }
            Change::DeletePolicy(id) => {
                let found = self.table.policy(&Selector::Id(id));
                self.delete(POLICIES, found.map(|it| &it.record.id))
            }
            Change::PutRole(role) => self.put_role(role),
            Change::DeleteRole(id) => {
                self.delete(ROLES, self.table.role(&Selector::Id(id)).map(|it| &it.record.id))
            }
            Change::Survey(begins) => {
                self.push(SEEN, KvVerb::DeleteTree);
                self.push(SURVEY, if begins { touch() } else { KvVerb::Delete });
                Ok(None)
            }
            Change::Seen(_, _) if self.table.mode(self.now).survey == Index(0) => Ok(None),
            Change::Seen(name, seen) => {
                let name = if let Actor::Host(Some(own), _) = self.actor { own } else { &name };
                self.set(&[SEEN, name].concat(), seen.encode(None)).map(|()| None)
            }
            Change::Auth(_) => unreachable!("`plan` takes these"),
            Change::FromSecondary(_) => Err("A change is passed on only once".to_owned()),
        }
    }

    fn finish(mut self, question: Option<Question>) -> Plan {
        let is_seen = |it: &KvOp| it.key.trim_start_matches(ACL_PREFIX).starts_with(SEEN);
        // All hosts answer a survey at once, and must not make each other begin anew.
        if !self.operations.iter().all(is_seen) {
            self.operations.push(unless_changed(self.table));
        }
        Plan::Write(self.operations, question)
    }

    pub(super) fn push(&mut self, name: &str, verb: KvVerb) {
        self.operations.push(KvOp { key: [ACL_PREFIX, name].concat(), verb });
    }

    pub(super) fn set(&mut self, name: &str, value: Bytes) -> Result<(), String> {
        if value.len() > ACL_RECORD_BYTES_MAX {
            return Err(format!(
                "{} bytes are too many, at most {ACL_RECORD_BYTES_MAX}",
                value.len()
            ));
        }
        // As in Consul, each write gives the record a new index.
        self.push(name, KvVerb::Set { value, flags: time::random() });
        Ok(())
    }

    fn put(&mut self, entry: &Entry) -> Result<(), String> {
        let (name, value) = match entry {
            Entry::Token(token) if self.confines(token) => {
                entry.encode_with(&TokenMarks { is_confined: true, is_imported_copy: false })
            }
            _ => entry.encode(),
        };
        self.set(&name, value)
    }

    /// A token stays confined once a confined caller has got its secret.
    fn confines(&self, token: &Token) -> bool {
        let old = self.table.own.tokens.get(&token.accessor);
        old.is_some_and(|old| old.author == Author::Confined) || self.is_confined
    }

    /// Makes all agents forget the rights that they have cached.
    pub(super) fn revoke(&mut self) {
        self.push(EPOCH, touch());
    }

    #[expect(clippy::unnecessary_wraps, reason = "it ends a change, like the other methods")]
    pub(super) fn delete(&mut self, kind: &str, id: Option<&String>) -> Planned {
        if let Some(id) = id {
            self.push(&[kind, id].concat(), KvVerb::Delete);
            self.revoke();
        }
        Ok(None)
    }

    fn prepare(&mut self, first: Option<Secret>) -> Planned {
        if self.table.is_newly_linked() {
            let global = self.table.trusted_tokens().filter(|token| !token.is_local);
            let deployers = global.map(|token| token.accessor.clone()).collect();
            let value = Linked { lineage: time::random(), deployers }.encode(None);
            self.push(LINKED, KvVerb::Set { value, flags: 0 });
            self.revoke(); // a secondary waits for a new epoch
        }
        if !self.table.own.policies.contains_key(MANAGEMENT_ID) {
            self.put(&Entry::Policy(Policy {
                id: MANAGEMENT_ID.to_owned(),
                name: MANAGEMENT.to_owned(),
                description: "Builtin Policy that grants unlimited access".to_owned(),
                rules: MANAGEMENT_RULES.to_owned(),
                datacenters: Vec::new(),
            }))?;
        }
        if !self.table.own.policies.contains_key(READ_ONLY_ID) {
            self.put(&Entry::Policy(Policy {
                id: READ_ONLY_ID.to_owned(),
                name: READ_ONLY.to_owned(),
                description: "Builtin Policy that grants unlimited read-only access".to_owned(),
                rules: MANAGEMENT_RULES.replace("write", "read"),
                datacenters: Vec::new(),
            }))?;
        }
        if !self.table.own.tokens.contains_key(ANONYMOUS_ID) {
            self.add_token(Token {
                accessor: ANONYMOUS_ID.to_owned(),
                secret: Secret(ANONYMOUS_SECRET.to_owned()),
                description: "Anonymous Token".to_owned(),
                ..Token::default()
            })?;
        }
        if let Some(Secret(secret)) = first.filter(|it| !self.table.is_taken(&it.0)) {
            self.first_token(secret, "Master Token")?;
        }
        Ok(None)
    }

    fn first_token(&mut self, secret: String, description: &str) -> Planned {
        if self.table.bootstrap.is_none() {
            self.put(&Entry::Bootstrap)?;
        }
        let policies = vec![Link { id: MANAGEMENT_ID.to_owned(), name: MANAGEMENT.to_owned() }];
        self.add_token(Token {
            accessor: random_id(),
            secret: Secret(secret),
            description: description.to_owned(),
            grants: Grants { policies, ..Grants::default() },
            ..Token::default()
        })
    }

    pub(super) fn add_token(&mut self, token: Token) -> Planned {
        let question = Question::Token(token.accessor.clone());
        self.put(&Entry::Token(Token { created: self.now, ..token }))?;
        let (table, now) = (self.table, self.now);
        let old = table.own.expiries.iter().take_while(|(at, _)| at + EXPIRED_KEPT < now);
        for (_, accessor) in old.take(REAPED_MAX) {
            self.push(&[TOKENS, accessor].concat(), KvVerb::Delete);
        }
        Ok(Some(question))
    }

    /// The id that a client has chosen for a new token, or a random one.
    fn new_id(&self, field: &str, given: String) -> Result<String, String> {
        if given.is_empty() {
            Ok(random_id())
        } else if !is_uuid(&given) {
            Err(format!("Invalid Token: {field} is not a valid UUID"))
        } else if self.table.is_taken(&given) {
            Err(format!("Invalid Token: {field} is already in use"))
        } else if given.starts_with(RESERVED_IDS) {
            Err(format!("Invalid Token: UUIDs with the prefix \"{RESERVED_IDS}\" are reserved"))
        } else {
            Ok(given)
        }
    }

    fn create_token(&mut self, TokenDraft { mut token, ttl }: TokenDraft) -> Planned {
        if !token.auth_method.is_empty() {
            return Err("AuthMethod field is disallowed outside of Login".to_owned());
        }
        token.accessor = self.new_id("AccessorID", token.accessor.to_ascii_lowercase())?;
        token.secret.0 = self.new_id("SecretID", token.secret.0)?;
        if token.secret.0.eq_ignore_ascii_case(&token.accessor) {
            return Err("Invalid Token: SecretID and AccessorID must be different".to_owned());
        }
        match u64::try_from(ttl) {
            Ok(0) => {}
            Err(_) => {
                return Err(format!(
                    "Token Expiration TTL '-{}' should be > 0",
                    span(ttl.unsigned_abs())
                ));
            }
            Ok(_) if token.expires.is_some() => {
                return Err(
                    "Token Expiration TTL and Expiration Time cannot both be set".to_owned()
                );
            }
            Ok(ttl) => token.expires = Some(self.now + ttl),
        }
        match token.expires.map(|at| at.checked_sub(self.now)) {
            Some(None) => return Err("ExpirationTime cannot be before CreateTime".to_owned()),
            Some(Some(life)) if life < LIFE_MIN => {
                let life = span(life);
                return Err(format!(
                    "ExpirationTime cannot be less than 1m0s in the future (was {life})"
                ));
            }
            _ => {}
        }
        self.link_token(&mut token)?;
        self.add_token(token)
    }

    fn clone_token(&mut self, accessor: String, description: String) -> Planned {
        let Some(other) = self.table.token(&accessor, self.now) else {
            return Ok(Some(Question::Token(accessor)));
        };
        if !other.record.auth_method.is_empty() {
            return Err("Cannot clone a token created from an auth method".to_owned());
        }
        let mut token = self.table.with_present_links(other.clone()).record;
        if !description.is_empty() {
            token.description = description;
        }
        self.add_token(Token { accessor: random_id(), secret: Secret(random_id()), ..token })
    }

    fn update_token(&mut self, TokenDraft { mut token, ttl }: TokenDraft) -> Planned {
        let accessor = &token.accessor;
        if !is_uuid(accessor) {
            return Err("AccessorID is not a valid UUID".to_owned());
        }
        let old = self.table.token(accessor, self.now);
        let old = &old.ok_or_else(|| format!("Cannot find token {}", quoted(accessor)))?.record;
        if !token.secret.0.is_empty() && token.secret != old.secret {
            return Err("Changing a tokens SecretID is not permitted".to_owned());
        } else if token.is_local != old.is_local {
            return Err(format!("cannot toggle local mode of {accessor}"));
        } else if !token.auth_method.is_empty() && token.auth_method != old.auth_method {
            return Err(format!("Cannot change AuthMethod of {accessor}"));
        } else if ttl != 0 || token.expires.is_some_and(|at| Some(at) != old.expires) {
            return Err(format!("Cannot change expiration time of {accessor}"));
        }
        self.link_token(&mut token)?;
        let Token { description, grants, roles, .. } = token;
        self.put(&Entry::Token(Token { description, grants, roles, ..old.clone() }))?;
        self.revoke();
        Ok(Some(Question::Token(old.accessor.clone())))
    }

    fn delete_token(&mut self, accessor: &str) -> Planned {
        if !is_uuid(accessor) {
            return Err("Accessor ID is missing or an invalid UUID".to_owned());
        } else if accessor == ANONYMOUS_ID {
            return Err("Delete operation not permitted on the anonymous token".to_owned());
        } else if matches!(self.actor, Actor::Token(own) if own.accessor == accessor) {
            return Err("Deletion of the request's authorization token is not permitted".to_owned());
        }
        self.delete(TOKENS, self.table.own.tokens.get_key_value(accessor).map(|(id, _)| id))
    }

    pub(super) fn link_token(&self, token: &mut Token) -> Result<(), String> {
        self.link_grants(&mut token.grants, "token")?;
        link(&mut token.roles, "role", |it| {
            self.table.role(it).map(|it| (&it.record.id, &it.record.name))
        })?;
        let scoped = token.grants.services.iter().find(|it| !it.datacenters.is_empty());
        scoped.filter(|_| token.is_local).map_or(Ok(()), |it| {
            let name = quoted(&it.name);
            Err(format!(
                "Service identity {name} cannot specify a list of datacenters on a local token"
            ))
        })
    }

    fn link_grants(&self, grants: &mut Grants, owner: &str) -> Result<(), String> {
        let find = |it: &Selector| self.table.policy(it).map(|it| (&it.record.id, &it.record.name));
        link(&mut grants.policies, "policy", find)?;
        grants.validate(owner)
    }

    fn put_policy(&mut self, mut policy: Policy) -> Planned {
        if policy.id == READ_ONLY_ID {
            return Err(format!("Changing the {READ_ONLY} policy is not permitted"));
        }
        let find = |it: &Selector| self.table.policy(it).map(|it| &it.record.id);
        // A name is unique among the own records, because the primary datacenter can take any name later.
        let find = |selector: &Selector| {
            find(selector).filter(|id| self.table.own.policies.contains_key(*id))
        };
        let is_new = policy.id.is_empty();
        policy.id = own_id("Policy", (policy.id, &policy.name), POLICY_NAME_BYTES_MAX, find)?;
        if let Some((old, _)) =
            self.table.own.policies.get(MANAGEMENT_ID).filter(|_| policy.id == MANAGEMENT_ID)
        {
            let changed = if policy.datacenters.is_empty() { "Rules" } else { "Datacenters" };
            if !policy.datacenters.is_empty() || policy.rules != old.record.rules {
                return Err(format!(
                    "Changing the {changed} for the builtin {MANAGEMENT} policy is not permitted"
                ));
            }
        }
        parse(&policy.rules).and_then(Parsed::whole).map_err(|error| error.to_string())?;
        let question = Question::Policy(Selector::Id(policy.id.clone()));
        self.put(&Entry::Policy(policy))?;
        if !is_new {
            self.revoke();
        }
        Ok(Some(question))
    }

    fn put_role(&mut self, mut role: Role) -> Planned {
        let find = |it: &Selector| self.table.role(it).map(|it| &it.record.id);
        let find = |selector: &Selector| {
            find(selector).filter(|id| self.table.own.roles.contains_key(*id))
        };
        let is_new = role.id.is_empty();
        role.id = own_id("Role", (role.id, &role.name), NAME_BYTES_MAX, find)?;
        self.link_grants(&mut role.grants, "role")?;
        let question = Question::Role(Selector::Id(role.id.clone()));
        self.put(&Entry::Role(role))?;
        if !is_new {
            self.revoke();
        }
        Ok(Some(question))
    }
}

/// Checks the id and the name of a policy or a role. Returns its id, which is random for a new one.
fn own_id<'a>(
    kind: &str,
    (id, name): (String, &str),
    most: usize,
    find: impl Fn(&Selector) -> Option<&'a String>,
) -> Result<String, String> {
    let invalid = |why: &str| Err(format!("Invalid {kind}: {why}"));
    if name.is_empty() {
        return invalid("no Name is set");
    } else if !is_name(name, most) {
        return invalid("invalid Name. Only alphanumeric characters, '-' and '_' are allowed");
    }
    // Consul's texts differ between a new record and a changed one.
    let named = if id.is_empty() {
        format!("{kind} with Name")
    } else {
        format!("{} with name", kind.to_lowercase())
    };
    let id = match id {
        id if id.is_empty() => random_id(),
        id if !is_uuid(&id) => return Err(format!("{kind} ID invalid UUID")),
        id => {
            let missing = format!("cannot find {} {id}", kind.to_lowercase());
            find(&Selector::Id(id)).ok_or(missing)?.clone()
        }
    };
    if find(&Selector::Name(name.to_owned())).is_some_and(|other| *other != id) {
        return invalid(&format!("A {named} {} already exists", quoted(name)));
    }
    Ok(id)
}

/// Gives each link its id and its name, and removes those that are the same.
fn link<'a>(
    links: &mut Vec<Link>,
    kind: &str,
    find: impl Fn(&Selector) -> Option<(&'a String, &'a String)>,
) -> Result<(), String> {
    let mut ids = std::collections::BTreeSet::new();
    for Link { id, name } in std::mem::take(links) {
        let (selector, missing) = if id.is_empty() {
            (
                Selector::Name(name.clone()),
                format!("No such ACL {kind} with name {}", quoted(&name)),
            )
        } else {
            (Selector::Id(id.clone()), format!("No such ACL {kind} with ID {}", quoted(&id)))
        };
        let (id, name) = find(&selector).ok_or(missing)?;
        if ids.insert(id) {
            links.push(Link { id: id.clone(), name: name.clone() });
        }
    }
    Ok(())
}

/// The operation that refuses a transaction if another change came after the state of `table`.
pub(super) fn unless_changed(table: &Table) -> KvOp {
    let verb = KvVerb::Cas { value: Bytes::new(), flags: time::random(), index: table.version };
    KvOp { key: [ACL_PREFIX, VERSION].concat(), verb }
}

/// Gives a key without a value a new index.
pub(super) fn touch() -> KvVerb {
    KvVerb::Set { value: Bytes::new(), flags: time::random() }
}

pub(super) fn random_id() -> String {
    Uuid::new_v4().to_string()
}

fn is_uuid(text: &str) -> bool {
    text.len() == uuid::fmt::Hyphenated::LENGTH && Uuid::try_parse(text).is_ok()
}

fn span(millis: u64) -> String {
    base::go_format::format_duration(millis)
}
