//! The argument of a handler, which is a [`Call`], and its result, which is an [`Output`] or a
//! [`Failure`].
//!
//! A handler reads and writes the cluster's data through its [`Call`], which counts reads and
//! writes in the metrics, ends blocking reads at the shutdown signal, and moves the work on large
//! answers to other threads, so that small requests don't wait for it. A handler only has to turn
//! parameters into a query, and the answer into JSON.

use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::header::{AGE, HeaderName};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use base::model::{Command, Index, Query, Read, ReadOptions, Reply, Unavailable, Written};
use base::{limits, time};
use client::Client;
use http_server::quota::{Quota, Reserved};
use http_server::{Connection, Peer, Takeover};
use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::OwnedSemaphorePermit;

use super::cache::{Cached, Fetched, Key, Refresh};
use super::caller::KeyPermit;
use super::context::{Backends, ListenerState, Options};
use super::error::Failure;
use super::json;
use super::load::large::Remembered;
use super::load::offload;
use super::params::{self, Params, ReadDefaults, ReadPlan};
use super::response::{self, Encoded};

/// A request whose route was found. Its path, query string and headers are parsed; its body is not
/// read yet.
pub(super) struct Call {
    /// The settings of the HTTP API.
    pub options: Arc<Options>,
    /// The modules that do the work.
    pub backends: Arc<Backends>,
    /// What all requests of the listener share.
    pub common: Arc<ListenerState>,
    /// The path of the route in the table of routes.
    pub route: &'static str,
    /// The rest of the decoded path, such as the key of a KV request.
    pub rest: String,
    /// The parameters in the query string.
    pub params: Params,
    /// The headers.
    pub headers: HeaderMap,
    /// The address of the client, and the threads and memory that its requests may use.
    pub quota: Arc<Quota>,
    /// The other end of the connection.
    pub peer: Peer,
    /// What it shares with the other requests of its connection.
    pub connection: Arc<Connection>,
    /// The client with the request's token; `None` if the servers need none.
    pub acting: Option<Client>,
    /// It replaces `acting` for a request that only calls [`Call::read_key`].
    pub key_permit: Option<KeyPermit>,
    /// The client for the other datacenter that carries out the request. It replaces `acting`.
    pub remote: Option<Box<Client>>,
    /// The rights of the token, on routes that this agent decides about; `None` if nothing limits the caller.
    pub rights: Option<Arc<acl::Rights>>,
    /// The permit that counts this request against the limit of requests in progress. It is `None`
    /// while the request waits for its body. It is also `None` for blocking reads: they have a
    /// separate limit, because they do nothing most of the time.
    pub permit: Option<OwnedSemaphorePermit>,
    /// The reserved memory of a large body.
    pub body_memory: Option<Reserved>,
    /// The reserved memory of a large answer, until it is moved to an [`Output`].
    pub answer_memory: Mutex<Option<Reserved>>,
    /// The body, which is not read yet. The lock is never contended. It only makes `Call` implement
    /// `Sync`, so that a handler can borrow its call across an `await`.
    pub body: Mutex<Body>,
    /// Finds out whether the client of a long body has hung up.
    pub hang_up: Option<http_server::HangUp>,
}

/// What a handler returns.
pub(super) type Outcome = Result<Output, Failure>;

impl Call {
    /// Reads and writes the data of the request's datacenter, with the rights of the caller.
    pub(super) fn client(&self) -> &Client {
        self.remote.as_deref().or(self.acting.as_ref()).unwrap_or(&self.backends.client)
    }

    /// The rest of the path. Fails with 400 and the text `missing` if the rest is empty.
    pub(super) fn required(&self, missing: &'static str) -> Result<&str, Failure> {
        if self.rest.is_empty() { Err(Failure::bad(missing)) } else { Ok(&self.rest) }
    }

    /// How the client wants to read: consistency, wait and cache.
    pub(super) fn read_plan(&self, discovery: Discovery) -> Result<ReadPlan, Failure> {
        let defaults = ReadDefaults {
            discovery_max_stale: match discovery {
                Discovery::Yes => self.options.discovery_max_stale,
                Discovery::No => None,
            },
            wait: self.options.wait_default,
            wait_max: self.options.wait_max,
        };
        params::read_plan(&self.params, &self.headers, &defaults)
    }

