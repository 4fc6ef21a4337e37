//! Signing in and out.

use serde::de::IgnoredAny;

use super::table::{Done, Fields, field};
use crate::api::{ApiError, Visit};
use crate::text::url;
use crate::view::{Body, Field, Form, Notice, Page, Tone};

pub(super) fn sign_in(problem: Option<&str>) -> Page {
    let mut page = Page::below("", "Sign in");
    let form = Form {
        text: "The pages then show and change what this token may. \"portolan acl token create\" makes one.".into(),
        fields: vec![Field { label: "Secret of the token", name: "token", kind: "password", ..Field::default() }],
        button: "Sign in".into(),
        back: url("", &[]),
        ..Form::default()
    };
    page.add(
        "",
        Body::Notices(problem.map(|why| Notice::new(Tone::Warn, why)).into_iter().collect()),
    );
    page.add("", Body::Form(form));
    page
}

pub(super) async fn check(visit: &Visit<'_>, form: &Fields) -> Result<Done, ApiError> {
    let token = field(form, "token").trim();
    let is_valid = !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic());
    let own = Visit { token: Some(token), ..*visit };
    let why = match own.get::<IgnoredAny>("acl/token/self", "", &[]).await {
        Ok(_) if is_valid => return Ok(Done::Account(Some(token.to_owned()))),
        Err(error) if error.status == 401 => {
            "Tokens don't count in this cluster, so there is no need to sign in."
        }
        Err(error) if error.status != 403 => return Err(error),
        _ => "The servers don't know this token. It may be an accessor, deleted or expired.",
    };
    Ok(Done::Again(Box::new(sign_in(Some(why)))))
}

pub(super) fn sign_out() -> Page {
    let mut page = Page::below("", "Sign out");
    let text = "This agent forgets your token.".into();
    page.add(
        "",
        Body::Form(Form { text, button: "Sign out".into(), back: url("", &[]), ..Form::default() }),
    );
    page
}

pub(crate) fn link_is_used() -> Page {
    let mut page = Page::below("", "Portolan");
    let text = "A link works once, and only in the browser that has opened it. For a new one, run:";
    page.add("", Body::Empty("This browser has no access", text.into(), "portolan ui"));
    page
}
