//! Tells an edit on the user's machine from what containers have written, and writes such an edit.
//!
//! For each writable path, this host notes the content that it was sent, and the contents of users' machines that are no news:
//! those that a user has agreed to leave out. A comparison with a known content reads no file, so a large database costs nothing.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Seek as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use engines::files::{Difference, Kind, Node, Scanner, Tree};
use rustix::fs::{AtFlags, Mode, OFlags, mkdirat, openat, symlinkat, unlinkat};
use serde::{Deserialize, Serialize};

use super::copy::set_owner_and_mode;
use super::data::{is_empty, note_path, note_sent, write_note};
use super::store::read;

/// Maximum number of known contents of a path. Each clone of a team may have its own.
const KNOWN_MAX: usize = 32;
/// Maximum number of files that a [`Difference`] names, so that it fits into a message.
const NAMED_FILES_MAX: usize = 2000;

/// What this host remembers of one path. Each content is a [`Tree::content_id`].
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Contents {
    /// What it was sent last.
    sent: Option<String>,
    /// The contents that are no edit, the oldest first.
    known: Vec<String>,
}

impl Contents {
    fn file(root: &Path, path: &str) -> PathBuf {
        note_path(root, path).with_extension("contents")
    }

    fn read(root: &Path, path: &str) -> io::Result<Option<Self>> {
        Ok(read(&Self::file(root, path))?.map(|text| serde_json::from_str(&text)).transpose()?)
    }

    fn write(&self, root: &Path, path: &str) -> io::Result<()> {
        write_note(&Self::file(root, path), &serde_json::to_string(self)?)
    }
}

/// `None` if the path is missing, or has become something that could not have been sent.
pub(super) fn scan(path: &str) -> Option<Arc<Tree>> {
    Scanner::default().scan(Path::new(path)).ok()?
}

/// Remembers that a path has just got this content.
pub(super) fn note_content(root: &Path, path: &str, tree: &Tree) -> io::Result<()> {
    Contents { sent: Some(tree.content_id()), known: Vec::new() }.write(root, path)
}

/// Remembers that this content of a user's machine is no edit.
pub(super) fn note_known(root: &Path, path: &str, content: &str) -> io::Result<()> {
    let Some(mut contents) = Contents::read(root, path)? else {
        // The path has got its content in another way, as from a clone on this host.
        if let Some(tree) = scan(path).filter(|tree| tree.content_id() == content) {
            return note_content(root, path, &tree);
        }
        return Contents { sent: None, known: vec![content.to_owned()] }.write(root, path);
    };

    if contents.known.len() >= KNOWN_MAX {
        contents.known.remove(0);
    }
    contents.known.push(content.to_owned());
    contents.write(root, path)
}

/// Compares a path with that of a user's machine, which has this content and this id of its tree.
pub(super) fn compare(
    root: &Path,
    path: &str,
    content: &str,
    tree_id: &str,
) -> io::Result<Difference> {
    let contents = Contents::read(root, path)?;
    let is_known = contents
        .as_ref()
        .is_some_and(|noted| noted.sent.iter().chain(&noted.known).any(|known| known == content));
    if is_known || is_empty(Path::new(path))? {
        return Ok(Difference::Known);
    }

    let present = scan(path);
    if present.as_ref().is_some_and(|tree| tree.content_id() == content) {
        return Ok(Difference::Unedited);
    }
    if let Some(tree) = present
        && is_as_sent(root, path, &tree)?
    {
        let files = tree.nodes.iter().filter(|node| node.kind != Kind::Folder);
        let count = files.clone().count();
        let files = files.take(NAMED_FILES_MAX).map(|node| node.path.clone()).collect();
        return Ok(Difference::Edited { files, count });
    }

    Ok(match contents {
        Some(_) => Difference::BothChanged,
        None if read(&note_path(root, path))?.as_deref() == Some(tree_id) => Difference::Unedited,
        None => Difference::Unrelated,
    })
}

/// Whether a path still has what it was sent. Earlier releases have noted only the id of the tree.
fn is_as_sent(root: &Path, path: &str, present: &Tree) -> io::Result<bool> {
    Ok(match Contents::read(root, path)?.and_then(|contents| contents.sent) {
        Some(sent) => sent == present.content_id(),
        None => read(&note_path(root, path))?.as_ref() == Some(&present.id),
    })
}

