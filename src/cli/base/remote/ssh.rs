//! Carries the connections of an HTTP client over `ssh`.
//!
//! The HTTP client connects to a socket without a file, on which only this process is accepted. Each
//! connection becomes the standard input and output of one `ssh`. The remote command is a constant, so no
//! text of the user reaches a shell there.

use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use base::lifecycle::Tasks;
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};
use tokio::net::{UnixListener, UnixStream};
use tokio::process::{Child, Command};

/// What follows `ssh://`: `[USER@]HOST[:PORT]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Destination {
    user: Option<String>,
    host: String,
    port: Option<u16>,
}

impl Destination {
    pub(super) fn parse(text: &str) -> Result<Self> {
        let rest = text.strip_suffix('/').unwrap_or(text);
        let (user, rest) =
            rest.rsplit_once('@').map_or((None, rest), |(user, rest)| (Some(user), rest));
        let (host, port) = match rest.rsplit_once(':').filter(|_| !rest.ends_with(']')) {
            Some((host, port)) => (host, Some(port.parse::<u16>())),
            None => (rest, None),
        };
        let in_brackets = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        // ssh passes both to the commands of its configuration, and takes a dash for an option.
        let is_plain = |word: &str, more: &str| {
            let is_allowed =
                |it: char| it.is_ascii_alphanumeric() || "-_.".contains(it) || more.contains(it);
            !word.is_empty() && !word.starts_with('-') && word.chars().all(is_allowed)
        };
        let is_host = in_brackets.map_or_else(|| is_plain(host, ""), |it| is_plain(it, ":"));
        let port = port.transpose().ok().filter(|port| *port != Some(0));
        let Some(port) = port.filter(|_| is_host && user.is_none_or(|it| is_plain(it, "@"))) else {
            bail!(
                "an address for ssh has the form ssh://[USER@]HOST[:PORT], without password and path"
            );
        };
        let (user, host) = (user.map(str::to_owned), in_brackets.unwrap_or(host).to_owned());
        Ok(Self { user, host, port })
    }

    fn arguments(&self) -> Vec<String> {
        let mut words = ["-T", "-o", "ConnectTimeout=30"].map(str::to_owned).to_vec();
        words.extend(self.user.iter().flat_map(|user| ["-l".to_owned(), user.clone()]));
        words.extend(self.port.iter().flat_map(|port| ["-p".to_owned(), port.to_string()]));
        words.extend(["--", &self.host, "portolan", "dial-stdio"].map(str::to_owned));
        words
    }
}

/// The way to one server. Dropping it ends its processes.
pub(crate) struct Tunnel {
    socket: PathBuf,
    host: String,
    /// Why `ssh` could not be started, if so.
    start_error: Arc<Mutex<Option<io::Error>>>,
    _tasks: Tasks,
}

impl std::fmt::Debug for Tunnel {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "ssh to {}", self.host)
    }
}

impl Tunnel {
    /// `destination` is what follows `ssh://`. This starts no process yet.
    pub(crate) fn open(destination: &str) -> Result<Self> {
        let destination = Destination::parse(destination)?;
        let socket = PathBuf::from(format!("\0portolan-ssh-{}", uuid::Uuid::new_v4()));
        let listener = UnixListener::bind(&socket).context("Error opening a socket for ssh")?;
        let (tasks, start_error) = (Tasks::new(), Arc::new(Mutex::new(None)));
        let (arguments, failure) = (destination.arguments(), Arc::clone(&start_error));
        tasks.spawn(async move {
            let mut children = Vec::new();
            while let Ok((stream, _)) = listener.accept().await {
                let own = Some(std::process::id().cast_signed());
                if stream.peer_cred().is_ok_and(|peer| peer.pid() == own) {
                    match start(&arguments, stream) {
                        Ok(child) => children.push(child),
                        Err(error) => *failure.lock() = Some(error),
                    }
                }
                children.retain_mut(|child| matches!(child.0.try_wait(), Ok(None)));
            }
        });
        Ok(Self { socket, host: destination.host, start_error, _tasks: tasks })
    }

    /// Where the HTTP client connects.
    pub(crate) fn socket(&self) -> PathBuf {
        self.socket.clone()
    }

    /// The error for a request without an answer. ssh has printed its own reason by then.
    pub(crate) fn failure(&self) -> String {
        match &*self.start_error.lock() {
            Some(error) => format!("cannot run ssh: {error}. Install the client of OpenSSH"),
            None => format!(
                "\"portolan dial-stdio\" over ssh to {} has ended without an answer",
                self.host
            ),
        }
    }
}

/// A running `ssh`, which ends when this is dropped.
struct Ssh(Child);

impl Drop for Ssh {
    fn drop(&mut self) {
        // After SIGKILL at a prompt for a password, the terminal would stay without its echo.
        if let Some(pid) = self.0.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            kill_process(pid, Signal::TERM).unwrap_or_default(); // it may have ended
        }
    }
}

fn start(arguments: &[String], stream: UnixStream) -> io::Result<Ssh> {
    let stream = stream.into_std()?;
    stream.set_nonblocking(false)?;
    let (input, output) = (OwnedFd::from(stream.try_clone()?), OwnedFd::from(stream));
    let mut command = Command::new("ssh");
    // Ctrl-C is for the container, and only this connection can bring it there.
    spawn::shield_from_keyboard(command.as_std_mut());
    command.args(arguments).stdin(input).stdout(output).spawn().map(Ssh)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_words_reach_ssh() {
        for (text, expected) in [
            ("h1", "-- h1"),
            ("admin@h1.example.com:2222/", "-l admin -p 2222 -- h1.example.com"),
            ("a@corp@[2001:db8::1]", "-l a@corp -- 2001:db8::1"),
            ("[::1]:22", "-p 22 -- ::1"),
        ] {
            let words = Destination::parse(text).unwrap().arguments().join(" ");
            assert_eq!(words, format!("-T -o ConnectTimeout=30 {expected} portolan dial-stdio"));
        }
        let wrong =
            ["", "@h", "-oProxyCommand=x", "-l@h", "a:secret@h", "h/run/x", "h;id", "$(id)@h"];
        for text in wrong.into_iter().chain(["h:", "h:0", "h:70000", "h x", "::1"]) {
            let error = Destination::parse(text).unwrap_err().to_string();
            assert!(error.contains("ssh://[USER@]HOST") && !error.contains("secret"), "{text}");
        }
    }
}