    /// Reads the data with the options of the plan. If the answer is large, the rest of the handler
    /// runs on a thread for costly work.
    pub(super) async fn read(&self, query: Query, plan: &ReadPlan) -> Result<Read, Unavailable> {
        let remembered = (!self.is_remote()).then(|| self.common.large_queries.of(&query));
        if remembered.as_ref().is_some_and(Remembered::is_large) {
            offload::costly().await;
        }
        let read = self.read_once(query.clone(), plan.options).await?;
        let bytes = response::estimate(&read.answer);
        if let Some(remembered) = remembered {
            remembered.set(bytes >= limits::HTTP_LARGE_BYTES);
        }
        if bytes < limits::HTTP_LARGE_BYTES || self.answer_memory.lock().is_some() {
            return Ok(read);
        }
        let memory = self.quota.answer_now(bytes);
        if memory.is_some() {
            self.begin_large_answer(memory, bytes).await?;
            return Ok(read);
        }
        // Many requests may wait for memory. So each request drops its answer while it waits, and
        // then reads the data again.
        drop(read);
        self.begin_large_answer(None, bytes).await?;
        self.read_once(query, plan.options.without_wait()).await
    }

    /// Like [`Call::read`] for the key in the path, with a much smaller future. The answer is not dropped while the
    /// request waits for memory, because all readers share its value anyway.
    pub(super) async fn read_key(&self, options: &ReadOptions) -> Result<Read, Unavailable> {
        let query = || Query::Kv(self.rest.clone());
        let read = if options.after.is_some() {
            Box::pin(self.read_once(query(), *options)).await?
        } else {
            let mut read = self.client().read(query(), *options).await;
            if read.is_ok()
                && self.key_permit.as_ref().is_some_and(|permit| permit.has_ended(self))
                && let Some(acting) = self.acting_client()
            {
                read = Box::pin(acting.read(query(), *options)).await;
            }
            self.count_read("kv", read.is_ok());
            read?
        };
        let bytes = response::estimate(&read.answer);
        if bytes >= limits::HTTP_LARGE_BYTES && self.answer_memory.lock().is_none() {
            Box::pin(self.begin_large_answer(self.quota.answer_now(bytes), bytes)).await?;
        }
        Ok(read)
    }

    /// Stores the reserved `memory` of a large answer in this call. If `memory` is `None`, waits
    /// until `bytes` can be reserved. Afterwards the handler runs on a thread for costly work.
    pub(super) async fn begin_large_answer(
        &self,
        memory: Option<Reserved>,
        bytes: usize,
    ) -> Result<(), Unavailable> {
        let memory = match memory {
            Some(memory) => memory,
            None => self.quota.answer(bytes).await.inspect_err(|_full| {
                self.backends.metrics.http_refused("answers");
            })?,
        };
        *self.answer_memory.lock() = Some(memory);
        offload::costly().await;
        Ok(())
    }

    /// Returns a permit that counts this request against the limit of requests in progress, never
    /// `Ok(None)`. Fails if the limit is reached.
    pub(super) fn find_permit(&self) -> Result<Option<OwnedSemaphorePermit>, Failure> {
        let common = &self.common;
        let permits = if self.is_remote() { &common.remote_requests } else { &common.requests };
        Arc::clone(permits).try_acquire_owned().map(Some).map_err(|_full| {
            self.backends.metrics.http_refused("requests");
            Unavailable::TooMany("requests".to_owned()).into()
        })
    }

    /// Reads, and does not check the size of the answer. At the shutdown signal, a blocking read
    /// returns the current answer, as it does at the end of its wait.
    async fn read_once(&self, query: Query, options: ReadOptions) -> Result<Read, Unavailable> {
        let kind = query_kind(&query);
        let now = options.without_wait();
        let read = if options.after.is_some() {
            let mut stopping = self.backends.stopping.clone();
            let read = tokio::select! {
                read = self.client().read(query.clone(), options) => Some(read),
                () = stopping.wait() => None,
            };
            // Tokens may have begun to count while the request waited.
            match (read, self.acting.is_none().then(|| self.acting_client()).flatten()) {
                (_, Some(acting)) => acting.read(query, now).await,
                (None, None) => self.client().read(query, now).await,
                (Some(read), None) => read,
            }
        } else {
            self.client().read(query, options).await
        };
        self.count_read(kind, read.is_ok());
        read
    }

