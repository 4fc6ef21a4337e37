//! Reads the file before a server starts, and recovers if this server is the one to do that.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _};
use std::path::{Path, PathBuf};

use base::atomic_file::{AtomicFile, sync_folder_of};
use base::codec;
use base::model::accept_loss_command;
use raft::{NodeId, Peer, Recovery, StateMachine as _};
use serde::{Deserialize, Serialize};

use super::entries::{Entry, PeersFileError, parse, resolve};
use crate::replica::files::{Files, absolute, find_lost_writes};
use crate::replica::start::{Options, StartError, open_state_machine};
use crate::replica::waits::names;

pub(super) const FILE: &str = "raft/peers.json";
const MARK: &str = "raft/peers.chosen";
/// An entry has about 100 bytes.
const BYTES_MAX: u64 = 64 * 1024;

/// Says that the listed servers have compared their logs, and that this one has the newest.
#[derive(Serialize, Deserialize)]
pub(in crate::replica) struct Mark {
    /// The file for which that holds.
    content: Vec<u8>,
    /// The servers that had a log. The others join like new ones.
    survivors: BTreeSet<NodeId>,
}

/// A file that was read at the start.
#[derive(Debug)]
pub(in crate::replica) struct Listing {
    dir: PathBuf,
    content: Vec<u8>,
    pub(super) entries: Vec<Entry>,
}

impl Listing {
    pub(super) fn path(&self) -> String {
        absolute(&self.dir.join(FILE))
    }

    /// Makes the next start recover, unless the file has changed by then.
    pub(super) fn mark_as_chosen(&self, survivors: BTreeSet<NodeId>) -> io::Result<()> {
        let mark = Mark { content: self.content.clone(), survivors };
        AtomicFile::new(&self.dir.join(MARK)).write(codec::encode(&mark))
    }

    pub(super) fn delete(&self) -> io::Result<()> {
        remove(&self.dir.join(FILE))?;
        remove(&self.dir.join(MARK))
    }
}

/// Returns the file if this server must first hear from the others in it.
pub(in crate::replica) async fn read_at_start(
    options: &Options,
) -> Result<Option<Listing>, StartError> {
    let dir = &options.dir;
    let Some(content) = read(&dir.join(FILE)).map_err(|error| refusal(dir, error))? else {
        remove(&dir.join(MARK)).map_err(|error| refusal(dir, error))?;
        return Ok(None);
    };
    tracing::info!("found peers.json file, recovering Raft configuration");
    let entries = parse(&content).map_err(|error| refusal(dir, error))?;

    // After a damaged or outdated mark, the servers compare their logs again.
    let mark = fs::read(dir.join(MARK)).ok().and_then(|bytes| codec::decode::<Mark>(&bytes).ok());
    let chosen = mark.filter(|mark| mark.content == content).map(|mark| mark.survivors);
    if chosen.is_none() {
        remove(&dir.join(MARK)).map_err(|error| refusal(dir, error))?;
        refuse_lost_writes(dir).await?;
    }
    let survivors =
        chosen.or_else(|| (entries.len() == 1).then(|| BTreeSet::from([options.number])));

    let recovery = Recovery::of(Files::of_stopped(dir).await?.storage);
    let checked = check_and_recover(&recovery, options, &entries, survivors.as_ref()).await;
    recovery.close().await;
    checked?;
    let listing = Listing { dir: dir.clone(), content, entries };
    if survivors.is_none() {
        return Ok(Some(listing));
    }

    listing.delete().map_err(|error| refusal(dir, error))?;
    tracing::info!("deleted peers.json file after successful recovery");
    Ok(None)
}

async fn refuse_lost_writes(dir: &Path) -> Result<(), StartError> {
    if let Some(damage) = find_lost_writes(dir).await? {
        let command = accept_loss_command(&absolute(dir));
        let others = names(&raft::DataFolder::new(dir).other_members());
        let others = if others.is_empty() { "Another server".to_owned() } else { others };
        let damage = damage.to_string();
        return Err(refusal(dir, PeersFileError::LostWrites { damage, others, command }));
    }
    if !dir.join("raft/log").is_dir() {
        return Err(refusal(dir, PeersFileError::NoData("this server has no log".to_owned())));
    }
    Ok(())
}

/// Checks the entries against the log, and recovers if the `survivors` are settled.
async fn check_and_recover(
    recovery: &Recovery,
    options: &Options,
    entries: &[Entry],
    survivors: Option<&BTreeSet<NodeId>>,
) -> Result<(), StartError> {
    let Options { dir, number, .. } = options;
    let machine = open_state_machine(dir)?;
    let position = machine.position();
    let found = recovery.summary(position.as_deref()).await;
    let found = found.map_err(|fault| refusal(dir, PeersFileError::NoData(fault.to_string())))?;
    let resolved = resolve(entries, &found.members, *number, &own_peer(options));
    let servers = resolved.map_err(|error| refusal(dir, error))?.servers;
    let Some(survivors) = survivors else { return Ok(()) };

    if !servers[number].is_voter {
        tracing::warn!(
            "peers.json lists this server as a non-voter, but it has the newest log, so it gets a vote"
        );
    }
    let voters = servers
        .iter()
        .filter(|(node, server)| (server.is_voter && survivors.contains(*node)) || *node == number);
    let voters = voters.map(|(node, server)| (*node, server.peer.clone())).collect();
    recovery.rewrite(*number, voters, machine).await?;

    let removed = found.members.iter().filter(|(node, _)| !servers.contains_key(*node));
    let removed: Vec<&str> = removed.map(|(_, peer)| peer.name.as_str()).collect();
    if !removed.is_empty() {
        tracing::warn!(
            ?removed,
            last_entry = found.last,
            "writes that only the removed servers had are lost; they must not start again with their old data"
        );
    }
    Ok(())
}

pub(super) fn own_peer(options: &Options) -> Peer {
    Peer { id: options.id.clone(), name: options.name.clone(), address: options.address.clone() }
}

fn refusal(dir: &Path, why: impl Into<PeersFileError>) -> StartError {
    StartError::PeersFile { file: absolute(&dir.join(FILE)), why: Box::new(why.into()) }
}

fn read(path: &Path) -> Result<Option<Vec<u8>>, PeersFileError> {
    let file = match File::open(path) {
        // The start reports a `raft` that is no folder.
        Err(error) if is_missing(&error) => return Ok(None),
        opened => opened?,
    };
    let mut content = Vec::new();
    if file.take(BYTES_MAX + 1).read_to_end(&mut content)? as u64 > BYTES_MAX {
        return Err(PeersFileError::TooLarge(BYTES_MAX));
    }
    Ok(Some(content))
}

fn remove(path: &Path) -> io::Result<()> {
    // On a read-only disk, even the removal of a missing file fails.
    if !path.exists() {
        return Ok(());
    }
    fs::remove_file(path)?;
    sync_folder_of(path)
}

fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}
