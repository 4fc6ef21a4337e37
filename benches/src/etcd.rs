//! The command line of etcd, and the few messages of its API that the benchmark needs.
//!
//! Source: etcd v3.5, `rpc.proto` (KV and Maintenance); Protocol Buffers, "Encoding".

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use anyhow::Context as _;

use crate::deadline::with_timeout;
use crate::grpc::{Connection, Head, framed};

/// Port of the clients' API.
pub(crate) const CLIENT_PORT: u16 = 2379;
/// Port for the traffic between members.
const PEER_PORT: u16 = 2380;
/// The method that writes one key.
pub(crate) const PUT: &str = "/etcdserverpb.KV/Put";
/// The method that reads one key.
pub(crate) const RANGE: &str = "/etcdserverpb.KV/Range";
/// The method that watches keys.
pub(crate) const WATCH: &str = "/etcdserverpb.Watch/Watch";
/// The method that runs a transaction.
const TXN: &str = "/etcdserverpb.KV/Txn";
/// The method that returns the ids of a member and of its leader.
const STATUS: &str = "/etcdserverpb.Maintenance/Status";
/// etcd keeps every version of a key, so a long run would exceed the default quota of 2 GiB, and
/// writes would fail. This is the largest quota that etcd's page on system limits suggests.
const QUOTA_BYTES: u64 = 8 * 1024 * 1024 * 1024;
/// Length of the longest varint.
const VARINT_BYTES_MAX: usize = 10;

/// The value of a field of a message.
#[derive(Debug, PartialEq, Eq)]
enum Field<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// The ids of a member and of its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Status {
    member: u64,
    leader: u64,
}

/// The command line of one of three members. All other settings are etcd's defaults, which sync
/// every write.
pub(crate) fn arguments(ips: &[Ipv4Addr], ip: Ipv4Addr, data: &Path) -> Vec<String> {
    let name = |ip: &Ipv4Addr| format!("server{}", ip.octets()[3]);
    let peer = |ip: &Ipv4Addr| format!("{}=http://{ip}:{PEER_PORT}", name(ip));
    let all = ips.iter().map(peer).collect::<Vec<_>>().join(",");
    let (client, own) = (format!("http://{ip}:{CLIENT_PORT}"), format!("http://{ip}:{PEER_PORT}"));
    vec![
        format!("--name={}", name(&ip)),
        format!("--data-dir={}", data.display()),
        format!("--initial-cluster={all}"),
        format!("--listen-client-urls={client}"),
        format!("--advertise-client-urls={client}"),
        format!("--listen-peer-urls={own}"),
        format!("--initial-advertise-peer-urls={own}"),
        format!("--quota-backend-bytes={QUOTA_BYTES}"),
        "--log-level=warn".to_owned(),
    ]
}

/// What makes a server of Portolan serve the same API, and accept sessions as short as a host's lease.
pub(crate) fn portolan_arguments(ip: Ipv4Addr) -> Vec<String> {
    vec![
        format!("-hcl=ports {{ etcd = {CLIENT_PORT} }} addresses {{ etcd = \"{ip}\" }}"),
        format!("-hcl=etcd {{ quota_bytes = {QUOTA_BYTES} }} session_ttl_min = \"1s\""),
    ]
}

/// The address of the leader's API. Fails unless all members report the same leader.
pub(crate) async fn leader(apis: &[SocketAddr]) -> anyhow::Result<SocketAddr> {
    let mut members = Vec::with_capacity(apis.len());
    for api in apis {
        let answer = send(*api, STATUS, &[]).await?;
        members.push(status(&answer).with_context(|| format!("{api}: no status"))?);
    }
    let leader = members.first().context("no members")?.leader;
    for (api, member) in apis.iter().zip(&members) {
        let other = member.leader;
        anyhow::ensure!(other == leader && other != 0, "{api} reports {other:x} as its leader");
    }
    let at = members.iter().position(|member| member.member == leader);
    at.map(|at| apis[at]).with_context(|| format!("the leader {leader:x} is not in this cluster"))
}

/// Writes one key.
pub(crate) async fn write(api: SocketAddr, key: &str, value: &[u8]) -> anyhow::Result<()> {
    send(api, PUT, &put(key, value)).await.map(drop)
}

/// Writes several keys in one transaction, without conditions.
pub(crate) async fn write_all(api: SocketAddr, batch: &[(String, Vec<u8>)]) -> anyhow::Result<()> {
    send(api, TXN, &txn(batch)).await.map(drop)
}

/// Makes one unmeasured call on a new connection. Fails unless the response has status 0 and
/// arrives within ten seconds.
async fn send(api: SocketAddr, method: &str, message: &[u8]) -> anyhow::Result<Vec<u8>> {
    let call = async {
        let mut connection = Connection::open(api).await?;
        let answer = connection.call(&Head::new(api, method), &framed(message)).await?;
        anyhow::ensure!(answer.status == 0, "gRPC status {}", answer.status);
        Ok(answer.message.to_vec())
    };
    with_timeout(call).await.with_context(|| format!("{method} at {api}"))
}

/// `PutRequest`: the key is field 1, the value field 2.
pub(crate) fn put(key: &str, value: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(key.len() + value.len() + 8);
    put_bytes(&mut out, 1, key.as_bytes());
    put_bytes(&mut out, 2, value);
    out
}

