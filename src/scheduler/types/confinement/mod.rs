//! What a token for single projects may deploy (pure).
//!
//! A deployment is made by its sender, so no part of it is trusted, and no two parts need agree. `template` has the
//! list of what a container may have; a field that the list doesn't name is refused. `claims` compares the names and
//! ports of a service with those of all other projects. `controller::confinement` applies both, and adds what only an
//! Engine knows.
//!
//! The rules apply to the Engine's request and not to the Compose file, which a server never sees. Each refusal still
//! names the key of the file.

mod claims;
mod forbidden;
mod labels;
mod scope;
mod template;

pub use claims::{Claims, ambiguous_volume};
pub use forbidden::{Forbidden, Why};
pub use labels::check_image_settings;
pub use scope::{Access, Scope};
pub use template::check_template;
