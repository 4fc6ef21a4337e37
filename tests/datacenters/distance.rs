//! Three sites of three servers, with delay and loss between them: remote reads, failover, and the death of
//! the server that holds a link.
//!
//! `dc2` and `dc3` are linked to `dc1`, and `dc3` is behind NAT. The short form asserts what happens and
//! prints the times. `make long NAME=datacenters` runs more rounds and checks the limits too.

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use hickory_proto::rr::RecordType;
use serde_json::{Value, json};
use tokio::time::{Instant, interval};

use crate::harness::{
    Agent, Host, Http, Reply, Role, Transport, dns_query, is_benchmark, is_consul, on_network,
    until,
};

use super::cut::{local_reads_during_cuts, percentile};
use super::internet::{HOSTS, Internet, PRIVATE, ROUND_TRIP};
use super::sites::{LIMIT, Site};

/// What a remote read may take beyond a local one and a round trip, at the median.
const OVERHEAD_MAX: Duration = Duration::from_millis(5);
/// The limit for the failover of a query, and for that of a link.
const FAILOVER_MAX: Duration = Duration::from_secs(3);
/// The site that has invited the others.
const PUBLIC: usize = 0;

/// How the holder of the link between `dc1` and `dc3` dies.
#[derive(Clone, Copy)]
struct Death {
    site: usize,
    /// A power cut closes no connection, while `kill -9` does.
    is_power_cut: bool,
    is_leader: bool,
}

/// The short form has the first three.
const DEATHS: [Death; 8] = [
    Death { site: PRIVATE, is_power_cut: true, is_leader: true },
    Death { site: PUBLIC, is_power_cut: true, is_leader: true },
    Death { site: PRIVATE, is_power_cut: false, is_leader: false },
    Death { site: PUBLIC, is_power_cut: false, is_leader: false },
    Death { site: PRIVATE, is_power_cut: true, is_leader: false },
    Death { site: PUBLIC, is_power_cut: true, is_leader: false },
    Death { site: PRIVATE, is_power_cut: false, is_leader: true },
    Death { site: PUBLIC, is_power_cut: false, is_leader: true },
];

struct World {
    internet: Internet,
    sites: Vec<Site>,
    /// Each time with its limit. They are checked last, so that one miss doesn't hide the other figures.
    times: Vec<(String, Duration, Duration)>,
}

#[test]
fn distant_sites_answer_fail_over_and_outlive_their_holders() {
    if is_consul() {
        return;
    }
    on_network("datacenters::distance", HOSTS, |network| async move {
        let mut world = World::start(Internet::new(network)).await;
        world.compare_reads().await;
        world.fail_over_a_query().await;
        for death in &DEATHS[..if is_benchmark() { DEATHS.len() } else { 3 }] {
            world.kill_the_holder(*death).await;
        }
        let (local, remote) = (&world.sites[PUBLIC], &world.sites[PRIVATE]);
        let server = &local.cluster.servers[holder(local, remote).await];
        let (before, during) = local_reads_during_cuts(&world.internet, server, remote).await;
        let what = format!("local p99 with the link cut ({before:.1?} before)");
        world.times.push((what, during, before + before / 10));

        let (lost, packets) = world.internet.losses();
        println!("{lost} of {packets} packets were lost by chance");
        assert!(lost > 0);
        for (what, took, limit) in &world.times {
            println!("{what}: {took:.1?}, the limit is {limit:.1?}");
        }
        world.times.retain(|(_, took, limit)| is_benchmark() && took > limit);
        assert!(world.times.is_empty(), "above their limits: {:?}", world.times);
    });
}

