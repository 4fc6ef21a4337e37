//! Compares DNS with the real Consul 1.8.7. Both get the same catalog and the same queries, and
//! every record, response code and flag is compared.
//!
//! Each intended difference has a name and a reason, and must match exactly. The test also fails if
//! such a difference disappears. The order of records is ignored, because Consul shuffles them.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use futures::future::join;
use hickory_proto::rr::RecordType;

use super::dns_compare::{KnownDifference, Question, differences, question};
use super::dns_intended::{
    NO_DUPLICATE_ADDITIONALS, OPT_RECORD_SIZE, RECURSION_IS_OFFERED, TRUNCATION_FLAG,
};
use super::dns_questions::{
    ALIASES, CATALOG, CONFIGURED, LARGE_SERVICES, NODES, OTHER_NAMES, PREPARED, QUERIES, RECURSION,
    SECOND_DOMAIN, SERVICES, UNUSUAL_MESSAGES,
};
use crate::harness::{Agent, Transport, is_consul, print_uncaptured, skip, until};
use crate::real_clients::peers;

/// How long the agents may take to register themselves.
const START_LIMIT: Duration = Duration::from_secs(30);

/// The real Consul and our agent, with the results so far.
struct Pair {
    group: &'static str,
    theirs: Agent,
    ours: Agent,
    /// The values that are specific to each agent, with their placeholders: first Consul's, then
    /// ours.
    masks: [Vec<(String, &'static str)>; 2],
    query_count: usize,
    failures: Vec<String>,
    /// Differences that any query may show. Each must appear at least once.
    global: Vec<&'static KnownDifference>,
    seen: BTreeMap<&'static str, (usize, &'static str)>,
}

impl Pair {
    /// Starts both programs with the same name and settings. Reports a skip and returns `None` if
    /// the real Consul is missing.
    async fn start(group: &'static str, settings: &[&str]) -> Option<Self> {
        let consul: PathBuf = peers().join("usr/bin/consul");
        if !consul.exists() {
            let why = format!("no real Consul at {}; run tests/peers/get", consul.display());
            skip(&format!("differential::dns::{group}"), &why);
            return None;
        }
        let (theirs, ours) = join(Agent::dev_of(consul, settings), Agent::dev_with(settings)).await;
        let mask = |agent: &Agent| vec![(agent.address().to_string(), "SELF")];
        let masks = [mask(&theirs), mask(&ours)];
        let (query_count, failures, global, seen) = (0, Vec::new(), Vec::new(), BTreeMap::new());
        let pair = Self { group, theirs, ours, masks, query_count, failures, global, seen };
        pair.fill_catalog().await;
        Some(pair)
    }

    async fn fill_catalog(&self) {
        for agent in [&self.theirs, &self.ours] {
            let probe = || async {
                let servers = question("consul.service.consul", RecordType::A);
                let answer = servers.send(agent.address(), Transport::Tcp, &[]).await;
                (!answer.answers.is_empty()).then_some(())
            };
            until("the server is in its own catalog", START_LIMIT, probe).await;
            for registration in CATALOG {
                let body = registration.replace("LONG", &"x".repeat(200));
                agent.http().put_ok("/v1/catalog/register", &body).await;
            }
        }
    }

    /// Sends a registration to both agents.
    async fn register(&self, registration: &str) {
        for agent in [&self.theirs, &self.ours] {
            agent.http().put_ok("/v1/catalog/register", registration).await;
        }
    }

    /// Creates the prepared queries, and masks the ids of the plain query and of the template.
    async fn prepare(&mut self) {
        for (agent, masks) in [&self.theirs, &self.ours].into_iter().zip(&mut self.masks) {
            for query in QUERIES {
                let reply = agent.http().send("POST", "/v1/query", &[], query).await;
                let reply = reply.expect("the server responds");
                assert_eq!(reply.status, 200, "{query}: {}", reply.text());
                let id = reply.json()["ID"].as_str().expect("the response has an id").to_owned();
                if query.contains("\"plain\"") {
                    masks.push((id, "QUERYID"));
                } else if query.contains("Template") {
                    masks.push((id, "TEMPLATEID"));
                }
            }
        }
    }

