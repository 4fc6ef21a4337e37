//! Writes the files that a template has for its containers.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};

use engines::files::hash;
use fleet_types::template::{Content, Delivery, DeliveryKind, Entry};

use super::copy::remove_all;

/// How much of a file is compared, in bytes. No delivered file is that long.
const COMPARED_BYTES_MAX: u64 = 4 << 20;
const DELIVERED: &str = "delivered";

/// Replaces a file that only the agent reads.
///
/// # Errors
///
/// If the file system fails.
pub fn write_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let (uid, gid) = (rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw());
    let content = Content::File(bytes.to_vec());
    write_tree(path, &[Entry { path: String::new(), mode: 0o600, uid, gid, content }])
}

/// Writes a delivery to `path` if it is not there. If `updates`, a writable file that no container has
/// changed gets the delivery's content; the container that it replaces must have stopped by then.
///
/// # Errors
///
/// If the delivery is invalid, or the file system fails.
pub fn deliver(path: &Path, delivery: &Delivery, updates: bool) -> io::Result<()> {
    let exists = path.try_exists()?;
    if delivery.kind != DeliveryKind::Writable {
        return if exists { Ok(()) } else { write_tree(path, &delivery.entries) };
    }
    let [entry @ Entry { content: Content::File(bytes), .. }] = delivery.entries.as_slice() else {
        return Err(io::Error::other("a writable delivery must be one file"));
    };
    let (record, new) = (path.with_file_name(DELIVERED), hash(bytes));
    if !exists {
        write_private(&record, new.as_bytes())?;
        return write_tree(path, &delivery.entries);
    } else if !updates || differs(path, &new) {
        return Ok(());
    }
    let old = hash_of_file(path)?;
    if old != new {
        // Other copies of the service have mounted this very file, so it is written in place. After a
        // crash in between, neither the old content nor an empty file may count as a change.
        write_private(&record, [old.as_str(), &hash(b""), &new].join("\n").as_bytes())?;
        write_file(path, bytes)?;
        write_private(&record, new.as_bytes())?;
    }
    set_owner_and_mode(path, entry)
}

/// Writes the entries beside `path`, and then moves them there, so that they are complete or absent.
fn write_tree(path: &Path, entries: &[Entry]) -> io::Result<()> {
    let parent = path.parent().unwrap_or(path);
    DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
    let root = path.with_extension("new");
    remove_all(&root)?;
    let mut written = BTreeMap::<&Path, (PathBuf, &Entry)>::new();
    for entry in entries {
        let inside = Path::new(&entry.path);
        // An entry lies in a folder that an earlier entry has made, and so never behind a link.
        let is_in_folder =
            |path| written.get(path).is_some_and(|(_, file)| file.content == Content::Folder);
        let is_safe = match inside.parent() {
            None => entry.path.is_empty() && !matches!(entry.content, Content::Link(_)),
            Some(folder) => is_in_folder(folder) && inside.file_name().is_some(),
        };
        if !is_safe || written.contains_key(inside) {
            return Err(io::Error::other(format!("the path {:?} is not allowed", entry.path)));
        }
        let to = if entry.path.is_empty() { root.clone() } else { root.join(inside) };
        match &entry.content {
            Content::Folder => fs::create_dir(&to)?,
            Content::File(bytes) => write_file(&to, bytes)?,
            Content::Link(target) => symlink(target, &to)?,
        }
        written.insert(inside, (to, entry));
    }
    written.values().rev().try_for_each(|(to, entry)| set_owner_and_mode(to, entry))?;
    fs::rename(&root, path)?;
    File::open(parent)?.sync_all()
}

fn write_file(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(bytes)?;
    file.sync_data()
}

fn set_owner_and_mode(path: &Path, entry: &Entry) -> io::Result<()> {
    if !matches!(entry.content, Content::Link(_)) {
        fs::set_permissions(path, Permissions::from_mode(entry.mode & 0o777))?;
    }
    if let Err(error) = lchown(path, Some(entry.uid), Some(entry.gid)) {
        tracing::warn!(?path, entry.uid, %error, "a container's file belongs to the agent's user");
    }
    Ok(())
}

fn hash_of_file(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    if fs::metadata(path)?.is_file() {
        File::open(path)?.take(COMPARED_BYTES_MAX).read_to_end(&mut bytes)?;
    }
    Ok(hash(&bytes))
}

/// Whether a file has neither this hash nor that of what was delivered. In doubt it differs.
pub fn differs(path: &Path, expected: &str) -> bool {
    match hash_of_file(path) {
        Ok(found) if found == expected => false,
        Ok(found) => {
            let delivered = fs::read_to_string(path.with_file_name(DELIVERED));
            !delivered.is_ok_and(|all| all.lines().any(|hash| hash == found))
        }
        Err(error) => error.kind() != io::ErrorKind::NotFound,
    }
}

/// Gives a secret or a config the owners that the container shall see. The copy of a mounted path keeps those of
/// its original, and so does a file whose owner is in a range already.
pub fn remap_owners(delivery: &mut Delivery, (uid, gid): (u32, u32)) {
    if is_sent(delivery) || delivery.kind == DeliveryKind::Writable {
        return;
    }
    let remap =
        |id: u32, first: u32| if id > u32::from(u16::MAX) { id } else { id.saturating_add(first) };
    for entry in &mut delivery.entries {
        (entry.uid, entry.gid) = (remap(entry.uid, uid), remap(entry.gid, gid));
    }
}

/// Whether other hosts may send this delivery, or a later state of it.
pub fn is_sent(delivery: &Delivery) -> bool {
    delivery.kind == DeliveryKind::ReadOnly
        && (delivery.tree.is_some() || delivery.original.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(path: &str, content: Content) -> Entry {
        Entry { path: path.to_owned(), mode: 0o751, uid: 0, gid: 0, content }
    }

    #[test]
    fn no_entry_leaves_its_folder() {
        let outside = tempfile::tempdir().unwrap();
        let absolute = outside.path().join("x").display().to_string();
        let link = || Content::Link(outside.path().display().to_string());
        let (root, file) = (entry("", Content::Folder), |path| entry(path, Content::File(vec![1])));
        for (number, entries) in [
            vec![root.clone(), file("../../x")],
            vec![root.clone(), file("..")],
            vec![root.clone(), file(&absolute)],
            vec![root.clone(), entry("a", link()), file("a/x")],
            vec![root.clone(), entry("a", Content::Link(absolute.clone())), file("a")],
            vec![entry("", link()), file("x")],
        ]
        .into_iter()
        .enumerate()
        {
            let path = outside.path().join("files").join(number.to_string());
            assert!(write_tree(&path, &entries).is_err(), "{number}");
            assert!(!Path::new(&absolute).exists() && !path.exists(), "{number}");
        }
        let path = outside.path().join("files/good");
        write_tree(&path, &[root, entry("a", Content::Folder), file("a/x")]).unwrap();
        assert_eq!(fs::metadata(path.join("a/x")).unwrap().permissions().mode() & 0o777, 0o751);
    }
}
