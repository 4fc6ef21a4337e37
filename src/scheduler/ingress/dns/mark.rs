//! The TXT records by which a cluster claims a name (pure). Their texts are a stored format.
//!
//! | format | text | meaning |
//! |---|---|---|
//! | 1 | `portolan-ACCOUNT=ADDRESS` | a cluster with this account has made this address record |
//! | 2 | `portolan-ACCOUNT.CLUSTER.RANK=TAGS` | this cluster owns the name, and has made the addresses with these tags |
//! | 2 | `portolan-ACCOUNT.CLUSTER=takes-over`, also with `-from-OWNER` | an administrator hands the name over to this cluster |
//!
//! Anybody can read a TXT record, and a CDN may hide the addresses. So a tag is a keyed hash of the name and the address.
//! The key comes from the account, which a restored cluster shares with its source.
//!
//! The tags could have been kept in the store alone. But a backup is older than the zone, so a restored cluster could not
//! tell its source's latest records from those that somebody has added by hand.

use std::collections::BTreeSet;
use std::net::IpAddr;

use fleet_types::ingress::{Account, Identity, digest};
use ring::hmac;

use crate::identity::CLUSTER_DIGITS;
use crate::zones::{Data, Record};

const PREFIX: &str = "portolan-";
const TAKES_OVER: &str = "takes-over";
/// The length of a tag in hexadecimal digits. With it, 35 addresses fit into one string of a TXT record.
const TAG_DIGITS: usize = 6;
/// The length of an account's hash in hexadecimal digits.
const ACCOUNT_DIGITS: usize = 16;

/// The cluster that has written a mark. Of two owners, the greater one prevails.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Owner {
    pub rank: u64,
    pub cluster: String,
    pub account: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Mark {
    /// Format 1, which tells no cluster from its source.
    Address {
        account: String,
        address: IpAddr,
    },
    Claim {
        owner: Owner,
        tags: String,
    },
    /// `from` is the id of the present owner, if the name has one.
    HandOver {
        account: String,
        cluster: String,
        from: Option<String>,
    },
}

impl Mark {
    /// `None` for a record that is no mark.
    pub(super) fn read(record: &Record) -> Option<Self> {
        let Data::Text(text) = &record.data else { return None };
        let (writer, value) = text.strip_prefix(PREFIX)?.split_once('=')?;

        let mut parts = writer.split('.');
        let account = parts.next().filter(|part| is_hex(part, ACCOUNT_DIGITS))?.to_owned();
        let Some(cluster) = parts.next() else {
            return Some(Self::Address { account, address: value.parse().ok()? });
        };
        if !is_hex(cluster, CLUSTER_DIGITS) {
            return None;
        }

        let cluster = cluster.to_owned();
        let Some(rank) = parts.next() else {
            let from = value.strip_prefix(TAKES_OVER)?.strip_prefix("-from-").map(str::to_owned);
            return Some(Self::HandOver { account, cluster, from });
        };
        let rank = u64::from_str_radix(rank, 16).ok()?;
        Some(Self::Claim { owner: Owner { rank, cluster, account }, tags: value.to_owned() })
    }

    /// The cluster that claims the name with this mark. For format 1, the beginning of the account stands in for its id.
    pub(super) fn owner(&self) -> Option<Owner> {
        match self {
            Self::Address { account, .. } => Some(Owner {
                rank: 0,
                cluster: account.chars().take(CLUSTER_DIGITS).collect(),
                account: account.clone(),
            }),
            Self::Claim { owner, .. } => Some(owner.clone()),
            Self::HandOver { .. } => None,
        }
    }
}

fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// This cluster as the writer of marks.
#[derive(Clone, Debug)]
pub(super) struct Claimant {
    pub owner: Owner,
    /// Whether a server of an earlier release may become the leader, which reads only format 1.
    pub has_old_servers: bool,
    key: hmac::Key,
}

impl Claimant {
    pub(super) fn new(account: &Account, identity: &Identity, has_old_servers: bool) -> Self {
        let owner = Owner {
            rank: identity.rank,
            cluster: identity.cluster.clone(),
            account: digest(&account.thumbprint).chars().take(ACCOUNT_DIGITS).collect(),
        };
        // The thumbprint is public: each entry host answers challenges with it.
        Self {
            owner,
            has_old_servers,
            key: hmac::Key::new(hmac::HMAC_SHA256, account.key.as_bytes()),
        }
    }

    /// Whether a mark of this account says that its writer has made the record of an address.
    pub(super) fn covers(&self, mark: &Mark, name: &str, address: IpAddr) -> bool {
        match mark {
            Mark::Address { address: marked, .. } => *marked == address,
            Mark::Claim { tags, .. } => {
                let tag = self.tag(name, address);
                tags.as_bytes().chunks(TAG_DIGITS).any(|found| found == tag.as_bytes())
            }
            Mark::HandOver { .. } => false,
        }
    }

    pub(super) fn claim(&self, name: &str, rank: u64, addresses: &BTreeSet<IpAddr>) -> Data {
        let Owner { account, cluster, .. } = &self.owner;
        // In the order of the addresses, the tags would say something about these.
        let tags: BTreeSet<_> = addresses.iter().map(|address| self.tag(name, *address)).collect();
        Data::Text(format!("{PREFIX}{account}.{cluster}.{rank:x}={}", String::from_iter(tags)))
    }

    pub(super) fn address_mark(&self, address: IpAddr) -> Data {
        Data::Text(format!("{PREFIX}{}={address}", self.owner.account))
    }

    /// The text with which an administrator hands a name over to this cluster.
    pub(super) fn hand_over(&self, from: Option<&str>) -> String {
        let Owner { account, cluster, .. } = &self.owner;
        let from = from.map_or_default(|owner| format!("-from-{owner}"));
        format!("{PREFIX}{account}.{cluster}={TAKES_OVER}{from}")
    }

    fn tag(&self, name: &str, address: IpAddr) -> String {
        let hash = hmac::sign(&self.key, format!("{name} {address}").as_bytes());
        hex::encode(&hash.as_ref()[..TAG_DIGITS / 2])
    }
}
