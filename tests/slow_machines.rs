//! Three servers that are far apart and have slow disks: elections while they are idle, and the time from the loss
//! of the leader's host to the next write.
//!
//! The short form asserts that Portolan works in one such setting. `make long NAME=slow-machines` prints a table of round
//! trips by syncs, beside the real Consul and etcd. All three run at their defaults.

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, interval, sleep, timeout};

use crate::harness::{
    Carrier, Host, Http, Line, Network, is_benchmark, on_network, program, within,
};
use crate::real_clients::peers;

const ROUND_TRIPS_MS: [u64; 4] = [0, 80, 160, 300];
const SYNCS_MS: [u64; 4] = [0, 100, 250, 1000];
const SERVERS: usize = 3;
/// A cluster that takes longer than this for a start or a failover counts as failed.
const PATIENCE: Duration = Duration::from_mins(2);
/// So does one that takes longer than this for all steps.
const RUN_TIME_MAX: Duration = Duration::from_mins(6);
const ROW_DELAY: Duration = Duration::from_secs(5);
/// After the loss of the leader, a new write begins this often.
const WRITE_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug)]
enum System {
    Portolan,
    Consul,
    Etcd,
}

#[derive(Clone, Copy, Debug)]
struct Setting {
    system: System,
    round_trip_ms: u64,
    sync_ms: u64,
    /// The time before the start.
    delay: Duration,
    idle: Duration,
    losses: usize,
}

#[derive(Debug)]
struct Measured {
    idle_elections: u64,
    /// The median.
    failover: Duration,
}

#[test]
fn slow_servers_keep_their_leader_and_replace_a_lost_one() {
    let (system, idle) = (System::Portolan, Duration::from_secs(5));
    let short = Setting {
        system,
        round_trip_ms: 160,
        sync_ms: 250,
        delay: Duration::ZERO,
        idle,
        losses: 1,
    };
    if is_benchmark() {
        return print_table(Setting { idle: Duration::from_mins(1), losses: 3, ..short });
    }
    let Some(measured) = measure(short) else { return };
    let measured = measured.unwrap();
    println!("{measured:?}");
    assert_eq!(measured.idle_elections, 0);
}

/// All clusters run at the same time, because they mostly wait. They start one after the other.
fn print_table(common: Setting) {
    let start = |(round_trip_ms, sync_ms), delay| {
        let cells = [System::Portolan, System::Consul, System::Etcd].map(|system| {
            let setting = Setting { system, round_trip_ms, sync_ms, delay, ..common };
            std::thread::spawn(move || cell(measure(setting).expect("it has root")))
        });
        (round_trip_ms, sync_ms, cells)
    };
    let rows = ROUND_TRIPS_MS.into_iter().flat_map(|trip| SYNCS_MS.map(|sync| (trip, sync)));
    let rows: Vec<_> = rows.zip(0..).map(|(row, number)| start(row, ROW_DELAY * number)).collect();
    println!("| round trip | sync | Portolan | Consul | etcd |\n|---|---|---|---|---|");
    for (round_trip_ms, sync_ms, cells) in rows {
        let cells = cells.map(|cell| cell.join().unwrap()).join(" | ");
        println!("| {round_trip_ms} ms | {sync_ms} ms | {cells} |");
    }
}

fn cell(measured: Result<Measured, &str>) -> String {
    measured.map_or_else(str::to_owned, |Measured { idle_elections, failover }| {
        format!("{:.1} s, {idle_elections}", failover.as_secs_f64())
    })
}

/// `None` without the right to make namespaces.
fn measure(setting: Setting) -> Option<Result<Measured, &'static str>> {
    let (sender, receiver) = sync_channel(1);
    on_network("slow_machines", 4, async move |network| {
        sleep(setting.delay).await;
        let measured = timeout(RUN_TIME_MAX, run(&network, setting)).await;
        sender.send(measured.unwrap_or(Err("unstable"))).unwrap();
    });
    receiver.try_recv().ok()
}

async fn run(network: &Network, setting: Setting) -> Result<Measured, &'static str> {
    let (hosts, carrier) = (&network.hosts()[..SERVERS], &network.hosts()[SERVERS]);
    let reachable: Vec<_> = hosts.iter().map(Host::address).collect();
    for host in hosts {
        let others = reachable.iter().copied().filter(|other| *other != host.address());
        host.route(others, carrier.address());
    }
    let round_trip = Duration::from_millis(setting.round_trip_ms);
    let _carrier = Carrier::start(carrier, Line { reachable, round_trip, loss: None });
    let folder = tempfile::tempdir().unwrap();
    let start = |number| Server::start(setting, hosts, number, folder.path());
    let servers: Vec<Server> = (0..SERVERS).map(start).collect();

    let (_, first_term) = settle(&servers).await?;
    sleep(setting.idle).await;
    let idle_elections = settle(&servers).await?.1 - first_term;
    let mut failovers = Vec::new();
    for _ in 0..setting.losses {
        let (leader, _) = settle(&servers).await?;
        hosts[leader].unplug();
        let began = Instant::now();
        let survivors = [1, 2].map(|step| &servers[(leader + step) % SERVERS]);
        timeout(PATIENCE, first_write(survivors)).await.map_err(|_late| "no second leader")?;
        failovers.push(began.elapsed());
        hosts[leader].plug_in();
    }
    failovers.sort();
    Ok(Measured { idle_elections, failover: failovers[failovers.len() / 2] })
}

