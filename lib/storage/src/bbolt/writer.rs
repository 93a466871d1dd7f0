//! Writes a file from its beginning to its end.
//!
//! Entries arrive in order, so each tree is built from its leaves up. A page is written as soon as
//! it is full, and its first key and its number become an element of the level above.
//!
//! The file has the meta pages, an empty list of free pages, and then the trees: one for each
//! bucket, and one of the buckets' names and roots. The meta pages come first, but name the root of
//! that last tree and the number of pages. So all pages are built twice, and the first pass only
//! counts them.

use bytes::Bytes;

use super::format::{
    BRANCH, BUCKET, ELEMENT_BYTES, FREE_LIST, HEADER_BYTES, Header, LEAF, META_PAGES, Meta, NO_FLAGS,
    PAGE_BYTES,
};

/// The page after the meta pages has the list of free pages, which is empty.
const FREE_LIST_PAGE: u64 = META_PAGES;
/// The pages before the first tree.
const FIRST_PAGES: u64 = FREE_LIST_PAGE + 1;

/// Passes a file to `write`, page by page. `fill` adds the buckets and their entries. It is called
/// twice, and must add the same both times.
///
/// # Errors
/// The errors of `fill` and `write`.
pub fn write<E>(
    mut fill: impl FnMut(&mut Buckets<'_, E>) -> Result<(), E>,
    mut write: impl FnMut(Bytes) -> Result<(), E>,
) -> Result<(), E> {
    let mut discard = |_: Bytes| Ok(());
    let mut buckets = Buckets::new(&mut discard);
    fill(&mut buckets)?;
    let (root, pages) = buckets.finish()?;

    for number in 0..META_PAGES {
        let page_bytes = PAGE_BYTES as u32;
        let meta = Meta { page_bytes, root, free_list: FREE_LIST_PAGE, pages, transaction: number };
        write(meta.encode_page(number).into())?;
    }

    let free_list = Header { number: FREE_LIST_PAGE, kind: FREE_LIST, count: 0, overflow: 0 };
    let mut page = free_list.encode().to_vec();
    page.resize(PAGE_BYTES, 0);
    write(page.into())?;

    let mut buckets = Buckets::new(&mut write);
    fill(&mut buckets)?;
    let written = buckets.finish()?;
    assert_eq!(written, (root, pages), "expected the same content both times");
    Ok(())
}

/// Takes the buckets of a file.
pub struct Buckets<'w, E> {
    pages: Pages<'w, E>,
    /// The tree of buckets, which gets an entry for each finished bucket.
    buckets: Tree,
    /// The bucket that takes entries, with its name.
    open: Option<(Bytes, Tree)>,
}

impl<'w, E> Buckets<'w, E> {
    fn new(write: &'w mut dyn FnMut(Bytes) -> Result<(), E>) -> Self {
        Self { pages: Pages { next: FIRST_PAGES, write }, buckets: Tree::new(BUCKET), open: None }
    }

    /// Begins the next bucket. Names must ascend.
    ///
    /// # Errors
    /// When a page cannot be written.
    pub fn begin(&mut self, name: &'static str) -> Result<(), E> {
        self.close()?;
        self.open = Some((name.into(), Tree::new(NO_FLAGS)));
        Ok(())
    }

    /// Adds an entry to the bucket that was begun last. Keys must ascend.
    ///
    /// # Errors
    /// When a page cannot be written.
    ///
    /// # Panics
    /// If no bucket was begun.
    pub fn put(&mut self, key: Bytes, value: Bytes) -> Result<(), E> {
        let (_, tree) = self.open.as_mut().expect("a bucket is begun before its first entry");
        tree.put(&mut self.pages, key, value)
    }

    /// Finishes the open bucket, and enters it in the tree of buckets.
    fn close(&mut self) -> Result<(), E> {
        let Some((name, tree)) = self.open.take() else { return Ok(()) };
        let root = tree.finish(&mut self.pages)?;
        let mut value = root.to_le_bytes().to_vec();
        // A number that etcd does not use.
        value.extend_from_slice(&[0; 8]);
        self.buckets.put(&mut self.pages, name, value.into())
    }

