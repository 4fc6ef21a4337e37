//! Tests five servers in network namespaces under symmetric and one-way partitions.
//!
//! | variable | meaning |
//! |---|---|
//! | `PORTOLAN_PARTITION_ROUNDS` | how often each fault is injected; by default only some, once |
//!
//! `make long NAME=partition` injects every fault three times, against the release program.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep};

use crate::harness::{
    Cluster, Http, Network, back_off, is_consul, is_definite_refusal, on_network, report_time,
    setting, skip, until, within,
};

/// After a fault, every server of the majority must acknowledge a new write within this time.
const RESUMED_LIMIT: Duration = Duration::from_secs(3);
/// A write that takes longer is abandoned and retried.
const ATTEMPT: Duration = Duration::from_millis(500);
/// An isolated server must refuse writes within this time.
const REFUSED_LIMIT: Duration = Duration::from_secs(30);
/// How long a server waits for a leader before it refuses a request. The default is 7 s.
const HOLD_TIMEOUT: &str = r#"performance { rpc_hold_timeout = "1s" }"#;
/// A server that was removed while it was isolated becomes a voter again this soon after its
/// return.
const STABLE: &str = r#"autopilot { server_stabilization_time = "500ms" }"#;
/// The number of clients of each isolated server.
const CLIENTS: usize = 6;
/// The delay between the first writes of two such clients.
const STAGGER: Duration = Duration::from_millis(40);
/// How long the cluster is watched after a partition has healed. It is longer than any election.
const STABLE_PERIOD: Duration = Duration::from_secs(5);
const LIMIT: Duration = Duration::from_mins(1);

/// The roles of the servers when a fault is injected.
struct Roles {
    leader: usize,
    followers: Vec<usize>,
    others: Vec<usize>,
}

/// A partition and its expected effects.
struct Fault {
    name: &'static str,
    /// Whether `make test` injects it too.
    is_default: bool,
    cut: fn(&Network, &Roles),
    /// Returns the servers that lose contact with the majority.
    isolated: fn(&Roles) -> Vec<usize>,
    /// The maximum number of elections.
    elections: u64,
}

const FAULTS: &[Fault] = &[
    Fault {
        name: "the leader is isolated",
        is_default: true,
        cut: |network, roles| network.isolate(&[roles.leader]),
        isolated: |roles| vec![roles.leader],
        elections: 1,
    },
    Fault {
        name: "the leader and one follower are isolated",
        is_default: false,
        cut: |network, roles| network.isolate(&[roles.leader, roles.followers[0]]),
        isolated: |roles| vec![roles.leader, roles.followers[0]],
        elections: 1,
    },
    Fault {
        name: "a follower is isolated",
        is_default: false,
        cut: |network, roles| network.isolate(&[roles.followers[0]]),
        isolated: |roles| vec![roles.followers[0]],
        elections: 0,
    },
    Fault {
        name: "two followers are isolated",
        is_default: false,
        cut: |network, roles| network.isolate(&roles.followers[..2]),
        isolated: |roles| roles.followers[..2].to_vec(),
        elections: 0,
    },
    Fault {
        name: "the leader receives nothing",
        is_default: true,
        cut: |network, roles| network.cut(&roles.followers, &[roles.leader]),
        isolated: |roles| vec![roles.leader],
        elections: 1,
    },
    Fault {
        name: "the leader sends nothing",
        is_default: false,
        cut: |network, roles| network.cut(&[roles.leader], &roles.followers),
        isolated: |roles| vec![roles.leader],
        elections: 1,
    },
    Fault {
        name: "a follower receives nothing",
        is_default: false,
        cut: |network, roles| network.cut(&roles.others, &roles.followers[..1]),
        isolated: |roles| vec![roles.followers[0]],
        elections: 0,
    },
    Fault {
        name: "a follower sends nothing",
        is_default: true,
        cut: |network, roles| network.cut(&roles.followers[..1], &roles.others),
        isolated: |roles| vec![roles.followers[0]],
        elections: 0,
    },
    Fault {
        name: "only the link between the leader and a follower is cut",
        is_default: false,
        cut: |network, roles| {
            network.cut(&[roles.leader], &roles.followers[..1]);
            network.cut(&roles.followers[..1], &[roles.leader]);
        },
        isolated: |roles| vec![roles.followers[0]],
        elections: 0,
    },
];

/// The measurements of one fault.
#[derive(Debug)]
struct Measurements {
    elections: u64,
    /// The time from the cut until every server of the majority has acknowledged a new write.
    resumed: Duration,
    /// How long a write took that was sent to the majority at the moment of the cut.
    pending_write: Duration,
    /// The time from the cut until the last isolated server refused a write.
    refused: Duration,
    /// The time from healing until all servers had the same state.
    converged: Duration,
}

