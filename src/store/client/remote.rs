//! Sends the requests of an agent without a replica to the servers.
//!
//! An agent uses one server at a time (`choice`). When that server fails, the request goes to
//! another one, as long as this is safe: a write is only sent again if the failed server surely did
//! nothing.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base::model::{Consistency, Feature, Index, MemberList, Query, ReadOptions, Unavailable};
use base::seal::Streams;
use base::{limits, time};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit, watch};
use tokio::time::Instant;

use super::backend::Backend;
use super::choice::{Choice, Failure, FailureStreak, Target, may_retry, targets};
use super::credential::Action;
use super::enrolment::{Enrolled, Enrolment};
use super::requests::{Request, Response};
use super::transport::{SendError, ServerClientOptions, Transport};

/// If a server sends nothing for this time while requests are pending, the agent sends a ping. If
/// the server then sends nothing for the same time, the agent gives up the connection. A server also
/// answers pings while it works on a request, so a request may take longer than this.
const PATIENCE: Duration = Duration::from_secs(2);
/// The pause before the next attempt when all known servers have failed.
const REST: Duration = Duration::from_millis(100);

/// The options of a [`Remote`].
#[derive(Clone, Debug)]
pub struct RemoteOptions {
    /// A number that identifies this agent to the servers; never 0.
    pub number: u64,
    /// The data center whose servers are used.
    pub datacenter: String,
    /// How connections to the servers are encrypted.
    pub streams: Streams,
    /// How long a request is retried while every server fails.
    pub hold: Duration,
    /// The wait of a blocking read that does not specify one.
    pub wait_default: Duration,
    /// Maximum wait of a blocking read.
    pub wait_max: Duration,
}

/// Sends requests to the servers, for an agent without a replica. Cheap to clone.
pub struct Remote<T> {
    inner: Arc<Inner<T>>,
}

impl<T> Clone for Remote<T> {
    fn clone(&self) -> Self {
        Self { inner: Arc::clone(&self.inner) }
    }
}

struct Inner<T> {
    options: RemoteOptions,
    servers: T,
    members: watch::Receiver<MemberList>,
    choice: Mutex<Choice>,
    /// The permits for writes.
    writes: Semaphore,
    /// The permits for blocking reads.
    waits: Semaphore,
    /// The permits for requests to other datacenters. They are separate, so that a slow link takes none
    /// from local requests.
    forwards: Semaphore,
}

impl<T> fmt::Debug for Remote<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Remote").field("options", &self.inner.options).finish_non_exhaustive()
    }
}

impl<T: Transport> Remote<T> {
    /// Creates a client of the servers among `members`. The caller must run within tokio's runtime.
    pub fn new(options: RemoteOptions, members: watch::Receiver<MemberList>) -> Self {
        Self::connecting(options, members, T::new)
    }