/// Waits until each server takes a write, and all have the same term. Returns the leader and that term.
async fn settle(servers: &[Server]) -> Result<(usize, u64), &'static str> {
    let settled = within(PATIENCE, || async {
        if join_all(servers.iter().map(Server::write)).await.contains(&false) {
            sleep(WRITE_INTERVAL).await;
            return None;
        }
        let roles: Option<Vec<_>> =
            join_all(servers.iter().map(Server::role)).await.into_iter().collect();
        let roles = roles?;
        let leader = roles.iter().position(|(is_leader, _)| *is_leader)?;
        let term = roles[leader].1;
        let is_agreed = roles.iter().all(|(_, other)| *other == term);
        (is_agreed && servers[leader].has_all_voters().await).then_some((leader, term))
    });
    settled.await.ok_or("no leader")
}

/// Begins writes at both servers in turn, and waits for none of them, because one may hang at the lost leader.
async fn first_write(servers: [&Server; 2]) {
    let (mut writes, mut turns) = (FuturesUnordered::new(), servers.into_iter().cycle());
    let mut ticks = interval(WRITE_INTERVAL);
    loop {
        tokio::select! {
            Some(is_written) = writes.next() => if is_written { return },
            _ = ticks.tick() => writes.extend(turns.next().map(Server::write)),
        }
    }
}

/// A process, which is killed when this is dropped.
struct Server {
    system: System,
    process: Child,
    http: Http,
}

impl Server {
    fn start(setting: Setting, hosts: &[Host], number: usize, folder: &Path) -> Self {
        let Setting { system, sync_ms, .. } = setting;
        let mut command = Command::new("strace");
        // With -D the server itself is the child. The filter lets all other system calls pass at full speed.
        command.args([
            "-D",
            "-f",
            "--seccomp-bpf",
            "-qq",
            "--output=/dev/null",
            "--trace=fsync,fdatasync",
        ]);
        command.arg(format!("--inject=fsync,fdatasync:delay_exit={sync_ms}ms"));
        command.arg(match system {
            System::Portolan => program(),
            System::Consul => peers().join("usr/bin/consul"),
            System::Etcd => peers().join("usr/bin/etcd"),
        });
        command.args(flags(system, hosts, number)).current_dir(folder).stdout(Stdio::null());
        if is_benchmark() {
            command.stderr(Stdio::null());
        }
        let process = hosts[number].inside(|| command.spawn()).expect("strace starts");
        let port = if matches!(system, System::Etcd) { 2379 } else { 8500 };
        let http =
            Http::with_limit(SocketAddr::from((hosts[number].address(), port)), PATIENCE / 4);
        Self { system, process, http }
    }

    async fn write(&self) -> bool {
        let reply = match self.system {
            System::Etcd => self.http.send("POST", "/v3/kv/put", &[], r#"{"key":"YQ=="}"#).await,
            System::Portolan | System::Consul => self.http.try_put("/v1/kv/a", "").await,
        };
        reply.is_ok_and(|reply| reply.status == 200)
    }

    /// Whether the server leads, and its term.
    async fn role(&self) -> Option<(bool, u64)> {
        if matches!(self.system, System::Etcd) {
            let status =
                self.http.send("POST", "/v3/maintenance/status", &[], "{}").await.ok()?.json();
            let term = status["raftTerm"].as_str()?.parse().ok()?;
            return Some((status["leader"] == status["header"]["member_id"], term));
        }
        let agent = self.http.try_get("/v1/agent/self").await.ok()?.json();
        let raft = &agent["Stats"]["raft"];
        Some((raft["state"] == "Leader", raft["term"].as_str()?.parse().ok()?))
    }

    async fn has_all_voters(&self) -> bool {
        if matches!(self.system, System::Etcd) {
            return true;
        }
        let reply = self.http.try_get("/v1/operator/raft/configuration").await;
        reply.is_ok_and(|reply| reply.text().matches(r#""Voter":true"#).count() == SERVERS)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Err(error) = self.process.kill().and_then(|()| self.process.wait()) {
            println!("a server was not killed: {error}");
        }
    }
}

fn flags(system: System, hosts: &[Host], number: usize) -> Vec<String> {
    let own = hosts[number].address();
    let all = hosts.iter().map(Host::address);
    let line = if matches!(system, System::Etcd) {
        let members: Vec<_> =
            all.enumerate().map(|(number, at)| format!("n{number}=http://{at}:2380")).collect();
        format!(
            "--name=n{number} --data-dir=n{number} --initial-cluster={} \
             --listen-peer-urls=http://{own}:2380 --initial-advertise-peer-urls=http://{own}:2380 \
             --listen-client-urls=http://{own}:2379 --advertise-client-urls=http://{own}:2379",
            members.join(",")
        )
    } else {
        let joins: Vec<_> = all.map(|at| format!("-retry-join={at}")).collect();
        format!(
            "agent -server -bootstrap-expect={SERVERS} -node=n{number} -data-dir=n{number} -bind={own} \
             -client={own} -disable-host-node-id -hcl=disable_update_check=true -retry-interval=1s {}",
            joins.join(" ")
        )
    };
    line.split(' ').map(str::to_owned).collect()
}
