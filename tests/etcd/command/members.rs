//! Changes of the members with the real `etcdctl`.

use rustix::process::Signal;
use serde_json::{Value, json};

use super::process::{LIMIT, Member, initial_cluster};
use crate::etcd::harness::{Endpoint, Etcdctl, Release, three_servers};
use crate::harness::{Http, command, until};

const JOIN: &str = "--initial-cluster-state=existing";

fn hex(id: &Value) -> String {
    format!("{:x}", id.as_u64().expect("an id is a number"))
}

async fn own_id(etcdctl: &Etcdctl) -> String {
    hex(&etcdctl.json(&["endpoint", "status"]).await[0]["Status"]["header"]["member_id"])
}

/// Repeats a command while it is refused because a member is new to the others. Any other error fails the test.
pub(super) async fn insist(etcdctl: &Etcdctl, args: &[&str]) -> String {
    let is_too_early = |error: &str| {
        error.ends_with("unhealthy cluster") || error.ends_with("in sync with leader")
    };
    let probe = || async {
        match etcdctl.run(args, "").await {
            Ok(output) => Some(output),
            Err(error) if is_too_early(&error) => None,
            Err(error) => panic!("etcdctl {args:?}: {error}"),
        }
    };
    until(&format!("etcdctl {args:?} succeeds"), LIMIT, probe).await.0
}

#[tokio::test]
async fn a_cluster_grows_moves_and_loses_its_founder() {
    let Some(real) = Release::v3_5() else { return };
    let [mut a, mut b, mut c] = std::array::from_fn(|_| Member::new());
    let [at_a, at_b, at_c] = [&a, &b, &c].map(|member| real.etcdctl(member.endpoint()));
    a.start(&[]).is_ready().await;
    at_a.ok(&["member", "add", "b", "--peer-urls", &b.peer_url]).await;
    // etcd has no quorum here.
    at_a.ok(&["put", "key", "kept"]).await;
    let two = initial_cluster(&[&a, &b]);
    b.start(&[&two, JOIN]).is_ready().await;

    let added =
        insist(&at_b, &["member", "add", "c", "--learner", "--peer-urls", &c.peer_url]).await;
    let learner = added.split_whitespace().nth(1).unwrap();
    assert!(at_b.fails(&["member", "promote", learner]).await.contains("in sync with leader"));
    let three = initial_cluster(&[&a, &b, &c]);
    c.start(&[&three, JOIN]).is_ready().await;
    assert_eq!(at_c.ok(&["get", "key", "--consistency=s"]).await, "key\nkept");
    assert!(at_c.fails(&["put", "key", "lost"]).await.contains("not supported for learner"));
    let probe = Http::new((c.address, 2379).into());
    let reply = probe.get("/readyz").await;
    assert!(reply.status == 503 && reply.text().contains("[-]non_learner"), "{}", reply.text());
    insist(&at_b, &["member", "promote", learner]).await;
    let is_ready = || async { (probe.get("/readyz").await.status == 200).then_some(()) };
    until("the new voter is ready", LIMIT, is_ready).await;

    assert_eq!(c.stop(Signal::TERM).await, Some(0));
    c.peer_url = format!("unix://{}", c.path("peer").display());
    insist(&at_b, &["member", "update", learner, "--peer-urls", &c.peer_url]).await;
    c.start(&[]).is_ready().await;

    insist(&at_b, &["member", "remove", &own_id(&at_a).await]).await;
    assert_eq!(a.exit_code().await, Some(0));
    assert_eq!(a.start(&[]).exit_code().await, Some(0));
    a.logs("permanently removed").await;
    assert_eq!(insist(&at_c, &["member", "list"]).await.lines().count(), 2);

    // The last member goes on alone, and the one that it has dropped can't disturb it.
    b.stop(Signal::KILL).await;
    c.stop(Signal::KILL).await;
    c.start(&["--force-new-cluster"]).is_ready().await;
    b.start(&["--force-new-cluster"]).fails_with("would split the cluster").await;
    assert_eq!(b.start(&[]).exit_code().await, Some(0));
    assert_eq!(at_c.ok(&["member", "list"]).await.lines().count(), 1);
    assert_eq!(at_c.ok(&["get", "key"]).await, "key\nkept");
}

