//! Reaches a port through a session, for hosts whose sshd forbids TCP forwarding. As with
//! forwarding, the SSH user connects, and TLS ends on this machine.
//!
//! bash relays through `/dev/tcp`, because minimal hosts lack nc and socat, and etcdctl on the host
//! would be a second client.

use std::io;

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader, DuplexStream, copy, copy_buf};

use super::Child;
use crate::sh;

const MARKER: &str = "@quorate relay";
/// The session ends with its input, even while a firewall keeps the connection pending. Its output
/// ends with the connection. The script has no `!` or line break, which some login shells reject.
const SCRIPT: &str = concat!(
    r#"echo "$0"; exec 2>/dev/null; exec cat > >(exec 3<>"/dev/tcp/$1/$2" || exit; "#,
    "cat <&3 & exec >&-; cat >&3; kill $(jobs -p))"
);
const BUFFER_SIZE: usize = 128 << 10;

/// Returns the command for the login shell.
pub fn command(host: &str, port: u16) -> String {
    sh::join(["exec", "bash", "--norc", "-c", SCRIPT, MARKER, host, &port.to_string()])
}

/// Skips the output of the login, and returns the stream. It is empty if nothing listens.
pub async fn stream(mut child: Child) -> io::Result<DuplexStream> {
    let failed = || io::Error::other("sshd forbids TCP forwarding, and bash did not start");
    let mut stdin = child.stdin().take().ok_or_else(failed)?;
    let stdout = child.stdout().take().ok_or_else(failed)?;
    let mut stdout = BufReader::with_capacity(BUFFER_SIZE, stdout);
    let mut login = Vec::new();
    let mut limited = (&mut stdout).take(1 << 20);
    while !login.trim_ascii_end().ends_with(MARKER.as_bytes()) {
        let 1.. = limited.read_until(b'\n', &mut login).await? else { return Err(failed()) };
    }
    let (near, far) = tokio::io::duplex(BUFFER_SIZE);
    tokio::spawn(async move {
        let _session = child;
        let (mut requests, mut responses) = tokio::io::split(far);
        tokio::select! {
            _ = copy_buf(&mut stdout, &mut responses) => {}
            Ok(_) = copy(&mut requests, &mut stdin) => {}
        }
    });
    Ok(near)
}
