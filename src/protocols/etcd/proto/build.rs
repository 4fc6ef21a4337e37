//! Generates the messages and clients. `protox` parses the definitions, so the build needs no `protoc`.

use std::error::Error;
use std::path::PathBuf;

use prost::Message as _;

/// The other files are imported by these.
const FILES: [&str; 10] = [
    "auth",
    "cluster",
    "election",
    "health",
    "kv",
    "lease",
    "lock",
    "maintenance",
    "stored_lease",
    "watch",
];

#[expect(clippy::disallowed_methods, reason = "Cargo passes the folder in the environment")]
fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=definitions");
    let mut compiler = protox::Compiler::new(["definitions"])?;
    compiler.include_imports(true).open_files(FILES.map(|name| format!("{name}.proto")))?;
    let descriptors = compiler.file_descriptor_set();
    let folder = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(folder.join("descriptors"), descriptors.encode_to_vec())?;
    let generator = tonic_prost_build::configure().build_server(false).build_transport(false);
    Ok(generator.bytes(".").compile_fds(descriptors)?)
}
