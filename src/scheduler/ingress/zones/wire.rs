//! Exchanges messages with a name server.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use hickory_proto::op::{Message, Query};
use hickory_proto::rr::{Name, RData, RecordType};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, ToSocketAddrs, UdpSocket};
use tokio::time::timeout;

use super::editor::Data;

/// How long the answer to a question may take.
const ANSWER_MAX: Duration = Duration::from_secs(3);
/// Without EDNS, no datagram is longer. Source: RFC 1035, section 2.3.4.
const DATAGRAM_BYTES_MAX: usize = 512;

/// A name without its last dot, as a name of DNS.
pub(super) fn full_name(name: &str) -> io::Result<Name> {
    Name::from_ascii(format!("{name}.")).map_err(io::Error::other)
}

/// The other way round, in lower case.
pub(super) fn plain_name(name: &Name) -> String {
    name.to_ascii().trim_end_matches('.').to_ascii_lowercase()
}

pub(super) fn question(name: &str, kind: RecordType) -> io::Result<Message> {
    let mut message = Message::query();
    message.add_query(Query::query(full_name(name)?, kind));
    Ok(message)
}

/// `None` for the types that don't matter here.
pub(super) fn data_of(record: &RData) -> Option<Data> {
    match record {
        RData::A(address) => Some(Data::Address(address.0.into())),
        RData::AAAA(address) => Some(Data::Address(address.0.into())),
        RData::TXT(text) => Some(Data::Text(text.to_string())),
        RData::CNAME(target) => Some(Data::Alias(plain_name(&target.0))),
        _ => None,
    }
}

/// Asks over UDP, and again over TCP if the answer is cut off.
pub(super) async fn ask(server: SocketAddr, question: &Message) -> io::Result<Message> {
    let exchange = async {
        let bytes = question.to_vec().map_err(io::Error::other)?;
        let answer = over_udp(server, &bytes, question.metadata.id).await?;
        if !answer.metadata.truncation {
            return Ok(answer);
        }
        Message::from_vec(&over_tcp(server, &bytes).await?).map_err(io::Error::other)
    };
    timeout(ANSWER_MAX, exchange).await?
}

async fn over_udp(server: SocketAddr, question: &[u8], id: u16) -> io::Result<Message> {
    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(server).await?;
    socket.send(question).await?;

    let mut buffer = [0; DATAGRAM_BYTES_MAX];
    loop {
        let length = socket.recv(&mut buffer).await?;
        if let Ok(answer) = Message::from_vec(&buffer[..length])
            && answer.metadata.id == id
        {
            return Ok(answer);
        }
    }
}

pub(super) async fn over_tcp(server: impl ToSocketAddrs, message: &[u8]) -> io::Result<Vec<u8>> {
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    let mut stream = timeout(ANSWER_MAX * 2, TcpStream::connect(server)).await??;
    stream.write_all(&[&length.to_be_bytes(), message].concat()).await?;

    let mut answer = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut answer).await?;
    Ok(answer)
}
