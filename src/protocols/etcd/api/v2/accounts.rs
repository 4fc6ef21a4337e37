//! `/v2/auth`: the users and roles of v2.

use std::collections::BTreeSet;
use std::convert::Infallible;

use axum::body::Body;
use base::go_format::GoError;
use base::go_json::Fields;
use bytes::Bytes;
use etcd_proto::Error;
use etcd_v2::limits::ACCOUNTS_BYTES_MAX;
use etcd_v2::{
    AccountChange, AccountRefusal, AccountReply, Accounts, Operation, ROOT, Reply, Role, User,
};
use hyper::StatusCode;
use serde_json::{Value, json};
use tonic::Status;

use super::client::Need;
use super::json::line;
use super::refusal::{Answer, Refusal};
use super::router::Call;
use crate::unavailable::read_failed;
use crate::web;

const INVALID_JSON: &str = "Invalid JSON in request body.";

impl From<GoError> for Refusal {
    fn from(_: GoError) -> Self {
        Self::bad_request(INVALID_JSON)
    }
}

pub(super) async fn enable(call: &Call) -> Answer {
    let change = match call.method("GET,PUT,DELETE")? {
        "GET" => {
            let enabled = call.etcd.v2.read().accounts().enabled;
            return Ok(line(StatusCode::OK, &json!({ "enabled": enabled })));
        }
        // Turning authentication on must not open what v3's has closed.
        "PUT" if call.etcd.has_authentication() => AccountChange::Enable(Role::default()),
        "PUT" => AccountChange::Enable(Role::unrestricted()),
        _ => AccountChange::Disable,
    };
    propose(call, "", change).await
}

