//! What to do about an error.
//!
//! Many errors have Consul's exact text, because scripts compare it, and that text rarely names a
//! cure. So the cure is a line of its own after the error. It is left out if the program is called as
//! `consul`.

use std::io::{self, Write};

/// How much of the error output is kept to choose a hint, in bytes.
const KEPT_BYTES_MAX: usize = 4096;

const START: &str = "\"systemctl status portolan\" and \"journalctl -u portolan\" show why the agent \
    does not answer. On a new host, begin with \"portolan cluster create\" or \"portolan cluster join\".";
const FOLDER: &str = "Name all files together, as in \"portolan validate /etc/portolan\".";
const IDS: &str = "This needs the id of a service of this host. \"portolan docker ls\" shows those of containers.";
const INSTANCES: &str =
    "\"portolan catalog instances NAME\" shows the hosts and the health of a service.";
const REMOVE: &str = "To remove a host, run \"portolan leave\" on that host. If it is dead, run \"portolan \
    force-leave NAME\" on another one.";
const NO_MEMBER: &str = "\"portolan members\" lists the names. A node without an agent is removed with \
    PUT /v1/catalog/deregister.";

/// How a command line begins, a part of its error, and the hint. The first match counts.
const HINTS: &[(&str, &str, &str)] = &[
    ("", "proxyconnect", "HTTP_PROXY or HTTPS_PROXY names this proxy. NO_PROXY makes exceptions."),
    ("", "\": dial ", START),
    ("status", "does not answer", START),
    ("", "No cluster leader", "\"portolan status\" says what is wrong."),
    ("", "No known Consul servers", "\"portolan status\" says what is wrong."),
    ("status", "Too many arguments", INSTANCES),
    ("catalog services", "Too many arguments", INSTANCES),
    ("", "Too many arguments", "Options come before arguments. -help shows both."),
    ("", "Not enough arguments", "-help shows the arguments of this command."),
    ("", "invalid config key", "\"portolan config reference\" lists all keys."),
    ("", "check' expected a map, got 'slice'", "For several checks, name each block \"checks\"."),
    (
        "",
        "service' expected a map, got 'slice'",
        "For several services, name each block \"services\".",
    ),
    (
        "logs",
        "",
        "\"journalctl -u portolan\" shows the log, and \"portolan monitor\" its new lines.",
    ),
    ("remove", "", REMOVE),
    ("rm", "", REMOVE),
    ("node r", "", REMOVE),
    ("cluster r", "", REMOVE),
    ("force-leave", "No node found", NO_MEMBER),
    ("agent", "flag provided but not defined", "\"portolan agent -help\" lists all flags."),
    (
        "",
        "encrypt has invalid key",
        "\"portolan keygen\" prints a valid key for encrypt. All hosts need the same key.",
    ),
    ("validate", "Must specify", FOLDER),
    ("validate", "data_dir cannot be empty", FOLDER),
    ("maint", "No service registered", IDS),
    ("services deregister", "Open failed", "Arguments are files. Name a service with -id=ID."),
    ("services register", "Open failed", "Arguments are files. Name a service with -name=NAME."),
    ("session", "UUID", "\"portolan session list\" shows the ids of all sessions."),
    (
        "cluster join",
        "the token",
        "\"portolan cluster token\" prints the line, on any host of the cluster.",
    ),
];

/// Passes the error output of a command on, and keeps its beginning.
pub(super) struct Errors<'a> {
    output: &'a mut dyn Write,
    kept: Vec<u8>,
}

impl<'a> Errors<'a> {
    pub(super) fn new(output: &'a mut dyn Write) -> Self {
        Self { output, kept: Vec::new() }
    }

    /// Prints the hint for what the command `words` has written, if there is one.
    pub(super) fn print_hint(self, words: &[String]) -> io::Result<()> {
        let (line, error) = (words.join(" "), String::from_utf8_lossy(&self.kept));
        let error = error.split("Usage:").next().unwrap_or_default();
        let found =
            HINTS.iter().find(|(begin, part, _)| line.starts_with(begin) && error.contains(part));
        found.map_or(Ok(()), |(.., hint)| writeln!(self.output, "{hint}"))
    }
}

impl Write for Errors<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.output.write(bytes)?;
        self.kept.extend_from_slice(&bytes[..count.min(KEPT_BYTES_MAX - self.kept.len())]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}
