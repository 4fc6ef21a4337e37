//! Roles, and the ranges of keys that several of them cover together.

use bytes::Bytes;
use etcd_proto::authpb;
use etcd_proto::authpb::permission::Type;
use serde::{Deserialize, Serialize};

/// The right to use a key or a range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permission {
    /// The number of a [`Type`]. An unknown number allows nothing.
    pub kind: i32,
    /// The first key.
    pub key: Bytes,
    /// The end of the range, as in a request.
    pub range_end: Bytes,
}

impl Permission {
    pub(super) fn is_valid(&self) -> bool {
        !self.key.is_empty() && End::of(&self.key, &self.range_end).is_after(&self.key)
    }
}

impl From<authpb::Permission> for Permission {
    fn from(message: authpb::Permission) -> Self {
        Self { kind: message.perm_type, key: message.key, range_end: message.range_end }
    }
}

impl From<Permission> for authpb::Permission {
    fn from(Permission { kind, key, range_end }: Permission) -> Self {
        Self { perm_type: kind, key, range_end }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Before(Vec<u8>),
    Open,
}

impl End {
    fn of(key: &[u8], range_end: &[u8]) -> Self {
        match range_end {
            [] => Self::Before([key, &[0]].concat()),
            [0] => Self::Open,
            end => Self::Before(end.to_vec()),
        }
    }

    fn is_after(&self, key: &[u8]) -> bool {
        !matches!(self, Self::Before(end) if end.as_slice() <= key)
    }
}

/// Sorted ranges that don't touch each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Ranges(Vec<(Bytes, End)>);

impl Ranges {
    fn merge(sorted: &[Permission], kind: Type) -> Self {
        let kinds = [i32::from(kind), i32::from(Type::Readwrite)];
        let mut ranges: Vec<(Bytes, End)> = Vec::new();
        for permission in
            sorted.iter().filter(|given| kinds.contains(&given.kind) && given.is_valid())
        {
            let end = End::of(&permission.key, &permission.range_end);
            match ranges.last_mut() {
                Some((_, last)) if *last >= end => {}
                Some((_, last)) if *last >= End::Before(permission.key.to_vec()) => *last = end,
                _ => ranges.push((permission.key.clone(), end)),
            }
        }
        Self(ranges)
    }

    /// The end of the range that contains `key`.
    fn end_around(&self, key: &[u8]) -> Option<&End> {
        let position = self.0.partition_point(|(start, _)| start <= key).checked_sub(1)?;
        Some(&self.0[position].1).filter(|end| end.is_after(key))
    }
}

/// Whether the ranges of `roles` together leave no gap in the requested range.
pub(super) fn cover(roles: &[&Ranges], key: &[u8], range_end: &[u8]) -> bool {
    let wanted = End::of(key, range_end);
    let mut next = key;
    loop {
        match roles.iter().filter_map(|ranges| ranges.end_around(next)).max() {
            Some(end @ End::Before(key)) if *end < wanted => next = key,
            end => return end.is_some(),
        }
    }
}

/// A set of permissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Role {
    /// The permissions in the order of their keys.
    pub permissions: Vec<Permission>,
    pub(super) readable: Ranges,
    pub(super) writable: Ranges,
}

impl Role {
    pub(super) fn new(mut permissions: Vec<Permission>) -> Self {
        permissions.sort_by(|left, right| left.key.cmp(&right.key));
        Self {
            readable: Ranges::merge(&permissions, Type::Read),
            writable: Ranges::merge(&permissions, Type::Write),
            permissions,
        }
    }
}
