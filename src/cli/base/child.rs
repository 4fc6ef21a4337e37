//! Starts and stops the child processes of `watch` and `lock`, and describes their exit in Go's
//! words.

use std::process::ExitStatus;
use std::time::Duration;

use anyhow::{Context as _, Result};
use config::environment;
use tokio::process::{Child, Command};

/// How long a child may take to end after SIGTERM before it is killed with SIGKILL.
const GRACE: Duration = Duration::from_secs(5);

/// Creates a command. With `by_shell`, the user's shell runs the words as one command line.
/// Otherwise, the first word is the program, and the others are its arguments. Returns `None` if
/// there are no words.
pub fn command(words: &[String], by_shell: bool) -> Option<Command> {
    let (first, rest) = words.split_first()?;
    if !by_shell {
        let mut command = Command::new(first);
        command.args(rest);
        return Some(command);
    }
    let shell = environment().shell.unwrap_or_else(|| "/bin/sh".to_owned());
    let mut command = Command::new(shell);
    command.arg("-c").arg(words.join(" "));
    Some(command)
}

/// Go's text for the failure of a child, or `None` if it succeeded.
pub fn failure(status: ExitStatus) -> Option<String> {
    use std::os::unix::process::ExitStatusExt as _;
    match (status.code(), status.signal()) {
        (Some(0), _) => None,
        (Some(code), _) => Some(format!("exit status {code}")),
        (None, Some(2)) => Some("signal: interrupt".to_owned()),
        (None, Some(9)) => Some("signal: killed".to_owned()),
        (None, Some(15)) => Some("signal: terminated".to_owned()),
        (None, signal) => Some(format!("signal: {}", signal.unwrap_or_default())),
    }
}

/// Go's text for a child that could not be started.
pub fn start_error(words: &[String], error: &std::io::Error) -> String {
    let name = words.first().map_or("", String::as_str);
    match error.kind() {
        std::io::ErrorKind::NotFound => {
            format!("exec: {name:?}: executable file not found in $PATH")
        }
        _ => format!("exec: {name:?}: {error}"),
    }
}

/// Stops a child with SIGTERM, and kills it if it does not end in time.
pub async fn stop(child: &mut Child) -> Result<ExitStatus> {
    if let Some(id) = child.id() {
        // The standard library cannot send SIGTERM, and this crate forbids unsafe code. So a shell
        // sends the signal.
        let signalled = Command::new("/bin/sh").arg("-c").arg(format!("kill -TERM {id}")).status();
        signalled.await.context("cannot send SIGTERM to the child")?;
    }
    if let Ok(ended) = tokio::time::timeout(GRACE, child.wait()).await {
        return Ok(ended?);
    }
    child.kill().await?;
    Ok(child.wait().await?)
}

/// Waits until this process receives SIGINT or SIGTERM.
pub async fn interrupted() -> Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn ends_of_children_have_gos_text() {
        let words = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let run = async |line: &str, by_shell: bool| {
            failure(command(&words(line), by_shell).unwrap().status().await.unwrap())
        };
        assert_eq!(run("true", false).await, None);
        assert_eq!(run("exit 3", true).await.as_deref(), Some("exit status 3"));
        assert_eq!(run("kill -9 $$", true).await.as_deref(), Some("signal: killed"));
        let missing = words("no-such-program x");
        let error = command(&missing, false).unwrap().status().await.unwrap_err();
        let expected = "exec: \"no-such-program\": executable file not found in $PATH";
        assert_eq!(start_error(&missing, &error), expected);
        let mut child = command(&words("exec sleep 60"), true).unwrap().spawn().unwrap();
        let ended = stop(&mut child).await.unwrap();
        assert_eq!(failure(ended).as_deref(), Some("signal: terminated"));
    }
}
