//! Pins the bytes of encoded types in tests, so that nobody changes a released format by accident.
//!
//! A test names the types that its crate encodes. [`Pins`] finds all types inside of them, and makes a sample of each
//! struct and each variant in which all fields are set. Each sample is one line of a file:
//!
//! ```text
//! ServiceAddress: address: str=0162 port: u16=fb2e01
//! Command::Kv: variant=01 KvOp
//! ```
//!
//! A line has the bytes of its own values in hexadecimal, and names the types that have lines of their own. The test
//! also checks that the codec writes and reads exactly these bytes. A line that begins with `since 13` has the
//! [`Added`](crate::codec::Added) fields up to that version.
//!
//! `UPDATE_GOLDENFILES=1` adds new lines to the file. It never changes or removes one.

mod file;
mod sampler;

pub use file::Pins;
