//! Watches one process of restic. By itself, restic would try for a long time to reach a target that is gone.

use std::io::{self, ErrorKind};
use std::process::Stdio;
use std::time::Duration;

use base::time;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, BufReader};
use tokio::process::Command;
use tokio::time::sleep;

use super::error::{Result, failure};
use super::messages::Messages;

/// A process is given up if it reads and writes less than [`PROGRESS_BYTES`] in this time.
const STALL_MAX: Duration = Duration::from_mins(2);
const PROGRESS_BYTES: u64 = 64 << 10;
/// It is also given up if its requests have kept failing for this time, and so many times.
const RETRYING_MAX: Duration = Duration::from_secs(15);
const RETRIES_MIN: u32 = 6;
/// Failures belong together if no more than this time is between them.
const RETRY_GAP: Duration = Duration::from_secs(30);
/// Maximum length of its output, and of its messages, in bytes.
const OUTPUT_BYTES_MAX: u64 = 64 << 20;

/// Returns the output, if that is piped. Dropping the future kills the process.
pub(super) async fn run(mut command: Command) -> Result<Vec<u8>> {
    command.stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().map_err(|error| {
        let program = command.as_std().get_program().display();
        failure(match error.kind() {
            ErrorKind::NotFound => format!("the program {program} is missing; install it"),
            _ => format!("{program} can't be started: {error}"),
        })
    })?;
    let (Some(id), Some(stderr)) = (child.id(), child.stderr.take()) else {
        return Err(failure("restic has ended at once"));
    };
    let stdout = child.stdout.take();
    let mut output = Vec::new();
    let mut messages = Messages::default();
    let reading = async {
        let Some(stdout) = stdout else { return Ok(0) };
        stdout.take(OUTPUT_BYTES_MAX).read_to_end(&mut output).await
    };
    let ended = tokio::select! {
        ended = futures::future::try_join3(child.wait(), reading, read_messages(stderr, &mut messages)) => ended,
        () = stall(id) => Err(io::Error::other("the target doesn't answer")),
    };
    let fault = messages.fault(ended.as_ref().ok().and_then(|(status, ..)| status.code()));
    let messages = messages.text();
    Err(fault.because(match ended {
        Ok((status, ..)) if status.success() => return Ok(output),
        Ok((status, ..)) if messages.is_empty() => format!("restic has ended with {status}"),
        Ok(_) => format!("restic: {messages}"),
        Err(error) if messages.is_empty() => error.to_string(),
        Err(error) => format!("{error}: {messages}"),
    }))
}

async fn read_messages(stderr: impl AsyncRead + Unpin, messages: &mut Messages) -> io::Result<()> {
    let mut lines = BufReader::new(stderr.take(OUTPUT_BYTES_MAX)).split(b'\n');
    let mut retries = None;
    while let Some(line) = lines.next_segment().await? {
        if messages.add(&line) {
            let now = time::now();
            let (first, count) = retries
                .filter(|(_, _, latest)| now - *latest < RETRY_GAP)
                .map_or((now, 1), |(first, count, _)| (first, count + 1));
            retries = Some((first, count, now));
            if now - first > RETRYING_MAX && count >= RETRIES_MIN {
                return Err(io::Error::other("the target keeps failing"));
            }
        }
    }
    Ok(())
}

/// Returns when a process makes no progress. If the kernel doesn't count its bytes, that is never.
async fn stall(id: u32) {
    let count = || {
        let text = std::fs::read_to_string(format!("/proc/{id}/io")).ok()?;
        text.lines()
            .take(2)
            .map(|line| line.split_once(": ")?.1.parse::<u64>().ok())
            .sum::<Option<u64>>()
    };
    let (mut seen, mut since) = (0, time::now());
    while since.elapsed() < STALL_MAX {
        sleep(STALL_MAX / 20).await;
        match count() {
            Some(bytes) if bytes < seen + PROGRESS_BYTES => {}
            bytes => (seen, since) = (bytes.unwrap_or(0), time::now()),
        }
    }
}
