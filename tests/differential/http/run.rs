//! Runs the tables: it starts both programs, sends each row to both, and reports all differences
//! together.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::future::join;

use crate::harness::{
    Agent, Http, Reply, Role, back_off, free_address, is_consul, print_uncaptured, program, skip,
    until,
};
use crate::real_clients::peers;

use super::ask::{Payload, Request, SaveFrom};
use super::compare::{Answer, Difference, Saved, differences};
use super::intended::KnownDifference;
use super::other_protocols::{command_reply, dns_reply};

/// How long a row that is marked with `eventually` is retried.
const RETRY_LIMIT: Duration = Duration::from_secs(5);
/// How long the agents may take to register themselves.
const START_LIMIT: Duration = Duration::from_secs(30);
/// The ids of the agent that gets the requests, and of its server. Consul looks an unknown node name up as the
/// prefix of an id, so a random id would sometimes match a name such as `e2`. No row has a name that begins with `00`.
const AGENT_ID: &str = r#"node_id = "00a1b2c3-0d4e-4f56-8a79-0123456789ab""#;
const SERVER_ID: &str = r#"node_id = "00b2c3d4-0e5f-4a67-9b8a-123456789abc""#;

/// One of the two programs: its agent, a client for it, and the values that rows saved from its
/// responses.
struct Side {
    agent: Agent,
    http: Http,
    saved: Saved,
    /// The agent's server, if it is a client agent.
    _server: Option<Agent>,
}

/// The kind of agent that receives the requests.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Target {
    /// A single server.
    Server,
    /// A client agent with one server.
    Agent,
}

/// Both programs, and the results so far.
pub(crate) struct Pair {
    section: &'static str,
    global: &'static [&'static KnownDifference],
    theirs: Side,
    ours: Side,
    request_count: usize,
    failures: Vec<String>,
    seen: BTreeMap<&'static str, (usize, &'static str)>,
}

/// Sends a section's rows to both programs in order, and panics with all unexpected differences.
///
/// Any row may show the differences in `global`, and each of them must appear at least once.
pub(super) async fn compare(
    section: &'static str,
    rows: &[Request],
    global: &'static [&'static KnownDifference],
) {
    let Some(mut pair) = Pair::start(section, global, &[]).await else { return };
    pair.send_all(rows).await;
    pair.end();
}

/// Runs [`compare`], and then repeats it with client agents, each with a server of the same
/// program.
pub(super) async fn compare_also_at_agents(
    section: &'static str,
    rows: &[Request],
    global: &'static [&'static KnownDifference],
) {
    compare(section, rows, global).await;
    let Some(mut pair) = Pair::start_at(Target::Agent, section, global, &[]).await else { return };
    pair.send_all(rows).await;
    pair.end();
}

