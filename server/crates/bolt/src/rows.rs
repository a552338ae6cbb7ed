//! Reads the rows of the `key` bucket, newest first and without their values.

use crate::alarms::{ALARM_BUCKET, Alarms};
use crate::page::{
    BRANCH_PAGE_FLAG, Bucket, CLUSTER_BUCKET, COMPACTION_KEYS, ELEMENT_BYTES, HEADER_BYTES, KEY_BUCKET, LEAF_PAGE_FLAG,
    META_BUCKET, MajorMinor, Page, parse_revision, u32_at,
};
use crate::reader::{Reader, corruption_error, format_error};
use crate::tree::MAX_DEPTH;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// The length of a row's key. That of a deletion has one more byte.
const ROW_KEY_BYTES: usize = 17;
/// Enough for the fields of a row before its value, unless the key is unusually long.
const ROW_HEAD_BYTES: usize = 512;
/// The most that the key's tag and length, and the three numbers after the key, can need.
const NUMBERS_BYTES: usize = 44;
const MAX_PAGES_PER_READ: u64 = 64;
/// Copying this many pages costs about as much as another system call.
const MAX_PAGES_PER_SIBLING: u64 = 3;

/// One revision of one key.
#[derive(Clone, Copy, Debug)]
pub struct Row<'a> {
    /// Empty in the row that a revision bump adds.
    pub key: &'a [u8],
    pub revision: u64,
    /// The number of writes since the key was created; 0 in a deletion.
    pub version: u64,
    pub is_deletion: bool,
    /// The space that the row takes in its page.
    pub bytes: u64,
}

/// What a database says about itself.
#[derive(Clone, Copy, Debug)]
pub struct Layout {
    pub page_bytes: u64,
    /// The file can be longer, because bbolt allocates ahead and a snapshot ends with a checksum.
    pub pages: u64,
    /// The pages of everything but the `key` bucket.
    pub other_pages: u64,
    /// The database's revision is at least this.
    pub compaction_revision: u64,
    /// Up to this revision, no key has more than one row.
    pub finished_compaction_revision: u64,
    pub etcd_version: Option<MajorMinor>,
    pub alarms: Alarms,
}

pub struct RowReader<'a> {
    reader: Reader<&'a File>,
    pub layout: Layout,
}

impl<'a> RowReader<'a> {
    pub fn open(file: &'a File) -> io::Result<Self> {
        let mut reader = Reader::open(file)?;
        reader.bucket(KEY_BUCKET)?.ok_or_else(format_error)?;
        let (meta, cluster) = (reader.root_page(META_BUCKET)?, reader.root_page(CLUSTER_BUCKET)?);
        let alarms = Alarms::read(Page(&reader.root_page(ALARM_BUCKET)?));
        reader.mark_used_pages(|bucket| bucket != KEY_BUCKET)?;

        let finished = Page(&meta).get(COMPACTION_KEYS[0]).and_then(|value| parse_revision(value.data));
        let layout = Layout {
            page_bytes: reader.meta.page_size,
            pages: reader.meta.page_count,
            // The two meta pages belong to no bucket.
            other_pages: 2 + reader.is_used.iter().filter(|is_used| **is_used).count() as u64,
            compaction_revision: Page(&meta).compact_revision().unwrap_or(0),
            finished_compaction_revision: finished.unwrap_or(0),
            etcd_version: Page(&meta).etcd_version().max(Page(&cluster).etcd_version()),
            alarms,
        };
        Ok(Self { reader, layout })
    }

