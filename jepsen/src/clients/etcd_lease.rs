//! Lease and lock operations on etcd's API. A lock is a key attached to the holder's lease. Its
//! fencing token is the revision that created the key.

use serde_json::{Value, json};

use crate::history::Answer;

use super::client::ClientError;
use super::etcd::{EtcdClient, encode, number, store_revision};
use super::etcd_kv::{delete, unchanged};

const MILLIS_PER_SECOND: u64 = 1000;

impl EtcdClient {
    pub(super) async fn grant(&mut self, ttl: u64) -> Result<Answer, ClientError> {
        let seconds = ttl.div_ceil(MILLIS_PER_SECOND).to_string();
        let answer = self.request("/v3/lease/grant", &json!({ "TTL": seconds })).await?;
        let session = answer["ID"].as_str().map(str::to_owned);
        let session = session.ok_or_else(|| ClientError::Unknown(format!("no id: {answer}")))?;
        Ok(Answer::SessionCreated { session })
    }

    pub(super) async fn keep_alive(&mut self, session: &str) -> Result<Answer, ClientError> {
        let answer = self.request("/v3/lease/keepalive", &json!({ "ID": session })).await?;
        let remaining = number(&answer["result"]["TTL"]);
        Ok(Answer::Alive { alive: remaining.is_some_and(|seconds| seconds > 0) })
    }

    pub(super) async fn revoke(&mut self, session: &str) -> Result<Answer, ClientError> {
        let answer = self.request("/v3/lease/revoke", &json!({ "ID": session })).await?;
        Ok(Answer::Written { revision: store_revision(&answer) })
    }

    pub(super) async fn time_to_live(&mut self, session: &str) -> Result<Answer, ClientError> {
        let answer = self.request("/v3/lease/timetolive", &json!({ "ID": session })).await?;
        // An expired lease has a TTL of -1, which doesn't parse as an unsigned number. In a
        // lease's last second the TTL is 0, which the gateway omits.
        Ok(Answer::Alive { alive: answer["TTL"].is_null() || number(&answer["TTL"]).is_some() })
    }

    pub(super) async fn acquire(
        &mut self,
        key: &str,
        session: &str,
    ) -> Result<Answer, ClientError> {
        let put = json!({
            "request_put": { "key": encode(key), "value": encode(session), "lease": session }
        });
        let body = json!({ "compare": [unchanged(key, 0)], "success": [put] });
        let answer = self.request("/v3/kv/txn", &body).await?;
        let token = store_revision(&answer).filter(|_| answer["succeeded"] == true);
        Ok(Answer::Acquired { token })
    }

    pub(super) async fn release(
        &mut self,
        key: &str,
        session: &str,
    ) -> Result<Answer, ClientError> {
        let is_holder = json!({
            "key": encode(key), "target": "LEASE", "result": "EQUAL", "lease": session
        });
        let body = json!({ "compare": [is_holder], "success": [delete(key)] });
        let answer = self.request("/v3/kv/txn", &body).await?;
        let store = store_revision(&answer);
        Ok(match &answer["succeeded"] {
            Value::Bool(true) => Answer::Written { revision: store },
            _ => Answer::Refused { store },
        })
    }
}
