//! The forms in which the v2 API reports errors.

use axum::response::{IntoResponse, Response};
use etcd_v2::{AccountRefusal, Code, Failure};
use hyper::StatusCode;
use hyper::header::ALLOW;
use serde_json::json;
use tonic::Status;

use crate::web;

pub(super) type Answer = Result<Response, Refusal>;

pub(super) enum Refusal {
    /// The error of a request for a key, with a number.
    Key(Failure),
    /// The error of any other request.
    Message(StatusCode, String),
    /// Only these methods are allowed.
    Method(&'static str),
}

impl Refusal {
    pub(super) fn bad_request(message: impl Into<String>) -> Self {
        Self::Message(StatusCode::BAD_REQUEST, message.into())
    }

    /// Gives a missing right or a failure of the cluster the number that clients of keys expect.
    pub(super) fn for_key(self) -> Self {
        match self {
            Self::Message(StatusCode::UNAUTHORIZED, cause) => {
                Code::Unauthorized.because(cause).into()
            }
            Self::Message(StatusCode::BAD_REQUEST, cause) => {
                Code::InvalidForm.because(cause).into()
            }
            Self::Message(_, cause) => Code::Internal.because(cause).into(),
            other => other,
        }
    }
}

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Self {
        Self::Key(failure)
    }
}

impl From<Status> for Refusal {
    fn from(status: Status) -> Self {
        Self::Message(StatusCode::INTERNAL_SERVER_ERROR, status.message().to_owned())
    }
}

impl From<AccountRefusal> for Refusal {
    fn from(refusal: AccountRefusal) -> Self {
        use AccountRefusal as Why;
        let status = match refusal {
            Why::Unauthorized => StatusCode::UNAUTHORIZED,
            Why::RootUser | Why::RootRole => StatusCode::FORBIDDEN,
            Why::EmptyPassword(_) | Why::UserUnchanged | Why::RoleUnchanged => {
                StatusCode::BAD_REQUEST
            }
            Why::NoUser(_) | Why::NoRole(_) | Why::NoUserToDelete(_) | Why::NoRoleToDelete(_) => {
                StatusCode::NOT_FOUND
            }
            _ => StatusCode::CONFLICT,
        };
        Self::Message(status, refusal.to_string())
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        match self {
            Self::Key(failure) => {
                let status =
                    StatusCode::from_u16(failure.code.status()).unwrap_or(StatusCode::BAD_REQUEST);
                (
                    [("x-etcd-index", failure.index)],
                    web::json(status, super::json::failure(&failure)),
                )
                    .into_response()
            }
            Self::Message(status, message) => {
                web::json(status, json!({ "message": message }).to_string())
            }
            Self::Method(allowed) => (
                [(ALLOW, allowed)],
                web::refusal(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed"),
            )
                .into_response(),
        }
    }
}
