//! The option that keeps a volume from prunes.
//!
//! `docker volume prune` skips each volume that has an option, even with `--all`. A size of 0 means no quota, so such a volume is
//! a plain folder in every other respect. It needs no mount, and it follows a change of the Engine's `data-root`.

use std::collections::HashMap;

const OPTION: &str = "size";
const NO_QUOTA: &str = "0";

/// The options of a `local` volume that works like any other, but that no prune deletes.
pub fn unprunable_options() -> HashMap<String, String> {
    [(OPTION.to_owned(), NO_QUOTA.to_owned())].into()
}

/// Whether these are the [`unprunable_options`].
#[expect(clippy::implicit_hasher, reason = "it is the type of the Engine's answers")]
pub fn is_unprunable(options: &HashMap<String, String>) -> bool {
    *options == unprunable_options()
}
