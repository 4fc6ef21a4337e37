//! Requests that random steps don't make, and that both systems must answer alike.

use zookeeper_proto::{CreateKind, Op, Request};

use super::requests::{add_watch, create, create_for, creation, delete, get, reads, set};

pub(super) fn requests() -> Vec<Request> {
    [vec![create("/odd", "")], paths(), flags(), acls(), watches(), others()].concat()
}

fn paths() -> Vec<Request> {
    let mut requests = Vec::new();
    for path in ["/", "/zookeeper", "/zookeeper/quota", "odd", "odd/a", "//", "//odd", "/odd/"] {
        requests.extend(reads(path));
        requests.extend([create(path, ""), set(path), delete(path)]);
    }
    requests.extend([
        set("/zookeeper/config"),
        delete("/zookeeper/config"),
        create("/zookeeper/config/a", ""),
    ]);
    requests.extend([get("", false), create("", ""), set(""), delete("")]);
    for name in "...,.a,a., ,\u{1f},~,\u{7f},\u{9f},\u{a0},\u{d7ff},\u{e000},\u{f8ff},\u{f900},\u{ffef},\u{fff0},\u{1f600}".split(',') {
        requests.push(create(&format!("/odd/{name}"), ""));
    }
    requests.extend(
        ["/", "/odd/", "/odd/.", "/odd//"]
            .map(|path| Request::Write(creation(path, 2, CreateKind::Plain))),
    );
    requests
}

/// Every operation that creates, with flags that belong to another one.
fn flags() -> Vec<Request> {
    let ttls = [0, (1 << 40) - 1, 1 << 40].map(CreateKind::Ttl);
    let mut requests = Vec::new();
    for kind in
        [CreateKind::Plain, CreateKind::WithStat, CreateKind::Container].into_iter().chain(ttls)
    {
        for flags in [-1, 0, 1, 4, 5, 7] {
            let [single, multi] =
                ["single", "multi"].map(|name| format!("/odd/{name} {kind:?} {flags}"));
            requests.push(Request::Write(creation(&single, flags, kind)));
            if flags != 5 || ttls.contains(&kind) {
                requests.push(Request::Multi(vec![creation(&multi, flags, kind)]));
            }
            requests.extend([get(&single, false), get(&multi, false)]);
        }
    }
    requests
}

fn acls() -> Vec<Request> {
    let ids = "world: world:all :anyone other:a super: auth:a digest: digest:a digest:a: digest::b digest:a:b: digest:a:b:c \
        ip: ip:1.2.3 ip:1.2.3.256 ip:01.2.3.4 ip:1.2.3.4/0 ip:1.2.3.4/33 ip:1.2.3.4/ ip:1.2.3.4/-1 sasl: sasl:a/b@c sasl:a@b@c";
    let both = ids.split(' ').enumerate().flat_map(|(number, id)| {
        let (path, (scheme, id)) = (format!("/odd/acl{number}"), id.split_once(':').unwrap());
        [create_for(&path, scheme, id), Request::GetAcl { path }]
    });
    both.collect()
}

fn watches() -> Vec<Request> {
    let path = || "/odd".to_owned();
    let children = Request::GetChildren { path: path(), watch: true };
    let mut requests = Vec::new();
    for watch in [get("/odd", true), children, add_watch("/odd", 0), add_watch("/odd", 2)] {
        requests.push(watch);
        requests.extend((0..=3).map(|kind| Request::CheckWatches { path: path(), kind }));
        requests.extend([0, 3].map(|kind| Request::RemoveWatches { path: path(), kind }));
    }
    requests.extend([add_watch("/", 1), set("/"), create("/top", ""), set("/odd"), delete("/top")]);
    requests
}

fn others() -> Vec<Request> {
    let auth = |scheme: &str, auth: &'static str| Request::Auth {
        scheme: scheme.to_owned(),
        auth: auth.into(),
    };
    let [joining, leaving, members] = ["", "2", ""].map(str::to_owned);
    vec![
        Request::Reconfig { joining, leaving, members, config_id: -1 },
        Request::Multi(vec![Op::Check { path: "/".to_owned(), version: -1 }]),
        auth("digest", "carol"),
        auth("digest", "alice:secret"),
        auth("ip", "192.0.2.1"),
        Request::WhoAmI,
        auth("other", "a"),
        Request::Unknown(999),
    ]
}
