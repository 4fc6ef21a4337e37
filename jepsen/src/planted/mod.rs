//! The planted bugs verify that the tests can find real defects. The patches in `jepsen/planted`
//! add them to a copy of the program.
//!
//! `PORTOLAN_PLANTED=B05` activates one of them.

mod table;

pub use table::{BUGS, Bug, Layer};
