//! Decides when a server dials, and when it closes a connection. No I/O.
//!
//! A dead holder is noticed after a second: by its silence on the link, and by its missing reports. The other
//! servers then dial in turn. One that can't reach the other side delays the next by only one turn.

use std::time::Duration;

use crate::routes::Offer;

/// The time that a server has to connect and report that, before the next one dials too.
pub(crate) const TURN: Duration = Duration::from_millis(700);
/// How much later the side begins that has not made the first contact.
const SECOND_SIDE: Duration = Duration::from_secs(1);
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Whether this server could improve on the connection that a link uses.
pub(crate) fn needs_connection(used: Option<&Offer>, is_yielding: bool) -> bool {
    used.is_none_or(|offer| offer.is_yielding && !is_yielding)
}

/// How long a server waits for the `ahead` others before it dials.
pub(crate) fn delay(ahead: usize, dials_first: bool) -> Duration {
    let turns = TURN.saturating_mul(u32::try_from(ahead).unwrap_or(u32::MAX));
    if dials_first { turns } else { turns + SECOND_SIDE }
}

/// The pause between attempts when a connection has been needed for this time.
pub(crate) fn pause(needed_for: Duration) -> Duration {
    (needed_for / 8).clamp(PAUSE_MIN, PAUSE_MAX)
}

/// Whether another connection has replaced `own`. One that is yielding stays, because a server that is cut off
/// from its datacenter has no other for its own clients.
pub(crate) fn is_surplus(own: &Offer, used: &Offer) -> bool {
    !own.is_yielding && own.way != used.way
}
