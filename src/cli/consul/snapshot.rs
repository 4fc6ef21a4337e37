//! `snapshot`: saves, restores, imports and inspects all data of the cluster.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use base::atomic_file::sync_folder_of;
use cli_base::answer::{ERROR_BYTES_MAX, StatusError, foreign};
use cli_base::api::{Api, read_body};
use cli_base::columns::pairs;
use cli_base::console::{Console, DONE};
use cli_base::payload::Payload;
use cli_base::target::Servers;
use config::os_error_text;
use snapshot::{ArchiveError, Meta, Progress, inspect, is_packed_tree};

/// This many bytes at the start of a file show what kind of backup it is.
const START_BYTES: u64 = 64 * 1024;
/// The pause between two lines about the progress of a restore.
const PROGRESS_PAUSE: Duration = Duration::from_secs(5);
/// What follows the header of the first page in a database of etcd.
const BBOLT_MAGIC: [u8; 4] = 0xED0C_DAED_u32.to_le_bytes();
/// The names of files that mean standard output.
const STANDARD_OUTPUT: [&str; 4] = ["-", "/dev/stdout", "/dev/fd/1", "/proc/self/fd/1"];

/// The response header that lists which data of a Consul snapshot was not imported. This program
/// does not support such data.
const NOT_IMPORTED: &str = "x-portolan-not-imported";
const WARNING: &str = "x-portolan-warning";

/// Saves and restores snapshots of the cluster's data.
#[derive(Debug, clap::Subcommand)]
pub(super) enum Snapshot {
    Save(Save),
    Restore(Restore),
    Import(Import),
    Inspect(Inspect),
}

/// Saves the cluster's data to a file.
///
/// Only its owner may read the file. The command verifies it. With - or /dev/stdout as FILE, the snapshot goes to
/// standard output, and is valid only if the exit code is 0.
///
/// In a secure cluster, only the admin socket of a server saves the networks and the identities of hosts.
/// The data of etcd's and ZooKeeper's APIs needs that socket in every cluster. The command fails if the snapshot would lack
/// such data, unless you pass --partial.
#[derive(Debug, clap::Args)]
pub(super) struct Save {
    #[command(flatten)]
    target: Servers,
    /// Save what this caller may read, even if that is not all data.
    #[arg(long)]
    partial: bool,
    #[arg(value_name = "FILE")]
    args: Vec<String>,
}

/// Replaces the cluster's data with a snapshot.
///
/// With - as FILE, it reads standard input.
#[derive(Debug, clap::Args)]
pub(super) struct Restore {
    #[command(flatten)]
    target: Servers,
    #[arg(value_name = "FILE")]
    args: Vec<String>,
}

/// Imports a Consul snapshot.
///
/// It imports keys, sessions, prepared queries, nodes, services, checks, tokens, policies and roles.
///
/// The snapshot replaces all data of the cluster. Other data in the file is not imported, but
/// listed on stderr, for example `not imported: 3 intentions, 1 config entry`; the exit code is
/// still 0. If the file is damaged or its version is unknown, the exit code is 1 and nothing is
/// changed.
#[derive(Debug, clap::Args)]
pub(super) struct Import {
    #[command(flatten)]
    target: Servers,
    #[arg(value_name = "FILE")]
    args: Vec<String>,
}

/// Verifies a snapshot file.
///
/// It shows the size, the index and the term.
///
/// If the backup has data of etcd or ZooKeeper, it also lists the files with that data: etcd.bin for etcd's v3 API,
/// etcd-v2.bin for its v2 API, and zookeeper.bin. A full backup has zookeeper.bin if a client has ever opened a
/// session, or if a tree was imported.
#[derive(Debug, clap::Args)]
pub(super) struct Inspect {
    #[arg(value_name = "FILE")]
    args: Vec<String>,
}

