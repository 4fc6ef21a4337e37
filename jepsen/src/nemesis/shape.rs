//! The shapes of network partitions, and the links that each of them cuts.

use serde::{Deserialize, Serialize};

use super::Target;
use crate::lab::cuts::{Cut, Endpoint};

/// The shape of a partition. Nodes are numbered from 0. Unless noted, the clients reach all nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Shape {
    /// One node is cut off from the other nodes in both directions.
    Isolate(Target),
    /// One node can send to the others, but can't receive from them.
    #[serde(rename = "deaf")]
    DropInbound(Target),
    /// One node can receive from the others, but can't send to them.
    #[serde(rename = "mute")]
    DropOutbound(Target),
    /// These nodes are cut off from the others in both directions.
    Halves(Vec<usize>),
    /// These nodes can receive from the others, but can't send to them.
    HalvesOneWay(Vec<usize>),
    /// The link between two nodes is cut in both directions. Both still reach all other nodes.
    Link(Target, usize),
    /// Two halves are cut off from each other, and one node can still communicate with both.
    Bridge(usize),
    /// The nodes form a ring and reach only their nearest neighbours. Each node sees a majority,
    /// but no two nodes see the same one.
    Ring,
    /// One node is cut off from the clients, but not from the other nodes.
    Clients(Target),
    /// One node is cut off from the other nodes and from the clients, like a dead host.
    #[serde(rename = "gone")]
    Unreachable(Target),
}

impl Shape {
    /// Returns the links to cut, given the cluster's size and its leader. If no leader is known,
    /// the target's fallback node is used.
    pub fn cut(&self, nodes: usize, leader: Option<usize>) -> Cut {
        let node = |target: &Target| target.node(nodes, leader);
        let others = |inside: &[usize]| endpoints((0..nodes).filter(|node| !inside.contains(node)));
        match self {
            Self::Isolate(target) => {
                let index = node(target);
                Cut::two_way(&[Endpoint::Host(index)], &others(&[index]))
            }
            Self::DropInbound(target) => {
                let index = node(target);
                Cut::one_way(&others(&[index]), &[Endpoint::Host(index)])
            }
            Self::DropOutbound(target) => {
                let index = node(target);
                Cut::one_way(&[Endpoint::Host(index)], &others(&[index]))
            }
            Self::Halves(half) => Cut::two_way(&endpoints(half.iter().copied()), &others(half)),
            Self::HalvesOneWay(half) => {
                Cut::one_way(&endpoints(half.iter().copied()), &others(half))
            }
            Self::Link(target, other) => {
                let index = node(target);
                // The two ends of a link must be different nodes.
                let other = if *other == index { (index + 1) % nodes.max(1) } else { *other };
                Cut::two_way(&[Endpoint::Host(index)], &[Endpoint::Host(other)])
            }
            Self::Bridge(bridge) => {
                let rest: Vec<usize> = (0..nodes).filter(|node| node != bridge).collect();
                let (low, high) = rest.split_at(rest.len() / 2);
                Cut::two_way(&endpoints(low.iter().copied()), &endpoints(high.iter().copied()))
            }
            Self::Ring => ring(nodes),
            Self::Clients(target) => {
                Cut::two_way(&[Endpoint::Host(node(target))], &[Endpoint::Client])
            }
            Self::Unreachable(target) => {
                let index = node(target);
                let rest = [others(&[index]), vec![Endpoint::Client]].concat();
                Cut::two_way(&[Endpoint::Host(index)], &rest)
            }
        }
    }
}

fn endpoints(nodes: impl Iterator<Item = usize>) -> Vec<Endpoint> {
    nodes.map(Endpoint::Host).collect()
}

/// Cuts the links so that each node keeps just enough neighbours for a majority, half on each side.
/// A ring of three nodes would be fully connected, so a single link is cut instead.
fn ring(nodes: usize) -> Cut {
    if nodes < 4 {
        return Shape::Bridge(0).cut(nodes, None);
    }
    let reach = (nodes / 2).div_ceil(2);
    let mut cut = Cut::none();
    for index in 0..nodes {
        for other in index + 1..nodes {
            let distance = (other - index).min(nodes - (other - index));
            if distance > reach {
                cut = cut.and(&Cut::two_way(&[Endpoint::Host(index)], &[Endpoint::Host(other)]));
            }
        }
    }
    cut
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Draws the cut as a matrix with a row per receiver and a column per sender. The last row and
    /// column are the clients.
    fn matrix(shape: &Shape, nodes: usize, leader: Option<usize>) -> Vec<String> {
        let cut: Vec<(Endpoint, Endpoint)> = shape.cut(nodes, leader).links().collect();
        let all: Vec<Endpoint> = (0..nodes).map(Endpoint::Host).chain([Endpoint::Client]).collect();
        let line = |to: &Endpoint| {
            all.iter().map(|from| if cut.contains(&(*from, *to)) { 'x' } else { '.' }).collect()
        };
        all.iter().map(line).collect()
    }

    #[test]
    fn each_shape_cuts_exactly_its_links() {
        let (leader, second) = (Target::Leader(0), Target::Node(1));
        let table: Vec<(Shape, [&str; 4])> = vec![
            (Shape::Isolate(second), [".x..", "x.x.", ".x..", "...."]),
            (Shape::Isolate(leader), ["..x.", "..x.", "xx..", "...."]),
            (Shape::DropInbound(second), ["....", "x.x.", "....", "...."]),
            (Shape::DropOutbound(second), [".x..", "....", ".x..", "...."]),
            (Shape::Halves(vec![0]), [".xx.", "x...", "x...", "...."]),
            (Shape::HalvesOneWay(vec![0]), ["....", "x...", "x...", "...."]),
            (Shape::Link(leader, 0), ["..x.", "....", "x...", "...."]),
            (Shape::Link(leader, 2), ["..x.", "....", "x...", "...."]),
            (Shape::Bridge(1), ["..x.", "....", "x...", "...."]),
            (Shape::Ring, ["....", "..x.", ".x..", "...."]),
            (Shape::Clients(second), ["....", "...x", "....", ".x.."]),
            (Shape::Unreachable(second), [".x..", "x.xx", ".x..", ".x.."]),
        ];
        for (shape, expected) in table {
            assert_eq!(matrix(&shape, 3, Some(2)), expected, "{shape:?}");
        }
    }

    #[test]
    fn ring_gives_each_node_a_different_majority() {
        let lines = matrix(&Shape::Ring, 5, None);
        assert_eq!(lines, ["..xx..", "...xx.", "x...x.", "xx....", ".xx...", "......"]);
        for nodes in 4..12 {
            let lines = matrix(&Shape::Ring, nodes, None);
            let lines = &lines[..nodes];
            for line in lines {
                let reachable = line.chars().take(nodes).filter(|cell| *cell == '.').count();
                assert!(reachable > nodes / 2, "{nodes}: {lines:?}");
            }
            let views: std::collections::BTreeSet<_> = lines.iter().collect();
            assert_eq!(views.len(), nodes, "{nodes}: {lines:?}");
        }
    }
}
