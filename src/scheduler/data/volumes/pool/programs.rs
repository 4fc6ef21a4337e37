//! Runs `btrfs` and the other programs. No shell is involved, and all paths are absolute, so none looks like an option.

use std::ffi::OsStr;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::process::{ExitStatus, Stdio};

use engines::standby::StorageError;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::process::{Child, Command};

use super::fault::{Fault, Result};
use crate::files::remove_all;

/// How much of a program's error output is kept.
const MESSAGE_BYTES_MAX: u64 = 1000;

/// A program that is killed when its future is dropped. `words` are its name and its fixed arguments.
pub(super) fn command(words: &str) -> Command {
    let mut words = words.split(' ');
    let mut command = Command::new(words.next().unwrap_or_default());
    command.args(words).env("LC_ALL", "C").kill_on_drop(true);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    command
}

pub(super) fn spawn(command: &mut Command) -> Result<Child> {
    command.spawn().map_err(|error| {
        let program = command.as_std().get_program().display();
        Fault::failed(format!("the agent can't run the program {program}: {error}"))
    })
}

/// Returns what the program has printed.
pub(super) async fn run(words: &str, arguments: &[&(dyn AsRef<OsStr> + Sync)]) -> Result<String> {
    let mut command = command(words);
    command.args(arguments.iter().map(AsRef::as_ref)).stdout(Stdio::piped());
    let mut child = spawn(&mut command)?;

    let errors = message(child.stderr.take());
    let (output, errors) = tokio::join!(child.wait_with_output(), errors);
    let output = output?;
    check(words, output.status, &errors)?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Reads a program's error output to its end, and returns the beginning as one line.
pub(super) async fn message(errors: Option<impl AsyncRead + Unpin>) -> String {
    let mut bytes = Vec::new();
    if let Some(mut errors) = errors {
        drop((&mut errors).take(MESSAGE_BYTES_MAX).read_to_end(&mut bytes).await);
        drop(tokio::io::copy(&mut errors, &mut tokio::io::sink()).await);
    }
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<_> = text.lines().filter(|line| !line.starts_with("Chroot to ")).collect();
    lines.join("; ").replace(char::is_control, " ")
}

pub(super) fn check(words: &str, status: ExitStatus, errors: &str) -> Result {
    if status.success() {
        return Ok(());
    }
    let name: Vec<_> = words.split(' ').filter(|word| !word.starts_with('-')).take(3).collect();
    let why = format!("\"{}\" has failed ({status}): {errors}", name.join(" "));
    // The exit status of these programs doesn't name the cause.
    if errors.contains("No space left on device") {
        return Err(Fault(StorageError::Full(why)));
    }
    Err(Fault::failed(why))
}

/// Copies a file or a folder to a new path, or over an empty folder, with all attributes, hard links and holes.
pub(super) async fn copy(from: &Path, to: &Path) -> Result {
    // `-a` alone ignores a failure to copy extended attributes.
    let words = "cp -a --preserve=xattr --reflink=auto --no-target-directory";
    run(words, &[&from, &to]).await.map(drop)
}

/// The bytes that a file or a folder takes.
pub(super) async fn size(path: &Path) -> Result<u64> {
    let text = run("du -sx --block-size=1", &[&path]).await?;
    Ok(text.split_whitespace().next().and_then(|bytes| bytes.parse().ok()).unwrap_or(0))
}

/// What `btrfs subvolume show` prints.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Subvolume {
    pub uuid: String,
    /// The subvolume of which this is a snapshot.
    pub parent: Option<String>,
    pub is_received: bool,
    pub is_read_only: bool,
    /// The last transaction that has changed it.
    pub generation: u64,
    /// The transaction that has created it.
    pub created: u64,
}

impl Subvolume {
    pub(super) async fn at(path: &Path) -> Result<Self> {
        let text = run("btrfs subvolume show", &[&path]).await?;
        Self::parse(&text).ok_or_else(|| {
            Fault::failed(format!("btrfs describes {} in an unknown format", path.display()))
        })
    }

    fn parse(text: &str) -> Option<Self> {
        let parent = field(text, "Parent UUID")?;
        Some(Self {
            uuid: field(text, "UUID")?.to_owned(),
            parent: (parent != "-").then(|| parent.to_owned()),
            is_received: field(text, "Received UUID")? != "-",
            is_read_only: field(text, "Flags")?.contains("readonly"),
            generation: field(text, "Generation")?.parse().ok()?,
            created: field(text, "Gen at creation")?.parse().ok()?,
        })
    }

    /// Whether this snapshot has all committed writes of `live`. A snapshot is the last step of its transaction.
    pub(super) fn has_all_of(&self, live: &Self) -> bool {
        self.parent.as_ref() == Some(&live.uuid) && live.generation <= self.created
    }
}

fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines().find_map(|line| Some(line.trim().strip_prefix(name)?.strip_prefix(':')?.trim()))
}

/// The path of a subvolume inside this one, if there is any.
pub(super) async fn nested_subvolume(path: &Path) -> Result<Option<String>> {
    let text = run("btrfs subvolume list -o", &[&path]).await?;
    Ok(text.lines().find_map(|line| Some(line.split_once(" path ")?.1.to_owned())))
}

/// Deletes a subvolume, which may be missing. Its space comes back a little later.
pub(super) async fn delete_subvolume(path: &Path) -> Result {
    if !path.try_exists()? {
        return Ok(());
    }
    let Err(fault) = run("btrfs subvolume delete", &[&path]).await else { return Ok(()) };

    // The program refuses a plain folder, and a subvolume with others inside.
    remove_all(path).map_err(|error: io::Error| match error.kind() {
        ErrorKind::ReadOnlyFilesystem => fault,
        _ => error.into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(uuid: &str, parent: &str, generation: u64, created: u64) -> Subvolume {
        let text = format!(
            "r/2\n\tName: \t2\n\tUUID: \t{uuid}\n\tParent UUID: \t{parent}\n\tReceived UUID: \t-\n\
             \tGeneration: \t{generation}\n\tGen at creation: \t{created}\n\tFlags: \treadonly\n"
        );
        Subvolume::parse(&text).unwrap()
    }

    #[test]
    fn a_snapshot_is_current_until_a_later_transaction_changes_its_source() {
        // Sending a snapshot can raise its own generation.
        let snapshot = shown("b", "a", 12, 9);
        assert!(snapshot.has_all_of(&shown("a", "-", 9, 1)));
        assert!(!snapshot.has_all_of(&shown("a", "-", 10, 1)));
        assert!(!snapshot.has_all_of(&shown("other", "-", 9, 1)));
    }
}