impl Snapshot {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        match self {
            Self::Save(save) => save.run(console).await,
            Self::Restore(restore) => {
                let texts = Texts { done: "Restored snapshot", failed: "Error restoring snapshot" };
                upload(&restore.target, &restore.args, texts, console).await
            }
            Self::Import(import) => {
                let texts = Texts { done: "Imported snapshot", failed: "Error importing snapshot" };
                upload(&import.target, &import.args, texts, console).await
            }
            Self::Inspect(inspect) => inspect.run(console),
        }
    }
}

impl Save {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let [file] = self.args.as_slice() else { return one_file(console, self.args.len()) };
        let is_output = STANDARD_OUTPUT.contains(&file.as_str());
        if is_output && console.is_terminal {
            return console
                .fail("Error saving snapshot: it is binary, so redirect it, without a terminal");
        }
        // The archive replaces the file, which must not be a device or a pipe.
        if !is_output && std::fs::metadata(file).is_ok_and(|found| !found.is_file()) {
            return console
                .fail(format_args!("Error saving snapshot: {file} is not a regular file"));
        }
        let query: &[_] = if self.partial { &[("partial", "")] } else { &[] };
        let ask = async || {
            let answer =
                self.target.open()?.open(reqwest::Method::GET, "snapshot", query, Vec::new()).await;
            answer.context("Error saving snapshot")
        };
        let had_socket = self.target.finds_admin_socket()?;
        let mut answer = ask().await?;
        // During a restart, only the HTTP port stays open.
        if !had_socket && self.target.finds_admin_socket()? {
            answer = ask().await?;
        }
        let answer = expect_snapshot(answer).await?;
        warn(&answer, console)?;
        if answer.headers().contains_key(WARNING) && !self.partial {
            return console.fail(
                "Error saving snapshot: it would not be complete. --partial saves it anyway",
            );
        }

        let done = "Saved and verified snapshot to index";
        if is_output {
            let meta = print_snapshot(answer, console).await?;
            console.print_error(format_args!("{done} {}", meta.index))?;
        } else {
            let meta = write_snapshot(answer, Path::new(file)).await?;
            console.print(format_args!("{done} {}", meta.index))?;
        }
        Ok(DONE)
    }
}

/// Returns the answer to `GET /v1/snapshot`, unless it reports an error.
pub async fn expect_snapshot(answer: reqwest::Response) -> Result<reqwest::Response> {
    let status = answer.status().as_u16();
    if status != 200 {
        let text = read_body(answer, ERROR_BYTES_MAX).await?;
        return Err(StatusError::new(status, &text)).context("Error saving snapshot");
    }
    Ok(answer)
}

/// Stores the snapshot in an answer. The file gets its name only after its content was verified.
pub async fn write_snapshot(mut answer: reqwest::Response, file: &Path) -> Result<Meta> {
    let unverified = format!("{}.unverified.tmp{}", file.display(), std::process::id());
    let unverified = PathBuf::from(unverified);
    let mut target = create_private(&unverified)
        .map_err(|error| anyhow!("open {}: {}", unverified.display(), os_error_text(&error)))
        .context("Error writing unverified snapshot file")?;
    let saved = async {
        while let Some(chunk) = answer.chunk().await? {
            target.write_all(&chunk)?;
        }
        target.sync_all()?;
        let meta = verify_file(&unverified)?;
        std::fs::rename(&unverified, file).context("Error renaming snapshot file")?;
        sync_folder_of(file)?;
        Ok::<Meta, anyhow::Error>(meta)
    };
    saved.await.map_err(|error| {
        // A file that cannot be verified is useless. It does not matter if removing it fails.
        drop(std::fs::remove_file(&unverified));
        anyhow!("Error verifying snapshot file: {error:#}")
    })
}

/// Writes the snapshot in an answer to standard output, and verifies it on the way. A container may have no room for a
/// temporary file.
async fn print_snapshot(mut answer: reqwest::Response, console: &mut Console<'_>) -> Result<Meta> {
    let (reader, mut writer) = std::io::pipe()?;
    let verifier = tokio::task::spawn_blocking(move || {
        let meta = verify(&reader);
        // The writer must not fail because the archive has ended, or has turned out to be invalid.
        drop(std::io::copy(&mut &reader, &mut std::io::sink()));
        meta
    });
    while let Some(chunk) = answer.chunk().await.context("Error saving snapshot")? {
        console.out.write_all(&chunk)?;
        writer.write_all(&chunk)?;
    }
    drop(writer);
    console.flush()?;
    verifier.await?.context("Error verifying snapshot, so discard the output")
}

