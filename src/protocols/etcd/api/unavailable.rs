//! Turns a failure of the cluster into the error that etcd has in the same situation.
//!
//! etcd waits for a leader until the request times out, and so has the replica. Only a client that requires
//! a leader gets `no leader`. Clients repeat a write after that text or after `too many requests`, so a
//! write that may have been applied gets neither.

use base::model::Unavailable;
use etcd_proto::Error;
use tonic::Status;

pub(crate) fn write_failed(error: Unavailable) -> Status {
    tracing::debug!(%error, "a request to etcd's API has failed");
    match error {
        Unavailable::Unknown(_)
        | Unavailable::NoLeader
        | Unavailable::NoServers
        | Unavailable::NoPath => Error::Timeout.into(),
        Unavailable::TooMany(_) => Error::TooManyRequests.into(),
        Unavailable::Denied(_) => Error::PermissionDenied.into(),
        Unavailable::NotApplied(why) => {
            Status::unavailable(format!("etcdserver: not applied: {why}"))
        }
    }
}

pub(crate) fn read_failed(error: Unavailable) -> Status {
    match error {
        Unavailable::NotApplied(_) => Error::Stopped.into(),
        other => write_failed(other),
    }
}
