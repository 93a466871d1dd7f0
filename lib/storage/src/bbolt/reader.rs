//! Walks the trees of a file, one page at a time.
//!
//! A file begins with two *meta pages*, and the valid one with the newer transaction counts. It
//! names the root of a B+ tree whose entries are the *buckets*. Each bucket is a tree of its own.
//!
//! A page of a tree has a header, then a header for each of its *elements*, and then their keys and
//! values. The elements of a branch are its children, and those of a leaf are entries. A page that
//! is too small for its elements continues in the pages after it, its *overflow*.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

use bytes::Bytes;

use super::BboltError;
use super::format::{
    BRANCH, BUCKET, ELEMENT_BYTES, HEADER_BYTES, Header, LEAF, META_PAGES, Meta, NO_FLAGS, PAGE_BYTES_MAX,
    PAGE_BYTES_MIN, has_magic, u32_at, u64_at,
};

/// The most bytes that a page may have with those that continue it. Only a page of one or two large
/// values is longer than a few thousand bytes.
const LONG_PAGE_BYTES_MAX: u64 = 256 << 20;
/// Branches have two children at least, so no tree is deeper.
const DEPTH_MAX: usize = 64;
/// The bytes at the start of a bucket's value. A page that is stored within the value follows them.
const BUCKET_HEADER_BYTES: usize = 16;
/// The offset of the child's page number within the header of a branch's element.
const CHILD_AT: usize = 8;

/// Bytes that can be read at any offset.
pub trait ReadAt {
    /// How many there are.
    ///
    /// # Errors
    /// When the file system fails.
    fn bytes(&self) -> io::Result<u64>;

    /// Fills `buffer` with the bytes from `offset` on.
    ///
    /// # Errors
    /// When the file system fails, or the end is reached before.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
}

impl ReadAt for File {
    fn bytes(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.read_exact_at(buffer, offset)
    }
}

impl ReadAt for [u8] {
    fn bytes(&self) -> io::Result<u64> {
        Ok(self.len() as u64)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let from = usize::try_from(offset).ok().and_then(|offset| self.get(offset..));
        let found = from.and_then(|rest| rest.get(..buffer.len())).ok_or(io::ErrorKind::UnexpectedEof)?;
        buffer.copy_from_slice(found);
        Ok(())
    }
}

/// A file that is being read.
#[derive(Debug)]
pub struct Reader<'f, F: ?Sized> {
    file: &'f F,
    meta: Meta,
}

impl<'f, F: ReadAt + ?Sized> Reader<'f, F> {
    /// Reads the meta pages.
    ///
    /// # Errors
    /// When it is not a bbolt file, or is cut off.
    pub fn open(file: &'f F) -> Result<Self, BboltError> {
        let found = file.bytes().map_err(|source| BboltError::Read { offset: 0, source })?;
        let first = read(file, found, 0, PAGE_BYTES_MIN.into())?;

        // The first meta page gives the position of the second. If the first is damaged, the second
        // is found where its own page size puts it.
        let first_meta = Meta::decode_page(&first);
        let sizes: Vec<u32> = match first_meta {
            Some(meta) => vec![meta.page_bytes],
            None => (PAGE_BYTES_MIN.ilog2()..=PAGE_BYTES_MAX.ilog2()).map(|shift| 1 << shift).collect(),
        };
        let mut newest = first_meta;
        for size in sizes {
            let page = read(file, found, size.into(), PAGE_BYTES_MIN.into())?;
            let second = Meta::decode_page(&page).filter(|meta| meta.page_bytes == size);
            // Of the valid meta pages, the one with the higher transaction stays.
            newest = newest.into_iter().chain(second).max_by_key(|meta| meta.transaction);
        }

        let Some(meta) = newest else {
            return Err(if has_magic(&first) { BboltError::Meta } else { BboltError::NotBbolt });
        };
        let reader = Self { file, meta };
        let expected = reader.pages_bytes();
        if expected > found {
            return Err(BboltError::Truncated { expected, found });
        }
        Ok(reader)
    }

    /// The length of all pages. A snapshot of etcd has a hash behind them.
    pub fn pages_bytes(&self) -> u64 {
        self.meta.pages * u64::from(self.meta.page_bytes)
    }

    /// The number of the last transaction. It rises with every change of the file.
    pub fn transaction(&self) -> u64 {
        self.meta.transaction
    }

    /// The names of all buckets, in order.
    ///
    /// # Errors
    /// When a page is damaged or cannot be read.
    pub fn names(&self) -> Result<Vec<Bytes>, BboltError> {
        self.root()?.map(|element| element.map(|(name, _)| name)).collect()
    }

