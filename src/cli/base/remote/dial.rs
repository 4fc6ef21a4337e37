//! `dial-stdio`: the server's end of a connection over ssh.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use base::admin_socket::find_admin_socket;
use base::environment::context_environment;

use crate::console::{Console, DONE};

/// Connects standard input and output to the admin socket.
///
/// The command line runs this over ssh.
#[derive(Debug, clap::Args)]
pub struct DialStdio {
    #[arg(hide = true)]
    args: Vec<String>,
}

impl DialStdio {
    pub fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if !self.args.is_empty() {
            return console.wrong_number_of_arguments(0, self.args.len());
        }
        let named = context_environment().host;
        let named = named.and_then(|host| host.strip_prefix("unix://").map(PathBuf::from));
        let Some(path) = named.or_else(find_admin_socket) else {
            return console.fail(
                "This user can't open the admin socket on the server. Is the agent running? Log in as \
                 root, or add the user to the group portolan: usermod -aG portolan USER",
            );
        };
        let agent = UnixStream::connect(path).context("Error opening the admin socket")?;
        let requests = agent.try_clone()?;
        // The process ends with the last answer, whatever this thread does then.
        std::thread::Builder::new().spawn(move || {
            drop(relay(io::stdin().lock(), &requests));
            drop(requests.shutdown(Shutdown::Write));
        })?;
        relay(&agent, File::from(io::stdout().as_fd().try_clone_to_owned()?))?;
        Ok(DONE)
    }
}

/// `io::copy` would use `splice`, which holds the lock of a pipe while it waits for the socket.
pub(super) fn relay(mut from: impl Read, mut to: impl Write) -> io::Result<()> {
    let mut buffer = vec![0; 64 * 1024];
    loop {
        match from.read(&mut buffer)? {
            0 => return Ok(()),
            count => to.write_all(&buffer[..count])?,
        }
    }
}
