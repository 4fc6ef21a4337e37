//! The names of images, and the record of the images that no host may remove.

mod kept;
mod reference;

pub use kept::{KeptImages, name_hash};
pub use reference::{BadName, DOCKER_HUB, Reference, is_digest, is_name};