    /// Returns the root, and the number of pages.
    fn finish(mut self) -> Result<(u64, u64), E> {
        self.close()?;
        let root = self.buckets.finish(&mut self.pages)?;
        Ok((root, self.pages.next))
    }
}

/// The output, which numbers the pages.
struct Pages<'w, E> {
    /// The number of the next page that is written.
    next: u64,
    write: &'w mut dyn FnMut(Bytes) -> Result<(), E>,
}

/// An element of a page. The value of a branch's element is the number of its child.
struct Element {
    key: Bytes,
    value: Bytes,
}

impl Element {
    fn bytes(&self, kind: u16) -> usize {
        let value_bytes = if kind == LEAF { self.value.len() } else { 0 };
        ELEMENT_BYTES + self.key.len() + value_bytes
    }
}

/// The elements of one depth that are not in a page yet.
struct Level {
    kind: u16,
    elements: Vec<Element>,
    /// The size of a page with all these elements.
    bytes: usize,
}

impl Level {
    fn new(kind: u16) -> Self {
        Self { kind, elements: Vec::new(), bytes: HEADER_BYTES }
    }

    fn push(&mut self, element: Element) {
        self.bytes += element.bytes(self.kind);
        self.elements.push(element);
    }

    /// How many of the elements make the next page, once there are too many for one. The last
    /// element of a leaf stays for the next page. bbolt needs two children in each branch, so there
    /// the last two stay.
    fn count_for_full_page(&self) -> Option<usize> {
        let kept = if self.kind == LEAF { 1 } else { 2 };
        let taken = self.elements.len().checked_sub(kept)?;
        (self.bytes > PAGE_BYTES && taken >= kept).then_some(taken)
    }
}

/// A tree that grows at its end. Level 0 has the leaves.
struct Tree {
    /// The flags of all elements of leaves.
    flags: u32,
    levels: Vec<Level>,
}

impl Tree {
    fn new(flags: u32) -> Self {
        Self { flags, levels: vec![Level::new(LEAF)] }
    }

    fn put<E>(&mut self, pages: &mut Pages<'_, E>, key: Bytes, value: Bytes) -> Result<(), E> {
        self.levels[0].push(Element { key, value });
        let mut depth = 0;
        while let Some(taken) = self.levels.get(depth).and_then(Level::count_for_full_page) {
            self.write_page(pages, depth, taken)?;
            depth += 1;
        }
        Ok(())
    }

    /// Writes the rest of each level from the leaves up, and returns the page of the root.
    fn finish<E>(mut self, pages: &mut Pages<'_, E>) -> Result<u64, E> {
        let mut depth = 0;
        loop {
            let number = self.write_page(pages, depth, self.levels[depth].elements.len())?;
            depth += 1;
            if depth == self.levels.len() {
                return Ok(number);
            }
        }
    }

    /// Writes a page of the first elements of a level, and adds it to the level above unless it is
    /// the root. Returns its number.
    fn write_page<E>(&mut self, pages: &mut Pages<'_, E>, depth: usize, taken: usize) -> Result<u64, E> {
        let level = &mut self.levels[depth];
        let elements: Vec<Element> = level.elements.drain(..taken).collect();
        let is_root = level.elements.is_empty() && self.levels.len() == depth + 1;
        let kind = self.levels[depth].kind;
        let bytes: usize = elements.iter().map(|element| element.bytes(kind)).sum();
        self.levels[depth].bytes -= bytes;

        let number = pages.next;
        let page = encode_page(number, kind, self.flags, &elements, HEADER_BYTES + bytes);
        pages.next += (page.len() / PAGE_BYTES) as u64;
        (pages.write)(page.into())?;

        if !is_root {
            if self.levels.len() == depth + 1 {
                self.levels.push(Level::new(BRANCH));
            }
            let key = elements.first().map(|element| element.key.clone()).unwrap_or_default();
            let value = Bytes::copy_from_slice(&number.to_le_bytes());
            self.levels[depth + 1].push(Element { key, value });
        }
        Ok(number)
    }
}

