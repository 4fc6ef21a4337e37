//! TLS for checks.
//!
//! Checks trust the certificate authorities that this host trusts, as in Consul, because only the
//! host knows an internal authority. If the host trusts no authority, checks trust the authorities
//! that browsers trust.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

use super::lookup::with_host;

/// The name of HTTP/2 in a TLS handshake. Source: RFC 9113, "Starting HTTP/2 for HTTPS URIs".
const HTTP_2: &[u8] = b"h2";

/// The TLS settings with and without verification. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Tls {
    strict: Arc<ClientConfig>,
    /// Accepts any certificate.
    lenient: Arc<ClientConfig>,
    agent: Option<CheckTls>,
}

/// The certificates of the agent, for all its checks.
#[derive(Clone)]
pub struct CheckTls {
    /// Adds them to the settings of a connection.
    pub adapt: Arc<AdaptTls>,
    /// The name that checks expect unless they have their own. If it is empty, they expect their host.
    pub server_name: String,
}

/// Changes the settings of a connection. The second argument says whether it verifies the server.
pub type AdaptTls = dyn Fn(&mut ClientConfig, bool) + Send + Sync;

impl std::fmt::Debug for CheckTls {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("CheckTls")
    }
}

/// The TLS options of a check.
#[derive(Clone, Copy, Debug)]
pub(super) struct TlsOptions<'a> {
    /// The name in the certificate. Empty means the host in the address.
    pub(super) server_name: &'a str,
    /// Whether any certificate is accepted.
    pub(super) skip_verify: bool,
}

/// A connection with or without TLS.
pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

impl Tls {
    /// Loads the trusted certificates.
    ///
    /// # Errors
    ///
    /// A text that says why TLS cannot be used.
    pub(super) fn new() -> Result<Self, String> {
        let mut roots = RootCertStore::empty();
        // Invalid certificates in the store of the host are ignored.
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        if roots.is_empty() {
            roots.add_parsable_certificates(
                webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter().cloned(),
            );
        }
        let provider = Arc::new(base::crypto::provider());
        let versions = || {
            let builder = ClientConfig::builder_with_provider(Arc::clone(&provider));
            builder.with_safe_default_protocol_versions().map_err(|error| error.to_string())
        };
        let strict = versions()?.with_root_certificates(roots).with_no_client_auth();
        let lenient = versions()?.dangerous().with_custom_certificate_verifier(Arc::new(AcceptAny));
        let lenient = lenient.with_no_client_auth();
        Ok(Self { strict: Arc::new(strict), lenient: Arc::new(lenient), agent: None })
    }

    /// Uses the certificates of the agent, if there are some.
    pub(super) fn with_agent(self, agent: Option<CheckTls>) -> Self {
        Self { agent, ..self }
    }

    /// The settings with or without verification.
    pub(super) fn config(&self, skip_verify: bool) -> &Arc<ClientConfig> {
        if skip_verify { &self.lenient } else { &self.strict }
    }

    /// Performs the TLS handshake on a connection to `address` (`host:port`). If `http2` is true,
    /// the handshake negotiates HTTP/2. If no certificate is verified, the name may be invalid too.
    ///
    /// # Errors
    ///
    /// Errors of the connection, or of the server's certificate.
    pub(super) async fn handshake(
        &self,
        stream: impl Stream + 'static,
        address: &str,
        options: TlsOptions<'_>,
        http2: bool,
    ) -> io::Result<Box<dyn Stream>> {
        let address = with_host(address);
        let names = [options.server_name, self.agent.as_ref().map_or("", |it| &it.server_name)];
        let name = names.into_iter().find(|name| !name.is_empty()).unwrap_or(host(&address));
        let name = match ServerName::try_from(name.to_owned()) {
            Ok(name) => name,
            Err(_) if options.skip_verify => ServerName::from(Ipv4Addr::LOCALHOST), // isn't sent
            Err(error) => return Err(io::Error::other(error)),
        };
        let mut config = Arc::clone(self.config(options.skip_verify));
        if let Some(agent) = &self.agent {
            (agent.adapt)(Arc::make_mut(&mut config), !options.skip_verify);
        }
        if http2 {
            Arc::make_mut(&mut config).alpn_protocols = vec![HTTP_2.to_vec()];
        }
        let stream = TlsConnector::from(config).connect(name, stream).await?;
        Ok(Box::new(stream))
    }
}

/// The host of `host:port`, without the brackets of an IPv6 address.
fn host(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']')
}

