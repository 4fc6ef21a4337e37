//! What the log holds, and what applying it returns. Variants are encoded by position, so a new one goes last.

use base::codec;
use bytes::Bytes;
use etcd_proto::Error;
use etcd_proto::etcdserverpb::RequestOp;
use etcd_proto::etcdserverpb::request_op::Request;
use serde::{Deserialize, Serialize};

use crate::auth::{AuthOperation, Identity};
use crate::txn::Outcome;

/// The server that received a request. Its quota is part of the operation, so all replicas decide alike.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Origin {
    /// The member that an alarm names.
    pub member: u64,
    /// The quota that this member is configured with.
    pub quota_bytes: u64,
}

/// A change of the keyspace.
#[derive(Serialize, Deserialize)]
pub enum Operation {
    /// A put, a deletion or a transaction.
    Write(Identity, Origin, #[serde(with = "protobuf")] RequestOp),
    /// Gives up the history before this revision.
    Compact(i64),
    /// Removes a batch of compacted versions, and lifts alarms whose cause is gone.
    Maintain,
    /// Creates a lease.
    Grant {
        /// The server that received the request.
        origin: Origin,
        /// The lease's id, which is not 0.
        id: i64,
        /// Its time to live, in seconds.
        ttl: i64,
    },
    /// Ends a lease, and deletes its keys.
    Revoke(Identity, i64),
    /// Starts the time of these leases again.
    Renew(Vec<i64>),
    /// Ends those of these leases whose deadline has passed.
    Expire(Vec<i64>),
    /// Raises or disarms an alarm.
    Alarm {
        /// The member that the alarm names.
        member: u64,
        /// An `AlarmType`.
        kind: i32,
        /// Whether to raise it.
        is_active: bool,
    },
    /// Changes users, roles or tokens.
    Auth(AuthOperation),
}

impl Operation {
    /// The form that the machine applies.
    pub fn encode(&self) -> Bytes {
        codec::to_bytes(self)
    }

    /// Whether this takes about the same time in a keyspace of any size. A put with a lease doesn't, because the user
    /// needs the right to all keys of that lease.
    pub fn is_plain_put(&self) -> bool {
        let Self::Write(_, _, operation) = self else { return false };
        matches!(&operation.request, Some(Request::RequestPut(put)) if put.lease == 0 && !put.ignore_lease)
    }
}

/// The reply to an [`Operation`].
#[derive(Debug, Serialize, Deserialize)]
pub struct Reply {
    /// The revision after the operation.
    pub revision: i64,
    /// What it did, or why it was refused.
    pub result: Result<Applied, Error>,
}

impl Reply {
    /// Decodes what the machine returned.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        codec::decode_answer(bytes).ok()
    }
}

/// What an [`Operation`] did.
#[derive(Debug, Serialize, Deserialize)]
pub enum Applied {
    /// There is nothing more to report.
    Done,
    /// The results of a write.
    Written(Outcome),
    /// The time to live of each lease, or 0 if it has ended.
    Renewed(Vec<i64>),
    /// Whether the alarm was raised, or existed when it was disarmed.
    Alarm(bool),
    /// The result of [`Operation::Auth`].
    Auth(u64),
}

/// Embeds a message in its own encoding, whose decoder limits the depth of nesting.
pub(crate) mod protobuf {
    use prost::Message;
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(
        message: &impl Message,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(&message.encode_to_vec())
    }

    pub(crate) fn deserialize<'de, M: Message + Default, D: Deserializer<'de>>(
        from: D,
    ) -> Result<M, D::Error> {
        M::decode(<&[u8]>::deserialize(from)?).map_err(D::Error::custom)
    }
}
