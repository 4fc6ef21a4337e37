//! `lock`: acquires a lock, runs a command, and stops the command if the lock is lost.

use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use clap::ArgAction;
use cli_base::api::Api;
use cli_base::child::{command, failure, interrupted, start_error, stop};
use cli_base::console::{Console, DONE};
use cli_base::hints::Cause;
use cli_base::path::ApiPath;
use cli_base::target::Servers;
use config::{read_duration, read_integer};
use serde_json::json;
use tokio::process::Child;

use super::key_lock::{KeyLock, SESSION_TTL, join_key};
use super::semaphore::Semaphore;
use super::session::Created;

/// The exit code if --child-exit-code is set and the command has failed.
const CHILD_FAILED: u8 = 2;

/// Runs a command while holding a lock.
///
/// The lock is a key below PREFIX. The command is stopped if the lock is lost. All words from CHILD on belong to that
/// command.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a switch of the command line")]
pub(super) struct Lock {
    #[command(flatten)]
    target: Servers,
    /// Return exit code 2 if the command fails.
    #[arg(long = "child-exit-code")]
    child_exit_code: bool,
    /// How many times to retry a failed read of the lock, 1s apart, before the lock counts as lost.
    #[arg(long = "monitor-retry", value_name = "int", default_value_t = 3)]
    #[arg(value_parser = read_integer::<u32>)]
    monitor_retry: u32,
    /// How many clients may hold the lock at a time.
    #[arg(long = "n", value_name = "int", default_value_t = 1, allow_negative_numbers = true)]
    #[arg(value_parser = read_integer::<i64>)]
    holders: i64,
    /// Name of the session that holds the lock.
    #[arg(long, value_name = "name", default_value = "")]
    name: String,
    /// Pass standard input to the command.
    #[arg(long = "pass-stdin")]
    pass_stdin: bool,
    /// Run the command with a shell.
    #[arg(long, value_name = "bool", action = ArgAction::Set, default_value_t = true)]
    shell: bool,
    /// How long to wait for the lock; 0 waits forever.
    #[arg(long, value_name = "duration", default_value = "0", value_parser = read_duration)]
    timeout: Duration,
    /// Same as --timeout.
    #[arg(long, value_name = "duration", default_value = "0", value_parser = read_duration)]
    r#try: Duration,
    /// Print each step.
    #[arg(long)]
    verbose: bool,
    #[arg(value_name = "PREFIX CHILD", trailing_var_arg = true)]
    args: Vec<String>,
}

/// The lock or the semaphore's slot that is held while the command runs.
enum Hold {
    Lock(KeyLock),
    Semaphore(Semaphore),
}

/// Why the wait for the command ended.
enum End {
    Child(ExitStatus),
    Lost(String),
    Interrupted,
}

