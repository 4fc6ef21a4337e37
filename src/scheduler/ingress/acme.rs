//! The leader's work for one host name: orders its certificate, and asks when to renew it.
//!
//! Each step is in the name's record before it is taken, under the condition that the leadership lasts.
//! So the next leader continues the same order with the same key.
//!
//! If a running entry host doesn't serve the name yet, the order waits for it for up to a minute. With DNS-01, the order waits up
//! to four minutes until all name servers have the TXT record. If `_acme-challenge.NAME` is a CNAME that leads outside the known
//! zones, a name other than a wildcard uses HTTP-01.
//!
//! HTTP-01 also stands in for a DNS-01 that fails, if port 80 leads here. If the TXT record can't be published, that happens
//! within the same order. If the authority rejects the record, the order is spent, and the next one begins with HTTP-01.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::time::wall_seconds;
use client::{Client, Operation, StoreError};
use fleet_types::ingress::{
    Bundle, Issued, LETS_ENCRYPT, NAME, Name, Pending, Proof, Settings, Zone, inspect,
};
use fleet_types::limits::ERROR_CHARS_MAX;
use instant_acme::{
    AuthorizationState, AuthorizationStatus, CertificateIdentifier, ChallengeStatus, ChallengeType,
    Error, Identifier, Key, NewOrder, Order, OrderStatus, RetryPolicy,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{Der, PrivatePkcs8KeyDer};
use tokio::time::timeout;

use super::authority::{Authority, other};
use super::keys::signing_request;
use crate::probe::Probe;
use crate::store;
use crate::zones::{ZoneError, can_prove, locate_proof, publish_proof, remove_proof};

/// How long an attempt may take.
const ATTEMPT_MAX: Duration = Duration::from_mins(9);
/// How the authority is asked whether it has finished a step.
const POLLS: RetryPolicy = RetryPolicy::new()
    .initial_delay(Duration::from_millis(200))
    .backoff(1.5)
    .timeout(Duration::from_secs(90));
const RATE_LIMITED: &str = "urn:ietf:params:acme:error:rateLimited";

/// What the work for a name needs.
#[derive(Clone)]
pub(crate) struct Job {
    pub client: Client,
    /// The condition that the leadership lasts.
    pub guard: Operation,
    pub host: String,
    pub settings: Settings,
    /// The account's key, in PEM.
    pub account: String,
    pub zones: BTreeMap<String, Zone>,
    pub http: HttpFallback,
}

/// Whether HTTP-01 may stand in for DNS-01. An attempt that can't work would only use up the authority's limit of failures.
#[derive(Clone)]
pub(crate) enum HttpFallback {
    Impossible,
    /// The entry hosts serve the name, and probes are turned off.
    Untested,
    IfReached(Arc<Probe>),
}

impl Job {
    /// Changes the name's record.
    pub(crate) async fn update<R>(&self, change: impl Fn(&mut Name) -> R) -> Result<R, StoreError> {
        let names = store::records::<Name>(&self.client, NAME);
        names.update(&self.host, std::slice::from_ref(&self.guard), |name| Ok(change(name))).await
    }

    /// Makes one attempt, if the store says that one is due.
    pub(crate) async fn obtain(&self) -> Result<(), StoreError> {
        let (host, directory, now) = (&self.host, &self.settings.directory, wall_seconds());
        let begin = |name: &mut Name| {
            (name.due_at(directory) <= now).then(|| {
                name.begin(directory, now);
                name.clone()
            })
        };
        let Some(name) = self.update(begin).await? else { return Ok(()) };
        tracing::info!(host, directory, "ordering a certificate");
        let (result, busy) = match Authority::new(&self.settings).await {
            Ok(authority) => {
                let attempt = Box::pin(self.attempt(&authority, name));
                (timeout(ATTEMPT_MAX, attempt).await, authority.busy())
            }
            Err(error) => (Ok(Err(error)), None),
        };
        match result.unwrap_or(Err(Error::Timeout(None))) {
            Ok(issued) => {
                self.update(|name| name.succeed(issued.clone())).await?;
                tracing::info!(host, "a certificate has arrived");
                Ok(())
            }
            Err(error) => {
                let (text, kind) = match &error {
                    Error::Api(problem) => (problem.detail.clone(), problem.r#type.as_deref()),
                    _ => (None, None),
                };
                let text = text.unwrap_or_else(|| error.to_string());
                let text: String = text.chars().take(ERROR_CHARS_MAX).collect();
                tracing::warn!(host, error = text, "the order of a certificate has failed");
                self.update(|name| {
                    (name.error, name.is_running) = (Some(text.clone()), false);
                    name.is_limited =
                        kind == Some(RATE_LIMITED) && !busy.is_some_and(|busy| busy.is_unavailable);
                    if let Some(pause) = busy.and_then(|busy| busy.pause) {
                        name.defer(pause.as_secs(), wall_seconds());
                    }
                })
                .await
            }
        }
    }

    async fn attempt(&self, authority: &Authority, name: Name) -> Result<Issued, Error> {
        let account = self.sign_in(authority).await?;
        let (mut order, key) = match resume(&account, name.order).await? {
            Some(resumed) => resumed,
            None => self.open(&account, name.certificate).await?,
        };
        let mut validated = Ok(());
        if order.state().status == OrderStatus::Pending {
            validated = self.validate(&mut order, name.is_proof_rejected).await;
        }
        self.withdraw_proof(None).await?;
        validated?;

        if order.state().status == OrderStatus::Ready {
            order.finalize_csr(&signing_request(&key, &self.host).map_err(other)?).await?;
        }
        let bundle = Bundle { chain: order.poll_certificate(&POLLS).await?, key };
        let facts = match inspect(&bundle, &self.host) {
            Ok(facts) => facts,
            Err(error) => {
                // To continue this order would bring the same certificate again.
                self.update(|name| name.order = None).await.map_err(other)?;
                return Err(other(error));
            }
        };
        Ok(Issued {
            bundle,
            directory: self.settings.directory.clone(),
            obtained_at: wall_seconds(),
            not_before: facts.not_before,
            not_after: facts.not_after,
            renew_at: 0,
        })
    }

    /// The authority creates the account at the first time, and else finds it by its key.
    async fn sign_in(&self, authority: &Authority) -> Result<instant_acme::Account, Error> {
        let Settings { directory, email, .. } = &self.settings;
        let der = PrivatePkcs8KeyDer::from_pem_slice(self.account.as_bytes());
        let der = der.or(Err(Error::KeyRejected))?;
        let key = (Key::from_pkcs8_der(der.clone_key())?, der.into());
        let http = Box::new(authority.clone());
        let builder = instant_acme::Account::builder_with_http(http);
        let (account, _credentials) = builder.create_from_key(key, directory.clone()).await?;
        if email.is_empty() {
            // This removes an earlier address. Not each authority accepts an empty list.
            drop(account.update_contacts(&[]).await);
        } else {
            account.update_contacts(&[&format!("mailto:{email}")]).await?;
        }
        Ok(account)
    }

    /// Makes a new order, and stores it with a new key.
    async fn open(
        &self,
        account: &instant_acme::Account,
        old: Option<Issued>,
    ) -> Result<(Order, String), Error> {
        let names = [Identifier::Dns(self.host.clone())];
        let old = old.filter(|old| old.directory == self.settings.directory);
        let replaced =
            old.and_then(|old| inspect(&old.bundle, &self.host).ok()).and_then(|facts| {
                Some(CertificateIdentifier::new(
                    Der::from(facts.authority?),
                    Der::from(facts.serial),
                ))
            });
        let renewal = match replaced {
            Some(replaced) => account.new_order(&NewOrder::new(&names).replaces(replaced)).await,
            None => Err(Error::Unsupported("a first certificate")),
        };
        let order = match renewal {
            Err(Error::Api(problem)) if problem.r#type.as_deref() == Some(RATE_LIMITED) => {
                return Err(problem.into());
            }
            // The authority may not know the old certificate, or count it as replaced already.
            Err(_) => account.new_order(&NewOrder::new(&names)).await?,
            Ok(order) => order,
        };
        let key = rcgen::KeyPair::generate().map_err(other)?.serialize_pem();
        let pending = Pending { url: order.url().to_owned(), key: key.clone() };
        self.update(|name| name.order = Some(pending.clone())).await.map_err(other)?;
        Ok((order, key))
    }

    /// Answers the challenges of an order: in DNS if the name has a zone, and else through the entry hosts.
    async fn validate(&self, order: &mut Order, is_proof_rejected: bool) -> Result<(), Error> {
        let mut uses_dns = !(is_proof_rejected && self.may_use_http().await);
        let mut zone_error = None;
        if uses_dns {
            match self.answer_in_dns(order).await? {
                Ok(has_zone) => uses_dns = has_zone,
                Err(error) if self.may_use_http().await => {
                    tracing::warn!(host = self.host, %error, "the challenge DNS-01 has failed; trying HTTP-01");
                    uses_dns = false;
                    zone_error = Some(error);
                }
                Err(error) => return Err(other(error)),
            }
        }
        if !uses_dns {
            answer_over_http(order).await?;
        }

        // After a failure of either kind, the other one has the next turn.
        let result = await_validation(order).await;
        let is_rejected = uses_dns && result.is_err();
        if is_rejected != is_proof_rejected {
            self.update(|name| name.is_proof_rejected = is_rejected).await.map_err(other)?;
        }
        match (result, zone_error) {
            (Err(error), Some(first)) => {
                Err(Error::Other(format!("{first}; HTTP-01 in its place: {error}").into()))
            }
            (result, _) => result,
        }
    }

    async fn may_use_http(&self) -> bool {
        match &self.http {
            HttpFallback::Impossible => false,
            HttpFallback::Untested => true,
            HttpFallback::IfReached(probe) => {
                probe.passes_challenge(self.settings.directory == LETS_ENCRYPT).await
            }
        }
    }

    /// Returns whether the challenge is in one of the zones. The inner error is that of the zone.
    async fn answer_in_dns(&self, order: &mut Order) -> Result<Result<bool, ZoneError>, Error> {
        if !self.host.starts_with('*') {
            let has_zone = can_prove(&self.zones, &self.host).await;
            if has_zone != Ok(true) {
                return Ok(has_zone);
            }
        }

        let mut authorizations = order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization?;
            if awaits_answer(&authorization) {
                let challenge = authorization.challenge(ChallengeType::Dns01);
                let mut challenge = challenge.ok_or(Error::Unsupported("the challenge DNS-01"))?;
                if let Err(error) = self.prove(challenge.key_authorization().dns_value()).await? {
                    return Ok(Err(error));
                }
                challenge.set_ready().await?;
            }
        }
        Ok(Ok(true))
    }

    /// The record is in the store before it is in the zone, so that the next leader can remove it.
    ///
    /// The inner error is that of the zone.
    async fn prove(&self, value: String) -> Result<Result<(), ZoneError>, Error> {
        let proof = match locate_proof(&self.zones, &self.host).await {
            Ok(name) => Proof { name, value },
            Err(error) => return Ok(Err(error)),
        };
        self.withdraw_proof(Some(&proof)).await?;

        self.update(|name| name.proof = Some(proof.clone())).await.map_err(other)?;
        Ok(publish_proof(&self.zones, &proof).await)
    }

    /// Removes the record of the last challenge, unless it is the `needed` one. After a failure, the next order tries again.
    async fn withdraw_proof(&self, needed: Option<&Proof>) -> Result<(), Error> {
        let stored =
            store::records::<Name>(&self.client, NAME).get(&self.host).await.map_err(other)?;
        let proof = stored.and_then(|stored| stored.value.proof);
        let Some(proof) = proof.filter(|proof| Some(proof) != needed) else { return Ok(()) };

        match remove_proof(&self.zones, &proof).await {
            Ok(()) => self.update(|name| name.proof = None).await.map_err(other)?,
            Err(error) => {
                tracing::warn!(name = proof.name, %error, "the record of a challenge stays in DNS");
            }
        }
        Ok(())
    }

    /// Moves the renewal to the time that the authority suggests, as before it revokes certificates.
    pub(crate) async fn ask_for_advice(&self, mut issued: Issued) -> Result<(), StoreError> {
        let (Ok(authority), Ok(facts)) =
            (Authority::new(&self.settings).await, inspect(&issued.bundle, &self.host))
        else {
            return Ok(());
        };
        let Some(suggested) = authority.suggestion(&issued.directory, &facts).await else {
            return Ok(());
        };
        let before = issued.clone();
        issued.plan_renewal(Some(suggested));
        if issued == before {
            return Ok(());
        }
        self.update(|name| {
            if name.certificate.as_ref() == Some(&before) {
                name.certificate = Some(issued.clone());
            }
        })
        .await
    }
}

