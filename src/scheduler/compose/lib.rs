//! Reads Compose files as Docker Compose does.
//!
//! [`load`] turns the command line's [`Options`] into a [`Project`], in these steps:
//!
//! 1. `locate` finds the files, the variables and the project's name.
//! 2. `syntax` reads YAML into a `tree` in which each value keeps its file and line.
//! 3. `assemble` interpolates the trees, resolves `include` and `extends`, and merges them.
//! 4. `decode` turns the result into the types of `schema`. An unknown key is an error.
//! 5. `complete` adds what the keys imply, selects the profiles and reads each `env_file`.
//! 6. `check` verifies that the parts fit together.
//!
//! The reference is Docker Compose 5.5.1: a project that it accepts gives the same JSON here.
//! Where it silently drops something, such as a command's text after `;`, this crate does the same
//! and adds a warning. A file can make the loader read other files, but can't make it exceed
//! [`limits`]. The crate never reads the process's environment and never uses the network.

mod assemble;
mod check;
mod complete;
mod context;
mod decode;
mod error;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod keys;
pub mod limits;
mod load;
mod locate;
mod options;
mod print;
mod schema;
mod stored;
mod syntax;
#[cfg(test)]
mod tests;
mod tree;
mod uninterpolated;
mod usage;

pub use decode::distance;
pub use error::Error;
pub use keys::{Key, keys};
pub use load::{
    check_readable, extension_text, is_named_after_folder, load, load_outline, load_without,
    project_folder, project_name, variables,
};
pub use options::{Omitted, Options};
pub use print::{PrintError, to_yaml};
pub use schema::*;
pub use stored::{StoredSecret, StoredSecrets, read_env_file};
pub use uninterpolated::{Uninterpolated, Variable};
pub use usage::{Usage, VariableUse};
