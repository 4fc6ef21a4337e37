//! Finds the command that the arguments name, and runs it.

use std::error::Error as _;
use std::path::Path;
use std::process::ExitCode;

use anyhow::Result;
use clap::error::{ContextKind, ContextValue};
use clap::{CommandFactory as _, FromArgMatches as _, Parser};

use super::catalog::NoPair;
use super::console::{Console, DONE, FAILED};
use super::flags::{Translation, translate, wrong_flag};
use super::hints::{Cause, hint};
use super::{
    acl, agent, alert, catalog, cluster, cni, completions, compose, debug, docker, etcd, event,
    exec, hosts, info, ingress, keyring, kv, lock, maint, members, membership, monitor, network,
    operator, remote, rtt, services, session, snapshot, status, unknown_command, unsupported,
    validate, version, volume, watch, zookeeper,
};
use crate::config::{Config, cni_environment, flag_help};

/// Stores where every container runs and whether it is healthy, and answers over Consul's HTTP API
/// and DNS.
#[derive(Debug, Parser)]
#[command(name = "portolan", disable_help_flag = true, disable_help_subcommand = true)]
pub(super) struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
#[command(disable_help_subcommand = true)]
enum Command {
    /// Manages tokens, policies and roles.
    ///
    /// Through the admin socket of a server these commands need no token, and work before access control is on.
    #[command(subcommand)]
    Acl(Box<acl::Acl>),
    Agent(Agent),
    /// Sends alerts to webhooks, such as when a host is down or a service lacks copies.
    ///
    /// These commands need the admin socket of a server: run them there with sudo, or with a context.
    #[command(subcommand)]
    Alert(alert::Alert),
    /// Makes, lists, checks and restores the backups of services with x-backup, and of the cluster.
    ///
    /// These commands need the admin socket of a server: run them there with sudo, or with a context.
    #[command(subcommand)]
    Backup(Box<super::backup::Backup>),
    /// Lists the datacenters, nodes and services of the cluster.
    ///
    /// A node is a host. The service "consul" stands for the servers of the cluster.
    #[command(subcommand)]
    Catalog(catalog::Catalog),
    /// Makes this host the first of a new cluster, or a member of an existing one.
    #[command(subcommand)]
    Cluster(cluster::Cluster),
    Completions(completions::Completions),
    Compose(Box<compose::Compose>),
    /// Describes the options of the agent.
    #[command(subcommand)]
    Config(validate::Configs),
    /// Names the clusters that commands work on, from a laptop or in CI.
    ///
    /// With ssh://USER@SERVER, commands use the admin socket of that server. The user must be root or
    /// in the group portolan there. PORTOLAN_HOST names an address and PORTOLAN_CONTEXT a context for
    /// one command.
    #[command(subcommand)]
    Context(remote::Context),
    /// Links this cluster to other datacenters, whose services and keys it then finds.
    ///
    /// All commands but "ls" need the admin socket of a server: run them there with sudo, or with a context.
    ///
    /// Each datacenter needs a name of its own, which "cluster create -datacenter=NAME" sets. To rename one
    /// before its first link, stop all its agents, change "datacenter" in the configuration of each
    /// (/etc/portolan/cluster.hcl), and start them again. Its data stays. Update the DNS names, policies
    /// and certificates of your own that contain the old name.
    #[command(subcommand)]
    Datacenter(Box<super::datacenter::Datacenter>),
    Debug(debug::Debug),
    DialStdio(remote::DialStdio),
    /// Shows how the containers of this host become services.
    ///
    /// Each published port of a container is a service. Variables or labels of the container describe
    /// it: SERVICE_NAME=web, SERVICE_TAGS=a,b, SERVICE_CHECK_HTTP=/health, SERVICE_CHECK_TCP=1,
    /// SERVICE_CHECK_INTERVAL=10s, SERVICE_IGNORE=1. SERVICE_80_NAME and so on are for one port. To
    /// change them, create the container again.
    ///
    /// The name web.service.consul can lead to a host, where the published port counts and not the one
    /// inside the container. "portolan catalog instances web" shows each address with its port.
    #[command(subcommand)]
    Docker(docker::Docker),
    #[command(subcommand)]
    Etcd(Box<etcd::Etcd>),
    Event(event::Event),
    Exec(Box<exec::Exec>),
    ForceLeave(membership::ForceLeave),
    Info(info::Info),
    /// Shows the host names that the cluster serves, and sets how it gets certificates.
    ///
    /// These commands need the admin socket of a server: run them there with sudo, or with a context.
    #[command(subcommand)]
    Ingress(ingress::Ingress),
    Join(membership::Join),
    Keygen(validate::Keygen),
    Keyring(keyring::Keyring),
    /// Reads and writes the key-value store.
    #[command(subcommand)]
    Kv(kv::Kv),
    Leader(status::Leader),
    Leave(membership::Leave),
    Lock(lock::Lock),
    Maint(maint::Maint),
    Members(members::Members),
    Monitor(monitor::Monitor),
    /// Creates, shows and removes the networks that containers on all hosts share.
    #[command(subcommand)]
    Network(network::Network),
    /// Lists, approves, promotes, demotes and removes the hosts of the cluster.
    ///
    /// These commands need the admin socket of a server: run them there with sudo, or with a context.
    #[command(subcommand)]
    Node(hosts::Node),
    /// Shows and changes the servers of the cluster, and recovers a lost quorum.
    #[command(subcommand)]
    Operator(operator::Operator),
    Reload(membership::Reload),
    Rtt(rtt::Rtt),
    Secure(hosts::Secure),
    /// Registers services with the local agent, and deregisters them.
    ///
    /// "catalog instances" lists all services with their hosts, ports and health.
    #[command(subcommand)]
    Services(services::Services),
    /// Creates, shows, renews and destroys the sessions that hold locks.
    #[command(subcommand)]
    Session(session::Session),
    /// Saves, restores, imports and inspects snapshots of the cluster's data.
    #[command(subcommand)]
    Snapshot(snapshot::Snapshot),
    Status(status::Status),
    /// Creates the authority and the certificates for TLS.
    #[command(subcommand)]
    Tls(Box<super::tls::Tls>),
    Ui(super::web::Web),
    Validate(validate::Validate),
    Version(version::Version),
    /// Lists, backs up, restores and moves the named volumes of all hosts.
    ///
    /// These commands need the admin socket of a server: run them there with sudo, or with a context.
    #[command(subcommand)]
    Volume(Box<volume::Volume>),
    Watch(watch::Watch),
    #[command(subcommand, name = "zookeeper")]
    ZooKeeper(Box<super::zookeeper_import::ZooKeeper>),
}

