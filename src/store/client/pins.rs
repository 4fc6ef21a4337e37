//! Pins the bytes of the requests to servers, and of their answers.

use support::pins::Pins;

use crate::{Request, Response};

#[test]
fn encoded_types_keep_their_bytes() {
    Pins::without(&["portolan_base"]).with::<Request>().with::<Response>().check("formats.pins");
}
