//! Replaces the operating system's randomness with a seeded sequence, and its wall clock with a
//! simulated one ([`set_wall_clock`]).
//!
//! A program that links this crate and calls [`seed`] gets its own `getrandom`. Hash map keys, the
//! runtime's choices, ids and shuffles in every library then derive from the seed, so a run can be
//! repeated. Never link this crate into a program that handles secrets.
//!
//! It overrides a libc symbol because several dependencies of the simulation get randomness in
//! different ways, and all of them end up calling it. A linker flag (see `sim/build.rs`) exports
//! the symbol for the crates that look it up at run time.

mod wall_clock;

use std::sync::atomic::{AtomicU64, Ordering};

pub use wall_clock::set_wall_clock;

/// The generator's state. Its initial value is arbitrary but fixed, because requests before
/// [`seed`] must be deterministic too.
static STATE: AtomicU64 = AtomicU64::new(0x9e37_79b9_7f4a_7c15);

/// Restarts the sequence from a seed.
pub fn seed(seed: u64) {
    STATE.store(seed, Ordering::SeqCst);
}

/// Returns the next SplitMix64 number. Source: Steele, Lea, Flood, "Fast Splittable Pseudorandom
/// Number Generators" (2014).
fn next() -> u64 {
    let state = STATE.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::SeqCst);
    let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// Replaces libc's function: it fills `length` bytes at `buffer` and returns their number.
///
/// # Safety
///
/// `buffer` must be valid for writes of `length` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn getrandom(buffer: *mut u8, length: usize, _flags: u32) -> isize {
    // SAFETY: The caller guarantees that the buffer is valid, as for libc's function.
    let bytes = unsafe { std::slice::from_raw_parts_mut(buffer, length) };
    for part in bytes.chunks_mut(8) {
        part.copy_from_slice(&next().to_le_bytes()[..part.len()]);
    }
    length.cast_signed()
}