/// `RangeRequest` of a single key (field 1), which goes through the leader.
pub(crate) fn range(key: &str) -> Vec<u8> {
    let mut out = Vec::new();
    put_bytes(&mut out, 1, key.as_bytes());
    out
}

/// `RangeRequest` of the keys before `end` (field 2).
pub(crate) fn list(first: &str, end: &str) -> Vec<u8> {
    let mut out = range(first);
    put_bytes(&mut out, 2, end.as_bytes());
    out
}

/// `WatchRequest` that creates (field 1) a watcher. It names its key as a range does.
pub(crate) fn watch(key: &str) -> Vec<u8> {
    let mut out = Vec::new();
    put_bytes(&mut out, 1, &range(key));
    out
}

/// `RangeRequest` with field 7, `serializable`: the member answers from its local state.
pub(crate) fn serializable_range(key: &str) -> Vec<u8> {
    let mut out = range(key);
    put_varint(&mut out, 7 << 3);
    put_varint(&mut out, 1);
    out
}

/// `TxnRequest` without conditions. Field 2 has the operations to run on success, and field 2 of an
/// operation is a put.
fn txn(batch: &[(String, Vec<u8>)]) -> Vec<u8> {
    let mut out = Vec::new();
    for (key, value) in batch {
        let mut operation = Vec::new();
        put_bytes(&mut operation, 2, &put(key, value));
        put_bytes(&mut out, 2, &operation);
    }
    out
}

/// `StatusResponse`: the header is field 1, with the member as field 2; the leader is field 4.
fn status(message: &[u8]) -> Option<Status> {
    let Field::Bytes(header) = field(message, 1)? else { return None };
    let (Field::Number(member), Field::Number(leader)) =
        (field(header, 2)?, field(message, 4).unwrap_or(Field::Number(0)))
    else {
        return None;
    };
    Some(Status { member, leader })
}

/// The first field with this number. `None` if there is none, or the message is truncated before
/// it.
fn field(mut message: &[u8], wanted: u64) -> Option<Field<'_>> {
    while !message.is_empty() {
        let tag = take_varint(&mut message)?;
        let found = match tag & 7 {
            0 => Field::Number(take_varint(&mut message)?),
            1 => Field::Bytes(message.split_off(..8)?),
            2 => {
                let length = usize::try_from(take_varint(&mut message)?).ok()?;
                Field::Bytes(message.split_off(..length)?)
            }
            5 => Field::Bytes(message.split_off(..4)?),
            _ => return None,
        };
        if tag >> 3 == wanted {
            return Some(found);
        }
    }
    None
}

fn put_bytes(out: &mut Vec<u8>, field: u64, bytes: &[u8]) {
    put_varint(out, field << 3 | 2);
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Appends a varint: groups of seven bits, the lowest first.
fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number > 0x7f {
        out.push(u8::try_from(number & 0x7f).expect("seven bits") | 0x80);
        number >>= 7;
    }
    out.push(u8::try_from(number).expect("seven bits"));
}

fn take_varint(from: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for group in 0..VARINT_BYTES_MAX {
        let byte = from.split_off_first()?;
        number |= u64::from(byte & 0x7f) << (7 * group);
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_have_the_wire_format_of_protobuf() {
        assert_eq!(put("ab", b"xyz"), *b"\x0a\x02ab\x12\x03xyz");
        assert_eq!(range("ab"), *b"\x0a\x02ab");
        assert_eq!(serializable_range("ab"), *b"\x0a\x02ab\x38\x01");
        let two = [("a".to_owned(), b"x".to_vec()), ("b".to_owned(), Vec::new())];
        assert_eq!(
            txn(&two),
            *b"\x12\x08\x12\x06\x0a\x01a\x12\x01x\x12\x07\x12\x05\x0a\x01b\x12\0"
        );
        let long = put("k", &[7; 300]);
        assert_eq!(long[..6], *b"\x0a\x01k\x12\xac\x02");
        assert_eq!(long.len(), 306);
    }

    #[test]
    fn a_status_names_the_member_and_its_leader() {
        // header { cluster 1, member 300, revision 5 }, version "3.5", leader 300
        let message = b"\x0a\x07\x08\x01\x10\xac\x02\x18\x05\x12\x033.5\x20\xac\x02";
        assert_eq!(status(message), Some(Status { member: 300, leader: 300 }));
        let alone = b"\x0a\x03\x10\xac\x02";
        assert_eq!(status(alone), Some(Status { member: 300, leader: 0 }));
        for cut in 0..alone.len() {
            assert_eq!(status(&alone[..cut]), None, "cut at {cut}");
        }
        assert_eq!(field(b"\x0a\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", 1), None);
    }

    #[test]
    fn varints_round_trip() {
        for number in [0, 1, 127, 128, 16_384, u64::MAX] {
            let mut bytes = Vec::new();
            put_varint(&mut bytes, number);
            assert_eq!(take_varint(&mut bytes.as_slice()), Some(number));
        }
    }

    #[test]
    fn initial_cluster_lists_the_members() {
        let ips = [1, 2, 3].map(|last| Ipv4Addr::new(127, 0, 4, last));
        let line = arguments(&ips, ips[1], Path::new("/d")).join(" ");
        assert!(line.starts_with("--name=server2 --data-dir=/d --initial-cluster=server1=http://127.0.4.1:2380,server2=http://127.0.4.2:2380,"), "{line}");
        assert!(line.contains("--listen-client-urls=http://127.0.4.2:2379 "), "{line}");
    }
}
