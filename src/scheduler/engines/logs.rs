//! Reads the logs that a host has saved of removed containers, and the times in an Engine's log.

use std::time::Duration;

use fleet_types::saved_logs::{LogQuery, SavedLog};
use jiff::Timestamp;
use tokio::time::timeout;

use crate::connect::Engines;
use crate::tunnel::Socket;
use crate::volumes::{Request, Result, VolumeError, receive, send};

/// How long a host may take to send one log.
const ANSWER_MAX: Duration = Duration::from_secs(30);

/// The saved logs that a host sends, the newest first.
pub struct SavedLogs(Box<dyn Socket>);

impl SavedLogs {
    /// Sends the query.
    ///
    /// # Errors
    ///
    /// If the host can't be reached.
    pub async fn open(engines: &dyn Engines, host: &str, query: &LogQuery) -> Result<Self> {
        let mut stream = engines.volumes(host).await?;
        send(&mut stream, &Request::SavedLogs(query.clone())).await?;
        Ok(Self(stream))
    }

    /// Receives the next log, or `None` after the last one.
    ///
    /// # Errors
    ///
    /// If the host can't read its files, or doesn't answer.
    pub async fn receive(&mut self) -> Result<Option<SavedLog>> {
        let answer = timeout(ANSWER_MAX, receive::<Result<Option<SavedLog>>>(&mut self.0)).await;
        answer.map_err(|_late| VolumeError("there is no answer".to_owned()))??
    }
}

/// Splits a part of a log that an Engine sends into its time and the container's bytes.
pub fn split_log_time(part: &[u8]) -> (Option<Timestamp>, &[u8]) {
    let split = || {
        let (time, text) = part.split_at(part.iter().position(|byte| *byte == b' ')?);
        let time = str::from_utf8(time).ok()?.parse::<Timestamp>().ok()?;
        Some((Some(time), text.get(1..)?))
    };
    split().unwrap_or((None, part))
}
