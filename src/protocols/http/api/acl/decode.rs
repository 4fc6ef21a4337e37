//! Reads tokens, policies and roles from Consul's JSON.

use std::fmt::Display;

use acl::{
    AuthMethod, BindType, BindingRule, Grants, Link, Login, NodeIdentity, Policy, Role,
    ServiceIdentity, Templated, Token, TokenDraft,
};
use base::go_format::{GoError, parse_duration_nanos};
use client::Secret;
use serde_json::Value;

use crate::error::Failure;
use crate::json::{Fields, mismatch};
use crate::unsupported::LEGACY;

/// Fields that clients send back as they have read them.
const READ_ONLY: [&str; 4] = ["Hash", "CreateIndex", "ModifyIndex", "CreateTime"];

/// The failure for a body that can't be decoded. `kind` is the word in Consul's error.
pub(super) fn failure(kind: &str, why: impl Display) -> Failure {
    Failure::bad(format!("Bad request: {kind} decoding failed: {why}"))
}

/// One text of an object, whose other fields don't matter.
pub(super) fn field(value: &Value, kind: &str, name: &str) -> Result<String, Failure> {
    Fields::plain(value, kind)
        .and_then(|mut fields| fields.string(name))
        .map_err(|why| failure(kind, why))
}

/// Reads a record with `read`, and fails if it has other fields.
fn record<T>(
    value: &Value,
    kind: &str,
    read: impl FnOnce(&mut Fields<'_>) -> Result<T, GoError>,
) -> Result<T, Failure> {
    for name in ["Namespace", "Partition"] {
        if !matches!(field(value, kind, name)?.as_str(), "" | "default") {
            return Err(failure(kind, format!("{name} is a feature of Consul Enterprise")));
        }
    }
    let decoded = Fields::plain(value, &format!("structs.ACL{kind}")).and_then(|mut fields| {
        for name in READ_ONLY.iter().chain(&["Namespace", "Partition"]) {
            fields.take(name);
        }
        let record = read(&mut fields)?;
        fields.finish().map(|()| record)
    });
    decoded.map_err(|why| failure(kind, why))
}

fn items<T>(
    fields: &mut Fields<'_>,
    name: &str,
    read: impl Fn(&mut Fields<'_>) -> Result<T, GoError>,
) -> Result<Vec<T>, GoError> {
    let one = |item| {
        let mut fields = Fields::plain(item, name)?;
        let item = read(&mut fields)?;
        fields.finish().map(|()| item)
    };
    match fields.take(name) {
        None => Ok(Vec::new()),
        Some(Value::Array(items)) => items.iter().map(one).collect(),
        Some(other) => Err(mismatch(other, name, "slice")),
    }
}

fn link(fields: &mut Fields<'_>) -> Result<Link, GoError> {
    Ok(Link { id: fields.string("ID")?, name: fields.string("Name")? })
}

fn datacenters(fields: &mut Fields<'_>) -> Result<Vec<String>, GoError> {
    Ok(fields.strings("Datacenters")?.unwrap_or_default())
}

fn grants(fields: &mut Fields<'_>) -> Result<Grants, GoError> {
    Ok(Grants {
        policies: items(fields, "Policies", link)?,
        services: items(fields, "ServiceIdentities", |it| {
            Ok(ServiceIdentity { name: it.string("ServiceName")?, datacenters: datacenters(it)? })
        })?,
        nodes: items(fields, "NodeIdentities", |it| {
            Ok(NodeIdentity { name: it.string("NodeName")?, datacenter: it.string("Datacenter")? })
        })?,
        templated: items(fields, "TemplatedPolicies", |it| {
            it.take("TemplateID");
            let variables = it.take("TemplateVariables").unwrap_or(&Value::Null);
            let name = Fields::plain(variables, "TemplateVariables")?.string("Name")?;
            Ok(Templated {
                template: it.string("TemplateName")?,
                name,
                datacenters: datacenters(it)?,
            })
        })?,
    })
}

pub(super) fn token(value: &Value) -> Result<TokenDraft, Failure> {
    if !field(value, "Token", "Rules")?.is_empty() || !field(value, "Token", "Type")?.is_empty() {
        return Err(Failure::bad(format!("Bad request: {LEGACY}")));
    }
    let (token, end, ttl) = record(value, "Token", |fields| {
        for name in ["Rules", "Type", "Legacy"] {
            fields.take(name);
        }
        let token = Token {
            accessor: fields.string("AccessorID")?,
            secret: Secret(fields.string("SecretID")?),
            description: fields.string("Description")?,
            grants: grants(fields)?,
            roles: items(fields, "Roles", link)?,
            is_local: fields.boolean("Local")?,
            auth_method: fields.string("AuthMethod")?,
            ..Token::default()
        };
        Ok((token, fields.string("ExpirationTime")?, fields.take("ExpirationTTL").cloned()))
    })?;
    let nanos = match &ttl {
        None => Some(0),
        Some(Value::String(text)) => parse_duration_nanos(text).ok(),
        Some(number) => number.as_i64(),
    };
    let nanos =
        nanos.ok_or_else(|| failure("Token", "ExpirationTTL is no duration, such as \"1h\""))?;
    // A tiny time must not become none.
    let ttl = nanos / 1_000_000 + (nanos % 1_000_000).signum();
    Ok(TokenDraft { token: Token { expires: moment(&end)?, ..token }, ttl })
}

/// A time of RFC 3339 in milliseconds since 1970. Go's zero time means none.
fn moment(text: &str) -> Result<Option<u64>, Failure> {
    if text.is_empty() || text.starts_with("0001-01-01T") {
        return Ok(None);
    }
    let at = base::rfc3339::parse(text)
        .map_err(|why| failure("Token", format!("ExpirationTime is no time of RFC 3339: {why}")))?;
    Ok(Some(at))
}

pub(super) fn policy(value: &Value) -> Result<Policy, Failure> {
    record(value, "Policy", |fields| {
        Ok(Policy {
            id: fields.string("ID")?,
            name: fields.string("Name")?,
            description: fields.string("Description")?,
            rules: fields.string("Rules")?,
            datacenters: datacenters(fields)?,
        })
    })
}

pub(super) fn role(value: &Value) -> Result<Role, Failure> {
    record(value, "Role", |fields| {
        Ok(Role {
            id: fields.string("ID")?,
            name: fields.string("Name")?,
            description: fields.string("Description")?,
            grants: grants(fields)?,
        })
    })
}

pub(super) fn auth_method(value: &Value) -> Result<AuthMethod, Failure> {
    record(value, "AuthMethod", |fields| {
        if let Some(rule) = fields.list("NamespaceRules")?.first() {
            return Err(mismatch(rule, "NamespaceRules", "Consul Enterprise"));
        }
        let nanos = match fields.take("MaxTokenTTL") {
            Some(text) if text == "" => 0,
            _ => fields.duration_nanos("MaxTokenTTL")?,
        };
        let negative = |_| mismatch(&nanos.into(), "MaxTokenTTL", "positive duration");
        Ok(AuthMethod {
            name: fields.string("Name")?,
            kind: fields.string("Type")?,
            display_name: fields.string("DisplayName")?,
            description: fields.string("Description")?,
            token_ttl: u64::try_from(nanos).map_err(negative)?.div_ceil(1_000_000),
            locality: fields.string("TokenLocality")?,
            config: fields.take("Config").cloned().unwrap_or_default(),
            is_confined: false,
        })
    })
}

pub(super) fn binding_rule(value: &Value) -> Result<BindingRule, Failure> {
    let word = field(value, "BindingRule", "BindType")?;
    let unknown = || Failure::internal(format!("Invalid Binding Rule: unknown BindType {word:?}"));
    let bind_type = BindType::parse(&word).ok_or_else(unknown)?;
    record(value, "BindingRule", |fields| {
        fields.take("BindType");
        let mut variables =
            Fields::plain(fields.take("BindVars").unwrap_or(&Value::Null), "BindVars")?;
        let variable = variables.string("Name")?;
        variables.finish()?;
        Ok(BindingRule {
            id: fields.string("ID")?,
            description: fields.string("Description")?,
            method: fields.string("AuthMethod")?,
            selector: fields.string("Selector")?,
            bind_type,
            bind_name: fields.string("BindName")?,
            variable,
            is_confined: false,
        })
    })
}

pub(super) fn login(value: &Value) -> Result<Login, Failure> {
    record(value, "Login", |fields| {
        let jwt = Secret(fields.string("BearerToken")?);
        Ok(Login::new(fields.string("AuthMethod")?, jwt, fields.string_map("Meta")?))
    })
}
