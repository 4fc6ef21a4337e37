//! Finds and removes the top folder of an archive such as that of `tar -c /data`.

use super::entry::ArchiveError::{NoFolder, OutsideFolder};
use super::entry::{Entry, Kind, Result, inside, names, quoted};

/// The folder of an archive that becomes the volume.
pub(super) struct TopFolder<'a> {
    /// Its path, which is empty for the archive's root.
    names: Vec<&'a [u8]>,
    /// The deepest folder in it that has all entries so far; `None` before the first entry.
    common: Option<Vec<Vec<u8>>>,
}

impl<'a> TopFolder<'a> {
    pub(super) fn new(path: &'a str) -> Self {
        Self { names: names(path.as_bytes()).collect(), common: None }
    }

    /// Makes the paths of an entry relative to this folder. Returns `None` for a folder on the way to it.
    pub(super) fn strip(&mut self, mut entry: Entry) -> Result<Option<Entry>> {
        let is_folder = matches!(entry.kind, Kind::Folder);
        if !self.names.is_empty() {
            let own = inside(&entry.path)?;
            if is_folder && own.len() < self.names.len() && self.names.starts_with(&own) {
                return Ok(None);
            }
            entry.path = self.relative(&entry.path, is_folder)?;
            if let Kind::HardLink(first) = &mut entry.kind {
                *first = self.relative(first, false)?;
            }
        }
        let mut folders = inside(&entry.path)?;
        if !is_folder {
            folders.pop();
        }
        let common =
            self.common.get_or_insert_with(|| folders.iter().copied().map(Vec::from).collect());
        let shared =
            common.iter().zip(folders).take_while(|(one, other)| one.as_slice() == *other).count();
        common.truncate(shared);
        Ok(Some(entry))
    }

    fn relative(&self, path: &[u8], is_folder: bool) -> Result<Vec<u8>> {
        let (own, depth) = (inside(path)?, self.names.len());
        if own.starts_with(&self.names) && (is_folder || own.len() > depth) {
            Ok(own[depth..].join(&b'/'))
        } else {
            Err(OutsideFolder(quoted(path), quoted(&self.names.join(&b'/'))))
        }
    }

    /// Returns the folder that has all entries, unless the caller has named one.
    pub(super) fn finish(self) -> Result<Option<String>> {
        if self.names.is_empty() {
            let path: Vec<u8> = self.common.unwrap_or_default().join(&b'/');
            Ok((!path.is_empty()).then(|| String::from_utf8_lossy(&path).into_owned()))
        } else if self.common.is_none() {
            Err(NoFolder(quoted(&self.names.join(&b'/'))))
        } else {
            Ok(None)
        }
    }
}
