//! Turns the documents of a project into one tree.
//!
//! Each document is interpolated, its short forms are expanded, its `include` and `extends` are
//! resolved, and it is merged into the result so far. Then defaults are added, and paths become
//! absolute. Expanding before merging means that merging sees only one form of each key.
//!
//! A value of the wrong type is mostly passed on as it is, and `decode` reports it. Start reading
//! at `documents`.

mod defaults;
mod documents;
mod expand;
mod extends;
mod include;
mod merge;
mod paths;

pub(crate) use paths::clean;

pub(crate) use documents::{Scope, assemble};
pub(crate) use paths::join;
