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
        let id = time::random();
        let mut sent = 0;
        for records in parts {
            let records = Box::new(records);
            self.step(Command::RestorePart { id, part: sent, records }).await?;
            sent += 1;
        }
        if sent == 0 {
            return self.write(Command::Restore(Box::default())).await;
        }
        self.step(Command::RestoreParts { id, parts: sent }).await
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
