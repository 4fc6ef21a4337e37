//! Writes the archive of a snapshot, which `consul snapshot inspect` can read.

use std::io::Read;

use base::model::{Backup, Server};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde::Serialize;
use sha2::{Digest as _, Sha256};

use super::archive::{META, Pausing, STATE, SUMS};
use super::spaces::SavedSpace;
use super::state::state_bytes;

/// The facts about the saved cluster that `meta.json` contains.
pub struct Peers {
    /// The servers of the cluster.
    pub servers: Vec<Server>,
    /// The term of Raft.
    pub term: u64,
    /// The index of the store.
    pub index: u64,
    /// When the snapshot was made, in seconds since 1970 by this host's clock.
    pub seconds: u64,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct MetaJson<'a> {
    version: u8,
    #[serde(rename = "ID")]
    id: String,
    index: u64,
    term: u64,
    peers: String,
    configuration: ConfigurationJson<'a>,
    configuration_index: u64,
    size: usize,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ConfigurationJson<'a> {
    servers: Vec<ServerJson<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ServerJson<'a> {
    suffrage: u8,
    #[serde(rename = "ID")]
    id: &'a str,
    address: &'a str,
}

/// Makes the archive of a backup.
pub fn pack(backup: &Backup, spaces: Vec<SavedSpace>, peers: &Peers, pause: fn()) -> Vec<u8> {
    packed(&state_bytes(backup, pause), spaces, peers, pause)
}

/// Makes the archive of an encoded state, see [`state_bytes`].
pub fn packed(state: &[u8], spaces: Vec<SavedSpace>, peers: &Peers, pause: fn()) -> Vec<u8> {
    let mut meta = meta_json(peers, state.len());
    meta.push(b'\n');
    let mut sums = format!("{}  {META}\n{}  {STATE}\n", sum(&meta, pause), sum(state, pause));
    let packer = GzEncoder::new(Vec::with_capacity(state.len() / 2), Compression::fast());
    let mut files = tar::Builder::new(packer);
    let mut append = |name: &str, length: u64, content: &mut dyn Read| {
        let mut header = tar::Header::new_gnu();
        header.set_size(length);
        header.set_mode(0o600);
        header.set_mtime(peers.seconds);
        header.set_cksum();
        files.append_data(&mut header, name, content).expect("a vector takes all");
    };
    append(META, meta.len() as u64, &mut &meta[..]);
    append(STATE, state.len() as u64, &mut Pausing(state, pause));
    for SavedSpace { name, content: [mut first, mut second] } in spaces {
        let mut digest = Sha256::new();
        let length = std::io::copy(&mut first, &mut digest).expect("a digest takes all");
        sums = format!("{sums}{:x}  {name}\n", digest.finalize());
        append(name, length, &mut second);
    }
    append(SUMS, sums.len() as u64, &mut sums.as_bytes());
    let packer = files.into_inner().expect("a vector takes all");
    packer.finish().expect("a vector takes all")
}

pub(super) fn meta_json(peers: &Peers, size: usize) -> Vec<u8> {
    let addresses = peers.servers.iter().map(|server| rmpv::Value::from(server.address.as_str()));
    let mut packed = Vec::new();
    rmpv::encode::write_value(&mut packed, &addresses.collect()).expect("a vector takes all");
    let servers = peers.servers.iter().map(|server| ServerJson {
        suffrage: u8::from(!server.voter),
        id: &server.id,
        address: &server.address,
    });
    let meta = MetaJson {
        version: 1,
        id: format!("{}-{}-{}", peers.term, peers.index, peers.seconds * 1000),
        index: peers.index,
        term: peers.term,
        peers: STANDARD.encode(packed),
        configuration: ConfigurationJson { servers: servers.collect() },
        configuration_index: 1,
        size,
    };
    serde_json::to_vec(&meta).expect("these types can be JSON")
}

/// Returns the SHA-256 checksum in hexadecimal digits.
pub(super) fn sum(bytes: &[u8], pause: fn()) -> String {
    let mut digest = Sha256::new();
    std::io::copy(&mut Pausing(bytes, pause), &mut digest).expect("a digest takes all");
    format!("{:x}", digest.finalize())
}
