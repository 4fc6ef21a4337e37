//! What each command acts on, and so what `x-context` means for it. `folder` carries that out.
//!
//! A command without a row can't be run, and a test of each program names it. A group has one row if all its commands are
//! alike, so that a new one is covered. Otherwise each of them has its own.

use clap::Command;

/// What a command acts on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// A project, or its services, volumes, networks, routes, secrets or backups. It goes to the folder's cluster, or fails.
    Project,
    /// The health of a cluster with its projects. It goes to the folder's cluster too. If that is unknown, it warns and
    /// uses the current context, because a mistake in a file must not hide an outage.
    Health,
    /// The whole cluster, in a way that can remove the containers or the data of any project. Either cluster could be
    /// meant, so it fails if the folder names another one than the current context.
    AllProjects,
    /// The cluster itself, or one of its agents. It uses the current context, and warns if the folder names another.
    Cluster,
    /// This machine, or the hosts and files that its arguments name. It uses no context.
    Local,
}

/// The first words of the commands of each scope. No row is the beginning of another.
const SCOPES: [(Scope, &[&str]); 5] = [
    (
        Scope::Project,
        &[
            "backup",
            "compose",
            "container",
            "ingress",
            "network check",
            "network create",
            "network inspect",
            "network ls",
            "network rm",
            "proxy",
            "ui",
            "volume",
        ],
    ),
    (Scope::Health, &["status"]),
    (Scope::AllProjects, &["node drain", "node rm", "snapshot import", "snapshot restore"]),
    (
        Scope::Cluster,
        &[
            "acl",
            "alert",
            "catalog",
            "cluster reboot",
            "cluster token",
            "cluster upgrade",
            "datacenter",
            "debug",
            "event",
            "force-leave",
            "info",
            "join",
            "keyring",
            "kv",
            "leader",
            "leave",
            "lock",
            "login",
            "logout",
            "maint",
            "members",
            "monitor",
            "network attach",
            "node activate",
            "node add",
            "node approve",
            "node capacity",
            "node demote",
            "node inspect",
            "node label",
            "node ls",
            "node promote",
            "node rebalance",
            "node servers",
            "operator autopilot",
            "operator raft",
            "operator verify",
            "reload",
            "rtt",
            "secure",
            "services",
            "session",
            "snapshot save",
            "tls ca show",
            "watch",
            "zookeeper import",
        ],
    ),
    (
        Scope::Local,
        &[
            "agent",
            "cluster create",
            "cluster join",
            "completions",
            "config",
            "context",
            "dial-stdio",
            "docker",
            "etcd",
            // This is Consul's command, which only fails. With a service, the word is short for `compose exec`.
            "exec",
            "keygen",
            "kubernetes",
            "operator accept-loss",
            "operator export",
            "operator recover",
            "snapshot inspect",
            "tls ca create",
            "tls cert",
            "validate",
            "version",
            "zookeeper snapshot",
        ],
    ),
];

fn rows() -> impl Iterator<Item = (Scope, &'static str)> {
    SCOPES.into_iter().flat_map(|(scope, rows)| rows.iter().map(move |row| (scope, *row)))
}

fn begins_with(path: &str, row: &str) -> bool {
    path.strip_prefix(row).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
}

/// The scope of a command such as `backup target set`.
pub(crate) fn scope_of(path: &str) -> Option<Scope> {
    rows().find(|(_, row)| begins_with(path, row)).map(|(scope, _)| scope)
}

/// The commands of a program that have no scope, including the hidden ones.
pub fn commands_without_scope(root: &Command) -> Vec<String> {
    let mut paths = paths_below(root);
    paths.retain(|path| scope_of(path).is_none());
    paths
}

/// The rows that name no command of a program.
pub fn unused_rows(root: &Command) -> Vec<&'static str> {
    let paths = paths_below(root);
    let names = rows().map(|(_, row)| row);
    names.filter(|row| !paths.iter().any(|path| begins_with(path, row))).collect()
}

fn paths_below(command: &Command) -> Vec<String> {
    let mut paths = Vec::new();
    for sub in command.get_subcommands() {
        let name = sub.get_name();
        if sub.has_subcommands() {
            paths.extend(paths_below(sub).iter().map(|rest| format!("{name} {rest}")));
        } else {
            paths.push(name.to_owned());
        }
    }
    paths
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_command_has_two_rows() {
        for (_, row) in rows() {
            assert_eq!(rows().filter(|(_, other)| begins_with(row, other)).count(), 1, "{row}");
        }
    }

    #[test]
    fn a_new_command_needs_a_row_unless_its_group_has_one() {
        let root = Command::new("portolan").subcommands([
            Command::new("volume").subcommand(Command::new("new")),
            Command::new("node").subcommands([Command::new("ls"), Command::new("new").hide(true)]),
            Command::new("volumes"),
        ]);
        assert_eq!(commands_without_scope(&root), ["node new", "volumes"]);
    }
}
