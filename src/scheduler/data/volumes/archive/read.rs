//! Reads the entries of an archive: POSIX tar, GNU tar, and their common ancestor.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read};
use std::ops::Range;

use engines::volumes::UserRange;
use percent_encoding::percent_decode;
use tar::{EntryType, GnuExtSparseHeader, GnuSparseHeader, Header};

use super::acl;
use super::entry::ArchiveError::{CutOff, Damaged, Stream, Unsupported};
use super::entry::{
    ACCESS_ACL, ArchiveError, BLOCK, DEFAULT_ACL, EXTENTS_MAX, Entry, Kind, Meta, RECORD_BYTES_MAX,
    Result, padding, quoted,
};
use super::owners::commented_range;

const BAD_NUMBER: ArchiveError = Damaged("a number can't be read");
const BAD_MAP: ArchiveError = Damaged("the map of a sparse file is wrong");

/// What the extension headers say of the next entry.
#[derive(Default)]
struct Records(BTreeMap<Vec<u8>, Vec<u8>>);

impl Records {
    fn add(&mut self, mut rest: &[u8]) -> Option<()> {
        while rest.first().is_some_and(|byte| *byte != 0) {
            let blank = rest.iter().position(|byte| *byte == b' ')?;
            let (record, next) = rest.split_at_checked(parse(&rest[..blank]).ok()?)?;
            let record = record.get(blank + 1..)?.strip_suffix(b"\n")?;
            let equals = record.iter().position(|byte| *byte == b'=')?;
            self.0.insert(record[..equals].to_vec(), record[equals + 1..].to_vec());
            rest = next;
        }
        Some(())
    }

    fn get(&self, key: &str) -> Option<&[u8]> {
        self.0.get(key.as_bytes()).map(Vec::as_slice).filter(|value| !value.is_empty())
    }

    /// A number, or else the header's own field.
    fn number(&self, key: &str, field: std::io::Result<u64>) -> Result<u64> {
        self.get(key).map_or_else(|| field.or(Err(BAD_NUMBER)), parse)
    }

    fn meta(&self, header: &Header, path: &[u8]) -> Result<Meta> {
        // The highest id means "unchanged" to the kernel.
        let id = |id: u64| u32::try_from(id).ok().filter(|id| *id != u32::MAX).ok_or(BAD_NUMBER);
        let mtime = match self.get("mtime") {
            Some(text) => {
                let mut parts = text.splitn(2, |byte| *byte == b'.');
                let seconds = parse(parts.next().unwrap_or_default())?;
                let fraction = [parts.next().unwrap_or_default(), b"000000000"].concat();
                (seconds, parse(&fraction[..9])?)
            }
            None => (header.mtime().or(Err(BAD_NUMBER))?.cast_signed(), 0),
        };
        let attributes = self.0.iter().filter_map(|(key, value)| {
            Some((percent_decode(key.strip_prefix(b"SCHILY.xattr.")?).collect(), value.clone()))
        });
        let mut xattrs: BTreeMap<Vec<u8>, _> = attributes.collect();
        for (key, name) in [("SCHILY.acl.access", ACCESS_ACL), ("SCHILY.acl.default", DEFAULT_ACL)]
        {
            if let Some(text) = self.get(key).filter(|_| !xattrs.contains_key(name)) {
                let why = "an ACL without numeric ids; make the archive with tar --xattrs";
                let value = acl::encode(text).ok_or_else(|| Unsupported(quoted(path), why))?;
                xattrs.insert(name.to_vec(), value);
            }
        }
        Ok(Meta {
            mode: header.mode().or(Err(BAD_NUMBER))? & 0o7777,
            uid: id(self.number("uid", header.uid())?)?,
            gid: id(self.number("gid", header.gid())?)?,
            mtime,
            xattrs,
        })
    }
}

fn parse<T: std::str::FromStr>(text: &[u8]) -> Result<T> {
    str::from_utf8(text).ok().and_then(|text| text.parse().ok()).ok_or(BAD_NUMBER)
}

/// An archive. After each file, the caller reads the bytes of its extents with [`Reader::fill`].
pub(super) struct Reader<R> {
    input: R,
    position: u64,
    /// The range of the owners, if a header has named it.
    pub(super) user_range: Option<UserRange>,
}

impl<R: Read> Reader<R> {
    pub(super) fn new(input: R) -> Self {
        Self { input, position: 0, user_range: None }
    }

    pub(super) fn fill(&mut self, buffer: &mut [u8]) -> Result {
        self.position += buffer.len() as u64;
        let read = self.input.read_exact(buffer);
        read.map_err(
            |error| if error.kind() == ErrorKind::UnexpectedEof { CutOff } else { Stream(error) },
        )
    }

    fn skip_padding(&mut self) -> Result {
        self.fill(&mut [0; BLOCK][..padding(self.position)])
    }

    /// The next entry; `None` after the mark of the end.
    pub(super) fn next_entry(&mut self) -> Result<Option<Entry>> {
        let (mut records, mut room) = (Records::default(), RECORD_BYTES_MAX);
        loop {
            let Some(header) = self.header()? else { return self.end().map(|()| None) };
            let key: &[u8] = match header.entry_type().as_byte() {
                b'L' => b"path",
                b'K' => b"linkpath",
                b'x' | b'g' | b'V' => b"",
                _ => return self.entry(&header, &records).map(Some),
            };
            let size = usize::try_from(header.entry_size().unwrap_or(0)).unwrap_or(usize::MAX);
            room = room.checked_sub(size).ok_or(Damaged("a name or an attribute is too long"))?;
            let mut bytes = vec![0; size];
            self.fill(&mut bytes)?;
            if header.entry_type() == EntryType::XHeader {
                records.add(&bytes).ok_or(Damaged("an extended header can't be read"))?;
            } else if header.entry_type() == EntryType::XGlobalHeader {
                let mut global = Records::default();
                let comment = global.add(&bytes).and(global.get("comment"));
                self.user_range = comment.and_then(commented_range).or(self.user_range);
            } else if !key.is_empty() {
                bytes.truncate(bytes.iter().position(|byte| *byte == 0).unwrap_or(size));
                records.0.insert(key.to_vec(), bytes);
            }
        }
    }

