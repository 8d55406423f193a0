//! Inspects snapshots on a host, by fetching only the few pages that lead to their revisions.
//! `etcdutl snapshot status` would read the whole file, and is missing on many hosts.

use std::cell::RefCell;
use std::io::{self, BufRead as _, Read as _, Write as _};
use std::process::{Child, Stdio};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use quorate_engine::digest::sha256_hex;
use quorate_engine::world::Host;
use quorate_transport::{Hosts, ScriptOutput, sh};

use super::bolt::{Database, ReadAt};
use super::{CHECKSUM_LEN, SECTOR, Snapshot, timestamp_in_name};

const BLOCK_SIZE: u64 = 16_384;

/// Answers each line `BLOCK PATH` with a line that contains that block of the file.
const SCRIPT: &str = r#"while read -r block path; do
    dd if="$path" bs=16384 skip="$block" count=1 | base64 -w 0; echo
done"#;

/// Returns the revision of each file, or `None` if it is unreadable.
pub async fn revisions(hosts: &Hosts, host: &Host, paths: &[String]) -> Vec<Option<u64>> {
    read(hosts, host, paths, |database| super::revision(database).ok()).await
}

/// Describes a snapshot that stays on its host. Its checksum is not verified. Returns `None` if the
/// file is not a readable database.
///
/// A file without a checksum is not hashed either, because the cluster is down while a survivor's
/// database is inspected. Its `sha256` then covers only its size and revision.
pub async fn inspect(hosts: &Hosts, host: &Host, path: &str) -> Option<Snapshot> {
    let details = |database: &Database<RemoteFile<'_>>| {
        Some((super::revision(database).ok()?, super::version(database).ok()?, database.size))
    };
    let (revision, version, used) =
        read(hosts, host, &[path.to_owned()], details).await.pop()??;
    let file = sh::quote(path);
    let script = format!(
        "s=$(stat -Lc %s -- {file}) && echo $s && \
         if [ $((s % {SECTOR})) = {CHECKSUM_LEN} ]; then sha256sum <{file}; fi"
    );
    let (mut child, out) = hosts.spawn(host, &script, [Stdio::null(), Stdio::null()]).await.ok()?;
    let text = io::read_to_string(out.take(200)).ok()?;
    child.wait().ok().filter(|status| status.success())?;
    let mut words = text.split_whitespace();
    let size = words.next()?.parse().ok().filter(|size| *size >= used)?;
    let sha256 = words.next().filter(|word| word.bytes().all(|byte| byte.is_ascii_hexdigit()));
    Some(Snapshot {
        name: format!("{host}:{path}"),
        path: path.into(),
        host: Some(host.clone()),
        size,
        sha256: sha256.map_or(sha256_hex(format!("{size} {revision}").as_bytes()), str::to_owned),
        revision,
        saved: timestamp_in_name(path.as_ref()),
        has_checksum: sha256.is_some(),
        version,
    })
}

/// Opens each file over one connection. Blocks the calling thread.
async fn read<T>(
    hosts: &Hosts,
    host: &Host,
    paths: &[String],
    read: impl Fn(&Database<RemoteFile<'_>>) -> Option<T>,
) -> Vec<Option<T>> {
    let child = hosts.spawn(host, SCRIPT, [Stdio::piped(), Stdio::null()]).await;
    let Ok(child) = child.map(RefCell::new) else { return Vec::new() };
    let read_file = |path: &String| {
        // Each request to the script is one line.
        if path.contains('\n') {
            return None;
        }
        let file = RemoteFile { child: &child, path, cached: RefCell::default() };
        read(&Database::open(file).ok()??)
    };
    let results = paths.iter().map(read_file).collect();
    // The script exits at the end of its input.
    let (mut process, _output) = child.into_inner();
    let _ = process.wait();
    results
}

struct RemoteFile<'a> {
    child: &'a RefCell<(Child, ScriptOutput)>,
    path: &'a str,
    /// The number and content of the last block.
    cached: RefCell<Option<(u64, Vec<u8>)>>,
}

impl RemoteFile<'_> {
    fn fetch(&self, block: u64) -> Option<Vec<u8>> {
        let (child, output) = &mut *self.child.borrow_mut();
        let mut line = String::new();
        child.stdin.as_mut()?.write_all(format!("{block} {}\n", self.path).as_bytes()).ok()?;
        output.take(2 * BLOCK_SIZE).read_line(&mut line).ok()?;
        BASE64_STANDARD.decode(line.trim_end()).ok()
    }
}

impl ReadAt for RemoteFile<'_> {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        for (index, byte) in (0..).zip(buffer) {
            let position = offset.saturating_add(index);
            let block = position / BLOCK_SIZE;
            let mut cached = self.cached.borrow_mut();
            cached.take_if(|(number, _)| *number != block);
            let fetch = || (block, self.fetch(block).unwrap_or_default());
            let (_, content) = cached.get_or_insert_with(fetch);
            let found = content.get((position % BLOCK_SIZE) as usize);
            *byte = *found.ok_or(io::ErrorKind::UnexpectedEof)?;
        }
        Ok(())
    }
}
