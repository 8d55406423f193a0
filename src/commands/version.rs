//! The command `quorate version`.

use std::env::consts;

use clap::Args as ClapArgs;
use serde_json::json;

use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::view::json::TERRAFORM;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Arguments of `version`.
#[derive(Clone, Copy, Debug, ClapArgs)]
pub struct VersionArgs {
    /// Print JSON with the same fields as "terraform version -json".
    #[arg(long)]
    pub json: bool,
}

/// Prints the version.
pub fn run(context: &mut Context, args: VersionArgs) -> Result<Exit, Stop> {
    if args.json {
        context.ui.line(format_args!("{:#}", document()))?;
    } else {
        context.ui.line(format_args!("Quorate v{VERSION}"))?;
    }
    Ok(Exit::Success)
}

/// Includes a Terraform version, which tools use to decide how to parse the other JSON output.
fn document() -> serde_json::Value {
    json!({
        "quorate_version": VERSION,
        "terraform_version": TERRAFORM,
        "platform": format!("{}_{}", consts::OS, architecture()),
        "provider_selections": {},
        "terraform_outdated": false,
    })
}

/// Returns the architecture as Go names it.
fn architecture() -> &'static str {
    match consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}