/// Gives a path the content of `new`, whose files are among `objects`. Returns false if a container has changed the path.
///
/// Files are changed in place and keep their owners and modes, because containers have mounted them, and may have set those.
pub(super) fn apply(root: &Path, path: &str, new: &Tree, objects: &Path) -> io::Result<bool> {
    let Some(present) = scan(path) else { return Ok(false) };
    // The edit of a folder around this path has written it already.
    if present.content_id() != new.content_id() {
        if !is_as_sent(root, path, &present)? {
            return Ok(false);
        }
        write_changes(Path::new(path), &present, new, objects)?;
    }
    note_sent(root, path).map(|()| true)
}

fn write_changes(path: &Path, present: &Tree, new: &Tree, objects: &Path) -> io::Result<()> {
    match (&present.nodes[0].kind, &new.nodes[0].kind) {
        (Kind::Folder, Kind::Folder) => {}
        (Kind::File { .. }, Kind::File { .. }) => {
            let file = File::options().write(true).open(path)?;
            overwrite(&file, &new.nodes[0], objects)?;
            return file.sync_all();
        }
        _ => {
            return Err(io::Error::other(
                "a file can't take the place of a folder, or the reverse",
            ));
        }
    }

    let top = File::open(path)?;
    let wanted: BTreeMap<_, _> = new.nodes.iter().map(|node| (&node.path, &node.kind)).collect();
    let mut kept = BTreeMap::new();
    // In this order, a folder is empty when it is removed.
    for old in present.nodes[1..].iter().rev() {
        let stays = match (&old.kind, wanted.get(&old.path)) {
            (Kind::File { .. }, Some(Kind::File { .. })) => true,
            (kind, other) => other == Some(&kind),
        };
        if stays {
            kept.insert(&old.path, &old.kind);
            continue;
        }

        let (folder, name) = folder_of(&top, &old.path)?;
        let flags = if old.kind == Kind::Folder { AtFlags::REMOVEDIR } else { AtFlags::empty() };
        unlinkat(&folder, name, flags)?;
    }

    for node in &new.nodes[1..] {
        let old = kept.get(&node.path);
        if old != Some(&&node.kind) {
            write_node(&top, node, old.is_none(), objects)?;
        }
    }
    Ok(rustix::fs::syncfs(&top)?)
}

/// The agent writes as root, and a container may put a link or a pipe in the place of a file at any time.
const NO_DETOUR: OFlags = OFlags::NOFOLLOW.union(OFlags::NONBLOCK).union(OFlags::CLOEXEC);

fn write_node(top: &File, node: &Node, is_new: bool, objects: &Path) -> io::Result<()> {
    let (folder, name) = folder_of(top, &node.path)?;
    let file = match &node.kind {
        Kind::Link(target) => return Ok(symlinkat(target.as_str(), &folder, name)?),
        Kind::Folder => {
            mkdirat(&folder, name, Mode::RWXU)?;
            open_folder(&folder, name)?
        }
        Kind::File { .. } => {
            let flags = NO_DETOUR | OFlags::WRONLY | OFlags::CREATE;
            let file = File::from(openat(&folder, name, flags, Mode::RUSR | Mode::WUSR)?);
            overwrite(&file, node, objects)?;
            file
        }
    };
    if is_new { set_owner_and_mode(&file, node) } else { Ok(()) }
}

/// Opens the folder that has a path below `top`, without following a link. Also returns the path's last name.
fn folder_of<'a>(top: &File, path: &'a str) -> io::Result<(File, &'a str)> {
    let mut names = path.split('/');
    let last = names.next_back().unwrap_or_default();
    let folder = names.try_fold(top.try_clone()?, |folder, name| open_folder(&folder, name))?;
    Ok((folder, last))
}

fn open_folder(parent: &File, name: &str) -> io::Result<File> {
    Ok(openat(parent, name, NO_DETOUR | OFlags::DIRECTORY, Mode::empty())?.into())
}

/// The file is not emptied first, so that a reader never finds it empty.
fn overwrite(mut file: &File, node: &Node, objects: &Path) -> io::Result<()> {
    if !file.metadata()?.is_file() {
        return Err(io::Error::other(format!("{:?} is no plain file", node.path)));
    }
    io::copy(&mut File::open(objects.join(node.object().unwrap_or_default()))?, &mut file)?;
    let length = file.stream_position()?;
    file.set_len(length)
}
