//! Shows the rules of templated policies, and all rules of a token.

use std::collections::BTreeMap;

use acl::{
    DownPolicy, MANAGEMENT_ID, Policy, Question, Selector, Stamped, TEMPLATES, Template, Token,
    Told,
};
use base::model::Index;
use serde_json::{Value, json};

use super::records::{optional_body, records, unexpected};
use super::{decode, encode};
use crate::call::{Call, Discovery, Outcome};
use crate::error::Failure;

/// The JSON schema of the variables of a template that has any.
const SCHEMA: &str = r#"{"type":"object","properties":{"name":{"type":"string","minLength":1}},"required":["name"]}"#;

async fn ask_now(call: &Call, question: Question) -> Result<Told, Failure> {
    let options = call.read_plan(Discovery::No)?.options.without_wait();
    Ok(acl::ask(call.client(), &question, options).await?.told)
}

/// Templates need the same right as policies, and a server decides about that.
async fn require_right(call: &Call) -> Result<(), Failure> {
    ask_now(call, Question::Policy(Selector::Id(MANAGEMENT_ID.to_owned()))).await.map(drop)
}

async fn named(call: &Call) -> Result<&'static Template, Failure> {
    require_right(call).await?;
    Template::named(&call.rest)
        .ok_or_else(|| Failure::bad(format!("Invalid templated policy Name: {}", call.rest)))
}

fn shown(template: &Template) -> Value {
    json!({
        "TemplateName": template.name,
        "Schema": if template.has_variable() { SCHEMA } else { "" },
        "Template": template.policy("{{.Name}}", &[]).rules,
        "Description": template.description,
    })
}

fn synthetic(record: Policy) -> Value {
    encode::policy(&Stamped { record, create: Index(0), modify: Index(0) })
}

/// `GET /v1/acl/templated-policies`.
pub(super) async fn list(call: Call) -> Outcome {
    require_right(&call).await?;
    let all: Value = TEMPLATES.iter().map(|template| (template.name, shown(template))).collect();
    Ok(call.json(&all))
}

/// `GET /v1/acl/templated-policy/name/<name>`.
pub(super) async fn read(call: Call) -> Outcome {
    let template = named(&call).await?;
    Ok(call.json(&shown(template)))
}

/// `POST /v1/acl/templated-policy/preview/<name>`.
pub(super) async fn preview(mut call: Call) -> Outcome {
    let variable = decode::field(&optional_body(&mut call, "Request").await?, "Request", "Name")?;
    let template = named(&call).await?;
    if !template.takes(&variable) {
        let why = if template.has_variable() { "needs a valid Name" } else { "has no variables" };
        return Err(Failure::bad(format!(
            "validation error for templated policy {:?}: it {why}",
            template.name
        )));
    }
    Ok(call.json(&synthetic(template.policy(&variable, &[]))))
}

/// A token with all its roles and policies, for `?expanded`.
pub(super) async fn expanded(call: &Call, token: &Stamped<Token>) -> Result<Value, Failure> {
    let mut roles = Vec::new();
    for link in &token.record.roles {
        match ask_now(call, Question::Role(Selector::Id(link.id.clone()))).await? {
            Told::Roles(found) => roles.extend(found),
            _ => return Err(unexpected()),
        }
    }
    let all_grants: Vec<_> =
        roles.iter().map(|role| &role.record.grants).chain([&token.record.grants]).collect();
    let mut policies = BTreeMap::new();
    for grants in all_grants {
        for link in &grants.policies {
            let found = ask_now(call, Question::Policy(Selector::Id(link.id.clone()))).await?;
            policies.extend(records(&found)?.pop().map(|policy| (link.id.clone(), policy)));
        }
        policies.extend(
            grants
                .synthetic_policies()
                .into_iter()
                .map(|policy| (policy.id.clone(), synthetic(policy))),
        );
    }
    let mut shown = encode::token(token);
    shown["ExpandedPolicies"] = policies.into_values().collect();
    shown["ExpandedRoles"] = roles.iter().map(encode::role).collect();
    shown["NamespaceDefaultPolicyIDs"] = Value::Null;
    shown["NamespaceDefaultRoleIDs"] = Value::Null;
    if let Some(acl) = &call.common.guards.acl {
        shown["AgentACLDefaultPolicy"] = json!(if acl.mode().denies { "deny" } else { "allow" });
        shown["AgentACLDownPolicy"] = json!(match acl.settings().down_policy {
            DownPolicy::ExtendCache => "extend-cache",
            DownPolicy::Allow => "allow",
            DownPolicy::Deny => "deny",
        });
        shown["ResolvedByAgent"] = json!(acl.settings().node);
    }
    Ok(shown)
}
