//! Tests of blocking reads: which writes wake them, how long they wait, and how the index changes.

use std::time::Duration;

use futures::future::join_all;

use crate::harness::{Agent, Http, Reply, is_consul, report_time, until};

/// How long the reads of these tests wait for a change.
const WAIT: Duration = Duration::from_millis(1500);

/// A blocking read, and whether the write must wake it.
struct Waiter {
    path: &'static str,
    woken: bool,
}

const fn wakes(path: &'static str) -> Waiter {
    Waiter { path, woken: true }
}

const fn sleeps(path: &'static str) -> Waiter {
    Waiter { path, woken: false }
}

async fn current_index(http: &Http, path: &str) -> u64 {
    http.get(path).await.index()
}

async fn wait_on(http: &Http, path: &str, index: u64) -> Reply {
    let separator = if path.contains('?') { '&' } else { '?' };
    http.get(&format!("{path}{separator}index={index}&wait={}ms", WAIT.as_millis())).await
}

/// At shutdown a blocking read returns the current value, and it does not delay the shutdown.
#[tokio::test]
async fn shutdown_completes_blocking_reads() {
    let mut agent = Agent::dev().await;
    let http = agent.http();
    http.put_ok("/v1/kv/there", "x").await;
    let index = current_index(&http, "/v1/kv/there").await;
    let path = format!("/v1/kv/there?wait=60s&index={index}");
    let waits = async || http.get(&path).await;
    let stops = async || {
        let probe = || async {
            let metrics = http.get("/metrics").await.text();
            metrics.lines().any(|line| line == "portolan_waiters 1").then_some(())
        };
        until("the read is waiting", Duration::from_secs(5), probe).await;
        agent.terminate();
    };
    let (reply, ()) = tokio::join!(waits(), stops());
    assert_eq!((reply.status, reply.index()), (200, index));
    assert!(agent.wait_for_exit().await.success());
}

/// Starts a node and waits until it has finished registering itself in the catalog.
async fn idle_agent() -> Agent {
    let agent = Agent::dev().await;
    let http = agent.http();
    let path = "/v1/health/service/consul";
    let probe = || async {
        let now = http.get(path).await;
        let later = http.get(&format!("{path}?index={}&wait=300ms", now.index())).await;
        (now.text() != "[]" && later.index() == now.index()).then_some(())
    };
    until("the catalog stops changing", Duration::from_secs(30), probe).await;
    agent
}

/// Starts the blocking reads, sends the write, and checks which reads were woken.
async fn assert_wakes(http: &Http, waiters: &[Waiter], write: (&str, &str)) {
    let mut indexes = Vec::new();
    for waiter in waiters {
        indexes.push(current_index(http, waiter.path).await);
    }
    let waits = waiters.iter().zip(&indexes).map(|(waiter, index)| async move {
        let reply = wait_on(http, waiter.path, *index).await;
        (waiter, *index, reply)
    });
    let writing = async {
        // These two round trips give the blocking reads time to arrive before the write.
        current_index(http, "/v1/catalog/nodes").await;
        current_index(http, "/v1/catalog/services").await;
        http.put_ok(write.0, write.1).await;
    };
    let (replies, ()) = tokio::join!(join_all(waits), writing);
    let mut failures = Vec::new();
    for (waiter, index, reply) in replies {
        let woken = reply.took < WAIT;
        if woken != waiter.woken {
            let path = waiter.path;
            failures.push(format!(
                "{path}: woken {woken} after {:?}, index {index} to {}",
                reply.took,
                reply.index()
            ));
        }
        if woken && reply.index() <= index {
            failures.push(format!(
                "{}: woken, but the index did not increase from {index}",
                waiter.path
            ));
        }
    }
    assert!(failures.is_empty(), "after {} {}:\n{}\n", write.0, write.1, failures.join("\n"));
}

#[tokio::test]
async fn a_key_wakes_only_its_own_readers() {
    let agent = idle_agent().await;
    let http = agent.http();
    http.put_ok("/v1/kv/a/1", "x").await;
    http.put_ok("/v1/kv/a/2", "x").await;
    http.put_ok("/v1/kv/b/1", "x").await;
    let waiters = [
        wakes("/v1/kv/a/1"),
        wakes("/v1/kv/a?recurse"),
        wakes("/v1/kv/a/?keys"),
        wakes("/v1/kv/?recurse"),
        sleeps("/v1/kv/a/2"),
        sleeps("/v1/kv/b?recurse"),
        sleeps("/v1/catalog/services"),
        sleeps("/v1/health/service/consul"),
        sleeps("/v1/session/list"),
    ];
    assert_wakes(&http, &waiters, ("/v1/kv/a/1", "y")).await;
    assert_wakes(&http, &[sleeps("/v1/kv/a/1"), sleeps("/v1/kv/a?recurse")], ("/v1/kv/a/1", "y"))
        .await;
    let deleted = [wakes("/v1/kv/a/1"), wakes("/v1/kv/a?recurse"), sleeps("/v1/kv/a/2")];
    let delete = r#"[{"KV":{"Verb":"delete","Key":"a/1"}}]"#;
    assert_wakes(&http, &deleted, ("/v1/txn", delete)).await;
    assert_wakes(&http, &[wakes("/v1/kv/new"), sleeps("/v1/kv/a/2")], ("/v1/kv/new", "x")).await;
}

