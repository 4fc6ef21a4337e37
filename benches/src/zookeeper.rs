//! The command line of ZooKeeper, and a minimal client: one session, one request at a time.
//!
//! Source: ZooKeeper 3.8, `zookeeper.jute`.

use std::io::{self, Error, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use bytes::{Buf as _, BufMut as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::deadline::with_timeout;

/// Port of the clients' API.
pub(crate) const CLIENT_PORT: u16 = 2181;
/// The class that prints the version.
pub(crate) const VERSION_CLASS: &str = "org.apache.zookeeper.version.VersionInfoMain";
/// The timeout of every session.
pub(crate) const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// The heap that ZooKeeper's own `zkEnv.sh` gives a server.
const HEAP: &str = "-Xmx1000m";
/// The times of ZooKeeper's sample file, and room for many clients with one address.
const SETTINGS: &str = "tickTime=2000\ninitLimit=10\nsyncLimit=5\nadmin.enableServer=false\n\
    maxClientCnxns=0\nclientPortListenBacklog=4096";
/// Longest frame that is read.
const FRAME_BYTES_MAX: usize = 1 << 20;

const CREATE: i32 = 1;
const GET_DATA: i32 = 4;
const SET_DATA: i32 = 5;
const PING: i32 = 11;
const MULTI: i32 = 14;
const CLOSE: i32 = -11;

/// Writes the files of one of three servers, and returns the arguments of Java. The servers sync
/// every write, which is the default.
pub(crate) fn arguments(
    ips: &[Ipv4Addr],
    ip: Ipv4Addr,
    data: &Path,
) -> anyhow::Result<Vec<String>> {
    let mut lines = vec![
        SETTINGS.to_owned(),
        format!("dataDir={}\nclientPortAddress={ip}\nclientPort={CLIENT_PORT}", data.display()),
    ];
    lines.extend(ips.iter().map(|ip| format!("server.{}={ip}:2888:3888", ip.octets()[3])));
    let file = data.join("zoo.cfg");
    std::fs::create_dir_all(data)?;
    std::fs::write(data.join("myid"), ip.octets()[3].to_string())?;
    std::fs::write(&file, lines.join("\n"))?;
    let class = "org.apache.zookeeper.server.quorum.QuorumPeerMain";
    Ok(vec![HEAP.to_owned(), class.to_owned(), file.display().to_string()])
}

/// What makes a server of Portolan serve the same API.
pub(crate) fn portolan_arguments(ip: Ipv4Addr) -> Vec<String> {
    vec![
        format!("-hcl=ports {{ zookeeper = {CLIENT_PORT} }} addresses {{ zookeeper = \"{ip}\" }}"),
        "-hcl=zookeeper { max_connections_per_client = 0 }".to_owned(),
    ]
}

/// The address of the server that reports itself as the leader.
pub(crate) async fn leader(apis: &[SocketAddr]) -> anyhow::Result<SocketAddr> {
    for api in apis {
        let ask = async {
            let (mut stream, mut answer) = (TcpStream::connect(api).await?, String::new());
            stream.write_all(b"srvr").await?;
            stream.read_to_string(&mut answer).await?;
            Ok(answer)
        };
        if with_timeout(ask).await?.contains("Mode: leader") {
            return Ok(*api);
        }
    }
    anyhow::bail!("no server leads")
}

/// Sends unmeasured requests in a session of their own. Opening and closing it are writes too.
pub(crate) async fn send(
    api: SocketAddr,
    requests: impl Iterator<Item = Vec<u8>>,
) -> anyhow::Result<()> {
    let mut connection = with_timeout(async { Ok(Connection::open(api).await?) }).await?;
    for request in requests.chain([framed(CLOSE, &[])]) {
        let call = async { Ok(connection.call(&request).await?) };
        with_timeout(call).await.with_context(|| api.to_string())?;
    }
    Ok(())
}

/// What a client presents to continue its session. The default asks for a new one.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Session {
    id: i64,
    password: [u8; 16],
    last_zxid: i64,
}

/// A connection to one server.
#[derive(Debug)]
pub(crate) struct Connection {
    stream: TcpStream,
    input: Vec<u8>,
    /// The session that it carries.
    pub(crate) session: Session,
}

impl Connection {
    /// Connects with a new session.
    pub(crate) async fn open(server: SocketAddr) -> io::Result<Self> {
        let opened = Self::resume(server, Session::default()).await?;
        opened.ok_or_else(|| Error::other("the server grants no session"))
    }

    /// Continues a session. Returns `None` if it has ended.
    pub(crate) async fn resume(server: SocketAddr, session: Session) -> io::Result<Option<Self>> {
        let stream = TcpStream::connect(server).await?;
        stream.set_nodelay(true)?;
        let mut connection = Self { stream, input: Vec::with_capacity(512), session };
        let (mut body, mut request) = (vec![0; 4], Vec::new());
        body.put_i64(session.last_zxid);
        body.put_u32(SESSION_TIMEOUT.as_millis().try_into().expect("some seconds"));
        body.put_i64(session.id);
        put_buffer(&mut body, &session.password);
        body.put_u8(0);
        put_buffer(&mut request, &body);
        connection.exchange(&request).await?;
        let mut answer = &connection.input[4..];
        let (_version, timeout) = (answer.try_get_i32()?, answer.try_get_i32()?);
        if timeout <= 0 {
            return Ok(None);
        }
        connection.session.id = answer.try_get_i64()?;
        let _length = answer.try_get_i32()?;
        answer.try_copy_to_slice(&mut connection.session.password)?;
        Ok(Some(connection))
    }

    /// Sends an encoded request, and returns the length of the reply's body. An error code fails.
    pub(crate) async fn call(&mut self, request: &[u8]) -> io::Result<usize> {
        self.exchange(request).await?;
        let mut reply = &self.input[4..];
        let (_xid, zxid, code) = (reply.try_get_i32()?, reply.try_get_i64()?, reply.try_get_i32()?);
        self.session.last_zxid = self.session.last_zxid.max(zxid);
        // Each result of a failed `multi` has the type -1, but the header reports no error.
        if request[8..12] == MULTI.to_be_bytes() && reply.starts_with(&[0xff; 4]) {
            return Err(Error::other("a multi has failed"));
        }
        if code == 0 { Ok(reply.len()) } else { Err(Error::other(format!("error code {code}"))) }
    }

    /// Waits until the server has closed a connection that has no request in flight.
    pub(crate) async fn closed(&mut self) {
        drop(self.stream.read_u8().await);
    }

    /// Sends a frame, and reads the next one into `input`.
    async fn exchange(&mut self, request: &[u8]) -> io::Result<()> {
        self.stream.write_all(request).await?;
        self.input.clear();
        while self.input.len() <= FRAME_BYTES_MAX {
            if self.stream.read_buf(&mut self.input).await? == 0 {
                return Err(Error::new(ErrorKind::UnexpectedEof, "closed before the reply"));
            }
            let mut frame = &self.input[..];
            if frame.try_get_u32().is_ok_and(|length| length as usize == frame.len()) {
                return Ok(());
            }
        }
        Err(Error::other("reply longer than 1 MiB"))
    }
}

/// `getData` of the node `/KEY`, without a watch.
pub(crate) fn get(key: &str) -> Vec<u8> {
    let mut body = path(key);
    body.put_u8(0);
    framed(GET_DATA, &body)
}

/// `setData` of the node `/KEY`, whatever its version is.
pub(crate) fn set(key: &str, value: &[u8]) -> Vec<u8> {
    let mut body = path(key);
    put_buffer(&mut body, value);
    body.put_i32(-1);
    framed(SET_DATA, &body)
}

/// `create` of an empty ephemeral node.
pub(crate) fn create_ephemeral(key: &str) -> Vec<u8> {
    framed(CREATE, &creation(key, b"", 1))
}

/// A `multi` that creates persistent nodes.
pub(crate) fn create_all(nodes: impl IntoIterator<Item = (String, Vec<u8>)>) -> Vec<u8> {
    let header = |kind: i32, is_last: bool| {
        [&kind.to_be_bytes()[..], &[u8::from(is_last)], &[0xff; 4]].concat()
    };
    let mut body = Vec::new();
    for (key, value) in nodes {
        body.extend(header(CREATE, false));
        body.extend(creation(&key, &value, 0));
    }
    body.extend(header(-1, true));
    framed(MULTI, &body)
}

/// The request that keeps an idle session alive.
pub(crate) fn ping() -> Vec<u8> {
    framed(PING, &[])
}

/// `CreateRequest` with one ACL entry, which gives everyone all permissions.
fn creation(key: &str, value: &[u8], flags: i32) -> Vec<u8> {
    let mut body = path(key);
    put_buffer(&mut body, value);
    body.put_i32(1);
    body.put_i32(31);
    put_buffer(&mut body, b"world");
    put_buffer(&mut body, b"anyone");
    body.put_i32(flags);
    body
}

fn path(key: &str) -> Vec<u8> {
    let mut out = Vec::new();
    put_buffer(&mut out, format!("/{key}").as_bytes());
    out
}

/// A whole request. Only one is in flight, so all but pings can have the same xid.
fn framed(kind: i32, body: &[u8]) -> Vec<u8> {
    let xid: i32 = if kind == PING { -2 } else { 1 };
    let mut out = Vec::new();
    put_buffer(&mut out, &[&xid.to_be_bytes()[..], &kind.to_be_bytes(), body].concat());
    out
}

fn put_buffer(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u32(bytes.len().try_into().expect("requests are short"));
    out.put_slice(bytes);
}