impl Pair {
    /// Starts both programs with the same name and settings. Reports a skip and returns `None` if
    /// the real Consul is missing.
    pub(super) async fn start(
        section: &'static str,
        global: &'static [&'static KnownDifference],
        settings: &[&str],
    ) -> Option<Self> {
        Self::start_at(Target::Server, section, global, settings).await
    }

    async fn start_at(
        target: Target,
        section: &'static str,
        global: &'static [&'static KnownDifference],
        settings: &[&str],
    ) -> Option<Self> {
        let consul: PathBuf = peers().join("usr/bin/consul");
        if !consul.exists() {
            let why = format!("no real Consul at {}; run tests/peers/get", consul.display());
            skip(&format!("differential::http::{section}"), &why);
            return None;
        }
        let both =
            join(Side::start(target, consul, settings), Side::start(target, program(), settings));
        let (theirs, ours) = both.await;
        let (request_count, failures, seen) = (0, Vec::new(), BTreeMap::new());
        Some(Self { section, global, theirs, ours, request_count, failures, seen })
    }

    /// Compares two running agents, the real Consul's first. Each comes with the values for `{name}` in rows.
    pub(crate) fn of(
        section: &'static str,
        global: &'static [&'static KnownDifference],
        agents: [(Agent, Saved); 2],
    ) -> Self {
        let [theirs, ours] =
            agents.map(|(agent, saved)| Side { http: agent.http(), agent, saved, _server: None });
        let (request_count, failures, seen) = (0, Vec::new(), BTreeMap::new());
        Self { section, global, theirs, ours, request_count, failures, seen }
    }

    /// Takes over the results of another pair, and kills its agents.
    pub(crate) fn absorb(&mut self, other: Self) {
        self.request_count += other.request_count;
        let named = |failure: &String| format!("  at {}:{failure}", other.section);
        self.failures.extend(other.failures.iter().map(named));
        for (name, (times, reason)) in other.seen {
            self.seen.entry(name).or_insert((0, reason)).0 += times;
        }
    }

    /// The clients of the real Consul and of ours.
    pub(crate) fn clients(&self) -> [&Http; 2] {
        [&self.theirs.http, &self.ours.http]
    }

    /// The agents of the real Consul and of ours.
    pub(super) fn agents(&self) -> [&Agent; 2] {
        [&self.theirs.agent, &self.ours.agent]
    }

    /// Sends the rows, in order.
    pub(crate) async fn send_all(&mut self, rows: &[Request]) {
        for row in rows {
            let found = self.send_to_both(row).await;
            self.record(row, found);
        }
    }

    /// Sends a row to both programs and returns the differences. Retries if the row allows it.
    async fn send_to_both(&mut self, row: &Request) -> Vec<Difference> {
        let deadline = tokio::time::Instant::now() + RETRY_LIMIT;
        loop {
            let (theirs, ours) = join(self.theirs.answer(row), self.ours.answer(row)).await;
            let found = differences(&theirs, &ours);
            let wanted = |one: &Difference| self.known_difference(row, one).is_some();
            let settled = found.iter().all(wanted);
            if settled || !row.eventually || tokio::time::Instant::now() > deadline {
                return found;
            }
            back_off().await;
        }
    }

    /// Returns the intended difference that covers an observed one, if any does.
    fn known_difference(
        &self,
        row: &Request,
        difference: &Difference,
    ) -> Option<&'static KnownDifference> {
        if is_consul() {
            return None;
        }
        let mut all = row.differs.iter().chain(self.global).copied();
        all.find(|one| one.covers(row.method, difference))
    }

    /// Records unexpected differences, and intended ones that are missing.
    fn record(&mut self, row: &Request, found: Vec<Difference>) {
        self.request_count += 1;
        let mut lines = Vec::new();
        let mut matched: Vec<&str> = Vec::new();
        for one in found {
            if let Some(intended) = self.known_difference(row, &one) {
                matched.push(intended.name);
                continue;
            }
            let Difference { location, theirs, ours } = one;
            lines.push(format!("    {location}\n      consul: {theirs}\n      ours:   {ours}"));
        }
        let stale = row.differs.iter().filter(|one| !matched.contains(&one.name) && !is_consul());
        lines.extend(stale.map(|one| format!("    no longer differs as \"{}\" says", one.name)));
        for intended in row.differs.iter().chain(self.global) {
            if matched.contains(&intended.name) {
                self.seen.entry(intended.name).or_insert((0, intended.reason)).0 += 1;
            }
        }
        if !lines.is_empty() {
            let head = format!("  {} {}{} {:?}", row.method, row.path, display(row.body), row.sent);
            self.failures.push(format!("{head}\n{}", lines.join("\n")));
        }
    }

    /// Compares two values that a test obtained itself, and records a difference.
    pub(super) fn same<T: PartialEq + std::fmt::Debug>(
        &mut self,
        what: &str,
        theirs: &T,
        ours: &T,
    ) {
        self.request_count += 1;
        if theirs != ours {
            self.failures
                .push(format!("  {what}\n      consul: {theirs:?}\n      ours:   {ours:?}"));
        }
    }

    /// Prints the intended differences that were seen, and panics if there are others.
    pub(crate) fn end(mut self) {
        let mut list =
            format!("differential::http::{}: {} requests", self.section, self.request_count);
        for (name, (times, reason)) in &self.seen {
            write!(list, "\n  differs on purpose, {times}x: {name}: {reason}")
                .expect("writing to a String never fails");
        }
        print_uncaptured(&list);
        let global = self.global.iter().filter(|one| !self.seen.contains_key(one.name));
        let gone = global.map(|one| format!("  nothing differs as \"{}\" says", one.name));
        let gone: Vec<String> = gone.filter(|_| !is_consul()).collect();
        self.failures.extend(gone);
        let (section, failed, request_count) =
            (self.section, self.failures.len(), self.request_count);
        let text = self.failures.join("\n");
        assert!(failed == 0, "{section}: {failed} of {request_count} responses differ\n{text}\n");
    }
}

fn display(body: Payload) -> String {
    match body {
        Payload::Text("") => String::new(),
        Payload::Text(text) => format!(" {text}"),
        Payload::Fill(bytes) => format!(" ({bytes} bytes)"),
        Payload::Chunked(bytes) => format!(" ({bytes} bytes in chunks)"),
    }
}

