//! The command `quorate graph`.

use std::collections::BTreeSet;

use clap::Args as ClapArgs;
use quorate_engine::addr::ConfigAddr;
use quorate_engine::config_graph::{ConfigGraph, Node};
use quorate_engine::evaluation::validate::blocks_with_instances;

use crate::args::VariableArgs;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::run::session::Session;
use crate::view::dot;

/// Arguments of `graph`.
#[derive(Clone, Debug, ClapArgs)]
pub struct GraphArgs {
    /// Values of input variables.
    #[command(flatten)]
    pub variables: VariableArgs,
}

/// Prints the dependency graph in DOT format.
pub fn run(context: &mut Context, args: &GraphArgs) -> Result<Exit, Stop> {
    let session = Session::open(context, &args.variables)?;
    // Most blocks of a built-in module belong to features that the configuration does not use.
    let used = blocks_with_instances(&session.inputs, &session.config_graph);
    let edges = edges_among(&used, &session.config_graph);
    dot::graph(&edges, &mut context.ui.page())?;
    Ok(Exit::Success)
}

/// Maps each of the `blocks` to those among them that it depends on.
fn edges_among(blocks: &BTreeSet<ConfigAddr>, config_graph: &ConfigGraph) -> dot::Edges {
    let node_of = |addr: &ConfigAddr| Node::Block(addr.module.clone(), addr.block.clone());
    let mut edges = dot::Edges::new();
    for (node, mentioned) in config_graph.nodes.iter().zip(config_graph.mentioned_blocks()) {
        if node.block().is_some_and(|addr| blocks.contains(&addr)) {
            edges.insert(node.clone(), mentioned.intersection(blocks).map(node_of).collect());
        }
    }
    edges
}
