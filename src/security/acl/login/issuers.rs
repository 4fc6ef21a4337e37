//! Checks the JWT of a login, and keeps the published keys of issuers.
//!
//! The keys are fetched when they are old, and when none of them fits, so a new key works at once. Anybody can send
//! a JWT that no key fits. So such logins share one request, with a pause after it, and valid logins pass them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::model::Unavailable;
use base::{internet, time};
use jsonwebtoken::DecodingKey;
use parking_lot::Mutex;
use reqwest::{Certificate, Client, Url};
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until, timeout};

use super::claims::Refusal;
use super::config::{Address, Config, KeySource, items};
use super::keys;
use super::records::{AuthMethod, Login, Verified};
use crate::messages::Told;
use crate::rights::Denied;

/// After this time the keys are fetched again, so that one that the issuer has withdrawn ends.
const KEYS_FRESH: Duration = Duration::from_mins(5);
/// How long the keys count while their issuer is away.
const KEYS_KEPT: Duration = Duration::from_hours(24);
/// How long logins use old keys without waiting, after a fetch has failed.
const FAILURE_PAUSE: Duration = Duration::from_mins(1);
const FETCH_PAUSE: Duration = Duration::from_secs(1);
const FETCH_TIME_MAX: Duration = Duration::from_secs(8);
const DOCUMENT_BYTES_MAX: usize = 1 << 20;
/// Maximum number of keys of one issuer. A wrong signature is checked with each of them.
const KEYS_MAX: usize = 100;
/// Maximum number of logins that wait for one issuer.
const WAITING_MAX: usize = 1024;
/// Maximum number of issuers whose keys are kept.
const ISSUERS_MAX: usize = 256;

/// Why the keys of an issuer can't be fetched.
#[derive(Debug, thiserror::Error)]
enum FetchError {
    #[error("{}", root_cause(.0))]
    Request(reqwest::Error),
    #[error("it has not answered in time")]
    Slow,
    #[error("its answer is no JSON of at most {DOCUMENT_BYTES_MAX} bytes")]
    Unreadable,
    #[error("its discovery document lacks jwks_uri, or has another issuer than OIDCDiscoveryURL")]
    Discovery,
    #[error("its answer is no set of at most {KEYS_MAX} keys")]
    NoKeySet,
}

impl From<reqwest::Error> for FetchError {
    fn from(error: reqwest::Error) -> Self {
        Self::Request(error.without_url()) // it may contain a password
    }
}

