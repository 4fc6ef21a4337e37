//! Asks all hosts to test their ways to each other, and collects what they have found.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::exchange::EXCHANGE_MAX;
use super::records::{Finding, Peer, Request, findings_prefix, request_key};
use super::report::CheckReport;
use crate::model::{
    Command, KvOp, KvVerb, Member, MemberStatus, Query, ReadOptions, Reply, SessionId,
};
use crate::overlay::directory::{Directory, DirectoryError, entries, json, parse};
use crate::overlay::lease::new_lease;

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
                "no host takes part in networks yet: start the agents with -docker, and create a \
                 network with \"portolan network create NAME\""
                    .to_owned(),
            ));
        }
        if hosts.len() > HOSTS_MAX {
            let why =
                format!("{} hosts are too many for a check; it can test {HOSTS_MAX}", hosts.len());
            return Err(DirectoryError::Refused(why));
        }
        let mtu = hosts.iter().map(|(_, host)| host.mtu).min().unwrap_or_default();
        let hosts = hosts.into_iter().map(|(name, host)| Peer { name, address: host.address });
        let hosts = hosts.collect();
        let create = Command::SessionCreate(new_lease("check of the networks", host));
        let lease = match self.client().write(create).await?.reply {
            Reply::Session(lease) => lease,
            other => {
                let why = format!("the store refuses a lease for the check: {other:?}");
                return Err(DirectoryError::Refused(why));
            }
        };
        let request = Request { lease, mtu, hosts };
        let alive = members.iter().filter(|member| member.status == MemberStatus::Alive).count();
        let findings = self.run(&request, alive).await;
        // All records of the check disappear with its lease, which also ends by itself.
        drop(self.client().write(Command::SessionDestroy(lease)).await);
        let mut report = CheckReport::new(&request, &findings?, members);
        let mut published = self.problems().await?;
        published.retain(|problem| !report.problems.contains(problem));
        report.problems.extend(published);
        Ok(report)
    }

    async fn run(&self, request: &Request, members: usize) -> Result<BTreeMap<String, Finding>> {
        self.begin(request).await?;
        let start = Instant::now();
        let mut complete = None;
        loop {
            sleep(ASK_INTERVAL).await;
            let findings = self.findings(request.lease).await?;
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
    async fn begin(&self, request: &Request) -> Result<()> {
        let start = Instant::now();
        loop {
            let verb = KvVerb::Lock { value: json(request), flags: 0, session: request.lease };
            let command = Command::Kv(KvOp { key: request_key(), verb });
            let reply = self.client().write(command).await?.reply;
            if reply == Reply::Flag(true) {
                return Ok(());
            }
            if start.elapsed() > BUSY_MAX {
                let why = "another check of the networks runs; try again in a few seconds";
                return Err(DirectoryError::Refused(why.to_owned()));
            }
            sleep(ASK_INTERVAL).await;
            self.client().renew(request.lease).await?;
        }
    }

    async fn findings(&self, lease: SessionId) -> Result<BTreeMap<String, Finding>> {
        let prefix = findings_prefix();
        let read =
            self.client().read(Query::KvTree(prefix.clone()), ReadOptions::default()).await?;
        let entries = entries(&read.answer).into_iter().filter(|it| it.session == Some(lease));
        let findings = entries.filter_map(|entry| {
            Some((entry.key.strip_prefix(&prefix)?.to_owned(), parse(&entry)?))
        });
        Ok(findings.collect())
    }
}