impl World {
    async fn start(internet: Internet) -> Self {
        let mut sites: Vec<Site> = (0..3).map(|site| prepare(site, internet.hosts(site))).collect();
        join_all(sites.iter_mut().map(Site::restart)).await;
        for site in &sites {
            site.http().put_ok("/v1/kv/site", &site.name).await;
        }
        let connects = |from: usize, to: usize, limit: Duration| {
            let address = SocketAddr::from((sites[to].server().address(), 8500));
            internet.hosts(from)[0].inside(|| TcpStream::connect_timeout(&address, limit).is_ok())
        };
        assert!(connects(PRIVATE, PUBLIC, LIMIT), "nothing leaves the NAT");
        assert!(!connects(PUBLIC, PRIVATE, ROUND_TRIP * 4), "a connection has entered the NAT");

        join_all(sites[1..].iter().map(|site| site.link(&sites[PUBLIC]))).await;
        // dc1 passes these on.
        read(&sites[1].http(), "dc3").await;
        read(&sites[2].http(), "dc2").await;
        let order = || async {
            let names = sites[2].http().get("/v1/catalog/datacenters").await.json();
            (names == json!(["dc3", "dc1", "dc2"])).then_some(())
        };
        until("the nearest datacenter comes first", LIMIT, order).await;
        Self { internet, sites, times: Vec::new() }
    }

    /// Reads at each server in turn, from its own site and from a linked one.
    async fn compare_reads(&mut self) {
        let rounds = if is_benchmark() { 31 } else { 3 };
        for (site, target) in self.sites.iter().zip(["dc3", "dc1", "dc1"]) {
            for server in &site.cluster.servers {
                let (http, mut local, mut remote) = (server.http(), Vec::new(), Vec::new());
                for _ in 0..rounds {
                    local.push(read(&http, &site.name).await.took);
                    remote.push(read(&http, target).await.took);
                }
                let (local, remote) = (percentile(local, 50), percentile(remote, 50));
                assert!(remote >= ROUND_TRIP, "the read has not crossed the network");
                let what = format!("{} reads from {target} ({local:.1?} locally)", server.name());
                self.times.push((what, remote, local + ROUND_TRIP + OVERHEAD_MAX));
            }
        }
    }

    /// The instances fail one by one, and a query at `dc2` finds the nearest that is left.
    async fn fail_over_a_query(&mut self) {
        let address = |site: usize| format!("198.51.100.{}", site + 1);
        for (at, site) in self.sites.iter().enumerate() {
            let check = json!({"TTL": "1h", "Status": "passing"});
            let service = json!({"Name": "web", "Address": address(at), "Check": check});
            site.http().put_ok("/v1/agent/service/register", &service.to_string()).await;
        }
        let server = &self.sites[1].cluster.servers[2];
        let query = r#"{"Name":"web","Service":{"Service":"web","Failover":{"NearestN":2}}}"#;
        assert_eq!(server.http().send("POST", "/v1/query", &[], query).await.unwrap().status, 200);
        let mut failed_at: Option<Instant> = None;
        for at in [1, 0, 2] {
            let (site, wanted) = (&self.sites[at], [format!("A {}", address(at))]);
            let probe = || async {
                let asked =
                    dns_query(server.address(), "web.query.consul", RecordType::A, Transport::Udp);
                (asked.await?.answers() == wanted).then_some(())
            };
            let what = format!("a query at dc2 finds the instance in {}", site.name);
            until(&what, LIMIT, probe).await;
            self.times.extend(failed_at.map(|since| (what, since.elapsed(), FAILOVER_MAX)));
            failed_at = Some(Instant::now());
            site.http().put_ok("/v1/agent/check/fail/service:web", "").await;
        }
    }

