//! Tests that synced data survives a power cut, unless the disk ignores flushes, and that unsynced
//! data is lost.

use std::path::Path;
use std::process::Command;

use portolan_jepsen::lab::disk::{Disk, DiskFault, Loss};

use crate::harness::skip;

fn disk(test: &str, folder: &Path) -> Option<Disk> {
    match Disk::new(&folder.join("disk"), 32, 5) {
        Ok(disk) => Some(disk),
        Err(reason) => {
            skip(test, &reason.to_string());
            None
        }
    }
}

/// Runs a script in the disk's folder. Returns whether it succeeded, and its output.
fn script(disk: &Disk, text: &str) -> (bool, String) {
    let mut command: Command = disk.command("sh");
    let text = format!("cd '{}' && {{ {text}\n}} 2>&1", disk.folder().display());
    let out = command.args(["-c", &text]).output().expect("sh starts");
    (out.status.success(), String::from_utf8_lossy(&out.stdout).trim().to_owned())
}

const SYNCED: &str = "printf synced >a; sync; printf lost >b; cat a b";

#[test]
fn power_cut_loses_unsynced_data() {
    let folder = tempfile::tempdir().unwrap();
    let Some(disk) = disk("power_cut_loses_unsynced_data", folder.path()) else { return };
    assert_eq!(script(&disk, SYNCED), (true, "syncedlost".to_owned()));
    assert!(!disk.folder().join("a").exists(), "the disk is seen outside its namespace");
    disk.cut_power(Loss::Drop);
    let (succeeded, output) = script(&disk, "printf more >c; sync -f c");
    assert!(!succeeded, "a disk without power syncs: {output}");
    disk.repair().unwrap();
    assert_eq!(script(&disk, "cat a; test -s b || echo ' and no more'").1, "synced and no more");
    // The disk works again, and a repair without a power cut loses nothing.
    assert!(script(&disk, "printf again >b; sync").0);
    disk.repair().unwrap();
    assert_eq!(script(&disk, "cat a b").1, "syncedagain");
    assert!(disk.counts().flushes > 0 && disk.counts().failed > 0);
}

#[test]
fn ignored_flushes_lose_synced_data() {
    let folder = tempfile::tempdir().unwrap();
    let Some(disk) = disk("ignored_flushes_lose_synced_data", folder.path()) else { return };
    disk.fail(DiskFault::Lies).unwrap();
    assert!(script(&disk, SYNCED).0);
    assert!(disk.cut_power(Loss::Drop).writes > 0);
    disk.repair().unwrap();
    assert_eq!(script(&disk, "test -s a || echo gone").1, "gone");
}

#[test]
fn disk_can_be_slow_full_or_failing() {
    let folder = tempfile::tempdir().unwrap();
    let Some(disk) = disk("disk_can_be_slow_full_or_failing", folder.path()) else { return };
    disk.fail(DiskFault::Slow { delay_us: 100_000 }).unwrap();
    let timed = "begin=$(date +%s%N); echo >a; sync a; echo $((($(date +%s%N) - begin) / 1000000))";
    let (_, ms) = script(&disk, timed);
    assert!(ms.parse::<u64>().unwrap() >= 100, "{ms} ms");
    disk.heal().unwrap();

    disk.fail(DiskFault::Full).unwrap();
    // The write must be larger than the reserve that ext4 keeps for metadata and eventually
    // releases.
    let (succeeded, output) = script(&disk, "head -c 500000 /dev/zero >b");
    assert!(!succeeded && output.contains("No space left"), "{output}");
    disk.heal().unwrap();
    let (succeeded, output) = script(&disk, "head -c 500000 /dev/zero >b && sync -f b");
    assert!(succeeded, "{output}");

    for fault in [DiskFault::FailedFlush, DiskFault::FailedWrite] {
        let failed_before = disk.counts().failed;
        disk.fail(fault).unwrap();
        // Once a commit of its journal has failed, ext4 refuses all changes. The kernel commits at
        // times of its own, so the first sync can have either error. The second comes after a commit.
        for text in ["echo >c && sync c", "sync -f . 2>/dev/null; echo >d && sync d"] {
            let (succeeded, output) = script(&disk, text);
            let is_disk_error =
                output.contains("Input/output error") || output.contains("Read-only file system");
            assert!(!succeeded && is_disk_error, "{fault:?}: {output}");
            assert!(disk.counts().failed > failed_before, "{fault:?} has failed no request");
        }
        disk.repair().unwrap();
        let (succeeded, output) = script(&disk, "echo >e && sync e");
        assert!(succeeded, "after {fault:?}: {output}");
    }
}
