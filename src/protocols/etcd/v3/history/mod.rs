//! All versions of all keys, ordered both by key and by revision.

mod index;
mod key_map;
mod key_range;
mod version;
mod versions;

pub(crate) use index::History;
pub use key_range::KeyRange;
pub(crate) use version::{Fields, VERSION_OVERHEAD_BYTES};
pub use version::{Position, Version};
pub use versions::Versions;
