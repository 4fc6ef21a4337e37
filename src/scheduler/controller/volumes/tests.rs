//! The commands for volumes while the servers have different releases.

use std::collections::BTreeSet;
use std::future::{pending, ready};
use std::sync::Arc;
use std::time::Duration;

use base::model::{
    Answer, Consistency, Feature, Index, KvEntry, Query, Read, SCHEDULER_PREFIX, Unavailable,
};
use client::{Backend, Client, Raw, Record, Request, Response};
use fleet_types::keys;
use fleet_types::volumes::{AnonymousVolume, Intent, Kind, VolumeChange};
use futures::future::BoxFuture;
use planner::testing::Fleet;
use serde_json::json;

use crate::Admin;

/// A store that answers each request with all its records.
struct Store {
    is_upgraded: bool,
    entries: Vec<Arc<KvEntry>>,
}

impl Backend for Store {
    fn send(&self, _: Request) -> BoxFuture<'_, Result<Response, Unavailable>> {
        let answer = Arc::new(Answer::Kv(self.entries.clone()));
        let read =
            Read { answer, index: Index(1), known_leader: true, last_contact: Duration::ZERO };
        Box::pin(ready(Ok(Response::Read(read))))
    }

    fn changed_now(&self, _: &Query, _: Consistency) -> Option<Index> {
        None
    }

    fn last_contact(&self) -> Duration {
        Duration::ZERO
    }

    fn leader_changed(&self) -> BoxFuture<'_, ()> {
        Box::pin(pending())
    }

    fn supports(&self, feature: Feature) -> bool {
        self.is_upgraded || feature != Feature::Standby
    }
}

fn entry(kind: &str, name: &str, record: &impl Record) -> Arc<KvEntry> {
    Arc::new(KvEntry {
        key: format!("{SCHEDULER_PREFIX}{kind}{name}").into(),
        value: record.encode(None),
        flags: 0,
        session: None,
        lock_index: 0,
        create: Index(1),
        modify: Index(1),
    })
}

/// The records of two hosts, of which h1 has a replica with an anonymous volume.
fn entries() -> Vec<Arc<KvEntry>> {
    let mut fleet = Fleet::new(2);
    fleet.up(&json!({"cache": {"placement": {"stays": "has data", "stays_for": "anonymous"}}}));
    let volume = AnonymousVolume { name: "v".to_owned(), is_empty: false };
    fleet.report("p-cache-1").anonymous.insert("/data".to_owned(), volume);

    let state = &mut fleet.state;
    let mut entries = vec![
        entry(keys::PROJECT, "p", &state.projects["p"]),
        entry(keys::ASSIGN, "h1/p", &state.assignments["p"]["h1"]),
        entry(keys::STATUS, "h1/p", &state.statuses["p"]["h1"]),
    ];
    for (name, host) in &mut state.hosts {
        host.takes_anonymous_volumes = true;
        entries.extend([entry(keys::HOST, name, &*host), entry(keys::LIVE, name, &Raw::default())]);
    }
    entries
}

#[tokio::test]
async fn anonymous_volumes_move_only_when_all_servers_are_upgraded() {
    let change = VolumeChange::Try(Intent {
        kind: Kind::Move,
        volumes: ["p-cache-1".to_owned()].into(),
        host: Some("h2".to_owned()),
        replaces: false,
    });
    for is_upgraded in [false, true] {
        let admin = Admin {
            client: Client::local(Store { is_upgraded, entries: entries() }),
            name: "h1".to_owned(),
            servers: Arc::new(BTreeSet::new),
            is_new_cluster: Arc::new(|| true),
            cluster_id: Arc::new(|| None),
            networks: None,
            engines: None,
        };
        let answer = admin.change_volumes(&change).await.map_err(|error| error.to_string());
        assert_eq!(answer.is_ok(), is_upgraded, "{answer:?}");
        assert!(answer.err().is_none_or(|why| why.contains("needs this release on all servers")));
    }
}
