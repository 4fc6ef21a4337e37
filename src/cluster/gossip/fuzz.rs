//! Fuzz targets: packets, exchanges and rumors, which are untrusted input.

use std::collections::BTreeMap;
use std::io::Cursor;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base::fuzz::{Input, Target, pieces};
use base::limits::{EXCHANGE_BYTES_MAX, GOSSIP_BYTES_MAX, MEMBERS_MAX};
use base::model::{Event, Member, MemberStatus};
use base::seal::{Halves, ReadHalf, WriteHalf};
use base::{codec, time};
use bytes::Bytes;
use futures::FutureExt as _;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use uuid::Uuid;

use super::identity::Identity;
use super::keyring::{KeyringOperation, KeyringRequest, KeyringResponse};
use super::member_table::Profile;
use super::membership::Membership;
use super::merge::{ExchangeReply, ExchangeRequest, Scope, WantedProfiles};
use super::rumors::Rumor;
use super::runtime::Output;
use super::{exchange, packet};

/// The fuzz targets for data that this member receives from others.
pub const TARGETS: &[Target] = &[
    Target {
        name: "gossip-packet",
        about: "datagrams and timers: packets stay short, own profile and coordinate stay valid",
        memory: 32 * 1024 * 1024,
        run: packets,
        seeds: packet_seeds,
    },
    Target {
        name: "gossip-exchange",
        about: "requests, replies and profiles over TCP: the answer stays short, the table valid",
        memory: 32 * 1024 * 1024,
        run: exchanges,
        seeds: exchange_seeds,
    },
    Target {
        name: "gossip-rumor",
        about: "rumors: they are encoded as they were decoded, and are new once",
        memory: 32 * 1024 * 1024,
        run: rumors,
        seeds: rumor_seeds,
    },
];

/// Length of the data before a message of the failure detector: version, kind, hash, and a
/// coordinate.
const HEADER_BYTES: usize = 6 + 11 * 8;

fn identity(number: u128) -> Identity {
    let port = u16::try_from(number).unwrap_or(u16::MAX);
    let address = SocketAddr::from(([10, 0, 0, 1], port));
    Identity { generation: 1_000, address, id: Uuid::from_u128(number) }
}

fn profile(number: u128) -> Profile {
    let member = Member {
        id: Uuid::from_u128(number).to_string(),
        name: format!("n{number}"),
        address: "10.0.0.1".to_owned(),
        port: 8301,
        server_port: 8300,
        datacenter: "dc1".to_owned(),
        expect: 3,
        bootstrapped: false,
        tags: BTreeMap::from([("role".to_owned(), "node".to_owned())]),
        status: MemberStatus::Alive,
        generation: 1_000,
        raft: 7,
    };
    Profile { revision: 1, member: Arc::new(member) }
}

/// The member with this number. Its random choices are always the same.
fn member(number: u128, now: Instant) -> Membership {
    Membership::new(identity(number), profile(number), now, 7)
}

/// Two members that know each other.
fn pair(now: Instant) -> [Membership; 2] {
    let (mut one, mut two) = (member(1, now), member(2, now));
    let reply = two.answer_exchange(one.exchange_request(Scope::Everything, None, now), now);
    if let ExchangeReply::Accepted(answer) = reply {
        let rest = one.merge_answer(*answer, now);
        two.merge_wanted(rest, now);
    }
    [one, two]
}

/// Checks the invariants of member 1, which hold for any input.
fn check_invariants(member: &mut Membership) {
    for output in member.take_outputs() {
        if let Output::Packet(_, bytes) = output {
            assert!(bytes.len() <= GOSSIP_BYTES_MAX + HEADER_BYTES, "a packet is short");
        }
    }
    let shared = member.shared.lock();
    let mine = &shared.table.own_profile().member;
    assert_eq!((mine.name.as_str(), mine.raft), ("n1", 7), "only a member changes its own profile");
    let all = shared.table.all();
    assert!(all.len() <= MEMBERS_MAX, "the number of members is limited");
    let profiles = shared.table.newer_than(&BTreeMap::new());
    assert!(profiles.iter().all(|profile| profile.fits()), "a profile is short");
    drop(shared);
    let place = member.coordinate();
    let numbers = place.vec.iter().chain([&place.error, &place.adjustment, &place.height]);
    numbers.for_each(|number| assert!(number.get().is_finite(), "a coordinate is finite"));
}

