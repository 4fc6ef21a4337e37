//! Keeps the identity of this host current: asks for a certificate, and follows its role and the gossip key.
//!
//! A server asks its own store first. An agent of a secure cluster always has one question waiting at a
//! server. An agent of any other cluster asks only now and then, and when `portolan secure` wakes it.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::model::{Feature, Unavailable};
use base::time;
use client::{Backend as _, Client, Enrolled, GossipKey, Grant, Remote, Role, Standing, Transport};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::certificate::{Authority, Claim};
use super::identity::Identity;
use super::keys::Statement;
use super::registry::Stage;
use super::report::Problem;

/// The pause after an error, or while no server is known. It doubles up to [`REJECTED_PAUSE`].
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The pause after a refusal, whose cause may pass.
const REJECTED_PAUSE: Duration = Duration::from_secs(2);
/// How often an agent of a cluster that is not secure asks whether that has changed.
const OPEN_PAUSE: Duration = Duration::from_mins(5);
/// How long all other hosts get to install a new gossip key, and then to begin to use it.
const INSTALL_TIME: Duration = Duration::from_millis(500);
const USE_TIME: Duration = Duration::from_millis(600);
/// A clock that differs by more is reported, in minutes.
const CLOCK_MINUTES_MAX: u64 = 10;

/// The task that keeps an identity current.
pub struct Follower<T> {
    /// The identity.
    pub identity: Identity,
    /// The replica of this process, on a server.
    pub local: Option<Client>,
    /// The other servers.
    pub remote: Remote<T>,
    /// Makes the task ask at once.
    pub wake: Arc<Notify>,
}

/// When to ask again.
enum Next {
    /// At once, for an answer that differs from the last.
    AtChange,
    After(Duration),
}

impl<T: Transport> Follower<T> {
    /// Never returns. The future may be dropped at any time: each file is replaced as a whole, and a
    /// replacement of the gossip key begins anew at the next start.
    pub async fn run(self) {
        let (mut known, mut retry) = (None, RETRY_PAUSE);
        loop {
            let epoch = self.identity.epoch();
            let next = match self.ask(known.take()).await {
                Ok(enrolled) => {
                    retry = RETRY_PAUSE;
                    let (next, problem) = self.take(&enrolled.standing).await;
                    self.report(problem.into_iter().chain(self.clock_problem(&enrolled)).collect());
                    // The server has to see a new certificate.
                    let is_same = matches!(next, Next::AtChange) && epoch == self.identity.epoch();
                    known = is_same.then_some(enrolled.version);
                    next
                }
                Err(error) => {
                    self.note_failure(&error);
                    retry = REJECTED_PAUSE.min(retry * 2);
                    Next::After(retry)
                }
            };
            if let Next::After(pause) = next {
                let pause = pause + time::jitter(pause, 4, time::random());
                let woken = async {
                    tokio::select! {
                        () = self.wake.notified() => {}
                        () = self.servers_changed(pause) => {}
                    }
                };
                drop(timeout(pause, woken).await);
            }
        }
    }

    /// Ends a short pause when a request may succeed. A long one goes on, or each restart of a server
    /// would bring questions from all agents.
    async fn servers_changed(&self, pause: Duration) {
        match &self.local {
            _ if pause >= OPEN_PAUSE => std::future::pending().await,
            Some(local) => local.leader_changed().await,
            None => self.remote.leader_changed().await,
        }
    }

    async fn ask(&self, known: Option<u64>) -> Result<Enrolled, Unavailable> {
        if let Some(local) = &self.local {
            match local.enrol(self.identity.enrolment(known)).await {
                Err(_) if self.identity.stage() != Stage::Open || self.is_outside(local).await => {}
                answer => return answer,
            }
        }
        if self.identity.claim().is_none() && !self.remote.supports(Feature::Identities) {
            // Servers of an earlier version would log the question as an error.
            return Ok(Enrolled {
                standing: Standing::Open,
                version: 0,
                clock: time::wall_seconds(),
            });
        }
        // A server that waited at another one would not notice that its own store answers again.
        let known = known.filter(|_| self.local.is_none());
        let mut enrolled =
            self.remote.enrol(self.identity.enrolment(known), &self.identity.servers()).await?;
        if self.local.is_some() {
            enrolled.version = 0;
        }
        Ok(enrolled)
    }

    /// Whether no leader has added this server, perhaps because it lacks an identity.
    async fn is_outside(&self, local: &Client) -> bool {
        let has_servers = local.status().await.is_ok_and(|status| !status.servers.is_empty());
        !has_servers && self.remote.supports(Feature::Identities)
    }

    async fn take(&self, standing: &Standing) -> (Next, Option<Problem>) {
        let options = &self.identity.inner.options;
        let later = Next::After(REJECTED_PAUSE);
        // Only a server's own store is asked with a wait.
        let is_served = self.local.as_ref().is_none_or(|it| it.last_contact() < REJECTED_PAUSE);
        let at_change = if is_served { Next::AtChange } else { Next::After(REJECTED_PAUSE / 4) };
        let disk = |error: io::Error| Problem::Disk(error.to_string());
        match standing {
            Standing::Open => {
                let expects = options.authority.is_some() || options.join_file.is_some();
                let expects = expects || options.authority_file.is_some();
                let next = match &self.local {
                    Some(_) if is_served => Next::AtChange,
                    None if !expects => Next::After(OPEN_PAUSE),
                    _ => later,
                };
                (next, expects.then_some(Problem::NotSecure))
            }
            Standing::NeedsKey => match self.identity.change(|_| {}) {
                Ok(()) => (Next::After(Duration::ZERO), None),
                Err(error) => (later, Some(disk(error))),
            },
            Standing::Waiting => (at_change, Some(Problem::Waiting(options.name.clone()))),
            Standing::Rejected(why) => (later, Some(Problem::Rejected(*why))),
            Standing::Member(grant) if !self.trusts(grant) => {
                (later, Some(Problem::OtherAuthority))
            }
            Standing::Member(grant) => match self.accept(grant).await {
                Ok(()) => {
                    let is_agent = self.identity.claim().is_some_and(|it| it.role == Role::Agent);
                    let waits = options.is_server && is_agent;
                    (at_change, waits.then(|| Problem::NotPromoted(options.name.clone())))
                }
                Err(error) => (later, Some(disk(error))),
            },
        }
    }

