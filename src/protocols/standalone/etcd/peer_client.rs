//! Opens connections to the peer ports of other members.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base::time;
use bytes::Bytes;
use etcd_api::{Address, Member, PeerMetrics, Roster, Url};
use futures::future::{BoxFuture, ready, select_ok};
use futures::stream::{BoxStream, FuturesUnordered};
use futures::{FutureExt as _, StreamExt as _};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::body::Incoming;
use hyper::header::{CONNECTION, HOST, UPGRADE};
use hyper::upgrade::Upgraded;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, ServerName};
use serde::de::DeserializeOwned;
use support::tasks::blocking;
use support::transport::Halves;
use tls::Expect;
use tokio::net::UnixStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;

use super::hashes::MemberHash;
use super::local::{GREETING_HEADER, LocalMember};
use super::options::Security;
use super::traffic::Metered;
use crate::member::{AddressBook, Dialler, Stream};

/// The path that answers with a member's newest roster.
pub(super) const ROSTER_PATH: &str = "/portolan/roster";
/// The path that answers with a member's hash, or with `null`. The query is the highest revision to cover.
pub(super) const HASH_PATH: &str = "/portolan/hash";
/// The path to which a member posts that the receiver is emptied. The query is the number of the receiver's folder.
pub(super) const EMPTIED_PATH: &str = "/portolan/emptied";
/// The path at which a connection is upgraded, and the name of the protocol after that.
pub(super) const RAFT_PATH: &str = "/portolan/raft";
pub(super) const RAFT_PROTOCOL: &str = "portolan-raft";
/// How long a member waits for the roster of another, and how large that may be.
const ROSTER_WAIT: Duration = Duration::from_secs(3);
const ROSTER_BYTES_MAX: usize = 1024 * 1024;
/// How long a member waits for a hash or a probe. The other closes the connection after this time.
const ANSWER_WAIT: Duration = Duration::from_secs(5);
/// A URL that fails is logged once in this time.
const WARNING_PAUSE: Duration = Duration::from_secs(30);

/// Connects to other members. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct PeerClient(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    files: tls::Settings,
    /// The authorities of the system, if the flags name none.
    public: std::sync::OnceLock<Vec<CertificateDer<'static>>>,
    expect: Expect,
    addresses: AddressBook,
    is_muted: AtomicBool,
    /// The recent warnings, by URL and kind of error.
    warned: Mutex<BTreeMap<(String, ErrorKind), Instant>>,
}

impl PeerClient {
    pub(super) fn new(security: &Security, addresses: AddressBook) -> Result<Self, tls::TlsError> {
        let mut files = security.files.clone();
        if let Some((certificate, key)) = security.outgoing.clone() {
            (files.cert_file, files.key_file) = (Some(certificate), Some(key));
        }
        let expect = if security.self_signed_years.is_some() {
            Expect::Anything
        } else {
            Expect::DialledName
        };
        tls::client_config(&files, &[], expect.clone())?;
        Ok(Self(Arc::new(Inner {
            files,
            public: std::sync::OnceLock::new(),
            expect,
            addresses,
            is_muted: AtomicBool::new(false),
            warned: Mutex::default(),
        })))
    }

    /// While this member may be a copy of another one, it opens no connection.
    pub(super) fn set_muted(&self, is_muted: bool) {
        self.0.is_muted.store(is_muted, Ordering::Relaxed);
    }

    pub(super) fn is_muted(&self) -> bool {
        self.0.is_muted.load(Ordering::Relaxed)
    }

    /// Whether a process with the id and the folder of `local` answers at the URLs of `member`.
    pub(super) async fn finds_twin(&self, member: &Member, local: &LocalMember) -> bool {
        let ask = |url: String| {
            // A request without a greeting is refused, but the answer has one.
            let read = move |response: Response<Incoming>| {
                ready(Ok(response.headers().get(GREETING_HEADER) == Some(&local.greeting())))
            };
            async move { self.send(&url, Request::get(RAFT_PATH), read).await }.boxed()
        };
        first_answer(member, ROSTER_WAIT, ask).await == Some(true)
    }