/// Starts a client agent and its server.
async fn client_agent_with_server(program: &Path, settings: &[&str]) -> (Agent, Agent) {
    let quick = "performance { raft_multiplier = 1 }";
    let settings: Vec<&str> = settings.iter().copied().chain([quick]).collect();
    let at = free_address();
    let role = Role::Server { expect: 1, join: Vec::new() };
    let server = Agent::new("s1", at, &role, &[&settings[..], &[SERVER_ID]].concat());
    let mut server = server.with_program(program.to_owned());
    server.start();
    let role = Role::Client { join: vec![at] };
    let agent = Agent::new("n1", free_address(), &role, &[&settings[..], &[AGENT_ID]].concat());
    let mut agent = agent.with_program(program.to_owned());
    agent.start();
    agent.wait_until_ready().await;
    (agent, server)
}

impl Side {
    async fn start(target: Target, program: PathBuf, settings: &[&str]) -> Self {
        let (agent, server) = match target {
            Target::Server => {
                (Agent::dev_of(program, &[settings, &[AGENT_ID]].concat()).await, None)
            }
            Target::Agent => {
                let (agent, server) = client_agent_with_server(&program, settings).await;
                (agent, Some(server))
            }
        };
        let http = agent.http();
        // Both programs register their own node and evaluate its health asynchronously. The rows
        // rely on that.
        let known = || async {
            let health = http.try_get("/v1/health/node/n1").await.ok()?;
            let services = http.try_get("/v1/catalog/node/n1").await.ok()?;
            let autopilot = http.try_get("/v1/operator/autopilot/health").await.ok()?;
            let is_ready = autopilot.status == 200
                && health.text().contains("serfHealth")
                && services.text().contains("consul-network-segment");
            is_ready.then_some(())
        };
        until("the node is in its own catalog", START_LIMIT, known).await;
        let mut saved = Saved::from([("ip".to_owned(), agent.address().to_string())]);
        if let Some(server) = &server {
            saved.insert("server-ip".to_owned(), server.address().to_string());
        }
        let own = http.get("/v1/agent/self").await.json();
        let id = own["Config"]["NodeID"].as_str().expect("the node has an id");
        saved.insert("node-id".to_owned(), id.to_owned());
        // A row has only the token that it names.
        let http = Http::new(http.address());
        Self { agent, http, saved, _server: server }
    }

    async fn answer(&mut self, row: &Request) -> Answer {
        let reply = self.send(row).await;
        if let Some((name, location)) = row.save {
            let value = match location {
                SaveFrom::Header(header) => reply.header(header).map(str::to_owned),
                SaveFrom::At(pointer) => serde_json::from_slice::<serde_json::Value>(&reply.body)
                    .ok()
                    .and_then(|json| json.pointer(pointer).cloned())
                    .map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned)),
            };
            // A missing value shows up as a difference in this row or in the rows that use it.
            self.saved.insert(name.to_owned(), value.unwrap_or_else(|| "none".to_owned()));
        }
        Answer::of(&reply, row, &self.saved)
    }

    async fn send(&self, row: &Request) -> Reply {
        let path = self.substitute(row.path);
        match row.method {
            "DNS" => return dns_reply(&self.agent, &path).await,
            "RUN" => return command_reply(&self.agent, &path, &self.saved).await,
            _ => {}
        }
        let sent: Vec<(&str, String)> =
            row.sent.iter().map(|(name, value)| (*name, self.substitute(value))).collect();
        let sent: Vec<(&str, &str)> =
            sent.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let reply = match row.body {
            Payload::Text(text) => {
                self.http.send(row.method, &path, &sent, &self.substitute(text)).await
            }
            Payload::Fill(bytes) => {
                self.http.send(row.method, &path, &sent, &"x".repeat(bytes)).await
            }
            Payload::Chunked(bytes) => {
                return self.http.send_chunked(row.method, &path, &"x".repeat(bytes)).await;
            }
        };
        // Consul's handlers panic on some bodies, which closes the connection without a response.
        reply.unwrap_or_else(|error| {
            let body = format!("no answer{}", if error.is_timeout() { " in time" } else { "" });
            Reply { status: 0, headers: BTreeMap::new(), body: body.into(), took: RETRY_LIMIT }
        })
    }

    fn substitute(&self, text: &str) -> String {
        self.saved.iter().fold(text.to_owned(), |text, (name, value)| {
            text.replace(&format!("{{{name}}}"), value)
        })
    }
}
