//! Exchanges a JSON Web Token (JWT) of a known issuer for a token of the cluster.
//!
//! An **auth method** names an issuer's keys, and the claims that matter. Its **binding rules** turn those claims
//! into policies, roles and identities. Both belong to one datacenter, and are never copied.
//!
//! A login has two steps. [`Issuers::verify`] checks the JWT, and may wait for the issuer's keys. Then the planner
//! makes the token, if the method is still the same. So a slow issuer delays no other change of tokens.
//!
//! - `records` has what is stored and sent, and `config` reads the configuration of a method.
//! - `issuers` fetches and caches keys, `keys` checks signatures, and `claims` checks the content.
//! - `selector` and `binding` apply the rules.
//! - `changes` plans the writes, and `trust` keeps other datacenters away from logins that deploy.

mod binding;
mod changes;
mod claims;
mod config;
mod issuers;
mod keys;
mod records;
mod selector;
#[cfg(test)]
mod tests;
mod trust;

pub(crate) use changes::plan_auth;
pub use issuers::Issuers;
pub(crate) use records::AuthRecords;
pub use records::{AuthChange, AuthMethod, AuthQuestion, BindType, BindingRule, Login};