    /// The same with the connections that `connect` creates.
    pub fn connecting(
        options: RemoteOptions,
        members: watch::Receiver<MemberList>,
        connect: impl FnOnce(&ServerClientOptions) -> T,
    ) -> Self {
        let servers = connect(&ServerClientOptions {
            streams: options.streams.clone(),
            number: options.number,
            datacenter: options.datacenter.clone(),
            patience: PATIENCE,
        });
        let inner = Inner {
            options,
            servers,
            members,
            choice: Mutex::default(),
            writes: Semaphore::new(limits::WRITES_IN_FLIGHT_MAX),
            waits: Semaphore::new(limits::AGENT_WAITS_MAX),
            forwards: Semaphore::new(limits::AGENT_WAITS_MAX),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Asks one server after another for the standing of this host: first those that gossip reports, and
    /// then those at the `saved` addresses. A host that has missed a new gossip key knows only the latter.
    ///
    /// # Errors
    ///
    /// That of the first server, if none answers.
    pub async fn enrol(
        &self,
        enrolment: Enrolment,
        saved: &[String],
    ) -> Result<Enrolled, Unavailable> {
        let inner = &self.inner;
        let mut all: Vec<Target> = self.targets(&inner.members.borrow());
        let used = inner.choice.lock().pick(&all, time::now(), time::random()).map(|it| it.raft);
        all.sort_by_key(|target| Some(target.raft) != used);
        all.extend(saved.iter().map(|address| Target { raft: 0, address: address.clone() }));
        let (request, mut first) = (Request::Enrol(Box::new(enrolment)), None);
        for Target { raft, address } in all {
            let why =
                match inner.servers.send(raft, &address, &request, limits::AGENT_CALL_MAX).await {
                    Ok(Response::Enrolled(enrolled)) => return Ok(*enrolled),
                    Ok(Response::Unavailable(why)) => why,
                    Ok(_) => Unavailable::NoLeader,
                    Err(SendError::NotSent(why) | SendError::Unknown(why)) => {
                        Unavailable::NotApplied(format!("server {address}: {why}"))
                    }
                };
            first.get_or_insert(why);
        }
        Err(first.unwrap_or(Unavailable::NoServers))
    }

    /// Closes all connections to servers.
    pub async fn stop(&self) {
        self.inner.servers.stop().await;
    }

    /// Sends a request to one server after another until one answers. Gives up if a retry is not
    /// safe, or if the request has been failing for the time `hold` of the options.
    async fn answer(&self, request: Request) -> Result<Response, Unavailable> {
        let _permit = self.admit(&request)?;
        let inner = &self.inner;
        let repeatable = request.is_repeatable();
        let deadline = time::now() + self.wait(&request);
        let mut streak = FailureStreak::default();
        let mut failures = 0;
        loop {
            let targets: Vec<Target> = self.targets(&inner.members.borrow());
            let now = time::now();
            let picked = inner.choice.lock().pick(&targets, now, time::random()).cloned();
            let target = picked.ok_or(Unavailable::NoServers)?;
            let (attempt, limit) = attempt(&request, deadline);
            let answer = inner.servers.send(target.raft, &target.address, &attempt, limit).await;
            let (failure, why) = match answer {
                Ok(Response::Stopping) => (Failure::NotApplied, "it is stopping".to_owned()),
                // The other datacenter has failed, and another server here would do no better.
                Ok(Response::Unavailable(why)) if matches!(request, Request::Forward(_)) => {
                    return Err(why);
                }
                Err(SendError::NotSent(why)) => (Failure::NotApplied, why),
                Err(SendError::Unknown(why))
                | Ok(Response::Unavailable(Unavailable::Unknown(why))) => (Failure::Unknown, why),
                Ok(Response::Unavailable(unavailable)) => {
                    if unavailable == Unavailable::NoLeader {
                        // The server has already waited for a leader. The next request uses another
                        // server, which may know a leader.
                        inner.choice.lock().failed(target.raft, time::now());
                    }
                    return Err(unavailable);
                }
                Ok(response) => return Ok(response),
            };
            let ended = time::now();
            inner.choice.lock().failed(target.raft, ended);
            tracing::debug!(server = target.address, why, "a request to a server failed");
            let failing_for = streak.record((now, ended), limit > limits::AGENT_CALL_MAX);
            if !may_retry(repeatable, failure, failing_for, inner.options.hold) {
                let text = format!("server {}: {why}", target.address);
                return Err(match failure {
                    Failure::Unknown if !repeatable => Unavailable::Unknown(text),
                    _ => Unavailable::NotApplied(text),
                });
            }
            failures += 1;
            if failures % targets.len() == 0 {
                tokio::time::sleep(REST + time::jitter(REST, 1, time::random())).await;
            }
        }
    }

    /// Checks the limits of this agent. The caller must hold the permit until the request is done.
    /// `Ok(None)` means that the request needs no permit.
    fn admit(&self, request: &Request) -> Result<Option<SemaphorePermit<'_>>, Unavailable> {
        let (bound, what) = match request {
            Request::Write(_) | Request::As(_, Action::Write(_)) => {
                (&self.inner.writes, "writes in flight")
            }
            Request::Forward(_) | Request::As(_, Action::Execute(_)) => {
                (&self.inner.forwards, "requests to other datacenters")
            }
            request if request.blocks() => (&self.inner.waits, "blocking reads"),
            _ => return Ok(None),
        };
        let permit = bound.try_acquire().map_err(|_full| Unavailable::TooMany(what.to_owned()))?;
        if let Request::Write(command) | Request::As(_, Action::Write(command)) = request
            && command.len() > limits::COMMAND_BYTES_MAX
        {
            let (is, most) = (command.len(), limits::COMMAND_BYTES_MAX);
            return Err(Unavailable::NotApplied(format!("command of {is} bytes, at most {most}")));
        }
        Ok(Some(permit))
    }

    /// How long a request may wait for a change.
    fn wait(&self, request: &Request) -> Duration {
        let wait = request.read_options().and_then(|it| it.wait).filter(|wait| !wait.is_zero());
        wait.map_or(self.inner.options.wait_default, |wait| wait.min(self.inner.options.wait_max))
    }

    /// Waits until a server joins or comes back.
    async fn servers_came(&self) {
        let mut members = self.inner.members.clone();
        let mut known: BTreeSet<Target> = self.targets(&members.borrow_and_update());
        while members.changed().await.is_ok() {
            let now: BTreeSet<Target> = self.targets(&members.borrow_and_update());
            if !now.is_subset(&known) {
                return;
            }
            known = now;
        }
        // Gossip has stopped, so there will be no other servers.
        std::future::pending::<()>().await;
    }

    /// The living servers of the data center that this agent uses.
    fn targets<C: FromIterator<Target>>(&self, members: &MemberList) -> C {
        let detours = self.inner.options.streams.detours();
        let servers = members.iter().map(|member| &**member).filter(|member| member.is_server());
        let members = servers.filter(|server| !detours.needs_tunnel(server));
        targets(members, &self.inner.options.datacenter).into_iter().collect()
    }
}

impl<T: Transport> Backend for Remote<T> {
    fn send(&self, request: Request) -> BoxFuture<'_, Result<Response, Unavailable>> {
        self.answer(request).boxed()
    }

