//! The file with a host's key and certificate. Only the agent's user can read it.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use base::atomic_file::AtomicFile;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use client::{Role, Secret};
use serde::{Deserialize, Serialize};

use super::certificate::Claim;

/// The name of the file in the data folder.
pub const IDENTITY_FILE: &str = "identity.json";
const FORMAT: u32 = 1;
/// Maximum length of this file, and of one with a secret.
const FILE_BYTES_MAX: u64 = 64 * 1024;
/// Minimum length of a secret in a file. `portolan keygen` prints a longer one.
pub const SECRET_CHARS_MIN: usize = 32;

/// The content of the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Saved {
    format: u32,
    /// The host's key follows from this.
    pub(super) key: Secret,
    /// The certificates of the authority and of the host, in base64. Empty until the host is a member.
    authority: String,
    certificate: String,
    /// Whether an earlier certificate was that of a server.
    pub(super) was_server: bool,
    pub(super) is_converting: bool,
    /// The number of the last gossip key that has replaced all others.
    pub(super) gossip_number: u64,
    pub(super) servers: Vec<String>,
}

/// The role in a host's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredRole {
    /// The present role.
    pub role: Role,
    /// Whether it has ever been a server.
    pub was_server: bool,
}

impl StoredRole {
    /// Whether the host runs a server. One that is configured as a server waits until it is promoted, and
    /// only a demotion overrules that option.
    pub fn runs_server(self, is_configured: bool) -> bool {
        self.role == Role::Server || (is_configured && !self.was_server)
    }
}

/// The role of the host with this data folder; `None` if it has no certificate that can be read.
pub fn stored_role(data_dir: &Path) -> Option<StoredRole> {
    Saved::read(data_dir).ok()??.role()
}

impl Saved {
    pub(super) fn new(key: Secret) -> Self {
        Self {
            format: FORMAT,
            key,
            authority: String::new(),
            certificate: String::new(),
            was_server: false,
            is_converting: false,
            gossip_number: 0,
            servers: Vec::new(),
        }
    }

    /// `None` if there is no file.
    pub(super) fn read(data_dir: &Path) -> io::Result<Option<Self>> {
        let Some(text) = read_short(&data_dir.join(IDENTITY_FILE))? else { return Ok(None) };
        // The parser's error could quote the key.
        let damaged = |_error| io::Error::other("the file is damaged");
        let value: serde_json::Value = serde_json::from_str(&text).map_err(damaged)?;
        if value["format"].as_u64().is_some_and(|format| format > FORMAT.into()) {
            return Err(io::Error::other("a later version of Portolan has written it"));
        }
        serde_json::from_value(value).map(Some).map_err(damaged)
    }

    /// Replaces the file. A crash leaves the old one or the new one.
    pub(super) fn write(&self, data_dir: &Path) -> io::Result<()> {
        let path = data_dir.join(IDENTITY_FILE);
        AtomicFile::new(&path).private().write(serde_json::to_vec_pretty(self)?)?;
        base::spare::update(&path)
    }

    /// The certificates of the authority and of the host; `None` until the host is a member. What is not
    /// base64 becomes an empty certificate, which TLS refuses.
    pub(super) fn certificates(&self) -> Option<(Vec<u8>, Vec<u8>)> {
        let decode = |text| BASE64_STANDARD.decode(text).unwrap_or_default();
        (!self.certificate.is_empty()).then(|| (decode(&self.authority), decode(&self.certificate)))
    }

    pub(super) fn set_certificates(&mut self, authority: &[u8], certificate: &[u8]) {
        self.was_server |= self.role().is_some_and(|stored| stored.role == Role::Server);
        self.authority = BASE64_STANDARD.encode(authority);
        self.certificate = BASE64_STANDARD.encode(certificate);
    }

    pub(super) fn role(&self) -> Option<StoredRole> {
        let role = Claim::read(&self.certificates()?.1)?.role;
        Some(StoredRole { role, was_server: self.was_server })
    }
}

/// Closes the folders in which a server keeps the secrets of its cluster, whatever the umask was.
pub(super) fn close_folders(data_dir: &Path) -> io::Result<()> {
    for folder in ["raft", "state"] {
        match fs::set_permissions(data_dir.join(folder), Permissions::from_mode(0o700)) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

/// Reads a file with one secret. `None` if there is no file.
pub(super) fn read_secret(path: &Path) -> io::Result<Option<Secret>> {
    let Some(text) = read_short(path)? else { return Ok(None) };
    let secret = text.trim_start_matches('\u{feff}').trim();
    if secret.len() < SECRET_CHARS_MIN
        || !secret.bytes().all(|it| it.is_ascii_graphic() && it != b',')
    {
        return Err(io::Error::other(format!(
            "the file must have one word of at least {SECRET_CHARS_MIN} random ASCII characters without a \
             comma, as \"portolan keygen\" prints it"
        )));
    }
    Ok(Some(Secret(secret.to_owned())))
}

fn read_short(path: &Path) -> io::Result<Option<String>> {
    let file = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let mut bytes = Vec::new();
    if file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)? as u64 == FILE_BYTES_MAX {
        return Err(io::Error::other("the file is too long"));
    }
    Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
}
