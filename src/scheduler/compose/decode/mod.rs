//! Turns the merged tree into the types of the schema, and reports unknown keys and wrong types.
//!
//! The structures' decoders come from their declarations in `schema`. `field` has what those share,
//! `types` the decoders that a field's type determines, `special` those that a declaration names,
//! and `project` the top level.

mod field;
mod project;
pub(crate) mod special;
mod types;

pub use field::distance;
pub(crate) use field::{Decode, Field, check_keys, suggestion};
pub(crate) use project::{SECTIONS, check_top_level, project};