#[tokio::test]
async fn a_member_that_has_lost_its_disk_does_not_vote() {
    let Some(real) = Release::v3_5() else { return };
    let [mut a, mut b, never_started] = std::array::from_fn(|_| Member::new());
    let all = initial_cluster(&[&a, &b, &never_started]);
    a.start(&[&all]);
    b.start(&[&all]).is_ready().await;
    a.is_ready().await;
    let (at_a, id) = (real.etcdctl(a.endpoint()), own_id(&real.etcdctl(b.endpoint())).await);
    assert!(at_a.fails(&["member", "remove", &id]).await.contains("unhealthy cluster"));

    b.stop(Signal::KILL).await;
    std::fs::remove_dir_all(b.path("data/member")).unwrap();
    b.start(&[&all]).fails_with("has already been bootstrapped").await;
    // It is also found out if no other member runs at its start.
    a.stop(Signal::TERM).await;
    std::fs::remove_dir_all(b.path("data/member")).unwrap();
    b.start(&[&all]).logs("starting etcd server").await;
    a.start(&[]);
    b.fails_with("has already been bootstrapped").await;
}

#[tokio::test]
async fn an_emptied_founder_stops_when_its_cluster_calls_and_keeps_its_new_writes() {
    let Some(real) = Release::v3_5() else { return };
    let [mut a, mut b] = std::array::from_fn(|_| Member::new());
    let at_a = real.etcdctl(a.endpoint());
    a.start(&[]).is_ready().await;
    at_a.ok(&["member", "add", "b", "--learner", "--peer-urls", &b.peer_url]).await;
    let both = initial_cluster(&[&a, &b]);
    b.start(&[&both, JOIN]).is_ready().await;
    b.stop(Signal::TERM).await;
    a.stop(Signal::KILL).await;
    std::fs::remove_dir_all(a.path("data")).unwrap();
    a.start(&[]).is_ready().await;
    at_a.ok(&["put", "key", "meanwhile"]).await;

    b.start(&[]);
    a.fails_with("its earlier cluster still runs").await;
    b.stop(Signal::TERM).await;
    a.start(&[]).fails_with("its earlier cluster still runs").await;

    let [folder, file] = ["data", "backup"].map(|name| a.path(name).display().to_string());
    let (code, output) = command(&["etcd", "snapshot", &folder, &file], &[]).await;
    assert!(code == 0 && output.contains("revision 2"), "{output}");
}

#[tokio::test]
async fn ordinary_servers_are_members() {
    let Some(real) = Release::v3_5() else { return };
    let cluster = three_servers(&[]).await;
    let urls: Vec<String> =
        cluster.servers.iter().map(|server| Endpoint::of(server).url()).collect();
    let etcdctl = Etcdctl::new(real.program("etcdctl"), &urls.join(","));
    let list = etcdctl.json(&["member", "list"]).await;
    for (server, url) in cluster.servers.iter().zip(&urls) {
        let member = list["members"]
            .as_array()
            .unwrap()
            .iter()
            .find(|member| member["name"] == server.name())
            .unwrap();
        assert_eq!(member["clientURLs"], json!([url]));
        let leads = || async {
            etcdctl.run(&["move-leader", &hex(&member["ID"])], "").await.ok()?;
            (etcdctl.json(&["endpoint", "status"]).await[0]["Status"]["leader"] == member["ID"])
                .then_some(())
        };
        until("the member leads", LIMIT, leads).await;
    }
    let refusal = etcdctl.fails(&["member", "remove", &hex(&list["members"][0]["ID"])]).await;
    assert!(refusal.contains("portolan leave"), "{refusal}");
}