fn packets(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let mut now = time::now();
    let [mut member, _] = pair(now);
    check_invariants(&mut member);
    while !input.is_empty() {
        now += Duration::from_millis(u64::from(input.byte()) * 20);
        member.tick(now);
        let packet = input.piece();
        if let Ok(Some(answer)) = member.handle_packet(packet, now) {
            check_encoding(&answer);
        }
        check_invariants(&mut member);
        drop(member.take_received());
    }
}

/// Checks that a decoded value is encoded to the same bytes.
fn check_encoding<T: Serialize + DeserializeOwned>(value: &T) {
    let bytes = codec::encode(value);
    let again: T = codec::decode(&bytes).expect("an encoded value can be decoded");
    assert_eq!(codec::encode(&again), bytes, "a decoded value is encoded as before");
}

/// Encodes datagrams, each with the time since the previous one.
fn sequence(packets: &[(u8, Vec<u8>)]) -> Vec<u8> {
    let one = |(wait, packet): &(u8, Vec<u8>)| [vec![*wait], pieces(&[packet])].concat();
    packets.iter().flat_map(one).collect()
}

fn packet_seeds() -> Vec<Vec<u8>> {
    let now = time::now();
    let [mut one, mut two] = pair(now);
    let mut seeds = Vec::new();
    let mut all = Vec::new();
    // The packets that two members send each other in six seconds.
    for step in 1..=60 {
        let now = now + Duration::from_millis(step * 100);
        for turn in 0..2 {
            let (from, to) = if turn == 0 { (&mut one, &mut two) } else { (&mut two, &mut one) };
            from.tick(now);
            for output in from.take_outputs() {
                let Output::Packet(_, bytes) = output else { continue };
                drop(to.handle_packet(&bytes, now));
                if turn == 1 {
                    all.push((5, bytes));
                }
            }
        }
        match step {
            20 => two.fire(event(), now),
            30 => drop(two.spread(&Rumor::Profile(impostor().into()), now)),
            _ => {}
        }
    }
    all.dedup();
    seeds.extend(all.chunks(6).take(8).map(sequence));
    let answer =
        KeyringResponse { request: 7, member: "n2".to_owned(), result: Ok(vec!["k".to_owned()]) };
    seeds.push(sequence(&[(0, packet::keyring_response(packet::datacenter_hash("dc1"), &answer))]));
    let mut none = packet::swim(packet::datacenter_hash("dc1"), b"x", Some(&two.coordinate()));
    none[6..14].copy_from_slice(&f64::NAN.to_be_bytes());
    seeds.push(sequence(&[(0, none)]));
    seeds
}

/// A false profile of member 1 that another member created. It is newer than the real profile.
fn impostor() -> Profile {
    let member = Member { name: "impostor".to_owned(), ..Member::clone(&profile(1).member) };
    Profile { revision: 9, member: Arc::new(member) }
}

fn event() -> Event {
    Event {
        id: Uuid::from_u128(9),
        name: "deploy".to_owned(),
        payload: Bytes::from_static(b"web"),
        ltime: 3,
        ..Event::default()
    }
}

/// A connection that delivers these bytes.
fn connection(bytes: &[u8]) -> Halves {
    Halves {
        reader: ReadHalf::Wrapped(Box::new(Cursor::new(bytes.to_vec()))),
        writer: WriteHalf::Wrapped(Box::new(Vec::new())),
    }
}

fn receive<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let mut halves = connection(bytes);
    let received = exchange::receive(&mut halves).now_or_never();
    received.expect("all bytes are there").ok()
}

