//! `Maintenance.Snapshot`: sends the keyspace as etcd's database, without holding the file anywhere.
//!
//! So the server needs no disk space and no second copy of the values. A server without a quorum sends the data that it has.

use std::fs::File;
use std::future::ready;
use std::io::{self, Write as _};
use std::sync::Arc;

use bytes::Bytes;
use etcd_proto::etcdserverpb::{SnapshotRequest, SnapshotResponse};
use etcd_proto::mvccpb::KeyValue;
use etcd_proto::{Error, leasepb};
use etcd_v3::auth::AuthData;
use etcd_v3::{Keyspace, Position, Version, Versions};
use futures::{StreamExt as _, stream};
use prost::Message;
use ring::digest::{Context, SHA256};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};
use tokio::task::yield_now;
use tonic::Status;

use super::bolt::{Entries, Writer};
use super::import::SILENCE_MAX;
use super::schema::{self, encode_position};
use crate::{Caller, Etcd, Messages, auth};

const PAGE_BYTES: usize = 4096;
/// Maximum length of the data in a message, in bytes. It is the same as etcd's.
const BLOB_BYTES: usize = 32 << 10;

pub(crate) async fn snapshot(
    etcd: Arc<Etcd>,
    caller: Caller,
    _: SnapshotRequest,
) -> Result<Messages<SnapshotResponse>, Status> {
    // The last member of a lost cluster must still give its data, so a failure is no obstacle.
    drop(crate::kv::refresh(&etcd).await);
    auth::require_admin(&etcd, &caller).await?;
    let permit = Arc::clone(&etcd.transfers.snapshots)
        .try_acquire_owned()
        .map_err(|_taken| Error::TooManyRequests)?;
    let content = Content::of(&etcd.v3.read());
    let mut trial = content.writer(PAGE_BYTES);
    while trial.next().is_some() {
        yield_now().await;
    }
    let download = Download {
        writer: content.writer(PAGE_BYTES),
        unsent: trial.head().into(),
        remaining_bytes: trial.file_bytes(),
        digest: Some(Context::new(&SHA256)),
        _permit: permit,
    };
    let (sender, mut receiver) = mpsc::channel(2);
    let (done, is_done) = oneshot::channel();
    // A task of its own releases the versions and the permit even if the client never reads again.
    etcd.tasks.spawn_until_shutdown(async move {
        for response in download {
            if sender.send_timeout(Ok(response), SILENCE_MAX).await.is_err() {
                return;
            }
            yield_now().await;
        }
        done.send(()).unwrap_or_default();
    });
    let failure = stream::once(is_done)
        .filter_map(|done| ready(done.err().map(|_| Err(Error::Timeout.into()))));
    Ok(stream::poll_fn(move |context| receiver.poll_recv(context)).chain(failure).boxed())
}

/// Writes the same file from a keyspace that no server has.
///
/// # Errors
///
/// If the file can't be written.
pub fn write_snapshot(keyspace: &Keyspace, file: &mut File) -> io::Result<()> {
    let content = Content::of(keyspace);
    let mut trial = content.writer(PAGE_BYTES);
    trial.by_ref().for_each(drop);
    let mut digest = Context::new(&SHA256);
    for part in std::iter::once(trial.head()).chain(content.writer(PAGE_BYTES)) {
        digest.update(&part);
        file.write_all(&part)?;
    }
    file.write_all(digest.finish().as_ref())
}

/// Yields the file, and then its checksum.
struct Download {
    writer: Writer,
    unsent: Bytes,
    remaining_bytes: u64,
    digest: Option<Context>,
    _permit: OwnedSemaphorePermit,
}

impl Iterator for Download {
    type Item = SnapshotResponse;

    fn next(&mut self) -> Option<SnapshotResponse> {
        if self.unsent.is_empty() {
            self.unsent = self.writer.next().unwrap_or_default().into();
        }
        let mut blob = self.unsent.split_to(self.unsent.len().min(BLOB_BYTES));
        self.remaining_bytes -= blob.len() as u64;
        self.digest.as_mut()?.update(&blob);
        if blob.is_empty() {
            blob = Bytes::copy_from_slice(self.digest.take()?.finish().as_ref());
        }
        Some(SnapshotResponse { header: None, remaining_bytes: self.remaining_bytes, blob })
    }
}

/// The keyspace at one moment. It shares the versions with the store.
pub(super) struct Content {
    versions: Versions,
    leases: Vec<leasepb::Lease>,
    auth: AuthData,
    revision: i64,
    compacted: i64,
}

impl Content {
    pub(super) fn of(keyspace: &Keyspace) -> Self {
        let leases = keyspace.leases_from(0).map(|(id, lease)| leasepb::Lease {
            id,
            ttl: lease.ttl,
            remaining_ttl: 0,
        });
        Self {
            versions: keyspace.versions(),
            leases: leases.collect(),
            auth: keyspace.auth().export(),
            revision: keyspace.revision(),
            compacted: keyspace.compacted(),
        }
    }

    pub(super) fn writer(&self, page_bytes: usize) -> Writer {
        let AuthData { enabled, revision, users, roles } = self.auth.clone();
        let auth = [
            (schema::AUTH_ENABLED.into(), vec![u8::from(enabled)].into()),
            (schema::AUTH_REVISION.into(), number(revision)),
        ];
        // A restore sets the index, and adds the members.
        let mut meta = vec![(schema::CONSISTENT_INDEX.into(), number(0))];
        if self.compacted >= 0 {
            let position = encode_position(Position::first_of(self.compacted), false);
            meta.extend(
                [schema::FINISHED_COMPACTION, schema::SCHEDULED_COMPACTION]
                    .map(|key| (key.into(), position.clone())),
            );
        }
        let mut buckets: Vec<(_, Entries)> = vec![
            (schema::AUTH, Box::new(auth.into_iter())),
            (schema::ROLES, encoded(roles, |role| role.name.clone())),
            (schema::USERS, encoded(users, |user| user.name.clone())),
            (schema::KEY, self.history()),
            (schema::LEASE, encoded(self.leases.clone(), |lease| number(lease.id.cast_unsigned()))),
            (schema::META, Box::new(meta.into_iter())),
        ];
        for name in [schema::ALARM, schema::CLUSTER, schema::MEMBERS, schema::REMOVED_MEMBERS] {
            buckets.push((name, Box::new(std::iter::empty())));
        }
        Writer::new(buckets, page_bytes)
    }

    fn history(&self) -> Entries {
        // After a restore, no version has the current revision. But `etcdutl` takes the revision from the last
        // record, so it gets an empty one, as it would write itself.
        let is_raised =
            self.versions.iter().next_back().map_or(1, Version::revision) < self.revision;
        let mark = is_raised
            .then(|| (encode_position(Position::first_of(self.revision), false), Bytes::new()));
        Box::new(self.versions.clone().into_versions().map(|version| entry(&version)).chain(mark))
    }
}

fn entry(version: &Version) -> (Bytes, Bytes) {
    // etcd's tombstone has only the key, and `HashKV` covers these bytes.
    let value = if version.is_tombstone() {
        KeyValue { mod_revision: 0, ..version.key_value() }.encode_to_vec().into()
    } else {
        version.bytes()
    };
    (encode_position(version.position(), version.is_tombstone()), value)
}

fn number(value: u64) -> Bytes {
    Bytes::copy_from_slice(&value.to_be_bytes())
}

fn encoded<M: Message + 'static>(messages: Vec<M>, key: fn(&M) -> Bytes) -> Entries {
    Box::new(
        messages.into_iter().map(move |message| (key(&message), message.encode_to_vec().into())),
    )
}
