//! The connection to a certificate authority, and its advice on renewals.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use bytes::Bytes;
use fleet_types::ingress::{Facts, Settings};
use futures::future::BoxFuture;
use http_body_util::BodyExt as _;
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use jiff::Timestamp;
use reqwest::{Certificate, StatusCode};
use serde_json::Value;

use crate::internet;

/// Maximum length of an answer, in bytes.
const ANSWER_BYTES_MAX: usize = 256 * 1024;
const ANSWER_MAX: Duration = Duration::from_secs(30);

/// An HTTP client for the authority. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Authority {
    client: reqwest::Client,
    busy: Arc<OnceLock<Busy>>,
}

/// An answer with which the authority has put off a request. It gets no further one from this client.
#[derive(Clone, Copy)]
pub(crate) struct Busy {
    /// Whether it can't serve anybody, which is no rate limit, whatever it calls that.
    pub is_unavailable: bool,
    /// What it asks for with `Retry-After`.
    pub pause: Option<Duration>,
}

pub(crate) fn other(error: impl std::error::Error) -> Error {
    Error::Other(internet::with_causes(&error).into())
}

impl Authority {
    /// Trusts the authorities of this host, the usual public ones, and those of the settings.
    pub(crate) async fn new(settings: &Settings) -> Result<Self, Error> {
        let own = Certificate::from_pem_bundle(settings.root.as_bytes()).map_err(other)?;
        let builder = internet::client(own).await.https_only(true).timeout(ANSWER_MAX);
        Ok(Self { client: builder.build().map_err(other)?, busy: Arc::default() })
    }

    pub(crate) fn busy(&self) -> Option<Busy> {
        self.busy.get().copied()
    }

    /// When the authority would like a certificate to be renewed, in seconds since 1970. `None` if it
    /// doesn't say. Source: RFC 9773.
    pub(crate) async fn suggestion(&self, directory: &str, facts: &Facts) -> Option<u64> {
        let (issuer, serial) = (facts.authority.as_ref()?, &facts.serial);
        let directory = self.get(directory).await?;
        let base = directory["renewalInfo"].as_str()?.trim_end_matches('/');
        let url = format!("{base}/{}.{}", BASE64.encode(issuer), BASE64.encode(serial));
        let window = &self.get(&url).await?["suggestedWindow"];
        let time = |field: &str| {
            let time = window[field].as_str()?.parse::<Timestamp>().ok()?;
            u64::try_from(time.as_second()).ok()
        };
        let (start, end) = (time("start")?, time("end")?);
        // Serial numbers are random, and give the same time at each question.
        let chance = serial.iter().fold(0_u64, |all, byte| all << 8 | u64::from(*byte));
        Some(start + chance.checked_rem(end.checked_sub(start)?)?)
    }

    async fn get(&self, url: &str) -> Option<Value> {
        let answer = self.client.get(url).send().await.ok()?.error_for_status().ok()?;
        serde_json::from_slice(&body(answer).await.ok()?).ok()
    }
}

impl HttpClient for Authority {
    fn request(
        &self,
        request: hyper::Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        let Self { client, busy } = self.clone();
        Box::pin(async move {
            if busy.get().is_some() {
                return Err(Error::Other("the authority is busy".into()));
            }
            let (head, content) = request.into_parts();
            let Ok(content) = content.collect().await;
            let request = client.request(head.method, head.uri.to_string()).headers(head.headers);
            let answer = request.body(content.to_bytes()).send().await.map_err(other)?;
            let is_unavailable = answer.status() == StatusCode::SERVICE_UNAVAILABLE;
            if is_unavailable || answer.status() == StatusCode::TOO_MANY_REQUESTS {
                busy.get_or_init(|| Busy { is_unavailable, pause: internet::retry_after(&answer) });
            }
            let (mut parts, ()) = hyper::Response::new(()).into_parts();
            (parts.status, parts.headers) = (answer.status(), answer.headers().clone());
            Ok(BytesResponse { parts, body: Box::new(body(answer).await?) })
        })
    }
}

async fn body(answer: reqwest::Response) -> Result<Bytes, Error> {
    Ok(internet::body(answer, ANSWER_BYTES_MAX).await.map_err(other)?.into())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn the_pause_of_a_busy_authority_is_read_on_its_own_clock() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let client = base::http_client::builder().timeout(ANSWER_MAX).build().unwrap();
        let authority = Authority { client, busy: Arc::default() };
        let ask =
            || authority.request(hyper::Request::get(&url).body(BodyWrapper::default()).unwrap());
        let serve = async {
            let (mut stream, mut request) = (listener.accept().await.unwrap().0, Vec::new());
            while !request.ends_with(b"\r\n\r\n") {
                assert_ne!(stream.read_buf(&mut request).await.unwrap(), 0);
            }
            let minute = "Sat, 01 Jan 2000 00:00";
            let answer = format!(
                "HTTP/1.0 503 Busy\r\nDate: {minute}:00 GMT\r\nRetry-After: {minute}:07 GMT\r\n\r\n"
            );
            stream.write_all(answer.as_bytes()).await.unwrap();
        };
        assert!(tokio::join!(ask(), serve).0.is_ok());
        let Busy { is_unavailable, pause } = authority.busy().unwrap();
        assert_eq!((is_unavailable, pause), (true, Some(Duration::from_secs(7))));
        assert!(ask().await.err().unwrap().to_string().contains("busy"));
    }
}
