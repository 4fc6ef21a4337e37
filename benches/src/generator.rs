//! Generates the workers' requests and validates the responses.
//!
//! Keys and values follow the same pseudo-random sequence in every run. A request is encoded once;
//! its key and value are then overwritten in place.

use std::net::SocketAddr;

use crate::cluster::Kind;
use crate::etcd;
use crate::grpc;
use crate::http::{self, Response};
use crate::rows::{Consistency, LARGE_KEYS_MAX, VALUE_BYTES, Value, Workload};
use crate::steps::Size;
use crate::zookeeper;

/// Digits of a key's number. The length is fixed, so that it can be overwritten in place.
const KEY_DIGITS: usize = 8;

/// Generates the requests of one worker and validates their responses.
#[derive(Debug)]
pub(crate) struct Generator {
    workload: Workload,
    /// The number of keys or services to choose from.
    choices: u32,
    random: Random,
}

/// A request whose key, and value if it has one, are changed in place.
#[derive(Debug)]
pub(crate) struct Prepared {
    /// The encoded request.
    pub(crate) bytes: Vec<u8>,
    key_at: usize,
    value_at: Option<usize>,
}

impl Generator {
    /// The generator for the worker with this `number`, which is its seed.
    pub(crate) fn new(workload: Workload, size: Size, number: usize) -> Self {
        let choices = match workload {
            Workload::Put(Value::Large) => size.keys.min(LARGE_KEYS_MAX),
            Workload::Put(Value::Small) | Workload::Get(_) => size.keys,
            Workload::Srv => size.services(),
        };
        Self { workload, choices, random: Random::new(number as u64) }
    }

    /// Encodes a request to `api` in the protocol of `kind`.
    pub(crate) fn prepare(&mut self, kind: Kind, api: SocketAddr) -> Prepared {
        let value = match self.workload {
            Workload::Put(value) => random_bytes(&mut self.random, value.bytes()),
            Workload::Get(_) | Workload::Srv => Vec::new(),
        };
        let key = match self.workload {
            Workload::Put(Value::Large) => format!("large/{:08}", 0),
            Workload::Put(Value::Small) | Workload::Get(_) | Workload::Srv => key(0),
        };
        let bytes = match kind {
            Kind::Consul | Kind::Unbound => self.http(api, &key, &value),
            Kind::Etcd => self.grpc(&key, &value),
            Kind::ZooKeeper if value.is_empty() => zookeeper::get(&key),
            Kind::ZooKeeper => zookeeper::set(&key, &value),
        };
        let key_at = find(&bytes, key.as_bytes()) + key.len() - KEY_DIGITS;
        let value_at = (!value.is_empty()).then(|| find(&bytes, &value));
        Prepared { bytes, key_at, value_at }
    }

    /// Whether the requests are DNS queries.
    pub(crate) fn is_dns(&self) -> bool {
        self.workload == Workload::Srv
    }

