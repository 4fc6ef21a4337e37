//! Finds the containers and the nodes with a time to live in ZooKeeper's files, because it hides them from clients.
//!
//! Each node is in the newest snapshot, or was created by a later entry of the log. A record counts only if it has
//! the path, the zxid and the time of a copied node, so the files of another ensemble change nothing.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, BufReader, ErrorKind, Read};
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use zookeeper_api::FRAME_BYTES_MAX;
use zookeeper_proto::{CreateKind, Stat};
use zookeeper_tree::Builder;

/// The types of the transactions that create nodes.
const CREATE: i32 = 1;
const MULTI: i32 = 14;
const CREATE2: i32 = 15;
const CREATE_CONTAINER: i32 = 19;
const CREATE_TTL: i32 = 21;
/// In a snapshot, the owner of a container is this. That of a TTL node has the mark above its milliseconds.
const CONTAINER_OWNER: i64 = i64::MIN;
const TTL_MARK: u64 = 0xff_0000;
const TTL_BITS: u32 = 40;

/// The result of a search.
pub(super) struct Kinds {
    /// The number of containers and TTL nodes.
    pub(super) timed: usize,
    /// The number of nodes that no readable file has.
    pub(super) unknown: usize,
}

struct Search<'a> {
    /// The zxid and the time of the creation of each node that is not found yet.
    missing: HashMap<&'a [u8], (i64, i64)>,
    builder: &'a mut Builder,
    timed: usize,
}

/// Gives the copied nodes their kinds.
pub(super) fn find_kinds(
    folders: &[PathBuf],
    copied: &[(String, Stat)],
    builder: &mut Builder,
) -> Kinds {
    let created = copied.iter().filter(|(_, stat)| stat.czxid != 0);
    let missing = created.map(|(path, stat)| (path.as_bytes(), (stat.czxid, stat.ctime))).collect();
    let mut search = Search { missing, builder, timed: 0 };
    for path in newest_first(folders) {
        if search.missing.is_empty() {
            break;
        }
        // ZooKeeper still writes its newest files. What a damaged one lacks is counted as unknown.
        drop(search.read_file(&path));
    }
    Kinds { timed: search.timed, unknown: search.missing.len() }
}

/// The files with names such as `log.ZXID` and `snapshot.ZXID.gz`.
fn newest_first(folders: &[PathBuf]) -> Vec<PathBuf> {
    let folders = folders.iter().flat_map(|folder| [folder.clone(), folder.join("version-2")]);
    let numbered = folders.flat_map(fs::read_dir).flatten().flatten().filter_map(|entry| {
        let zxid = u64::from_str_radix(entry.file_name().to_str()?.split('.').nth(1)?, 16).ok()?;
        entry.path().is_file().then(|| (zxid, entry.path()))
    });
    let mut files: Vec<_> = numbered.collect();
    files.sort();
    files.dedup();
    files.into_iter().rev().map(|(_, path)| path).collect()
}

impl Search<'_> {
    fn found(&mut self, path: &[u8], creation: (i64, i64), kind: Option<CreateKind>) {
        if self.missing.get(path) != Some(&creation) {
            return;
        }
        self.missing.remove(path);
        if let Some(kind) = kind {
            self.builder.set_kind(&String::from_utf8_lossy(path), kind);
            self.timed += 1;
        }
    }

    fn read_file(&mut self, path: &Path) -> io::Result<()> {
        let file = File::open(path)?;
        let is_packed = path.extension().is_some_and(|extension| extension == "gz");
        let file: Box<dyn Read> =
            if is_packed { Box::new(GzDecoder::new(file)) } else { Box::new(file) };
        let input = &mut Jute(&mut BufReader::new(file));
        match &input.bytes::<16>()?[..4] {
            b"ZKSN" => self.read_snapshot(input),
            b"ZKLG" => self.read_log(input),
            _ => Ok(()),
        }
    }

    fn read_snapshot(&mut self, input: &mut Jute<'_>) -> io::Result<()> {
        for _session in 0..input.int()? {
            input.bytes::<12>()?;
        }
        for _acl in 0..input.int()? {
            input.long()?;
            input.skip_acl()?;
        }
        loop {
            let path = input.buffer()?;
            if path == b"/" {
                return Ok(());
            }
            let _data = input.buffer()?;
            let _acl = input.long()?;
            let czxid = input.long()?;
            let _mzxid = input.long()?;
            let ctime = input.long()?;
            let _mtime_and_versions = input.bytes::<20>()?;
            let kind = match input.long()? {
                CONTAINER_OWNER => Some(CreateKind::Container),
                owner if owner.cast_unsigned() >> TTL_BITS == TTL_MARK => {
                    Some(CreateKind::Ttl(owner & ((1 << TTL_BITS) - 1)))
                }
                _ => None,
            };
            let _pzxid = input.long()?;
            self.found(&path, (czxid, ctime), kind);
        }
    }

    /// Ends with an error at the zeros after the last entry.
    fn read_log(&mut self, input: &mut Jute<'_>) -> io::Result<()> {
        loop {
            let _checksum = input.long()?;
            let entry = input.buffer()?;
            if input.bytes()? != *b"B" {
                return Err(ErrorKind::InvalidData.into());
            }
            let entry = &mut Jute(&mut entry.as_slice());
            let _session_and_xid = entry.bytes::<12>()?;
            let creation = (entry.long()?, entry.long()?);
            match entry.int()? {
                MULTI => {
                    for _part in 0..entry.int()? {
                        let kind = entry.int()?;
                        self.read_creation(
                            kind,
                            &mut Jute(&mut entry.buffer()?.as_slice()),
                            creation,
                        )?;
                    }
                }
                kind => self.read_creation(kind, entry, creation)?,
            }
        }
    }

    fn read_creation(
        &mut self,
        kind: i32,
        input: &mut Jute<'_>,
        creation: (i64, i64),
    ) -> io::Result<()> {
        if ![CREATE, CREATE2, CREATE_CONTAINER, CREATE_TTL].contains(&kind) {
            return Ok(());
        }
        let path = input.buffer()?;
        let kind = if kind == CREATE_TTL {
            let _data = input.buffer()?;
            input.skip_acl()?;
            let _version_of_parent = input.int()?;
            Some(CreateKind::Ttl(input.long()?))
        } else {
            (kind == CREATE_CONTAINER).then_some(CreateKind::Container)
        };
        self.found(&path, creation, kind);
        Ok(())
    }
}

/// Reads ZooKeeper's encoding from a file, which may be too large for the memory.
struct Jute<'a>(&'a mut dyn Read);

impl Jute<'_> {
    fn bytes<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.0.read_exact(&mut bytes).map(|()| bytes)
    }

    fn int(&mut self) -> io::Result<i32> {
        self.bytes().map(i32::from_be_bytes)
    }

    fn long(&mut self) -> io::Result<i64> {
        self.bytes().map(i64::from_be_bytes)
    }

    /// Null has the length -1.
    fn buffer(&mut self) -> io::Result<Vec<u8>> {
        let length = usize::try_from(self.int()?).unwrap_or(0);
        if length > 2 * FRAME_BYTES_MAX {
            return Err(ErrorKind::InvalidData.into());
        }
        let mut bytes = vec![0; length];
        self.0.read_exact(&mut bytes).map(|()| bytes)
    }

    fn skip_acl(&mut self) -> io::Result<()> {
        for _entry in 0..self.int()? {
            let _permissions = self.int()?;
            let _scheme = self.buffer()?;
            let _id = self.buffer()?;
        }
        Ok(())
    }
}
