//! Damages files, and checks what a server still has.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::harness::{Agent, until};

pub(super) const LIMIT: Duration = Duration::from_mins(1);

/// The last file below `folder` whose name contains `part`.
pub(super) fn find(folder: &Path, part: &str) -> Option<PathBuf> {
    let paths = fs::read_dir(folder).ok()?.flatten().map(|entry| entry.path());
    let search = |path: PathBuf| {
        if path.is_dir() {
            return find(&path, part);
        }
        path.file_name()?.to_str()?.contains(part).then_some(path)
    };
    paths.filter_map(search).max()
}

pub(super) fn newest_segment(data: &Path) -> PathBuf {
    find(&data.join("raft/log"), "log-").expect("the log has a segment")
}

/// Changes a bit of the first `text` in a file.
pub(super) fn flip(file: &Path, text: &str) {
    let bytes = fs::read(file).expect("the file is there");
    let at = (0..bytes.len())
        .find(|at| bytes[*at..].starts_with(text.as_bytes()))
        .expect("the file has the text");
    let file = fs::File::options().write(true).open(file).expect("the file can be written");
    file.write_all_at(&[bytes[at] ^ 1], at as u64).expect("the byte is written");
}

pub(super) async fn write_keys(agent: &Agent, name: &str, count: usize) {
    let http = agent.http();
    for number in 0..count {
        let path = format!("/v1/kv/paid/{name}{number}");
        until("a write succeeds", LIMIT, || async {
            http.try_put(&path, "yes").await.ok().filter(|reply| reply.status == 200)
        })
        .await;
    }
}

/// The number of keys in the first answer, because no answer may lack any.
pub(super) async fn count_keys(agent: &Agent) -> usize {
    let http = agent.http();
    let probe = || async {
        let reply = http.try_get("/v1/kv/paid/?keys&consistent").await.ok()?;
        match reply.status {
            200 => reply.json().as_array().map(Vec::len),
            404 => Some(0),
            _ => None,
        }
    };
    until("a read succeeds", LIMIT, probe).await.0
}

/// Repeats a command until it prints `text`.
pub(super) async fn wait_for(agent: &Agent, args: &[&str], text: &str) -> (i32, String) {
    let probe =
        || async { Some(agent.command(args).await).filter(|(_, output)| output.contains(text)) };
    until(&format!("{args:?} prints {text:?}"), LIMIT, probe).await.0
}

/// Runs the command that a message names for accepting a loss.
pub(super) async fn follow_advice(message: &str) {
    let line = message.split('"').find(|part| part.starts_with("portolan operator accept-loss"));
    let words: Vec<&str> =
        line.expect("the message names the command").split(' ').skip(1).collect();
    let (code, output) = crate::harness::command(&words, &[]).await;
    assert_eq!(code, 0, "{output}");
}

pub(super) async fn stop(agent: &mut Agent) {
    agent.terminate();
    assert!(agent.wait_for_exit().await.success());
}