    /// Whether the authority is the one that this host has, or the one that its join line vouches for. A
    /// host without either takes the first.
    fn trusts(&self, grant: &Grant) -> bool {
        let Some(offered) = Authority::fingerprint_in(&grant.authority) else { return false };
        let own = self.identity.current().tls.map(|tls| tls.authority.clone());
        if let Some(expected) = own.or_else(|| self.identity.inner.options.authority.clone()) {
            return offered == expected;
        }
        let vouched = Statement::Authority { fingerprint: &offered };
        let secret = self.identity.inner.secrets.lock().join.clone();
        secret.is_none_or(|secret| vouched.is_proved(&secret, &grant.authority_proof))
    }

    async fn accept(&self, grant: &Grant) -> io::Result<()> {
        let own = self.identity.claim();
        let is_newer = |certificate: &&Vec<u8>| {
            let offered = Claim::read(certificate).map(|claim| claim.generation);
            offered > own.as_ref().map(|claim| claim.generation)
        };
        let certificate = grant.certificate.as_ref().filter(is_newer);
        // Any holder of the gossip key can send the first answer, which comes without TLS.
        let number = match (&own, certificate) {
            (None, None) => return Err(io::Error::other("the answer has no certificate")),
            (None, Some(_)) => {
                self.identity.inner.is_number_unproved.store(true, Ordering::Relaxed);
                grant.gossip.number
            }
            // The key comes first: a removed host must not gain time from a slow disk.
            (Some(_), _) => self.replace_gossip_key(&grant.gossip).await?,
        };
        let is_invited = own.is_none() && self.identity.inner.secrets.lock().join.is_none();
        self.identity.change(|saved| {
            if let Some(certificate) = certificate {
                saved.set_certificates(&grant.authority, certificate);
            }
            // A server that lags must not reopen a cluster.
            saved.is_converting = grant.is_converting && (saved.is_converting || is_invited);
            saved.gossip_number = number;
            saved.servers.clone_from(&grant.servers);
        })?;
        if let Some(claim) = certificate.and(self.identity.claim()) {
            tracing::info!(role = %claim.role, claim.generation, "this host has a new certificate");
        }
        self.identity.forget_secrets();
        // Only an answer over TLS has no certificate.
        self.identity.inner.is_confirmed.fetch_or(grant.certificate.is_none(), Ordering::Relaxed);
        Ok(())
    }

    /// Returns the number of the key that is in use afterwards.
    async fn replace_gossip_key(&self, GossipKey { number, key }: &GossipKey) -> io::Result<u64> {
        let (keyring, last) = (self.identity.keyring(), self.identity.current().gossip_number);
        // Without TLS there is no key, and the server has accepted the present one.
        // A cluster that configured certificates have formed may gossip without a key.
        if *number > last && !key.0.is_empty() && !keyring.keys().is_empty() {
            if keyring.keys() != std::slice::from_ref(&key.0) {
                keyring.begin_replacement(&key.0).map_err(io::Error::other)?;
                sleep(INSTALL_TIME).await;
                keyring.use_key(&key.0).map_err(io::Error::other)?;
                sleep(USE_TIME).await;
            }
            keyring.finish_replacement(&key.0).map_err(io::Error::other)?;
            tracing::info!("replaced the gossip key");
        }
        // The first answer over TLS corrects a number that came without.
        let is_unproved = self.identity.inner.is_number_unproved.swap(false, Ordering::Relaxed);
        Ok(if is_unproved { *number } else { last.max(*number) })
    }

    fn clock_problem(&self, enrolled: &Enrolled) -> Option<Problem> {
        let minutes = time::wall_seconds().abs_diff(enrolled.clock) / 60;
        let counts = minutes > CLOCK_MINUTES_MAX && self.identity.stage() != Stage::Open;
        counts.then_some(Problem::Clock(minutes))
    }

    /// A known cause stays, because it may be the reason why no server answers.
    fn note_failure(&self, error: &Unavailable) {
        if let Unavailable::Denied(why) = error {
            return self.report(vec![Problem::Unconfirmed(why.clone())]);
        }
        let mut problems = self.identity.inner.problems.lock();
        problems.retain(|problem| !matches!(problem, Problem::Unconfirmed(_)));
        if let Unavailable::NotApplied(why) = error
            && problems.is_empty()
            && self.identity.stage() != Stage::Open
        {
            problems.push(Problem::Unconfirmed(why.clone()));
        }
    }

    fn report(&self, new: Vec<Problem>) {
        let mut problems = self.identity.inner.problems.lock();
        for problem in new.iter().filter(|new| !problems.iter().any(|it| it.kind() == new.kind())) {
            tracing::warn!("{problem}");
        }
        *problems = new;
    }
}