/// Runs an agent. `agent -help` lists all options of the configuration.
#[derive(Debug, clap::Args)]
struct Agent {
    #[arg(hide = true)]
    args: Vec<String>,
}

/// Runs the command line `args`, whose first word is the program's own name.
///
/// For the command `agent`, this function reads the configuration and passes it to `run_agent`,
/// which is called in this thread and outside any async runtime. All other commands run inside this
/// function. If the program is called through a link named `consul`, its help texts use that name.
/// Under the name `etcd` it is `portolan etcd`.
/// Container runtimes start it without arguments, as a plugin of CNI.
///
/// The exit code is 0 after success, 1 after a failure, and 127 for an unknown command. Some
/// commands have further codes.
///
/// Source: Consul commands (CLI), 1.8.
pub fn run(args: &[String], run_agent: impl FnOnce(Config) -> ExitCode) -> ExitCode {
    let (program, words) = match args.split_first() {
        Some((first, rest)) => (program_of(first), rest),
        None => ("portolan", &[][..]),
    };
    let (mut out, mut err) = (std::io::stdout(), std::io::stderr());
    let mut console = Console::new(&mut out, &mut err);
    console.is_terminal = std::io::IsTerminal::is_terminal(&std::io::stdout());
    if let Some(words) = zookeeper::server_arguments(args) {
        return ExitCode::from(exit_code(zookeeper::run(words, &mut console), &mut console));
    }
    if let Some(flags) = etcd::server_arguments(args) {
        return ExitCode::from(exit_code(etcd::run(flags, &mut console), &mut console));
    }
    if words.is_empty()
        && let Some(environment) = cni_environment()
    {
        return ExitCode::from(exit_code(cni::run(&environment, &mut console), &mut console));
    }
    cluster::hide_token(words);
    let code = match words.split_first() {
        Some((word, rest)) if word == "agent" => {
            if rest.iter().any(|word| matches!(word.as_str(), "-h" | "-help" | "--help")) {
                let shown = console.print(flag_help(program).trim_end()).map(|()| DONE);
                return ExitCode::from(exit_code(shown, &mut console));
            }
            if let Some(config) = agent::load(rest, &mut console) {
                return run_agent(config);
            }
            crate::node::close_kept_ports();
            FAILED
        }
        _ => run_command_line(program, words, &mut console),
    };
    if code != DONE
        && program != "consul"
        && let Some(hint) = hint(&unknown_command::meant(words), console.cause)
    {
        drop(console.print_error(hint)); // standard error may be closed
        if let Some(hint) = super::hints::full_disk(console.cause) {
            drop(console.print_error(hint));
        }
    }
    if program != "consul" && super::api::MAY_LACK_RIGHTS.load(std::sync::atomic::Ordering::Relaxed)
    {
        drop(console.print_error(super::hints::HIDDEN));
    }
    ExitCode::from(code)
}

