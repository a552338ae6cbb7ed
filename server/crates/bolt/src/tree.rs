//! Reads a database's metadata by random access. Reads only a few pages, whatever the size of the file.

use crate::ReadAt;
use crate::alarms::{ALARM_BUCKET, Alarms};
use crate::page::{
    BRANCH_PAGE_FLAG, BUCKET_FLAG, Bucket, CLUSTER_BUCKET, HEADER_BYTES, KEY_BUCKET, LEAF_PAGE_FLAG, META_BUCKET,
    META_BYTES, MajorMinor, Meta, Page, parse_meta, parse_revision,
};
use std::collections::BTreeMap;

/// Supported page sizes. Linux uses 4096.
const PAGE_SIZES: [u64; 7] = [4096, 1024, 2048, 8192, 16384, 32768, 65536];
/// Read limit for a page together with its overflow pages.
const MAX_PAGE_BYTES: usize = 32 << 20;
/// The maximum tree depth, which bounds the walk of a damaged tree. Real etcd trees are about four levels deep.
pub(crate) const MAX_DEPTH: usize = 24;

const CONSISTENT_INDEX_KEY: &[u8] = b"consistent_index";
const MEMBERS_BUCKET: &[u8] = b"members";
/// The maximum number of pages read from the `members` bucket, in case it is damaged.
const MAX_MEMBER_PAGES: usize = 32;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DatabaseMetadata {
    /// The index of the last Raft entry applied to the database.
    pub consistent_index: Option<u64>,
    /// The newest revision.
    pub revision: Option<u64>,
    pub alarms: Alarms,
}

/// Reads the consistent index, the newest revision and the alarms.
pub async fn read_metadata(file: &impl ReadAt) -> Result<DatabaseMetadata, String> {
    let tree = Tree::open(file).await?;
    let mut metadata = DatabaseMetadata::default();
    if let Some(meta_page) = tree.find_bucket_leaf(META_BUCKET, Some(CONSISTENT_INDEX_KEY)).await? {
        let number = Page(&meta_page).get(CONSISTENT_INDEX_KEY).and_then(|value| value.data.try_into().ok());
        metadata.consistent_index = number.map(u64::from_be_bytes);
        metadata.revision = Page(&meta_page).compact_revision();
    }
    if let Some(keys) = tree.find_bucket_leaf(KEY_BUCKET, None).await? {
        metadata.revision = Page(&keys).last_key().and_then(parse_revision).max(metadata.revision);
    }
    if let Some(alarms) = tree.find_bucket_leaf(ALARM_BUCKET, None).await? {
        metadata.alarms = Alarms::read(Page(&alarms));
    }
    Ok(metadata)
}

/// Returns the file offset of the consistent index, which has eight big-endian bytes. No checksum covers them.
pub async fn consistent_index_offset(file: &impl ReadAt) -> Result<u64, String> {
    let tree = Tree::open(file).await?;
    // `entries` is the whole page, or an inline bucket in it.
    let locate = |page: &[u8], entries: &[u8]| {
        let value = Page(entries).get(CONSISTENT_INDEX_KEY).filter(|value| value.data.len() == size_of::<u64>())?;
        Some(Page(page).id()? * tree.page_size + (value.data.as_ptr().addr() - page.as_ptr().addr()) as u64)
    };

    let root = tree.leaf(tree.root, Some(META_BUCKET)).await?;
    let bucket = Page(&root).get(META_BUCKET).as_ref().and_then(Bucket::from_value);
    let offset = match bucket {
        Some(Bucket::Inline(entries)) => locate(&root, entries),
        Some(Bucket::Root(id)) => {
            let leaf = tree.leaf(id, Some(CONSISTENT_INDEX_KEY)).await?;
            locate(&leaf, &leaf)
        }
        None => None,
    };
    offset.ok_or_else(|| "the database has no consistent index".to_owned())
}

/// Returns the etcd version of the cluster that wrote the database, if it is recorded.
pub async fn cluster_version(file: &impl ReadAt) -> Result<Option<MajorMinor>, String> {
    let leaf = Tree::open(file).await?.find_bucket_leaf(CLUSTER_BUCKET, None).await?;
    Ok(leaf.and_then(|leaf| Page(&leaf).etcd_version()))
}

/// Returns the JSON record of each member in the database.
pub async fn members(file: &impl ReadAt) -> Result<Vec<Vec<u8>>, String> {
    Ok(entries(file, MEMBERS_BUCKET, MAX_MEMBER_PAGES).await?.into_values().collect())
}

