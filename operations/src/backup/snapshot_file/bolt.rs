//! A minimal reader for bbolt, etcd's database format. For the layout, see
//! `internal/common/page.go`, `meta.go` and `bucket.go` in go.etcd.io/bbolt.
//!
//! The file is untrusted: every read has a bounded length and fails at the end of the file. The
//! fuzz target includes this file by its path, so it imports nothing from this crate.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::Range;

const MAGIC: u32 = 0xED0C_DAED;
/// The size of a page header, a page element and a bucket header.
const HEADER_LEN: u64 = 16;
const BRANCH: u16 = 1;
const LEAF: u16 = 2;
/// The maximum key length read. Bucket names and revisions are shorter.
const MAX_KEY_LEN: usize = 64;
/// The maximum tree depth, which guards against cycles between pages.
const MAX_DEPTH: usize = 32;

/// How much of a page the first read fetches: all of a page that has no large value.
const FIRST_READ_LEN: u64 = 4096;
/// The page size of nearly all databases, which is that of the machine that created them.
const USUAL_PAGE_LEN: u64 = 4096;
/// No real page is smaller, so a file has room for only so many.
const MIN_PAGE_LEN: u64 = 512;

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
pub(super) struct Bucket(pub u64);

/// A page that has been read.
pub(super) struct Page {
    /// The offsets of the children of a branch page.
    pub children: Vec<u64>,
    /// The size that it takes in the file, in bytes.
    pub allocated: u64,
}

/// The buffers for reading one page after another.
#[derive(Default)]
pub(super) struct Buffers {
    page: Vec<u8>,
    elements: Vec<Element>,
}

/// A key and the location of its value.
pub(super) struct Entry {
    pub key: Vec<u8>,
    value_at: u64,
    value_len: usize,
}

/// An element of a page. The ranges are relative to the start of the element.
struct Element {
    key: Range<u64>,
    /// Empty in a branch page.
    value: Range<u64>,
    /// The number of the child page. `None` in a leaf page.
    child: Option<u64>,
}

impl Element {
    fn parse(bytes: &[u8], kind: u16) -> io::Result<Element> {
        let field = |start| u64::from(u32_at(bytes, start));
        let (position, key_len, value_len, child) = match kind {
            BRANCH => (field(0), field(4), 0, Some(u64_at(bytes, 8))),
            LEAF => (field(4), field(8), field(12), None),
            _ => return Err(corrupt()),
        };
        let key_end = position + key_len;
        Ok(Element { key: position..key_end, value: key_end..key_end + value_len, child })
    }
}

impl<F: ReadAt> Database<F> {
    /// Returns the file that the database is in.
    pub fn file(&self) -> &F {
        &self.file
    }