/// Accepts every certificate, as `TLSSkipVerify` requests.
///
/// The signatures of the handshake are accepted too. They only prove that the server has the key of
/// its certificate, which says nothing if every certificate is accepted. To verify them, this
/// module would have to parse the certificate, and would fail for old versions, short keys and
/// unknown algorithms.
#[derive(Debug)]
struct AcceptAny;

impl ServerCertVerifier for AcceptAny {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    /// All algorithms that a server may use, because a server without a common algorithm ends the
    /// handshake.
    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![
            SignatureScheme::ECDSA_NISTP256_SHA256,
            SignatureScheme::ECDSA_NISTP384_SHA384,
            SignatureScheme::ECDSA_NISTP521_SHA512,
            SignatureScheme::ED25519,
            SignatureScheme::ED448,
            SignatureScheme::RSA_PSS_SHA256,
            SignatureScheme::RSA_PSS_SHA384,
            SignatureScheme::RSA_PSS_SHA512,
            SignatureScheme::RSA_PKCS1_SHA256,
            SignatureScheme::RSA_PKCS1_SHA384,
            SignatureScheme::RSA_PKCS1_SHA512,
            SignatureScheme::ECDSA_SHA1_Legacy,
            SignatureScheme::RSA_PKCS1_SHA1,
        ]
    }
}

#[cfg(test)]
mod tests {
    use base::lifecycle::Tasks;
    use rustls::server::{ClientHello, ResolvesServerCert};
    use rustls::sign::{CertifiedKey, Signer, SigningKey};
    use rustls::{ServerConfig, SignatureAlgorithm};
    use tokio::net::{TcpListener, TcpStream};
    use tokio_rustls::TlsAcceptor;

    use super::*;

    /// The certificate of a server, and a key that signs with this algorithm. The signature is
    /// invalid.
    #[derive(Clone, Debug)]
    struct InvalidKey(&'static [u8], SignatureScheme);

    impl ResolvesServerCert for InvalidKey {
        fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
            let certificate = CertificateDer::from(self.0);
            Some(Arc::new(CertifiedKey::new(vec![certificate], Arc::new(self.clone()))))
        }
    }

    impl SigningKey for InvalidKey {
        fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
            offered.contains(&self.1).then(|| Box::new(self.clone()) as Box<dyn Signer>)
        }

        fn algorithm(&self) -> SignatureAlgorithm {
            SignatureAlgorithm::RSA
        }
    }

    impl Signer for InvalidKey {
        fn sign(&self, _: &[u8]) -> Result<Vec<u8>, rustls::Error> {
            Ok(vec![1; 128])
        }

        fn scheme(&self) -> SignatureScheme {
            self.1
        }
    }

    /// Whether the handshake succeeds with a server that has this certificate.
    async fn accepts(
        certificate: &'static [u8],
        version: &'static rustls::SupportedProtocolVersion,
        options: TlsOptions<'_>,
    ) -> bool {
        let provider = Arc::new(base::crypto::provider());
        let config = ServerConfig::builder_with_provider(provider);
        let config = config.with_protocol_versions(&[version]).unwrap().with_no_client_auth();
        let key = InvalidKey(certificate, SignatureScheme::RSA_PSS_SHA256);
        let acceptor = TlsAcceptor::from(Arc::new(config.with_cert_resolver(Arc::new(key))));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let tasks = Tasks::new();
        tasks.spawn(async move {
            let (stream, _) = listener.accept().await.unwrap();
            drop(acceptor.accept(stream).await);
        });
        let stream = TcpStream::connect(&address).await.unwrap();
        Tls::new().unwrap().handshake(stream, &address, options, false).await.is_ok()
    }

    #[tokio::test]
    async fn nothing_about_a_certificate_fails_a_check_that_skips_the_verification() {
        // A certificate of X.509 version 1 with a key of 1,024 bits, and something else.
        let version_1 = include_bytes!("version_1_certificate.der").as_slice();
        let versions = [&rustls::version::TLS12, &rustls::version::TLS13];
        let cases =
            [version_1, b"no certificate"].map(|one| versions.map(|version| (one, version)));
        for (certificate, version) in cases.into_iter().flatten() {
            for server_name in ["", "a.example", "no name!"] {
                let options = TlsOptions { server_name, skip_verify: true };
                assert!(accepts(certificate, version, options).await, "{version:?}");
            }
            let options = TlsOptions { server_name: "", skip_verify: false };
            assert!(!accepts(certificate, version, options).await, "{version:?}");
        }
    }

    #[test]
    fn the_host_of_an_address_has_no_brackets() {
        for (address, name) in [("a.b:1", "a.b"), ("[::1]:2", "::1"), ("10.0.0.1:3", "10.0.0.1")] {
            assert_eq!(host(address), name);
        }
    }
}
