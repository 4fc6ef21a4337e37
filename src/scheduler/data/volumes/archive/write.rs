//! Writes the headers of an archive.

use std::io::{self, Write};
use std::ops::Range;

use tar::{EntryType, Header};

use super::entry::{BLOCK, Entry, Kind, Meta, padding};

/// The length of a header's fields for names.
const NAME_BYTES: usize = 100;

/// Writes all that comes before the content of an entry.
pub(super) fn begin(out: &mut impl Write, Entry { path, kind, meta }: &Entry) -> io::Result<()> {
    let mut name = [b"./", path.as_slice()].concat();
    let (mut header, mut records, mut map) = (Header::new_ustar(), Vec::new(), Vec::new());
    let mut stored = 0;
    let entry_type = match kind {
        Kind::Folder => {
            name.extend((!path.is_empty()).then_some(b'/'));
            EntryType::Directory
        }
        Kind::File { size, extents } => {
            stored = extents.iter().map(|extent| extent.end - extent.start).sum();
            if stored != *size {
                map = sparse_map(*size, extents);
                add(&mut records, b"GNU.sparse.major", b"1");
                add(&mut records, b"GNU.sparse.minor", b"0");
                add(&mut records, b"GNU.sparse.name", &name);
                add(&mut records, b"GNU.sparse.realsize", size.to_string().as_bytes());
                // A program that doesn't know the format must not take the map for the content.
                name = [b"./GNUSparseFile.0/", path.as_slice()].concat();
                name.truncate(NAME_BYTES);
            }
            EntryType::Regular
        }
        Kind::Symlink(target) => {
            set_name(&mut header.as_old_mut().linkname, target, b"linkpath", &mut records);
            EntryType::Symlink
        }
        Kind::HardLink(first) => {
            let first = [b"./", first.as_slice()].concat();
            set_name(&mut header.as_old_mut().linkname, &first, b"linkpath", &mut records);
            EntryType::Link
        }
        Kind::Fifo => EntryType::Fifo,
        Kind::Device { is_block, major, minor } => {
            header.set_device_major(*major)?;
            header.set_device_minor(*minor)?;
            if *is_block { EntryType::Block } else { EntryType::Char }
        }
    };
    set_name(&mut header.as_old_mut().name, &name, b"path", &mut records);
    describe(&mut header, meta, stored + map.len() as u64, &mut records);
    if !records.is_empty() {
        put_records(out, &records, EntryType::XHeader)?;
    }
    put(out, header, entry_type)?;
    out.write_all(&map)
}

/// Writes a comment on the whole archive, which other programs ignore.
pub(super) fn comment(out: &mut impl Write, text: &str) -> io::Result<()> {
    let mut records = Vec::new();
    add(&mut records, b"comment", text.as_bytes());
    put_records(out, &records, EntryType::XGlobalHeader)
}

fn put_records(out: &mut impl Write, records: &[u8], entry_type: EntryType) -> io::Result<()> {
    let mut extension = Header::new_ustar();
    extension.set_path("PaxHeader")?;
    describe(&mut extension, &Meta::default(), records.len() as u64, &mut Vec::new());
    put(out, extension, entry_type)?;
    out.write_all(records)?;
    pad(out, records.len() as u64)
}

/// Fills up the last block of a content with this length.
pub(super) fn pad(out: &mut impl Write, length: u64) -> io::Result<()> {
    out.write_all(&[0; BLOCK][..padding(length)])
}

/// Writes the mark without which an archive counts as cut off.
pub(super) fn end(out: &mut impl Write) -> io::Result<()> {
    out.write_all(&[0; 2 * BLOCK])?;
    out.flush()
}

fn put(out: &mut impl Write, mut header: Header, entry_type: EntryType) -> io::Result<()> {
    header.set_entry_type(entry_type);
    header.set_cksum();
    out.write_all(header.as_bytes())
}

fn describe(header: &mut Header, meta: &Meta, size: u64, records: &mut Vec<u8>) {
    let mut fit = |key: &[u8], number: u64, bits: u32| {
        if number >> bits == 0 {
            return number;
        }
        add(records, key, number.to_string().as_bytes());
        0
    };
    header.set_mode(meta.mode);
    header.set_size(fit(b"size", size, 33));
    header.set_uid(fit(b"uid", meta.uid.into(), 21));
    header.set_gid(fit(b"gid", meta.gid.into(), 21));
    let (seconds, nanoseconds) = meta.mtime;
    let plain = u64::try_from(seconds).ok().filter(|seconds| seconds >> 33 == 0);
    header.set_mtime(plain.unwrap_or(0));
    if seconds < 0 {
        add(records, b"mtime", seconds.to_string().as_bytes());
    } else if plain.is_none() || nanoseconds != 0 {
        add(records, b"mtime", format!("{seconds}.{nanoseconds:09}").as_bytes());
    }
    for (name, value) in &meta.xattrs {
        let mut key = b"SCHILY.xattr.".to_vec();
        for byte in name {
            match byte {
                b'%' => key.extend(b"%25"),
                b'=' => key.extend(b"%3D"),
                _ => key.push(*byte),
            }
        }
        add(records, &key, value);
    }
}

fn set_name(field: &mut [u8; NAME_BYTES], name: &[u8], key: &[u8], records: &mut Vec<u8>) {
    let length = name.len().min(NAME_BYTES);
    field[..length].copy_from_slice(&name[..length]);
    if length < name.len() {
        add(records, key, name);
    }
}

/// Adds `LENGTH KEY=VALUE` and a line feed. The length counts its own digits.
fn add(records: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    let (rest, digits) = (key.len() + value.len() + 3, |number: usize| number.to_string().len());
    let length = (rest + digits(rest + digits(rest))).to_string();
    records.extend([length.as_bytes(), b" ", key, b"=", value, b"\n"].concat());
}

/// The number of extents, and the offset and the length of each. An empty one marks the end of the file.
fn sparse_map(size: u64, extents: &[Range<u64>]) -> Vec<u8> {
    let mut map = format!("{}\n", extents.len() + 1).into_bytes();
    for extent in extents.iter().chain([&(size..size)]) {
        map.extend(format!("{}\n{}\n", extent.start, extent.end - extent.start).bytes());
    }
    map.resize(map.len().next_multiple_of(BLOCK), 0);
    map
}
