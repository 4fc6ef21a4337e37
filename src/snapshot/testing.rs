//! Makes archives for tests.
#![expect(clippy::unwrap_used, reason = "only tests use this")]

use flate2::Compression;
use flate2::write::GzEncoder;

use super::write::sum;

/// Packs files into an archive.
pub fn archive_of(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut tar = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
    for (name, bytes) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        header.set_mode(0o600);
        header.set_cksum();
        tar.append_data(&mut header, name, *bytes).unwrap();
    }
    tar.into_inner().unwrap().finish().unwrap()
}

/// A valid archive with this `state.bin`.
pub fn valid(state: &[u8]) -> Vec<u8> {
    let size = state.len();
    let meta = format!(r#"{{"Version":1,"ID":"2-5-9","Index":5,"Term":2,"Size":{size}}}"#);
    let (a, b) = (sum(meta.as_bytes(), || {}), sum(state, || {}));
    let sums = format!("{a}  meta.json\n{b}  state.bin\n");
    archive_of(&[
        ("meta.json", meta.as_bytes()),
        ("state.bin", state),
        ("SHA256SUMS", sums.as_bytes()),
    ])
}
