//! Talks to the servers' port with the files of a host, as a program on that host could.

use std::time::Duration;

use access::{IDENTITY_FILE, Identity, Options, Wire};
use base::codec;
use base::model::Unavailable;
use base::seal::{Halves, Keyring, Streams};
use client::{Request, Response, ServerClientOptions};
use raft::Encryption as _;
use server::replica::ServerClient;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::fleet::Member;
use crate::harness::Agent;

const PATIENCE: Duration = Duration::from_secs(10);
/// The kinds of frames. Source: `raft::peer::frame`.
const HELLO: u8 = 1;
const ANSWER: u8 = 32;

/// A caller of one server.
pub(super) struct Peer {
    address: String,
    client: ServerClient,
    wire: Wire,
    _folder: TempDir,
}

impl Peer {
    /// It has the gossip `key`, and a copy of the certificate of `host`.
    pub(super) async fn new(server: &Member, key: Option<&str>, host: Option<&Member>) -> Self {
        Self::in_datacenter("dc1", &server.agent, key, host).await
    }

    /// The same for a server of any datacenter.
    pub(super) async fn in_datacenter(
        name: &str,
        server: &Agent,
        key: Option<&str>,
        host: Option<&Member>,
    ) -> Self {
        let folder = TempDir::new().unwrap();
        let mut id = String::new();
        if let Some(member @ Member { agent, .. }) = host {
            let file = agent.data_dir().join(IDENTITY_FILE);
            std::fs::copy(file, folder.path().join(IDENTITY_FILE)).unwrap();
            let own = member.ask("GET", "/v1/agent/self", &serde_json::json!({})).await;
            own["Config"]["NodeID"].as_str().unwrap().clone_into(&mut id);
        }
        let keyring = Keyring::load(key, None).unwrap();
        let streams = Streams::new(keyring.clone(), "peers");
        let identity = Identity::load(Options {
            id,
            name: String::new(),
            data_dir: folder.path().to_owned(),
            keyring,
            keeps_keys: false,
            is_server: false,
            may_be_server: false,
            has_log: false,
            authority: None,
            join_file: None,
            authority_file: None,
        });
        let identity = identity.unwrap();
        let options = ServerClientOptions {
            number: 4711,
            datacenter: name.to_owned(),
            patience: PATIENCE,
            streams: streams.clone(),
        };
        Self {
            address: format!("{}:8300", server.address()),
            client: ServerClient::with_identity(&options, &identity),
            wire: Wire::new(identity, streams),
            _folder: folder,
        }
    }

    /// Fails with the reason if the server has refused the connection, or has not carried out the request.
    pub(super) async fn send(&self, request: &Request) -> Result<Response, String> {
        match self.client.send(0, &self.address, request, PATIENCE).await {
            Ok(Response::Unavailable(Unavailable::NotApplied(why))) => Err(why),
            answer => answer.map_err(|error| format!("no connection: {error:?}")),
        }
    }

    /// Opens a connection for the purpose with this number. Fails with the reason for a refusal.
    pub(super) async fn open(&self, purpose: u32) -> Result<Halves, String> {
        let refusal = self.greet(1, purpose).await.expect_err("no server has the number 1");
        let number = refusal.strip_prefix("this is node ").and_then(|rest| rest.split_once(','));
        self.greet(number.ok_or(&refusal)?.0.parse().unwrap(), purpose).await
    }

    async fn greet(&self, to: u64, purpose: u32) -> Result<Halves, String> {
        let hello = codec::encode(&(1_u16, "dc1", 4711_u64, to, purpose));
        let frame = [&[HELLO][..], &[0; 8], &hello].concat();
        let length = u32::try_from(hello.len()).unwrap().to_le_bytes();
        let frame = [&length[..], &frame, &crc32c::crc32c(&frame).to_le_bytes()].concat();
        let exchange = async {
            let mut halves = self.wire.connect(TcpStream::connect(&self.address).await?).await?;
            halves.writer.write_all(&frame).await?;
            let length = halves.reader.read_u32_le().await? as usize;
            let mut answer = vec![0; 9 + length + 4];
            halves.reader.read_exact(&mut answer).await?;
            let reason = String::from_utf8_lossy(&answer[9..][..length]).into_owned();
            std::io::Result::Ok(if answer[0] == ANSWER { Ok(halves) } else { Err(reason) })
        };
        exchange.await.map_err(|error| format!("no connection: {error}"))?
    }
}