    /// Measures until all other servers of both sites read from the other site again.
    async fn kill_the_holder(&mut self, Death { site, is_power_cut, is_leader }: Death) {
        let other = if site == PUBLIC { PRIVATE } else { PUBLIC };
        let victim = holder(&self.sites[site], &self.sites[other]).await;
        elect(&self.sites[site], if is_leader { victim } else { (victim + 1) % 3 }).await;
        let host = &self.internet.hosts(site)[victim];
        let began = Instant::now();
        if is_power_cut {
            host.unplug();
        }
        self.sites[site].cluster.servers[victim].kill().await;
        let mut reads = Vec::new();
        for (from, to) in [(site, other), (other, site)] {
            let running =
                self.sites[from].cluster.servers.iter().filter(|server| server.is_running());
            reads.extend(running.map(|server| keep_asking(server, &self.sites[to].name)));
        }
        join_all(reads).await;
        let what = format!(
            "requests pass after {} of the holder in {}, which {}",
            if is_power_cut { "a power cut" } else { "kill -9" },
            self.sites[site].name,
            if is_leader { "leads" } else { "follows" },
        );
        self.times.push((what, began.elapsed(), FAILOVER_MAX));
        if is_power_cut {
            host.plug_in();
        }
        self.sites[site].restart().await;
        self.sites[site].wait_until_reaches(&self.sites[other].name).await;
    }
}

fn prepare(site: usize, hosts: &[Host]) -> Site {
    let name = format!("dc{}", site + 1);
    let role = Role::Server { expect: 3, join: hosts.iter().map(Host::address).collect() };
    let fragments = ["limits { http_max_conns_per_client = 10000 }"];
    let server = |(host, number): (&Host, u8)| {
        let server = Agent::on_host(&format!("{name}-s{number}"), host, &role, &fragments);
        // With an address that is not on loopback, it would take the admin socket of this machine.
        let socket = format!("admin_socket = \"{}/admin.sock\"", server.data_dir().display());
        server.with_fragment(&socket)
    };
    Site::of(&name, hosts.iter().zip(1..).map(server).collect())
}

/// Reads the key in which each site has its own name.
async fn try_read(http: &Http, datacenter: &str) -> Option<Reply> {
    let reply = http.try_get(&format!("/v1/kv/site?raw&dc={datacenter}")).await.ok();
    let reply = reply.filter(|reply| reply.status < 500)?;
    assert_eq!(reply.text(), datacenter);
    Some(reply)
}

/// Repeats [`try_read`] until it succeeds.
pub(super) async fn read(http: &Http, datacenter: &str) -> Reply {
    let what = format!("{} reads from {datacenter}", http.address());
    until(&what, LIMIT, || try_read(http, datacenter)).await.0
}

/// Starts ten reads a second, as independent clients would, until one succeeds.
async fn keep_asking(server: &Agent, datacenter: &str) {
    let (http, began) = (server.http(), Instant::now());
    let (mut pace, mut reads) = (interval(Duration::from_millis(100)), FuturesUnordered::new());
    while began.elapsed() < LIMIT {
        tokio::select! {
            _ = pace.tick() => reads.push(try_read(&http, datacenter)),
            Some(reply) = reads.next() => if reply.is_some() { return },
        }
    }
    panic!("{} doesn't reach {datacenter} again", server.name());
}

/// The index of the server of `site` that holds the link to `other`.
async fn holder(site: &Site, other: &Site) -> usize {
    let probe = || async {
        let reply = site.http().get("/v1/internal/datacenters").await;
        let links: Vec<Value> = serde_json::from_slice(&reply.body).ok()?;
        let link = links.iter().find(|link| link["Name"] == other.name && link["State"] == "up")?;
        site.cluster.servers.iter().position(|server| link["Holder"] == server.name())
    };
    until("a server holds the link", LIMIT, probe).await.0
}

/// Makes this server the leader of its site.
async fn elect(site: &Site, at: usize) {
    let http = site.cluster.servers[at].http();
    let own = http.get("/v1/agent/self").await.json();
    let id = own["Config"]["NodeID"].as_str().unwrap();
    let probe = || async {
        if site.cluster.leader().await == at {
            return Some(());
        }
        http.put(&format!("/v1/operator/raft/transfer-leader?id={id}"), "").await;
        None
    };
    until("the leadership has moved", LIMIT, probe).await;
}
