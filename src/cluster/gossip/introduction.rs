//! Tells a host that is about to join how the cluster sees it: from which address its connections come, and at
//! which addresses it can be reached.
//!
//! The question travels as JSON in the name of an [`ExchangeRequest::id_query`], and the answer as the text of a
//! refusal. So a member of an earlier version sees a harmless query, and neither logs nor stores anything.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use base::model::{Member, MemberStatus};
use base::reach::{Detours, Reach};
use base::seal::{Keyring, Streams};
use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use serde::{Deserialize, Serialize};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use uuid::Uuid;

use super::call::connect;
use super::exchange;
use super::handle::{Inner, LABEL};
use super::identity::Identity;
use super::merge::{ExchangeReply, ExchangeRequest, WantedProfiles};

/// How long a connection may take until its address counts as unreachable.
const CONNECT_MAX: Duration = Duration::from_secs(3);
/// How long the rest of a call may take. A question includes the calls back.
const CALL_BACK_MAX: Duration = Duration::from_secs(3);
const QUESTION_MAX: Duration = Duration::from_secs(10);
/// Maximum number of addresses that a newcomer may have tried.
const ADDRESSES_MAX: usize = 4;
/// Maximum number of sites, and of releases, that an answer has a member of.
const SITES_MAX: usize = 256;
/// Maximum number of calls that a newcomer answers at once, and the maximum length of each.
const CALLS_MAX: usize = 64;
const CALL_BYTES_MAX: u32 = 64 * 1024;

#[derive(Serialize, Deserialize)]
pub(super) struct Question {
    /// The addresses at which the caller wants to be called back, besides the one that it comes from.
    addresses: Vec<IpAddr>,
    /// Its port for gossip. `None` if it wants no call.
    port: Option<u16>,
}

/// What a member answers to a host that is about to join.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Introduction {
    /// The member that answers.
    pub member: Member,
    /// The address from which the question has come.
    pub observed: IpAddr,
    /// The name of the host that has answered at each address that was tried.
    pub reached: BTreeMap<IpAddr, String>,
    /// The servers, a living member of each other site, and a member of each release.
    pub others: Vec<Member>,
}

/// A host that is about to join.
pub struct Newcomer {
    member: Member,
    streams: Streams,
}

impl Newcomer {
    /// `port` is the host's port for gossip.
    pub fn new(name: String, datacenter: String, port: u16, keyring: Keyring) -> Self {
        let member = Member {
            id: String::new(),
            name,
            address: String::new(),
            port,
            server_port: 0,
            datacenter,
            expect: 0,
            bootstrapped: false,
            tags: BTreeMap::new(),
            status: MemberStatus::Alive,
            generation: 0,
            raft: 0,
        };
        Self { member, streams: Streams::new(keyring, LABEL) }
    }

    /// Asks the member at `address` how it sees this host, and lets it try the `own` addresses. `None` if that
    /// member runs an earlier version.
    ///
    /// # Errors
    ///
    /// If no member with the same key answers there.
    pub async fn introduce(
        &self,
        address: SocketAddr,
        own: &[IpAddr],
    ) -> io::Result<Option<Introduction>> {
        let question = Question { addresses: own.to_vec(), port: Some(self.member.port) };
        ask(&self.streams, &self.member.datacenter, address, &question).await
    }

    /// The name of the member that answers at this address.
    pub async fn name_at(&self, address: SocketAddr) -> Option<String> {
        name_at(&self.streams, &self.member.datacenter, address).await
    }

    /// Answers the calls back until this future is dropped. An agent that runs already does so itself.
    pub async fn answer_calls(&self, listener: TcpListener) {
        let mut calls = FuturesUnordered::new();
        loop {
            tokio::select! {
                accepted = listener.accept(), if calls.len() < CALLS_MAX => {
                    let call = accepted.map(|(stream, _)| timeout(CALL_BACK_MAX, self.answer(stream)));
                    calls.extend(call);
                }
                Some(_) = calls.next() => {}
            }
        }
    }

    async fn answer(&self, stream: TcpStream) -> io::Result<()> {
        let from = stream.peer_addr()?.ip().to_canonical();
        let mut halves = self.streams.accept(stream).await?;
        let request = exchange::receive_within(&mut halves, CALL_BYTES_MAX).await?;
        question(&request).ok_or(io::ErrorKind::Unsupported)?;
        exchange::send(&mut halves, &Introduction::new(&self.member, from).to_reply()).await
    }
}

impl Introduction {
    fn new(member: &Member, observed: IpAddr) -> Self {
        Self { member: member.clone(), observed, reached: BTreeMap::new(), others: Vec::new() }
    }

    fn to_reply(&self) -> ExchangeReply {
        ExchangeReply::Refused(serde_json::json!(self).to_string())
    }
}

/// The question in a request, if it has one.
pub(super) fn question(request: &ExchangeRequest) -> Option<Question> {
    request.from().id.is_nil().then(|| serde_json::from_str(&request.name).ok())?
}

pub(super) async fn answer(inner: &Inner, question: Question, from: IpAddr) -> ExchangeReply {
    let me = &inner.options.me;
    let mut introduction = Introduction::new(me, from);
    // Without a key, any stranger could make this member open connections.
    let port = question.port.filter(|_| inner.options.keyring.is_required());
    let Some(port) = port else { return introduction.to_reply() };
    let addresses: BTreeSet<_> =
        question.addresses.into_iter().take(ADDRESSES_MAX).chain([from]).collect();
    let calls = addresses.into_iter().map(|address| async move {
        Some((address, name_at(&inner.streams, &me.datacenter, (address, port).into()).await?))
    });
    introduction.reached = join_all(calls).await.into_iter().flatten().collect();
    let members = inner.members.borrow().clone();
    let mut sites = BTreeSet::new();
    let mut releases = BTreeSet::new();
    for member in members.iter().filter(|member| member.status != MemberStatus::Left) {
        let site = Reach::of(member).and_then(|reach| reach.site);
        let site = site.filter(|_| member.status == MemberStatus::Alive);
        let is_first = site.is_some_and(|site| sites.len() < SITES_MAX && sites.insert(site));
        let is_of_new_release =
            releases.len() < SITES_MAX && releases.insert(member.tags.get("portolan"));
        if is_first || is_of_new_release || member.is_server() {
            introduction.others.push(Member::clone(member));
        }
    }
    introduction.to_reply()
}

async fn name_at(streams: &Streams, datacenter: &str, address: SocketAddr) -> Option<String> {
    let question = Question { addresses: Vec::new(), port: None };
    Some(ask(streams, datacenter, address, &question).await.ok()??.member.name)
}

async fn ask(
    streams: &Streams,
    datacenter: &str,
    address: SocketAddr,
    question: &Question,
) -> io::Result<Option<Introduction>> {
    let stream = timeout(CONNECT_MAX, connect(&address.to_string(), &Detours::default())).await??;
    stream.set_nodelay(true)?;
    let nobody = Identity { generation: 0, address: stream.local_addr()?, id: Uuid::nil() };
    let request =
        ExchangeRequest::id_query(nobody, serde_json::to_string(question)?, datacenter.to_owned());
    let call = async {
        let mut halves = streams.connect(stream).await?;
        match exchange::request(&mut halves, &request).await? {
            ExchangeReply::Refused(text) => Ok(serde_json::from_str(&text).ok()),
            ExchangeReply::Accepted(_) => {
                exchange::finish(&mut halves, &WantedProfiles(Vec::new())).await.map(|()| None)
            }
        }
    };
    timeout(if question.port.is_some() { QUESTION_MAX } else { CALL_BACK_MAX }, call).await?
}