    /// The gRPC method of the requests.
    pub(crate) fn method(&self) -> &'static str {
        match self.workload {
            Workload::Put(_) => etcd::PUT,
            Workload::Get(_) => etcd::RANGE,
            Workload::Srv => unreachable!("etcd has no DNS"),
        }
    }

    fn http(&self, api: SocketAddr, key: &str, value: &[u8]) -> Vec<u8> {
        let (method, query) = match self.workload {
            Workload::Put(_) => ("PUT", ""),
            Workload::Get(Consistency::Default) => ("GET", ""),
            Workload::Get(Consistency::Stale) => ("GET", "?stale"),
            Workload::Get(Consistency::Consistent) => ("GET", "?consistent"),
            Workload::Srv => unreachable!("DNS has its own requests"),
        };
        http::request(method, &format!("/v1/kv/{key}{query}"), api, value)
    }

    fn grpc(&self, key: &str, value: &[u8]) -> Vec<u8> {
        grpc::framed(&match self.workload {
            Workload::Put(_) => etcd::put(key, value),
            Workload::Get(Consistency::Default | Consistency::Consistent) => etcd::range(key),
            Workload::Get(Consistency::Stale) => etcd::serializable_range(key),
            Workload::Srv => unreachable!("DNS has its own requests"),
        })
    }

    /// The number of the service to query next.
    pub(crate) fn service(&mut self) -> u32 {
        self.random.below(self.choices)
    }

    /// Sets a new random key. A write also gets a new value, so that no two writes are the same.
    pub(crate) fn vary(&mut self, prepared: &mut Prepared) {
        let number = self.random.below(self.choices);
        let at = prepared.key_at;
        put_digits(&mut prepared.bytes[at..at + KEY_DIGITS], number);
        if let Some(at) = prepared.value_at {
            prepared.bytes[at..at + 8].copy_from_slice(&self.random.next().to_le_bytes());
        }
    }

    /// Validates an HTTP response and returns the length of its body. A write must return `true`,
    /// and a read an entry with the value in base64.
    pub(crate) fn validate_http(&self, response: &Response<'_>) -> Result<usize, String> {
        let good = match self.workload {
            Workload::Put(_) => response.body.trim_ascii_end() == b"true",
            Workload::Get(_) | Workload::Srv => response.body.len() > VALUE_BYTES,
        };
        match response.status {
            200 if good => Ok(response.body.len()),
            200 => Err("status 200 with an unexpected body".to_owned()),
            status => Err(format!("status {status}")),
        }
    }

    /// Validates the length of a reply of ZooKeeper. A write must return a `Stat`, and a read also the value.
    pub(crate) fn validate_zookeeper(&self, bytes: usize) -> Result<usize, String> {
        if self.is_long_enough(bytes) { Ok(bytes) } else { Err("a reply is too short".to_owned()) }
    }

    fn is_long_enough(&self, bytes: usize) -> bool {
        match self.workload {
            Workload::Put(_) => bytes > 0,
            Workload::Get(_) | Workload::Srv => bytes > VALUE_BYTES,
        }
    }

    /// Validates a gRPC response and returns the length of its message. A write must return a
    /// header, and a read also an entry with the value.
    pub(crate) fn validate_grpc(&self, answer: &grpc::Answer<'_>) -> Result<usize, String> {
        let bytes = answer.message.len();
        match answer.status {
            0 if self.is_long_enough(bytes) => Ok(bytes),
            0 => Err("gRPC status 0 with an unexpected message".to_owned()),
            status => Err(format!("gRPC status {status}")),
        }
    }
}

/// The key with this number.
pub(crate) fn key(number: u32) -> String {
    format!("bench/{number:08}")
}

/// Incompressible bytes. The length is rounded down to a multiple of eight.
pub(crate) fn random_bytes(random: &mut Random, bytes: usize) -> Vec<u8> {
    (0..bytes / 8).flat_map(|_| random.next().to_le_bytes()).collect()
}

/// The position of a key or a value in a request that contains it.
fn find(haystack: &[u8], needle: &[u8]) -> usize {
    let mut parts = haystack.windows(needle.len());
    parts.position(|part| part == needle).expect("the request contains it")
}

/// Writes a number in decimal digits, with leading zeros.
pub(crate) fn put_digits(place: &mut [u8], mut number: u32) {
    for digit in place.iter_mut().rev() {
        *digit = b'0' + u8::try_from(number % 10).expect("a digit");
        number /= 10;
    }
}

/// A pseudo-random generator (splitmix64) whose sequence is the same in every run.
#[derive(Clone, Debug)]
pub(crate) struct Random(u64);

