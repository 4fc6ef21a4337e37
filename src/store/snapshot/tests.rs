//! Tests of the archive and of both formats of the state.

use std::io::{Read as _, Write as _};

use base::model::{
    Autopilot, Backup, Check, Index, KvEntry, Node, NodeCoordinate, PreparedId, PreparedQuery,
    PreparedService, PreparedTemplate, Server, Service,
};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;

use super::archive::{ArchiveError, FILE_BYTES_MAX, META, STATE, SUMS};
use super::consul::LeftOut;
use super::source::Source;
use super::state::MAGIC;
use super::testing::{archive_of, packed, read_all, sum, unpacked as unpack, valid};
use super::write::{Peers, meta_json, pack};

fn gzip(plain: &[u8]) -> Vec<u8> {
    let mut packer = GzEncoder::new(Vec::new(), Compression::fast());
    packer.write_all(plain).unwrap();
    packer.finish().unwrap()
}

fn backup() -> Backup {
    let entry = |n: u64| KvEntry {
        key: format!("k{n}").into(),
        value: bytes::Bytes::from(vec![7; 100]),
        flags: n,
        session: None,
        lock_index: 0,
        create: Index(n),
        modify: Index(n),
    };
    Backup {
        kv: (1..=200).map(entry).collect(),
        sessions: Vec::new(),
        nodes: vec![Node { name: "n".into(), ..Node::default() }],
        services: vec![Service { name: "s".into(), ..Service::default() }],
        checks: vec![Check { id: "c".into(), ..Check::default() }],
        prepared: vec![prepared()],
        coordinates: vec![NodeCoordinate { node: "n".into(), ..NodeCoordinate::default() }],
        autopilot: Some(Autopilot { max_trailing_logs: 9, ..Autopilot::default() }),
    }
}

fn prepared() -> PreparedQuery {
    PreparedQuery {
        id: PreparedId(uuid::Uuid::from_u128(1)),
        name: "q".into(),
        session: None,
        token: String::new(),
        template: PreparedTemplate::default(),
        service: PreparedService { service: "s".into(), ..PreparedService::default() },
        dns_ttl: String::new(),
        dns_ttl_ms: None,
        create: Index(1),
        modify: Index(1),
    }
}

fn peers() -> Peers {
    let server = Server {
        id: "i".into(),
        name: "n".into(),
        address: "127.0.1.20:8300".into(),
        leader: true,
        voter: true,
    };
    Peers { servers: vec![server], term: 2, index: 71, seconds: 1_795_437_140 }
}

#[test]
fn every_line_of_the_checksums_counts() {
    let good = format!("{0}  {META}\n{0}  {STATE}\n", sum(b""));
    for (first, expected) in [
        ("junk", ArchiveError::Meta("failed to read hashes".to_owned())),
        ("00  state.bin", ArchiveError::Sum(STATE)),
        ("00  other", ArchiveError::Missing("other".to_owned())),
    ] {
        let sums = format!("{first}\n{good}");
        let archive = archive_of(&[(META, b""), (STATE, b""), (SUMS, sums.as_bytes())]);
        assert_eq!(unpack(&archive), Err(expected));
    }
}

#[test]
fn a_packed_backup_is_unpacked_unchanged() {
    for whole in [backup(), Backup::default()] {
        assert_eq!(unpack(&packed(&whole)), Ok((whole, LeftOut::default())));
    }
}

/// A sparse file without data, which tar describes in a few bytes.
fn hole(name: &str, bytes: usize) -> Vec<u8> {
    let mut header = tar::Header::new_gnu();
    header.set_path(name).unwrap();
    header.set_entry_type(tar::EntryType::GNUSparse);
    header.set_size(0);
    let octal =
        |number: usize| -> [u8; 12] { format!("{number:011o}\0").into_bytes().try_into().unwrap() };
    let gnu = header.as_gnu_mut().unwrap();
    gnu.realsize = octal(bytes);
    gnu.sparse[0].offset = octal(bytes);
    gnu.sparse[0].numbytes = octal(0);
    header.set_cksum();
    let mut plain = header.as_bytes().to_vec();
    plain.resize(3 * 512, 0);
    plain
}

#[test]
fn a_file_with_holes_is_refused_above_its_bound() {
    let bytes = FILE_BYTES_MAX * 8;
    let why = unpack(&gzip(&hole(META, bytes))).unwrap_err();
    assert_eq!(why, ArchiveError::TooLarge { name: META.to_owned(), max: FILE_BYTES_MAX });
    let twice = [&hole(SUMS, 7)[..512], &hole(SUMS, 7)].concat();
    let why = unpack(&gzip(&twice)).unwrap_err();
    assert_eq!(why, ArchiveError::Tar("file \"SHA256SUMS\" comes twice".to_owned()));
}

#[test]
fn too_much_data_is_refused_before_it_is_read() {
    let max = base::limits::ARCHIVE_STATE_BYTES_MAX;
    let why = unpack(&gzip(&hole(STATE, max + 1))).unwrap_err();
    assert_eq!(why, ArchiveError::TooMuchData);
    let why = unpack(&archive_of(&[(&"n".repeat(2 * FILE_BYTES_MAX), b"")])).unwrap_err();
    assert_eq!(why, ArchiveError::Tar("there is too much data outside of its files".to_owned()));
}

