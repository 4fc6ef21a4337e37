//! The rules of ACLs, and the table that lets nodes share them.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};

use ipnet::IpNet;
use zookeeper_proto::{Acl, ErrorCode, Id};

use crate::limits::ACL_BYTES_MAX;

/// The ACL of most nodes. It takes no room in a row, and none in the table.
pub(crate) static OPEN: LazyLock<Arc<[Acl]>> = LazyLock::new(|| for_anyone(Acl::ALL));

pub(crate) fn for_anyone(perms: i32) -> Arc<[Acl]> {
    Arc::new([Acl { perms, id: Id::anyone() }])
}

pub(crate) fn is_open(acl: &Arc<[Acl]>) -> bool {
    Arc::ptr_eq(acl, &OPEN)
}

/// An upper bound for the encoded size in bytes.
pub(crate) fn size(acl: &[Acl]) -> usize {
    acl.iter().map(|entry| 16 + entry.id.scheme.len() + entry.id.id.len()).sum()
}

/// Whether a client with these identities may read a node with this ACL.
pub fn may_read(acl: &[Acl], ids: &[Id]) -> bool {
    check(acl, Acl::READ, ids).is_ok()
}

/// Succeeds if the client has at least one of the permissions.
pub(crate) fn check(acl: &[Acl], perms: i32, ids: &[Id]) -> Result<(), ErrorCode> {
    let mut granted = acl.iter().filter(|entry| entry.perms & perms != 0).map(|entry| &entry.id);
    let is_allowed = granted
        .any(|wanted| is_anyone(wanted) || ids.iter().any(|id| matches(id, wanted)))
        || ids.iter().any(|id| id.scheme == "super");
    if is_allowed { Ok(()) } else { Err(ErrorCode::NoAuth) }
}

fn is_anyone(id: &Id) -> bool {
    id.scheme == "world" && id.id == "anyone"
}

fn matches(id: &Id, wanted: &Id) -> bool {
    id.scheme == wanted.scheme
        && match id.scheme.as_str() {
            "ip" => network(&wanted.id)
                .zip(address(&id.id))
                .is_some_and(|(network, client)| network.contains(&client)),
            "sasl" => id.id == wanted.id || id.id == "super",
            _ => id.id == wanted.id,
        }
}

/// Accepts leading zeros, as ZooKeeper does.
fn address(text: &str) -> Option<IpAddr> {
    text.parse().ok().or_else(|| {
        let octets: Option<Vec<u8>> = text.splitn(4, '.').map(|octet| octet.parse().ok()).collect();
        <[u8; 4]>::try_from(octets?).ok().map(IpAddr::from)
    })
}

fn network(text: &str) -> Option<IpNet> {
    match text.split_once('/') {
        Some((start, bits)) => IpNet::new(address(start)?, bits.parse().ok()?).ok(),
        None => address(text).map(IpNet::from),
    }
}

fn is_valid(id: &Id) -> bool {
    let name = id.id.as_str();
    match id.scheme.as_str() {
        "digest" => name.trim_end_matches(':').matches(':').count() == 1,
        "ip" => network(name).is_some(),
        "sasl" => name.split_once('@').is_none_or(|(user, realm)| {
            user.matches('/').count() <= 1 && !realm.contains(['/', '@'])
        }),
        "x509" => name.is_empty() || name.find('=').is_some_and(|position| position > 0),
        _ => is_anyone(id),
    }
}

/// The ACL to store: without repeated entries, and with the client's identities in the place of `auth`.
pub(crate) fn resolve(requested: Vec<Acl>, ids: &[Id]) -> Result<Vec<Acl>, ErrorCode> {
    if *requested == **OPEN {
        return Ok(requested);
    }
    let (mut acl, mut seen, mut bytes) = (Vec::new(), HashSet::new(), 0);
    for entry in requested.iter().filter(|entry| seen.insert(*entry)) {
        let before = acl.len();
        if entry.id.scheme == "auth" {
            let users =
                ids.iter().filter(|id| matches!(id.scheme.as_str(), "digest" | "sasl" | "x509"));
            acl.extend(users.map(|id| Acl { perms: entry.perms, id: id.clone() }));
        } else if is_valid(&entry.id) {
            acl.push(entry.clone());
        }
        bytes += size(&acl[before..]);
        if acl.len() == before || bytes > ACL_BYTES_MAX {
            return Err(ErrorCode::InvalidAcl);
        }
    }
    if acl.is_empty() { Err(ErrorCode::InvalidAcl) } else { Ok(acl) }
}

/// The ACL as this client may see it. The hashes of passwords need the right to change it.
pub(crate) fn visible(acl: &[Acl], ids: &[Id]) -> Vec<Acl> {
    let mut shown = acl.to_vec();
    if check(acl, Acl::ADMIN, ids).is_err() {
        for entry in shown.iter_mut().filter(|entry| entry.id.scheme == "digest") {
            if let Some((user, _)) = entry.id.id.split_once(':') {
                entry.id.id = format!("{user}:x");
            }
        }
    }
    shown
}

/// The ACLs in use, each with the number of its nodes.
#[derive(Debug, Default)]
pub(crate) struct SharedAcls(HashMap<Arc<[Acl]>, usize>);

impl SharedAcls {
    pub(crate) fn share(&self, acl: &[Acl]) -> Arc<[Acl]> {
        if acl.is_empty() || *acl == **OPEN {
            return Arc::clone(&OPEN);
        }
        self.0.get_key_value(acl).map_or_else(|| acl.into(), |(known, _)| Arc::clone(known))
    }

    pub(crate) fn hold(&mut self, acl: &Arc<[Acl]>) {
        if !is_open(acl) {
            *self.0.entry(Arc::clone(acl)).or_default() += 1;
        }
    }

    pub(crate) fn release(&mut self, acl: &Arc<[Acl]>) {
        if !is_open(acl)
            && let Some(count) = self.0.get_mut(acl)
        {
            *count -= 1;
            if *count == 0 {
                self.0.remove(acl);
            }
        }
    }
}
