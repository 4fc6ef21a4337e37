//! Watches a folder for new files.

use std::ffi::OsStr;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use tokio::io::unix::AsyncFd;

/// Space for the events of one system call, in bytes. Events that don't fit stay in the queue.
const EVENTS_BYTES: usize = 4096;

#[derive(Debug)]
pub(super) struct FolderWatch {
    events: AsyncFd<OwnedFd>,
}

impl FolderWatch {
    pub(super) fn new() -> io::Result<Self> {
        let events = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC)?;
        #[expect(
            deprecated,
            reason = "its replacement is unsafe; an `OwnedFd` never changes its file"
        )]
        let events = AsyncFd::new(events)?;
        Ok(Self { events })
    }

    /// Begins to watch this folder. Does nothing if it is watched already.
    pub(super) fn add(&self, folder: &Path) -> io::Result<()> {
        inotify::add_watch(&self.events, folder, WatchFlags::CREATE | WatchFlags::ONLYDIR)?;
        Ok(())
    }

    /// Waits for new files, and returns their names. Safe to cancel.
    pub(super) async fn new_files(&self) -> io::Result<Vec<PathBuf>> {
        loop {
            let mut ready = self.events.readable().await?;
            // An error means that there are no events after all, and the next wait begins.
            if let Ok(names) = ready.try_io(|events| read_names(events.get_ref())) {
                return names;
            }
        }
    }
}

fn read_names(events: &OwnedFd) -> io::Result<Vec<PathBuf>> {
    let (mut buffer, mut names) = ([MaybeUninit::uninit(); EVENTS_BYTES], Vec::new());
    let mut reader = inotify::Reader::new(events, &mut buffer);
    loop {
        let event = reader.next()?;
        names.extend(event.file_name().map(|name| OsStr::from_bytes(name.to_bytes()).into()));
        if reader.is_buffer_empty() {
            return Ok(names);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn new_files_are_reported() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("old"), "").unwrap();
        let watch = FolderWatch::new().unwrap();
        watch.add(folder.path()).unwrap();
        watch.add(folder.path()).unwrap();
        for name in ["a", "b"] {
            std::fs::write(folder.path().join(name), "").unwrap();
        }
        assert_eq!(watch.new_files().await.unwrap(), ["a", "b"].map(PathBuf::from));
        std::fs::write(folder.path().join("c"), "").unwrap();
        assert_eq!(watch.new_files().await.unwrap(), [PathBuf::from("c")]);
        let error = watch.add(&folder.path().join("missing")).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::NotFound);
    }
}
