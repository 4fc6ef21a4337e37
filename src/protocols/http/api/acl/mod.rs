//! `/v1/acl` and `/v1/agent/token`: tokens, policies and roles. Source: Consul HTTP API, "ACL".
//!
//! The handlers in `records` translate between Consul's JSON (`decode`, `encode`) and the messages of the crate
//! `acl`, and a server does the rest. So do those in `logins` and `templates`. `agent` has what this agent answers itself.

mod agent;
mod decode;
mod encode;
mod logins;
mod records;
mod routes;
mod templates;

pub(super) use agent::describe;
pub(super) use routes::ACL_ROUTES;