/// Runs any command except `agent`, and prints its error if it fails.
pub(super) fn run_command_line(program: &str, words: &[String], console: &mut Console<'_>) -> u8 {
    let done = run_command(program, words, console);
    let code = exit_code(done, console);
    exit_code(console.flush().map(|()| code), console)
}

fn run_command(program: &str, words: &[String], console: &mut Console<'_>) -> Result<u8> {
    if let Some("-v" | "-version" | "--version") = words.first().map(String::as_str) {
        return version::print(console);
    }
    if let Some(done) = completions::answer_consul_flags(words, console) {
        return done;
    }
    if let Some(error) = unsupported::error(words) {
        return console.fail(error);
    }
    let words = &unknown_command::meant(words);
    if let Some((_, rest)) = words.split_first().filter(|(first, _)| *first == "compose") {
        return match compose::parse(program, rest) {
            Ok(compose) => block_on(Command::Compose(Box::new(compose)), console),
            Err(error) if error.use_stderr() => console.fail(error.to_string().trim_end()),
            Err(help) => console.print(help.to_string().trim_end()).map(|()| DONE),
        };
    }
    let root = root(program);
    let ready = match translate(&root, words) {
        Translation::Ready(ready) => ready,
        Translation::Help(text) => return console.print(text).map(|()| DONE),
        Translation::Wrong(text, code) => return console.print_error(text).map(|()| code),
    };
    let parsed = root.clone().try_get_matches_from(&ready);
    let cli = match parsed.and_then(|matches| Cli::from_arg_matches(&matches)) {
        Ok(cli) => cli,
        Err(error) => {
            let Translation::Wrong(text, code) =
                wrong_flag(find_command(&root, words), &parse_error(&error))
            else {
                return Ok(FAILED);
            };
            return console.print_error(text).map(|()| code);
        }
    };
    block_on(cli.command, console)
}

fn block_on(command: Command, console: &mut Console<'_>) -> Result<u8> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(Box::pin(command.run(console)))
}

