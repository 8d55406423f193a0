//! A generic directed dependency graph.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::iter::{from_fn, once, successors};

use petgraph::Direction;
use petgraph::algo::kosaraju_scc;
use petgraph::graph::{DiGraph, NodeIndex};

/// Nodes, identified by index, and their dependencies.
#[derive(Debug)]
pub struct Graph<N> {
    inner: DiGraph<N, ()>,
}

/// A dependency cycle: each node depends on the next, and the last on the first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cycle(pub Vec<usize>);

impl<N> Default for Graph<N> {
    fn default() -> Self {
        Graph { inner: DiGraph::new() }
    }
}

impl<N> Graph<N> {
    /// Adds a node and returns its index. Indices start at 0.
    pub fn add(&mut self, node: N) -> usize {
        self.inner.add_node(node).index()
    }

    /// Makes `node` depend on `on`. A duplicate edge only costs memory.
    pub fn add_dependency(&mut self, node: usize, on: usize) {
        self.inner.add_edge(NodeIndex::new(on), NodeIndex::new(node), ());
    }

    /// Removes one edge that makes `node` depend on `on`, if there is one.
    pub fn remove_dependency(&mut self, node: usize, on: usize) {
        if let Some(edge) = self.inner.find_edge(NodeIndex::new(on), NodeIndex::new(node)) {
            self.inner.remove_edge(edge);
        }
    }

    /// Returns the strongly connected component of each node. Two nodes have the same number if
    /// they are in a cycle together.
    pub fn components(&self) -> Vec<usize> {
        let mut component = vec![0; self.len()];
        for (number, members) in kosaraju_scc(&self.inner).into_iter().enumerate() {
            members.into_iter().for_each(|member| component[member.index()] = number);
        }
        component
    }

    /// Returns the node at `index`.
    pub fn get(&self, index: usize) -> &N {
        &self.inner[NodeIndex::new(index)]
    }

    /// Returns the number of nodes.
    pub fn len(&self) -> usize {
        self.inner.node_count()
    }

    /// True if there are no nodes.
    pub fn is_empty(&self) -> bool {
        self.inner.node_count() == 0
    }

    /// Returns the dependencies of a node, most recently added first.
    pub fn dependencies(&self, node: usize) -> impl Iterator<Item = usize> {
        let node = NodeIndex::new(node);
        self.inner.neighbors_directed(node, Direction::Incoming).map(NodeIndex::index)
    }

    /// Returns true if `node` is `on`, or depends on it directly or through other nodes.
    pub fn depends_on(&self, node: usize, on: usize) -> bool {
        // Either search would find the path, but one may have to visit the whole graph to see that
        // there is none. So both advance together, and end with the shorter one.
        let dependencies = self.reachable(node, Direction::Incoming);
        let dependents = self.reachable(on, Direction::Outgoing);
        dependencies.zip(dependents).any(|(earlier, later)| earlier == on || later == node)
    }

    /// Returns for each node whether `node` [depends on](Graph::depends_on) it.
    pub fn awaited_by(&self, node: usize) -> Vec<bool> {
        let mut is_awaited = vec![false; self.len()];
        for earlier in self.reachable(node, Direction::Incoming) {
            is_awaited[earlier] = true;
        }
        is_awaited
    }

    /// Returns `start` and each node that can be reached from it, depth first.
    fn reachable(&self, start: usize, direction: Direction) -> impl Iterator<Item = usize> {
        let mut is_visited = vec![false; self.len()];
        is_visited[start] = true;
        let mut path = vec![self.inner.neighbors_directed(NodeIndex::new(start), direction)];
        let others = from_fn(move || {
            loop {
                match path.last_mut()?.find(|next| !is_visited[next.index()]) {
                    Some(next) => {
                        is_visited[next.index()] = true;
                        path.push(self.inner.neighbors_directed(next, direction));
                        return Some(next.index());
                    }
                    None => {
                        path.pop();
                    }
                }
            }
        });
        once(start).chain(others)
    }

    /// Returns the nodes that depend on a node.
    pub fn dependents(&self, node: usize) -> impl Iterator<Item = usize> {
        let node = NodeIndex::new(node);
        self.inner.neighbors_directed(node, Direction::Outgoing).map(NodeIndex::index)
    }

