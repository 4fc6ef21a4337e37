//! The size and the time of the pages of the web interface in a large fleet. `scale` calls this.
//!
//! The times are printed, and not asserted.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep};

use super::fleet::Member;

const PAGES: [&str; 13] = [
    "",
    "projects",
    "project?name=p1",
    "project?name=p1&view=history",
    "project?name=p1&q=s3-1",
    "services",
    "hosts",
    "host?name=c1",
    "networks",
    "volumes",
    "ingress",
    "keys",
    "scale?project=p1&service=s1",
];
const BYTES_MAX: usize = 100_000;
const OPEN_PAGES: usize = 50;

/// The median and the maximum.
fn spread(mut times: Vec<Duration>) -> String {
    times.sort();
    format!("median {:.1?}, at most {:.1?}", times[times.len() / 2], times[times.len() - 1])
}

/// `span` is how long other clients are watched, without and with open pages.
pub(super) async fn measure(server: &Member, span: Duration) {
    let client = base::http_client::builder().unix_socket(server.socket()).build().unwrap();
    let request = |page: &str| client.get(format!("http://localhost/ui/{page}"));
    let first = Instant::now();
    let hosts = request("hosts?q=agent").send().await.unwrap().text().await.unwrap();
    println!("    the first page has taken {:.1?}", first.elapsed());
    let host = hosts.rsplit_once("./host?").unwrap().1.split('"').next().unwrap();
    for page in PAGES.into_iter().chain([&*format!("host?{host}")]) {
        let (mut times, mut bytes) = (Vec::new(), 0);
        for _ in 0..5 {
            let began = Instant::now();
            let answer = request(page).send().await.unwrap();
            assert_eq!(answer.status(), 200, "{page}");
            bytes = answer.bytes().await.unwrap().len();
            times.push(began.elapsed());
        }
        println!("    /ui/{page}: {bytes} bytes, {}", spread(times));
        assert!(bytes < BYTES_MAX, "{page} has {bytes} bytes");
    }
    let (http, began) = (server.agent.http(), Instant::now());
    let others = async |until| {
        let mut times = Vec::new();
        while times.is_empty() || began.elapsed() < until {
            times.push(http.get("/v1/kv/other").await.took);
            sleep(Duration::from_millis(10)).await;
        }
        spread(times)
    };
    println!("    another client reads a key: {}", others(span).await);
    let open = async |at: usize| {
        sleep(Duration::from_millis(10 * at as u64)).await;
        while began.elapsed() < span * 2 {
            let asked = request(PAGES[at % PAGES.len()])
                .header("x-portolan-seen", "old")
                .send()
                .await
                .unwrap();
            assert!(asked.status().is_success(), "{}", asked.status());
            sleep(Duration::from_millis(500)).await;
        }
    };
    let (times, _) = tokio::join!(others(span * 2), join_all((0..OPEN_PAGES).map(open)));
    println!("    with {OPEN_PAGES} open pages: {times}");
}
