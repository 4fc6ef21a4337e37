//! Reaches the Engines of hosts through the admin socket of a server, as the command line does.

use std::path::Path;

use engines::tunnel::{Link, PROTOCOL, Pings};
use portolan::lifecycle::Tasks;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

pub(crate) async fn link_to_engines(admin_socket: &Path, tasks: &Tasks) -> Link {
    let mut socket = UnixStream::connect(admin_socket).await.unwrap();
    let request = format!(
        "POST /v1/internal/compose/engines HTTP/1.1\r\nHost: localhost\r\nConnection: upgrade\r\n\
         Upgrade: {PROTOCOL}\r\n\r\n"
    );
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(socket.read_u8().await.unwrap().into());
    }
    assert!(head.starts_with("HTTP/1.1 101"), "{head}");
    Link::over(socket, Pings::Off, tasks).await.unwrap()
}