pub(super) fn users(call: &Call) -> Answer {
    call.method("GET")?;
    call.require(Need::Root)?;
    let accounts = call.etcd.v2.read().accounts();
    if accounts.users.is_empty() {
        return Ok(line(StatusCode::OK, &json!({ "users": null })));
    }
    // Each user repeats its roles in full, so the answer can be far larger than the accounts.
    let pieces =
        accounts.users.clone().into_iter().enumerate().map(move |(number, (name, user))| {
            let before = if number == 0 { r#"{"users":["# } else { "," };
            format!("{before}{}", show_user(&accounts, &name, &user))
        });
    let pieces = pieces.chain(["]}\n".to_owned()]).map(Ok::<_, Infallible>);
    Ok(web::json(StatusCode::OK, Body::from_stream(futures::stream::iter(pieces))))
}

pub(super) fn roles(call: &Call) -> Answer {
    call.method("GET")?;
    call.require(Need::Root)?;
    let accounts = call.etcd.v2.read().accounts();
    let names: BTreeSet<_> = accounts.roles.keys().map(String::as_str).chain([ROOT]).collect();
    let roles: Value = names.into_iter().filter_map(|name| find_role(&accounts, name)).collect();
    Ok(line(StatusCode::OK, &json!({ "roles": roles })))
}

pub(super) async fn user(call: &Call, name: &str, body: Body) -> Answer {
    let method = call.method("GET,PUT,DELETE")?;
    call.require(Need::Root)?;
    let change = match method {
        "GET" => {
            let accounts = call.etcd.v2.read().accounts();
            let user =
                accounts.users.get(name).ok_or_else(|| AccountRefusal::NoUser(name.to_owned()))?;
            return Ok(line(StatusCode::OK, &show_user(&accounts, name, user)));
        }
        "PUT" => user_change(call, name.to_owned(), &read_json(call, body).await?).await?,
        _ => AccountChange::DeleteUser(name.to_owned()),
    };
    propose(call, name, change).await
}

pub(super) async fn role(call: &Call, name: &str, body: Body) -> Answer {
    let method = call.method("GET,PUT,DELETE")?;
    call.require(Need::Root)?;
    let change = match method {
        "GET" => {
            let accounts = call.etcd.v2.read().accounts();
            let role = find_role(&accounts, name)
                .ok_or_else(|| AccountRefusal::NoRole(name.to_owned()))?;
            return Ok(line(StatusCode::OK, &role));
        }
        "PUT" => role_change(name.to_owned(), &read_json(call, body).await?)?,
        _ => AccountChange::DeleteRole(name.to_owned()),
    };
    propose(call, name, change).await
}

async fn propose(call: &Call, name: &str, change: AccountChange) -> Answer {
    // The tree can't check the users of v3, so those must be up to date here.
    call.etcd.v3.barrier().await.map_err(read_failed)?;
    call.require(Need::Root)?;
    let names_roles = matches!(&change, AccountChange::PutUser(_, user) if !user.roles.is_empty());
    let Reply::Accounts(reply) =
        call.propose(&Operation::Accounts(call.client.user(), change)).await?
    else {
        return Err(Status::from(Error::NotCapable).into());
    };
    // The change is committed, so a failure here must not make the client repeat it.
    drop(call.etcd.v2.catch_up().await);
    Ok(match reply? {
        AccountReply::Done => web::json(StatusCode::OK, ""),
        AccountReply::NewUser(roles) if !names_roles => {
            let roles = (!roles.is_empty()).then_some(roles);
            line(StatusCode::CREATED, &json!({ "user": name, "roles": roles }))
        }
        AccountReply::NewUser(roles) | AccountReply::User(roles) => {
            line(StatusCode::OK, &json!({ "user": name, "roles": roles }))
        }
        AccountReply::NewRole(role) => line(StatusCode::CREATED, &show_role(name, &role)),
        AccountReply::Role(role) => line(StatusCode::OK, &show_role(name, &role)),
    })
}

async fn read_json(call: &Call, body: Body) -> Result<Value, Refusal> {
    let body = call.read(body, ACCOUNTS_BYTES_MAX).await?;
    serde_json::from_slice(&body).map_err(|_invalid| Refusal::bad_request(INVALID_JSON))
}

fn set(fields: &mut Fields<'_>, name: &str) -> Result<BTreeSet<String>, GoError> {
    Ok(fields.strings(name)?.into_iter().flatten().collect())
}

async fn user_change(call: &Call, name: String, body: &Value) -> Result<AccountChange, Refusal> {
    let fields = &mut Fields::plain(body, "user")?;
    let (roles, grant, revoke) =
        (set(fields, "roles")?, set(fields, "grant")?, set(fields, "revoke")?);
    if fields.string("user")? != name {
        return Err(Refusal::bad_request("User JSON name does not match the name in the URL"));
    }
    let password = match fields.string("password")? {
        password if password.is_empty() => Bytes::new(),
        password => call.etcd.passwords.hash(password, call.etcd.settings.auth.bcrypt_cost).await?,
    };
    if grant.is_empty() && revoke.is_empty() {
        Ok(AccountChange::PutUser(name, User { password, roles }))
    } else if roles.is_empty() {
        Ok(AccountChange::UpdateUser { name, grant: User { password, roles: grant }, revoke })
    } else {
        Err(Refusal::bad_request("User JSON contains both roles and grant/revoke"))
    }
}

fn role_change(name: String, body: &Value) -> Result<AccountChange, Refusal> {
    let mut fields = Fields::plain(body, "role")?;
    let mut read = |field| {
        let mut permissions = Fields::plain(fields.take(field).unwrap_or(&Value::Null), field)?;
        let lists = &mut Fields::plain(permissions.take("kv").unwrap_or(&Value::Null), "kv")?;
        Ok::<_, GoError>(Role { read: set(lists, "read")?, write: set(lists, "write")? })
    };
    let (permissions, grant, revoke) = (read("permissions")?, read("grant")?, read("revoke")?);
    if fields.string("role")? != name {
        Err(Refusal::bad_request("Role JSON name does not match the name in the URL"))
    } else if grant.is_empty() && revoke.is_empty() {
        Ok(AccountChange::AddRole(name, permissions))
    } else if permissions.is_empty() {
        Ok(AccountChange::UpdateRole { name, grant, revoke })
    } else {
        Err(Refusal::bad_request("Role JSON contains both permissions and grant/revoke"))
    }
}

fn show_role(name: &str, role: &Role) -> Value {
    json!({ "role": name, "permissions": { "kv": role } })
}

fn find_role(accounts: &Accounts, name: &str) -> Option<Value> {
    match name {
        ROOT => Some(show_role(name, &Role::unrestricted())),
        _ => Some(show_role(name, accounts.roles.get(name)?)),
    }
}

fn show_user(accounts: &Accounts, name: &str, user: &User) -> Value {
    let roles: Vec<_> = user.roles.iter().filter_map(|role| find_role(accounts, role)).collect();
    if roles.is_empty() { json!({ "user": name }) } else { json!({ "user": name, "roles": roles }) }
}
