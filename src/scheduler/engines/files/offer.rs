//! The sender's side of a transfer.

use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Arc;

use super::scan::Root;
use super::tree::{Kind, Node, Tree};
use super::wire::{Channel, Reply};
use crate::volumes::{BUFFER_BYTES, Result};

/// A tree, and where its files are.
#[derive(Clone, Debug)]
pub struct Offer {
    /// The tree.
    pub tree: Arc<Tree>,
    /// The path that was scanned, or the folder of a host's objects.
    pub path: PathBuf,
    /// Whether the files have the names of [`Node::object`].
    pub is_store: bool,
}

impl Offer {
    /// Offers a tree, or says why there is none, and sends what the receiver asks for.
    ///
    /// # Errors
    ///
    /// If the stream ends early, which it also does if the receiver has the tree already.
    pub fn send(found: Result<Option<Self>>, mut channel: Channel) -> io::Result<()> {
        let offer = match found {
            Ok(Some(offer)) => offer,
            other => return channel.send(&other.map(|_none| None::<()>)),
        };
        let Tree { pages, nodes, .. } = &*offer.tree;
        let hashes: Vec<_> = pages.iter().map(|page| &page.hash).collect();
        channel.send(&Result::Ok(Some(hashes)))?;
        for page in wanted(&mut channel, pages)? {
            channel.write_frame(&page.bytes)?;
        }
        channel.output().flush()?;
        let mut buffer = vec![0; BUFFER_BYTES];
        let (nodes, root) = (wanted(&mut channel, nodes)?, Root::open(&offer.path).ok());
        for node in nodes {
            offer.send_file(root.as_ref(), node, &mut buffer, &mut channel)?;
        }
        channel.output().flush()
    }

    /// A file that has shrunk or vanished is filled up with zeros. The receiver notices that by its hash.
    fn send_file(
        &self,
        root: Option<&Root>,
        node: &Node,
        buffer: &mut [u8],
        channel: &mut Channel,
    ) -> io::Result<()> {
        let (Kind::File { bytes, .. }, Some(object)) = (&node.kind, node.object()) else {
            return Err(io::Error::other("the receiver asks for something that is no file"));
        };
        let name = if self.is_store { &object } else { &node.path };
        let mut file = root.and_then(|root| root.file_at(name).ok());
        let time = file.as_ref().and_then(|file| file.metadata().ok()).map(|found| found.mtime());
        channel.output().write_all(&time.unwrap_or(0).to_be_bytes())?;
        let mut rest = usize::try_from(*bytes).map_err(io::Error::other)?;
        while rest > 0 {
            let part = &mut buffer[..rest.min(BUFFER_BYTES)];
            if file.as_mut().is_none_or(|file| file.read_exact(part).is_err()) {
                part.fill(0);
            }
            channel.output().write_all(part)?;
            rest -= part.len();
        }
        Ok(())
    }
}

fn wanted<'a, T>(channel: &mut Channel, all: &'a [T]) -> io::Result<Vec<&'a T>> {
    let wanted = match channel.receive()? {
        Reply::Wants(numbers) => numbers.into_iter().map(|number| all.get(number)).collect(),
        Reply::Done(_) => None,
    };
    wanted.ok_or_else(|| io::Error::other("the receiver asks for something that was not offered"))
}
