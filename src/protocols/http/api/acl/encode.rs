//! Writes tokens, policies and roles as Consul's JSON, which leaves out empty lists.

use acl::{AuthMethod, BindingRule, Grants, Link, Policy, Role, Stamped, Token};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

fn add_list(shown: &mut Value, name: &str, items: impl Iterator<Item = Value>) {
    let items: Vec<_> = items.collect();
    if !items.is_empty() {
        shown[name] = items.into();
    }
}

fn add_text(shown: &mut Value, name: &str, text: &str) {
    if !text.is_empty() {
        shown[name] = text.into();
    }
}

fn with_datacenters(mut shown: Value, datacenters: &[String]) -> Value {
    add_list(&mut shown, "Datacenters", datacenters.iter().map(|it| json!(it)));
    shown
}

fn add_grants(shown: &mut Value, grants: &Grants, roles: &[Link]) {
    let link = |it: &Link| json!({"ID": it.id, "Name": it.name});
    add_list(shown, "Policies", grants.policies.iter().map(link));
    add_list(shown, "Roles", roles.iter().map(link));
    let services = grants.services.iter();
    add_list(
        shown,
        "ServiceIdentities",
        services.map(|it| with_datacenters(json!({"ServiceName": it.name}), &it.datacenters)),
    );
    let nodes = grants.nodes.iter();
    add_list(
        shown,
        "NodeIdentities",
        nodes.map(|it| json!({"NodeName": it.name, "Datacenter": it.datacenter})),
    );
    let templated = grants.templated.iter().map(|it| {
        let mut shown = json!({"TemplateName": it.template});
        if !it.name.is_empty() {
            shown["TemplateVariables"] = json!({"Name": it.name});
        }
        with_datacenters(shown, &it.datacenters)
    });
    add_list(shown, "TemplatedPolicies", templated);
}

/// Adds the hash and the indexes. Clients only compare the hash, so it need not be Consul's.
fn stamped<T>(mut shown: Value, id: &str, record: &Stamped<T>) -> Value {
    shown["Hash"] = STANDARD.encode(Sha256::digest(format!("{id} {}", record.modify.0))).into();
    indexed(shown, record)
}

fn indexed<T>(mut shown: Value, record: &Stamped<T>) -> Value {
    shown["CreateIndex"] = record.create.0.into();
    shown["ModifyIndex"] = record.modify.0.into();
    shown
}

pub(super) fn moment(millis: u64) -> Value {
    base::rfc3339::format(millis).into()
}

pub(super) fn token(stored: &Stamped<Token>) -> Value {
    let token = &stored.record;
    let mut shown = json!({"AccessorID": token.accessor, "SecretID": token.secret, "Description": token.description});
    add_grants(&mut shown, &token.grants, &token.roles);
    shown["Local"] = token.is_local.into();
    add_text(&mut shown, "AuthMethod", &token.auth_method);
    if let Some(at) = token.expires {
        shown["ExpirationTime"] = moment(at);
    }
    shown["CreateTime"] = moment(token.created);
    stamped(shown, &token.accessor, stored)
}

/// The first token also has its secret in the field that clients before Consul 1.4 read.
pub(super) fn with_legacy_id(mut token: Value) -> Value {
    let secret = token["SecretID"].clone();
    if let Some(fields) = token.as_object_mut() {
        fields.shift_insert(0, "ID".to_owned(), secret);
    }
    token
}

pub(super) fn policy(stored: &Stamped<Policy>) -> Value {
    let Policy { id, name, description, rules, datacenters } = &stored.record;
    let shown = json!({"ID": id, "Name": name, "Description": description, "Rules": rules});
    stamped(with_datacenters(shown, datacenters), id, stored)
}

/// In a list, a policy lacks its rules, and always has the field for its datacenters.
pub(super) fn shorten_policy(policy: &mut Value) {
    let Some(fields) = policy.as_object_mut() else { return };
    let at = fields.keys().position(|name| name == "Rules").unwrap_or_default();
    fields.shift_remove("Rules");
    if !fields.contains_key("Datacenters") {
        fields.shift_insert(at, "Datacenters".to_owned(), Value::Null);
    }
}

pub(super) fn role(stored: &Stamped<Role>) -> Value {
    let Role { id, name, description, grants } = &stored.record;
    let mut shown = json!({"ID": id, "Name": name, "Description": description});
    add_grants(&mut shown, grants, &[]);
    stamped(shown, id, stored)
}

pub(super) fn auth_method(stored: &Stamped<AuthMethod>) -> Value {
    let method = &stored.record;
    let mut shown = json!({});
    if method.token_ttl > 0 {
        shown["MaxTokenTTL"] = base::go_format::format_duration(method.token_ttl).into();
    }
    add_text(&mut shown, "Name", &method.name);
    add_text(&mut shown, "Type", &method.kind);
    add_text(&mut shown, "DisplayName", &method.display_name);
    add_text(&mut shown, "Description", &method.description);
    add_text(&mut shown, "TokenLocality", &method.locality);
    shown["Config"] = method.config.clone();
    shown["Config"].sort_all_objects();
    indexed(shown, stored)
}

/// In a list, an auth method lacks its configuration.
pub(super) fn shorten_method(method: &mut Value) {
    if let Some(fields) = method.as_object_mut() {
        fields.shift_remove("Config");
    }
}

pub(super) fn binding_rule(stored: &Stamped<BindingRule>) -> Value {
    let rule = &stored.record;
    let mut shown = json!({"ID": rule.id, "Description": rule.description, "AuthMethod": rule.method,
        "Selector": rule.selector, "BindType": rule.bind_type, "BindName": rule.bind_name});
    if !rule.variable.is_empty() {
        shown["BindVars"] = json!({"Name": rule.variable});
    }
    indexed(shown, stored)
}
