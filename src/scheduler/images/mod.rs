//! Images: which bytes a name stands for, and how they reach each host.

mod error;
mod find;
mod pull;
mod reference;

pub use error::ImageError;
pub use find::find;
pub use pull::pull_pinned;
