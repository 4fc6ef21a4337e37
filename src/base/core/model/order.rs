//! The order of the instances in an answer. Pure functions, which all protocols share, shuffle the
//! instances, sort them by distance and limit their number.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::catalog::Instance;
use super::coordinate::{Coordinate, NodeCoordinate};
use super::prepared::Execution;

/// After sorting, [`arrange`] looks for an instance on the node `near` among this many instances at
/// the beginning of the list. If there is such an instance, it moves to the front. Source:
/// behaviour of Consul 1.8.7.
const OWN_NODE_POSITION_MAX: usize = 10;

/// The node from which a prepared query measures the distance to its instances.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Near {
    /// No node: the instances are not sorted by distance.
    Nobody,
    /// The node of this name.
    Node(String),
    /// The node that has the client's address.
    Caller,
}

impl Near {
    /// Chooses the node from which distances are measured. `asked` is the `near` parameter of the
    /// request. Unless it is empty, it takes precedence over the `near` that is stored in the
    /// query. `agent` is the name of the node that received the request.
    ///
    /// Source: Consul HTTP API, "Execute Prepared Query", `near`.
    pub fn of(execution: &Execution, asked: &str, agent: &str) -> Self {
        let wish = if asked.is_empty() { &execution.query.service.near } else { asked };
        match wish {
            "" => Self::Nobody,
            "_agent" => Self::Node(agent.to_owned()),
            "_ip" => Self::Caller,
            node => Self::Node(node.to_owned()),
        }
    }
}

/// How to order the instances that a prepared query found, and how many of them to return.
#[derive(Clone, Copy, Debug)]
pub struct Arrangement<'a> {
    /// Random bits for shuffling. The same bits give the same order.
    pub seed: u64,
    /// The node whose nearest instances come first, or empty for a random order.
    pub near: &'a str,
    /// The known coordinates of the node `near` and of the instances' nodes.
    pub coordinates: &'a [Arc<NodeCoordinate>],
    /// Maximum number of instances to return. 0 means no limit.
    pub limit: usize,
}

/// Orders the instances of an answer. It shuffles them, sorts them by their distance from the node
/// `near` if one is named, moves an instance on this node to the front, and limits their number.
pub fn arrange(mut instances: Vec<Instance>, how: &Arrangement<'_>) -> Vec<Instance> {
    shuffle(&mut instances, how.seed);
    sort_near(&mut instances, how.near, how.coordinates, |one| &one.node.name);
    if !how.near.is_empty() {
        let own = |one: &Instance| one.node.name == how.near;
        if let Some(position) = instances.iter().take(OWN_NODE_POSITION_MAX).position(own) {
            instances.swap(0, position);
        }
    }
    if how.limit > 0 {
        instances.truncate(how.limit);
    }
    instances
}

/// Sorts items by the distance between their nodes and the node `near`. Items without a coordinate
/// come last, and items at equal distance keep their order. If `near` has no coordinate, the order
/// does not change.
pub fn sort_near<T>(
    items: &mut [T],
    near: &str,
    coordinates: &[Arc<NodeCoordinate>],
    node: impl Fn(&T) -> &str,
) {
    let mut of_nodes: BTreeMap<String, BTreeMap<&str, &Coordinate>> = BTreeMap::new();
    for one in coordinates {
        let segments = of_nodes.entry(one.node.to_lowercase()).or_default();
        segments.insert(&one.segment, &one.coordinate);
    }
    let Some(source) = of_nodes.get(&near.to_lowercase()) else { return };
    items.sort_by_cached_key(|item| {
        let distance = of_nodes.get(&node(item).to_lowercase());
        let distance = distance.and_then(|other| distance_nanos(source, other));
        (distance.is_none(), distance)
    });
}

/// The distance between two nodes, measured in one network segment. If a node is in only one
/// segment, its segment is used, else the default segment. `None` if one of the nodes has no
/// coordinate in the segment that is used.
fn distance_nanos(
    source: &BTreeMap<&str, &Coordinate>,
    other: &BTreeMap<&str, &Coordinate>,
) -> Option<i64> {
    let mut segment = "";
    for set in [source, other] {
        if let (1, Some((only, _))) = (set.len(), set.first_key_value()) {
            segment = only;
        }
    }
    Some(source.get(segment)?.nanos_to(other.get(segment)?))
}

/// Shuffles `items` (Fisher-Yates shuffle). The same `seed` always gives the same order.
pub fn shuffle<T>(items: &mut [T], seed: u64) {
    let mut state = seed;
    for at in (1..items.len()).rev() {
        let choice = next(&mut state) % (at as u64 + 1); // less than `items.len()`
        items.swap(at, usize::try_from(choice).unwrap_or(at));
    }
}

/// The next random number. The generator is SplitMix64, which gives well distributed numbers for
/// any seed.
fn next(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mixed = (*state ^ (*state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{FiniteF64, Node, Service};

    fn coordinate(node: &str, segment: &str, first: f64) -> Arc<NodeCoordinate> {
        let mut coordinate = Coordinate::default();
        coordinate.vec[0] = FiniteF64::of(first).unwrap();
        let (node, segment) = (node.to_owned(), segment.to_owned());
        Arc::new(NodeCoordinate { node, segment, coordinate })
    }

    fn known() -> Vec<Arc<NodeCoordinate>> {
        vec![
            coordinate("here", "", 0.0),
            coordinate("A", "", 0.3),
            coordinate("b", "", 0.1),
            coordinate("c", "", 0.1),
            coordinate("elsewhere", "x", 0.0),
        ]
    }

    fn sorted(near: &str, nodes: &[&str]) -> Vec<String> {
        let mut nodes: Vec<String> = nodes.iter().map(|node| (*node).to_owned()).collect();
        sort_near(&mut nodes, near, &known(), |node| node);
        nodes
    }

    #[test]
    fn the_nearest_come_first_and_those_without_a_coordinate_last() {
        let mixed = ["unknown", "a", "elsewhere", "c", "b", "here"];
        let want = ["here", "c", "b", "a", "unknown", "elsewhere"];
        assert_eq!(sorted("HERE", &mixed), want);
        assert_eq!(sorted("nobody", &mixed), mixed);
        assert_eq!(sorted("", &mixed), mixed);
    }

    fn instances(count: usize) -> Vec<Instance> {
        let one = |n: usize| Instance {
            node: Arc::new(Node { name: format!("n{n}"), ..Node::default() }),
            service: Arc::new(Service::default()),
            checks: Vec::new(),
        };
        (0..count).map(one).collect()
    }

    fn names(instances: &[Instance]) -> Vec<String> {
        instances.iter().map(|one| one.node.name.clone()).collect()
    }

    #[test]
    fn an_answer_is_shuffled_by_its_seed_and_cut() {
        let arranged = |seed, near, limit| {
            let how = Arrangement { seed, near, coordinates: &[], limit };
            names(&arrange(instances(8), &how))
        };
        assert_eq!(arranged(1, "", 0), arranged(1, "", 0));
        assert_ne!(arranged(1, "", 0), arranged(2, "", 0));
        let mut all = arranged(3, "", 0);
        all.sort();
        assert_eq!(all, names(&instances(8)));
        assert_eq!(arranged(1, "", 3), arranged(1, "", 0)[..3]);
        for seed in 0..20 {
            assert_eq!(arranged(seed, "n5", 1), ["n5"], "the source node comes first");
        }
    }
}