#[tokio::test]
async fn a_service_wakes_only_its_own_readers() {
    let agent = idle_agent().await;
    let http = agent.http();
    let register = "/v1/catalog/register";
    let instance = |node: u8, service: &str, port: u16| {
        format!(
            r#"{{"Node":"e{node}","Address":"10.0.0.{node}","Service":{{"Service":"{service}","Port":{port}}}}}"#
        )
    };
    http.put_ok(register, &instance(1, "web", 80)).await;
    http.put_ok(register, &instance(2, "db", 80)).await;
    let waiters = [
        wakes("/v1/health/service/web"),
        wakes("/v1/catalog/service/web"),
        wakes("/v1/catalog/services"),
        wakes("/v1/catalog/node/e1"),
        sleeps("/v1/health/service/db"),
        sleeps("/v1/catalog/service/db"),
        sleeps("/v1/catalog/nodes"),
        sleeps("/v1/kv/a"),
        sleeps("/v1/session/list"),
    ];
    assert_wakes(&http, &waiters, (register, &instance(1, "web", 81))).await;
    let same = [sleeps("/v1/health/service/web"), sleeps("/v1/catalog/service/web")];
    assert_wakes(&http, &same, (register, &instance(1, "web", 81))).await;
    let status = |status: &str| {
        format!(
            r#"{{"Node":"e1","Address":"10.0.0.1","SkipNodeUpdate":true,"Check":{{"CheckID":"c","Name":"c",
            "ServiceID":"web","Status":"{status}"}}}}"#
        )
    };
    http.put_ok(register, &status("passing")).await;
    let checked = [
        wakes("/v1/health/service/web"),
        wakes("/v1/health/checks/web"),
        wakes("/v1/health/node/e1"),
        wakes("/v1/health/state/any"),
        sleeps("/v1/health/service/db"),
        sleeps("/v1/catalog/services"),
        sleeps("/v1/catalog/nodes"),
    ];
    assert_wakes(&http, &checked, (register, &status("critical"))).await;
    let node = r#"{"Node":"e1","Address":"10.0.0.1","Check":{"CheckID":"n","Name":"n","Status":"critical"}}"#;
    let on_node = [wakes("/v1/health/service/web"), sleeps("/v1/health/service/db")];
    assert_wakes(&http, &on_node, (register, node)).await;
    let gone = [
        wakes("/v1/health/service/web"),
        wakes("/v1/catalog/nodes"),
        sleeps("/v1/health/service/db"),
    ];
    assert_wakes(&http, &gone, ("/v1/catalog/deregister", r#"{"Node":"e1"}"#)).await;
}

/// Unlike Consul, we don't wake readers of the checks of other nodes or services.
#[tokio::test]
async fn a_check_does_not_wake_readers_of_other_checks() {
    if is_consul() {
        return;
    }
    let agent = idle_agent().await;
    let http = agent.http();
    let register = "/v1/catalog/register";
    let check_of = |node: u8, status: &str| {
        format!(
            r#"{{"Node":"e{node}","Address":"10.0.0.{node}","Service":{{"Service":"s{node}"}},
            "Check":{{"CheckID":"c","Name":"c","ServiceID":"s{node}","Status":"{status}"}}}}"#
        )
    };
    http.put_ok(register, &check_of(1, "passing")).await;
    http.put_ok(register, &check_of(2, "passing")).await;
    let waiters = [
        wakes("/v1/health/checks/s1"),
        wakes("/v1/health/node/e1"),
        sleeps("/v1/health/checks/s2"),
        sleeps("/v1/health/node/e2"),
        sleeps("/v1/catalog/node/e2"),
    ];
    assert_wakes(&http, &waiters, (register, &check_of(1, "critical"))).await;
    let same = [sleeps("/v1/health/checks/s1"), sleeps("/v1/health/state/any")];
    assert_wakes(&http, &same, (register, &check_of(1, "critical"))).await;
}

#[tokio::test]
async fn sessions_wake_their_readers() {
    let agent = idle_agent().await;
    let http = agent.http();
    http.put_ok("/v1/session/create", "{}").await;
    let waiters =
        [wakes("/v1/session/list"), wakes("/v1/session/node/n1"), sleeps("/v1/kv/?recurse")];
    assert_wakes(&http, &waiters, ("/v1/session/create", "{}")).await;
}

/// A read with an index that was never reached blocks until its timeout, and returns the real
/// index.
#[tokio::test]
async fn an_index_from_the_future_waits() {
    let agent = idle_agent().await;
    let http = agent.http();
    http.put_ok("/v1/kv/a", "x").await;
    let reply = wait_on(&http, "/v1/kv/a", 1_000_000).await;
    assert!(reply.took >= WAIT, "{:?}", reply.took);
    report_time("the wait", reply.took, WAIT + WAIT / 8 + Duration::from_millis(500));
    assert!(reply.index() < 1_000_000);
}

/// A read of a missing key blocks until that key exists. Writes of similar keys don't wake it.
#[tokio::test]
async fn a_read_of_a_missing_key_is_not_woken_by_other_keys() {
    if is_consul() {
        return;
    }
    let agent = idle_agent().await;
    let http = agent.http();
    http.put_ok("/v1/kv/near", "x").await;
    assert_wakes(&http, &[sleeps("/v1/kv/nea"), sleeps("/v1/kv/near/by")], ("/v1/kv/near", "y"))
        .await;
}
