//! The connection to a certificate authority, and its advice on renewals.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::BodyExt as _;
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use model::ingress::{Facts, Settings};
use reqwest::Certificate;
use serde_json::Value;

use crate::internet;

/// Maximum length of an answer, in bytes.
const ANSWER_BYTES_MAX: usize = 256 * 1024;
const ANSWER_MAX: Duration = Duration::from_secs(30);

/// An HTTP client for the authority. Cheap to clone.
#[derive(Clone)]
pub(super) struct Authority(reqwest::Client);

/// Keeps the causes, because the client's own text only names the URL.
pub(super) fn other(error: impl std::error::Error) -> Error {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    Error::Other(causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}")).into())
}

impl Authority {
    /// Trusts the authorities of this host, the usual public ones, and those of the settings.
    pub(super) async fn new(settings: &Settings) -> Result<Self, Error> {
        let own = Certificate::from_pem_bundle(settings.root.as_bytes()).map_err(other)?;
        let builder = internet::client(own).await.https_only(true).timeout(ANSWER_MAX);
        builder.build().map(Self).map_err(other)
    }

    /// When the authority would like a certificate to be renewed, in seconds since 1970. `None` if it
    /// doesn't say. Source: RFC 9773.
    pub(super) async fn suggestion(&self, directory: &str, facts: &Facts) -> Option<u64> {
        let (issuer, serial) = (facts.authority.as_ref()?, &facts.serial);
        let directory = self.get(directory).await?;
        let base = directory["renewalInfo"].as_str()?.trim_end_matches('/');
        let url = format!("{base}/{}.{}", BASE64.encode(issuer), BASE64.encode(serial));
        let window = &self.get(&url).await?["suggestedWindow"];
        let time = |field: &str| {
            let time = chrono::DateTime::parse_from_rfc3339(window[field].as_str()?).ok()?;
            u64::try_from(time.timestamp()).ok()
        };
        let (start, end) = (time("start")?, time("end")?);
        // Serial numbers are random, and give the same time at each question.
        let chance = serial.iter().fold(0_u64, |all, byte| all << 8 | u64::from(*byte));
        Some(start + chance.checked_rem(end.checked_sub(start)?)?)
    }

    async fn get(&self, url: &str) -> Option<Value> {
        let answer = self.0.get(url).send().await.ok()?.error_for_status().ok()?;
        serde_json::from_slice(&body(answer).await.ok()?).ok()
    }
}

impl HttpClient for Authority {
    fn request(
        &self,
        request: hyper::Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        let client = self.0.clone();
        Box::pin(async move {
            let (head, content) = request.into_parts();
            let Ok(content) = content.collect().await;
            let request = client.request(head.method, head.uri.to_string()).headers(head.headers);
            let answer = request.body(content.to_bytes()).send().await.map_err(other)?;
            let (mut parts, ()) = hyper::Response::new(()).into_parts();
            (parts.status, parts.headers) = (answer.status(), answer.headers().clone());
            Ok(BytesResponse { parts, body: Box::new(body(answer).await?) })
        })
    }
}

async fn body(mut answer: reqwest::Response) -> Result<Bytes, Error> {
    let mut body = Vec::new();
    while let Some(chunk) = answer.chunk().await.map_err(other)? {
        body.extend_from_slice(&chunk);
        if body.len() > ANSWER_BYTES_MAX {
            return Err(Error::Other("the authority's answer is too long".into()));
        }
    }
    Ok(body.into())
}
