//! Watches, and the order of requests, replies and events.

use zookeeper_proto::CreateMode::Persistent;
use zookeeper_proto::{Acl, Client, ErrorCode, Id, Op, Request, Response, SetWatches};

use super::ensemble::Ensemble;

pub(super) fn get(path: &str, watch: bool) -> Request {
    Request::GetData { path: path.into(), watch }
}

pub(super) fn set(path: &str) -> Request {
    Request::Write(Op::SetData { path: path.into(), data: None, version: -1 })
}

/// The events of all writes so far.
async fn events(client: &mut Client) -> Vec<String> {
    client.call(&Request::Sync { path: "/".into() }).await.unwrap();
    client.take_events().iter().map(|event| format!("{:?} {}", event.kind, event.path)).collect()
}

#[tokio::test]
async fn watches_fire_in_order_across_servers() {
    let ensemble = Ensemble::start(3, &[]).await;
    let leader = ensemble.leader().await;
    let mut writer = Client::connect(ensemble.address(leader)).await.unwrap();
    let mut watcher = Client::connect(ensemble.address((leader + 1) % 3)).await.unwrap();
    events_precede_the_replies_that_show_them(&mut writer, &mut watcher).await;
    one_shot_watches_fire_once(&mut writer, &mut watcher).await;
    persistent_watches_stay_until_removed(&mut writer, &mut watcher).await;
    let mut moved = Client::connect_with(ensemble.address((leader + 2) % 3), &watcher.resumption())
        .await
        .unwrap();
    missed_changes_fire_after_a_move(&mut writer, &mut moved).await;

    let (config, stat) = moved.get("/zookeeper/config").await.unwrap();
    assert_eq!(String::from_utf8_lossy(&config).matches("server.").count(), 3);
    assert_eq!(usize::try_from(stat.data_length), Ok(config.len()));
}

async fn events_precede_the_replies_that_show_them(writer: &mut Client, watcher: &mut Client) {
    writer.create("/order", b"", Persistent).await.unwrap();
    for version in 1..=20 {
        watcher.call(&get("/order", true)).await.unwrap();
        writer.set("/order", b"").await.unwrap();
        assert_eq!(watcher.get("/order").await.unwrap().1.version, version);
        assert_eq!(watcher.take_events().len(), 1);
    }
    for _ in 0..20 {
        watcher.send(&get("/order", true));
        watcher.send(&set("/order"));
        watcher.send(&set("/order"));
    }
    for before in (20..60).step_by(2) {
        for expected in [(before, 0), (before + 1, 1), (before + 2, 0)] {
            let Ok(Response::Data(_, stat) | Response::Stat(stat)) =
                watcher.reply().await.unwrap().result
            else {
                panic!("the reply has no Stat");
            };
            assert_eq!((stat.version, watcher.take_events().len()), expected);
        }
    }
}

async fn one_shot_watches_fire_once(writer: &mut Client, watcher: &mut Client) {
    let children = |path: &str| Request::GetChildren { path: path.into(), watch: true };
    watcher.call(&Request::Exists { path: "/a".into(), watch: true }).await.unwrap_err();
    watcher.call(&get("/b", true)).await.unwrap_err();
    watcher.call(&children("/")).await.unwrap();
    writer.create("/a", b"", Persistent).await.unwrap();
    writer.create("/b", b"", Persistent).await.unwrap();
    writer.set("/a", b"").await.unwrap();
    assert_eq!(events(watcher).await, ["Created /a", "ChildrenChanged /"]);
    watcher.call(&get("/b", true)).await.unwrap();
    watcher.call(&children("/b")).await.unwrap();
    writer.delete("/b").await.unwrap();
    assert_eq!(events(watcher).await, ["Deleted /b"]);
}

async fn persistent_watches_stay_until_removed(writer: &mut Client, watcher: &mut Client) {
    writer.create("/a/secret", b"", Persistent).await.unwrap();
    writer.set_acl("/a/secret", vec![Acl { perms: Acl::WRITE, id: Id::anyone() }]).await.unwrap();
    for (mode, expected) in [
        (0, ["ChildrenChanged /a", "DataChanged /a", "ChildrenChanged /a"]),
        (1, ["Created /a/b", "DataChanged /a", "Deleted /a/b"]),
    ] {
        watcher.call(&Request::AddWatch { path: "/a".into(), mode }).await.unwrap();
        // Neither removing a one-shot watch nor firing one affects it.
        let children = Request::GetChildren { path: "/a".into(), watch: true };
        for (kind, one_shot) in [(1, children), (2, get("/a", true))] {
            watcher.call(&one_shot).await.unwrap();
            watcher.call(&Request::RemoveWatches { path: "/a".into(), kind }).await.unwrap();
        }
        watcher.call(&get("/a", true)).await.unwrap();
        writer.create("/a/b", b"", Persistent).await.unwrap();
        writer.set("/a", b"").await.unwrap();
        writer.set("/a/secret", b"").await.unwrap();
        writer.delete("/a/b").await.unwrap();
        assert_eq!(events(watcher).await, expected);
        let check = Request::CheckWatches { path: "/a".into(), kind: 3 };
        watcher.call(&check).await.unwrap();
        watcher.call(&Request::RemoveWatches { path: "/a".into(), kind: 3 }).await.unwrap();
        assert_eq!(watcher.call(&check).await.unwrap_err().code(), Some(ErrorCode::NoWatcher));
    }
}

async fn missed_changes_fire_after_a_move(writer: &mut Client, watcher: &mut Client) {
    writer.set("/a", b"").await.unwrap();
    writer.create("/new", b"", Persistent).await.unwrap();
    let watches = SetWatches {
        relative_zxid: watcher.last_zxid(),
        data: vec!["/a".into(), "/b".into(), "/order".into()],
        exist: vec!["/new".into()],
        child: vec!["/".into(), "/a".into()],
        persistent: Vec::new(),
        recursive: vec!["/new".into()],
    };
    watcher.call(&Request::SetWatches(Box::new(watches))).await.unwrap();
    assert_eq!(
        events(watcher).await,
        ["DataChanged /a", "Deleted /b", "Created /new", "ChildrenChanged /"]
    );
    writer.set("/order", b"").await.unwrap();
    writer.create("/new/c", b"", Persistent).await.unwrap();
    assert_eq!(events(watcher).await, ["DataChanged /order", "Created /new/c"]);
}