/// Prints the agent's warning, such as that it covers only a part of the data.
fn warn(answer: &reqwest::Response, console: &mut Console<'_>) -> Result<()> {
    match answer.headers().get(WARNING).and_then(|text| text.to_str().ok()) {
        Some(text) => console.print_error(format_args!("{text}.")),
        None => Ok(()),
    }
}

/// What a command prints after success, and after a failure.
#[derive(Clone, Copy)]
struct Texts {
    done: &'static str,
    failed: &'static str,
}

/// Sends a snapshot file to the cluster, and lists what was not imported.
async fn upload(
    target: &Servers,
    args: &[String],
    texts: Texts,
    console: &mut Console<'_>,
) -> Result<u8> {
    let [file] = args else { return one_file(console, args.len()) };
    let mut bytes = Vec::new();
    let content = open(file)?;
    (&content).take(START_BYTES).read_to_end(&mut bytes)?;
    if bytes.get(16..20) == Some(&BBOLT_MAGIC[..]) {
        return console.fail(format_args!(
            "{file} looks like a snapshot of etcd. Use \"portolan etcd import\""
        ));
    }
    if is_packed_tree(&bytes) {
        return console.fail(format_args!(
            "{file} is a backup of \"portolan zookeeper\". Restore it with: curl --fail-with-body \
             --unix-socket ADMIN_SOCKET -T {file} http://localhost/v1/internal/zookeeper/tree"
        ));
    }
    let api = target.open()?;
    let archive = Payload::file(bytes, content)?;
    let answer = tokio::select! {
        answer = api.open(reqwest::Method::PUT, "snapshot", &[], archive) => answer.context(texts.failed)?,
        never = show_progress(&api, console) => match never {},
    };
    let status = answer.status().as_u16();
    let url = answer.url().to_string();
    let not_imported = answer.headers().get(NOT_IMPORTED).cloned();
    warn(&answer, console)?;
    let text = read_body(answer, ERROR_BYTES_MAX).await?;
    if status != 200 {
        return Err(StatusError::new(status, &text)).context(texts.failed);
    }
    if !text.is_empty() {
        return Err(foreign(&url, status, "the answer is not empty")).context(texts.failed);
    }
    console.print(texts.done)?;
    if let Some(not_imported) = not_imported {
        let list = String::from_utf8_lossy(not_imported.as_bytes()).into_owned();
        console.print_error(format_args!("not imported: {list}"))?;
    }
    Ok(DONE)
}

/// Prints how far the agent has come. An agent of an earlier release doesn't report that.
async fn show_progress(api: &Api, console: &mut Console<'_>) -> std::convert::Infallible {
    loop {
        tokio::time::sleep(PROGRESS_PAUSE).await;
        if let Ok(Some(progress)) = api.get_json::<Option<Progress>>("internal/restore", &[]).await
        {
            drop(console.print_error(progress)); // the restore doesn't need its terminal
        }
    }
}

impl Inspect {
    fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let [file] = self.args.as_slice() else { return one_file(console, self.args.len()) };
        let mut archive = BufReader::new(open(file)?);
        if archive.fill_buf().is_ok_and(is_packed_tree) {
            return console.fail(format_args!(
                "{file} is a backup of \"portolan zookeeper\". \"gzip -t\" verifies it"
            ));
        }
        let meta = verify(archive);
        let meta = meta.context("Error verifying snapshot")?;
        let mut rows = vec![
            ("ID", meta.id),
            ("Size", meta.size.to_string()),
            ("Index", meta.index.to_string()),
            ("Term", meta.term.to_string()),
            ("Version", meta.version.to_string()),
        ];
        rows.extend(meta.spaces.into_iter().map(|(name, size)| (name, size.to_string())));
        console.print(pairs(&rows))?;
        console.print("")?;
        Ok(DONE)
    }
}