fn exchanges(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let now = time::now();
    let [mut member, _] = pair(now);
    while !input.is_empty() {
        match input.byte() % 3 {
            0 => {
                let Some(offer) = receive::<ExchangeRequest>(input.piece()) else { continue };
                check_encoding(&offer);
                let reply = codec::encode(&member.answer_exchange(offer, now));
                assert!(reply.len() < EXCHANGE_BYTES_MAX as usize, "a reply is short");
            }
            1 => {
                let Some(reply) = receive::<ExchangeReply>(input.piece()) else { continue };
                check_encoding(&reply);
                if let ExchangeReply::Accepted(answer) = reply {
                    check_encoding(&member.merge_answer(*answer, now));
                }
            }
            _ => {
                let Some(rest) = receive::<WantedProfiles>(input.piece()) else { continue };
                member.merge_wanted(rest, now);
            }
        }
        member.tick(now + Duration::from_secs(1));
        check_invariants(&mut member);
    }
}

/// The kind of a record, followed by the record with its length, as a connection delivers it.
fn record<T: Serialize>(kind: u8, value: &T) -> Vec<u8> {
    let bytes = codec::encode(value);
    let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_be_bytes();
    [vec![kind], pieces(&[[&length[..], &bytes].concat()])].concat()
}

fn exchange_seeds() -> Vec<Vec<u8>> {
    let now = time::now();
    let [mut one, mut two] = pair(now);
    two.fire(event(), now);
    let mut three = member(3, now);
    let request = three.exchange_request(Scope::Everything, None, now);
    let again = two.exchange_request(Scope::Everything, Some(one.identity().id), now);
    let reply = two
        .answer_exchange(one.exchange_request(Scope::Liveness, Some(two.identity().id), now), now);
    let answer = three.answer_exchange(two.exchange_request(Scope::Everything, None, now), now);
    let rest = match one.answer_exchange(request.clone(), now) {
        ExchangeReply::Accepted(answer) => three.merge_answer(*answer, now),
        ExchangeReply::Refused(_) => WantedProfiles(Vec::new()),
    };
    let seeds = vec![
        record(0, &request),
        record(0, &again),
        record(1, &reply),
        record(1, &answer),
        record(1, &ExchangeReply::Refused("no".to_owned())),
        record(2, &rest),
        [vec![0], pieces(&[[0xff, 0xff, 0xff, 0xff, 1]])].concat(),
        [vec![0], pieces(&[[0, 0xb0, 0, 0, 1]])].concat(),
    ];
    let all = seeds.concat();
    [seeds, vec![all]].concat()
}

fn rumors(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let now = time::now();
    let [mut member, _] = pair(now);
    while !input.is_empty() {
        let Ok(rumor) = codec::decode::<Rumor>(input.piece()) else { continue };
        check_encoding(&rumor);
        if matches!(&rumor, Rumor::Profile(profile) if profile.id() == Some(member.identity().id)) {
            continue; // only a member itself adds its own profile without a sender
        }
        if member.add_rumor(&rumor, now) {
            assert!(!member.add_rumor(&rumor, now), "a known rumor is not new");
        }
        check_invariants(&mut member);
    }
}

fn rumor_seeds() -> Vec<Vec<u8>> {
    let question = KeyringRequest {
        id: 5,
        from: identity(2),
        operation: KeyringOperation::Install("k".to_owned()),
    };
    let forced =
        super::member_table::ForcedLeave { id: identity(2).id, generation: 1_000, prune: true };
    let newer = Profile { revision: 2, ..profile(2) };
    let rumors = [
        Rumor::Profile(Arc::new(newer)),
        Rumor::Profile(Arc::new(profile(4))),
        Rumor::ForcedLeave(forced),
        Rumor::Event(3, Box::new(event())),
        Rumor::KeyringRequest(question),
    ];
    let encoded: Vec<Vec<u8>> = rumors.iter().map(codec::encode).collect();
    let all = pieces(&encoded);
    encoded.iter().map(|one| pieces(&[one])).chain([all]).collect()
}
