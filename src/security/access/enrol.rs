//! Decides what a server does when a host asks for its standing (pure).

use base::limits::{FIRST_SERVERS, HOSTS_WAITING_MAX, NAME_BYTES_MAX};
use client::{Enrolment, GossipKey, Grant, Rejection, Role, Standing};

use super::certificate::{Claim, NAMES_MAX};
use super::keys::{PublicKey, Statement};
use super::registry::{ClusterRecord, Edit, HostRecord, Presented, Registry, State};

/// The length of a UUID as text.
const ID_BYTES: usize = 36;
const DNS_NAME_BYTES_MAX: usize = 255;

/// What the server does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// It sends this answer. The caller adds the addresses of the servers to a grant.
    Answer(Standing),
    /// It makes this change, and decides again.
    Write(Edit),
}

/// `is_alive` says whether gossip reports the member with a node id as alive.
pub fn enrol(
    registry: &Registry,
    presented: &Presented,
    request: &Enrolment,
    is_alive: &dyn Fn(&str) -> bool,
) -> Step {
    let Some(cluster) = registry.cluster() else { return Step::Answer(Standing::Open) };
    if request.key.is_empty() {
        return Step::Answer(Standing::NeedsKey);
    }
    let case = Case { registry, cluster, request, is_alive };
    let step = case.check_form().and_then(|()| match presented {
        Presented::Certificate(claim) => case.with_certificate(claim),
        Presented::GossipKey { .. } => case.without_certificate(None),
        Presented::Vouched(role) => case.without_certificate(Some(*role)),
        Presented::Applicant { .. } => case.without_certificate(Some(Role::Agent)),
    });
    step.unwrap_or_else(|why| Step::Answer(Standing::Rejected(why)))
}

/// Whether a name can be a part of a key, between two slashes.
pub(super) fn is_valid_name(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && !name.contains(|it: char| it == '/' || it.is_control())
}

struct Case<'a> {
    registry: &'a Registry,
    cluster: &'a ClusterRecord,
    request: &'a Enrolment,
    is_alive: &'a dyn Fn(&str) -> bool,
}

