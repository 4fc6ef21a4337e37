//! What to do about an error.
//!
//! Many errors have Consul's exact text, because scripts compare it, and that text rarely names a
//! cure. So the cure is a line of its own after the error. It is left out if the program is called as
//! `consul`. The hint follows from the command and the [`Cause`], never from the text of the error.

use base::config_error::{ConfigError, Mistake};

use super::answer::StatusError;
use super::api::ConnectionError;

const START: &str = "\"systemctl status portolan\" and \"journalctl -u portolan\" show why the agent \
    does not answer. On a new host, begin with \"portolan cluster create\" or \"portolan cluster join\".";
pub(crate) const NO_CLUSTER: &str = "\"portolan context ls\" shows which cluster commands go to. \"portolan \
    context add NAME ssh://USER@SERVER\" names one, and \"portolan cluster create USER@HOST\" makes one.";
pub(crate) const LOCAL_PS: &str = "\"ps\" asks only the Docker Engine of this machine. \"portolan compose ps\" \
    shows a project's containers on all hosts, and \"portolan compose ls\" all projects.";
const FOLDER: &str = "Name all files together, as in \"portolan validate /etc/portolan\".";
const IDS: &str = "This needs the id of a service of this host. \"portolan docker ls\" shows those of containers.";
const INSTANCES: &str =
    "\"portolan catalog instances NAME\" shows the hosts and the health of a service.";
const REMOVE: &str = "To remove a host, run \"portolan leave\" on that host. If it is dead, run \"portolan \
    force-leave NAME\" on another one. In a secure cluster, \"portolan node rm NAME\" also takes its rights.";
const NO_MEMBER: &str = "\"portolan members\" lists the names. A node without an agent is removed with \
    PUT /v1/catalog/deregister.";

pub const HIDDEN: &str = "Access control may hide results. Pass a token that may read them, or run this \
    with sudo on a server. In another datacenter, sudo and local tokens give no rights.";
const STATUS: &str = "\"portolan status\" says what is wrong.";
const SESSIONS: &str = "\"portolan session list\" shows the ids of all sessions.";

/// Why a command has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The agent does not answer.
    NoAgent,
    /// None of the servers of a context answers.
    NoServer,
    /// The HTTP proxy accepts no connection.
    NoProxy,
    /// The agent reaches no leader.
    NoLeader,
    /// The agent answers with this status.
    Refused(u16),
    /// No member has the name.
    NoMember,
    /// The token of a cluster can't be read.
    InvalidToken,
    TooManyArguments,
    TooFewArguments,
    Config(Mistake),
}

impl Cause {
    /// The cause of an error, from the types in its chain.
    pub fn of(error: &anyhow::Error) -> Option<Self> {
        error.chain().find_map(|error| {
            let connection = error.downcast_ref::<ConnectionError>().and_then(|it| it.cause);
            let status = error.downcast_ref::<StatusError>().map(StatusError::cause);
            connection.or(status).or_else(|| Self::of_config(error.downcast_ref()?))
        })
    }

    pub fn of_config(error: &ConfigError) -> Option<Self> {
        error.mistake.map(Self::Config)
    }
}

/// The hint for the command line `words`, which has failed.
pub fn hint(words: &[String], cause: Option<Cause>) -> Option<&'static str> {
    let words: Vec<_> = words.iter().map(String::as_str).collect();
    let Some(cause) = cause else { return for_unknown_command(&words) };
    Some(match (words.as_slice(), cause) {
        (_, Cause::NoProxy) => {
            "HTTP_PROXY or HTTPS_PROXY names this proxy. NO_PROXY makes exceptions."
        }
        (_, Cause::NoAgent) => START,
        (_, Cause::NoServer) => {
            "\"portolan context ls\" lists the servers. Log in to one of them with ssh, which must know its key. \
             To use another one, run \"portolan context add NAME ssh://USER@SERVER\"."
        }
        (["node", "rm", ..], Cause::Refused(409)) => REMOVE,
        (["acl", ..], Cause::Refused(401)) => {
            "\"portolan secure --acl\" on a server turns access control on."
        }
        (["node", ..], Cause::Refused(403)) => "These commands need sudo on a server.",
        (_, Cause::NoLeader) => STATUS,
        (_, Cause::NoMember) => NO_MEMBER,
        (_, Cause::InvalidToken) => {
            "\"portolan cluster token\" prints the line, on a server of the cluster."
        }
        (["status", ..] | ["catalog", "services", ..], Cause::TooManyArguments) => INSTANCES,
        (_, Cause::TooManyArguments) => "--help shows the flags and arguments of this command.",
        (["validate", ..], Cause::TooFewArguments | Cause::Config(Mistake::NoDataDir)) => FOLDER,
        (_, Cause::TooFewArguments) => "--help shows the arguments of this command.",
        (["maint", ..], Cause::Refused(404)) => IDS,
        (["session", "destroy" | "info" | "renew", ..], Cause::Refused(_)) => SESSIONS,
        (["services", "deregister", ..], Cause::Config(Mistake::MissingFile)) => {
            "Arguments are files. Name a service with --id=ID."
        }
        (["services", "register", ..], Cause::Config(Mistake::MissingFile)) => {
            "Arguments are files. Name a service with --name=NAME."
        }
        (_, Cause::Config(mistake)) => return for_mistake(mistake),
        (_, Cause::Refused(_)) => return None,
    })
}

/// Why no agent answers, if that of this host has ended for lack of room.
pub fn full_disk(cause: Option<Cause>) -> Option<String> {
    let folder = (cause == Some(Cause::NoAgent)).then(base::full_disk::full_data_folder)??;
    let folder = folder.display();
    Some(format!(
        "The agent of this host has stopped, and the disk with {folder} is full. Make room there."
    ))
}

fn for_mistake(mistake: Mistake) -> Option<&'static str> {
    Some(match mistake {
        Mistake::UnknownKey => "\"portolan config reference\" lists all keys.",
        Mistake::UnknownFlag => "\"portolan agent --help\" lists all flags.",
        Mistake::SeveralChecks => "For several checks, name each block \"checks\".",
        Mistake::SeveralServices => "For several services, name each block \"services\".",
        Mistake::InvalidKey => {
            "\"portolan keygen\" prints a valid key for encrypt. All hosts need the same key."
        }
        _ => return None,
    })
}

/// Words by which people may mean the agent or a host.
fn for_unknown_command(words: &[&str]) -> Option<&'static str> {
    match words {
        ["logs", ..] => Some(
            "\"journalctl -u portolan\" shows the log of an agent, and \"portolan monitor\" its new lines.",
        ),
        ["remove" | "rm", ..] | ["cluster", "remove" | "rm", ..] => Some(REMOVE),
        _ => None,
    }
}
