//! The binary form of bbolt's pages, for the reader and the writer. The parent module describes the
//! format.

/// The page size that is written: that of etcd on most machines.
pub const PAGE_BYTES: usize = 4_096;
pub const HEADER_BYTES: usize = 16;
/// An element's header, in leaves and branches alike.
pub const ELEMENT_BYTES: usize = 16;
const META_BYTES: usize = 64;
const MAGIC: u32 = 0xed0c_daed;
const VERSION: u32 = 2;
/// The smallest page size that bbolt tries. A meta page's content is within as many bytes.
pub const PAGE_BYTES_MIN: u32 = 1_024;
/// The largest page size that bbolt tries.
pub const PAGE_BYTES_MAX: u32 = PAGE_BYTES_MIN << 14;
/// The number of meta pages, with which a file begins.
pub const META_PAGES: u64 = 2;

/// Kinds of pages.
pub const BRANCH: u16 = 1;
pub const LEAF: u16 = 2;
pub const META: u16 = 4;
pub const FREE_LIST: u16 = 16;
/// The flag of an element whose value is a bucket.
pub const BUCKET: u32 = 1;
/// The flags of any other element.
pub const NO_FLAGS: u32 = 0;

/// The header of a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    pub number: u64,
    pub kind: u16,
    /// The number of elements.
    pub count: u16,
    /// The number of further pages that belong to this one.
    pub overflow: u32,
}

impl Header {
    pub fn encode(self) -> [u8; HEADER_BYTES] {
        let mut out = [0; HEADER_BYTES];
        out[..8].copy_from_slice(&self.number.to_le_bytes());
        out[8..10].copy_from_slice(&self.kind.to_le_bytes());
        out[10..12].copy_from_slice(&self.count.to_le_bytes());
        out[12..].copy_from_slice(&self.overflow.to_le_bytes());
        out
    }

    /// `None` if the page is shorter than a header.
    pub fn decode(page: &[u8]) -> Option<Self> {
        Some(Self {
            number: u64_at(page, 0)?,
            kind: u16_at(page, 8)?,
            count: u16_at(page, 10)?,
            overflow: u32_at(page, 12)?,
        })
    }
}

/// The content of a meta page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Meta {
    pub page_bytes: u32,
    /// The root page of the tree of buckets.
    pub root: u64,
    /// The page of the list of free pages.
    pub free_list: u64,
    /// The number of pages in the file.
    pub pages: u64,
    /// The number of the transaction that wrote it. Of the two meta pages, the higher one counts.
    pub transaction: u64,
}

impl Meta {
    /// Encodes the whole meta page with this number.
    pub fn encode_page(&self, number: u64) -> Vec<u8> {
        let mut out = Header { number, kind: META, count: 0, overflow: 0 }.encode().to_vec();
        // The zero is the flags of the file.
        for number in [MAGIC, VERSION, self.page_bytes, 0] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        // The zero is the sequence number of the tree of buckets.
        for number in [self.root, 0, self.free_list, self.pages, self.transaction] {
            out.extend_from_slice(&number.to_le_bytes());
        }

        let checksum = fnv1a(&out[HEADER_BYTES..]);
        out.extend_from_slice(&checksum.to_le_bytes());
        out.resize(self.page_bytes as usize, 0);
        out
    }

    /// `None` if the checksum does not fit, or a number is impossible.
    pub fn decode_page(page: &[u8]) -> Option<Self> {
        let meta = page.get(HEADER_BYTES..HEADER_BYTES + META_BYTES)?;
        let is_known = has_magic(page) && u32_at(meta, 4)? == VERSION;
        if !is_known || u64_at(meta, META_BYTES - 8)? != fnv1a(&meta[..META_BYTES - 8]) {
            return None;
        }

        let found = Self {
            page_bytes: u32_at(meta, 8)?,
            root: u64_at(meta, 16)?,
            free_list: u64_at(meta, 32)?,
            pages: u64_at(meta, 40)?,
            transaction: u64_at(meta, 48)?,
        };
        let is_sound = (PAGE_BYTES_MIN..=PAGE_BYTES_MAX).contains(&found.page_bytes)
            && found.page_bytes.is_power_of_two()
            && found.pages.checked_mul(found.page_bytes.into()).is_some();
        is_sound.then_some(found)
    }
}

/// Whether a page begins as bbolt's meta pages do.
pub fn has_magic(page: &[u8]) -> bool {
    u32_at(page, HEADER_BYTES) == Some(MAGIC)
}

fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

pub fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

pub fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

/// The 64-bit hash FNV-1a.
fn fnv1a(bytes: &[u8]) -> u64 {
    const OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
    const PRIME: u64 = 0x0000_0100_0000_01b3;
    bytes.iter().fold(OFFSET_BASIS, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(PRIME))
}
