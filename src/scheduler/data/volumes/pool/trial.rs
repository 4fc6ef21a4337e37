//! Tries all that a standby needs of a pool. Whether that works depends on the kernel, on the agent's rights and on the mounts.

use std::fs;
use std::path::Path;

use super::disk;
use super::fault::{Fault, Result};
use super::programs::{delete_subvolume, run};
use super::room::Room;
use crate::files::remove_all;

/// No dataset has this name.
const FOLDER: &str = "trial";
const SUBVOLUMES: [&str; 5] = ["live", "first", "second", "received/first", "received/second"];

pub(super) async fn run_in(room: &Room) -> Result {
    let folder = room.root.join(FOLDER);
    clear(&folder).await?;
    room.grow(0).await?;
    let result = send_twice(&folder).await;
    result.and(clear(&folder).await)
}

async fn send_twice(folder: &Path) -> Result {
    let [live, first, second, _, arrived] = SUBVOLUMES.map(|name| folder.join(name));
    let (received, stream) = (folder.join("received"), folder.join("stream"));
    disk::create_private(&received)?;
    run("btrfs subvolume create", &[&live]).await?;

    run("btrfs subvolume snapshot -r", &[&live, &first]).await?;
    run("btrfs send -q -f", &[&stream, &first]).await?;
    run("btrfs receive --chroot -f", &[&stream, &received]).await?;

    fs::write(live.join("file"), "changed")?;
    run("btrfs subvolume snapshot -r", &[&live, &second]).await?;
    run("btrfs send -q -f", &[&stream, &"-p", &first, &second]).await?;
    run("btrfs receive --chroot -f", &[&stream, &received]).await?;
    if fs::read(arrived.join("file"))? != b"changed" {
        return Err(Fault::failed("a snapshot arrives with other content"));
    }
    Ok(())
}

async fn clear(folder: &Path) -> Result {
    for name in SUBVOLUMES {
        delete_subvolume(&folder.join(name)).await?;
    }
    Ok(remove_all(folder)?)
}
