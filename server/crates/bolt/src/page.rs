//! Parses bbolt pages and the records that etcd stores in them. An element that extends beyond its page is read as
//! `None`.

/// Size of the page header, which precedes the elements.
pub(crate) const HEADER_BYTES: usize = 16;
/// Size of the meta record that follows the header of a meta page.
pub(crate) const META_BYTES: usize = 64;
pub(crate) const ELEMENT_BYTES: usize = 16;
pub(crate) const BRANCH_PAGE_FLAG: u16 = 0x01;
pub(crate) const LEAF_PAGE_FLAG: u16 = 0x02;
pub(crate) const BUCKET_FLAG: u32 = 0x01;
pub(crate) const MAGIC: u32 = 0xED0C_DAED;
pub(crate) const VERSION: u32 = 2;
pub(crate) const KEY_BUCKET: &[u8] = b"key";
pub(crate) const META_BUCKET: &[u8] = b"meta";
pub(crate) const CLUSTER_BUCKET: &[u8] = b"cluster";
/// Keys that record the etcd version of a database: the cluster version (in `cluster`) and, since 3.6, the storage
/// version (in `meta`). Both are full versions whose patch number is always 0.
const VERSION_KEYS: [&[u8]; 2] = [b"clusterVersion", b"storageVersion"];
/// The cluster version until the members have exchanged their versions.
const INITIAL_CLUSTER_VERSION: MajorMinor = (3, 0);
/// Keys in `meta` with the finished and the scheduled compaction revision. If the newest keys were deleted and
/// compacted, these keys give the current revision. etcd uses them in the same way when it opens a database.
pub(crate) const COMPACTION_KEYS: [&[u8]; 2] = [b"finishedCompactRev", b"scheduledCompactRev"];

pub(crate) fn u16_at(bytes: &[u8], offset: usize) -> Option<u16> {
    Some(u16::from_le_bytes(bytes.get(offset..offset.checked_add(2)?)?.try_into().ok()?))
}

pub(crate) fn u32_at(bytes: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_le_bytes(bytes.get(offset..offset.checked_add(4)?)?.try_into().ok()?))
}

pub(crate) fn u64_at(bytes: &[u8], offset: usize) -> Option<u64> {
    Some(u64::from_le_bytes(bytes.get(offset..offset.checked_add(8)?)?.try_into().ok()?))
}

pub(crate) fn to_usize(number: u32) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

/// FNV-1a, the checksum of bbolt's meta pages.
pub(crate) fn checksum(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |sum, byte| (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

/// A meta page with a valid checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Meta {
    pub(crate) page_size: u64,
    pub(crate) root: u64,
    pub(crate) page_count: u64,
    pub(crate) transaction: u64,
}

pub(crate) fn parse_meta(page: &[u8]) -> Option<Meta> {
    let meta = page.get(HEADER_BYTES..HEADER_BYTES + META_BYTES)?;
    let is_valid =
        u32_at(meta, 0)? == MAGIC && u32_at(meta, 4)? == VERSION && u64_at(meta, 56)? == checksum(&meta[..56]);
    is_valid.then_some(())?;
    Some(Meta {
        page_size: u32_at(meta, 8)?.into(),
        root: u64_at(meta, 16)?,
        page_count: u64_at(meta, 40)?,
        transaction: u64_at(meta, 48)?,
    })
}

/// Parses the main revision from a key of the `key` bucket or from a compaction marker.
pub fn parse_revision(bytes: &[u8]) -> Option<u64> {
    // The format is an 8-byte main revision, an underscore and an 8-byte sub-revision.
    let main = u64::from_be_bytes(bytes.get(..8)?.try_into().ok()?);
    (bytes.get(8) == Some(&b'_') && i64::try_from(main).is_ok()).then_some(main)
}

/// An etcd major and minor version, such as `(3, 6)`.
pub type MajorMinor = (u16, u16);

fn parse_major_minor(text: &[u8]) -> Option<MajorMinor> {
    let mut numbers = std::str::from_utf8(text).ok()?.split('.').map(|number| number.parse().ok());
    Some((numbers.next()??, numbers.next()??))
}

/// The value of a leaf element.
pub(crate) struct Value<'a> {
    pub(crate) flags: u32,
    pub(crate) data: &'a [u8],
}

