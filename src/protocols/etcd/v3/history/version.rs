//! One version of one key.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;
use etcd_proto::mvccpb::KeyValue;
use prost::Message as _;
use prost::encoding::{decode_varint, encoded_len_varint};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::operation::protobuf;

/// What the quota counts for a version beside its encoding: about the memory of its header and indexes.
pub(crate) const VERSION_OVERHEAD_BYTES: u64 = 112;

/// The header has the revision (8 bytes), the sub-index (4), the key's length (4), and whether the key exists (1).
const HEADER_BYTES: usize = 17;

// The first byte of each field of an encoded `KeyValue`.
const CREATE_REVISION_TAG: u8 = 2 << 3;
const VERSION_TAG: u8 = 4 << 3;
const VALUE_TAG: u8 = 5 << 3 | 2;
const LEASE_TAG: u8 = 6 << 3;

/// A place in the history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// The revision of the write.
    pub revision: i64,
    /// The number of earlier changes in the same revision.
    pub sub: u32,
}

impl Position {
    /// The position of the first change in `revision`.
    pub fn first_of(revision: i64) -> Self {
        Self { revision, sub: 0 }
    }

    /// The first position after all changes in `revision`.
    pub fn after(revision: i64) -> Self {
        Self::first_of(revision.saturating_add(1))
    }

    /// The lowest position above this one.
    #[must_use]
    pub fn next(self) -> Self {
        self.sub.checked_add(1).map_or(Self::after(self.revision), |sub| Self { sub, ..self })
    }
}

/// A value of a key, or its deletion. Cheap to clone.
///
/// It is one allocation: a short header and the encoded `KeyValue`. Rows, ranges and events use that
/// encoding as it is, and the indexes borrow the key from it.
#[derive(Clone, PartialEq, Eq)]
pub struct Version(Arc<[u8]>);

/// The fields of a version. The default is how a missing key compares.
#[derive(Clone, Copy, Default)]
pub(crate) struct Fields<'a> {
    pub(crate) create_revision: i64,
    pub(crate) mod_revision: i64,
    pub(crate) version: i64,
    pub(crate) value: &'a [u8],
    pub(crate) lease: i64,
}

impl Version {
    /// Copies `pair`, with the revision of `position` as its `mod_revision`. Version 0 makes a tombstone.
    pub fn new(position: Position, pair: &KeyValue) -> Self {
        let mut pair = match pair.version {
            0 => KeyValue { key: pair.key.clone(), ..KeyValue::default() },
            _ => pair.clone(),
        };
        pair.mod_revision = position.revision;
        let mut bytes = Vec::with_capacity(HEADER_BYTES + pair.encoded_len());
        bytes.extend_from_slice(&position.revision.to_le_bytes());
        bytes.extend_from_slice(&position.sub.to_le_bytes());
        bytes.extend_from_slice(&u32::try_from(pair.key.len()).unwrap_or(u32::MAX).to_le_bytes());
        bytes.push(u8::from(pair.version != 0));
        pair.encode_raw(&mut bytes);
        Self(bytes.into())
    }

    fn header<const N: usize>(&self, offset: usize) -> [u8; N] {
        self.0[offset..].first_chunk().copied().unwrap_or([0; N])
    }

    /// The revision that wrote it.
    pub fn revision(&self) -> i64 {
        i64::from_le_bytes(self.header(0))
    }

    /// Its place in the history.
    pub fn position(&self) -> Position {
        Position { revision: self.revision(), sub: u32::from_le_bytes(self.header(8)) }
    }

    /// Whether it deletes the key. It then has only the key and the revision.
    pub fn is_tombstone(&self) -> bool {
        self.0[HEADER_BYTES - 1] == 0
    }

    /// The key, and the encoding of all other fields.
    fn split(&self) -> (&[u8], &[u8]) {
        let length = u32::from_le_bytes(self.header(12));
        let start = if length == 0 { 0 } else { 1 + encoded_len_varint(length.into()) };
        self.encoded()[start..].split_at(length as usize)
    }

    /// The key.
    pub fn key(&self) -> &[u8] {
        self.split().0
    }

    /// The encoded `KeyValue`.
    pub fn encoded(&self) -> &[u8] {
        &self.0[HEADER_BYTES..]
    }

    /// The encoded `KeyValue` in two parts, between which the value may be left out.
    pub fn encoded_parts(&self, omits_value: bool) -> [&[u8]; 2] {
        if !omits_value {
            return [self.encoded(), &[]];
        }
        let Fields { value, lease, .. } = self.fields();
        let field_length = |number| if number == 0 { 0 } else { 1 + encoded_len_varint(number) };
        let encoded = self.encoded();
        let end = encoded.len() - field_length(lease.cast_unsigned());
        [&encoded[..end - value.len() - field_length(value.len() as u64)], &encoded[end..]]
    }

    /// The encoded `KeyValue`, which shares this version's memory.
    pub fn bytes(&self) -> Bytes {
        Bytes::from_owner(Arc::clone(&self.0)).slice(HEADER_BYTES..)
    }

    /// The decoded form, which shares this version's memory.
    pub fn key_value(&self) -> KeyValue {
        KeyValue::decode(self.bytes()).unwrap_or_default()
    }

    /// Decodes without allocating, for sorting and comparing.
    pub(crate) fn fields(&self) -> Fields<'_> {
        let mut fields = Fields { mod_revision: self.revision(), ..Fields::default() };
        let mut rest = self.split().1;
        while let Some(&tag) = rest.split_off_first() {
            let number = decode_varint(&mut rest).unwrap_or(0).cast_signed();
            match tag {
                CREATE_REVISION_TAG => fields.create_revision = number,
                VERSION_TAG => fields.version = number,
                VALUE_TAG => (fields.value, rest) = rest.split_at(number.try_into().unwrap_or(0)),
                LEASE_TAG => fields.lease = number,
                _ => {}
            }
        }
        fields
    }

    /// The bytes that it counts against the quota.
    pub fn cost(&self) -> u64 {
        self.encoded().len() as u64 + VERSION_OVERHEAD_BYTES
    }
}

impl std::fmt::Debug for Version {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{} at {:?}", self.key().escape_ascii(), self.position())
    }
}

#[derive(Serialize, Deserialize)]
struct Serialized(Position, #[serde(with = "protobuf")] KeyValue);

impl Serialize for Version {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Serialized(self.position(), self.key_value()).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Version {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Serialized(position, pair) = Serialized::deserialize(deserializer)?;
        Ok(Self::new(position, &pair))
    }
}

/// A version that stands for its key in a map, so that the key needs no memory of its own.
pub(super) struct ByKey(pub(super) Version);

impl Borrow<[u8]> for ByKey {
    fn borrow(&self) -> &[u8] {
        self.0.key()
    }
}

impl Ord for ByKey {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.key().cmp(other.0.key())
    }
}

impl PartialOrd for ByKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for ByKey {
    fn eq(&self, other: &Self) -> bool {
        self.0.key() == other.0.key()
    }
}

impl Eq for ByKey {}