    /// The entries of a bucket, in order; none if it does not exist.
    ///
    /// # Errors
    /// When a page is damaged or cannot be read.
    pub fn bucket(&self, name: &[u8]) -> Result<Bucket<'_, F>, BboltError> {
        let mut buckets = self.root()?;
        while let Some(element) = buckets.next() {
            let (found, value) = element?;
            if found == name {
                return self.open_bucket(&value, || buckets.damage("a bucket's value is too short"));
            }
        }
        Ok(Bucket::new(self, NO_FLAGS))
    }

    /// The entries of a bucket from the page on where `key` is or would be. So some smaller keys
    /// may come first.
    ///
    /// # Errors
    /// When a page is damaged or cannot be read.
    pub fn bucket_near(&self, name: &[u8], key: &[u8]) -> Result<Bucket<'_, F>, BboltError> {
        let mut bucket = self.bucket(name)?;
        while let Some(page) = bucket.path.last_mut().filter(|page| page.header.kind == BRANCH) {
            let child = page.skip_to(key).ok_or_else(|| bucket.damage("it is too short for its elements"))?;
            bucket.enter(child)?;
        }
        Ok(bucket)
    }

    /// The tree of buckets, whose entries are their names and values.
    fn root(&self) -> Result<Bucket<'_, F>, BboltError> {
        let mut root = Bucket::new(self, BUCKET);
        root.enter(self.meta.root)?;
        Ok(root)
    }

    /// Opens the bucket with this value, which is the number of its root and a number that etcd
    /// does not use. If the root is 0, the bucket's only page follows within the value.
    fn open_bucket(
        &self,
        value: &Bytes,
        damage: impl Fn() -> BboltError,
    ) -> Result<Bucket<'_, F>, BboltError> {
        if value.len() < BUCKET_HEADER_BYTES {
            return Err(damage());
        }
        let mut bucket = Bucket::new(self, NO_FLAGS);
        match u64_at(value, 0).ok_or_else(&damage)? {
            0 => {
                let bytes = value.slice(BUCKET_HEADER_BYTES..);
                let header = Header::decode(&bytes).filter(|header| header.kind == LEAF);
                let header = header.ok_or_else(&damage)?;
                bucket.path.push(Page { header, bytes, next: 0 });
            }
            root => bucket.enter(root)?,
        }
        Ok(bucket)
    }

    fn damage(&self, page: u64, found: impl Into<String>) -> BboltError {
        let offset = page.saturating_mul(self.meta.page_bytes.into());
        BboltError::Page { page, offset, found: found.into() }
    }

    /// Reads a page of a tree, with those that continue it.
    fn page(&self, number: u64) -> Result<Page, BboltError> {
        let page_bytes = u64::from(self.meta.page_bytes);
        if !(META_PAGES..self.meta.pages).contains(&number) {
            let last = self.meta.pages.saturating_sub(1);
            return Err(self.damage(number, format!("the file has pages {META_PAGES} to {last}")));
        }

        let offset = number * page_bytes;
        let failed = |source| BboltError::Read { offset, source };
        let mut bytes = vec![0; page_bytes as usize];
        self.file.read_at(&mut bytes, offset).map_err(failed)?;

        let header = Header::decode(&bytes).ok_or_else(|| self.damage(number, "it has no header"))?;
        if header.number != number {
            return Err(self.damage(number, format!("it says that it is page {}", header.number)));
        }
        if ![LEAF, BRANCH].contains(&header.kind) {
            return Err(self.damage(number, format!("it is of kind {:#x}, not of a tree", header.kind)));
        }
        let pages = u64::from(header.overflow) + 1;
        if pages > self.meta.pages - number || pages * page_bytes > LONG_PAGE_BYTES_MAX {
            return Err(self.damage(number, format!("it says that it is {pages} pages long")));
        }

        if pages > 1 {
            bytes.resize((pages * page_bytes) as usize, 0);
            let rest = &mut bytes[page_bytes as usize..];
            self.file.read_at(rest, offset + page_bytes).map_err(failed)?;
        }
        Ok(Page { header, bytes: bytes.into(), next: 0 })
    }
}

/// Up to `bytes` bytes; fewer at the end of the file, and none behind it.
fn read<F: ReadAt + ?Sized>(
    file: &F,
    file_bytes: u64,
    offset: u64,
    bytes: u64,
) -> Result<Vec<u8>, BboltError> {
    let offset = offset.min(file_bytes);
    let mut buffer = vec![0; bytes.min(file_bytes - offset) as usize];
    file.read_at(&mut buffer, offset).map_err(|source| BboltError::Read { offset, source })?;
    Ok(buffer)
}

/// A page on the path from the root to the next entry.
struct Page {
    header: Header,
    bytes: Bytes,
    /// The next element.
    next: usize,
}

