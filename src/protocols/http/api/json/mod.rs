//! Reads and writes JSON as Go's `encoding/json` does, because Consul's API is built on that
//! package.
//!
//! Clients see Go's behaviour: escapes and number formats in answers, field names that match
//! without regard to case, and error texts. [`bytes()`] writes JSON, [`parse()`] parses a request
//! body, and [`Fields`] decodes an object of the parsed body.

mod parse;
mod write;

pub(super) use base::go_json::{Fields, mismatch, same_name, wrong_value};
pub(super) use parse::parse;
pub(super) use write::bytes;