fn open(file: &str) -> Result<std::fs::File> {
    // Opening /dev/stdin again fails if it is a socket, or a pipe of another user.
    let opened = if matches!(file, "-" | "/dev/stdin") {
        std::io::stdin().as_fd().try_clone_to_owned().map(std::fs::File::from)
    } else {
        std::fs::File::open(file)
    };
    let opened = opened.map_err(|error| anyhow!("open {file}: {}", os_error_text(&error)));
    opened.context("Error opening snapshot file")
}

/// Creates a file that only its owner may read, because a snapshot has all secrets of the store. A file
/// or link that is there already might belong to somebody else, so it is never written to.
fn create_private(path: &Path) -> std::io::Result<std::fs::File> {
    drop(std::fs::remove_file(path)); // if it stays, the next line reports that
    std::fs::File::options().write(true).create_new(true).mode(0o600).open(path)
}

/// Checks an archive. The errors are those of Consul's command line, which differ from its server's.
fn verify(archive: impl std::io::Read) -> Result<Meta> {
    let head = "failed checking integrity of snapshot:";
    inspect(archive).map_err(|error| match error {
        ArchiveError::Missing(name) if name == "SHA256SUMS" => {
            anyhow::anyhow!("{head} no hash for \"meta.json\"")
        }
        ArchiveError::Missing(name) => anyhow::anyhow!("{head} file missing for {name:?}"),
        ArchiveError::NoSum(name) => anyhow::anyhow!("{head} no hash for {name:?}"),
        ArchiveError::Sum(name) => anyhow::anyhow!("{head} hash check failed for {name:?}"),
        ArchiveError::Unexpected(name) => anyhow::anyhow!("unexpected file {name:?} in snapshot"),
        other => other.into(),
    })
}

fn verify_file(path: &Path) -> Result<Meta> {
    verify(std::fs::File::open(path)?)
}

/// The error for a command that needs exactly one file.
fn one_file(console: &mut Console<'_>, got: usize) -> Result<u8> {
    match got {
        0 => console.fail("Missing FILE argument"),
        got => console.wrong_number_of_arguments(1, got),
    }
}

#[cfg(test)]
mod tests {
    use snapshot::testing::{archive_of, valid};

    use super::verify;
    use crate::table::COMMANDS;