    /// The rosters of all members but `own` that answer in time.
    pub(super) fn rosters_of_others(
        &self,
        roster: &Roster,
        own: u64,
    ) -> BoxStream<'static, Roster> {
        let others = roster.list().into_iter().filter(|member| member.id != own);
        let asked = others
            .flat_map(|member| member.peer_urls)
            .map(|url| timeout(ROSTER_WAIT, self.clone().roster(url)));
        asked
            .collect::<FuturesUnordered<_>>()
            .filter_map(|answer| ready(answer.ok().and_then(Result::ok)))
            .boxed()
    }

    /// The roster of one member, if it answers in time.
    pub(super) async fn roster_of(&self, member: Member) -> Option<Roster> {
        first_answer(&member, ROSTER_WAIT, |url| self.clone().roster(url).boxed()).await
    }

    /// Notifies a member that it has lost this cluster's data. The next request for its roster repeats a notice that fails.
    pub(super) async fn notify_emptied(&self, member: &Member, disk: u64) {
        let notify = |url: String| {
            let request = Request::post(format!("{EMPTIED_PATH}?{disk}"));
            async move { self.send(&url, request, |_response| ready(Ok(()))).await }.boxed()
        };
        first_answer(member, ROSTER_WAIT, notify).await;
    }

    /// The hash of a member up to a revision, if it has one and answers in time.
    pub(super) async fn hash_of(&self, member: &Member, revision: i64) -> Option<MemberHash> {
        let ask = |url: String| {
            let request = Request::get(format!("{HASH_PATH}?{revision}"));
            async move { self.send(&url, request, read_json::<Option<MemberHash>>).await }.boxed()
        };
        first_answer(member, ANSWER_WAIT, ask).await?.filter(|hash| hash.member == member.id)
    }

    /// The time in which a member answers a request on an open connection.
    pub(super) async fn round_trip_to(&self, member: &Member) -> Option<Duration> {
        first_answer(member, ANSWER_WAIT, |url| self.round_trip(url).boxed()).await
    }

    async fn round_trip(&self, url: String) -> io::Result<Duration> {
        let url: Url = url.parse().map_err(io::Error::other)?;
        let request = Request::get("/version").header(HOST, url.host());
        let request = request.body(Empty::<Bytes>::new()).map_err(io::Error::other)?;
        let stream = TokioIo::new(self.connect(&url).await?);
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(stream).await.map_err(io::Error::other)?;
        let measure = async {
            // The first answer also waits for the check of this member's certificate.
            let mut body = sender.send_request(request.clone()).await?.into_body();
            while body.frame().await.transpose()?.is_some() {}
            sender.ready().await?;
            let began = time::now();
            sender.send_request(request).await?;
            Ok::<_, hyper::Error>(began.elapsed())
        };
        tokio::select! {
            took = measure => took.map_err(io::Error::other),
            Err(error) = connection => Err(io::Error::other(error)),
        }
    }

    async fn roster(self, url: String) -> io::Result<Roster> {
        self.send(&url, Request::get(ROSTER_PATH), read_json::<Roster>)
            .await
            .inspect_err(|error| self.warn(url, error))
    }

    async fn upgrade(self, url: String, local: Arc<LocalMember>) -> io::Result<Halves> {
        let request =
            Request::get(RAFT_PATH).header(CONNECTION, "upgrade").header(UPGRADE, RAFT_PROTOCOL);
        let request = request.header(GREETING_HEADER, local.greeting());
        let read = |response: Response<Incoming>| async move {
            let checked = local.check(response.headers());
            checked.inspect_err(|_| local.refused.notify_one()).map_err(io::Error::other)?;
            let metrics = local.metrics_of(response.headers());
            halves(
                hyper::upgrade::on(response)
                    .await
                    .map_err(|_refused| ErrorKind::PermissionDenied)?,
                metrics,
            )
        };
        self.send(&url, request, read).await.inspect_err(|error| self.warn(url, error))
    }

    /// Sends one request on a new connection, which lives while `read` takes the answer.
    async fn send<T, F: Future<Output = io::Result<T>>>(
        &self,
        url: &str,
        request: hyper::http::request::Builder,
        read: impl FnOnce(Response<Incoming>) -> F,
    ) -> io::Result<T> {
        let url: Url = url.parse().map_err(io::Error::other)?;
        let request = request
            .header(HOST, url.host())
            .body(Empty::<Bytes>::new())
            .map_err(io::Error::other)?;
        let stream = TokioIo::new(self.connect(&url).await?);
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(stream).await.map_err(io::Error::other)?;
        let answer =
            async { read(sender.send_request(request).await.map_err(io::Error::other)?).await };
        tokio::select! {
            answer = answer => answer,
            Err(error) = connection.with_upgrades() => Err(io::Error::other(error)),
        }
    }

    async fn connect(&self, url: &Url) -> io::Result<Box<dyn Stream>> {
        if self.is_muted() {
            return Err(io::Error::other(
                "this member has moved, and waits until its cluster calls it",
            ));
        }
        let stream: Box<dyn Stream> = match &url.address {
            Address::Unix(path) => Box::new(UnixStream::connect(path).await?),
            Address::Tcp(host, port) => Box::new(self.0.addresses.connect(host, *port).await?),
        };
        if !url.is_secure {
            return Ok(stream);
        }
        let inner = Arc::clone(&self.0);
        let config = blocking(move || inner.read_files()).await.map_err(io::Error::other)?;
        let connector = TlsConnector::from(Arc::new(config.map_err(io::Error::other)?));
        let name = ServerName::try_from(url.host().to_owned()).map_err(io::Error::other)?;
        Ok(Box::new(connector.connect(name, stream).await?))
    }

    fn warn(&self, url: String, error: &io::Error) {
        let mut warned = self.0.warned.lock();
        warned.retain(|_, at| at.elapsed() < WARNING_PAUSE);
        warned.entry((url, error.kind())).or_insert_with_key(|(url, _)| {
            let error = tls::explain(error, tls::Peer::Server).unwrap_or_else(|| error.to_string());
            tracing::warn!(url, error, "cannot connect to another member");
            time::now()
        });
    }
}

