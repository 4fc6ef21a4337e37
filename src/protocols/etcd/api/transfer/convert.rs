//! Turns the untrusted records of etcd's database into the rows of a keyspace (pure).

use std::collections::{BTreeMap, BTreeSet};

use base::limits::SPACE_COMMAND_BYTES_MAX;
use base::model::{ClusterTime, SpaceRow};
use etcd_proto::etcdserverpb::AlarmMember;
use etcd_proto::mvccpb::KeyValue;
use etcd_proto::{authpb, leasepb};
use etcd_v3::auth::{Auth, AuthData};
use etcd_v3::{Lease, Position, Row, State, Version};
use prost::Message as _;
use serde::Deserialize;

use super::wire::{Record, Summary};
use super::{ImportError, schema};
use crate::Member;

/// Maximum length of a record, in bytes. Its row must fit one command.
const RECORD_BYTES_MAX: usize = SPACE_COMMAND_BYTES_MAX - 4096;
/// Maximum size of users, roles and members together, in bytes. Decoded, they can be many times larger.
const SETTINGS_BYTES_MAX: usize = 32 << 20;
/// Maximum number of notes on alarms and unknown buckets.
const NOTES_MAX: usize = 16;
/// Maximum length of a name from the file in a message, in bytes.
const NAME_BYTES_MAX: usize = 64;

/// The content of etcd's database.
#[derive(Default)]
pub struct Database {
    /// The rows of the keyspace, in the order of their names.
    pub rows: Vec<SpaceRow>,
    /// The members. The rows don't have them.
    pub members: Vec<Member>,
    /// The index of the last entry of etcd's log that the database has.
    pub consistent_index: u64,
    /// Whether authentication is on.
    pub has_auth: bool,
    /// What it has, for the user.
    pub summary: Summary,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct StoredMember {
    id: u64,
    name: String,
    #[serde(rename = "peerURLs")]
    peer_urls: Option<Vec<String>>,
    #[serde(rename = "clientURLs")]
    client_urls: Option<Vec<String>>,
    is_learner: bool,
}

#[derive(Default)]
pub(super) struct Converter {
    /// Until the end, its rows are only the versions.
    database: Database,
    auth: AuthData,
    /// The times to live. The ids are unsigned, because that is the order of the rows.
    leases: BTreeMap<u64, i64>,
    last: Position,
    compacted: Option<i64>,
    notes: BTreeSet<String>,
    used_bytes: u64,
    settings_bytes: usize,
    quota_bytes: u64,
}

impl Converter {
    pub(super) fn new(quota_bytes: u64) -> Self {
        Self { quota_bytes, ..Self::default() }
    }

    pub(super) fn add(
        &mut self,
        Record { bucket, key, value }: &Record,
    ) -> Result<(), ImportError> {
        let length = key.len() + value.len();
        if length > RECORD_BYTES_MAX {
            return Err(ImportError::RecordTooLarge(length));
        }
        if bucket == schema::META
            && key == schema::STORAGE_VERSION
            && !matches!(value[..], [b'3', b'.', b'4'..=b'7', b'.', ..])
        {
            return Err(ImportError::LaterVersion(shown(value)));
        }
        let added = match bucket.as_str() {
            schema::KEY => self.add_version(key, value),
            schema::LEASE => self.add_lease(value),
            _ => {
                self.settings_bytes += size_of::<Record>() + length;
                self.add_setting(bucket, key, value)
            }
        };
        added.ok_or_else(|| ImportError::InvalidRecord(shown(bucket.as_bytes())))?;
        if self.settings_bytes > SETTINGS_BYTES_MAX {
            return Err(ImportError::TooManySettings(SETTINGS_BYTES_MAX));
        }
        if self.used_bytes > self.quota_bytes {
            Err(ImportError::OverQuota(self.quota_bytes))
        } else {
            Ok(())
        }
    }

    fn add_version(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        let (position, is_tombstone) = schema::decode_position(key)?;
        self.last = Some(position).filter(|next| *next > self.last && next.revision > 0)?;
        // `etcdutl snapshot restore --bump-revision` leaves such a record.
        if value.is_empty() {
            return Some(());
        }
        let pair = KeyValue::decode(value).ok().filter(|pair| !pair.key.is_empty())?;
        let is_put = pair.mod_revision == position.revision
            && (1..=position.revision).contains(&pair.create_revision)
            && (1..i64::MAX / 2).contains(&pair.version);
        let number = if is_tombstone { 0 } else { is_put.then_some(pair.version)? };
        let version = Version::new(position, &KeyValue { version: number, ..pair });
        self.used_bytes += version.cost();
        self.database.rows.push(Row::Version(version).encode());
        Some(())
    }