    #[test]
    fn inspect_and_restore_read_a_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("s");
        std::fs::write(&file, valid(b"state")).unwrap();
        let name = file.to_str().unwrap();
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let words = ["snapshot", "inspect", name].map(str::to_owned);
        let mut console = super::Console::new(&mut out, &mut err);
        assert_eq!(COMMANDS.run("p", &words, &mut console).unwrap(), 0);
        let shown = "ID           2-5-9\nSize         5\nIndex        5\n\
                     Term         2\nVersion      1\n\n";
        assert_eq!(String::from_utf8(out).unwrap(), shown);
        std::fs::write(&file, "x").unwrap();
        let (code, out, _, requests) =
            COMMANDS.run_with(&["snapshot", "restore", name], &[(200, "")]);
        assert_eq!((code, out.as_str()), (0, "Restored snapshot\n"));
        assert_eq!(requests, ["PUT /v1/snapshot x"]);
        let (code, out, err, requests) =
            COMMANDS.run_with(&["snapshot", "import", name], &[(200, "")]);
        assert_eq!((code, out.as_str(), err.as_str()), (0, "Imported snapshot\n", ""));
        assert_eq!(requests, ["PUT /v1/snapshot x"]);
        let refusal = "Consul's state: byte 12: unknown kind of record 200; nothing was restored";
        let (code, _, err, _) = COMMANDS.run_with(&["snapshot", "import", name], &[(500, refusal)]);
        let expected = "Error importing snapshot: Unexpected response code: 500";
        assert_eq!((code, err), (1, format!("{expected} ({refusal})\n")));
    }

    #[test]
    fn save_replaces_only_regular_files() {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("s");
        let _listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
        let name = socket.display().to_string();
        let (code, _, err, requests) = COMMANDS.run_with(&["snapshot", "save", &name], &[]);
        let expected = format!("Error saving snapshot: {name} is not a regular file\n");
        assert_eq!((code, err, requests.len()), (1, expected, 0));
    }

    #[test]
    fn a_partial_snapshot_needs_its_flag() {
        let dir = tempfile::tempdir().unwrap();
        let name = dir.path().join("s").display().to_string();
        for (flag, expected) in [("-stale", "--partial"), ("-partial", "Error verifying")] {
            let warning = format!("{}: This covers less\r\n", super::WARNING);
            let answer = cli_base::fake_agent::response(200, &warning, "no archive");
            let (code, _, err, _) =
                COMMANDS.run_with_responses(&["snapshot", "save", flag, &name], vec![answer]);
            assert!(code == 1 && err.contains(expected), "{err}");
        }
    }

    #[test]
    fn invalid_snapshot_is_not_saved() {
        let dir = tempfile::tempdir().unwrap();
        let name = dir.path().join("s").display().to_string();
        let (code, _, err, _) =
            COMMANDS.run_with(&["snapshot", "save", &name], &[(200, "garbage bytes here")]);
        assert_eq!(code, 1);
        assert!(err.starts_with("Error verifying snapshot file: failed to decompress"), "{err}");
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
        let (code, _, err, _) =
            COMMANDS.run_with(&["snapshot", "save", &name], &[(500, "no leader")]);
        let expected = "Error saving snapshot: Unexpected response code: 500 (no leader)\n";
        assert_eq!((code, err.as_str()), (1, expected));
    }

    #[test]
    fn invalid_snapshot_on_standard_output_is_a_failure() {
        // This is more than a pipe holds.
        let garbage = "x".repeat(200_000);
        for name in ["-", "/dev/stdout"] {
            let (code, out, err, _) =
                COMMANDS.run_with(&["snapshot", "save", "-stale", name], &[(200, &garbage)]);
            assert_eq!((code, out.len()), (1, garbage.len()));
            assert!(err.starts_with("Error verifying snapshot, so discard the output"), "{err}");
        }
    }

    #[test]
    fn valid_archive_returns_its_metadata() {
        let meta = verify(&valid(b"state")[..]).unwrap();
        assert_eq!((meta.id.as_str(), meta.index, meta.term, meta.size), ("2-5-9", 5, 2, 5));
    }

    #[test]
    fn invalid_archives_are_rejected() {
        let good = valid(b"state");
        let error_of = |bytes: &[u8]| verify(bytes).unwrap_err().to_string();
        assert_eq!(
            error_of(b"hello, world"),
            "failed to decompress snapshot: gzip: invalid header"
        );
        assert_eq!(error_of(&good[..20]), "failed to decompress snapshot: unexpected EOF");
        let head = "failed checking integrity of snapshot:";
        let meta = br#"{"Version":1,"ID":"x","Index":1,"Term":1}"#;
        let none = archive_of(&[("meta.json", meta), ("state.bin", b"x")]);
        assert_eq!(error_of(&none), format!("{head} no hash for \"meta.json\""));
        let wrong = archive_of(&[
            ("meta.json", meta),
            ("state.bin", b"x"),
            ("SHA256SUMS", b"00  meta.json\n00  state.bin\n"),
        ]);
        assert_eq!(error_of(&wrong), format!("{head} hash check failed for \"meta.json\""));
        let empty = archive_of(&[("SHA256SUMS", b"")]);
        assert_eq!(error_of(&empty), format!("{head} file missing for \"meta.json\""));
        let more = archive_of(&[("x", b"")]);
        assert_eq!(error_of(&more), "unexpected file \"x\" in snapshot");
        for at in [good.len() / 3, good.len() / 2, good.len() - 6] {
            let mut bad = good.clone();
            bad[at] ^= 1;
            assert!(verify(&bad[..]).is_err(), "a changed byte {at} was not noticed");
        }
    }
}
