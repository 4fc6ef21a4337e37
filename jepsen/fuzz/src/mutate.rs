//! Mutates inputs deterministically, so that a failure can be reproduced.

/// Bytes that are often boundary values.
const BOUNDARY_BYTES: [u8; 8] = [0, 1, 0x7f, 0x80, 0xff, 0xc0, b'"', b'('];

/// An endless iterator over mutations of one input.
#[derive(Debug)]
pub struct Mutations<'a> {
    seed: &'a [u8],
    others: &'a [Vec<u8>],
    state: u64,
}

impl<'a> Mutations<'a> {
    /// Creates mutations of `seed`, some of which splice in parts of `others`.
    pub fn new(seed: &'a [u8], others: &'a [Vec<u8>]) -> Self {
        let mixed = seed.iter().fold(0x9e37_79b9, |state, byte| step(state ^ u64::from(*byte)));
        Self { seed, others, state: mixed }
    }

    fn below(&mut self, bound: usize) -> usize {
        self.state = step(self.state);
        usize::try_from(self.state >> 33).unwrap_or_default() % bound.max(1)
    }

    fn mutate(&mut self, bytes: &mut Vec<u8>) {
        let offset = self.below(bytes.len() + 1);
        let length = 1 + self.below(8);
        match self.below(8) {
            0 | 1 => {
                let bit = self.below(8);
                bytes.iter_mut().skip(offset).take(1).for_each(|byte| *byte ^= 1 << bit);
            }
            2 => {
                let boundary = BOUNDARY_BYTES[self.below(BOUNDARY_BYTES.len())];
                bytes.iter_mut().skip(offset).take(length).for_each(|byte| *byte = boundary);
            }
            3 => bytes.truncate(offset),
            4 => drop(bytes.drain(offset..bytes.len().min(offset + length))),
            5 => {
                let part: Vec<u8> = bytes.iter().skip(offset).take(length * 4).copied().collect();
                let times = 1 + self.below(40);
                drop(bytes.splice(offset..offset, part.repeat(times)));
            }
            6 => {
                let boundary = BOUNDARY_BYTES[self.below(BOUNDARY_BYTES.len())];
                drop(bytes.splice(offset..offset, std::iter::repeat_n(boundary, length)));
            }
            _ => {
                let Some(other) = self.others.get(self.below(self.others.len())) else { return };
                let from = self.below(other.len() + 1);
                bytes.truncate(offset);
                bytes.extend(other.iter().skip(from));
            }
        }
    }
}

impl Iterator for Mutations<'_> {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        let mut bytes = self.seed.to_vec();
        for _ in 0..=self.below(4) {
            self.mutate(&mut bytes);
        }
        Some(bytes)
    }
}

/// Returns the next state of a linear congruential generator. Source: Knuth, MMIX.
fn step(state: u64) -> u64 {
    state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407)
}
