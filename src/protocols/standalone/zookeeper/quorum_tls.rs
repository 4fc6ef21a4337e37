//! TLS between servers, for `sslQuorum`.

use std::io::{self, ErrorKind};
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use tls::{Credentials, Expect};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};
use zookeeper_api::names_host;

use crate::member::Stream;

/// The certificates and the rules for other servers.
pub struct QuorumTls {
    pub credentials: Credentials,
    /// Whether a server that connects must have a certificate.
    pub needs_certificate: bool,
    /// Whether a certificate must name its server's host or address.
    pub checks_names: bool,
}

impl QuorumTls {
    pub(super) async fn connect(
        &self,
        stream: TcpStream,
        host: &str,
    ) -> io::Result<Box<dyn Stream>> {
        let address = stream.peer_addr()?.ip().to_canonical();
        let config = self.credentials.client(Expect::AnyName).map_err(io::Error::other)?;
        let stream = TlsConnector::from(Arc::new(config)).connect(address.into(), stream).await?;
        self.check(
            stream.get_ref().1.peer_certificates(),
            &[host.to_owned(), address.to_string()],
        )?;
        Ok(Box::new(stream))
    }

    /// `hosts` are those of all servers, and the address of the connection.
    pub(super) async fn accept(
        &self,
        stream: Box<dyn Stream>,
        hosts: &[String],
    ) -> io::Result<Box<dyn Stream>> {
        let stream = TlsAcceptor::from(self.credentials.server().ok_or(ErrorKind::NotFound)?)
            .accept(stream)
            .await?;
        self.check(stream.get_ref().1.peer_certificates(), hosts)?;
        Ok(Box::new(stream))
    }

    /// Checks a chain whose signatures the handshake has verified.
    fn check(&self, chain: Option<&[CertificateDer<'_>]>, hosts: &[String]) -> io::Result<()> {
        match chain.and_then(<[_]>::first) {
            None if self.needs_certificate => Err(io::Error::other("it has no certificate")),
            Some(certificate)
                if self.checks_names && !hosts.iter().any(|host| names_host(certificate, host)) =>
            {
                Err(io::Error::other(
                    "its certificate names neither its host nor its address; see ssl.quorum.hostnameVerification",
                ))
            }
            _ => Ok(()),
        }
    }
}