    /// Sends each query to both agents over each of its transports. Any query may show the
    /// differences in `global`.
    async fn compare(&mut self, questions: &[Question], global: &[&'static KnownDifference]) {
        self.global.extend(global);
        for row in questions {
            let mut matched = Vec::new();
            for transport in row.transport {
                self.query_count += 1;
                matched.extend(self.compare_one(row, *transport, global).await);
            }
            let stale =
                row.differs.filter(|it| !matched.iter().any(|matched| matched.name == it.name));
            if let Some(intended) = stale.filter(|_| !is_consul()) {
                let what = format!("no longer differs as \"{}\" says", intended.name);
                self.failures.push(format!("{} {}: {what}\n", row.name, row.kind));
            }
            for intended in matched {
                self.seen.entry(intended.name).or_insert((0, intended.reason)).0 += 1;
            }
        }
    }

    /// Sends one query to both agents. Returns the intended differences, and records the others as
    /// failures.
    async fn compare_one(
        &mut self,
        row: &Question,
        transport: Transport,
        global: &[&'static KnownDifference],
    ) -> Vec<&'static KnownDifference> {
        let [of_theirs, of_ours] = &self.masks;
        let (theirs, ours) = join(
            row.send(self.theirs.address(), transport, of_theirs),
            row.send(self.ours.address(), transport, of_ours),
        )
        .await;
        let (mut matched, mut lines) = (Vec::new(), String::new());
        for one in differences(&theirs, &ours) {
            let mut intents = row.differs.iter().chain(global).copied();
            let fits = |it: &&KnownDifference| {
                it.parts.contains(&one.part) && (it.applies)(&theirs, &ours)
            };
            if let Some(intent) = intents.find(fits).filter(|_| !is_consul()) {
                matched.push(intent);
                continue;
            }
            let (part, theirs, ours) = (one.part, one.theirs, one.ours);
            writeln!(lines, "  {part:?}\n    consul {theirs}\n    ours   {ours}")
                .expect("writing to a String never fails");
        }
        if !lines.is_empty() {
            let label = match transport {
                Transport::Udp => "UDP".to_owned(),
                Transport::Edns(bytes) => format!("UDP of {bytes} bytes"),
                Transport::Tcp => "TCP".to_owned(),
            };
            self.failures.push(format!("{} {} over {label}\n{lines}", row.name, row.kind));
        }
        matched
    }

    /// Panics with all unexpected differences.
    fn end(mut self) {
        let unseen = self.global.iter().filter(|it| !self.seen.contains_key(it.name));
        let lines = unseen.map(|it| format!("nothing differs as \"{}\" says\n", it.name));
        if !is_consul() {
            self.failures.extend(lines.collect::<Vec<_>>());
        }
        let mut text = format!("differential::dns::{}: {} questions", self.group, self.query_count);
        for (name, (times, reason)) in &self.seen {
            write!(text, "\n  {times} × {name}: {reason}")
                .expect("writing to a String never fails");
        }
        print_uncaptured(&text);
        let failures = self.failures;
        assert!(failures.is_empty(), "{} differ\n{}", failures.len(), failures.concat());
    }
}

#[tokio::test]
async fn names() {
    let Some(mut pair) = Pair::start("names", &[]).await else { return };
    pair.compare(NODES, &[]).await;
    pair.compare(SERVICES, &[&TRUNCATION_FLAG, &NO_DUPLICATE_ADDITIONALS]).await;
    pair.compare(ALIASES, &[&TRUNCATION_FLAG]).await;
    pair.compare(OTHER_NAMES, &[]).await;
    pair.compare(UNUSUAL_MESSAGES, &[]).await;
    pair.end();
}

/// Registers services of forty, twenty and three instances.
async fn register_large_services(pair: &Pair) {
    for at in 11..=50 {
        let tag = if at % 2 == 0 { "ours" } else { "theirs" };
        let many = format!(
            r#"{{"Node":"m{at}","Address":"10.3.0.{at}","Service":{{"Service":"many","Port":{at},
            "Tags":["{tag}"]}}}}"#
        );
        pair.register(&many).await;
    }
    for at in 11..=30 {
        let wordy = format!(
            r#"{{"Node":"wordy-{at}","Address":"10.4.0.{at}","NodeMeta":{{"k":"{}"}},
            "Service":{{"Service":"wordy","Port":{at}}}}}"#,
            "x".repeat(60)
        );
        pair.register(&wordy).await;
    }
    for at in 1..=3 {
        let few = format!(
            r#"{{"Node":"few-{at}","Address":"10.5.0.{at}","Service":{{"Service":"few","Port":{at},
            "Address":"10.5.1.{at}"}}}}"#
        );
        pair.register(&few).await;
    }
}