/// Encodes a page whose content takes `bytes`, and pads it to a whole number of pages. The
/// page's header is followed by a header of `ELEMENT_BYTES` for each element, and then by all keys
/// and values. A branch has its values, the numbers of its children, in the elements' headers.
fn encode_page(number: u64, kind: u16, flags: u32, elements: &[Element], bytes: usize) -> Vec<u8> {
    let bytes = bytes.next_multiple_of(PAGE_BYTES);
    let overflow = (bytes / PAGE_BYTES - 1) as u32;
    let mut page = Vec::with_capacity(bytes);
    page.extend_from_slice(&Header { number, kind, count: elements.len() as u16, overflow }.encode());

    let mut data_at = HEADER_BYTES + elements.len() * ELEMENT_BYTES;
    for Element { key, value } in elements {
        // The position of the key is counted from this element's header.
        let position = (data_at - page.len()) as u32;
        let key_bytes = key.len() as u32;
        if kind == LEAF {
            for number in [flags, position, key_bytes, value.len() as u32] {
                page.extend_from_slice(&number.to_le_bytes());
            }
            data_at += value.len();
        } else {
            page.extend_from_slice(&position.to_le_bytes());
            page.extend_from_slice(&key_bytes.to_le_bytes());
            page.extend_from_slice(value);
        }
        data_at += key.len();
    }

    for Element { key, value } in elements {
        page.extend_from_slice(key);
        if kind == LEAF {
            page.extend_from_slice(value);
        }
    }
    page.resize(bytes, 0);
    page
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::convert::Infallible;

    use proptest::prelude::*;

    use super::super::{BboltError, Reader};
    use super::*;

    type Entries = BTreeMap<Vec<u8>, Vec<u8>>;

    fn file(buckets: &[(&'static str, &Entries)]) -> Vec<u8> {
        let mut file = Vec::new();
        let fill = |out: &mut Buckets<'_, Infallible>| {
            for (name, entries) in buckets {
                out.begin(name)?;
                for (key, value) in *entries {
                    out.put(key.clone().into(), value.clone().into())?;
                }
            }
            Ok(())
        };
        let Ok(()) = write(fill, |page| {
            file.extend_from_slice(&page);
            Ok(())
        });
        file
    }

    fn numbered(count: u32, value_bytes: usize) -> Entries {
        (0..count).map(|number| (number.to_be_bytes().to_vec(), vec![7; value_bytes])).collect()
    }

    /// Reads everything, and returns the first error.
    fn read(file: &[u8]) -> Result<Vec<(Bytes, Entries)>, BboltError> {
        let reader = Reader::open(file)?;
        let entries = |name: Bytes| {
            let bucket = reader.bucket(&name)?;
            let entries: Result<_, BboltError> =
                bucket.map(|entry| entry.map(|(key, value)| (key.to_vec(), value.to_vec()))).collect();
            Ok((name, entries?))
        };
        reader.names()?.into_iter().map(entries).collect()
    }

    proptest! {
        #[test]
        fn what_is_written_is_read(
            small in prop::collection::btree_map(prop::collection::vec(any::<u8>(), 1..20), any::<Vec<u8>>(), 0..200),
            long in prop::collection::btree_map(prop::collection::vec(any::<u8>(), 1..3_000), any::<Vec<u8>>(), 0..30),
            count in 0u32..1_500,
            value_bytes in prop_oneof![0usize..30, Just(5_000)],
        ) {
            let many = numbered(if value_bytes > 30 { count % 50 } else { count }, value_bytes);
            let buckets = [("a", &small), ("b", &many), ("c", &long)];
            let file = file(&buckets);
            prop_assert_eq!(Reader::open(&file[..]).unwrap().pages_bytes(), file.len() as u64);
            let expected: Vec<_> =
                buckets.into_iter().map(|(name, entries)| (Bytes::from(name), entries.clone())).collect();
            prop_assert_eq!(read(&file).unwrap(), expected);
        }

        #[test]
        fn arbitrary_bytes_do_no_harm(bytes: Vec<u8>) {
            prop_assert!(read(&bytes).is_err());
        }

        // Guarantee (store): A damaged etcd file causes an error that gives the location of the
        // damage.
        /// A file with a valid meta page gives entries or an error, whatever its other pages
        /// contain.
        #[test]
        fn damaged_pages_do_no_harm(
            changes in prop::collection::vec((3usize..9, prop_oneof![0usize..60, 0usize..PAGE_BYTES], any::<u8>()), 1..8),
        ) {
            let mut file = file(&[("a", &numbered(1_000, 8)), ("b", &numbered(3, 3))]);
            for (page, at, byte) in changes {
                file[page * PAGE_BYTES + at] = byte;
            }
            let _ = read(&file);
        }
    }

    /// bbolt panics when it merges the only child of a branch.
    #[test]
    fn each_branch_has_two_children() {
        for count in [1, 200, 12_000, 12_001, 12_100, 30_000] {
            let entries = numbered(count, 20);
            let file = file(&[("a", &entries)]);
            assert_eq!(read(&file).unwrap(), [(Bytes::from("a"), entries)]);
            let pages = file.chunks(PAGE_BYTES).filter_map(Header::decode);
            let branches = pages.filter(|header| header.number > 2 && header.kind == BRANCH);
            let fewest = branches.map(|header| header.count).min();
            assert!(fewest.is_none_or(|fewest| fewest >= 2), "{count} entries: a branch of {fewest:?}");
        }
    }

    #[test]
    fn damage_is_named_with_its_place() {
        let whole = file(&[("a", &numbered(1_000, 8))]);
        let error = |change: &dyn Fn(&mut Vec<u8>)| {
            let mut file = whole.clone();
            change(&mut file);
            read(&file).unwrap_err().to_string()
        };
        assert_eq!(
            error(&|file| file.truncate(9 * PAGE_BYTES)),
            format!("it is cut off: its pages take {} bytes, and it has {}", whole.len(), 9 * PAGE_BYTES)
        );
        assert_eq!(error(&|file| file.truncate(5)), "it is not a bbolt file");
        let error_of_page = error(&|file| file[4 * PAGE_BYTES] = 9);
        assert_eq!(error_of_page, "page 4, at offset 16384, is damaged: it says that it is page 9");
        // One meta page is enough.
        let mut file = whole.clone();
        file[PAGE_BYTES + 30] ^= 1;
        assert!(read(&file).is_ok());
        file[30] ^= 1;
        assert!(matches!(read(&file), Err(BboltError::Meta)), "both are damaged");
        let mut file = whole;
        file[30] ^= 1;
        assert!(read(&file).is_ok(), "the second page is found without the first");
    }

    // Guarantee (store): A cycle in the pages of an etcd file cannot cause an endless loop.
    /// A branch whose children are the branch itself.
    #[test]
    fn a_walk_in_a_circle_ends() {
        let mut file = file(&[("a", &numbered(1_000, 8))]);
        let is_branch = |page: &[u8]| Header::decode(page).is_some_and(|header| header.kind == BRANCH);
        let branch = file.chunks(PAGE_BYTES).position(is_branch).expect("the tree has two levels");
        for element in 0..4 {
            let child_at = branch * PAGE_BYTES + HEADER_BYTES + element * ELEMENT_BYTES + 8;
            file[child_at..child_at + 8].copy_from_slice(&(branch as u64).to_le_bytes());
        }
        let error = read(&file).unwrap_err().to_string();
        assert!(error.contains("form a circle"), "{error}");
    }
}