    /// The metrics of reads and writes describe this datacenter. Links count their requests themselves.
    fn count_read(&self, kind: &'static str, is_ok: bool) {
        if !self.is_remote() {
            self.backends.metrics.read(kind, if is_ok { "ok" } else { "unavailable" });
        }
    }

    /// Whether the client accepts a cached answer and the configuration allows it.
    pub(super) fn wants_cached(&self) -> bool {
        self.options.use_cache && self.params.has("cached")
    }

    /// Like [`Call::read`], but uses the cache. Also returns whether the answer was cached. A
    /// blocking read returns at the shutdown signal.
    pub(super) async fn read_cached(
        &self,
        query: Query,
        refresh: Refresh,
        plan: &ReadPlan,
    ) -> Result<(Read, Cached), Unavailable> {
        // Only a background read notices that another datacenter has revoked a token.
        if self.is_remote() && refresh == Refresh::Never {
            return Ok((Box::pin(self.read(query, plan)).await?, Cached::Miss));
        }
        let kind = query_kind(&query);
        let key = || Key {
            query: query.clone(),
            remote: self
                .is_remote()
                .then(|| (self.datacenter().to_owned(), self.remote_credential())),
        };
        let waits = plan.options.after.zip(plan.options.wait);
        let cache = &self.backends.cache;
        let mut stopping = self.backends.stopping.clone();
        let bearer = self.bearer(None);
        let revoked = async {
            match bearer.clone() {
                Some(bearer) => bearer.revoked().await,
                None => std::future::pending().await,
            }
        };
        let read = tokio::select! {
            biased;
            denied = revoked => Err(denied),
            read = cache.read(key(), refresh, plan.wish, waits) => read,
            () = stopping.wait() => cache.read(key(), refresh, plan.wish, None).await,
        };
        self.count_read(kind, read.is_ok());
        let (Fetched { mut read, is_filtered }, cached) = read?;
        if is_filtered {
            self.client().note_filtered();
        }
        // Of this datacenter, the cache has what this host may read, which is the whole catalog.
        if let Some(bearer) = bearer
            && let Some(rights) = bearer.rights().await?
            && let Some(answer) = acl::filter(&rights, &query, &read.answer)?
        {
            self.client().note_filtered();
            read.answer = Arc::new(answer);
        }
        let bytes = response::estimate(&read.answer);
        if bytes >= limits::HTTP_LARGE_BYTES {
            self.begin_large_answer(None, bytes).await?;
        }
        Ok((read, cached))
    }

    /// Writes to the cluster's data. If the store refuses the command, this returns a [`Failure`].
    pub(super) async fn write(&self, command: Command) -> Result<Written, Failure> {
        failpoint!("http.write.before");
        let (kind, began) = (command_kind(&command), time::now());
        let written = self.client().write(command).await;
        failpoint!("http.write.before_reply");
        let outcome = match &written {
            Ok(Written { reply: Reply::Refused(_), .. }) => "refused",
            Ok(_) => "ok",
            Err(Unavailable::Unknown(_)) => "unknown",
            Err(_) => "not_applied",
        };
        if !self.is_remote() {
            self.backends.metrics.write(kind, outcome, time::now().duration_since(began));
        }
        match written? {
            Written { reply: Reply::Refused(refusal), .. } => Err(refusal.into()),
            written => Ok(written),
        }
    }

    /// Encodes a value as JSON, indented if the request has the parameter `pretty`.
    pub(super) fn json<T: Serialize + ?Sized>(&self, value: &T) -> Output {
        let body = json::bytes(value, self.params.has("pretty"));
        let memory = self.answer_memory.lock().take();
        Output { kind: ContentType::Json, body: body.into(), memory, ..Output::empty() }
    }

    /// Like [`Call::json`], but for `true` and `false`, which are the answers to nearly all writes.
    pub(super) fn flag(&self, value: bool) -> Output {
        let body: &[u8] = match (value, self.params.has("pretty")) {
            (true, false) => b"true",
            (true, true) => b"true\n",
            (false, false) => b"false",
            (false, true) => b"false\n",
        };
        Output { kind: ContentType::Json, body: Bytes::from_static(body), ..Output::empty() }
    }