async fn roles(cluster: &Cluster) -> Roles {
    let leader = cluster.leader().await;
    let followers = cluster.followers().await;
    let others = (0..cluster.servers.len()).filter(|at| *at != followers[0]).collect();
    Roles { leader, followers, others }
}

/// Returns a server's current Raft term.
async fn term(http: &Http) -> u64 {
    let own = http.get("/v1/agent/self").await.json();
    let term = own["Stats"]["raft"]["term"].as_str().and_then(|text| text.parse().ok());
    term.unwrap_or_else(|| panic!("no term in {own}"))
}

async fn newest_term(servers: &[Http]) -> u64 {
    let terms = join_all(servers.iter().map(term)).await;
    terms.into_iter().max().expect("there are servers")
}

fn text(reply: Result<crate::harness::Reply, reqwest::Error>) -> String {
    reply.map_or_else(|error| error.to_string(), |reply| reply.text())
}

/// Writes new keys until one is acknowledged, and returns how long that took.
async fn time_until_write(http: &Http, key: &str) -> Duration {
    let quick = Http::with_limit(http.address(), ATTEMPT);
    let began = Instant::now();
    let mut nth = 0;
    while text(quick.try_put(&format!("/v1/kv/{key}/{nth}"), "x").await) != "true" {
        assert!(began.elapsed() < LIMIT, "{} accepts no write", http.address());
        nth += 1;
        back_off().await;
    }
    began.elapsed()
}

/// Writes new keys until they are definitely refused. Returns how long that took, and the refused
/// keys.
async fn time_until_refusal(http: &Http, key: &str) -> (Duration, Vec<String>) {
    let began = Instant::now();
    let mut keys = Vec::new();
    let mut nth = 0;
    // Two refusals in a row are required, because the first write may have been in flight when the
    // server lost contact.
    while keys.len() < 2 {
        let path = format!("/v1/kv/{key}/{nth}");
        let reply = http.put(&path, "x").await;
        assert_ne!(reply.text(), "true", "{}: a minority accepted a write", http.address());
        assert_eq!(reply.status, 500, "{}", reply.text());
        if is_definite_refusal(&reply.text()) {
            keys.push(path);
        } else {
            keys.clear();
        }
        assert!(began.elapsed() < REFUSED_LIMIT, "{}: {}", http.address(), reply.text());
        nth += 1;
    }
    (began.elapsed(), keys)
}

/// Injects one fault and checks its effects, then heals it and checks again.
async fn run_fault(
    network: &Network,
    cluster: &Cluster,
    fault: &Fault,
    round: usize,
) -> Measurements {
    let roles = roles(cluster).await;
    let isolated = (fault.isolated)(&roles);
    let servers = cluster.http_clients();
    let side = |inside: bool| -> Vec<Http> {
        let on = |at: &usize| isolated.contains(at) == inside;
        (0..servers.len()).filter(on).map(|at| servers[at].clone()).collect()
    };
    let (minority, majority) = (side(true), side(false));
    let base = format!("cut/{round}/{}", fault.name.replace([' ', ','], "-"));
    servers[0].put_ok(&format!("/v1/kv/{base}/before"), "before").await;
    cluster.wait_for_same_state(LIMIT).await;
    let term_before = newest_term(&servers).await;

    (fault.cut)(network, &roles);
    let resumes = async {
        let key = |nth| format!("{base}/majority/{nth}");
        let tries = majority
            .iter()
            .enumerate()
            .map(|(nth, http)| async move { time_until_write(http, &key(nth)).await });
        join_all(tries).await.into_iter().max().expect("a majority")
    };
    let pending = async {
        let reply = majority[0].put(&format!("/v1/kv/{base}/patient"), "x").await;
        assert!(reply.status == 200 || reply.status == 500, "{}", reply.text());
        reply.took
    };
    let clients = minority.iter().flat_map(|http| (0..CLIENTS).map(move |client| (http, client)));
    let refusals = join_all(clients.enumerate().map(|(nth, (http, client))| {
        let key = format!("{base}/minority/{nth}");
        async move {
            // The clients start one after another, or the leader would batch all their first
            // writes.
            sleep(STAGGER * u32::try_from(client).expect("few clients")).await;
            time_until_refusal(http, &key).await
        }
    }));
    let (resumed, pending_write, refusals) = tokio::join!(resumes, pending, refusals);
    for http in &minority {
        let stale = http.get(&format!("/v1/kv/{base}/before?stale&raw")).await;
        assert_eq!((stale.status, stale.text().as_str()), (200, "before"), "a stale read");
    }
    let elections = newest_term(&majority).await - term_before;
    let current_leader = leader_of(&majority).await;

    network.heal();
    let healed = Instant::now();
    assert_stable(&majority, &current_leader, term_before + elections).await;
    cluster.wait_for_same_state(LIMIT).await;
    let converged = healed.elapsed().saturating_sub(STABLE_PERIOD);
    assert_eq!(newest_term(&servers).await, term_before + elections, "{}", fault.name);
    assert_eq!(leader_of(&servers).await, current_leader, "{}", fault.name);
    for key in refusals.iter().flat_map(|(_, keys)| keys) {
        let found = servers[roles.leader].get(&format!("{key}?consistent")).await;
        assert_eq!(found.status, 404, "{key} was refused but exists");
    }
    let refused = refusals.iter().map(|(took, _)| *took).max().unwrap_or_default();
    Measurements { elections, resumed, pending_write, refused, converged }
}