impl Command {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        match self {
            Self::Acl(acl) => acl.run(console).await,
            Self::Agent(Agent { .. }) => console.fail("agent must be the first argument"),
            Self::Catalog(catalog) => catalog.run(console).await,
            Self::Cluster(cluster) => plainly(cluster.run(console).await, console),
            Self::Completions(completions) => completions.run(console),
            Self::Compose(compose) => plainly(compose.run(console).await, console),
            Self::Config(config) => config.run(console),
            Self::Context(context) => context.run(console),
            Self::Debug(debug) => debug.run(console).await,
            Self::DialStdio(dial) => dial.run(console),
            Self::Docker(docker) => docker.run(console).await,
            Self::Etcd(etcd) => etcd.run(console).await,
            Self::Event(event) => event.run(console).await,
            Self::Exec(exec) => exec.run(console),
            Self::ForceLeave(force_leave) => force_leave.run(console).await,
            Self::Info(info) => info.run(console).await,
            Self::Join(join) => join.run(console).await,
            Self::Keygen(keygen) => keygen.run(console),
            Self::Keyring(keyring) => keyring.run(console).await,
            Self::Kv(kv) => kv.run(console).await,
            Self::Leader(leader) => leader.run(console).await,
            Self::Leave(leave) => leave.run(console).await,
            Self::Lock(lock) => lock.run(console).await,
            Self::Maint(maint) => maint.run(console).await,
            Self::Members(members) => members.run(console).await,
            Self::Monitor(monitor) => monitor.run(console).await,
            Self::Alert(alert) => plainly(alert.run(console).await, console),
            Self::Backup(backup) => plainly(Box::pin(backup.run(console)).await, console),
            Self::Datacenter(links) => plainly(Box::pin(links.run(console)).await, console),
            Self::Ingress(ingress) => plainly(ingress.run(console).await, console),
            Self::Network(network) => plainly(network.run(console).await, console),
            Self::Node(node) => plainly(node.run(console).await, console),
            Self::Secure(secure) => plainly(secure.run(console).await, console),
            Self::Operator(operator) => operator.run(console).await,
            Self::Reload(reload) => reload.run(console).await,
            Self::Rtt(rtt) => rtt.run(console).await,
            Self::Services(services) => services.run(console).await,
            Self::Session(session) => session.run(console).await,
            Self::Snapshot(snapshot) => snapshot.run(console).await,
            Self::Status(status) => status.run(console).await,
            Self::Tls(tls) => tls.run(console).await,
            Self::Validate(validate) => validate.run(console),
            Self::Version(version) => version.run(console),
            Self::Volume(volume) => plainly(volume.run(console).await, console),
            Self::Ui(ui) => ui.run(console).await,
            Self::Watch(watch) => watch.run(console).await,
            Self::ZooKeeper(import) => plainly(Box::pin(import.run(console)).await, console),
        }
    }
}

/// The outcome of a command that Consul doesn't have, with the agent's reason in plain words.
fn plainly(done: Result<u8>, console: &mut Console<'_>) -> Result<u8> {
    console.because(done.as_ref().err().and_then(Cause::of));
    done.map_err(network::plain_error)
}

/// The table of all commands. Its help texts call the program `program`.
fn root(program: &str) -> clap::Command {
    let mut root = Cli::command().name(program.to_owned()).bin_name(program.to_owned());
    root.build();
    root
}

/// The program's name for help texts: `consul` if it was called through a link with this name.
fn program_of(first: &str) -> &'static str {
    match Path::new(first).file_name().and_then(|name| name.to_str()) {
        Some(name) if name.ends_with("consul") => "consul",
        _ => "portolan",
    }
}

/// Returns the exit code of a command. If the command failed, prints its error as one line, unless
/// the reader of the output has closed the pipe.
fn exit_code(done: Result<u8>, console: &mut Console<'_>) -> u8 {
    match done {
        Ok(code) => code,
        Err(error) => {
            let pipe = error.downcast_ref::<std::io::Error>();
            if pipe.is_none_or(|error| error.kind() != std::io::ErrorKind::BrokenPipe) {
                // If standard error is closed, only the exit code reports the failure.
                drop(console.because(Cause::of(&error)).print_error(format_args!("{error:#}")));
            }
            FAILED
        }
    }
}