impl Page {
    /// Takes the last child of a branch whose first key is at most `key`, or else the first child.
    /// Returns its page number, or `None` if the branch is malformed. A branch's element has the
    /// position and the length of the child's first key, and the child's number.
    fn skip_to(&mut self, key: &[u8]) -> Option<u64> {
        let mut child = None;
        while self.next < usize::from(self.header.count) {
            let header_at = HEADER_BYTES + self.next * ELEMENT_BYTES;
            let key_position = u32_at(&self.bytes, header_at)? as usize;
            let key_bytes = u32_at(&self.bytes, header_at + 4)? as usize;
            let key_at = header_at.checked_add(key_position)?;
            let first = self.bytes.get(key_at..)?.get(..key_bytes)?;
            if child.is_some() && first > key {
                break;
            }
            child = Some(u64_at(&self.bytes, header_at + CHILD_AT)?);
            self.next += 1;
        }
        child
    }

    /// The leaf's element whose header is at `header_at`; `None` if it ends beyond the page.
    fn entry(&self, header_at: usize) -> Option<LeafElement> {
        let flags = u32_at(&self.bytes, header_at)?;
        let key_position = u32_at(&self.bytes, header_at + 4)? as usize;
        let key_bytes = u32_at(&self.bytes, header_at + 8)? as usize;
        let value_bytes = u32_at(&self.bytes, header_at + 12)? as usize;

        // The position of the key is counted from the element's header.
        let key_at = header_at.checked_add(key_position)?;
        let value_at = key_at.checked_add(key_bytes)?;
        let end = value_at.checked_add(value_bytes)?;
        if end > self.bytes.len() {
            return None;
        }
        Some(LeafElement {
            flags,
            key: self.bytes.slice(key_at..value_at),
            value: self.bytes.slice(value_at..end),
        })
    }
}

struct LeafElement {
    flags: u32,
    key: Bytes,
    value: Bytes,
}

/// The entries of a bucket in the order of their keys. It ends after the first error.
pub struct Bucket<'r, F: ?Sized> {
    reader: &'r Reader<'r, F>,
    /// The flags that all elements must have.
    flags: u32,
    /// The pages from the root down to the next entry. It is empty at the end.
    path: Vec<Page>,
    /// How many pages the tree may still have. A walk that needs more pages than the file has runs
    /// in a circle.
    pages_left: u64,
    /// The key that was returned last. The next one must be greater.
    last: Option<Bytes>,
}

impl<'r, F: ReadAt + ?Sized> Bucket<'r, F> {
    fn new(reader: &'r Reader<'r, F>, flags: u32) -> Self {
        Self { reader, flags, path: Vec::new(), pages_left: reader.meta.pages, last: None }
    }

    /// Descends into the page with this number.
    fn enter(&mut self, number: u64) -> Result<(), BboltError> {
        let page = self.reader.page(number)?;
        let pages = u64::from(page.header.overflow) + 1;
        if self.path.len() >= DEPTH_MAX || pages > self.pages_left {
            return Err(self.reader.damage(number, "the pages of its tree form a circle"));
        }
        self.pages_left -= pages;
        self.path.push(page);
        Ok(())
    }

    /// An error about the page that is being read.
    fn damage(&self, found: &str) -> BboltError {
        self.reader.damage(self.path.last().map_or(0, |page| page.header.number), found)
    }

    fn advance(&mut self) -> Result<Option<(Bytes, Bytes)>, BboltError> {
        loop {
            let Some(page) = self.path.last_mut() else { return Ok(None) };
            if page.next >= usize::from(page.header.count) {
                self.path.pop();
                continue;
            }
            let header_at = HEADER_BYTES + page.next * ELEMENT_BYTES;
            page.next += 1;
            if page.header.kind == BRANCH {
                let child = u64_at(&page.bytes, header_at + CHILD_AT);
                let child = child.ok_or_else(|| self.damage("it is too short for its elements"))?;
                self.enter(child)?;
                continue;
            }

            let entry = page.entry(header_at);
            let LeafElement { flags, key, value } =
                entry.ok_or_else(|| self.damage("an element lies beyond the end of the page"))?;
            if flags != self.flags {
                return Err(self.damage("it has a bucket where an entry should be, or the reverse"));
            }
            if self.last.as_ref().is_some_and(|last| *last >= key) {
                return Err(self.damage("its keys are out of order"));
            }
            // A copy: the last key must not keep the whole page in memory.
            self.last = Some(Bytes::copy_from_slice(&key));
            return Ok(Some((key, value)));
        }
    }
}

impl<F: ReadAt + ?Sized> Iterator for Bucket<'_, F> {
    type Item = Result<(Bytes, Bytes), BboltError>;

    fn next(&mut self) -> Option<Self::Item> {
        let next = self.advance().transpose();
        if matches!(next, Some(Err(_))) {
            self.path.clear();
        }
        next
    }
}
