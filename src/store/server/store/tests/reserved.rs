//! Tests of the keys that belong to the program itself.

use std::sync::Arc;

use base::model::{Answer, Command, Index, KvOp, KvVerb, Query, RESERVED_PREFIX};
use bytes::Bytes;

use super::language::{command, envelope};
use crate::store::{Store, View};

fn apply(store: &mut Store, place: &mut u32, commands: &[Command]) {
    let payloads: Vec<_> =
        commands.iter().map(|command| envelope(0, Vec::new(), command)).collect();
    *place += 1;
    store.apply(&payloads, Bytes::from(place.to_string())).unwrap();
}

fn keys(view: &View, prefix: &str) -> Vec<Arc<str>> {
    match &*view.query(&Query::KvTree(prefix.to_owned())).answer {
        Answer::Kv(entries) => entries.iter().map(|entry| Arc::clone(&entry.key)).collect(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn an_empty_prefix_leaves_out_reserved_keys() {
    let dir = tempfile::tempdir().unwrap();
    let (mut store, view) = Store::open(dir.path()).unwrap();
    let mut place = 0;
    let reserved = format!("{RESERVED_PREFIX}net/shop");
    let verb = KvVerb::Set { value: "x".into(), flags: 0 };
    let own = Command::Kv(KvOp { key: reserved.clone(), verb });
    let delete_all = Command::Kv(KvOp { key: String::new(), verb: KvVerb::DeleteTree });
    // It comes before the reserved keys. Only a restore or another host can write it.
    let verb = KvVerb::Set { value: "x".into(), flags: 0 };
    let empty = Command::Kv(KvOp { key: String::new(), verb });
    // Few keys are removed one by one, and many in bulk.
    for count in [0, 1, 9] {
        let others = (0..count).map(|key| command(&format!("set {key} x")).expect("a command"));
        apply(&mut store, &mut place, &[own.clone(), empty.clone()]);
        apply(&mut store, &mut place, &others.collect::<Vec<_>>());
        assert_eq!(keys(&view, "").len(), count + 1);
        assert_eq!(keys(&view, RESERVED_PREFIX), [reserved.as_str().into()]);
        apply(&mut store, &mut place, std::slice::from_ref(&delete_all));
        assert!(keys(&view, "").is_empty());
        assert_eq!(keys(&view, RESERVED_PREFIX), [reserved.as_str().into()]);
    }
    assert!(view.index() > Index(10));
    let digest = view.digest();
    drop(store);
    let (_store, view) = Store::open(dir.path()).unwrap();
    assert_eq!(view.digest(), digest, "the rows on disk are the same");
}
