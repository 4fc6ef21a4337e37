//! The provider `cloudflare`. Source: Cloudflare's API v4, "Zones" and "DNS Records".
//!
//! If Cloudflare's proxy is on for a name, new records of that name get it too. Cloudflare allows a user 1,200 requests in five
//! minutes, and removing a host costs three requests for each name.

use std::time::Duration;

use reqwest::header::CONTENT_TYPE;
use reqwest::redirect::Policy;
use reqwest::{Client, Method, StatusCode, Url};
use serde::Deserialize;
use serde_json::{Value, json};

use super::editor::{Data, Record, ZoneError};
use crate::internet;

const RECORDS_A_PAGE: &str = "100";
/// Maximum number of pages with the records of one name.
const PAGES_MAX: u32 = 20;
/// Maximum length of an answer, in bytes.
const ANSWER_BYTES_MAX: usize = 1024 * 1024;
/// Cloudflare blocks a user for this time after 1,200 requests within it.
const BLOCK_TIME: Duration = Duration::from_mins(5);
/// The codes for a record that exists already, and for one that doesn't.
const EXISTS: [u32; 2] = [81057, 81058];
const MISSING: [u32; 1] = [81044];

pub(super) struct Cloudflare<'a> {
    client: Client,
    endpoint: &'a str,
    zone_id: &'a str,
    token: &'a str,
}

/// What wraps each answer.
#[derive(Deserialize)]
struct Envelope {
    // The answer to a removal may have only its result.
    success: Option<bool>,
    errors: Option<Vec<ApiError>>,
    #[serde(default)]
    result: Value,
    #[serde(default)]
    result_info: Value,
}

#[derive(Deserialize)]
struct ApiError {
    #[serde(default)]
    code: u32,
    #[serde(default)]
    message: String,
}

#[derive(Deserialize)]
struct Listed {
    id: String,
    name: String,
    #[serde(rename = "type")]
    kind: String,
    content: Option<String>,
    proxied: Option<bool>,
}

impl<'a> Cloudflare<'a> {
    pub(super) async fn new(
        endpoint: &'a str,
        zone_id: &'a str,
        token: &'a str,
    ) -> Result<Self, ZoneError> {
        let client = internet::client(Vec::new()).await.redirect(Policy::none()).build();
        Ok(Self { client: client.map_err(ZoneError::failed)?, endpoint, zone_id, token })
    }

    /// The id of the zone with this name.
    pub(super) async fn find_zone(&self, name: &str) -> Result<String, ZoneError> {
        let mut url = self.url(&["zones"])?;
        url.query_pairs_mut().append_pair("name", name);
        let answer = self.send(Method::GET, url, None, &[]).await?;

        // Another account may have added the same name, which then stays pending.
        let zones = answer.result.as_array().into_iter().flatten();
        let found = zones
            .filter(|zone| is_same_name(zone["name"].as_str().unwrap_or_default(), name))
            .max_by_key(|zone| zone["status"] == "active");
        let id = found.and_then(|zone| zone["id"].as_str()).map(str::to_owned);
        id.ok_or_else(|| {
            ZoneError::failed(format!(
                "the token sees no zone {name} at Cloudflare; it needs the permissions Zone:Read and DNS:Edit for it"
            ))
        })
    }

    pub(super) async fn list(&self, name: &str) -> Result<Vec<Record>, ZoneError> {
        let mut records = Vec::new();
        for page in 1..=PAGES_MAX {
            let mut url = self.url(&["zones", self.zone_id, "dns_records"])?;
            let query = [("name", name), ("per_page", RECORDS_A_PAGE), ("page", &page.to_string())];
            url.query_pairs_mut().extend_pairs(query);
            let answer = self.send(Method::GET, url, None, &[]).await?;

            let listed = Vec::<Listed>::deserialize(&answer.result).map_err(ZoneError::failed)?;
            for found in listed.into_iter().filter(|found| is_same_name(&found.name, name)) {
                if let Some(data) = Data::parse(&found.kind, &found.content.unwrap_or_default())? {
                    records.push(Record {
                        data,
                        id: found.id,
                        is_proxied: found.proxied == Some(true),
                    });
                }
            }
            if answer.result_info["total_pages"].as_u64().is_none_or(|pages| pages <= page.into()) {
                return Ok(records);
            }
        }
        Err(ZoneError::failed(format!("{name} has more than {PAGES_MAX} pages of records")))
    }

