//! Restores a backup in several commands, because a backup is too large for one command.
//!
//! The server first stores the file in its data directory and checks all of it, so a damaged file changes nothing. Clients use the
//! old state while the parts reach the other servers, and the new state replaces it in one step. The command prints the progress
//! every five seconds, and `GET /v1/internal/restore` has the same figures at the port or socket that got the file.
//!
//! Values of Consul's that are the same in both states take memory once. The restore fails when the receiving server has less than
//! 128 MiB of memory free. A restore of 16 MiB or more is refused if that server lacks the disk space.
//!
//! If the command is interrupted before the last part is stored, the old state stays. The restore continues all the same if the
//! file is smaller than 8 KiB, or if the data of etcd's or ZooKeeper's API was already replaced. The log has `restored a snapshot`
//! if it took effect. After a crash, the servers free the parts within ten minutes.

use std::time::Duration;

use base::limits::BACKUP_PART_BYTES;
use base::model::{Backup, Command, Reply, Unavailable, Written};
use base::time;

use super::handle::Client;

/// How often a part is sent if its outcome stays unknown. A long restore has to outlast an election.
const ATTEMPTS: usize = 4;
/// Other writes wait behind a part, so on a thin link the parts are split until one takes about this long.
const PART_TIME: Duration = Duration::from_secs(2);
/// The size of the first part, and of the smallest ones, in bytes.
const PART_BYTES_MIN: usize = 128 * 1024;

impl Client {
    /// Replaces the whole state with a backup. Each part of the backup is small enough for one
    /// command. The parts are first stored one by one, and then take effect together. A restore
    /// that fails midway changes nothing.
    ///
    /// # Errors
    ///
    /// See [`Client::write`].
    pub async fn restore(&self, parts: Vec<Backup>) -> Result<Written, Unavailable> {
        self.restore_from(parts.into_iter().map(Ok)).await
    }

    /// The same with parts that are made while the earlier ones are stored. An error among them ends the restore.
    ///
    /// # Errors
    ///
    /// See [`Client::write`].
    pub async fn restore_from(
        &self,
        parts: impl Iterator<Item = Result<Backup, Unavailable>>,
    ) -> Result<Written, Unavailable> {
        match self.stage(parts).await? {
            (_, 0) => self.write(Command::Restore(Box::default())).await,
            (id, parts) => self.step(Command::RestoreParts { id, parts }).await,
        }
    }

    /// Like [`Client::restore`], but with [`Command::RestoreAll`], which only a server itself may write.
    ///
    /// # Errors
    ///
    /// See [`Client::write`].
    pub async fn restore_all(&self, parts: Vec<Backup>) -> Result<Written, Unavailable> {
        self.restore_all_from(parts.into_iter().map(Ok)).await
    }

    /// Like [`Client::restore_from`], but with [`Command::RestoreAll`].
    ///
    /// # Errors
    ///
    /// See [`Client::write`].
    pub async fn restore_all_from(
        &self,
        parts: impl Iterator<Item = Result<Backup, Unavailable>>,
    ) -> Result<Written, Unavailable> {
        let (id, parts) = self.stage(parts).await?;
        self.step(Command::RestoreAll { id, parts }).await
    }

    /// Stores the parts. Returns the number that they share, and how many they are.
    async fn stage(
        &self,
        parts: impl Iterator<Item = Result<Backup, Unavailable>>,
    ) -> Result<(u64, u32), Unavailable> {
        let (id, mut sent) = (time::random(), 0);
        let mut size = PART_BYTES_MIN;
        for records in parts {
            if records.is_err() && sent > 0 {
                // This frees the stored parts. If it fails, the leader frees them later.
                drop(
                    self.write(Command::RestorePart { id, part: 0, records: Box::default() }).await,
                );
            }
            let mut longest = Duration::ZERO;
            for records in records?.parts(size) {
                let began = time::now();
                self.store(Command::RestorePart { id, part: sent, records: Box::new(records) })
                    .await?;
                longest = longest.max(began.elapsed());
                sent += 1;
            }
            size = if longest < PART_TIME { size * 2 } else { size / 2 };
            size = size.clamp(PART_BYTES_MIN, BACKUP_PART_BYTES);
        }
        Ok((id, sent))
    }

    /// Stores one part.
    async fn store(&self, part: Command) -> Result<(), Unavailable> {
        let mut outcome = self.step(part.clone()).await;
        for _ in 1..ATTEMPTS {
            if let Err(Unavailable::Unknown(_)) = outcome {
                // The store refuses a part that it has already. If it lacks the part, it refuses the next command.
                outcome = self.write(part.clone()).await;
            }
        }
        match outcome {
            // A part alone changes nothing.
            Err(Unavailable::Unknown(why)) => Err(Unavailable::NotApplied(format!(
                "the old state stays, because a part of the backup was not confirmed ({why})"
            ))),
            other => other.map(drop),
        }
    }

    /// Writes one command of a restore. This fails if another restore has begun in the meantime.
    async fn step(&self, command: Command) -> Result<Written, Unavailable> {
        let written = self.write(command).await?;
        if written.reply == Reply::Flag(false) {
            let why =
                "another restore has begun in the meantime, or this one has paused for too long"
                    .to_owned();
            return Err(Unavailable::NotApplied(why));
        }
        Ok(written)
    }
}
