//! Restores a backup in several commands, because a backup is too large for one command.

use base::model::{Backup, Command, Reply, Unavailable, Written};
use base::time;

use super::handle::Client;

impl Client {
    /// Replaces the whole state with a backup. Each part of the backup is small enough for one
    /// command. The parts are first stored one by one, and then take effect together. A restore
    /// that fails midway changes nothing.
    ///
    /// # Errors
    ///
    /// See [`Client::write`].
    pub async fn restore(&self, parts: Vec<Backup>) -> Result<Written, Unavailable> {
        if parts.is_empty() {
            return self.write(Command::Restore(Box::default())).await;
        }
        let (id, parts) = self.stage(parts).await?;
        self.step(Command::RestoreParts { id, parts }).await
    }

    /// The same with [`Command::RestoreAll`], which only a server itself may write.
    ///
    /// # Errors
    ///
    /// See [`Client::write`].
    pub async fn restore_all(&self, parts: Vec<Backup>) -> Result<Written, Unavailable> {
        let (id, parts) = self.stage(parts).await?;
        self.step(Command::RestoreAll { id, parts }).await
    }

    /// Stores the parts. Returns the number that they share, and how many they are.
    async fn stage(&self, parts: Vec<Backup>) -> Result<(u64, u32), Unavailable> {
        let (id, mut sent) = (time::random(), 0);
        for records in parts {
            let records = Box::new(records);
            self.step(Command::RestorePart { id, part: sent, records }).await?;
            sent += 1;
        }
        Ok((id, sent))
    }

    /// Writes one command of a restore. This fails if another restore has begun in the meantime.
    async fn step(&self, command: Command) -> Result<Written, Unavailable> {
        let written = self.write(command).await?;
        if written.reply == Reply::Flag(false) {
            let why = "another restore has begun in the meantime".to_owned();
            return Err(Unavailable::NotApplied(why));
        }
        Ok(written)
    }
}