#[tokio::test]
async fn sizes() {
    let Some(mut pair) = Pair::start("sizes", &[]).await else { return };
    register_large_services(&pair).await;
    pair.compare(LARGE_SERVICES, &[&TRUNCATION_FLAG]).await;
    pair.end();
}

#[tokio::test]
async fn sizes_with_truncation_enabled() {
    let settings = ["dns_config { enable_truncate = true udp_answer_limit = 5 }"];
    let Some(mut pair) = Pair::start("sizes_with_truncation_enabled", &settings).await else {
        return;
    };
    register_large_services(&pair).await;
    pair.compare(LARGE_SERVICES, &[&OPT_RECORD_SIZE]).await;
    pair.end();
}

#[tokio::test]
async fn settings() {
    let settings = ["dns_config { node_ttl = \"7s\" only_passing = true a_record_limit = 4
        disable_compression = true enable_truncate = true
        enable_additional_node_meta_txt = false
        soa { refresh = 1 retry = 2 expire = 3 min_ttl = 30 }
        service_ttl { \"*\" = \"3s\" \"we*\" = \"5s\" \"six\" = \"6s\" \"six-*\" = \"8s\" } }"];
    let Some(mut pair) = Pair::start("settings", &settings).await else { return };
    register_large_services(&pair).await;
    pair.compare(CONFIGURED, &[]).await;
    pair.end();
}

#[tokio::test]
async fn a_second_domain() {
    let settings = ["alt_domain = \"harbour.example\""];
    let Some(mut pair) = Pair::start("a_second_domain", &settings).await else { return };
    pair.compare(SECOND_DOMAIN, &[]).await;
    pair.end();
}

/// Both agents have two recursors: one that doesn't respond, then a third agent of ours with
/// another domain.
#[tokio::test]
async fn recursors() {
    let upstream = Agent::dev_with(&["domain = \"example.com\""]).await;
    for registration in CATALOG {
        upstream.http().put_ok("/v1/catalog/register", registration).await;
    }
    let settings = format!(
        "recursors = [\"127.0.0.1:1\", \"{}:8600\"] dns_config {{ recursor_timeout = \"1s\" }}",
        upstream.address()
    );
    let Some(mut pair) = Pair::start("recursors", &[&settings]).await else { return };
    pair.register(
        r#"{"Node":"e2","Address":"10.0.0.2","Service":{"Service":"up","Port":1,
        "Address":"e1.node.example.com"}}"#,
    )
    .await;
    pair.compare(RECURSION, &[&RECURSION_IS_OFFERED]).await;
    pair.end();
}

#[tokio::test]
async fn prepared_queries() {
    let Some(mut pair) = Pair::start("prepared_queries", &[]).await else { return };
    pair.prepare().await;
    pair.compare(PREPARED, &[]).await;
    pair.end();
}
