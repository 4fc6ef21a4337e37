//! Tests of the keys that belong to the program itself.

use std::sync::Arc;

use base::model::{Answer, Backup, Command, Index, KvOp, KvVerb, Query, RESERVED_PREFIX};
use bytes::Bytes;

use super::language::{command, envelope, session};
use crate::{Store, View};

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

#[test]
fn only_the_unlocked_keys_of_clients_are_lasting() {
    let dir = tempfile::tempdir().unwrap();
    let (mut store, view) = Store::open(dir.path()).unwrap();
    let mut place = 0;
    let verb = KvVerb::Set { value: "x".into(), flags: 0 };
    let own = Command::Kv(KvOp { key: format!("{RESERVED_PREFIX}live/h1"), verb });
    let parse = |line| command(line).expect("a command");
    for (command, counts) in [
        (own, false),
        (parse("register n1 10.0.0.1"), false),
        (parse("session s1 n1"), false),
        (parse("lock leader 1 s1"), false),
        (parse("set a 1"), true),
        (parse("set a 2"), true),
        (Command::Kv(KvOp { key: "a".to_owned(), verb: KvVerb::Delete }), true),
    ] {
        let before = view.lasting_keys_hash();
        apply(&mut store, &mut place, std::slice::from_ref(&command));
        assert_eq!(view.lasting_keys_hash() != before, counts, "{command:?}");
    }
    assert_eq!(keys(&view, ""), ["leader".into()]);
}

#[test]
fn a_restore_leaves_the_named_keys_with_their_sessions() {
    restore_around_named_keys(|saved, names, _| saved.keep_present(names));
}

/// This is the way for servers that don't know [`Backup::keep_present`].
#[test]
fn a_restore_can_carry_the_named_keys_with_their_sessions() {
    restore_around_named_keys(|saved, names, view| {
        saved.remove_named(names);
        saved.append(view.backup_of(names));
    });
}

fn restore_around_named_keys(protect: fn(&mut Backup, &[String], &View)) {
    let dir = tempfile::tempdir().unwrap();
    let (mut store, view) = Store::open(dir.path()).unwrap();
    let mut place = 0;
    let script = |lines: &[&str]| -> Vec<_> {
        lines.iter().map(|line| command(line).expect("a command")).collect()
    };

    let night =
        ["register h1 10.0.0.1", "session s1 h1", "lock \0db/leader one s1", "set \0db/old x"];
    apply(&mut store, &mut place, &script(&night));
    let Answer::Backup(saved) = &*view.query(&Query::Backup).answer else { panic!("no backup") };
    let mut saved = Backup::clone(saved);

    let day = [
        "delete-tree \0db/",
        "session s2 h1",
        "lock \0db/leader two s2",
        "set \0web x",
        "set \0webshop x",
        "set of-a-user x",
    ];
    apply(&mut store, &mut place, &script(&day));
    protect(&mut saved, &["\0db/", "\0web", "of-a-user"].map(str::to_owned), &view);
    apply(&mut store, &mut place, &[Command::Restore(Box::new(saved))]);

    assert_eq!(keys(&view, RESERVED_PREFIX), ["\0db/leader".into(), "\0web".into()]);
    assert!(keys(&view, "").is_empty(), "only reserved keys can be kept");
    let found = view.query(&Query::KvTree("\0db/".to_owned()));
    let Answer::Kv(entries) = &*found.answer else { panic!("no keys") };
    assert_eq!(entries[0].value, "two");
    assert_eq!(entries[0].session, Some(session("s2")));
}