    /// Returns the number of dependencies of each node, for a traversal that counts them down.
    pub fn dependency_counts(&self) -> Vec<usize> {
        self.inner
            .node_indices()
            .map(|node| self.inner.neighbors_directed(node, Direction::Incoming).count())
            .collect()
    }

    /// Returns a deterministic topological order, dependencies first. Nodes are listed as they
    /// become ready, with ties broken by index.
    pub fn order(&self) -> Result<Vec<usize>, Cycle> {
        let mut waits = self.dependency_counts();
        let mut ready: VecDeque<usize> =
            (0..waits.len()).filter(|node| waits[*node] == 0).collect();
        let mut order = Vec::with_capacity(waits.len());
        while let Some(node) = ready.pop_front() {
            order.push(node);
            let mut freed: Vec<usize> = Vec::new();
            for dependent in self.dependents(node) {
                waits[dependent] -= 1;
                if waits[dependent] == 0 {
                    freed.push(dependent);
                }
            }
            freed.sort_unstable();
            ready.extend(freed);
        }
        if order.len() == waits.len() { Ok(order) } else { Err(self.shortest_cycle()) }
    }

    /// Returns a shortest cycle through the lowest-numbered node that is part of a cycle.
    fn shortest_cycle(&self) -> Cycle {
        let components = kosaraju_scc(&self.inner);
        let cyclic = |nodes: &&Vec<NodeIndex>| {
            nodes.len() > 1 || self.inner.contains_edge(nodes[0], nodes[0])
        };
        let first = components.iter().filter(cyclic).flatten().min();
        first.map_or(Cycle(Vec::new()), |start| Cycle(self.cycle_through(start.index())))
    }

    fn cycle_through(&self, start: usize) -> Vec<usize> {
        let mut came_from: HashMap<usize, usize> = HashMap::new();
        let mut queue = VecDeque::from([start]);
        while let Some(node) = queue.pop_front() {
            for next in self.dependencies(node) {
                if next == start {
                    let before = |visited: &usize| came_from.get(visited).copied();
                    let mut path: Vec<usize> = successors(Some(node), before).collect();
                    path.reverse();
                    return path;
                }
                if let Entry::Vacant(vacant) = came_from.entry(next) {
                    vacant.insert(node);
                    queue.push_back(next);
                }
            }
        }
        vec![start]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn graph(count: usize, edges: &[(usize, usize)]) -> Graph<usize> {
        let mut graph = Graph::default();
        for node in 0..count {
            graph.add(node);
        }
        for (node, on) in edges {
            graph.add_dependency(*node, *on);
        }
        graph
    }

    #[test]
    fn dependencies_come_first() {
        let graph = graph(4, &[(0, 2), (2, 3), (1, 3)]);
        assert_eq!(graph.order(), Ok(vec![3, 1, 2, 0]));
    }

    #[test]
    fn shortest_cycle_is_reported_in_order() {
        let graph = graph(6, &[(0, 1), (1, 2), (2, 3), (3, 1), (2, 1), (5, 4)]);
        assert_eq!(graph.order(), Err(Cycle(vec![1, 2])));
    }

    #[test]
    fn self_dependency_is_a_cycle() {
        assert_eq!(graph(2, &[(1, 1)]).order(), Err(Cycle(vec![1])));
    }

    #[test]
    fn long_chain_does_not_overflow_the_stack() {
        let edges: Vec<_> = (1..100_000).map(|n| (n, n - 1)).collect();
        assert_eq!(graph(100_000, &edges).order().unwrap().len(), 100_000);
        let mut edges = edges;
        edges.push((0, 99_999));
        assert_eq!(graph(100_000, &edges).order().unwrap_err().0.len(), 100_000);
    }

    #[test]
    fn indirect_dependency_is_found_whichever_search_ends_first() {
        let mut graph = Graph::default();
        let [first, second, third, sibling, unrelated] = [(); 5].map(|()| graph.add(()));
        graph.add_dependency(second, first);
        graph.add_dependency(third, second);
        graph.add_dependency(sibling, first);
        for (node, on, expected) in [
            (first, first, true),
            (third, first, true),
            (sibling, first, true),
            (first, third, false),
            (third, sibling, false),
            (third, unrelated, false),
            (unrelated, first, false),
        ] {
            assert_eq!(graph.depends_on(node, on), expected, "{node} on {on}");
        }
    }
}