impl Lock {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if self.holders <= 0 {
            return console.fail("Lock holder limit must be positive");
        }
        let Some((prefix, words)) = self.args.split_first().filter(|(_, rest)| !rest.is_empty())
        else {
            return console.fail("Key prefix and child command must be specified");
        };
        let prefix = prefix.strip_prefix('/').unwrap_or(prefix);
        let key = join_key(prefix, ".lock");
        let api = self.target.open()?;
        if self.holders == 1 {
            self.trace(console, format_args!("Setting up lock at path: {key}"))?;
        } else {
            let limit = self.holders;
            let line = format_args!("Setting up semaphore (limit {limit}) at prefix: {prefix}");
            self.trace(console, line)?;
            if join_key(prefix, "").is_empty() {
                return console.fail("Lock setup failed: missing prefix");
            }
        }
        let session = self.create_session(&api, prefix, words).await;
        let session = session.context("Lock setup failed: failed to create session")?;
        let lock = KeyLock { api, key, session, monitor_retry: self.monitor_retry };
        let hold = match self.holders {
            1 => Hold::Lock(lock),
            limit => Hold::Semaphore(Semaphore::new(lock, prefix, limit)),
        };
        let done = self.run_holding(&hold, words, console).await;
        let lock = hold.lock();
        // Without this request, a lock that was not released would be held until the session's TTL
        // ends.
        let path = ApiPath::named("session/destroy/", &lock.session);
        if let Err(error) = lock.api.put(path, &[], Vec::new()).await {
            self.trace(
                console,
                format_args!("Session was not destroyed, and ends after its TTL: {error:#}"),
            )?;
        }
        done
    }

    /// Acquires the lock or a slot, and then runs the command.
    async fn run_holding(
        &self,
        hold: &Hold,
        words: &[String],
        console: &mut Console<'_>,
    ) -> Result<u8> {
        self.trace(console, "Attempting lock acquisition")?;
        let timeout = self.timeout.max(self.r#try);
        let acquired = tokio::select! {
            acquired = hold.acquire(timeout) => acquired.context("Lock acquisition failed")?,
            lost = hold.lock().keep_session() => bail!("Lock acquisition failed: {lost}"),
            stopped = interrupted() => stopped.map(|()| false)?,
        };
        if !acquired {
            return console.fail("Shutdown triggered or timeout during lock acquisition");
        }
        self.trace(console, "Starting handler")?;
        console.flush()?;
        let failed = match self.start(words) {
            Ok(child) => self.wait_for_child(hold, child, console).await?,
            Err(error) => {
                console.print_error(format_args!("Error starting handler: {error}"))?;
                true
            }
        };
        self.trace(console, "Child terminated, releasing lock")?;
        hold.release().await.context("Lock release failed")?;
        match hold.clean_up().await {
            Ok(true) => self.trace(console, "Cleanup succeeded")?,
            Ok(false) => self.trace(console, "Cleanup aborted, lock in use")?,
            Err(error) => {
                return console
                    .because(Cause::of(&error))
                    .fail(format_args!("Lock cleanup failed: {error:#}"));
            }
        }
        Ok(if failed && self.child_exit_code { CHILD_FAILED } else { DONE })
    }

    /// Waits for the command, and stops it if the lock is lost. Returns whether the command failed.
    async fn wait_for_child(
        &self,
        hold: &Hold,
        mut child: Child,
        console: &mut Console<'_>,
    ) -> Result<bool> {
        let end = tokio::select! {
            status = child.wait() => End::Child(status?),
            lost = hold.watch() => End::Lost(lost),
            lost = hold.lock().keep_session() => End::Lost(lost),
            stopped = interrupted() => stopped.map(|()| End::Interrupted)?,
        };
        let status = match end {
            End::Child(status) => status,
            End::Lost(why) => {
                self.trace(console, format_args!("Lock lost, killing child: {why}"))?;
                stop(&mut child).await?
            }
            End::Interrupted => {
                self.trace(console, "Shutdown triggered, killing child")?;
                stop(&mut child).await?
            }
        };
        match failure(status) {
            None => Ok(false),
            Some(why) => {
                console.print_error(format_args!("Error running handler: {why}"))?;
                Ok(true)
            }
        }
    }

    fn start(&self, words: &[String]) -> Result<Child> {
        let mut child = command(words, self.shell).context("no command to run")?;
        child.env("CONSUL_LOCK_HELD", "true").kill_on_drop(true);
        child.stdin(if self.pass_stdin { Stdio::inherit() } else { Stdio::null() });
        child.spawn().map_err(|error| anyhow!(start_error(words, &error)))
    }

    async fn create_session(&self, api: &Api, prefix: &str, words: &[String]) -> Result<String> {
        let name = match self.name.as_str() {
            "" => format!("Consul lock for '{}' at '{prefix}'", words.join(" ")),
            name => name.to_owned(),
        };
        let mut body = json!({"Name": name, "TTL": format!("{}s", SESSION_TTL.as_secs())});
        if self.holders > 1 {
            // The contender key is deleted with the session, so that other clients notice that the
            // holder has died.
            body["Behavior"] = "delete".into();
        }
        let answer = api.put("session/create", &[], serde_json::to_vec(&body)?).await?;
        Ok(answer.json::<Created>()?.id)
    }

    /// Prints a line if --verbose is set.
    fn trace(&self, console: &mut Console<'_>, line: impl std::fmt::Display) -> Result<()> {
        if self.verbose { console.print(line) } else { Ok(()) }
    }
}

impl Hold {
    /// The key of the lock or of the semaphore, and the session.
    fn lock(&self) -> &KeyLock {
        match self {
            Self::Lock(lock) => lock,
            Self::Semaphore(semaphore) => semaphore.lock(),
        }
    }

    /// Acquires the lock or a slot. Returns false if neither was acquired within `timeout`. A
    /// `timeout` of zero means no limit.
    async fn acquire(&self, timeout: Duration) -> Result<bool> {
        match self {
            Self::Lock(lock) => lock.acquire(timeout).await,
            Self::Semaphore(semaphore) => semaphore.acquire(timeout).await,
        }
    }

    async fn release(&self) -> Result<()> {
        match self {
            Self::Lock(lock) => lock.release().await,
            Self::Semaphore(semaphore) => semaphore.release().await,
        }
    }

    /// Deletes the key, unless another session holds it. Returns false if the key still exists.
    async fn clean_up(&self) -> Result<bool> {
        match self {
            Self::Lock(lock) => lock.clean_up().await,
            Self::Semaphore(semaphore) => semaphore.clean_up().await,
        }
    }

