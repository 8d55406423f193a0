//! Runs `etcdctl` or `etcdutl` on a member's host.

use std::process::Stdio;
use std::time::Duration;

use quorate_engine::value::Value;
use quorate_engine::world::WorldError;
use quorate_engine::world::timeout::{HELP, scaled};
use quorate_transport::path::parent;
use quorate_transport::script::{HEAD, PATHS};
use quorate_transport::services::Caller;
use quorate_transport::{error, sh};
use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt as _;

use crate::attrs;

/// The time limit for reading a database of several gigabytes.
const TIMEOUT: Duration = Duration::from_secs(1800);

/// Where a member's tools are: in its image, or beside its binary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tools {
    directory: String,
    image: String,
}

impl Tools {
    /// Returns the tools for a member with these attributes.
    pub fn of(member: &Value) -> Tools {
        let directory = attrs::text(member, "binary").map_or("/usr/local/bin", parent).to_owned();
        Tools { directory, image: attrs::text(member, "image").unwrap_or_default().to_owned() }
    }

    /// Returns a script that passes the path of a tool to the function `run` in `definitions`.
    pub fn script(&self, tool: &str, definitions: &str) -> String {
        let directory = sh::quote(&self.directory);
        let image = sh::quote(&self.image);
        let find = include_str!("tool.sh");
        format!("tool={tool} directory={directory} image={image}\n{definitions}\n{PATHS}{find}")
    }
}

/// Runs a script with this input. Returns its last messages if it exits with an error.
pub(super) async fn run(
    caller: &Caller,
    script: &str,
    input: &str,
) -> Result<Option<String>, WorldError> {
    let command = caller.batcher.machine.command(&format!("{HEAD}{script}")).await?;
    let mut command = tokio::process::Command::from(command);
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true);
    let output = async {
        let mut child = command.spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            stdin.write_all(input.as_bytes()).await?;
        }
        tokio::time::timeout(scaled(TIMEOUT), child.wait_with_output()).await?
    };
    let failed =
        |why| error::world("Cannot run a command", format!("{}: {why}.", caller.host), HELP);
    let output = output.await.map_err(failed)?;
    if output.status.success() {
        return Ok(None);
    }
    Ok(Some(error::last_lines(&String::from_utf8_lossy(&output.stderr))))
}
