//! Mutual TLS between any two hosts of a cluster, which needs no server.
//!
//! A certificate has the node id of its holder, and no name. So each end learns the other's id. No server is asked
//! whether that host is still a member: the user of a stream compares the id with the one that it expects.

use std::io::{self, ErrorKind};
use std::sync::Arc;

use base::seal::Halves;
use rustls::pki_types::ServerName;
use rustls::server::Acceptor;
use tokio::net::TcpStream;
use tokio_rustls::{LazyConfigAcceptor, TlsConnector};

use super::certificate::{Claim, name_of_id};
use super::identity::Identity;
use super::wire::{Tls, halves};

impl Identity {
    /// Performs the handshake on a connection to the host with this node id. The caller limits its time.
    ///
    /// # Errors
    ///
    /// If this host has no certificate, or the other end doesn't prove that it has this id in the same cluster.
    pub async fn call_host(&self, stream: TcpStream, id: &str) -> io::Result<Halves> {
        let connector = TlsConnector::from(Arc::clone(&self.certified()?.client));
        let name = ServerName::try_from(name_of_id(id)).map_err(io::Error::other)?;
        connector.connect(name, stream).await.map(halves)
    }

    /// Performs the other side of [`Self::call_host`], and returns the caller's node id too.
    ///
    /// # Errors
    ///
    /// If this host has no certificate, or the caller has none of the same cluster.
    pub async fn answer_host(&self, stream: TcpStream) -> io::Result<(Halves, String)> {
        let tls = self.certified()?;
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;

        // The servers' port uses the same certificate. A connection to it must not work here if somebody redirects it.
        let asked = start.client_hello().server_name().map(str::to_owned);
        if asked.is_none_or(|name| !name.ends_with(&name_of_id(""))) {
            return Err(ErrorKind::Unsupported.into());
        }

        let stream = start.into_stream(Arc::clone(&tls.server)).await?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let claim = certificate.and_then(|der| Claim::read(der)).ok_or(ErrorKind::InvalidData)?;
        Ok((halves(stream), claim.id))
    }

    fn certified(&self) -> io::Result<Arc<Tls>> {
        self.current().tls.ok_or_else(|| io::Error::other("this host has no certificate"))
    }
}

#[cfg(test)]
mod tests {
    use client::Role;
    use rustls::ClientConfig;
    use tokio::net::TcpListener;

    use super::super::certificate::SERVER_NAME;
    use super::super::{Authority, Options, PrivateKey, random_secret};
    use super::*;

    /// An agent without a server that has a certificate of this authority.
    fn host(id: &str, authority: &Authority, role: Role) -> Identity {
        let folder = tempfile::tempdir().unwrap();
        let options = Options {
            id: id.to_owned(),
            name: "host".to_owned(),
            data_dir: folder.path().to_owned(),
            keyring: base::seal::Keyring::off(),
            keeps_keys: false,
            is_server: false,
            may_be_server: false,
            has_log: false,
            authority: None,
            join_file: None,
            authority_file: None,
        };
        let identity = Identity::load(options).unwrap();
        let certified = identity.change(|saved| {
            let key = PrivateKey::from_secret(&saved.key).public();
            let claim = Claim { id: id.to_owned(), role, generation: 1, key };
            saved.set_certificates(&authority.certificate(), &authority.issue(&claim).unwrap());
        });
        certified.unwrap();
        identity
    }

    async fn connection() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        (near, listener.accept().await.unwrap().0)
    }

    #[tokio::test]
    async fn a_caller_accepts_only_the_expected_host_of_its_cluster() {
        let [own, foreign] = [(); 2].map(|()| Authority::new(&random_secret()));
        let caller = host("a", &own, Role::Agent);
        for (id, authority, is_accepted) in
            [("b", &own, true), ("c", &own, false), ("b", &foreign, false)]
        {
            let callee = host(id, authority, Role::Agent);
            let (near, far) = connection().await;
            let (called, answered) =
                tokio::join!(caller.call_host(near, "b"), callee.answer_host(far));

            assert_eq!(called.is_ok(), is_accepted, "{id}");
            assert_eq!(answered.ok().map(|(_, id)| id).as_deref(), is_accepted.then_some("a"));
        }
    }

    #[tokio::test]
    async fn a_host_refuses_another_authority_and_a_call_for_the_servers_port() {
        let [own, foreign] = [(); 2].map(|()| Authority::new(&random_secret()));
        let callee = host("b", &own, Role::Server);
        for (authority, name, is_accepted) in [
            (&own, name_of_id("b"), true),
            (&foreign, name_of_id("b"), false),
            (&own, SERVER_NAME.to_owned(), false),
        ] {
            // This caller trusts the callee, whoever has issued its own certificate.
            let mut settings = ClientConfig::clone(&callee.certified().unwrap().client);
            let caller = host("a", authority, Role::Agent).certified().unwrap();
            settings.client_auth_cert_resolver =
                Arc::clone(&caller.client.client_auth_cert_resolver);

            let (near, far) = connection().await;
            let call = TlsConnector::from(Arc::new(settings))
                .connect(ServerName::try_from(name.clone()).unwrap(), near);
            let (_called, answered) = tokio::join!(call, callee.answer_host(far));
            assert_eq!(answered.is_ok(), is_accepted, "{name}");
        }
    }
}
