//! Lists the failpoints of the program. Tests can set these failpoints and those of the raft crate.
//!
//! A failpoint is a named point in the code at which a test can inject an error, a delay or a
//! crash. Without the feature `failpoints`, a failpoint compiles to nothing, and only the table of
//! names exists.
//!
//! With the feature, there are two ways to set failpoints. The environment variable
//! `FAILPOINTS=name=actions;…` sets them when the process starts. With `PORTOLAN_FAILPOINTS=/path`,
//! the process listens on this Unix socket for lines `name=actions`, and answers each line with
//! `ok` or an error; the line `list` returns all names. [`mod@support::failpoint`] describes the
//! actions.

use support::failpoint::{Point, fails, stops};

/// Every failpoint outside of the raft crate.
pub const POINTS: &[Point] = &[
    stops("checkpoint.make.after"),
    fails("checkpoint.make.before"),
    stops("container_dns.redirect.before"),
    stops("expiry.propose.after"),
    stops("expiry.propose.before"),
    fails("gossip.exchange.before_answer"),
    fails("gossip.exchange.before_ask"),
    stops("http.write.before"),
    stops("http.write.before_reply"),
    stops("identity.write.after"),
    stops("lead.clock.before"),
    stops("membership.step.after"),
    stops("membership.step.before"),
    fails("persist.flush.before"),
    stops("persist.write.after"),
    fails("persist.write.before"),
    stops("read.barrier.after"),
    stops("renewal.take.before"),
    stops("renewal.taken.before_reply"),
    fails("restore.adopt.after"),
    fails("restore.pointer.after_rename"),
    fails("restore.pointer.before_rename"),
    stops("restore.shown.before"),
    fails("restore.switch.before"),
    stops("start.ready.after"),
    fails("store.apply.before"),
    fails("store.apply.before_persist"),
    stops("store.apply.before_wake"),
    stops("write.forward.after"),
    stops("write.forward.before"),
    stops("write.propose.after"),
    stops("write.propose.before"),
];

#[cfg(feature = "failpoints")]
pub use control::start;

#[cfg(feature = "failpoints")]
mod control {
    //! Sets failpoints from the environment at the start, and from lines on a socket afterwards.

    use std::io::{self, BufRead as _, BufReader, Error, Write as _};
    use std::os::unix::net::{UnixListener, UnixStream};

    use super::{POINTS, Point};

    /// The failpoints of this crate and of the raft crate.
    fn points() -> Vec<Point> {
        server::RAFT_FAILPOINTS.iter().chain(POINTS).copied().collect()
    }

    /// Sets the failpoints that `FAILPOINTS` lists, and starts to listen on the socket if
    /// `PORTOLAN_FAILPOINTS` is set. Call this function before any code that has failpoints.
    ///
    /// # Errors
    ///
    /// `FAILPOINTS` is invalid, or the socket can't be created.
    #[expect(clippy::disallowed_methods, reason = "only builds for tests have this")]
    pub fn start() -> io::Result<()> {
        for line in std::env::var("FAILPOINTS").unwrap_or_default().split(';') {
            if !line.trim().is_empty() {
                set(line).map_err(Error::other)?;
            }
        }
        let Ok(path) = std::env::var("PORTOLAN_FAILPOINTS") else { return Ok(()) };
        match std::fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let listener = UnixListener::bind(path)?;
        let thread = std::thread::Builder::new().name("failpoints".to_owned());
        thread.spawn(move || listen(&listener)).map(drop)
    }

    /// Serves only one connection at a time, because a test needs no more.
    fn listen(listener: &UnixListener) {
        for stream in listener.incoming() {
            if let Err(error) = stream.and_then(|stream| serve(&stream)) {
                tracing::warn!(%error, "a connection to the socket for failpoints failed");
            }
        }
    }

    fn serve(stream: &UnixStream) -> io::Result<()> {
        let mut out = stream;
        for line in BufReader::new(stream).lines() {
            let line = line?;
            if line.trim() == "list" {
                for point in points() {
                    writeln!(out, "{}", point.name)?;
                }
            } else {
                match set(&line) {
                    Ok(()) => writeln!(out, "ok")?,
                    Err(why) => writeln!(out, "error: {why}")?,
                }
            }
        }
        Ok(())
    }

    /// Sets one failpoint from a line `name=actions`.
    fn set(line: &str) -> Result<(), String> {
        let (name, actions) =
            line.split_once('=').ok_or_else(|| format!("{line:?} is not name=actions"))?;
        support::failpoint::set(&points(), name.trim(), actions).map_err(|error| error.to_string())
    }
}
