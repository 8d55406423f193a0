//! Compresses large executables for their upload, which leaves about a third of their size.
//!
//! SSH's own compression would repeat the work for each host, at a much slower level, and would
//! apply to snapshots too. Other files are never compressed, because their temporary copy could be
//! secret, or have gigabytes.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read as _};
use std::os::unix::fs::FileExt as _;
use std::sync::{Arc, Mutex, PoisonError};

use flate2::Compression;
use flate2::write::GzEncoder;
use quorate_engine::world::{Content, LocalFile, Op, join_all};
use tokio::sync::OnceCell;

/// A smaller file is not worth the round trip that looks for gzip on the host.
const MIN_SIZE: u64 = 1 << 20;

/// A file in the format of gzip. It has no name, and so disappears when Quorate exits.
#[derive(Debug)]
pub(crate) struct CompressedFile {
    file: File,
    /// Its size in bytes.
    pub size: u64,
}

/// Compressed files, by the SHA-256 of the original.
pub(crate) type CompressedFiles = BTreeMap<String, Arc<CompressedFile>>;

type Slot = Arc<OnceCell<Option<Arc<CompressedFile>>>>;

/// Compresses each file once for all hosts.
#[derive(Debug, Default)]
pub(crate) struct Compressor(Mutex<BTreeMap<String, Slot>>);

/// Returns the file that a step uploads, if it should be compressed.
pub(crate) fn candidate(op: &Op) -> Option<&LocalFile> {
    let Op::WriteFile { content: Content::File(file), mode, .. } = op else { return None };
    let is_public_executable = mode & 0o005 == 0o005;
    (is_public_executable && file.size >= MIN_SIZE).then_some(file)
}

impl Compressor {
    /// Leaves out a file that cannot be compressed, as when `TMPDIR` is full. It is sent as it is.
    pub async fn compress(&self, files: &[&LocalFile]) -> CompressedFiles {
        let results = files.iter().map(async |file| {
            let slot = self.slot(file);
            let original = LocalFile::clone(file);
            let compress = async || {
                let result = tokio::task::spawn_blocking(move || CompressedFile::of(&original));
                result.await.ok()?.ok().map(Arc::new)
            };
            Some((file.sha256.clone(), slot.get_or_init(compress).await.clone()?))
        });
        join_all(results).await.into_iter().flatten().collect()
    }

    fn slot(&self, file: &LocalFile) -> Slot {
        let mut slots = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        slots.entry(file.sha256.clone()).or_default().clone()
    }
}

impl CompressedFile {
    /// The host verifies the checksum of what it unpacks, so a changed `original` is noticed.
    fn of(original: &LocalFile) -> io::Result<CompressedFile> {
        let file = tempfile::tempfile()?;
        let mut encoder = GzEncoder::new(BufWriter::new(&file), Compression::fast());
        let content = File::open(&original.path)?.take(original.size);
        io::copy(&mut BufReader::with_capacity(1 << 18, content), &mut encoder)?;
        encoder.finish()?.into_inner()?;
        Ok(CompressedFile { size: file.metadata()?.len(), file })
    }

    /// Reads from an offset, so that several uploads can share the file. It was just written, and
    /// is in the page cache.
    pub fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }
}