impl Random {
    /// Each `seed` gives a different sequence.
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed.wrapping_add(1).wrapping_mul(0xD1B5_4A32_D192_ED03))
    }

    /// The next number.
    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    /// A uniformly distributed number below `bound`.
    pub(crate) fn below(&mut self, bound: u32) -> u32 {
        let high = ((self.next() >> 32) * u64::from(bound)) >> 32;
        u32::try_from(high).expect("less than the bound")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn api() -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], 8500))
    }

    fn generator_for(workload: Workload, keys: u32, number: usize) -> Generator {
        Generator::new(workload, Size { keys, instances: 10 }, number)
    }

    #[test]
    fn requests_vary_in_place() {
        let mut generator = generator_for(Workload::Put(Value::Small), 1, 7);
        let mut put = generator.prepare(Kind::Consul, api());
        let first = put.bytes.clone();
        generator.vary(&mut put);
        let text = String::from_utf8_lossy(&put.bytes).into_owned();
        assert!(text.starts_with("PUT /v1/kv/bench/00000000 HTTP/1.1\r\nHost: 127.0.0.1:8500\r\n"));
        assert!(text.contains("\r\nContent-Length: 128\r\n\r\n"), "{text}");
        assert_ne!(put.bytes, first, "another value");
        assert_eq!(put.bytes.len(), first.len());

        let mut generator = generator_for(Workload::Get(Consistency::Stale), 100_000, 7);
        let mut get = generator.prepare(Kind::Consul, api());
        let ends = |get: &Prepared| String::from_utf8_lossy(&get.bytes).into_owned();
        generator.vary(&mut get);
        let text = ends(&get);
        assert!(text.starts_with("GET /v1/kv/bench/000"), "{text}");
        assert!(text.contains("?stale HTTP/1.1\r\n") && text.ends_with("\r\n\r\n"), "{text}");
    }

    #[test]
    fn large_values_have_keys_of_their_own() {
        for kind in [Kind::Consul, Kind::Etcd] {
            let mut generator = generator_for(Workload::Put(Value::Large), 10_000_000, 7);
            let mut put = generator.prepare(kind, api());
            assert_eq!(put.bytes.len() - put.value_at.unwrap(), 4096);
            for _ in 0..100 {
                generator.vary(&mut put);
                assert_eq!(put.bytes[put.key_at - 6..][..10], *b"large/0000");
            }
        }
    }

    #[test]
    fn query_string_has_the_consistency_mode() {
        for (consistency, line) in [
            (Consistency::Default, "GET /v1/kv/bench/00000000 HTTP/1.1\r\n"),
            (Consistency::Stale, "GET /v1/kv/bench/00000000?stale HTTP/1.1\r\n"),
            (Consistency::Consistent, "GET /v1/kv/bench/00000000?consistent HTTP/1.1\r\n"),
        ] {
            let get = generator_for(Workload::Get(consistency), 1, 7).prepare(Kind::Consul, api());
            assert!(get.bytes.starts_with(line.as_bytes()), "{line}");
        }
    }

    #[test]
    fn digits_have_leading_zeros() {
        let mut place = *b"xxxxxxxx";
        put_digits(&mut place, 12_345);
        assert_eq!(&place, b"00012345");
        assert_eq!(key(12_345), "bench/00012345");
    }

    #[test]
    fn random_keys_are_uniform() {
        let mut random = Random::new(1);
        let mut counts = [0_u32; 10];
        for _ in 0..10_000 {
            counts[random.below(10) as usize] += 1;
        }
        assert!(counts.iter().all(|count| (850..1150).contains(count)), "{counts:?}");
    }

    #[test]
    fn http_responses_are_validated() {
        let put = generator_for(Workload::Put(Value::Small), 1, 0);
        let validate = |generator: &Generator, status, body| {
            generator.validate_http(&Response { status, index: None, body })
        };
        assert_eq!(validate(&put, 200, b"true\n"), Ok(5));
        assert_eq!(
            validate(&put, 200, b"false"),
            Err("status 200 with an unexpected body".to_owned())
        );
        assert_eq!(validate(&put, 500, b"true"), Err("status 500".to_owned()));
        let get = generator_for(Workload::Get(Consistency::Default), 1, 0);
        assert_eq!(validate(&get, 200, &[b' '; 200]), Ok(200));
        assert_eq!(validate(&get, 404, b""), Err("status 404".to_owned()));
    }

    #[test]
    fn grpc_and_http_use_the_same_keys_and_values() {
        let sequence = |kind| {
            let mut generator = generator_for(Workload::Put(Value::Small), 100_000, 7);
            let mut put = generator.prepare(kind, api());
            let mut seen = Vec::new();
            for _ in 0..3 {
                generator.vary(&mut put);
                let key = String::from_utf8_lossy(&put.bytes[put.key_at - 6..][..14]).into_owned();
                seen.push((key, put.bytes[put.value_at.unwrap()..].to_vec()));
            }
            seen
        };
        let consul = sequence(Kind::Consul);
        assert_eq!(consul, sequence(Kind::Etcd));
        assert!(consul.iter().all(|(key, value)| key.starts_with("bench/") && value.len() == 128));
    }

    #[test]
    fn grpc_responses_are_validated() {
        let put = generator_for(Workload::Put(Value::Small), 1, 0);
        let get = generator_for(Workload::Get(Consistency::Stale), 1, 0);
        let validate = |generator: &Generator, status, message| {
            generator.validate_grpc(&grpc::Answer { status, message })
        };
        assert_eq!(validate(&put, 0, b"header"), Ok(6));
        assert_eq!(validate(&put, 14, b""), Err("gRPC status 14".to_owned()));
        assert_eq!(validate(&get, 0, &[0; 200]), Ok(200));
        assert_eq!(
            validate(&get, 0, b"header"),
            Err("gRPC status 0 with an unexpected message".to_owned())
        );
    }
}
