//! Tests the ways between all hosts that take part in networks, and says how to mend what is broken.
//!
//! One agent writes a request to the store (`ask`). Every host sees it (`answer`) and joins a network
//! that exists only for this test, over the same tunnel as those of containers. There, each host sends
//! packets of several lengths to all others, and writes down the longest one that it has received from
//! each (`exchange`). Packets are not answered, so the result shows the direction in which they get
//! lost. Each host also asks for a name inside its containers (`names`). `report` finds the hosts that
//! explain all losses.
//!
//! The request and all answers belong to one lease, and disappear together with it. The key of the
//! request is locked, so there is one check at a time.

mod answer;
mod ask;
mod exchange;
mod names;
mod records;
mod report;

pub use answer::{CheckedHost, answer_checks};
pub(super) use exchange::{PORT, SHORT, open, payload};
pub(super) use names::TEST_NAME;
pub use report::{CheckReport, HostReport, Problem};
pub(super) use report::{culprits, list};