    fn add_lease(&mut self, value: &[u8]) -> Option<()> {
        let is_valid = |lease: &leasepb::Lease| lease.id != 0 && lease.ttl <= etcd_v3::TTL_MAX;
        let lease = leasepb::Lease::decode(value).ok().filter(is_valid)?;
        self.leases.insert(lease.id.cast_unsigned(), lease.ttl.max(1));
        self.used_bytes += etcd_v3::LEASE_BYTES;
        Some(())
    }

    fn add_setting(&mut self, bucket: &str, key: &[u8], value: &[u8]) -> Option<()> {
        let number = || value.try_into().ok().map(u64::from_be_bytes);
        let is_text = |name: &[u8]| !name.is_empty() && str::from_utf8(name).is_ok();
        match (bucket, str::from_utf8(key).unwrap_or_default()) {
            (schema::AUTH, schema::AUTH_ENABLED) => self.auth.enabled = value == [1],
            (schema::AUTH, schema::AUTH_REVISION) => {
                self.auth.revision = number().filter(|revision| *revision < u64::MAX / 2)?;
            }
            (schema::USERS, _) => self
                .auth
                .users
                .push(authpb::User::decode(value).ok().filter(|user| is_text(&user.name))?),
            (schema::ROLES, _) => self
                .auth
                .roles
                .push(authpb::Role::decode(value).ok().filter(|role| is_text(&role.name))?),
            (schema::MEMBERS, _) => {
                let StoredMember { id, name, peer_urls, client_urls, is_learner } =
                    serde_json::from_slice(value).ok()?;
                let [peer_urls, client_urls] =
                    [peer_urls, client_urls].map(Option::unwrap_or_default);
                self.database.members.push(Member { id, name, peer_urls, client_urls, is_learner });
            }
            (schema::META, schema::CONSISTENT_INDEX) => self.database.consistent_index = number()?,
            // A compaction that was only scheduled may have removed versions already.
            (schema::META, schema::FINISHED_COMPACTION | schema::SCHEDULED_COMPACTION) => {
                self.compacted =
                    self.compacted.max(Some(schema::decode_position(value)?.0.revision));
            }
            (schema::META | schema::CLUSTER | schema::REMOVED_MEMBERS, _) => {}
            (schema::ALARM, _) => {
                let alarm = AlarmMember::decode(key).ok()?.alarm().as_str_name();
                self.note(format!("etcd had raised the alarm {alarm}, which is not imported."));
            }
            _ => self.note(format!(
                "The unknown records in the bucket {:?} are not imported.",
                shown(bucket.as_bytes())
            )),
        }
        Some(())
    }

    fn note(&mut self, text: String) {
        if self.notes.len() < NOTES_MAX {
            self.notes.insert(text);
        }
    }

    pub(super) fn finish(self) -> Database {
        let Self { mut database, auth, leases, last, compacted, mut notes, .. } = self;
        let revision = last.revision.max(compacted.unwrap_or_default()).max(1);
        if !leases.is_empty() {
            notes.insert("Each lease begins its full time to live now.".to_owned());
        }
        database.has_auth = auth.enabled;
        database.summary = Summary {
            revision,
            versions: database.rows.len() as u64,
            leases: leases.len() as u64,
            users: auth.users.len() as u64,
            roles: auth.roles.len() as u64,
            notes: notes.into_iter().collect(),
        };
        // The restore sets the deadlines.
        let lease = |(id, ttl): (u64, i64)| {
            Row::Lease(id.cast_signed(), Lease { ttl, deadline: ClusterTime::default() }).encode()
        };
        let state = Row::State(State::new(revision, compacted.unwrap_or(-1))).encode();
        let front = Auth::import(auth)
            .rows()
            .into_iter()
            .chain(leases.into_iter().map(lease))
            .chain([state]);
        database.rows.splice(..0, front);
        database
    }
}

/// Makes a name from the file short and printable.
pub(super) fn shown(name: &[u8]) -> String {
    name.get(..NAME_BYTES_MAX).unwrap_or(name).escape_ascii().to_string()
}
