//! The words that list connections, sessions and watches.
//!
//! `cons` lists this server's connections, and `dump` lists all sessions with their ephemeral nodes. `wchs` counts this server's
//! watches, `wchc` lists them by session, and `wchp` lists them by path.

use std::collections::BTreeSet;
use std::fmt::Display;

use crate::Server;

/// Maximum length of a list. It stays in memory until the client has read it.
const LIST_BYTES_MAX: usize = 4 << 20;

/// The part of `stat` that `srvr` lacks.
pub(super) fn clients(server: &Server) -> String {
    format!("Clients:\n{}\n", list(server.connections().iter().map(|client| client.line(false))))
}

pub(super) fn connections(server: &Server) -> String {
    list(server.connections().iter().map(|client| client.line(true))) + "\n"
}

/// The answer to `dump`, as a follower of ZooKeeper gives it.
pub(super) fn sessions(server: &Server) -> String {
    let all: Vec<_> =
        server.tree().read().sessions().map(|(id, session)| (id, session.timeout_ms)).collect();
    let timeouts = list(all.iter().map(|(id, timeout)| format!("{id:#x}\t{timeout}ms")));
    let mut owners = 0;
    let nodes = all.iter().flat_map(|&(id, _)| {
        // The lock is released after each session, so that writes go on.
        let paths = server.tree().read().ephemerals(id, "/");
        owners += usize::from(!paths.is_empty());
        paths.into_iter().map(move |path| (format!("{id:#x}:"), path))
    });
    let nodes = grouped(nodes);
    format!(
        "SessionTracker dump:\nGlobal Sessions({}):\n{timeouts}ephemeral nodes dump:\n\
         Sessions with Ephemerals ({owners}):\n{nodes}Connections dump:\n",
        all.len()
    )
}

pub(super) fn watch_summary(server: &Server) -> String {
    let watches = server.watches();
    let (sessions, paths): (BTreeSet<i64>, BTreeSet<&str>) =
        watches.iter().map(|(session, path)| (*session, &**path)).unzip();
    format!(
        "{} connections watching {} paths\nTotal watches:{}\n",
        sessions.len(),
        paths.len(),
        watches.len()
    )
}

pub(super) fn watches_by_session(server: &Server) -> String {
    let watches = BTreeSet::from_iter(server.watches());
    grouped(watches.iter().map(|(id, path)| (format!("{id:#x}"), printable(path)))) + "\n"
}

pub(super) fn watches_by_path(server: &Server) -> String {
    let watches: BTreeSet<_> = server.watches().into_iter().map(|(id, path)| (path, id)).collect();
    grouped(watches.iter().map(|(path, id)| (printable(path), format!("{id:#x}")))) + "\n"
}

/// A client may watch a path that no node could have.
fn printable(path: &str) -> String {
    path.replace(char::is_control, "?")
}

/// Prints each heading once, with its items below it. The pairs must be sorted.
fn grouped(pairs: impl Iterator<Item = (String, impl Display)>) -> String {
    let mut current = None;
    list(pairs.map(|(heading, item)| {
        if current.as_ref() == Some(&heading) {
            format!("\t{item}")
        } else {
            format!("{}\n\t{item}", current.insert(heading))
        }
    }))
}

fn list(lines: impl Iterator<Item = String>) -> String {
    let mut text = String::new();
    for line in lines {
        if text.len() + line.len() > LIST_BYTES_MAX {
            return text + "The rest is left out, because the list is too long.\n";
        }
        text.extend([&line, "\n"]);
    }
    text
}
