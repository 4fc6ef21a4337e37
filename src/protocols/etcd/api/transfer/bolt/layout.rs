//! The bytes of pages. All numbers are little-endian.
//!
//! | part | fields, with their sizes in bytes |
//! |---|---|
//! | header of a page | number 8, kind 2, elements 2, further pages 4 |
//! | element of a branch | distance to the key 4, length of the key 4, page of the child 8 |
//! | element of a leaf | flags 4, distance to the key 4, length of the key 4, length of the value 4 |
//! | value of a bucket | root page 8, sequence 8; if the root is 0, a leaf follows |
//! | meta page | magic 4, version 4, page size 4, flags 4, bucket 16, free list 8, pages 8, transaction 8, checksum 8 |

use bytes::{Buf as _, BufMut as _};

pub(super) const HEADER_BYTES: usize = 16;
pub(super) const ELEMENT_BYTES: usize = 16;
pub(super) const BUCKET_BYTES: usize = 16;
pub(super) const META_BYTES: usize = 64;

pub(super) const BRANCH: u16 = 0x01;
pub(super) const LEAF: u16 = 0x02;
pub(super) const META: u16 = 0x04;
pub(super) const FREE_LIST: u16 = 0x10;
/// The flag of a leaf's element whose value is a bucket.
pub(super) const IS_BUCKET: u32 = 1;
/// The page of the free list in the files that are written here.
pub(super) const FREE_LIST_PAGE: u64 = 2;

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;

#[derive(Clone, Copy)]
pub(super) struct Header {
    pub page: u64,
    pub kind: u16,
    pub elements: u16,
    pub further_pages: u32,
}

impl Header {
    pub(super) fn decode(page: &[u8]) -> Option<Self> {
        let mut bytes = page.get(..HEADER_BYTES)?;
        Some(Self {
            page: bytes.get_u64_le(),
            kind: bytes.get_u16_le(),
            elements: bytes.get_u16_le(),
            further_pages: bytes.get_u32_le(),
        })
    }

    pub(super) fn encode(self, out: &mut Vec<u8>) {
        out.put_u64_le(self.page);
        out.put_u16_le(self.kind);
        out.put_u16_le(self.elements);
        out.put_u32_le(self.further_pages);
    }
}

#[derive(Clone, Copy)]
pub(super) struct Meta {
    pub page_bytes: u32,
    pub root: u64,
    pub pages: u64,
    pub transaction: u64,
}

impl Meta {
    pub(super) fn decode(whole: &[u8; META_BYTES]) -> Option<Self> {
        let mut bytes = &whole[..];
        let [magic, version, page_bytes, _flags] = std::array::from_fn(|_| bytes.get_u32_le());
        let [root, _sequence, _free_list, pages, transaction, sum] =
            std::array::from_fn(|_| bytes.get_u64_le());
        let is_valid =
            (magic, version, sum) == (MAGIC, VERSION, checksum(&whole[..META_BYTES - 8]));
        is_valid.then_some(Self { page_bytes, root, pages, transaction })
    }

    pub(super) fn encode(self, out: &mut Vec<u8>) {
        let start = out.len();
        for number in [MAGIC, VERSION, self.page_bytes, 0] {
            out.put_u32_le(number);
        }
        for number in [self.root, 0, FREE_LIST_PAGE, self.pages, self.transaction] {
            out.put_u64_le(number);
        }
        out.put_u64_le(checksum(&out[start..]));
    }
}

/// FNV-1a with 64 bits.
fn checksum(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |sum, byte| {
        (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}