/// The entry hosts answer each such challenge without being told.
async fn answer_over_http(order: &mut Order) -> Result<(), Error> {
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        let mut authorization = authorization?;
        if awaits_answer(&authorization) {
            let challenge = authorization.challenge(ChallengeType::Http01);
            challenge.ok_or(Error::Unsupported("the challenge HTTP-01"))?.set_ready().await?;
        }
    }
    Ok(())
}

/// Whether no earlier attempt has answered any of its challenges.
fn awaits_answer(authorization: &AuthorizationState) -> bool {
    authorization.status == AuthorizationStatus::Pending
        && authorization
            .challenges
            .iter()
            .all(|challenge| challenge.status == ChallengeStatus::Pending)
}

/// Finds the order of an earlier attempt, unless it has failed or the authority has forgotten it.
async fn resume(
    account: &instant_acme::Account,
    pending: Option<Pending>,
) -> Result<Option<(Order, String)>, Error> {
    let Some(Pending { url, key }) = pending else { return Ok(None) };
    match account.order(url).await {
        Ok(mut order) => Ok((order.state().status != OrderStatus::Invalid).then_some((order, key))),
        Err(Error::Api(problem)) if matches!(problem.status, Some(400..=404)) => Ok(None),
        // Some authorities answer without a body for an order that they don't have.
        Err(Error::Json(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Waits until the authority has checked the answers to its challenges.
async fn await_validation(order: &mut Order) -> Result<(), Error> {
    if order.poll_ready(&POLLS).await? == OrderStatus::Ready {
        return Ok(());
    }
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        if let Some(problem) =
            authorization?.challenges.iter().find_map(|challenge| challenge.error.clone())
        {
            return Err(problem.into());
        }
    }
    Err(Error::Other("the authority has refused the order without a reason".into()))
}