    fn changed_now(&self, _: &Query, _: Consistency) -> Option<Index> {
        None
    }

    fn last_contact(&self) -> Duration {
        let current = self.inner.choice.lock().current();
        let heard = current.and_then(|raft| self.inner.servers.last_received(raft));
        heard.map_or(Duration::MAX, |heard| heard.elapsed())
    }

    fn leader_changed(&self) -> BoxFuture<'_, ()> {
        self.servers_came().boxed()
    }

    fn supports(&self, feature: Feature) -> bool {
        let members = self.inner.members.borrow();
        let servers = members.iter().filter(|member| member.is_server());
        let own = servers.filter(|server| server.datacenter == self.inner.options.datacenter);

        // Hosts ask for this right at their start, when they know no server yet. Older servers would refuse their reads.
        if feature == Feature::Standby && own.clone().next().is_none() {
            return false;
        }

        feature.is_read_by(own.map(|member| &**member))
    }
}

/// The request as it is sent to the next server, and the timeout for its answer. A blocking read
/// waits on that server only until `deadline`.
fn attempt(request: &Request, deadline: Instant) -> (Request, Duration) {
    if matches!(request, Request::Verify) {
        return (Request::Verify, limits::VERIFY_TIME_MAX);
    }
    let (mut attempt, mut limit) = (request.clone(), limits::AGENT_CALL_MAX);
    let options = match &mut attempt {
        Request::Read(_, options)
        | Request::As(_, Action::Read(_, options) | Action::Ask(_, options)) => Some(options),
        Request::Forward(forwarded) => forwarded.call.read_options_mut(),
        _ => None,
    };
    if let Some(options) = options
        && request.blocks()
    {
        let left = deadline.saturating_duration_since(time::now());
        let after = options.after.filter(|_| !left.is_zero());
        *options = ReadOptions { after, wait: Some(left), ..*options };
        limit += left + left / limits::WAIT_JITTER_PART;
    }
    (attempt, limit)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use base::codec;
    use base::model::{Command, Member, MemberStatus, VERSION_TAG};
    use base::seal::Keyring;

    use super::*;

    fn member(raft: u64, server_port: u16, status: MemberStatus) -> Arc<Member> {
        Arc::new(Member {
            id: String::new(),
            name: format!("n{raft}"),
            address: "127.0.0.1".to_owned(),
            port: 8301,
            server_port,
            datacenter: "dc1".to_owned(),
            expect: 0,
            bootstrapped: false,
            tags: BTreeMap::new(),
            status,
            generation: 1,
            raft,
        })
    }

    /// An agent with these cluster members.
    fn remote(members: Vec<Arc<Member>>) -> (Remote<Closed>, watch::Sender<MemberList>) {
        let (sender, members) = watch::channel(members.into());
        let options = RemoteOptions {
            number: 7,
            datacenter: "dc1".to_owned(),
            streams: Streams::new(Keyring::off(), "test"),
            hold: Duration::from_millis(500),
            wait_default: Duration::from_mins(5),
            wait_max: Duration::from_mins(10),
        };
        (Remote::new(options, members), sender)
    }

    /// Servers that refuse every connection.
    struct Closed;

    impl Transport for Closed {
        fn new(_: &ServerClientOptions) -> Self {
            Self
        }

        async fn send(
            &self,
            _: u64,
            _: &str,
            _: &Request,
            _: Duration,
        ) -> Result<Response, SendError> {
            Err(SendError::NotSent("connection refused".to_owned()))
        }

        fn last_received(&self, _: u64) -> Option<Instant> {
            None
        }

        async fn stop(&self) {}
    }

    fn write() -> Request {
        Request::Write(codec::to_bytes(&Command::Tick))
    }

    #[tokio::test]
    async fn a_standby_needs_known_servers_that_all_have_the_feature() {
        let needed = Feature::Standby.version();
        for (versions, expected) in
            [(&[][..], false), (&[needed, needed - 1], false), (&[needed, needed], true)]
        {
            let servers = versions.iter().map(|version| {
                let tags = [(VERSION_TAG.to_owned(), version.to_string())].into();
                Arc::new(Member { tags, ..Member::clone(&member(1, 8300, MemberStatus::Alive)) })
            });
            let (remote, _members) = remote(servers.collect());
            assert_eq!(remote.supports(Feature::Standby), expected, "{versions:?}");
        }
    }

    #[tokio::test]
    async fn without_a_server_a_request_fails_at_once() {
        let failed = member(1, 8300, MemberStatus::Failed);
        let (remote, _told) = remote(vec![member(0, 0, MemberStatus::Alive), failed]);
        let began = time::now();
        let blocking = ReadOptions { after: Some(Index(5)), ..ReadOptions::default() };
        for request in [write(), Request::Read(Query::Nodes, blocking), Request::Status] {
            assert_eq!(remote.send(request).await.unwrap_err(), Unavailable::NoServers);
        }
        assert!(began.elapsed() < Duration::from_millis(500));
        assert_eq!(remote.last_contact(), Duration::MAX);
    }

    #[tokio::test]
    async fn a_write_that_no_server_receives_is_retried_and_not_applied() {
        let servers = [1, 2].map(|raft| member(raft, 8300, MemberStatus::Alive));
        let (remote, _told) = remote(servers.to_vec());
        let began = time::now();
        let written = remote.send(write()).await;
        assert!(matches!(written, Err(Unavailable::NotApplied(_))), "{written:?}");
        assert!(began.elapsed() >= Duration::from_millis(500), "{:?}", began.elapsed());
    }

    #[tokio::test]
    async fn a_server_that_comes_back_is_noticed() {
        let alive = member(1, 8300, MemberStatus::Alive);
        let failed = member(1, 8300, MemberStatus::Failed);
        let (remote, sender) = remote(vec![Arc::clone(&alive)]);
        let mut came = std::pin::pin!(remote.servers_came());
        let mut is_noticed = async |members: Vec<Arc<Member>>| {
            sender.send_replace(members.into());
            let moment = Duration::from_millis(20);
            tokio::time::timeout(moment, came.as_mut()).await.is_ok()
        };
        assert!(!is_noticed(vec![Arc::clone(&alive), member(0, 0, MemberStatus::Alive)]).await);
        assert!(!is_noticed(vec![failed]).await, "a server that fails does not count");
        assert!(is_noticed(vec![alive]).await);
    }
}
