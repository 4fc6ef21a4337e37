//! The kinds of sockets at which clients connect.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::AsRawFd;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};

/// A listening socket.
pub(in crate::http) trait Accept {
    type Stream: AsyncRead + AsyncWrite + AsRawFd + Unpin + Send + 'static;

    /// Waits for a connection, and returns it with the address of the client. Cancel safe.
    fn connection(&self) -> impl Future<Output = io::Result<(Self::Stream, IpAddr)>> + Send;
}

impl Accept for TcpListener {
    type Stream = TcpStream;

    async fn connection(&self) -> io::Result<(TcpStream, IpAddr)> {
        let (stream, from) = self.accept().await?;
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%error, "cannot set TCP_NODELAY");
        }
        Ok((stream, from.ip().to_canonical()))
    }
}

impl Accept for UnixListener {
    type Stream = UnixStream;

    /// The client runs on this host, so it has the limits and the rights of the loopback address.
    async fn connection(&self) -> io::Result<(UnixStream, IpAddr)> {
        Ok((self.accept().await?.0, Ipv4Addr::LOCALHOST.into()))
    }
}
