//! Prepares HTTP clients for servers outside of the cluster.

use base::http_client;
use base::proxy::Proxies;
use reqwest::{Certificate, ClientBuilder, Proxy};

/// Trusts the authorities of this host, the usual public ones and `more`, and uses the proxies of the
/// environment.
pub(crate) async fn client(more: Vec<Certificate>) -> ClientBuilder {
    let native = tokio::task::spawn_blocking(rustls_native_certs::load_native_certs);
    let native = native.await.map(|found| found.certs).unwrap_or_default();
    let known = native.iter().chain(webpki_root_certs::TLS_SERVER_ROOT_CERTS);
    let known = known.filter(|der| webpki::anchor_from_trusted_cert(der).is_ok());
    let trusted = known.filter_map(|der| Certificate::from_der(der).ok()).chain(more);
    let proxies = Proxies::from_environment();
    http_client::builder()
        .tls_certs_only(trusted)
        .proxy(Proxy::custom(move |url| proxies.of(url).cloned()))
        .user_agent("portolan")
}