/// Waits until these servers agree on a leader, and returns it.
async fn leader_of(servers: &[Http]) -> String {
    let named = || async {
        let names = join_all(servers.iter().map(|http| http.get("/v1/status/leader"))).await;
        let names: BTreeSet<String> = names.iter().map(crate::harness::Reply::text).collect();
        let one = names.first().filter(|name| names.len() == 1 && name.len() > 2);
        one.cloned()
    };
    until("all servers report the same leader", LIMIT, named).await.0
}

/// Checks for a while that the majority keeps its leader and its term.
async fn assert_stable(majority: &[Http], leader: &str, term_now: u64) {
    let disturbed = || async {
        let term = newest_term(majority).await;
        let current_leader = leader_of(majority).await;
        (term != term_now || current_leader != leader).then_some((term, current_leader))
    };
    if let Some((term, current_leader)) = within(STABLE_PERIOD, disturbed).await {
        panic!(
            "the leader {leader} of term {term_now} was replaced by {current_leader} in term {term}"
        );
    }
}

/// Each fault causes at most one election. The majority keeps accepting writes. The minority serves
/// stale reads, reports its writes as not applied, and causes no election when it returns. The test
/// takes about a minute.
#[test]
fn a_majority_stays_available_and_keeps_its_leader() {
    let name = "a_majority_stays_available_and_keeps_its_leader";
    if is_consul() {
        return skip(name, "the real Consul exposes no hash of its state");
    }
    let rounds: Option<usize> = setting("PORTOLAN_PARTITION_ROUNDS")
        .map(|text| text.parse().expect("PORTOLAN_PARTITION_ROUNDS is a number"));
    on_network(name, 5, move |network| async move {
        let cluster = Cluster::start_on(network.hosts(), &[HOLD_TIMEOUT, STABLE]).await;
        let mut measurements = Vec::new();
        for round in 0..rounds.unwrap_or(1) {
            for fault in FAULTS.iter().filter(|fault| fault.is_default || rounds.is_some()) {
                // A server that was isolated long enough has been removed meanwhile, as in Consul.
                cluster.wait_for_voters().await;
                let measured = run_fault(&network, &cluster, fault, round).await;
                println!("partition: {}: {measured:?}", fault.name);
                assert!(measured.elections <= fault.elections, "{}: {measured:?}", fault.name);
                report_time("until writes resumed", measured.resumed, RESUMED_LIMIT);
                measurements.push(measured);
            }
        }
        summary(&measurements);
    });
}

fn summary(measurements: &[Measurements]) {
    let slowest =
        |of: fn(&Measurements) -> Duration| measurements.iter().map(of).max().unwrap_or_default();
    println!(
        "partition: {} faults, {} elections; at most {:?} until writes resumed, {:?} \
         for a write that waited, {:?} until the minority refused, {:?} until all \
         converged",
        measurements.len(),
        measurements.iter().map(|measurements| measurements.elections).sum::<u64>(),
        slowest(|measurements| measurements.resumed),
        slowest(|measurements| measurements.pending_write),
        slowest(|measurements| measurements.refused),
        slowest(|measurements| measurements.converged),
    );
}

/// Checks the harness: a cut drops packets in one direction only. Otherwise the faults above would
/// not be what their names say.
#[test]
fn a_cut_is_silent_and_goes_one_way() {
    let name = "a_cut_is_silent_and_goes_one_way";
    on_network(name, 2, |network| async move {
        let [one, two] = network.hosts() else { panic!("the network must have two hosts") };
        let (first, second) = (one.socket(), two.socket());
        let sent = |from: &std::net::UdpSocket, to: &std::net::UdpSocket| {
            let to_address = to.local_addr().expect("an address");
            from.send_to(b"word", to_address).expect("a cut gives the sender no error");
            to.recv_from(&mut [0; 16]).is_ok()
        };
        assert!(sent(&first, &second) && sent(&second, &first), "before");
        network.cut(&[0], &[1]);
        assert!(!sent(&first, &second), "a packet crossed the cut");
        assert!(sent(&second, &first), "the opposite direction was cut too");
        network.isolate(&[0]);
        assert!(!sent(&first, &second) && !sent(&second, &first), "isolation cuts both directions");
        network.heal();
        assert!(sent(&first, &second) && sent(&second, &first), "mended");
    });
}