/// The bytes of a page. The slice can be shorter than the page.
#[derive(Clone, Copy)]
pub(crate) struct Page<'a>(pub(crate) &'a [u8]);

impl<'a> Page<'a> {
    pub(crate) fn id(self) -> Option<u64> {
        u64_at(self.0, 0)
    }

    pub(crate) fn flags(self) -> u16 {
        u16_at(self.0, 8).unwrap_or_default()
    }

    pub(crate) fn count(self) -> usize {
        u16_at(self.0, 10).unwrap_or_default().into()
    }

    /// Returns the number of overflow pages that follow this page.
    pub(crate) fn overflow(self) -> usize {
        u32_at(self.0, 12).map_or(0, to_usize)
    }

    /// Returns the key and the child page ID of branch element `i`.
    pub(crate) fn branch(self, i: usize) -> Option<(&'a [u8], u64)> {
        let offset = HEADER_BYTES + i * ELEMENT_BYTES;
        let key_start = offset.checked_add(to_usize(u32_at(self.0, offset)?))?;
        let key = self.0.get(key_start..key_start.checked_add(to_usize(u32_at(self.0, offset + 4)?))?)?;
        Some((key, u64_at(self.0, offset + 8)?))
    }

    /// Returns the key, flags and value of leaf element `i`.
    pub(crate) fn leaf(self, i: usize) -> Option<(&'a [u8], u32, &'a [u8])> {
        let offset = HEADER_BYTES + i * ELEMENT_BYTES;
        let flags = u32_at(self.0, offset)?;
        let key_start = offset.checked_add(to_usize(u32_at(self.0, offset + 4)?))?;
        let value_start = key_start.checked_add(to_usize(u32_at(self.0, offset + 8)?))?;
        let end = value_start.checked_add(to_usize(u32_at(self.0, offset + 12)?))?;
        Some((self.0.get(key_start..value_start)?, flags, self.0.get(value_start..end)?))
    }

    pub(crate) fn get(self, key: &[u8]) -> Option<Value<'a>> {
        let mut leaves = (0..self.count()).map_while(|i| self.leaf(i));
        leaves.find(|(leaf_key, ..)| *leaf_key == key).map(|(_, flags, data)| Value { flags, data })
    }

    pub(crate) fn last_key(self) -> Option<&'a [u8]> {
        self.leaf(self.count().checked_sub(1)?).map(|(key, ..)| key)
    }

    /// Returns the highest compaction revision in a page of the `meta` bucket.
    pub(crate) fn compact_revision(self) -> Option<u64> {
        COMPACTION_KEYS.into_iter().filter_map(|name| parse_revision(self.get(name)?.data)).max()
    }

    /// Returns the highest etcd version recorded in this page.
    pub(crate) fn etcd_version(self) -> Option<MajorMinor> {
        VERSION_KEYS
            .into_iter()
            .filter_map(|name| parse_major_minor(self.get(name)?.data))
            .filter(|version| *version > INITIAL_CLUSTER_VERSION)
            .max()
    }
}

/// The location of a bucket's entries: a separate tree, or inline in the parent page.
pub(crate) enum Bucket<'a> {
    Root(u64),
    Inline(&'a [u8]),
}

impl<'a> Bucket<'a> {
    pub(crate) fn from_value(value: &Value<'a>) -> Option<Self> {
        if value.flags & BUCKET_FLAG == 0 {
            return None;
        }
        match u64_at(value.data, 0)? {
            // The inline page follows the 16-byte bucket header.
            0 => value.data.get(16..).map(Self::Inline),
            root => Some(Self::Root(root)),
        }
    }
}
