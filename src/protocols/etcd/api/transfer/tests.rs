//! Tests of the file format and the conversion. `tests/etcd/moving.rs` has those with the real etcd.

use std::io::Cursor;

use base::model::ClusterTime;
use bytes::Bytes;
use etcd_proto::authpb;
use etcd_proto::mvccpb::KeyValue;
use etcd_v3::auth::{Auth, AuthData};
use etcd_v3::{Lease, Position, Row, State, Version};

use super::bolt::{Entries, Reader, Writer};
use super::convert::Converter;
use super::file::Records;
use super::fuzz::{PAGE_BYTES, check, export, file_of, read};
use super::schema::encode_position;
use super::wire::Record;
use super::{BoltError, ImportError};

fn seed() -> Vec<u8> {
    let user = authpb::User {
        name: "root".into(),
        password: "hash".into(),
        roles: vec!["root".into()],
        options: None,
    };
    let permission = authpb::Permission { perm_type: 2, key: "a".into(), range_end: "b".into() };
    let role = authpb::Role { name: "root".into(), key_permission: vec![permission] };
    let mut rows =
        Auth::import(AuthData { enabled: true, revision: 5, users: vec![user], roles: vec![role] })
            .rows();
    rows.push(Row::Lease(7, Lease { ttl: 60, deadline: ClusterTime(0) }).encode());
    rows.push(Row::State(State::new(9, 3)).encode());
    for (revision, version, length) in [(2, 1, 10), (3, 2, 300), (4, 3, 0), (5, 0, 0)] {
        let value = vec![b'x'; length].into();
        let pair = KeyValue {
            key: "a".into(),
            create_revision: 2,
            mod_revision: revision,
            version,
            value,
            lease: 7,
        };
        rows.push(Row::Version(Version::new(Position::first_of(revision), &pair)).encode());
    }
    export(&rows)
}

#[test]
fn trees_of_all_heights_are_read_back_and_have_no_branch_with_one_child() {
    for count in 0..200_u8 {
        let entry =
            |number: u8| (vec![number; 30].into(), vec![0; usize::from(number % 7) * 70].into());
        let entries: Vec<(Bytes, Bytes)> = (0..count).map(entry).collect();
        let bucket: Entries = Box::new(entries.clone().into_iter());
        let file = file_of(Writer::new(vec![("other", bucket)], PAGE_BYTES));
        assert!(file.chunks(PAGE_BYTES).all(|page| page[8..12] != [1, 0, 1, 0]));
        let mut reader = Reader::open(Cursor::new(&file)).unwrap();
        assert_eq!(reader.next_bucket().unwrap().unwrap(), "other");
        assert_eq!(
            std::iter::from_fn(|| reader.next_entry().unwrap()).collect::<Vec<_>>(),
            entries
        );
        assert!(matches!(read(&file), Err(ImportError::Bolt(BoltError::Foreign))));
    }
}

#[test]
fn a_changed_byte_gives_an_error_or_a_sound_keyspace() {
    let sound = seed();
    assert_eq!(
        read(&sound).unwrap().summary.to_string(),
        "revision 9 with 4 key versions, 1 lease, 1 user and 1 role"
    );
    for at in (0..sound.len()).filter(|at| sound[*at] != 0 || at % PAGE_BYTES < 32) {
        for flipped in [1, 0xff] {
            let mut file = sound.clone();
            file[at] ^= flipped;
            check(&file);
            assert!(at >= 2 * PAGE_BYTES || read(&file).is_ok(), "one meta page is enough");
        }
    }
    assert!(matches!(
        read(&sound[..sound.len() - 1]),
        Err(ImportError::Bolt(BoltError::Incomplete))
    ));
}

#[test]
fn a_branch_that_is_its_own_child_is_damaged() {
    let mut file = seed();
    let branch = file.chunks_mut(PAGE_BYTES).find(|page| page[8..10] == [1, 0]).unwrap();
    branch.copy_within(..8, 24);
    assert!(matches!(read(&file), Err(ImportError::Bolt(BoltError::Damaged(_)))));
}

#[test]
fn unusual_records_are_named_or_refused() {
    let mut converter = Converter::new(0);
    let mut add = |bucket: &str, key: &'static str, value: Bytes| {
        converter.add(&Record { bucket: bucket.into(), key: key.into(), value })
    };
    add("meta", "storageVersion", "3.7.0".into()).unwrap();
    add("meta", "scheduledCompactRev", encode_position(Position::first_of(40), false)).unwrap();
    add("alarm", "\x10\x02", Bytes::new()).unwrap();
    add("extra", "a", Bytes::new()).unwrap();
    assert!(matches!(
        add("meta", "storageVersion", "3.8.0".into()),
        Err(ImportError::LaterVersion(_))
    ));
    assert!(matches!(add("key", "a", Bytes::new()), Err(ImportError::InvalidRecord(_))));
    assert!(matches!(
        add("key", "a", vec![0; 65 << 20].into()),
        Err(ImportError::RecordTooLarge(_))
    ));
    let summary = converter.finish().summary;
    assert_eq!(summary.revision, 40);
    assert!(summary.notes[0].contains("\"extra\"") && summary.notes[1].contains("CORRUPT"));
}

#[test]
fn data_above_the_quota_is_refused() {
    let (mut records, mut converter) =
        (Records::open(Cursor::new(seed())).unwrap(), Converter::new(500));
    let added = std::iter::from_fn(|| records.next_record().unwrap())
        .try_for_each(|record| converter.add(&record));
    assert!(matches!(added, Err(ImportError::OverQuota(500))));
}