    fn header(&mut self) -> Result<Option<Header>> {
        let mut header = Header::new_old();
        self.skip_padding()?;
        self.fill(header.as_mut_bytes())?;
        if *header.as_bytes() == [0; BLOCK] {
            return Ok(None);
        }
        let stated = header.cksum().ok();
        header.set_cksum();
        if stated != header.cksum().ok() {
            return Err(Damaged("the checksum of a header is wrong"));
        }
        Ok(Some(header))
    }

    /// Only zeros may follow the first empty block. Otherwise a part of the archive would be left out.
    fn end(&mut self) -> Result {
        if self.position == BLOCK as u64 {
            return Err(Damaged("it has no entries"));
        }
        let mut block = [0; BLOCK];
        self.fill(&mut block)?;
        while block == [0; BLOCK] {
            if self.input.read(&mut block).map_err(Stream)? == 0 {
                return Ok(());
            }
        }
        Err(Damaged("there is data after its end"))
    }

    fn entry(&mut self, header: &Header, records: &Records) -> Result<Entry> {
        let path = records.get("GNU.sparse.name").or(records.get("path"));
        let path = path.map_or_else(|| header.path_bytes().into_owned(), <[u8]>::to_vec);
        let own_target = header.link_name_bytes();
        let target = records.get("linkpath").or(own_target.as_deref()).unwrap_or_default().to_vec();
        let number = |field: std::io::Result<Option<u32>>| field.ok().flatten().ok_or(BAD_NUMBER);
        let stored = records.number("size", header.entry_size())?;
        let kind = match header.entry_type().as_byte() {
            b'5' => Kind::Folder,
            b'0' | 0 if path.ends_with(b"/") && stored == 0 => Kind::Folder,
            b'0' | 0 | b'7' => self.file(records, stored, &path)?,
            b'S' => self.gnu_sparse_file(header, stored)?,
            b'1' => Kind::HardLink(target),
            b'2' => Kind::Symlink(target),
            b'6' => Kind::Fifo,
            kind @ (b'3' | b'4') => Kind::Device {
                is_block: kind == b'4',
                major: number(header.device_major())?,
                minor: number(header.device_minor())?,
            },
            _ => {
                let why = "a type that is not supported, as in an incremental archive";
                return Err(Unsupported(quoted(&path), why));
            }
        };
        Ok(Entry { meta: records.meta(header, &path)?, path, kind })
    }

    fn file(&mut self, records: &Records, stored: u64, path: &[u8]) -> Result<Kind> {
        if records.get("GNU.sparse.size").is_some() {
            return Err(Unsupported(
                quoted(path),
                "an old sparse format; use --sparse-version=1.0",
            ));
        }
        let Some(size) = records.get("GNU.sparse.realsize") else {
            return Ok(Kind::File { size: stored, extents: Vec::from_iter(Some(0..stored)) });
        };
        let (start, mut extents) = (self.position, Vec::new());
        for _ in 0..self.line()? {
            add_extent(&mut extents, self.line()?, self.line()?)?;
        }
        self.skip_padding()?;
        sparse(parse(size)?, extents, stored.checked_sub(self.position - start).ok_or(BAD_MAP)?)
    }

    /// A number and its line feed.
    fn line(&mut self) -> Result<u64> {
        let mut digits = [0; 21];
        for length in 0..digits.len() {
            self.fill(&mut digits[length..=length])?;
            if digits[length] == b'\n' {
                return parse(&digits[..length]);
            }
        }
        Err(BAD_MAP)
    }

    fn gnu_sparse_file(&mut self, header: &Header, stored: u64) -> Result<Kind> {
        let (header, mut extents) = (header.as_gnu().ok_or(BAD_MAP)?, Vec::new());
        let mut add = |parts: &[GnuSparseHeader]| {
            parts.iter().filter(|part| !part.is_empty()).try_for_each(|part| {
                let (offset, length) = part.offset().ok().zip(part.length().ok()).ok_or(BAD_MAP)?;
                add_extent(&mut extents, offset, length)
            })
        };
        add(&header.sparse)?;
        let mut has_more = header.is_extended();
        while has_more {
            let mut more = GnuExtSparseHeader::new();
            self.fill(more.as_mut_bytes())?;
            add(more.sparse())?;
            has_more = more.is_extended();
        }
        sparse(header.real_size().or(Err(BAD_MAP))?, extents, stored)
    }
}

fn add_extent(extents: &mut Vec<Range<u64>>, offset: u64, length: u64) -> Result {
    if extents.len() > EXTENTS_MAX || extents.last().is_some_and(|last| last.end > offset) {
        return Err(BAD_MAP);
    }
    extents.push(offset..offset.checked_add(length).ok_or(BAD_MAP)?);
    Ok(())
}

fn sparse(size: u64, extents: Vec<Range<u64>>, stored: u64) -> Result<Kind> {
    let sum: u64 = extents.iter().map(|extent| extent.end - extent.start).sum();
    let fits = sum == stored && extents.last().is_none_or(|last| last.end <= size);
    if fits { Ok(Kind::File { size, extents }) } else { Err(BAD_MAP) }
}
