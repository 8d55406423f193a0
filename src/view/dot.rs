//! Renders the configuration's dependency graph in the Graphviz DOT language:
//! <https://graphviz.org/doc/info/lang.html>

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use quorate_engine::addr::ModulePath;
use quorate_engine::config_graph::Node;

use super::Page;

/// Maps each node to its dependencies.
pub type Edges = BTreeMap<Node, BTreeSet<Node>>;

/// Writes the graph in address order, with one subgraph per module. Like Terraform, it omits
/// transitive edges.
pub fn graph(edges: &Edges, page: &mut Page<'_>) -> io::Result<()> {
    let edges = &reduced(edges);
    page.line("digraph G {")?;
    page.line("  rankdir = \"RL\";")?;
    page.line("  node [shape = rect, fontname = \"sans-serif\"];")?;
    frame(&ModulePath::default(), edges, page)?;
    for (node, dependencies) in edges {
        for dependency in dependencies {
            page.line(format!("  {} -> {};", id(node), id(dependency)))?;
        }
    }
    page.line("}")
}

/// Writes the nodes of a module, then the subgraphs of its child modules.
fn frame(module: &ModulePath, edges: &Edges, page: &mut Page<'_>) -> io::Result<()> {
    let depth = module.0.len();
    let indent = "  ".repeat(depth + 1);
    for node in edges.keys().filter(|node| node.module() == module) {
        let label = quoted(&label(node));
        page.line(format!("{indent}{} [label = {label}];", id(node)))?;
    }
    for called in called(module, edges) {
        let name = called.to_string();
        page.line(format!("{indent}subgraph {} {{", quoted(&format!("cluster_{name}"))))?;
        page.line(format!("{indent}  label = {};", quoted(&name)))?;
        page.line(format!("{indent}  fontname = \"sans-serif\";"))?;
        frame(&called, edges, page)?;
        page.line(format!("{indent}}}"))?;
    }
    Ok(())
}

/// Returns the nonempty direct children of a module.
fn called(module: &ModulePath, edges: &Edges) -> BTreeSet<ModulePath> {
    let depth = module.0.len();
    let below = edges
        .keys()
        .map(|node| &node.module().0)
        .filter(|path| path.len() > depth && path[..depth] == module.0[..]);
    below.map(|path| ModulePath(path[..=depth].to_vec())).collect()
}

fn id(node: &Node) -> String {
    quoted(&node.to_string())
}

/// Returns a node's address relative to its module.
fn label(node: &Node) -> String {
    let whole = node.to_string();
    let relative = whole.strip_prefix(&node.module().to_string()).unwrap_or_default();
    match relative.trim_start_matches('.') {
        "" => whole,
        relative => relative.to_owned(),
    }
}

/// Quotes a DOT string, escaping quotes and backslashes.
fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

/// Returns the transitive reduction of the graph, which must be acyclic.
fn reduced(edges: &Edges) -> Edges {
    let depths = depths(edges);
    edges.iter().map(|(block, on)| (block.clone(), needed(on, edges, &depths))).collect()
}

fn needed(on: &BTreeSet<Node>, edges: &Edges, depths: &BTreeMap<&Node, usize>) -> BTreeSet<Node> {
    // A node with a lower depth than all of `on` cannot reach any of them.
    let lowest = on.iter().filter_map(|block| depths.get(block)).min();
    let mut beyond = BTreeSet::new();
    let mut open: Vec<&Node> = on.iter().collect();
    while let Some(block) = open.pop() {
        for next in edges.get(block).into_iter().flatten() {
            if depths.get(next) >= lowest && beyond.insert(next) {
                open.push(next);
            }
        }
    }
    on.iter().filter(|block| !beyond.contains(block)).cloned().collect()
}

/// Returns the length of the longest path from each node.
fn depths(edges: &Edges) -> BTreeMap<&Node, usize> {
    let mut depths: BTreeMap<&Node, usize> = BTreeMap::new();
    let mut open: Vec<&Node> = edges.keys().collect();
    while let Some(&block) = open.last() {
        let on = || edges.get(block).into_iter().flatten();
        let before = open.len();
        open.extend(on().filter(|next| !depths.contains_key(next)));
        if open.len() == before {
            let longest =
                on().filter_map(|next| depths.get(next)).max().map_or(0, |depth| depth + 1);
            depths.insert(block, longest);
            open.pop();
        }
    }
    depths
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_and_backslashes_are_escaped() {
        assert_eq!(quoted("a\"b\\c"), r#""a\"b\\c""#);
        assert_eq!(quoted("ä.ö"), "\"ä.ö\"");
    }
}
