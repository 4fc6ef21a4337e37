//! Short answers for pages that ask twice a second, in a fleet of any size.
//!
//! The other routes of [`api`](crate::api) decode all records for each request, and send all containers. These
//! come from a copy of the records that follows the store while somebody asks, and have one page of containers.
//!
//! | `GET /v1/internal/compose/glance/…` | parameters | answer |
//! |---|---|---|
//! | `fleet` | | [`FleetGlance`] |
//! | `project` | [`Focus`] | [`ProjectGlance`], or 404 |
//! | `differences` | `project`, `version` | each [`Difference`] from the version before |
//! | `hosts` | | a [`HostLine`] for each name |
//! | `host` | [`Focus`] | [`HostGlance`], or 404 |
//! | `volumes`, `ingress` | | as the routes of these names |

mod answers;
mod differences;
mod mirror;
mod views;

pub use answers::{
    Difference, Finding, FleetGlance, Focus, HostGlance, HostLine, Listing, PAGE_ROWS,
    ProjectGlance, ProjectLine, Row, Tally,
};
pub use mirror::Mirror;
