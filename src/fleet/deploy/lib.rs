//! Turns Compose files into a deployment that a server can store. It runs where the files are.
//!
//! ```text
//! a loaded project  →  images::resolve             →  translate
//! (`compose`)          the bytes of each image        a template and a placement for each service
//! ```
//!
//! A server can't read the user's files, and a tag may move while hosts pull it. So a deployment has everything
//! that a container needs: the files that travel with it, its secrets, and an image whose bytes are fixed.
//!
//! Start reading at `translate`.

pub mod images;
mod translate;

pub use translate::{Context, KEYS, TranslateError, Translated, translate};
