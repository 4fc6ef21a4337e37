//! A cluster of servers (usually three), each a child process.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use serde_json::Value;

use super::{Agent, Host, Http, Role, free_address, is_consul, until, within};

/// How long all servers may take to agree on a leader, in tests that don't measure this.
const LEADER_LIMIT: Duration = Duration::from_mins(1);

/// Consul's fastest Raft timers. Only Consul needs this setting, because our defaults are as fast.
const FAST_TIMERS: &str = "performance { raft_multiplier = 1 }";
const MANY_CONNECTIONS: &str = "limits { http_max_conns_per_client = 10000 }";

/// Adds the configuration that all test servers share to `fragments`.
fn with_defaults<'a>(fragments: &[&'a str]) -> Vec<&'a str> {
    let quick = is_consul().then_some(FAST_TIMERS);
    fragments.iter().copied().chain([MANY_CONNECTIONS]).chain(quick).collect()
}

/// A cluster of servers. Dropping it kills them.
pub(crate) struct Cluster {
    /// The servers, running or not, in the order of their names `c1`, `c2`, …
    pub(crate) servers: Vec<Agent>,
}

impl Cluster {
    /// Starts three servers and waits until each of them accepts writes.
    pub(crate) async fn start() -> Self {
        Self::start_with(&[]).await
    }

    /// Starts three servers with extra fragments of configuration, and waits for them.
    pub(crate) async fn start_with(fragments: &[&str]) -> Self {
        let addresses: Vec<Ipv4Addr> = (0..3).map(|_| free_address()).collect();
        Self::start_at(&addresses, fragments).await
    }

    /// Starts a server at each of these local addresses, and waits for them.
    pub(crate) async fn start_at(addresses: &[Ipv4Addr], fragments: &[&str]) -> Self {
        let role = Role::Server { expect: addresses.len(), join: addresses.to_vec() };
        let fragments = with_defaults(fragments);
        let agent = |(at, address): (usize, &Ipv4Addr)| {
            Agent::new(&format!("c{}", at + 1), *address, &role, &fragments)
        };
        Self::start_all(addresses.iter().enumerate().map(agent).collect()).await
    }

    /// Like [`Cluster::start_with`], but each server has a control socket for its failpoints.
    pub(crate) async fn start_with_failpoints(fragments: &[&str]) -> Self {
        let join: Vec<Ipv4Addr> = (0..3).map(|_| free_address()).collect();
        let role = Role::Server { expect: join.len(), join: join.clone() };
        let fragments = with_defaults(fragments);
        let agent = |(at, address): (usize, &Ipv4Addr)| {
            Agent::new(&format!("c{}", at + 1), *address, &role, &fragments).with_failpoints()
        };
        Self::start_all(join.iter().enumerate().map(agent).collect()).await
    }

    /// Starts a server on each of these hosts, and waits.
    pub(crate) async fn start_on(hosts: &[Host], fragments: &[&str]) -> Self {
        let join = hosts.iter().map(Host::address).collect();
        let role = Role::Server { expect: hosts.len(), join };
        let fragments = with_defaults(fragments);
        let agent = |(at, host): (usize, &Host)| {
            Agent::on_host(&format!("c{}", at + 1), host, &role, &fragments)
        };
        Self::start_all(hosts.iter().enumerate().map(agent).collect()).await
    }

    /// Starts these servers, and waits for them.
    pub(crate) async fn start_all(servers: Vec<Agent>) -> Self {
        let mut cluster = Self { servers };
        for server in &mut cluster.servers {
            server.start();
        }
        for server in &mut cluster.servers {
            server.wait_until_ready().await;
        }
        cluster.wait_for_voters().await;
        cluster
    }

    /// HTTP clients of all servers, in order.
    pub(crate) fn http_clients(&self) -> Vec<Http> {
        self.servers.iter().map(Agent::http).collect()
    }

    /// Waits until all running servers agree on the leader, and returns its index in `servers`.
    pub(crate) async fn leader(&self) -> usize {
        let probe = || async { self.current_leader().await };
        until("all running servers agree on a leader", LEADER_LIMIT, probe).await.0
    }

    /// Returns the indexes of the followers.
    pub(crate) async fn followers(&self) -> Vec<usize> {
        let leader = self.leader().await;
        (0..self.servers.len()).filter(|at| *at != leader).collect()
    }

    /// Waits until the voters are exactly this cluster's servers and all running ones know the
    /// leader. Returns how long that took.
    pub(crate) async fn wait_for_voters(&self) -> Duration {
        let all: BTreeSet<String> =
            self.servers.iter().map(|server| format!("{}:8300", server.address())).collect();
        let probe = || async {
            let leader = self.current_leader().await?;
            let http = self.servers[leader].http();
            let reply = http.try_get("/v1/operator/raft/configuration").await.ok()?;
            if reply.status != 200 {
                return None;
            }
            let servers = reply.json()["Servers"].as_array().cloned()?;
            let voters = servers.iter().filter(|server| server["Voter"] == true);
            let voters = voters.filter_map(|server| server["Address"].as_str().map(str::to_owned));
            (voters.collect::<BTreeSet<_>>() == all).then_some(())
        };
        until(&format!("{all:?} are the voters"), LEADER_LIMIT, probe).await.1
    }

    /// Adds a server and waits until it is a voter. Returns how long that took.
    pub(crate) async fn grow(&mut self, name: &str, fragments: &[&str]) -> Duration {
        let role = Role::Joining { join: self.addresses() };
        let mut server = Agent::new(name, free_address(), &role, &with_defaults(fragments));
        server.start();
        self.servers.push(server);
        self.wait_for_voters().await
    }

    /// The addresses of the servers, in order.
    pub(crate) fn addresses(&self) -> Vec<Ipv4Addr> {
        self.servers.iter().map(Agent::address).collect()
    }

    /// Waits until all servers have applied the same log entries, and returns their state as
    /// `{"Index", "Hash", "Applied"}`.
    ///
    /// Panics if two servers differ at the same index, or if they don't reach the same index within
    /// `limit`.
    pub(crate) async fn wait_for_same_state(&self, limit: Duration) -> Value {
        let probe = || async {
            let mut states = Vec::new();
            for server in &self.servers {
                let reply = server.http().try_get("/v1/internal/state").await.ok()?;
                states.push((reply.status == 200).then(|| reply.json())?);
            }
            for pair in states.windows(2) {
                if pair[0]["Applied"] != pair[1]["Applied"] {
                    return None;
                }
                assert_eq!(
                    pair[0], pair[1],
                    "two servers have different states at the same applied index"
                );
            }
            states.pop()
        };
        match within(limit, probe).await {
            Some(state) => state,
            None => panic!("the servers did not converge within {limit:?}"),
        }
    }

    async fn current_leader(&self) -> Option<usize> {
        let mut reported = None;
        for server in self.servers.iter().filter(|server| server.is_running()) {
            let http = Http::with_limit(server.http().address(), Duration::from_secs(1));
            let reply = http.try_get("/v1/status/leader").await.ok()?;
            let leader = reply.json().as_str()?.to_owned();
            if reported.get_or_insert_with(|| leader.clone()) != &leader {
                return None;
            }
        }
        let reported = reported?;
        self.servers.iter().position(|server| {
            server.is_running() && reported == format!("{}:8300", server.address())
        })
    }
}