#[test]
fn the_keys_of_clients_stay_in_the_archive_until_their_parts_are_read() {
    let mut whole = backup();
    let entry = |key: String| KvEntry { key: key.into(), ..whole.kv[0].clone() };
    let reserved = entry("\0network".to_owned());
    let keys: Vec<_> = (0..20_000).map(|number| entry(format!("k{number}"))).collect();
    whole.kv = [vec![reserved.clone()], keys.clone()].concat();
    let found = super::unpack(Source::in_memory(packed(&whole)), 1 << 30).unwrap();
    assert_eq!(found.backup, Backup { kv: vec![reserved], ..whole });
    let parts: Vec<_> = found.keys.parts().unwrap().map(|part| part.unwrap().kv).collect();
    assert!(parts.len() > 5 && parts.concat() == keys);
}

#[test]
fn meta_json_has_the_fields_of_consul() {
    assert_eq!(
        String::from_utf8(meta_json(&peers(), 9)).unwrap(),
        concat!(
            r#"{"Version":1,"ID":"2-71-1795437140000","Index":71,"Term":2,"#,
            r#""Peers":"ka8xMjcuMC4xLjIwOjgzMDA=","Configuration":{"Servers":[{"Suffrage":0,"#,
            r#""ID":"i","Address":"127.0.1.20:8300"}]},"ConfigurationIndex":1,"Size":9}"#,
        )
    );
}

#[test]
fn each_kind_of_damage_has_its_error() {
    let text = unpack(b"xx").unwrap_err().to_string();
    assert_eq!(text, "failed to decompress snapshot: unexpected EOF");
    let packed = packed(&backup());
    assert!(matches!(unpack(&packed[..packed.len() / 2]), Err(ArchiveError::Gzip(_))));
    assert!(matches!(unpack(&gzip(b"no tar at all")), Err(ArchiveError::Tar(_))));
    let mut plain = Vec::new();
    GzDecoder::new(&packed[..]).read_to_end(&mut plain).unwrap();
    let at = plain.windows(MAGIC.len()).position(|part| part == MAGIC).unwrap();
    plain[at + MAGIC.len() + 60] ^= 1;
    assert_eq!(unpack(&gzip(&plain)), Err(ArchiveError::Sum(STATE)));
}

#[test]
fn the_state_of_consul_is_read_completely_or_refused() {
    let header = b"\x81\xa9LastIndex\x27";
    let key = b"\x02\x82\xa3Key\xa1k\xa5Value\xa1v";
    let good = valid(&[&header[..], key, b"\x11\x80"].concat());
    let (found, left_out) = unpack(&good).unwrap();
    assert_eq!((&*found.kv[0].key, &found.kv[0].value[..]), ("k", &b"v"[..]));
    assert_eq!(left_out.to_string(), "1 legacy ACL token (\"\")");
    for (records, want) in [
        (&b"\xc8\xc0"[..], "Consul's state: byte 12: unknown kind of record 200"),
        (b"\x02\xdb\xff\xff\xff\xff", "Consul's state: byte 12: cut short"),
    ] {
        let bad = valid(&[&header[..], key, records].concat());
        let why = unpack(&bad).unwrap_err().to_string();
        let at = format!("byte {}", header.len() + key.len());
        assert_eq!(why, want.replace("byte 12", &at) + "; nothing was restored");
    }
}

#[test]
fn the_state_of_another_program_is_refused() {
    assert_eq!(unpack(&valid(b"anything else")), Err(ArchiveError::Foreign));
    assert!(matches!(
        unpack(&valid(b"portolan state 2\n\0\0\0\x09x")),
        Err(ArchiveError::State(_))
    ));
}

#[test]
fn the_file_of_a_keyspace_keeps_its_rows_and_needs_its_checksum() {
    use super::spaces::{SavedSpace, check_rows, encode};

    let rows: Vec<_> = (0..9)
        .map(|number| (vec![number].into(), vec![7; 3000 * usize::from(number)].into()))
        .collect();
    let content = std::array::from_fn(|_| encode(Box::new(rows.clone().into_iter()), || {}));
    let archive =
        pack(backup(), vec![SavedSpace { name: "etcd-v2.bin", content }], &peers(), || {});
    let spaces =
        super::unpack(Source::in_memory(read_all(archive)), 1 << 20).unwrap().spaces.into_iter();
    let found: Vec<(_, Vec<_>)> = spaces
        .map(|file| (file.name, file.rows().unwrap().map(Result::unwrap).collect()))
        .collect();
    assert_eq!(found, [("etcd-v2.bin", rows)]);

    let sums = format!("{0}  {META}\n{0}  {STATE}\n", sum(b""));
    let unlisted =
        archive_of(&[(META, b""), (STATE, b""), ("etcd.bin", b""), (SUMS, sums.as_bytes())]);
    assert_eq!(unpack(&unlisted), Err(ArchiveError::NoSum("etcd.bin")));
    for damaged in ["portolan rows 2\n", "portolan rows 1\n\0\0\0\x01a"] {
        assert!(check_rows("etcd.bin", &mut damaged.as_bytes()).is_err());
    }
}
