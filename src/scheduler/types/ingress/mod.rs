//! The routes of `x-ingress`, and the records of certificates. `controller::ingress` explains the whole.
//!
//! `route` and `options` have the rules for routes, `records` and `stored` the stored format, `schedule` the times of
//! orders, and `x509` reads certificates.

mod options;
mod records;
mod route;
mod schedule;
mod stored;
mod view;
mod x509;

pub use options::{Headers, OptionError, RouteOptions, Users, digest, parse_range};
pub use records::{
    ACCOUNT, Account, Bundle, CLAIMS, Entry, Issued, KEY, LETS_ENCRYPT, NAME, Name, Pending,
    ROUTES, Records, SETTINGS, Served, Settings, USERS,
};
pub use route::{Route, SEGMENTS_MAX, Tls, check_claims, is_host, is_path, is_site, wildcard_of};
pub use schedule::{DAY, HOUR, is_crowded};
pub use view::{IngressChange, IngressView, RouteView};
pub use x509::{BundleError, Facts, inspect};