/// Asks at all peer URLs of a member at once.
async fn first_answer<'a, T>(
    member: &Member,
    wait: Duration,
    ask: impl Fn(String) -> BoxFuture<'a, io::Result<T>>,
) -> Option<T> {
    if member.peer_urls.is_empty() {
        return None;
    }
    let first = select_ok(member.peer_urls.iter().cloned().map(ask));
    Some(timeout(wait, first).await.ok()?.ok()?.0)
}

/// Reads an answer. None is larger than a roster.
async fn read_json<T: DeserializeOwned>(response: Response<Incoming>) -> io::Result<T> {
    if !response.status().is_success() {
        return Err(io::Error::other(super::local::Refusal::OtherProgram));
    }
    let body = Limited::new(response.into_body(), ROSTER_BYTES_MAX).collect().await;
    Ok(serde_json::from_slice(&body.map_err(io::Error::other)?.to_bytes())?)
}

impl Inner {
    /// Each connection reads the files, so that it uses a renewed certificate.
    fn read_files(&self) -> Result<rustls::ClientConfig, tls::TlsError> {
        let public = match self.expect {
            Expect::DialledName if !self.files.has_authority() => {
                &self.public.get_or_init(|| rustls_native_certs::load_native_certs().certs)[..]
            }
            _ => &[],
        };
        tls::client_config(&self.files, public, self.expect.clone())
    }
}

/// Raft's way to other members. The address of a member is its peer URLs with commas between them.
pub(super) fn dialler(client: PeerClient, local: Arc<LocalMember>) -> Dialler {
    Dialler(Box::new(move |address| {
        let attempts = address
            .split(',')
            .map(|url| client.clone().upgrade(url.to_owned(), Arc::clone(&local)).boxed());
        select_ok(attempts).map(|first| Ok(first?.0)).boxed()
    }))
}

/// Takes a connection back from HTTP. No side sends anything before the upgrade is complete.
pub(super) fn halves(upgraded: Upgraded, metrics: PeerMetrics) -> io::Result<Halves> {
    let parts = upgraded
        .downcast::<TokioIo<Box<dyn Stream>>>()
        .ok()
        .filter(|parts| parts.read_buf.is_empty());
    let stream = parts.ok_or(ErrorKind::InvalidData)?.io.into_inner();
    Ok(access::halves(Metered { stream, metrics }))
}