    /// Like [`Call::json`], but adds the headers of a read. `value` selects from the read's answer
    /// what the parameters of the request ask for. The result of `value` must depend only on that
    /// answer and these parameters: identical blocking reads share the encoded bytes, and only the
    /// first read calls `value`.
    pub(super) fn read_json<T: Serialize>(&self, read: &Read, value: impl FnOnce() -> T) -> Output {
        // Each remote request gets an answer of its own, which would only displace the shared ones.
        let form = response::form(self.route, &self.rest, &self.params);
        let Some(form) = form.filter(|_| !self.is_remote()) else {
            return self.json(&value()).about(read);
        };
        let encoded = self.common.encodings.of(&read.answer, &form);
        let make = || json::bytes(&value(), self.params.has("pretty")).into();
        let (body, made) = encoded.plain(make);
        self.backends.metrics.encoding(if made { "made" } else { "shared" });
        // Shared bytes count only once, for the request that encoded the answer.
        let memory = self.answer_memory.lock().take().filter(|_| made);
        let shared = Some(encoded);
        let output = Output { kind: ContentType::Json, body, shared, memory, ..Output::empty() };
        output.about(read)
    }
}

/// Whether the setting `discovery_max_stale` applies to a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Discovery {
    /// It applies to routes of the catalog and of health.
    Yes,
    /// It does not apply to any other route.
    No,
}

/// The content type of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ContentType {
    /// There is no body, and no content type.
    None,
    /// `application/json`.
    Json,
    /// Any other type.
    Other(&'static str),
}

/// The successful result of a handler, before it becomes a response.
#[derive(Debug)]
pub(super) struct Output {
    /// The status code.
    pub status: StatusCode,
    /// The content type of the body.
    pub kind: ContentType,
    /// The body, not compressed.
    pub body: Bytes,
    /// The encoded answer that the body belongs to, if identical requests share it.
    pub shared: Option<Arc<Encoded>>,
    /// The reserved memory of a large body, if it was reserved before the body was made.
    pub memory: Option<Reserved>,
    /// The headers, without those that every response has.
    pub headers: Vec<(HeaderName, HeaderValue)>,
    /// A body without a known end, such as log lines. It is sent instead of `body`.
    pub stream: Option<Body>,
    /// What gets the connection after an answer with the status 101.
    pub takeover: Option<Takeover>,
}

impl Output {
    /// Status 200 without a body.
    pub(super) fn empty() -> Self {
        Self {
            status: StatusCode::OK,
            kind: ContentType::None,
            body: Bytes::new(),
            shared: None,
            memory: None,
            headers: Vec::new(),
            stream: None,
            takeover: None,
        }
    }

    /// Sets the status.
    pub(super) fn status(mut self, status: StatusCode) -> Self {
        self.status = status;
        self
    }

    /// Adds a header. A value that is not printable ASCII is left out.
    pub(super) fn header(mut self, name: &'static str, value: &str) -> Self {
        if let Ok(value) = HeaderValue::from_str(value) {
            self.headers.push((HeaderName::from_static(name), value));
        }
        self
    }

    /// Adds a warning about a request that has succeeded. This header is an extension.
    pub(super) fn warning(self, text: &str) -> Self {
        self.header("x-portolan-warning", text)
    }

    /// Adds the index of a write or a transaction. This header is an extension: Consul sends the
    /// index with plain reads only.
    pub(super) fn written(mut self, index: Index) -> Self {
        self.headers.push((INDEX, number(index.shown())));
        self
    }

    /// Adds the headers that describe a read: index, known leader and last contact.
    pub(super) fn about(self, read: &Read) -> Self {
        self.about_state(read.index, read.known_leader, read.last_contact)
    }

    /// The same for an answer that is no [`Read`].
    pub(super) fn about_state(
        mut self,
        index: Index,
        known_leader: bool,
        last_contact: Duration,
    ) -> Self {
        self.headers.push((INDEX, number(index.shown())));
        self.headers.push((KNOWN_LEADER, truth(known_leader)));
        let contact = u64::try_from(last_contact.as_millis()).unwrap_or(u64::MAX);
        self.headers.push((LAST_CONTACT, number(contact)));
        self
    }

    /// Adds the consistency of the read, and whether the answer came from the cache.
    pub(super) fn consistency(mut self, plan: &ReadPlan) -> Self {
        self.headers.push((CONSISTENCY, HeaderValue::from_static(plan.word)));
        self.cached(plan.cached)
    }

    /// Adds whether the answer came from the cache, and its age if it did.
    pub(super) fn cached(mut self, cached: Option<Cached>) -> Self {
        let (word, age) = match cached {
            None => return self,
            Some(Cached::Miss) => ("MISS", None),
            Some(Cached::Hit(age)) => ("HIT", Some(age.as_secs())),
        };
        self.headers.push((X_CACHE, HeaderValue::from_static(word)));
        self.headers.extend(age.map(|age| (AGE, HeaderValue::from(age))));
        self
    }