/// Returns all entries of a small bucket. `max_pages` bounds the walk of a damaged tree.
pub async fn entries(
    file: &impl ReadAt,
    bucket: &[u8],
    max_pages: usize,
) -> Result<BTreeMap<Vec<u8>, Vec<u8>>, String> {
    let tree = Tree::open(file).await?;
    let root = tree.leaf(tree.root, Some(bucket)).await?;
    let mut pages = match Page(&root).get(bucket).as_ref().and_then(Bucket::from_value) {
        None => Vec::new(),
        Some(Bucket::Inline(bytes)) => vec![bytes.to_vec()],
        Some(Bucket::Root(id)) => vec![tree.page(id).await?],
    };
    let (mut entries, mut page_count) = (BTreeMap::new(), 1);
    while let Some(bytes) = pages.pop() {
        let page = Page(&bytes);
        for i in 0..page.count() {
            if page.flags() == BRANCH_PAGE_FLAG {
                page_count += 1;
                let (_, child) = page.branch(i).filter(|_| page_count <= max_pages).ok_or(CORRUPT_MESSAGE)?;
                pages.push(tree.page(child).await?);
            } else {
                let (key, _, value) = page.leaf(i).ok_or(CORRUPT_MESSAGE)?;
                entries.insert(key.to_vec(), value.to_vec());
            }
        }
    }
    Ok(entries)
}

struct Tree<'a, P> {
    file: &'a P,
    page_size: u64,
    root: u64,
    page_count: u64,
    /// Every search begins here, and a read can be a round trip.
    root_page: Option<Vec<u8>>,
}

const CORRUPT_MESSAGE: &str = "the database is corrupt";

impl<'a, P: ReadAt> Tree<'a, P> {
    async fn open(file: &'a P) -> Result<Self, String> {
        let default_page_size = usize::try_from(PAGE_SIZES[0]).unwrap_or_default();
        let first = parse_meta(&file.read_at(0, default_page_size).await?);
        let mut newest: Option<Meta> = first;
        // Transactions alternate between the two meta pages, so the second page can be newer, or the only valid meta
        // page.
        for size in newest.as_ref().map_or(PAGE_SIZES.to_vec(), |meta| vec![meta.page_size]) {
            let second = parse_meta(&file.read_at(size, HEADER_BYTES + META_BYTES).await?);
            let second = second.filter(|second| second.page_size == size);
            if let Some(second) = second
                && newest.as_ref().is_none_or(|first| second.transaction > first.transaction)
            {
                newest = Some(second);
                break;
            }
        }
        let Meta { page_size, root, page_count: pages, .. } = newest.ok_or("the database has no valid meta page")?;
        if !PAGE_SIZES.contains(&page_size) {
            return Err(CORRUPT_MESSAGE.into());
        }
        let tree = Self { file, page_size, root, page_count: pages, root_page: None };
        Ok(Self { root_page: Some(tree.page(root).await?), ..tree })
    }

    async fn page(&self, id: u64) -> Result<Vec<u8>, String> {
        if let Some(page) = self.root_page.as_ref().filter(|_| id == self.root) {
            return Ok(page.clone());
        }
        if id < 2 || id >= self.page_count {
            return Err(CORRUPT_MESSAGE.into());
        }
        let page_size = usize::try_from(self.page_size).unwrap_or_default();
        let bytes = self.file.read_at(id * self.page_size, page_size).await?;
        if bytes.len() < page_size || Page(&bytes).id() != Some(id) {
            return Err(CORRUPT_MESSAGE.into());
        }
        let total_bytes = Page(&bytes).overflow().saturating_add(1).saturating_mul(page_size);
        if total_bytes > MAX_PAGE_BYTES {
            return Err("the database has a page larger than the 32 MiB read limit".into());
        }
        if total_bytes > page_size { self.file.read_at(id * self.page_size, total_bytes).await } else { Ok(bytes) }
    }

    /// Returns the leaf under `root` that would contain `key`, or the last leaf if `key` is `None`.
    async fn leaf(&self, root: u64, key: Option<&[u8]>) -> Result<Vec<u8>, String> {
        let mut id = root;
        for _ in 0..MAX_DEPTH {
            let bytes = self.page(id).await?;
            let page = Page(&bytes);
            match page.flags() {
                LEAF_PAGE_FLAG => return Ok(bytes),
                BRANCH_PAGE_FLAG => {
                    let branches: Vec<(&[u8], u64)> = (0..page.count()).filter_map(|i| page.branch(i)).collect();
                    let index = match key {
                        Some(key) => branches.partition_point(|(first, _)| *first <= key).saturating_sub(1),
                        None => branches.len().saturating_sub(1),
                    };
                    id = branches.get(index).ok_or(CORRUPT_MESSAGE)?.1;
                }
                _ => return Err(CORRUPT_MESSAGE.into()),
            }
        }
        Err(CORRUPT_MESSAGE.into())
    }

    /// Returns the bucket's leaf that would contain `key`, or its last leaf. Returns `None` if the bucket does not
    /// exist.
    async fn find_bucket_leaf(&self, name: &[u8], key: Option<&[u8]>) -> Result<Option<Vec<u8>>, String> {
        let leaf = self.leaf(self.root, Some(name)).await?;
        let Some(value) = Page(&leaf).get(name) else { return Ok(None) };
        if value.flags & BUCKET_FLAG == 0 {
            return Err(CORRUPT_MESSAGE.into());
        }
        match Bucket::from_value(&value).ok_or(CORRUPT_MESSAGE)? {
            Bucket::Root(root) => Ok(Some(self.leaf(root, key).await?)),
            Bucket::Inline(bytes) => Ok(Some(bytes.to_vec())),
        }
    }
}