    /// Opens a bbolt file. Returns `None` if it is not a database.
    pub fn open(file: F) -> io::Result<Option<Self>> {
        let mut meta = [0; META_LEN];
        match file.read_exact_at(&mut meta, HEADER_LEN) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
            read => read?,
        }
        if u32_at(&meta, 0) != MAGIC {
            // The first page may be damaged. bbolt then looks for the second too.
            let is_read = file.read_exact_at(&mut meta, USUAL_PAGE_LEN + HEADER_LEN).is_ok();
            if !is_read || !is_valid_meta(&meta) {
                return Ok(None);
            }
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
            if kind != BRANCH && kind != LEAF {
                return Err(self.invalid_page(page));
            }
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

    /// Calls `visit` with each key and value, in the order of the pages. Returns the size of those
    /// pages in bytes.
    ///
    /// Time and memory are proportional to [`Database::size`], which the caller has compared with
    /// the length of the file.
    pub fn scan(
        &self,
        bucket: Bucket,
        mut visit: impl FnMut(&[u8], &[u8]) -> io::Result<()>,
    ) -> io::Result<u64> {
        let mut pending = vec![bucket.0];
        let mut buffers = Buffers::default();
        let mut unvisited = self.size;
        let mut used: u64 = 0;
        while let Some(offset) = pending.pop() {
            let page = self.visit_page(offset, &mut buffers, &mut visit)?;
            // A valid tree has each page once, so cycles and shared pages use up the file's size.
            unvisited = unvisited.checked_sub(page.allocated).ok_or_else(corrupt)?;
            used = used.saturating_add(page.allocated);
            pending.extend(page.children.into_iter().rev());
        }
        Ok(used)
    }

    /// Reads the page at `offset`, and calls `visit` with each key and value if it is a leaf.
    pub fn visit_page(
        &self,
        offset: u64,
        Buffers { page, elements }: &mut Buffers,
        mut visit: impl FnMut(&[u8], &[u8]) -> io::Result<()>,
    ) -> io::Result<Page> {
        let length =
            self.read_page(offset, page, elements).map_err(|error| match error.kind() {
                ErrorKind::InvalidData => self.invalid_page(offset),
                _ => error,
            })?;
        let allocated = length.max(MIN_PAGE_LEN).checked_next_multiple_of(self.page_size);
        let allocated = allocated.ok_or_else(corrupt)?;
        for (index, element) in (1..).zip(&*elements) {
            if element.child.is_none() {
                let start = index * HEADER_LEN;
                visit(part(page, start, &element.key)?, part(page, start, &element.value)?)?;
            }
        }
        let children = elements.iter().filter_map(|element| element.child);
        let children = children.map(|child| child.saturating_mul(self.page_size)).collect();
        Ok(Page { children, allocated })
    }

    /// Returns the number of the page that has the byte at `offset`.
    pub fn page_number(&self, offset: u64) -> u64 {
        offset.checked_div(self.page_size).unwrap_or_default()
    }

    /// Returns the size of a page in bytes, even if the file claims an impossible one.
    pub fn page_len(&self) -> u64 {
        self.page_size.max(MIN_PAGE_LEN)
    }

    /// Returns true if the bytes at `offset` have the header of the page that belongs there. The
    /// middle of a large value has not.
    pub fn has_page_at(&self, offset: u64) -> bool {
        let header = self.read::<8>(offset);
        header.is_ok_and(|header| u64_at(&header, 0) == self.page_number(offset))
    }

    fn invalid_page(&self, offset: u64) -> io::Error {
        let why = format!("its page {} is invalid", self.page_number(offset));
        io::Error::new(ErrorKind::InvalidData, why)
    }

    /// Reads a page and its elements into the two buffers, and returns the length of its content.
    /// That length comes from the elements, because an inline bucket does not fill a page.
    fn read_page(
        &self,
        offset: u64,
        page: &mut Vec<u8>,
        elements: &mut Vec<Element>,
    ) -> io::Result<u64> {
        page.clear();
        elements.clear();
        let rest_of_file = self.size.saturating_sub(offset);
        self.extend(page, offset, rest_of_file.clamp(HEADER_LEN, FIRST_READ_LEN))?;
        let kind = u16_at(page, 8);
        if kind != BRANCH && kind != LEAF {
            return Err(corrupt());
        }
        let count = u64::from(u16_at(page, 10));
        let mut length = (count + 1) * HEADER_LEN;
        self.extend(page, offset, length)?;
        for index in 1..=count {
            let start = index * HEADER_LEN;
            let element = Element::parse(part(page, start, &(0..HEADER_LEN))?, kind)?;
            // Elements that overlap could make a small file yield any amount of data.
            if start + element.key.start < length {
                return Err(corrupt());
            }
            length = start + element.value.end;
            elements.push(element);
        }
        self.extend(page, offset, length)?;
        Ok(length)
    }

    /// Reads more of the page at `offset`, until `page` has at least `length` bytes.
    fn extend(&self, page: &mut Vec<u8>, offset: u64, length: u64) -> io::Result<()> {
        if offset.saturating_add(length) > self.size {
            return Err(corrupt());
        }
        let known = page.len();
        let length = usize::try_from(length).map_err(|_| corrupt())?;
        if length <= known {
            return Ok(());
        }
        page.resize(length, 0);
        self.file.read_exact_at(&mut page[known..], offset + known as u64)
    }

    /// Reads a page element. In a branch page, the value is the child page.
    fn entry(&self, offset: u64, kind: u16) -> io::Result<Entry> {
        let bytes: [u8; HEADER_LEN as usize] = self.read(offset)?;
        let Element { key, value, child } = Element::parse(&bytes, kind)?;
        let value_at = match child {
            Some(child) => child.saturating_mul(self.page_size),
            None => offset.saturating_add(value.start),
        };
        let key = self.bytes(offset.saturating_add(key.start), (key.end - key.start) as usize)?;
        Ok(Entry { key, value_at, value_len: (value.end - value.start) as usize })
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

/// Returns a range of a page, relative to `start`.
fn part<'p>(page: &'p [u8], start: u64, range: &Range<u64>) -> io::Result<&'p [u8]> {
    page.get((start + range.start) as usize..(start + range.end) as usize).ok_or_else(corrupt)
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
