//! The format of a datagram before encryption: version (1 byte), kind (1), hash of the datacenter's
//! name (4), body.
#![deny(clippy::indexing_slicing, clippy::arithmetic_side_effects)]

use base::codec;
use base::model::{Coordinate, DIMENSIONS, FiniteF64};
use bytes::{Buf as _, BufMut as _};

use super::keyring::KeyringResponse;

/// The version of the format.
const VERSION: u8 = 1;
/// A message of the failure detector.
const SWIM: u8 = 0;
/// The coordinate of the sender, followed by a message of the failure detector.
const SWIM_AT: u8 = 1;
/// The response to a keyring request.
const KEYRING_RESPONSE: u8 = 2;

/// The content of a datagram.
#[derive(Debug)]
pub(super) enum Packet<'a> {
    /// A message of the failure detector, and the coordinate of its sender.
    Swim(&'a [u8], Option<Coordinate>),
    /// The response to a keyring request.
    KeyringResponse(KeyringResponse),
}

/// Hashes the name of a datacenter. Packets with the hash of another datacenter are refused.
pub(super) fn datacenter_hash(name: &str) -> u32 {
    // FNV-1a, 32 bits.
    name.bytes().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}

/// Encodes a message of the failure detector.
pub(super) fn swim(datacenter: u32, message: &[u8], at: Option<&Coordinate>) -> Vec<u8> {
    let mut bytes = begin(datacenter, if at.is_some() { SWIM_AT } else { SWIM });
    if let Some(at) = at {
        let numbers = at.vec.iter().chain([&at.error, &at.adjustment, &at.height]);
        numbers.for_each(|number| bytes.put_f64(number.get()));
    }
    bytes.put_slice(message);
    bytes
}

/// Encodes the response to a keyring request.
pub(super) fn keyring_response(datacenter: u32, response: &KeyringResponse) -> Vec<u8> {
    let mut bytes = begin(datacenter, KEYRING_RESPONSE);
    bytes.put_slice(&codec::encode(response));
    bytes
}

/// Creates a packet that has only the header.
fn begin(datacenter: u32, kind: u8) -> Vec<u8> {
    let mut bytes = vec![VERSION, kind];
    bytes.put_u32(datacenter);
    bytes
}

/// Decodes a datagram.
///
/// # Errors
///
/// The reason why this is not a packet of this cluster.
pub(super) fn decode(mut bytes: &[u8], datacenter: u32) -> Result<Packet<'_>, String> {
    let short = |_| "a packet is too short".to_owned();
    let version = bytes.try_get_u8().map_err(short)?;
    if version != VERSION {
        return Err(format!("a packet of version {version}; this binary reads {VERSION}"));
    }
    let kind = bytes.try_get_u8().map_err(short)?;
    if bytes.try_get_u32().map_err(short)? != datacenter {
        return Err("a packet of another data center".to_owned());
    }
    match kind {
        SWIM => Ok(Packet::Swim(bytes, None)),
        SWIM_AT => {
            let mut number = || {
                let number = bytes.try_get_f64().map_err(short)?;
                FiniteF64::of(number).ok_or_else(|| "a coordinate is not a number".to_owned())
            };
            let mut at =
                Coordinate { vec: [FiniteF64::default(); DIMENSIONS], ..Coordinate::default() };
            for axis in &mut at.vec {
                *axis = number()?;
            }
            (at.error, at.adjustment, at.height) = (number()?, number()?, number()?);
            Ok(Packet::Swim(bytes, Some(at)))
        }
        KEYRING_RESPONSE => {
            codec::decode(bytes).map(Packet::KeyringResponse).map_err(|error| error.to_string())
        }
        other => Err(format!("a packet of unknown kind {other}")),
    }
}

#[cfg(test)]
#[expect(clippy::indexing_slicing, reason = "a test may panic")]
mod tests {
    use super::*;

    #[test]
    fn packets_are_decoded_and_foreign_ones_refused() {
        let ours = datacenter_hash("dc1");
        let at = Coordinate { error: FiniteF64::of(1.5).unwrap(), ..Coordinate::default() };
        for at in [None, Some(at)] {
            let bytes = swim(ours, b"hello", at.as_ref());
            let Packet::Swim(message, found) = decode(&bytes, ours).unwrap() else { panic!() };
            assert_eq!((message, found), (&b"hello"[..], at));
        }
        let response = KeyringResponse { request: 7, member: "i".into(), result: Err("no".into()) };
        let bytes = keyring_response(ours, &response);
        let Packet::KeyringResponse(found) = decode(&bytes, ours).unwrap() else { panic!() };
        assert_eq!(found, response);
        for (bytes, why) in [
            (vec![], "too short"),
            (vec![9, 0, 0, 0, 0, 0], "version 9"),
            (swim(datacenter_hash("dc2"), b"", None), "another data center"),
            (swim(ours, b"", Some(&Coordinate::default()))[..40].to_vec(), "too short"),
            (begin(ours, 77), "unknown kind 77"),
        ] {
            let error = decode(&bytes, ours).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn a_coordinate_that_is_not_a_number_is_refused() {
        let ours = datacenter_hash("dc1");
        let mut bytes = swim(ours, b"", Some(&Coordinate::default()));
        bytes[6..14].copy_from_slice(&f64::NAN.to_be_bytes());
        assert!(decode(&bytes, ours).is_err());
    }
}