    /// Waits until the lock or the slot is lost, and returns the reason.
    async fn watch(&self) -> String {
        match self {
            Self::Lock(lock) => lock.watch_key().await,
            Self::Semaphore(semaphore) => semaphore.watch().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::table::COMMANDS;

    const HELD: &str = r#"[{"Key":"p/.lock","Flags":3304740253564472344,"Session":"s",
        "LockIndex":1,"CreateIndex":1,"ModifyIndex":5}]"#;

    #[test]
    fn wrong_arguments_send_no_request() {
        let table: [(&[&str], &str); 5] = [
            (&["lock"], "Key prefix and child command must be specified\n"),
            (&["lock", "p"], "Key prefix and child command must be specified\n"),
            (&["lock", "-n=0", "p", "true"], "Lock holder limit must be positive\n"),
            (&["lock", "-n=0"], "Lock holder limit must be positive\n"),
            (&["lock", "-n=2", "/", "true"], "Lock setup failed: missing prefix\n"),
        ];
        for (line, expected) in table {
            let (code, _, err, requests) = COMMANDS.run_with(line, &[]);
            assert_eq!((code, err.as_str()), (1, expected), "{line:?}");
            assert!(requests.is_empty());
        }
    }

    #[test]
    fn key_of_another_use_is_not_changed() {
        let other = r#"[{"Key":"p/.lock","Flags":0,"ModifyIndex":5}]"#;
        let answers = [(200, r#"{"ID":"s"}"#), (200, other), (200, "true")];
        let (code, _, err, requests) =
            COMMANDS.run_with(&["lock", "-name=n", "p", "true"], &answers);
        let expected = "Lock acquisition failed: Existing key does not match lock use\n";
        assert_eq!((code, err.as_str()), (1, expected));
        assert_eq!(
            requests,
            [
                r#"PUT /v1/session/create {"Name":"n","TTL":"15s"}"#,
                "GET /v1/kv/p/.lock?consistent",
                "PUT /v1/session/destroy/s",
            ]
        );
    }

    #[test]
    fn acquire_times_out_while_another_session_holds_the_lock() {
        let held = HELD.replace("\"s\"", "\"other\"");
        // A nanosecond has passed before the first answer arrives.
        let answers = [(200, r#"{"ID":"s"}"#), (200, held.as_str()), (200, "true")];
        let (code, _, err, _) = COMMANDS.run_with(&["lock", "-timeout=1ns", "p", "true"], &answers);
        let expected = "Shutdown triggered or timeout during lock acquisition\n";
        assert_eq!((code, err.as_str()), (1, expected));
    }

    #[test]
    fn command_runs_with_the_lock_and_the_key_is_deleted_after_it() {
        let free = HELD.replace("\"s\"", "\"\"");
        let created = (200, r#"{"ID":"s"}"#);
        let answers = [
            created,
            (404, ""),
            (200, "true"),
            (200, "true"),
            (200, free.as_str()),
            (200, "true"),
            (200, "true"),
        ];
        let line = ["lock", "-verbose", "-child-exit-code", "-shell=false", "p", "no-such-program"];
        let (code, out, err, requests) = COMMANDS.run_with(&line, &answers);
        let expected = "Error starting handler: exec: \"no-such-program\": \
                    executable file not found in $PATH\n";
        assert_eq!((code, err.as_str()), (2, expected));
        let steps = [
            "Setting up lock at path: p/.lock",
            "Attempting lock acquisition",
            "Starting handler",
            "Child terminated, releasing lock",
            "Cleanup succeeded",
        ];
        assert_eq!(out.lines().collect::<Vec<_>>(), steps);
        let key = "/v1/kv/p/.lock?";
        let flags = "flags=3304740253564472344";
        assert_eq!(
            requests[1..],
            [
                format!("GET {key}consistent"),
                format!("PUT {key}{flags}&acquire=s"),
                format!("PUT {key}{flags}&release=s"),
                format!("GET {key}consistent"),
                format!("DELETE {key}cas=5"),
                "PUT /v1/session/destroy/s".to_owned(),
            ]
        );
    }

    #[test]
    fn losing_the_lock_stops_the_command() {
        let answers = [
            (200, r#"{"ID":"s"}"#),
            (404, ""),
            (200, "true"),
            (404, ""),
            (200, "false"),
            (404, ""),
            (200, "true"),
        ];
        let line = ["lock", "-verbose", "p", "exec sleep 60"];
        let (code, out, err, _) = COMMANDS.run_with(&line, &answers);
        assert_eq!((code, err.as_str()), (0, "Error running handler: signal: terminated\n"));
        assert!(out.contains("Lock lost, killing child: the session no longer holds the key\n"));
    }
}
