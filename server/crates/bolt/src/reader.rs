//! Reads all entries of a local database, one page at a time.

use crate::HEAD_BYTES;
use crate::head::newest_meta;
use crate::page::{BRANCH_PAGE_FLAG, BUCKET_FLAG, Bucket, LEAF_PAGE_FLAG, Meta, Page, Value};
use crate::tree::MAX_DEPTH;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};

/// Receives a key, its flags and its value. Returns whether to continue.
type Visitor<'a> = dyn FnMut(&[u8], u32, &[u8]) -> io::Result<bool> + 'a;

pub struct Reader<R> {
    pub(crate) file: R,
    pub(crate) meta: Meta,
    /// The name and the header of each bucket.
    pub(crate) buckets: Vec<(Vec<u8>, Vec<u8>)>,
    /// The number of pages that the current scan may still read, which ends the scan of a tree with a cycle.
    remaining_page_reads: u64,
    /// Marks the pages that were read. Empty unless the free pages are needed.
    pub(crate) is_used: Vec<bool>,
}

pub(crate) fn corruption_error() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "the database is corrupt")
}

pub(crate) fn format_error() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "the file is not an etcd database")
}

impl<R: Read + Seek> Reader<R> {
    pub fn open(mut file: R) -> io::Result<Self> {
        let length = file.seek(SeekFrom::End(0))?;
        file.rewind()?;
        let mut head = Vec::new();
        file.by_ref().take(HEAD_BYTES as u64).read_to_end(&mut head)?;
        let meta = newest_meta(&head).filter(|meta| meta.page_size >= 512).ok_or_else(format_error)?;
        let expected = meta.page_count.saturating_mul(meta.page_size);
        if length < expected {
            let message = format!("the database is truncated: the file has {length} of {expected} bytes");
            return Err(io::Error::new(ErrorKind::InvalidData, message));
        }
        let (buckets, is_used) = Default::default();
        let mut reader = Self { file, meta, buckets, remaining_page_reads: meta.page_count, is_used };
        let (root, mut buckets) = (reader.page(meta.root)?, Vec::new());
        reader.walk(Page(&root), 0, &mut |name, flags, header| {
            if flags & BUCKET_FLAG == 0 {
                return Err(corruption_error());
            }
            buckets.push((name.to_vec(), header.to_vec()));
            Ok(true)
        })?;
        reader.buckets = buckets;
        Ok(reader)
    }

    /// The names of all buckets, in order.
    pub fn buckets(&self) -> Vec<Vec<u8>> {
        self.buckets.iter().map(|(name, _)| name.clone()).collect()
    }

    /// Calls `visit` with each key and value in order, until it returns false. A missing bucket counts as empty.
    pub fn scan(&mut self, bucket: &[u8], mut visit: impl FnMut(&[u8], &[u8]) -> io::Result<bool>) -> io::Result<()> {
        let root = self.root_page(bucket)?;
        // etcd has no nested buckets.
        self.walk(Page(&root), 0, &mut |key, flags, value| {
            if flags == 0 { visit(key, value) } else { Err(corruption_error()) }
        })?;
        Ok(())
    }

    pub(crate) fn bucket(&self, name: &[u8]) -> io::Result<Option<Bucket<'_>>> {
        let Some((_, data)) = self.buckets.iter().find(|(known, _)| known == name) else { return Ok(None) };
        Bucket::from_value(&Value { flags: BUCKET_FLAG, data }).map(Some).ok_or_else(corruption_error)
    }

    /// Empty if the bucket is missing.
    pub(crate) fn root_page(&mut self, bucket: &[u8]) -> io::Result<Vec<u8>> {
        self.remaining_page_reads = self.meta.page_count;
        match self.bucket(bucket)? {
            Some(Bucket::Root(id)) => self.page(id),
            Some(Bucket::Inline(bytes)) => Ok(bytes.to_vec()),
            None => Ok(Vec::new()),
        }
    }

    /// Starts `is_used` with the pages of the list of buckets, and of the buckets that `is_selected` accepts.
    pub(crate) fn mark_used_pages(&mut self, is_selected: impl Fn(&[u8]) -> bool) -> io::Result<()> {
        let Meta { page_count, root, .. } = self.meta;
        (self.is_used, self.remaining_page_reads) = (vec![false; page_count as usize], page_count);
        let root = self.page(root)?;
        self.walk(Page(&root), 0, &mut |_, _, _| Ok(true))?;
        let mut selected = self.buckets().into_iter().filter(|bucket| is_selected(bucket));
        selected.try_for_each(|bucket| self.scan(&bucket, |_, _| Ok(true)))
    }

    fn walk(&mut self, page: Page<'_>, depth: usize, visit: &mut Visitor<'_>) -> io::Result<bool> {
        for i in 0..page.count() {
            let more = match page.flags() {
                LEAF_PAGE_FLAG => {
                    let (key, flags, value) = page.leaf(i).ok_or_else(corruption_error)?;
                    visit(key, flags, value)?
                }
                BRANCH_PAGE_FLAG if depth < MAX_DEPTH => {
                    let child = self.page(page.branch(i).ok_or_else(corruption_error)?.1)?;
                    self.walk(Page(&child), depth + 1, visit)?
                }
                _ => return Err(corruption_error()),
            };
            if !more {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn page(&mut self, id: u64) -> io::Result<Vec<u8>> {
        let Meta { page_size, page_count, .. } = self.meta;
        self.remaining_page_reads =
            self.remaining_page_reads.checked_sub(1).filter(|_| id < page_count).ok_or_else(corruption_error)?;
        let mut bytes = vec![0; page_size as usize];
        self.file.seek(SeekFrom::Start(id * page_size))?;
        self.file.read_exact(&mut bytes)?;
        let overflow = Page(&bytes).overflow();
        if Page(&bytes).id() != Some(id) || overflow as u64 >= page_count - id {
            return Err(corruption_error());
        }
        bytes.resize((overflow + 1) * page_size as usize, 0);
        self.file.read_exact(&mut bytes[page_size as usize..])?;
        if let Some(pages) = self.is_used.get_mut(id as usize..=id as usize + overflow) {
            pages.fill(true);
        }
        Ok(bytes)
    }
}

impl<F: Read + Write + Seek> Reader<F> {
    /// Overwrites the pages that no bucket uses, because they still have replaced entries. The database must have no
    /// freelist, as after `Writer::append`.
    pub fn erase_free_pages(mut self) -> io::Result<()> {
        let Meta { page_size, page_count, .. } = self.meta;
        self.mark_used_pages(|_| true)?;

        let zeros = vec![0; page_size as usize];
        // The first two are the meta pages.
        for id in (2..page_count).filter(|id| !self.is_used[*id as usize]) {
            self.file.seek(SeekFrom::Start(id * page_size))?;
            self.file.write_all(&zeros)?;
        }
        Ok(())
    }
}
