//! A minimal reader for bbolt, etcd's database format. For the layout, see
//! `internal/common/page.go`, `meta.go` and `bucket.go` in go.etcd.io/bbolt.
//!
//! The file is untrusted: every read has a bounded length and fails at the end of the file.

use std::fs::File;
use std::io::{self, ErrorKind};

const MAGIC: u32 = 0xED0C_DAED;
/// The size of a page header, a page element and a bucket header.
const HEADER_LEN: u64 = 16;
const BRANCH: u16 = 1;
const LEAF: u16 = 2;
/// The maximum key length read. Bucket names and revisions are shorter.
const MAX_KEY_LEN: usize = 64;
/// The maximum tree depth, which guards against cycles between pages.
const MAX_DEPTH: usize = 32;

/// The size of the meta record, which ends with a checksum of its other fields.
const META_LEN: usize = 64;

fn is_valid_meta(meta: &[u8; META_LEN]) -> bool {
    // FNV-1a
    let add = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    u32_at(meta, 0) == MAGIC
        && meta[..56].iter().fold(0xcbf2_9ce4_8422_2325, add) == u64_at(meta, 56)
}

/// A local or remote file with random access.
pub(super) trait ReadAt {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
}

impl ReadAt for File {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        std::os::unix::fs::FileExt::read_exact_at(self, buffer, offset)
    }
}

/// An open database.
pub(super) struct Database<F = File> {
    file: F,
    page_size: u64,
    root: Bucket,
    /// The total size of its pages, in bytes.
    pub size: u64,
}

/// The offset of a bucket's root page. Small buckets are stored inline in their parent.
#[derive(Clone, Copy)]
pub(super) struct Bucket(u64);

/// A key and the location of its value.
pub(super) struct Entry {
    pub key: Vec<u8>,
    value_at: u64,
    value_len: usize,
}

impl<F: ReadAt> Database<F> {
    /// Opens a bbolt file. Returns `None` if it is not a database.
    pub fn open(file: F) -> io::Result<Option<Self>> {
        let mut meta = [0; META_LEN];
        match file.read_exact_at(&mut meta, HEADER_LEN) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
            read => read?,
        }
        if u32_at(&meta, 0) != MAGIC {
            return Ok(None);
        }
        let page_size = u64::from(u32_at(&meta, 8));
        // bbolt alternates between two meta pages. In a file taken from a member's data directory,
        // either can be the newer one.
        let mut other = [0; META_LEN];
        if file.read_exact_at(&mut other, page_size.saturating_add(HEADER_LEN)).is_ok()
            && is_valid_meta(&other)
            && (!is_valid_meta(&meta) || u64_at(&other, 48) > u64_at(&meta, 48))
        {
            meta = other;
        }
        let root = Bucket(u64_at(&meta, 16).saturating_mul(page_size));
        let size = u64_at(&meta, 40).saturating_mul(page_size);
        Ok(Some(Database { file, page_size, root, size }))
    }

    /// Finds a top-level bucket.
    pub fn bucket(&self, name: &str) -> io::Result<Option<Bucket>> {
        let Some(entry) = self.get(self.root, name)? else { return Ok(None) };
        let header: [u8; HEADER_LEN as usize] = self.read(entry.value_at)?;
        Ok(Some(match u64_at(&header, 0) {
            0 => Bucket(entry.value_at.saturating_add(HEADER_LEN)),
            page => Bucket(page.saturating_mul(self.page_size)),
        }))
    }

    /// Finds the entry with this key.
    pub fn get(&self, bucket: Bucket, key: &str) -> io::Result<Option<Entry>> {
        let found = self.last_up_to(bucket, key.as_bytes())?;
        Ok(found.filter(|entry| entry.key == key.as_bytes()))
    }

    /// Finds the last entry whose key is less than or equal to `key`.
    pub fn last_up_to(&self, bucket: Bucket, key: &[u8]) -> io::Result<Option<Entry>> {
        let mut page = bucket.0;
        'levels: for _ in 0..MAX_DEPTH {
            let header: [u8; HEADER_LEN as usize] = self.read(page)?;
            let kind = u16_at(&header, 8);
            let count = u16_at(&header, 10);
            for index in (1..=u64::from(count)).rev() {
                let entry = self.entry(page.saturating_add(index * HEADER_LEN), kind)?;
                if *entry.key <= *key {
                    if kind == LEAF {
                        return Ok(Some(entry));
                    }
                    page = entry.value_at;
                    continue 'levels;
                }
            }
            return Ok(None);
        }
        Err(corrupt())
    }

    /// Calls `visit` with the first `limit` bytes of each value, in the order of the keys.
    pub fn scan(
        &self,
        bucket: Bucket,
        limit: usize,
        mut visit: impl FnMut(&[u8]),
    ) -> io::Result<()> {
        let mut pages = vec![bucket.0];
        let mut value = Vec::new();
        // Cycles between pages exhaust the number of elements that the file has room for.
        let mut budget = self.size / HEADER_LEN;
        while let Some(page) = pages.pop() {
            let header: [u8; HEADER_LEN as usize] = self.read(page)?;
            let kind = u16_at(&header, 8);
            let count = u64::from(u16_at(&header, 10));
            budget = budget.checked_sub(count).ok_or_else(corrupt)?;
            let entry = |index| self.entry(page.saturating_add(index * HEADER_LEN), kind);
            let entries = (1..=count).map(entry).collect::<io::Result<Vec<Entry>>>()?;
            if kind == BRANCH {
                pages.extend(entries.iter().rev().map(|child| child.value_at));
                continue;
            }
            for entry in entries {
                value.resize(entry.value_len.min(limit), 0);
                self.file.read_exact_at(&mut value, entry.value_at)?;
                visit(&value);
            }
        }
        Ok(())
    }

    /// Reads a page element. In a branch page, the value is the child page.
    fn entry(&self, at: u64, kind: u16) -> io::Result<Entry> {
        let element: [u8; HEADER_LEN as usize] = self.read(at)?;
        let part = |start| u32_at(&element, start);
        let (position, key_len, value_len) = match kind {
            BRANCH => (part(0), part(4), 0),
            LEAF => (part(4), part(8), part(12)),
            _ => return Err(corrupt()),
        };
        let key_at = at.saturating_add(position.into());
        let value_at = match kind {
            BRANCH => u64_at(&element, 8).saturating_mul(self.page_size),
            _ => key_at.saturating_add(key_len.into()),
        };
        let key = self.bytes(key_at, key_len as usize)?;
        Ok(Entry { key, value_at, value_len: value_len as usize })
    }

    /// Reads the value of an entry, which must be short.
    pub fn value(&self, entry: &Entry) -> io::Result<Vec<u8>> {
        self.bytes(entry.value_at, entry.value_len)
    }

    fn bytes(&self, at: u64, len: usize) -> io::Result<Vec<u8>> {
        let mut bytes = [0; MAX_KEY_LEN];
        let bytes = bytes.get_mut(..len).ok_or_else(corrupt)?;
        self.file.read_exact_at(bytes, at)?;
        Ok(bytes.to_vec())
    }

    fn read<const N: usize>(&self, at: u64) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.file.read_exact_at(&mut bytes, at)?;
        Ok(bytes)
    }
}

fn corrupt() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "it contains invalid pages")
}

/// Returns the `N` bytes of an integer. bbolt uses native byte order, assumed to be little-endian.
fn number<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    bytes.get(at..at + N).and_then(|bytes| bytes.try_into().ok()).unwrap_or([0; N])
}

fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_le_bytes(number(bytes, at))
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(number(bytes, at))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(number(bytes, at))
}
