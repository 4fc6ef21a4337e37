//! The network namespaces of networks. They are mounted on files, so that they outlive this program.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use base::netns::{Found, Namespace, Visitor};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};

/// The network namespace of the thread that opens this file.
pub(super) const OWN_NAMESPACE: &str = "/proc/thread-self/ns/net";

/// A folder with one file for each network, whose name is the network's number.
#[derive(Debug)]
pub(super) struct Namespaces {
    folder: PathBuf,
    host: Namespace,
    visitor: Visitor,
}

impl Namespaces {
    pub(super) fn new(folder: PathBuf, host: Namespace, visitor: Visitor) -> io::Result<Self> {
        fs::create_dir_all(&folder).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot create {}: {error}", folder.display()))
        })?;
        Ok(Self { folder, host, visitor })
    }

    /// The numbers of all networks that have a file.
    pub(super) fn list(&self) -> io::Result<Vec<u32>> {
        let mut numbers = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            numbers.extend(entry?.file_name().to_str().and_then(|name| name.parse::<u32>().ok()));
        }
        Ok(numbers)
    }

    /// The namespace of a network, if it exists.
    pub(super) fn open(&self, network: u32) -> io::Result<Option<Namespace>> {
        let file = self.file(network);
        match Found::at(&file)? {
            Found::Container => Namespace::open(&file, self.visitor.clone()).map(Some),
            Found::Host | Found::Nothing => Ok(None),
        }
    }

    /// The namespace of a container, which its engine has mounted at `path`.
    pub(super) fn open_container(&self, path: &Path) -> io::Result<Namespace> {
        Namespace::open(path, self.visitor.clone())
    }

    pub(super) async fn create(&self, network: u32) -> io::Result<Namespace> {
        let file = self.file(network);
        File::create(&file)?;
        let mounted = file.clone();
        // The thread returns to the host's namespace afterwards.
        let create = move || {
            unshare(CloneFlags::CLONE_NEWNET)?;
            let none = None::<&Path>;
            Ok(mount(Some(OWN_NAMESPACE), &mounted, none, MsFlags::MS_BIND, none)?)
        };
        self.host.run(create).await?;
        Namespace::open(&file, self.visitor.clone())
    }

    /// Creates a namespace without a file. The kernel removes it when nothing uses it any more.
    pub(super) async fn temporary(&self) -> io::Result<Namespace> {
        temporary(&self.host, self.visitor.clone()).await
    }

    /// Removes the file of a network. The kernel removes the namespace when nothing uses it.
    pub(super) fn remove(&self, network: u32) -> io::Result<()> {
        let file = self.file(network);
        if Found::at(&file)? != Found::Nothing {
            umount2(&file, MntFlags::MNT_DETACH)?;
        }
        fs::remove_file(&file)
    }

    fn file(&self, network: u32) -> PathBuf {
        self.folder.join(network.to_string())
    }
}

/// Creates a namespace that ends with the returned value and all sockets in it.
pub(super) async fn temporary(host: &Namespace, visitor: Visitor) -> io::Result<Namespace> {
    let create = move || {
        unshare(CloneFlags::CLONE_NEWNET)?;
        Namespace::open(Path::new(OWN_NAMESPACE), visitor)
    };
    host.run(create).await
}
