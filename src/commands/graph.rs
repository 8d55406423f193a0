//! The command `quorate graph`.

use clap::Args as ClapArgs;
use quorate_engine::addr::ConfigAddr;
use quorate_engine::config_graph::{ConfigGraph, Node};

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
    let edges = blocks(&session.config_graph);
    dot::graph(&edges, &mut context.ui.page())?;
    Ok(Exit::Success)
}

/// Maps each block to the blocks that it depends on.
fn blocks(config_graph: &ConfigGraph) -> dot::Edges {
    let block = |addr: &ConfigAddr| Node::Block(addr.module.clone(), addr.block.clone());
    let nodes = config_graph.nodes.iter().zip(config_graph.mentioned_blocks());
    let blocks = nodes.filter(|(node, _)| matches!(node, Node::Block(..)));
    blocks.map(|(node, on)| (node.clone(), on.iter().map(block).collect())).collect()
}
