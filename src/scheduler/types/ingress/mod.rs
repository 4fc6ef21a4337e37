//! The routes of `x-ingress`, and the records of certificates. The crate `ingress` explains the whole.
//!
//! `route`, `options` and `protection` have the rules for routes, `records` and `stored` the stored format, `schedule` the times
//! of orders, `zone`, `ownership` and `advice` what concerns DNS, and `x509` reads certificates.

mod advice;
mod options;
mod ownership;
mod protection;
mod records;
mod route;
mod schedule;
mod stored;
mod view;
mod x509;
mod zone;

pub use advice::{Addresses, NameView, dns_changes};
pub use options::{
    ForwardAuth, Headers, OptionError, RouteOptions, ServiceTls, Users, digest, parse_range,
};
pub use ownership::{Conflict, Identity, Reach};
pub use protection::{inherit_protection, lost_protections};
pub use records::{
    ACCOUNT, Account, Bundle, CLAIMS, ENTRANCE, Entrance, Entry, IDENTITY, Issued, KEY,
    LETS_ENCRYPT, NAME, Name, OCCUPIED, Pending, Proof, ROUTES, Records, SETTINGS, Served,
    Settings, USERS, ZONE,
};
pub use route::{
    ClaimError, Route, SEGMENTS_MAX, Tls, check_claims, check_heirs, is_host, is_path, is_site,
    wildcard_of,
};
pub use schedule::{DAY, HOUR, is_crowded};
pub use view::{IngressChange, IngressView, RecordChange, RecordState, RecordView, RouteView};
pub use x509::{BundleError, Facts, inspect};
pub use zone::{
    CHALLENGE, Provider, TTL_DEFAULT, Zone, ZoneChange, ZoneKey, ZoneView, challenge_of,
    has_zone_for_challenge, is_in_zone, zone_of,
};