    /// Adds the header by which newer clients see that the route supports blocking reads.
    pub(super) fn backend(mut self) -> Self {
        self.headers.push((BACKEND, HeaderValue::from_static("blocking-query")));
        self
    }
}

/// The index of an answer. The client sends it in its next blocking read, to wait for a newer
/// answer.
pub(super) const INDEX: HeaderName = HeaderName::from_static("x-consul-index");
/// Whether the server knows a leader.
pub(super) const KNOWN_LEADER: HeaderName = HeaderName::from_static("x-consul-knownleader");
/// Milliseconds since the server last had contact with the leader.
pub(super) const LAST_CONTACT: HeaderName = HeaderName::from_static("x-consul-lastcontact");
/// Whether the answer came from the cache: `HIT` or `MISS`.
const X_CACHE: HeaderName = HeaderName::from_static("x-cache");
/// Tells newer clients that the route supports blocking reads. Source: Consul 1.10 and later.
const BACKEND: HeaderName = HeaderName::from_static("x-consul-query-backend");
/// The consistency of a read: `leader`, `stale` or `consistent`.
const CONSISTENCY: HeaderName = HeaderName::from_static("x-consul-effective-consistency");

/// A number as the value of a header. The standard conversion would allocate twice.
fn number(value: u64) -> HeaderValue {
    if value == 0 {
        return HeaderValue::from_static("0");
    }
    let mut digits = [0; 20];
    let mut left = digits.as_mut_slice();
    write!(left, "{value}").expect("no number has more digits");
    let length = 20 - left.len();
    HeaderValue::from_bytes(&digits[..length]).expect("digits are ASCII")
}

/// `true` or `false` as the value of a header.
pub(super) fn truth(value: bool) -> HeaderValue {
    HeaderValue::from_static(if value { "true" } else { "false" })
}

/// The command's label in the metrics.
fn command_kind(command: &Command) -> &'static str {
    match command {
        Command::Kv(_) => "kv",
        Command::Txn(_) => "txn",
        Command::SessionCreate(_) | Command::SessionDestroy(_) => "session",
        Command::Register(_) => "register",
        Command::Deregister(_) => "deregister",
        Command::PreparedCreate(_) | Command::PreparedUpdate(_) | Command::PreparedDelete(_) => {
            "prepared"
        }
        Command::Tick
        | Command::SessionExpire { .. }
        | Command::CheckUpdate(_)
        | Command::TombstoneReap(_)
        | Command::Restore(_)
        | Command::RestorePart { .. }
        | Command::RestoreParts { .. }
        | Command::Space { .. }
        | Command::RestoreAll { .. }
        | Command::CoordinateUpdate(_)
        | Command::Autopilot { .. }
        | Command::ClusterId(_) => "other",
    }
}

/// The query's label in the metrics.
fn query_kind(query: &Query) -> &'static str {
    match query {
        Query::Kv(_) => "kv",
        Query::KvTree(_) | Query::KvChanges { .. } => "kv_tree",
        Query::KvKeys { .. } => "kv_keys",
        Query::Session(_) | Query::NodeSessions(_) | Query::Sessions => "session",
        Query::Nodes | Query::NodesByAddress(_) => "nodes",
        Query::Services => "services",
        Query::CatalogService(_) | Query::InstancesByAddress(_) => "catalog_service",
        Query::HealthService(_) => "health_service",
        Query::NodeServices(_) => "node_services",
        Query::NodeChecks(_) | Query::ServiceChecks(_) | Query::ChecksInState(_) => "checks",
        Query::Txn(_) => "txn",
        Query::Backup => "backup",
        Query::Prepared(_) | Query::AllPrepared | Query::Resolve(_) | Query::Execute { .. } => {
            "prepared"
        }
        Query::Coordinates | Query::NodeCoordinates(_) | Query::CoordinatesOf(_) => "coordinates",
        Query::ConnectService(_) => "connect_service",
        Query::Autopilot => "autopilot",
    }
}

/// Panics, because the type of an answer does not match its query. That is a bug in this program.
#[track_caller]
pub(super) fn wrong_answer() -> ! {
    panic!("the answer does not fit its query")
}
