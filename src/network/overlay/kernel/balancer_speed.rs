//! Compares the address of a service with that of its copy, for `make long NAME=balance-speed`. Without
//! `BALANCE_ROUNDS`, one short round only shows that a large table works.
//!
//! One thread is both the client and the server, and the kernel does all its work on that thread. So the
//! figures are the whole cost of both ends, and no idle processor hides that of the balancer.

use std::fmt::Write as _;
use std::io::{Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, TcpListener, TcpStream};
use std::time::Duration;

use base::time;

use super::balancer_tests::{PORT, Server, connect};
use super::tests::{NUMBER, TestHost, two_hosts};
use super::{Copies, Services};

/// Short turns meet the same load of a machine that does other work too.
const TURN: Duration = Duration::from_millis(20);
const CHUNK_BYTES: u32 = 32 * 1024;
const SERVICE: Ipv4Addr = Ipv4Addr::new(10, 0, 200, 1);
/// How many services the network has, and whether the client uses the service's address. Each way has hosts
/// of its own: a port that was just used for the other address makes the server delay the connection.
const WAYS: [(u32, bool); 5] = [(0, false), (1, false), (1, true), (1000, false), (1000, true)];

type Measure = fn(IpAddr, &TcpListener) -> f64;

struct Setting {
    _hosts: [TestHost; 2],
    client: Server,
    server: Server,
}

impl Setting {
    /// The first service leads to the server. Each of the others has five copies that don't exist.
    async fn new(size: u32) -> Option<Self> {
        let hosts = two_hosts().await?;
        let (client, server) =
            (Server::start(&hosts[0], 1, 1).await, Server::start(&hosts[1], 2, 1).await);
        let address = |offset| IpAddr::V4(Ipv4Addr::from_bits(SERVICE.to_bits() + offset));
        let service = |number| {
            let others = (0..5).map(|copy| address(size + number * 5 + copy));
            let targets = if number == 0 { [server.addresses[0]].into() } else { others.collect() };
            (address(number), Copies { targets, ..Copies::default() })
        };
        let mut services: Services = (0..size).map(service).collect();
        for host in &hosts {
            let (mut balancer, began) =
                (host.kernel.balancer(NUMBER, None).await.unwrap(), time::now());
            balancer.keep(services.clone()).await.unwrap();
            let (whole, began) = (began.elapsed(), time::now());
            let last = services.get_mut(&address(size.max(2) - 1));
            let Some(last) = last.map(|copies| copies.targets.pop_first()) else { continue };
            balancer.keep(services.clone()).await.unwrap();
            println!("{size} services take {whole:.1?}, and a change {:.1?}", began.elapsed());
            services.entry(address(size - 1)).or_default().targets.extend(last);
        }
        connect(&client.namespace, server.addresses[0]).await.unwrap();
        server.tcp.accept().unwrap();
        Some(Self { _hosts: hosts, client, server })
    }

    async fn measure(&self, measure: Measure, to: IpAddr) -> f64 {
        let listener = self.server.tcp.try_clone().unwrap();
        self.client.namespace.run(move || Ok(measure(to, &listener))).await.unwrap()
    }
}

/// How often `work` can be done in a second. The median leaves out the pauses in which other programs ran.
fn rate(mut work: impl FnMut()) -> f64 {
    let (began, mut times) = (time::now(), Vec::new());
    while times.is_empty() || began.elapsed() < TURN {
        let before = time::now();
        work();
        times.push(before.elapsed().as_secs_f64());
    }
    1.0 / median(times.into_iter())
}

fn gigabits(to: IpAddr, listener: &TcpListener) -> f64 {
    let mut client = TcpStream::connect((to, PORT)).unwrap();
    client.set_nodelay(true).unwrap();
    let (mut server, mut chunk) = (listener.accept().unwrap().0, vec![0; CHUNK_BYTES as usize]);
    let chunks = rate(|| {
        client.write_all(&chunk).unwrap();
        server.read_exact(&mut chunk).unwrap();
    });
    chunks * f64::from(CHUNK_BYTES) * 8e-9
}

/// Each connection has a request and an answer, and the server closes it.
fn connections(to: IpAddr, listener: &TcpListener) -> f64 {
    rate(|| {
        let mut client = TcpStream::connect((to, PORT)).unwrap();
        client.write_all(b"?").unwrap();
        let mut server = listener.accept().unwrap().0;
        server.read_exact(&mut [0]).unwrap();
        server.write_all(b"!").unwrap();
        drop(server);
        assert_eq!(client.read_to_end(&mut Vec::new()).unwrap(), 1);
    })
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<_> = values.collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// The figures of each round. Every other round takes the ways in the opposite order.
async fn run_rounds(
    settings: &[Setting],
    measure: Measure,
    rounds: usize,
) -> Vec<[f64; WAYS.len()]> {
    let mut results = vec![[0.0; WAYS.len()]; rounds];
    for (round, figures) in results.iter_mut().enumerate() {
        for turn in 0..WAYS.len() {
            let at = if round % 2 == 0 { turn } else { WAYS.len() - 1 - turn };
            let (setting, is_balanced) = (&settings[at], WAYS[at].1);
            let to = if is_balanced { SERVICE.into() } else { setting.server.addresses[0] };
            figures[at] = setting.measure(measure, to).await;
        }
    }
    results
}

#[tokio::test]
async fn a_service_is_reached_among_a_thousand() {
    let rounds = std::env::var_os("BALANCE_ROUNDS").and_then(|it| it.to_str()?.parse().ok());
    let mut settings = Vec::new();
    for (size, _) in WAYS {
        let Some(setting) = Setting::new(size).await else { return };
        settings.push(setting);
    }
    for (unit, measure) in [("Gbit/s", gigabits as Measure), ("connections/s", connections)] {
        let results = run_rounds(&settings, measure, rounds.unwrap_or(1)).await;
        for (at, (size, is_balanced)) in WAYS.into_iter().enumerate() {
            let share = |of: usize| 100.0 * median(results.iter().map(|it| it[at] / it[of]));
            let figure = median(results.iter().map(|it| it[at]));
            let to = if is_balanced { "service" } else { "copy" };
            let mut line = format!("{size:4} services, to the {to:7}: {figure:8.1} {unit}, ");
            write!(line, "{:5.1} % of a network without services", share(0)).unwrap();
            if is_balanced {
                write!(line, ", {:5.1} % of the copy's address", share(at - 1)).unwrap();
            }
            println!("{line}");
        }
    }
}
