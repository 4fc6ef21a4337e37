//! The bounds of the loader. Compose files come from other people, and a few lines with aliases,
//! `extends` or variables can stand for gigabytes.

/// The largest file, in bytes. The largest Compose files of known projects have about 100 kB.
pub const FILE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The most values in a project, after aliases, `extends`, `include` and port ranges are expanded.
/// A service has some dozens.
pub const NODES_MAX: usize = 200_000;

/// The most text in a project, in bytes, after the same expansions and that of variables.
pub const TEXT_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The most files that are read for one project. An `env_file` counts once for each service.
pub const FILES_MAX: usize = 10_000;

/// The deepest nesting of YAML, of variables in defaults, of `extends` and of `include`. Each of
/// them uses the stack.
pub const DEPTH_MAX: usize = 64;

/// The most warnings that are kept. Nobody reads more.
pub const WARNINGS_MAX: usize = 200;

/// How many bytes of one file are parsed to correct what only Docker's YAML parser accepts. Each
/// correction parses the file again, so this allows 160 of them in a file of 100 kB.
pub(crate) const REPARSED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The longest key whose place is kept, in bytes. Each place below a key repeats that key.
pub(crate) const PLACED_KEY_BYTES_MAX: usize = 256;
