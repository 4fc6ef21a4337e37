//! What a token for single projects may deploy (pure).
//!
//! A deployment is made by its sender, so no part of it is trusted, and no two parts need agree. `template` has the
//! list of what a container may have; a field that the list doesn't name is refused. `claims` compares the names and
//! ports of a service with those of all other projects. `controller::confinement` applies both, and adds what only an
//! Engine knows.
//!
//! The rules apply to the Engine's request and not to the Compose file, which a server never sees. Each refusal still
//! names the key of the file.
//!
//! The token may use an image that a host already has, unless that image was built for another project. It can't pull a
//! tag that another project uses, because a command line of 0.5.0 would then give that project the new image, but it
//! can name a digest. `network_mode` may be `none`, and `ipc` and `cgroup` only private. A logging `tag` may have only
//! plain fields. A route's login service must belong to the same project.
//!
//! The volume `x_data` of the project `shop` has the same full name as the volume `data` of `shop_x`, so the project
//! that comes second is refused.
//!
//! The token can't build, because a build on a host can replace any image there. It can't change `x-backup`, because that key
//! decides which backups are made and deleted. A host name that another project redirects is taken, like one that it serves.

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
