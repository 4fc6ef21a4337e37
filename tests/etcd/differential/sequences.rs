//! Random sequences of requests. `PORTOLAN_PARITY_SEED` and `PORTOLAN_PARITY_STEPS` choose others.

use std::collections::BTreeSet;

use serde_json::json;

use super::pair::Pair;
use super::requests::{ROLES, Requests, USERS, avoid_unusual_ranges, bytes};
use super::side::Protocol;
use super::watches::Watches;
use crate::etcd::harness::{Endpoint, Release, one_server, three_servers};
use crate::harness::setting;

/// The requests between two comparisons of the watches.
const ROUND_STEPS: u64 = 25;
const WATCHES_MAX: usize = 6;

fn steps() -> u64 {
    setting("PORTOLAN_PARITY_STEPS").map_or(600, |steps| steps.parse().unwrap())
}

fn requests(protocol: Protocol) -> Requests {
    let seed: u64 = setting("PORTOLAN_PARITY_SEED").map_or(1, |seed| seed.parse().unwrap());
    println!("seed {seed}");
    Requests::new(2 * seed + u64::from(protocol == Protocol::Gateway))
}

#[tokio::test]
async fn keys_leases_and_watches_at_a_follower() {
    let Some(release) = Release::v3_5() else { return };
    let (real, cluster) = tokio::join!(release.start(&[]), three_servers(&[]));
    let follower = Endpoint::of(&cluster.servers[cluster.followers().await[0]]);
    keys_leases_and_watches(real.endpoint(), follower, Protocol::Grpc).await;
}

#[tokio::test]
async fn keys_and_leases_through_the_gateway() {
    let Some(release) = Release::v3_5() else { return };
    let (real, ours) = tokio::join!(release.start(&[]), one_server(&[]));
    keys_leases_and_watches(real.endpoint(), Endpoint::of(&ours), Protocol::Gateway).await;
}

async fn keys_leases_and_watches(real: Endpoint, ours: Endpoint, protocol: Protocol) {
    let (mut pair, mut requests) = (Pair::connect(real, ours, protocol).await, requests(protocol));
    let mut streams = [Watches::open(&pair.real).await, Watches::open(&pair.ours).await];
    let (mut compacted, mut accepted) = (0, 0);
    for _ in 0..steps() / ROUND_STEPS {
        for _ in 0..ROUND_STEPS {
            requests.revision = pair.revision;
            let (method, request) = requests.data(false);
            accepted += u64::from(pair.call(None, method, &request).await);
            if requests.below(12) == 0 {
                let request = requests.watch();
                for stream in &mut streams {
                    stream.create(&request, compacted).await;
                }
            }
        }
        compare_watches(&mut pair, &mut streams).await;
        // What a cancellation or a compaction does to a watch that is behind would depend on timing.
        while streams[0].open.len() > WATCHES_MAX {
            let id = requests.pick(&Vec::from_iter(streams[0].open.clone()));
            for stream in &mut streams {
                stream.cancel(id).await;
            }
        }
        let compaction = requests.compaction();
        if requests.below(2) == 0 && pair.call(None, "Compact", &compaction).await {
            compacted = compaction["revision"].as_i64().unwrap();
        }
    }
    pair.finish();
    assert!(accepted > steps() / 2 && compacted > 0, "the sequence tests too little");
}

async fn compare_watches(pair: &mut Pair, [real, ours]: &mut [Watches; 2]) {
    // Two more revisions start the watches of the future, and outdate earlier reports of progress.
    for _ in 0..2 {
        pair.call(None, "Put", &json!({"key": bytes("c")})).await;
    }
    let (real, ours) = tokio::join!(real.take_until(pair.revision), ours.take_until(pair.revision));
    assert!(real.contains_key(&0), "the watch of all keys has events");
    for id in real.keys().chain(ours.keys()).collect::<BTreeSet<_>>() {
        let [real, ours] = [&real, &ours].map(|all| all.get(id).map_or(&[][..], Vec::as_slice));
        let same = real.iter().zip(ours).take_while(|(real, ours)| real == ours).count();
        pair.compare(&format!("watch {id}"), &json!(real.get(same)), &json!(ours.get(same)));
    }
}

#[tokio::test]
async fn users_roles_and_permissions() {
    let Some(release) = Release::v3_5() else { return };
    let (real, ours) = tokio::join!(release.start(&["--bcrypt-cost=4"]), one_server(&[]));
    let mut pair = Pair::connect(real.endpoint(), Endpoint::of(&ours), Protocol::Grpc).await;
    let logins =
        ["root", USERS[0], USERS[1]].map(|name| json!({"name": name, "password": "secret"}));
    for (login, role) in logins.iter().zip(ROLES) {
        assert!(pair.call(None, "UserAdd", login).await);
        assert!(pair.call(None, "RoleAdd", &json!({"name": role})).await);
    }
    assert!(pair.call(None, "UserGrantRole", &json!({"user": "root", "role": "root"})).await);
    assert!(pair.call(None, "AuthEnable", &json!({})).await);
    for login in &logins {
        assert!(pair.call(None, "Authenticate", login).await);
    }
    let (mut requests, mut permitted) = (requests(Protocol::Grpc), 0);
    for _ in 0..steps() {
        requests.revision = pair.revision;
        let user = requests.pick(&USERS);
        let (user, (method, mut request)) = match requests.below(16) {
            0..4 => (Some("root"), requests.administration()),
            4 => (requests.pick(&[Some(user), Some(user), None]), requests.administration()),
            5 => (Some(user), ("Watch", json!({"create_request": requests.watch()}))),
            6 => (Some("root"), requests.data(true)),
            _ => (Some(user), requests.data(true)),
        };
        avoid_unusual_ranges(&mut request, method == "Watch");
        let is_accepted = pair.call(user, method, &request).await;
        permitted += u64::from(is_accepted && method == "Put" && user != Some("root"));
    }
    pair.finish();
    assert!(permitted > 0, "the sequence tests too little");
}
