//! What operators do with links.

use std::time::Duration;

use base::model::{MemberStatus, host_port};
use base::time;
use client::Secret;
use futures::future::join_all;
use tokio::net::lookup_host;

use crate::admission::Reason;
use crate::announcement::is_name;
use crate::dial::Attempt;
use crate::error::LinkError;
use crate::handle::Datacenters;
use crate::limits::{DATACENTERS_MAX, REQUEST_TIME_MAX, SERVERS_MAX};
use crate::line::{DEFAULT_PORT, Line, join_targets, with_port};
use crate::messages::{LinkMessage, to_json};
use crate::records::{
    Dismissal, Format, INVITATIONS, Invited, LINKS, Link, Records, UNLINKED, Unlinked,
};
use crate::sites::wan_name;
use crate::state::Target;
use crate::wire::{Proof, Refusal};

/// How long an invitation can be used.
const INVITATION_LIFE: Duration = Duration::from_hours(1);
/// For how long `link` and `join` begin anew while one side has no leader.
const PATIENCE: Duration = Duration::from_secs(20);
/// How long `join` waits for the addresses of a name.
const RESOLVE_TIME_MAX: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Lets one other datacenter link with this one.
#[derive(Clone, Debug)]
pub struct Invitation {
    /// The argument of [`Datacenters::link`] at the other datacenter.
    pub line: Secret,
    /// The addresses that the other side will dial.
    pub addresses: Vec<String>,
    /// How long it can be used.
    pub valid_for: Duration,
}

impl Datacenters {
    /// Makes an invitation. Each address is `HOST` or `HOST:PORT`; without any, those of the servers are used.
    /// It admits only the datacenter `guest`, or else any but the primary.
    ///
    /// # Errors
    ///
    /// The name or an address is invalid, no server accepts links, or the store is not available.
    pub async fn invite(
        &self,
        guest: Option<&str>,
        addresses: &[String],
    ) -> Result<Invitation, LinkError> {
        let guest = guest.map(str::to_ascii_lowercase);
        if let Some(name) = &guest
            && (!is_name(name) || *name == self.inner.options.datacenter)
        {
            return Err(LinkError::BadName(name.clone()));
        }
        let (inner, addresses) = (&self.inner, self.public_addresses(addresses)?);
        let key = inner.own_key().await?.public();
        let (now, id) = (time::wall_seconds(), format!("{:016x}", time::random()));
        let (secret, expires) = (access::random_secret(), now + INVITATION_LIFE.as_secs());
        let record = Invited { format: Format, secret, expires, guest, used_by: None };
        let invitations = inner.collection(INVITATIONS);
        let plan = |records: &Records| {
            let expired =
                records.invitations.iter().filter(|(_, stored)| stored.value.expires <= now);
            let mut operations: Vec<_> = expired.map(|(id, _)| invitations.remove(id)).collect();
            if records.invitations.len() - operations.len() >= DATACENTERS_MAX {
                return Err(LinkError::TooMany {
                    what: "invitations in one hour",
                    most: DATACENTERS_MAX,
                });
            }
            operations.push(invitations.set(&id, &record));
            Ok(operations)
        };
        inner.change(plan).await?;
        let line = Line { key, secret: record.secret, addresses };
        Ok(Invitation {
            line: line.encode(),
            addresses: line.addresses,
            valid_for: INVITATION_LIFE,
        })
    }

    /// Links with the datacenter that has made this invitation, and returns its name. From then on, requests pass
    /// in both directions.
    ///
    /// # Errors
    ///
    /// The line is invalid, the other side does not answer, or one side refuses.
    pub async fn link(&self, line: &str) -> Result<String, LinkError> {
        self.link_by(line, true).await
    }

    /// The same, unless the other side would become the primary datacenter. The invitation stays valid then.
    ///
    /// # Errors
    ///
    /// [`LinkError::NewPrimary`], or those of [`Self::link`].
    pub async fn link_unless_primary(&self, line: &str) -> Result<String, LinkError> {
        self.link_by(line, false).await
    }

    async fn link_by(&self, line: &str, accepts_primary: bool) -> Result<String, LinkError> {
        let Line { key, secret, addresses } = Line::parse(line)?;
        let (proof, reason) = (Proof::Invitation(secret), Reason::LinkHere);
        self.connect(&Attempt {
            addresses: &addresses,
            name: None,
            pinned: Some(&key),
            proof,
            reason,
            accepts_primary,
        })
        .await
    }

    /// Carries out an operator's `join -wan`, which also ends an [`unlink`](Self::unlink) of that datacenter here.
    /// For a server of this cluster it does nothing, because all servers often have the same list of addresses.
    ///
    /// # Errors
    ///
    /// The address is invalid, the other side does not answer, or one side refuses.
    pub async fn join(&self, address: &str) -> Result<(), LinkError> {
        self.join_for(address, Reason::JoinHere).await
    }

    /// The same for an address from the configuration, which never ends an `unlink`.
    ///
    /// # Errors
    ///
    /// See [`Self::join`].
    pub async fn retry_join(&self, address: &str) -> Result<(), LinkError> {
        self.join_for(address, Reason::AutomaticJoin).await
    }