fn root_cause(mut error: &dyn std::error::Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

/// The published keys that a server has fetched.
#[derive(Default)]
pub struct Issuers(Mutex<BTreeMap<Address, Arc<Issuer>>>);

struct Issuer {
    keys: Mutex<Option<(Instant, Arc<[DecodingKey]>)>>,
    failed_at: Mutex<Option<Instant>>,
    /// Holding this lock is the turn to fetch.
    last: tokio::sync::Mutex<Option<Attempt>>,
    waiting: Semaphore,
}

struct Attempt {
    began: Instant,
    ended: Instant,
    error: Option<FetchError>,
}

impl Issuers {
    /// Checks the JWT of a login with its method. Only a login that this has returned can get a token.
    ///
    /// # Errors
    ///
    /// If the JWT is refused, or if the keys of its issuer can't be fetched.
    pub async fn verify(
        &self,
        login: &Login,
        method: AuthMethod,
        is_over_link: bool,
    ) -> Result<Login, Unavailable> {
        let invalid = |why| Unavailable::NotApplied(format!("Invalid Auth Method: {why}"));
        let config = Config::of(&method).map_err(invalid)?;
        let jwt = login.jwt.0.trim();
        let algorithm = keys::algorithm_of(jwt, &config.algorithms).map_err(Denied::from)?;
        let check = |keys: &[DecodingKey]| keys::signed_claims(jwt, algorithm, keys);
        let claims = match &config.source {
            KeySource::Configured(keys) => check(keys),
            KeySource::Published(address) => self.issuer(address).check(address, check).await?,
        };
        let claims = claims.ok_or_else(|| Denied::from(Refusal::Signature))?;
        let identity = config.identify(&claims, time::wall_millis()).map_err(Denied::from)?;
        Ok(Login { verified: Some(Verified { method, identity, is_over_link }), ..login.clone() })
    }

    /// Returns a refusal if a new method names keys that can't be fetched. Check the caller's right first.
    pub async fn probe(&self, method: &AuthMethod) -> Option<Told> {
        // An update may leave out the type.
        let method = AuthMethod { kind: "jwt".to_owned(), ..method.clone() };
        let KeySource::Published(address) = Config::of(&method).ok()?.source else { return None };
        let why = self.issuer(&address).refresh(&address).await.err()?;
        let key = if address.is_discovery { "OIDCDiscoveryURL" } else { "JWKSURL" };
        Some(Told::Invalid(format!("Invalid Auth Method: error checking {key}: {why}")))
    }

    fn issuer(&self, address: &Address) -> Arc<Issuer> {
        let mut all = self.0.lock();
        if all.len() >= ISSUERS_MAX && !all.contains_key(address) {
            all.retain(|_, _| !time::random().is_multiple_of(4));
        }
        Arc::clone(all.entry(address.clone()).or_insert_with(|| {
            Arc::new(Issuer {
                keys: Mutex::default(),
                failed_at: Mutex::default(),
                last: tokio::sync::Mutex::default(),
                waiting: Semaphore::new(WAITING_MAX),
            })
        }))
    }
}

impl Issuer {
    async fn check(
        &self,
        address: &Address,
        check: impl Fn(&[DecodingKey]) -> Option<Value>,
    ) -> Result<Option<Value>, Unavailable> {
        let check_within = |age: Duration| {
            let (fetched, keys) = self.keys.lock().clone()?;
            if fetched.elapsed() < age { check(&keys) } else { None }
        };
        let is_away = self.failed_at.lock().is_some_and(|at| at.elapsed() < FAILURE_PAUSE);
        if let Some(claims) = check_within(if is_away { KEYS_KEPT } else { KEYS_FRESH }) {
            return Ok(Some(claims));
        }
        let refreshed = self.refresh(address).await;
        match check_within(KEYS_KEPT) {
            None => refreshed.map(|()| None),
            claims => Ok(claims),
        }
    }

    async fn refresh(&self, address: &Address) -> Result<(), Unavailable> {
        let asked = time::now();
        let full =
            |_| Unavailable::TooMany("logins that wait for the keys of their issuer".to_owned());
        let _permit = self.waiting.try_acquire().map_err(full)?;
        let mut last = self.last.lock().await;
        let is_shared = |attempt: &Attempt| {
            attempt.began > asked || (attempt.error.is_some() && attempt.ended > asked)
        };
        if !last.as_ref().is_some_and(is_shared) {
            sleep_until(last.as_ref().map_or(asked, |attempt| attempt.ended + FETCH_PAUSE)).await;
            let began = time::now();
            // The pause also holds if the client hangs up now.
            *last = Some(Attempt { began: asked, ended: began, error: None });
            let fetched =
                timeout(FETCH_TIME_MAX, fetch(address)).await.unwrap_or(Err(FetchError::Slow));
            *self.failed_at.lock() = fetched.is_err().then(time::now);
            let stored = fetched.map(|keys| *self.keys.lock() = Some((began, keys)));
            *last = Some(Attempt { began, ended: time::now(), error: stored.err() });
        }
        match last.as_ref().and_then(|attempt| attempt.error.as_ref()) {
            Some(why) => {
                Err(Unavailable::NotApplied(format!("cannot fetch the keys of the issuer: {why}")))
            }
            None => Ok(()),
        }
    }
}

async fn fetch(address: &Address) -> Result<Arc<[DecodingKey]>, FetchError> {
    let builder = if address.authorities.is_empty() {
        internet::client(Vec::new()).await
    } else {
        internet::trusting_only(Certificate::from_pem_bundle(address.authorities.as_bytes())?)
    };
    // Neither a redirect nor the discovery document may lead from HTTPS to plain HTTP.
    let is_https = Url::parse(&address.url).is_ok_and(|url| url.scheme() == "https");
    let client = builder.https_only(is_https).build()?;
    let set = if address.is_discovery {
        let url = format!("{}/.well-known/openid-configuration", address.url.trim_end_matches('/'));
        let discovery = document(&client, &url).await?;
        let url = discovery["jwks_uri"].as_str().filter(|_| discovery["issuer"] == address.url);
        document(&client, url.ok_or(FetchError::Discovery)?).await?
    } else {
        document(&client, &address.url).await?
    };
    let published = items(set.get("keys"));
    if !set["keys"].is_array() || published.len() > KEYS_MAX {
        return Err(FetchError::NoKeySet);
    }
    Ok(published.iter().filter_map(keys::from_jwk).collect())
}

async fn document(client: &Client, url: &str) -> Result<Value, FetchError> {
    let mut response = client.get(url).send().await?.error_for_status()?;
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        body.extend_from_slice(&chunk);
        if body.len() > DOCUMENT_BYTES_MAX {
            return Err(FetchError::Unreadable);
        }
    }
    serde_json::from_slice(&body).ok().ok_or(FetchError::Unreadable)
}