    /// Calls `visit` with each row and the number of pages passed so far. Returns the number of the bucket's pages.
    pub fn scan(mut self, visit: impl FnMut(Row<'_>, u64) -> io::Result<()>) -> io::Result<u64> {
        let is_used = std::mem::take(&mut self.reader.is_used);
        let source = Source { file: self.reader.file, pages: Window::default(), piece: Window::default() };
        let (page_bytes, elements) = (self.layout.page_bytes, Vec::new());
        let mut walk = Walk { source, page_bytes, is_used, pages: 0, elements, previous: [u64::MAX; 2], visit };
        match self.reader.bucket(KEY_BUCKET)?.ok_or_else(format_error)? {
            Bucket::Root(id) => walk.page(id, &[], 0)?,
            Bucket::Inline(bytes) => {
                walk.source.pages = Window { offset: 0, length: bytes.len(), buffer: bytes.to_vec() };
                walk.leaf(0, bytes.len() as u64, Page(bytes).count())?;
            }
        }
        Ok(walk.pages)
    }
}

/// A part of the file.
#[derive(Default)]
struct Window {
    offset: u64,
    length: usize,
    /// Never shrinks, so that it is not zeroed again.
    buffer: Vec<u8>,
}

impl Window {
    fn has(&self, offset: u64, length: usize) -> bool {
        offset >= self.offset && offset - self.offset + length as u64 <= self.length as u64
    }

    fn load(&mut self, file: &File, offset: u64, length: usize) -> io::Result<()> {
        self.buffer.resize(length.max(self.buffer.len()), 0);
        (self.offset, self.length) = (offset, length);
        file.read_exact_at(&mut self.buffer[..length], offset)
    }
}

struct Source<'a> {
    file: &'a File,
    /// Neighboring pages.
    pages: Window,
    /// Bytes from an overflow page.
    piece: Window,
}

impl Source<'_> {
    fn get(&mut self, offset: u64, length: usize) -> io::Result<&[u8]> {
        let is_cached = self.pages.has(offset, length);
        if !is_cached {
            self.piece.load(self.file, offset, length)?;
        }
        let window = if is_cached { &self.pages } else { &self.piece };
        Ok(&window.buffer[(offset - window.offset) as usize..][..length])
    }
}

struct Walk<'a, V> {
    source: Source<'a>,
    page_bytes: u64,
    is_used: Vec<bool>,
    pages: u64,
    /// The element headers of the current leaf.
    elements: Vec<u8>,
    /// The main revision and the sub-revision of the previous row.
    previous: [u64; 2],
    visit: V,
}

