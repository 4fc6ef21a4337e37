//! Network coordinates: points in a space where the distance between two nodes estimates their
//! round-trip time.
//!
//! Source: Dabek and others, "Vivaldi: A Decentralized Network Coordinate System"; Consul, "Network
//! Coordinates".

use serde::{Deserialize, Serialize};

/// The number of dimensions of a coordinate. Source: Consul HTTP API, "Coordinate".
pub const DIMENSIONS: usize = 8;

const NANOS_A_SECOND: f64 = 1_000_000_000.0;

/// A finite floating-point number. Two such numbers are equal if their bits are equal, so that all
/// replicas agree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "u64")]
pub struct FiniteF64(u64);

/// Decoding uses this conversion, so that a number from another process is always finite.
impl TryFrom<u64> for FiniteF64 {
    type Error = &'static str;

    fn try_from(bits: u64) -> Result<Self, Self::Error> {
        Self::of(f64::from_bits(bits)).ok_or("a coordinate has a number that is not finite")
    }
}

impl FiniteF64 {
    /// Wraps a number. `None` if it is infinite or NaN.
    pub fn of(number: f64) -> Option<Self> {
        number.is_finite().then(|| Self(number.to_bits()))
    }

    /// The wrapped number.
    pub fn get(self) -> f64 {
        f64::from_bits(self.0)
    }
}

/// A point in the space. All its lengths are in seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Coordinate {
    /// The position in the Euclidean part of the space.
    pub vec: [FiniteF64; DIMENSIONS],
    /// How uncertain the estimate is, without a unit.
    pub error: FiniteF64,
    /// A correction from recent measurements, which is added to every distance.
    pub adjustment: FiniteF64,
    /// The part of the round trip that the node's own access link takes. It is added to every
    /// distance.
    pub height: FiniteF64,
}

impl Coordinate {
    /// Estimates the round-trip time to another coordinate, in nanoseconds.
    ///
    /// Source: Consul, "Network Coordinates", "Working with Coordinates".
    pub fn nanos_to(&self, other: &Self) -> i64 {
        let squares = self.vec.iter().zip(&other.vec).map(|(a, b)| (a.get() - b.get()).powi(2));
        let plain = squares.sum::<f64>().sqrt() + self.height.get() + other.height.get();
        let adjusted = plain + self.adjustment.get() + other.adjustment.get();
        nanos(if adjusted > 0.0 { adjusted } else { plain })
    }
}

#[expect(clippy::cast_possible_truncation, reason = "a fraction of a nanosecond is no distance")]
fn nanos(seconds: f64) -> i64 {
    (seconds * NANOS_A_SECOND) as i64
}

/// The coordinate of a node in one network segment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCoordinate {
    /// The node's name.
    pub node: String,
    /// The network segment. The default segment, which all nodes are in, has an empty name.
    pub segment: String,
    /// The coordinate.
    pub coordinate: Coordinate,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(first: f64, height: f64, adjustment: f64) -> Coordinate {
        let real = |number| FiniteF64::of(number).unwrap();
        let mut vec = [FiniteF64::default(); DIMENSIONS];
        vec[0] = real(first);
        Coordinate { vec, error: real(1.5), adjustment: real(adjustment), height: real(height) }
    }

    #[test]
    fn distances_have_height_and_adjustment() {
        for (a, b, want) in [
            (at(0.0, 0.0, 0.0), at(0.5, 0.0, 0.0), 500_000_000),
            (at(0.0, 0.125, 0.0), at(0.5, 0.25, 0.0), 875_000_000),
            (at(0.0, 0.0, 0.25), at(0.5, 0.0, -0.5), 250_000_000),
            (at(0.0, 0.0, -1.0), at(0.5, 0.0, 0.0), 500_000_000),
        ] {
            assert_eq!((a.nanos_to(&b), b.nanos_to(&a)), (want, want));
        }
    }

    #[test]
    fn only_finite_numbers_are_read() {
        let encoded = |bits: u64| crate::codec::encode(&bits);
        let read =
            |bits: u64| crate::codec::decode::<FiniteF64>(&encoded(bits)).ok().map(FiniteF64::get);
        assert_eq!(read(1.5_f64.to_bits()).map(f64::to_bits), Some(1.5_f64.to_bits()));
        for number in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
            assert_eq!(read(number.to_bits()).map(f64::to_bits), None);
        }
    }

    #[test]
    fn only_finite_numbers_are_taken() {
        assert_eq!(FiniteF64::of(f64::NAN), None);
        assert_eq!(FiniteF64::of(f64::INFINITY), None);
        assert_eq!(
            FiniteF64::of(-0.5).map(|real| real.get().to_bits()),
            Some((-0.5_f64).to_bits())
        );
    }
}