/// The error for a value that its flag does not accept, in Go's form.
fn parse_error(error: &clap::Error) -> String {
    let text = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => text.clone(),
        _ => String::new(),
    };
    let flag = text(ContextKind::InvalidArg);
    let flag = flag.split([' ', '=']).next().unwrap_or_default().trim_start_matches('-');
    let value = text(ContextKind::InvalidValue);
    // Only errors of this program's own parsers are shown. The errors of clap would not match those
    // of Consul.
    let why = error.source().and_then(|why| why.downcast_ref::<NoPair>()).map(ToString::to_string);
    match flag {
        "" => error.to_string().trim_end().to_owned(),
        flag => {
            let why = why.unwrap_or_else(|| "parse error".to_owned());
            format!("invalid value {value:?} for flag -{flag}: {why}")
        }
    }
}

/// Finds the command that the first arguments name.
fn find_command<'a>(root: &'a clap::Command, words: &[String]) -> &'a clap::Command {
    let mut command = root;
    for word in words {
        match command.find_subcommand(word) {
            Some(next) => command = next,
            None => break,
        }
    }
    command
}

/// How many of the first arguments name the command: 2 for `kv get a`.
pub(super) fn command_length(words: &[String]) -> usize {
    let root = root("portolan");
    let mut command = &root;
    for (at, word) in words.iter().enumerate() {
        match command.find_subcommand(word) {
            Some(next) => command = next,
            None => return at,
        }
    }
    words.len()
}

#[cfg(test)]
mod tests {
    use super::super::flags::help_of;
    use super::*;

    fn run_line(line: &str) -> (u8, String, String) {
        let words: Vec<_> = line.split_whitespace().map(str::to_owned).collect();
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let code = run_command_line("consul", &words, &mut Console::new(&mut out, &mut err));
        (code, String::from_utf8(out).unwrap(), String::from_utf8(err).unwrap())
    }

    #[test]
    fn command_tree_is_valid() {
        Cli::command().debug_assert();
        assert!(!help_of(&root("consul")).contains("--"));
    }

    #[test]
    fn program_uses_the_name_of_its_link() {
        assert_eq!(program_of("/usr/bin/consul"), "consul");
        assert_eq!(program_of("target/debug/portolan"), "portolan");
        let (code, out, _) = run_line("kv get -h");
        assert_eq!(code, 0);
        assert!(out.contains("Usage: consul kv get"), "{out}");
        let (code, out, _) = run_line("version");
        assert_eq!(code, 0);
        assert!(out.starts_with("Portolan v") && out.ends_with("(speaks Consul 1.8)\n"), "{out}");
    }

    #[test]
    fn errors_for_wrong_values_have_gos_form() {
        let (code, _, err) = run_line("kv put -flags=x a");
        assert_eq!(code, 1);
        assert!(err.starts_with("invalid value \"x\" for flag -flags: parse error\n"), "{err}");
        let (code, _, err) = run_line("lock -timeout=x a b");
        assert_eq!(code, 1);
        assert!(err.starts_with("invalid value \"x\" for flag -timeout: parse error\n"), "{err}");
        let (code, _, err) = run_line("catalog services -node-meta=a");
        let why = "invalid value \"a\" for flag -node-meta: Missing \"=\" value in argument: a\n";
        assert!(code == 1 && err.starts_with(why), "{err}");
        let (code, _, err) = run_line("catlog nodes");
        let why = "consul has no command \"catlog\". Did you mean \"consul catalog\"?\n";
        assert!(code == 127 && err.ends_with(why), "{err}");
        let (code, _, err) = run_line("kv git a");
        let why = "consul kv has no command \"git\". Did you mean \"consul kv get\"?\n";
        assert!(code == 1 && err.starts_with("Reads and writes") && err.ends_with(why), "{err}");
        assert_eq!(run_line("kv").0, 1);
    }

    #[test]
    fn error_names_an_agent_that_does_not_run() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        drop(listener);
        let (code, _, err) = run_line(&format!("members -http-addr={address}"));
        let url = format!("http://{address}/v1/agent/members?segment=_all");
        let refused = format!("dial tcp {address}: connect: connection refused");
        assert_eq!(
            (code, err),
            (1, format!("Error retrieving members: Get \"{url}\": {refused}\n"))
        );
    }
}