impl<V: FnMut(Row<'_>, u64) -> io::Result<()>> Walk<'_, V> {
    /// `older` are the siblings that are read next, from last to first.
    fn page(&mut self, id: u64, older: &[u64], depth: usize) -> io::Result<()> {
        let page_count = self.is_used.len() as u64;
        if id >= page_count || depth > MAX_DEPTH {
            return Err(corruption_error());
        }
        let offset = id * self.page_bytes;
        if !self.source.pages.has(offset, HEADER_BYTES) {
            let (first, last) = neighborhood(id, older);
            let length = (last.min(page_count - 1) - first + 1) * self.page_bytes;
            self.source.pages.load(self.source.file, first * self.page_bytes, length as usize)?;
        }

        let header = Page(self.source.get(offset, HEADER_BYTES)?);
        let (flags, count, pages) = (header.flags(), header.count(), header.overflow() + 1);
        let span = self.is_used.get_mut(id as usize..id as usize + pages);
        // A page that is reached twice is in a cycle, or in two buckets.
        span.filter(|span| header.id() == Some(id) && !span.contains(&true)).ok_or_else(corruption_error)?.fill(true);
        self.pages += pages as u64;

        let bytes = pages as u64 * self.page_bytes;
        match flags {
            LEAF_PAGE_FLAG => self.leaf(offset, bytes, count),
            BRANCH_PAGE_FLAG if count > 0 && pages as u64 <= MAX_PAGES_PER_READ => {
                let branch = Page(self.source.get(offset, bytes as usize)?);
                let children: Option<Vec<u64>> = (0..count).map(|i| Some(branch.branch(i)?.1)).collect();
                let children = children.ok_or_else(corruption_error)?;
                (0..count).rev().try_for_each(|i| self.page(children[i], &children[..i], depth + 1))
            }
            _ => Err(corruption_error()),
        }
    }

    fn leaf(&mut self, offset: u64, bytes: u64, count: usize) -> io::Result<()> {
        if (HEADER_BYTES + count * ELEMENT_BYTES) as u64 > bytes {
            return Err(corruption_error());
        }
        self.elements.clear();
        self.elements.extend_from_slice(self.source.get(offset + HEADER_BYTES as u64, count * ELEMENT_BYTES)?);

        for i in (0..count).rev() {
            let field = |n: usize| u32_at(&self.elements, i * ELEMENT_BYTES + 4 * n).unwrap_or(u32::MAX) as usize;
            let (start, key_bytes) = (HEADER_BYTES + i * ELEMENT_BYTES + field(1), field(2));
            let length = key_bytes + field(3);
            let is_row = field(0) == 0 && (ROW_KEY_BYTES..=ROW_KEY_BYTES + 1).contains(&key_bytes);
            if !is_row || (start + length) as u64 > bytes {
                return Err(corruption_error());
            }

            let start = offset + start as u64;
            let mut head = self.source.get(start, length.min(ROW_HEAD_BYTES))?;
            let needed = head_bytes(&head[key_bytes..]).saturating_add(key_bytes).min(length);
            if needed > head.len() {
                head = self.source.get(start, needed)?;
            }
            let parsed = parse_row(head, key_bytes, length).filter(|(position, _)| *position < self.previous);
            let (position, row) = parsed.ok_or_else(corruption_error)?;
            self.previous = position;
            (self.visit)(row, self.pages)?;
        }
        Ok(())
    }
}

/// The first and the last page of one read for `id` and the next siblings that lie close to it.
fn neighborhood(id: u64, older: &[u64]) -> (u64, u64) {
    let (mut first, mut last) = (id, id);
    for (count, &sibling) in (1..).zip(older.iter().rev()) {
        let (low, high) = (first.min(sibling), last.max(sibling));
        if high - low > (count * MAX_PAGES_PER_SIBLING).min(MAX_PAGES_PER_READ) {
            break;
        }
        (first, last) = (low, high);
    }
    (first, last)
}

/// Takes the protobuf field `tag` from the start of `bytes`. Returns its number, or its length.
fn take_field(bytes: &mut &[u8], tag: u8) -> Option<u64> {
    let digits = bytes.strip_prefix(&[tag])?;
    let count = digits.iter().take(10).position(|byte| *byte < 0x80)? + 1;
    *bytes = &digits[count..];
    Some(digits[..count].iter().rfold(0, |number, byte| (number << 7) | u64::from(byte & 0x7f)))
}

/// How much of a `KeyValue` is needed to read everything before its value.
fn head_bytes(mut key_value: &[u8]) -> usize {
    (take_field(&mut key_value, 0x0a).unwrap_or(0) as usize).saturating_add(NUMBERS_BYTES)
}

/// A protobuf library would need the whole value. etcd writes the fields of a `KeyValue` in order.
fn parse_row(head: &[u8], key_bytes: usize, length: usize) -> Option<([u64; 2], Row<'_>)> {
    let (row_key, mut fields) = head.split_at(key_bytes);
    let revision = parse_revision(row_key)?;
    let position = [revision, u64::from_be_bytes(row_key[9..ROW_KEY_BYTES].try_into().ok()?)];
    let (is_deletion, bytes) = (key_bytes > ROW_KEY_BYTES, (ELEMENT_BYTES + length) as u64);
    let mut row = Row { key: &[], revision, version: 0, is_deletion, bytes };

    if !fields.is_empty() {
        let key_length = take_field(&mut fields, 0x0a)?;
        row.key = fields.split_off(..key_length as usize)?;
        if !is_deletion {
            take_field(&mut fields, 0x10);
            take_field(&mut fields, 0x18).filter(|modified| *modified == revision)?;
            row.version = take_field(&mut fields, 0x20).unwrap_or(0);
        }
    }
    Some((position, row))
}
