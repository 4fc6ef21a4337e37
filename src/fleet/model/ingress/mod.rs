//! The routes of `x-ingress`, and the records of certificates. `controller::ingress` explains the whole.
//!
//! `route` has the rules for routes, `records` the stored format, `schedule` the times of orders, and `x509` reads
//! certificates.

mod records;
mod route;
mod schedule;
mod view;
mod x509;

pub use records::{
    ACCOUNT, Account, Bundle, CLAIMS, Entry, Issued, KEY, LETS_ENCRYPT, NAME, Name, Pending,
    ROUTES, Records, SETTINGS, Served, Settings,
};
pub use route::{Route, SEGMENTS_MAX, Tls, check_claims, is_host, is_path};
pub use schedule::{DAY, HOUR, is_crowded};
pub use view::{IngressView, RouteView};
pub use x509::{BundleError, Facts, inspect};
