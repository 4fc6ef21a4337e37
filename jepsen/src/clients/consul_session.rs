//! Session and lock operations on Consul's HTTP API.
//!
//! Locks are acquired and released in transactions, so the response contains the `LockIndex`
//! atomically. It increases with each holder and serves as the fencing token. That requires that no
//! plain write touches these keys, because in Consul a plain write resets it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::{Method, StatusCode};
use serde_json::json;

use crate::history::Answer;

use super::client::ClientError;
use super::consul::{ConsulClient, malformed, parse_json};

impl ConsulClient {
    /// Creates a session that depends only on its TTL. It has no node checks and no lock delay.
    pub(super) async fn create_session(&mut self, ttl: u64) -> Result<Answer, ClientError> {
        let body = json!({
            "TTL": format!("{ttl}ms"),
            "LockDelay": "0s",
            "Behavior": "release",
            "NodeChecks": [],
            "Checks": [],
        });
        let response = self.put("/v1/session/create", &body).await?;
        let session = parse_json(&response)?["ID"].as_str().map(str::to_owned);
        let session = session.ok_or_else(|| malformed("no id", &response))?;
        Ok(Answer::SessionCreated { session })
    }

    pub(super) async fn renew_session(&mut self, session: &str) -> Result<Answer, ClientError> {
        let path = format!("/v1/session/renew/{session}");
        let gone = StatusCode::NOT_FOUND;
        let response = self.request(Method::PUT, &path, Vec::new(), gone).await?;
        Ok(Answer::Alive { alive: response.status != gone })
    }

    pub(super) async fn destroy_session(&mut self, session: &str) -> Result<Answer, ClientError> {
        let path = format!("/v1/session/destroy/{session}");
        self.request(Method::PUT, &path, Vec::new(), StatusCode::OK).await?;
        Ok(Answer::Written { revision: None })
    }

    pub(super) async fn session_info(&mut self, session: &str) -> Result<Answer, ClientError> {
        let response = self.get(&format!("/v1/session/info/{session}?consistent")).await?;
        let found = parse_json(&response)?;
        Ok(Answer::Alive { alive: found.as_array().is_some_and(|all| !all.is_empty()) })
    }

    pub(super) async fn acquire(
        &mut self,
        key: &str,
        session: &str,
    ) -> Result<Answer, ClientError> {
        let value = STANDARD.encode(session);
        let response = self
            .transaction(vec![json!({
                "KV": { "Verb": "lock", "Key": key, "Value": value, "Session": session }
            })])
            .await?;
        if response.status == StatusCode::CONFLICT {
            return Ok(Answer::Acquired { token: None });
        }
        let token = parse_json(&response)?["Results"][0]["KV"]["LockIndex"].as_u64();
        let token = token.ok_or_else(|| malformed("no LockIndex", &response))?;
        Ok(Answer::Acquired { token: Some(token) })
    }

    pub(super) async fn release(
        &mut self,
        key: &str,
        session: &str,
    ) -> Result<Answer, ClientError> {
        let value = STANDARD.encode("free");
        self.transact(vec![json!({
            "KV": { "Verb": "unlock", "Key": key, "Value": value, "Session": session }
        })])
        .await
    }
}