    /// Takes all rights from a datacenter, also from one that is reached through another.
    ///
    /// # Errors
    ///
    /// The name is unknown, or the store is not available.
    pub async fn unlink(&self, name: &str) -> Result<(), LinkError> {
        let inner = &self.inner;
        let plan = |records: &Records| {
            let site = records.topology.sites.get(name);
            let key =
                site.ok_or_else(|| LinkError::UnknownDatacenter(name.to_owned()))?.key.clone();
            let invitations = records.invitations.keys().cloned().collect();
            Ok(vec![
                inner.collection::<Link>(LINKS).remove(name),
                inner
                    .collection(UNLINKED)
                    .set(name, &Unlinked { format: Format, key, invitations }),
            ])
        };
        inner.change(plan).await?;
        tracing::info!(datacenter = name, "unlinked a datacenter");
        // A slow server must have ended the rights too when the command returns.
        inner.inform_servers_within(REQUEST_TIME_MAX).await;
        Ok(())
    }

    /// Shows the failed server `NODE.DATACENTER` of another datacenter as left, or with `prune` not at all.
    /// Returns whether there is such a server. One that is alive stays so.
    ///
    /// # Errors
    ///
    /// The store is not available.
    pub async fn force_leave(&self, member: &str, prune: bool) -> Result<bool, LinkError> {
        let (inner, records) = (&self.inner, self.inner.records());
        let Some((_, name)) = member.rsplit_once('.') else { return Ok(false) };
        let servers =
            records.topology.servers(name, matches!(inner.target(name), Some(Target::Up(_))));
        let server = servers.iter().find(|server| wan_name(server) == member);
        let source = records.topology.source(name);
        let Some((server, link)) = server.zip(records.topology.links.get(source)) else {
            return Ok(false);
        };
        if server.status != MemberStatus::Alive {
            let dismissal = Dismissal { generation: server.generation, is_pruned: prune };
            let dismiss = |link: &mut Link| {
                link.dismissed.insert(member.to_owned(), dismissal);
            };
            inner.edit_link(source, &link.key, dismiss).await?;
        }
        Ok(true)
    }

    fn public_addresses(&self, given: &[String]) -> Result<Vec<String>, LinkError> {
        let (mut servers, problem) = (self.own_servers(), self.port_problem());
        servers.retain(|server| {
            let is_closed = problem.is_some() && server.name == self.inner.options.node;
            server.port != 0 && server.status != MemberStatus::Left && !is_closed
        });
        let Some(first) = servers.first() else {
            return Err(LinkError::NoPort(
                problem.unwrap_or_else(|| "ports.serf_wan is off".to_owned()),
            ));
        };
        match given.len() {
            0 => Ok(servers.iter().map(|server| host_port(&server.address, server.port)).collect()),
            1..=SERVERS_MAX => given.iter().map(|address| with_port(address, first.port)).collect(),
            _ => Err(LinkError::TooMany { what: "addresses in an invitation", most: SERVERS_MAX }),
        }
    }

    async fn join_for(&self, address: &str, reason: Reason) -> Result<(), LinkError> {
        // Consul accepts the name of the node in front, as in `s2.dc2/10.0.0.2`.
        let address = address.split_once('/').map_or(address, |(_, address)| address);
        let address = with_port(address, DEFAULT_PORT)?;
        // If the name can't be resolved, the attempt to dial it reports that.
        let found = tokio::time::timeout(RESOLVE_TIME_MAX, lookup_host(address.clone())).await;
        let targets = join_targets(address, found.into_iter().flatten().flatten());
        let joins: Vec<_> =
            targets.into_iter().map(|target| self.join_one(target, reason.clone())).collect();
        // As in Consul, one address that answers is enough.
        let results = join_all(joins).await;
        if results.iter().any(Result::is_ok) {
            return Ok(());
        }
        results.into_iter().next().unwrap_or(Err(LinkError::NoAddress))
    }

    async fn join_one(&self, address: String, reason: Reason) -> Result<(), LinkError> {
        let is_own = self.own_servers().iter().any(|server| {
            server.status == MemberStatus::Alive
                && host_port(&server.address, server.port) == address
        });
        if is_own {
            return Ok(());
        }
        let attempt = Attempt {
            addresses: &[address],
            name: None,
            pinned: None,
            proof: Proof::Shared,
            reason,
            accepts_primary: true,
        };
        match self.connect(&attempt).await {
            Ok(_) | Err(LinkError::Refused(Refusal::Itself)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn connect(&self, attempt: &Attempt<'_>) -> Result<String, LinkError> {
        let until = time::now() + PATIENCE;
        loop {
            match Box::pin(self.connect_once(attempt)).await {
                Err(error) if error.is_transient() && time::now() < until => {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                ended => return ended,
            }
        }
    }

    async fn connect_once(&self, attempt: &Attempt<'_>) -> Result<String, LinkError> {
        let inner = &self.inner;
        inner.update();
        // A wrong address is reported without waiting for the first leader.
        if inner.records().index.is_none()
            && let Err(
                error @ (LinkError::Unreachable { .. } | LinkError::Refused(Refusal::Itself)),
            ) = inner.reach(attempt).await
        {
            return Err(error);
        }
        let records = inner.refresh().await?;
        inner.check_version(&records)?;
        if records.key.as_ref().is_some_and(|key| attempt.pinned == Some(&key.public())) {
            return Err(Refusal::Itself.into());
        }
        let reached = inner.reach(attempt).await?;
        if !attempt.accepts_primary {
            inner.refuse_new_primary(&reached)?;
        }
        let held = inner.complete(attempt, reached).await?;
        let message = LinkMessage::Confirm(to_json(&inner.announcement(&held.way.link)));
        let confirmed =
            async { inner.receive_announcement(&held, &held.send(&message).await?).await };
        if !matches!(tokio::time::timeout(REQUEST_TIME_MAX, confirmed).await, Ok(Ok(()))) {
            return Err(LinkError::Unconfirmed);
        }
        inner.inform_servers().await;
        Ok(held.way.link.clone())
    }
}
