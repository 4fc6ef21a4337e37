//! The order in which Docker's resolver looks for a name in the networks of a container. Source: Docker
//! Engine 28, `Sandbox.ResolveName` and `Endpoint.Less` in `libnetwork/sandbox.go`.

use std::cmp::Reverse;

use super::containers::Connection;

/// Where to look, and for what.
#[derive(Debug)]
pub(super) struct Step<'a> {
    pub(super) connection: &'a Connection,
    /// The name of a container there, in lower case.
    pub(super) name: String,
}

/// The steps for a name that a container with these connections asks for. The first one with a
/// container decides.
pub(super) fn steps<'a>(connections: &'a [Connection], name: &str) -> Vec<Step<'a>> {
    let mut all: Vec<_> = connections.iter().collect();
    all.sort_by_key(|it| (Reverse(it.priority), it.is_internal, Reverse(it.gateways), &it.network));
    let mut steps = steps_in(&all, name);
    // Names of containers and of networks may have dots, so each dot may separate the two.
    for (dot, _) in name.rmatch_indices('.') {
        let (container, network) = name.split_at(dot);
        let network = network.strip_prefix('.').unwrap_or(network);
        let mut named = all.clone();
        named.retain(|it| it.network.eq_ignore_ascii_case(network));
        if named.iter().any(|it| it.network == network) {
            named.retain(|it| it.network == network);
        }
        steps.extend(steps_in(&named, container));
    }
    steps
}

/// A link comes first, and hides a container with the same name in its network.
fn steps_in<'a>(connections: &[&'a Connection], name: &str) -> Vec<Step<'a>> {
    let links = connections.iter().filter_map(|it| Some((*it, it.links.get(name)?.as_str())));
    let others = connections.iter().filter(|it| !it.links.contains_key(name));
    let steps = links.chain(others.map(|it| (*it, name)));
    steps.map(|(connection, name)| Step { connection, name: name.to_ascii_lowercase() }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn network(name: &str) -> Connection {
        Connection { network: name.to_owned(), gateways: 1, ..Connection::default() }
    }

    fn shown(connections: &[Connection], name: &str) -> String {
        let steps = steps(connections, name).into_iter();
        let steps = steps.map(|step| format!("{}@{}", step.name, step.connection.network));
        steps.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn networks_are_ordered_by_priority_then_isolation_then_gateways_then_name() {
        let connections = [
            Connection { priority: -1, ..network("a") },
            Connection { is_internal: true, ..network("b") },
            network("d"),
            network("c"),
            network("X"),
            Connection { gateways: 2, ..network("y") },
            Connection { priority: 1, is_internal: true, ..network("z") },
        ];
        assert_eq!(shown(&connections, "Db"), "db@z db@y db@X db@c db@d db@b db@a");
    }

    #[test]
    fn each_dot_may_begin_the_name_of_a_network() {
        let connections = [network("b.c"), network("c")];
        assert_eq!(shown(&connections, "a.b.c"), "a.b.c@b.c a.b.c@c a.b@c a@b.c");
        let connections = [network("Shop"), network("shop")];
        assert_eq!(shown(&connections, "db.shop"), "db.shop@Shop db.shop@shop db@shop");
        assert_eq!(shown(&connections[1..], "db.SHOP"), "db.shop@shop db@shop");
    }

    #[test]
    fn a_link_comes_before_all_networks() {
        let links = [("db".to_owned(), "Postgres".to_owned())].into();
        let connections = [network("a"), Connection { links, ..network("b") }];
        assert_eq!(shown(&connections, "db"), "postgres@b db@a");
        assert_eq!(shown(&connections, "db.b"), "db.b@a db.b@b postgres@b");
        assert_eq!(shown(&connections, "web"), "web@a web@b");
    }
}