    pub(super) async fn add(&self, name: &str, record: &Record, ttl: u32) -> Result<(), ZoneError> {
        let data = &record.data;
        let mut body =
            json!({ "type": data.kind(), "name": name, "content": data.to_string(), "ttl": ttl });
        if let Data::Text(text) = data {
            body["content"] = format!("\"{text}\"").into();
        } else if record.is_proxied {
            // 1 means "automatic", which is the only time that such a record can have.
            body["ttl"] = 1.into();
            body["proxied"] = true.into();
        }
        let url = self.url(&["zones", self.zone_id, "dns_records"])?;
        self.send(Method::POST, url, Some(body), &EXISTS).await.map(drop)
    }

    pub(super) async fn set_ttl(&self, record: &Record, ttl: u32) -> Result<(), ZoneError> {
        if record.is_proxied {
            return Ok(());
        }
        let url = self.url(&["zones", self.zone_id, "dns_records", &record.id])?;
        self.send(Method::PATCH, url, Some(json!({ "ttl": ttl })), &[]).await.map(drop)
    }

    pub(super) async fn set_text(&self, record: &Record, text: &Data) -> Result<(), ZoneError> {
        let url = self.url(&["zones", self.zone_id, "dns_records", &record.id])?;
        let body = json!({ "content": format!("\"{text}\"") });
        self.send(Method::PATCH, url, Some(body), &[]).await.map(drop)
    }

    pub(super) async fn remove(&self, record: &Record) -> Result<(), ZoneError> {
        let url = self.url(&["zones", self.zone_id, "dns_records", &record.id])?;
        self.send(Method::DELETE, url, None, &MISSING).await.map(drop)
    }

    fn url(&self, segments: &[&str]) -> Result<Url, ZoneError> {
        let mut url = Url::parse(self.endpoint).map_err(ZoneError::failed)?;
        let no_path = |()| ZoneError::failed("the endpoint is no URL with a path");
        url.path_segments_mut().map_err(no_path)?.pop_if_empty().extend(segments);
        Ok(url)
    }

    /// An error with one of the `harmless` codes counts as success.
    async fn send(
        &self,
        method: Method,
        url: Url,
        body: Option<Value>,
        harmless: &[u32],
    ) -> Result<Envelope, ZoneError> {
        let mut request = self.client.request(method, url).bearer_auth(self.token);
        if let Some(body) = body {
            request = request.header(CONTENT_TYPE, "application/json").body(body.to_string());
        }
        let answer = request.send().await;
        let answer = answer.map_err(|error| ZoneError::Failed(internet::with_causes(&error)))?;

        let status = answer.status();
        if status == StatusCode::TOO_MANY_REQUESTS {
            let pause = internet::retry_after(&answer).unwrap_or(BLOCK_TIME);
            return Err(ZoneError::Busy(pause.min(BLOCK_TIME)));
        }
        let bytes = internet::body(answer, ANSWER_BYTES_MAX).await.map_err(ZoneError::failed)?;
        let unreadable = |_| {
            ZoneError::failed(format!("Cloudflare answers with status {status}, and no result"))
        };
        let envelope: Envelope = serde_json::from_slice(&bytes).map_err(unreadable)?;

        match envelope.errors.iter().flatten().next() {
            Some(error) if harmless.contains(&error.code) => Ok(envelope),
            Some(ApiError { code, message }) => {
                Err(ZoneError::failed(format!("Cloudflare refuses: {message} (code {code})")))
            }
            None if status.is_success() && envelope.success != Some(false) => Ok(envelope),
            None => Err(ZoneError::failed(format!("Cloudflare refuses with status {status}"))),
        }
    }
}

/// Cloudflare may spell an international name in Unicode.
fn is_same_name(listed: &str, name: &str) -> bool {
    let in_punycode =
        || Url::parse(&format!("http://{listed}")).is_ok_and(|url| url.domain() == Some(name));
    listed.eq_ignore_ascii_case(name) || !listed.is_ascii() && in_punycode()
}
