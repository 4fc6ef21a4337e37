//! Asks all hosts to test their ways to each other, and collects what they have found.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::model::{Member, MemberStatus};
use client::{Lease, LeaseError};
use tokio::time::{Instant, sleep, timeout};

use super::exchange::EXCHANGE_MAX;
use super::records::{Finding, Peer, Request};
use super::report::CheckReport;
use crate::directory::{Directory, DirectoryError, refused};
use crate::lease::lease_options;
use crate::records::ONLY;
use crate::traffic::Stage;

type Result<T> = std::result::Result<T, DirectoryError>;

/// The largest number of hosts in one check. Each host sends packets to all others.
const HOSTS_MAX: usize = 1000;
/// How often the store is asked.
const ASK_INTERVAL: Duration = Duration::from_millis(200);
/// How long a check waits for the end of another one.
const BUSY_MAX: Duration = Duration::from_secs(12);
/// How long hosts may take to answer. The lease lasts for ten seconds.
const ANSWERS_MAX: Duration = Duration::from_secs(8);
const _: () = assert!(ANSWERS_MAX.as_millis() > EXCHANGE_MAX.as_millis() + 1000);
/// How long a check waits for hosts without networks, which may say why, after all others have
/// answered.
const OTHERS_MAX: Duration = Duration::from_millis(600);

impl Directory {
    /// Lets all hosts that take part in networks test their ways to each other. `host` is this one, and
    /// `members` are the members of the cluster.
    ///
    /// # Errors
    ///
    /// If no host takes part in networks, if another check runs, or if the store can't be reached.
    pub async fn check(&self, host: &str, members: &[Arc<Member>]) -> Result<CheckReport> {
        let hosts = self.hosts().await?;
        if hosts.is_empty() {
            return Err(DirectoryError::Refused(
                "no host takes part in networks yet: start the agents with --docker, and create a \
                 network with \"portolan network create NAME\""
                    .to_owned(),
            ));
        }
        if hosts.len() > HOSTS_MAX {
            let why =
                format!("{} hosts are too many for a check; it can test {HOSTS_MAX}", hosts.len());
            return Err(DirectoryError::Refused(why));
        }
        let stage = self.stage().await?;
        let mtu = stage.mtu(hosts.iter().map(|(_, host)| host.mtu).min().unwrap_or_default());
        let hosts = hosts.into_iter().map(|(name, host)| Peer { name, address: host.address });
        let hosts = hosts.collect();
        let lease = Lease::create(self.client(), lease_options("check of the networks", host));
        let lease = lease.await.map_err(without_lease)?;
        let request =
            Request { lease: lease.id(), mtu, hosts, is_encrypted: stage >= Stage::Sending };
        let alive = members.iter().filter(|member| member.status == MemberStatus::Alive).count();
        let findings = self.run(&request, &lease, alive).await;
        // All records of the check disappear with its lease, which also ends by itself.
        drop(lease.end().await);
        let mut report = CheckReport::new(&request, &findings?, members);
        let mut published = self.problems().await?;
        published.retain(|problem| !report.problems.contains(problem));
        report.problems.extend(published);
        Ok(report)
    }

    async fn run(
        &self,
        request: &Request,
        lease: &Lease,
        members: usize,
    ) -> Result<BTreeMap<String, Finding>> {
        self.begin(request, lease).await?;
        let start = Instant::now();
        let mut complete = None;
        loop {
            sleep(ASK_INTERVAL).await;
            let all = self.findings().list().await?.into_iter();
            let own = all.filter(|(_, stored)| stored.lease() == Some(request.lease));
            let findings: BTreeMap<_, _> = own.map(|(host, stored)| (host, stored.value)).collect();
            if request.hosts.iter().all(|host| findings.contains_key(&host.name)) {
                complete.get_or_insert_with(Instant::now);
            }
            let is_complete = complete
                .is_some_and(|since| findings.len() >= members || since.elapsed() > OTHERS_MAX);
            if is_complete || start.elapsed() > ANSWERS_MAX {
                return Ok(findings);
            }
        }
    }

    /// Writes the request as soon as no other check runs.
    async fn begin(&self, request: &Request, lease: &Lease) -> Result<()> {
        let requests = self.check_request();
        // The lease ends with the check, also if the wait is dropped.
        let led = tokio::select! {
            led = timeout(BUSY_MAX, requests.lead(ONLY, request, lease)) => led,
            error = lease.keep() => Ok(Err(error)),
        };
        let busy = "another check of the networks runs; try again in a few seconds";
        led.map_err(|_elapsed| refused(busy))?.map_err(without_lease)?;
        lease.renew().await.map_err(without_lease)
    }
}

fn without_lease(error: LeaseError) -> DirectoryError {
    match error {
        LeaseError::Unavailable(error) => error.into(),
        other => refused(format!("the check can't begin: {other}")),
    }
}
