//! The dependency graph and cycle detection.

use std::collections::{BTreeMap, VecDeque};

/// The reason why one transaction must precede another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EdgeKind {
    /// Write-write: the first wrote the version that the second overwrote.
    Ww,
    /// Write-read: the first wrote the version that the second read.
    Wr,
    /// Read-write: the first read the version that the second overwrote.
    Rw,
    /// The first completed before the second was invoked.
    RealTime,
}

/// A directed graph, stored as adjacency lists. Nodes are numbered from 0.
pub(super) struct Graph {
    edges: Vec<Vec<(usize, EdgeKind)>>,
}

impl Graph {
    /// Creates a graph with `nodes` nodes and no edges.
    pub(super) fn new(nodes: usize) -> Self {
        Self { edges: vec![Vec::new(); nodes] }
    }

    /// Adds a node and returns its number.
    pub(super) fn add_node(&mut self) -> usize {
        self.edges.push(Vec::new());
        self.edges.len() - 1
    }

    /// Adds an edge. Self-loops are ignored.
    pub(super) fn add_edge(&mut self, from: usize, to: usize, kind: EdgeKind) {
        if from != to {
            self.edges[from].push((to, kind));
        }
    }

    fn successors<'s>(
        &'s self,
        from: usize,
        kinds: &'s [EdgeKind],
    ) -> impl Iterator<Item = usize> + 's {
        let edges = self.edges[from].iter();
        edges.filter(|(_, kind)| kinds.contains(kind)).map(|(to, _)| *to)
    }
}

/// Looks for a cycle that uses only edges of the given kinds. If there is one, picks a node on it
/// and returns the shortest cycle through that node.
///
/// The function repeatedly removes nodes without incoming edges (Kahn, 1962). If any nodes remain,
/// the graph has a cycle, and walking backwards from a remaining node leads into one.
pub(super) fn find_cycle(graph: &Graph, kinds: &[EdgeKind]) -> Option<Vec<usize>> {
    let count = graph.edges.len();
    let mut in_degree = vec![0_usize; count];
    for from in 0..count {
        for to in graph.successors(from, kinds) {
            in_degree[to] += 1;
        }
    }
    let mut sources: Vec<usize> = (0..count).filter(|&node| in_degree[node] == 0).collect();
    let mut remaining = count;
    while let Some(node) = sources.pop() {
        remaining -= 1;
        for to in graph.successors(node, kinds) {
            in_degree[to] -= 1;
            if in_degree[to] == 0 {
                sources.push(to);
            }
        }
    }
    if remaining == 0 {
        return None;
    }
    let mut predecessor = vec![usize::MAX; count];
    for from in (0..count).filter(|&from| in_degree[from] > 0) {
        for to in graph.successors(from, kinds) {
            predecessor[to] = from;
        }
    }
    let mut node = in_degree.iter().position(|&edges| edges > 0)?;
    for _ in 0..count {
        node = predecessor[node];
    }
    shortest_cycle(graph, kinds, node)
}

fn shortest_cycle(graph: &Graph, kinds: &[EdgeKind], start: usize) -> Option<Vec<usize>> {
    let mut from: BTreeMap<usize, usize> = BTreeMap::new();
    let mut queue = VecDeque::from([start]);
    while let Some(node) = queue.pop_front() {
        for to in graph.successors(node, kinds) {
            if from.contains_key(&to) {
                continue;
            }
            from.insert(to, node);
            if to == start {
                let mut nodes = vec![start];
                let mut node = from[&start];
                while node != start {
                    nodes.push(node);
                    node = from[&node];
                }
                nodes.reverse();
                return Some(nodes);
            }
            queue.push_back(to);
        }
    }
    None
}
