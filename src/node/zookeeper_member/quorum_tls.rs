//! TLS between servers, for `sslQuorum`.

use std::io::{self, ErrorKind};
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, ServerName};
use support::tasks::blocking;
use tls::{Credentials, Expect};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::node::member::Stream;

/// The certificates and the rules for other servers.
pub(crate) struct QuorumTls {
    pub(crate) credentials: Credentials,
    /// Whether a server that connects must have a certificate.
    pub(crate) needs_certificate: bool,
    /// Whether a certificate must name its server's host or address.
    pub(crate) checks_names: bool,
}

impl QuorumTls {
    pub(super) async fn connect(
        &self,
        stream: TcpStream,
        host: &str,
    ) -> io::Result<Box<dyn Stream>> {
        self.refresh().await?;
        let address = stream.peer_addr()?.ip().to_canonical();
        let config = self.credentials.client(Expect::AnyName).map_err(io::Error::other)?;
        let stream = TlsConnector::from(Arc::new(config)).connect(address.into(), stream).await?;
        self.check(
            stream.get_ref().1.peer_certificates(),
            &[host.to_owned(), address.to_string()],
        )?;
        Ok(Box::new(stream))
    }

    /// `hosts` are those of all servers.
    pub(super) async fn accept(
        &self,
        stream: TcpStream,
        mut hosts: Vec<String>,
    ) -> io::Result<Box<dyn Stream>> {
        self.refresh().await?;
        hosts.push(stream.peer_addr()?.ip().to_canonical().to_string());
        let stream = TlsAcceptor::from(self.credentials.server().ok_or(ErrorKind::NotFound)?)
            .accept(stream)
            .await?;
        self.check(stream.get_ref().1.peer_certificates(), &hosts)?;
        Ok(Box::new(stream))
    }

    async fn refresh(&self) -> io::Result<()> {
        let credentials = self.credentials.clone();
        blocking(move || credentials.refresh()).await.map_err(io::Error::other)
    }

    /// Checks a chain whose signatures the handshake has verified.
    fn check(&self, chain: Option<&[CertificateDer<'_>]>, hosts: &[String]) -> io::Result<()> {
        match chain.and_then(<[_]>::first) {
            None if self.needs_certificate => Err(io::Error::other("it has no certificate")),
            Some(certificate)
                if self.checks_names && !hosts.iter().any(|host| names(certificate, host)) =>
            {
                Err(io::Error::other(
                    "its certificate names neither its host nor its address; see ssl.quorum.hostnameVerification",
                ))
            }
            _ => Ok(()),
        }
    }
}

/// Without alternative names the common name counts, because ZooKeeper's manual makes such certificates.
fn names(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let parsed = x509_parser::parse_x509_certificate(certificate);
    if parsed.is_ok_and(|(_, parsed)| matches!(parsed.subject_alternative_name(), Ok(None))) {
        return tls::common_name(certificate).is_some_and(|name| name.eq_ignore_ascii_case(host));
    }
    ServerName::try_from(host).is_ok_and(|name| tls::is_valid_for(certificate, &name))
}