impl Case<'_> {
    fn check_form(&self) -> Result<(), Rejection> {
        let Enrolment { id, name, key, names, .. } = self.request;
        let is_of_id = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f' | b'-');
        if id.len() != ID_BYTES || !id.bytes().all(is_of_id) || !is_valid_name(name) {
            return Err(Rejection::InvalidName);
        }
        if names.len() > NAMES_MAX || names.iter().any(|name| name.len() > DNS_NAME_BYTES_MAX) {
            return Err(Rejection::InvalidName);
        }
        PublicKey::parse(key).map(drop).ok_or(Rejection::OtherKey)
    }

    fn with_certificate(&self, claim: &Claim) -> Result<Step, Rejection> {
        if (&claim.id, &claim.key) != (&self.request.id, &self.request.key) {
            return Err(Rejection::OtherKey);
        }
        let name = self.request.name.clone();
        let Some(record) = self.registry.listed(claim) else {
            let known = self.registry.host(&claim.id).cloned().unwrap_or_default();
            let record = known.changed(State::Member, claim.role);
            let (key, generation) = (claim.key.clone(), claim.generation);
            return self.admit(HostRecord { name, key, generation, has_connected: true, ..record });
        };
        if record.state != State::Member {
            return Err(Rejection::Removed);
        }
        if record.key != claim.key {
            return Err(Rejection::OtherKey);
        }
        // A member could report the other one as failed, to get its records.
        if record.name != name && self.registry.holder(&name, &claim.id).is_some() {
            return Err(Rejection::NameTaken);
        }
        if record.name != name || !record.has_connected || record.names != self.request.names {
            return self.admit(HostRecord { name, has_connected: true, ..record.clone() });
        }
        Ok(self.grant(record, Some(claim)))
    }

    /// `vouched` is the highest role to which a configured authority entitles the host.
    fn without_certificate(&self, vouched: Option<Role>) -> Result<Step, Rejection> {
        let Enrolment { id, name, key, wants_server, proof, .. } = self.request;
        let record = self.registry.host(id).cloned().unwrap_or_default();
        let with = |state, role| HostRecord {
            name: name.clone(),
            key: key.clone(),
            has_connected: false,
            ..record.changed(state, role)
        };
        match record.state {
            State::Member if record.key == *key => return Ok(self.grant(&record, None)),
            // Its certificate proves that it is a server, so it may replace a predecessor.
            _ if *wants_server && vouched == Some(Role::Server) => {
                let record = with(State::Member, Role::Server);
                return self.admit(HostRecord { has_connected: true, ..record });
            }
            State::Member => return Err(Rejection::OtherKey),
            State::Invited if vouched.is_some() => {
                return self.admit(with(State::Member, Role::Agent));
            }
            State::Invited => return self.admit(with(State::Member, record.role)),
            State::Waiting | State::Removed => {}
        }
        if vouched.is_some() {
            return self.admit(with(State::Member, Role::Agent));
        }
        if !proof.is_empty() {
            let statement = Statement::Host { id, name, key, wants_server: *wants_server };
            if !statement.is_proved(&self.cluster.join_secret, proof) {
                return Err(Rejection::WrongSecret);
            }
            let servers = self.registry.hosts().filter(|(_, host)| host.was_server).count();
            let role =
                if *wants_server && servers < FIRST_SERVERS { Role::Server } else { Role::Agent };
            return self.admit(with(State::Member, role));
        }
        let waiting = self.registry.hosts().filter(|(_, host)| host.state == State::Waiting);
        match record.state {
            // Nobody may swap the key that an administrator is about to approve.
            State::Waiting if record.key != *key => Err(Rejection::OtherKey),
            State::Waiting if record.name == *name => Ok(Step::Answer(Standing::Waiting)),
            _ if waiting.count() >= HOSTS_WAITING_MAX => Err(Rejection::TooManyWaiting),
            _ => Ok(self.write(vec![(id.clone(), with(State::Waiting, Role::Agent))])),
        }
    }

    fn admit(&self, mut record: HostRecord) -> Result<Step, Rejection> {
        // Only a higher generation makes a host take a new certificate.
        if record.names != self.request.names {
            record.names.clone_from(&self.request.names);
            record.generation += 1;
        }
        let hosts = with_name(self.registry, &self.request.id, record, self.is_alive);
        hosts.map(|hosts| self.write(hosts)).ok_or(Rejection::NameTaken)
    }

    fn write(&self, hosts: Vec<(String, HostRecord)>) -> Step {
        Step::Write(Edit { cluster: self.cluster.clone(), hosts })
    }

    /// `presented` is the certificate of the connection, if it has TLS.
    fn grant(&self, record: &HostRecord, presented: Option<&Claim>) -> Step {
        let (authority, claim) = (self.cluster.authority(), record.claim(&self.request.id));
        let vouched = Statement::Authority { fingerprint: &authority.fingerprint() };
        let gossip = match presented {
            Some(_) => self.cluster.gossip.clone(),
            None => GossipKey { number: self.cluster.gossip.number, ..GossipKey::default() },
        };
        let issue = || authority.issue_with(&claim, &record.names);
        Step::Answer(Standing::Member(Box::new(Grant {
            authority: authority.certificate(),
            authority_proof: vouched.prove(&self.cluster.join_secret),
            certificate: (presented != Some(&claim)).then(issue).flatten(),
            is_converting: self.cluster.is_converting,
            gossip,
            servers: Vec::new(),
        })))
    }
}

/// The changes that give a host its name. A host that was installed anew takes the name of its
/// predecessor, unless that one is alive, or is a server and the new one is not.
pub(super) fn with_name(
    registry: &Registry,
    id: &str,
    record: HostRecord,
    is_alive: &dyn Fn(&str) -> bool,
) -> Option<Vec<(String, HostRecord)>> {
    let mut hosts = Vec::new();
    if let Some((other_id, other)) = registry.holder(&record.name, id) {
        // Only a certificate proves that a host is a server.
        if is_alive(other_id)
            || (other.is_server() && !(record.is_server() && record.has_connected))
        {
            return None;
        }
        hosts.push((other_id.to_owned(), other.changed(State::Removed, other.role)));
    }
    hosts.push((id.to_owned(), record));
    Some(hosts)
}
