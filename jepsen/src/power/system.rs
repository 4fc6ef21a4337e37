//! Starts, writes to and reads from the servers of each system.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::http::request;
use super::options::{Control, Options, System};
use crate::lab::process::Program;

/// After this timeout, a request's outcome is unknown.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for reading all keys of one cut.
const SCAN_TIMEOUT: Duration = Duration::from_secs(10);

/// A server's state: its index or revision, and a hash of all its data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Digest {
    pub(super) at: String,
    pub(super) hash: String,
}

impl System {
    fn api_address(self, address: Ipv4Addr) -> SocketAddr {
        match self {
            Self::Ours => (address, 8500).into(),
            Self::Etcd => (address, 2379).into(),
        }
    }

    /// Returns the command for the server with index `number`, which stores its data in `data`.
    pub(super) fn program(
        self,
        options: &Options,
        all: &[Ipv4Addr],
        number: usize,
        data: &Path,
    ) -> Program {
        let name = format!("n{}", number + 1);
        let log = options.folder.join(format!("{name}.log"));
        // Entering the disk's namespace changes the working directory, so the path must be
        // absolute. A name that isn't a file here is left for the search in `PATH`.
        let file = options.program.canonicalize().unwrap_or_else(|_none| options.program.clone());
        let program = Program::new(&name, file, log);
        let own = all[number];
        match self {
            Self::Ours => {
                let joins = all.iter().map(|peer| format!("-retry-join={peer}"));
                program
                    .args(["agent", "-server", "-retry-interval=1s"])
                    .args([format!("-node={name}"), format!("-bind={own}")])
                    .args([format!("-client={own}"), format!("-bootstrap-expect={}", all.len())])
                    .args([format!("-data-dir={}", data.display())])
                    .args(joins)
                    .args(["-hcl", "disable_update_check = true"])
                    .args(["-hcl", "limits { http_max_conns_per_client = 10000 }"])
                    // The thresholds are low so that cuts also hit snapshots and log purges.
                    .args(["-hcl", "raft_snapshot_threshold = 64"])
                    .args(["-hcl", "raft_snapshot_interval = \"1ms\""])
                    .args(["-hcl", "raft_trailing_logs = 16"])
            }
            Self::Etcd => {
                let peers = all.iter().enumerate();
                let peers = peers.map(|(at, peer)| format!("n{}=http://{peer}:2380", at + 1));
                let (client, peer) = (format!("http://{own}:2379"), format!("http://{own}:2380"));
                let program = program
                    .args([format!("--name={name}"), format!("--data-dir={}", data.display())])
                    .args([format!("--listen-client-urls={client}")])
                    .args([format!("--advertise-client-urls={client}")])
                    .args([format!("--listen-peer-urls={peer}")])
                    .args([format!("--initial-advertise-peer-urls={peer}")])
                    .args([format!("--initial-cluster={}", peers.collect::<Vec<_>>().join(","))])
                    .args(["--snapshot-count=64"]);
                match options.control {
                    Control::NoSync => program.args(["--unsafe-no-fsync"]),
                    Control::Honest | Control::DiskLies => program,
                }
            }
        }
    }

    /// Writes a key and returns whether the write was acknowledged. If not, it may still have taken
    /// effect.
    pub(super) fn put(self, server: Ipv4Addr, key: &str, value: &str) -> bool {
        let api_address = self.api_address(server);
        let response = match self {
            Self::Ours => {
                request(api_address, ("PUT", &format!("/v1/kv/{key}")), value, REQUEST_TIMEOUT)
            }
            Self::Etcd => {
                let body = json!({"key": STANDARD.encode(key), "value": STANDARD.encode(value)});
                request(api_address, ("POST", "/v3/kv/put"), &body.to_string(), REQUEST_TIMEOUT)
            }
        };
        match (self, response) {
            (Self::Ours, Ok((200, body))) => body.trim() == "true",
            (Self::Etcd, Ok((status, _))) => status == 200,
            _ => false,
        }
    }

    /// Reads all keys and values under `prefix` with a consistent read. The prefix must end with a
    /// slash.
    pub(super) fn keys(
        self,
        server: Ipv4Addr,
        prefix: &str,
    ) -> Result<BTreeMap<String, String>, String> {
        let api_address = self.api_address(server);
        let (response, field_names) = match self {
            Self::Ours => {
                let path = format!("/v1/kv/{prefix}?recurse&consistent");
                (request(api_address, ("GET", &path), "", SCAN_TIMEOUT), ("Key", "Value"))
            }
            Self::Etcd => {
                // The range ends at `0`, which is the character after the slash.
                let end = format!("{}0", prefix.trim_end_matches('/'));
                let body =
                    json!({"key": STANDARD.encode(prefix), "range_end": STANDARD.encode(end)});
                let route = ("POST", "/v3/kv/range");
                (request(api_address, route, &body.to_string(), SCAN_TIMEOUT), ("key", "value"))
            }
        };
        let (status, body) = response.map_err(|error| error.to_string())?;
        if status == 404 && self == Self::Ours {
            return Ok(BTreeMap::new());
        }
        if status != 200 {
            return Err(format!("{status}: {body}"));
        }
        let body: Value = serde_json::from_str(&body).map_err(|error| error.to_string())?;
        let entries = match self {
            Self::Ours => body.as_array().cloned(),
            // etcd omits the field if there are no keys.
            Self::Etcd => body.get("kvs").map_or(Some(Vec::new()), |kvs| kvs.as_array().cloned()),
        };
        let entries = entries.ok_or_else(|| format!("no list of keys: {body}"))?;
        let entry = |entry: &Value| {
            let key = entry[field_names.0].as_str()?;
            let value = decode(entry[field_names.1].as_str()?)?;
            let key = if self == Self::Ours { key.to_owned() } else { decode(key)? };
            Some((key, value))
        };
        let read = entries
            .iter()
            .map(|found| entry(found).ok_or_else(|| format!("invalid entry: {found}")));
        read.collect()
    }

    /// Returns the digest of one server's local state, or `None` if the server doesn't respond.
    pub(super) fn digest(self, server: Ipv4Addr) -> Option<Digest> {
        let api_address = self.api_address(server);
        let (route, body) = match self {
            Self::Ours => (("GET", "/v1/internal/state"), String::new()),
            Self::Etcd => (("POST", "/v3/maintenance/hash"), "{}".to_owned()),
        };
        let (status, body) = request(api_address, route, &body, REQUEST_TIMEOUT).ok()?;
        let body: Value = (status == 200).then(|| serde_json::from_str(&body).ok())??;
        let (at, hash) = match self {
            Self::Ours => (&body["Applied"], &body["Hash"]),
            Self::Etcd => (&body["header"]["revision"], &body["hash"]),
        };
        (!at.is_null() && !hash.is_null())
            .then(|| Digest { at: at.to_string(), hash: hash.to_string() })
    }
}

fn decode(text: &str) -> Option<String> {
    String::from_utf8(STANDARD.decode(text).ok()?).ok()
}
