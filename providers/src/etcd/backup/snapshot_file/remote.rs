//! Reads the revisions of snapshots on a host, by fetching only the few pages that lead to them.

use std::cell::RefCell;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::process::{Child, Command, Stdio};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use super::bolt::{Database, ReadAt};

const BLOCK_SIZE: u64 = 16_384;

/// Answers each line `BLOCK PATH` with a line that contains that block of the file.
pub const SCRIPT: &str = r#"while read -r block path; do
    dd if="$path" bs=16384 skip="$block" count=1 | base64 -w 0; echo
done"#;

/// Returns the revision of each file, or `None` if it is unreadable. `command` runs [`SCRIPT`].
pub fn revisions(mut command: Command, paths: &[String]) -> Vec<Option<u64>> {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    let Ok(child) = command.spawn() else { return Vec::new() };
    let child = RefCell::new(child);
    let revision = |path: &String| {
        let file = RemoteFile { child: &child, path, cached: RefCell::default() };
        let file = Some(file).filter(|_| !path.contains('\n'))?;
        super::revision(&Database::open(file).ok()??).ok()
    };
    let revisions = paths.iter().map(revision).collect();
    // The script exits at the end of its input.
    let _ = child.into_inner().wait_with_output();
    revisions
}

struct RemoteFile<'a> {
    child: &'a RefCell<Child>,
    path: &'a str,
    /// The number and content of the last block.
    cached: RefCell<Option<(u64, Vec<u8>)>>,
}

impl RemoteFile<'_> {
    fn fetch(&self, block: u64) -> Option<Vec<u8>> {
        let (mut child, mut line) = (self.child.borrow_mut(), String::new());
        child.stdin.as_mut()?.write_all(format!("{block} {}\n", self.path).as_bytes()).ok()?;
        BufReader::new(child.stdout.as_mut()?.take(2 * BLOCK_SIZE)).read_line(&mut line).ok()?;
        BASE64_STANDARD.decode(line.trim_end()).ok()
    }
}

impl ReadAt for RemoteFile<'_> {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        for (index, byte) in (0..).zip(buffer) {
            let at = offset.saturating_add(index);
            let (mut cached, block) = (self.cached.borrow_mut(), at / BLOCK_SIZE);
            cached.take_if(|(number, _)| *number != block);
            let fetch = || (block, self.fetch(block).unwrap_or_default());
            let found = cached.get_or_insert_with(fetch).1.get((at % BLOCK_SIZE) as usize);
            *byte = *found.ok_or(io::ErrorKind::UnexpectedEof)?;
        }
        Ok(())
    }
}
