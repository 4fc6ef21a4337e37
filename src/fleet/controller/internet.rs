//! Prepares HTTP clients for servers outside of the cluster, and reads the times in their answers.

use std::time::Duration;

use base::http_client;
use base::proxy::Proxies;
use base::time::wall_seconds;
use jiff::fmt::rfc2822::DateTimeParser;
use reqwest::header::{DATE, RETRY_AFTER};
use reqwest::{Certificate, ClientBuilder, Proxy, Response};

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

/// The time of the server that has answered, in seconds since 1970.
pub(crate) fn clock(answer: &Response) -> Option<u64> {
    date(answer.headers().get(DATE)?.to_str().ok()?)
}

/// Reads `Retry-After`, which has seconds or a date on the server's clock. Source: RFC 9110, section 10.2.3.
pub(crate) fn retry_after(answer: &Response) -> Option<Duration> {
    let text = answer.headers().get(RETRY_AFTER)?.to_str().ok()?;
    if let Ok(seconds) = text.parse() {
        return Duration::try_from_secs_f64(seconds).ok();
    }
    let now = clock(answer).unwrap_or_else(wall_seconds);
    Some(Duration::from_secs(date(text)?.saturating_sub(now)))
}

fn date(text: &str) -> Option<u64> {
    DateTimeParser::new().parse_timestamp(text).ok()?.as_second().try_into().ok()
}
