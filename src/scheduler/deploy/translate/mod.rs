//! Turns a loaded Compose project into a deployment. It runs in the command line.
//!
//! Each service becomes two things. Its template says what a host sends to its Engine (`request`,
//! `resources`, `mounts`, `secrets`, `networks`), and carries the files that travel (`pack`). Its
//! placement says on which hosts it behaves as it does under Docker Compose (`placement`, `binds`).
//!
//! No key is dropped in silence. The structures of the Compose schema are taken apart without `..`, so a new
//! key doesn't compile until it is carried out, refused or warned about (`unsupported`), and `keys`
//! describes each one for the manual. Start reading at `project`.

mod backup;
mod binds;
mod copies;
mod deploy;
mod draft;
mod forward_auth;
mod ingress;
mod keys;
mod mounts;
mod networks;
mod pack;
mod peers;
mod placement;
mod pre_start;
mod primary;
mod project;
mod reach;
mod request;
mod resources;
mod route_options;
mod secrets;
mod sender;
mod shared_volumes;
mod side_images;
mod spelling;
mod standby;
mod store;
mod swarm;
#[cfg(test)]
mod tests;
mod unsupported;
mod update;
mod upkeep;
mod used_secrets;

pub(crate) use binds::{is_kept, relative_name};
pub use copies::own_volumes;
pub use keys::KEYS;
pub use project::{Context, DataPath, TranslateError, Translated, UnsentTree, translate};
pub(crate) use sender::checkout;
pub(crate) use shared_volumes::relies_on_shared_key;
pub(crate) use side_images::add_side_images;
pub(crate) use spelling::misspelt_keys;
pub(crate) use standby::standby_rule;
