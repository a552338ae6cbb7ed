//! Reads the objects of a namespace or CRD from etcd.

use super::compare::conflict_pattern;
use super::{Object, Objects};
use crate::files::KeyRecord;
use crate::kubernetes::Metadata;
use crate::{RangeReader, bulk};
use quorate_domain::Timestamp;
use quorate_domain::keys::Key;
use quorate_domain::keys::kubernetes::{ObjectPath, Scope, ScopeKind};
use quorate_etcd::pager::INITIAL_PAGE_KEYS;
use quorate_etcd::{EtcdError, MemberClient, Range, RangeEnd, WatchEnd, WatchRange};
use regex::bytes::Regex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
const FOLDER_PAGE_KEYS: i64 = 200;
/// The objects are compared in memory.
const MAX_BYTES: usize = 256 << 20;

#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error(transparent)]
    Etcd(#[from] EtcdError),
    #[error("the objects exceed 256 MiB; restore the whole cluster instead")]
    TooLarge,
}

/// Objects of one revision.
#[derive(Default)]
pub struct State {
    pub objects: Objects,
    pub revision: u64,
    bytes: usize,
}

fn resource_folder(scope: &Scope, key: &[u8]) -> Option<Key> {
    ObjectPath::parse(scope.prefix.as_bytes(), key).map(|path| Key(path.resource_prefix.to_vec()))
}

/// The folder of each resource that has objects. The rest of a large folder is skipped.
async fn resource_folders(client: &MemberClient, scope: &Scope, revision: u64) -> Result<BTreeSet<Key>, EtcdError> {
    let mut folders = BTreeSet::new();
    let mut range = Range {
        from: scope.prefix.0.clone(),
        end: RangeEnd::of_prefix(scope.prefix.as_bytes()),
        limit: FOLDER_PAGE_KEYS,
        revision: revision.cast_signed(),
        keys_only: true,
        ..Range::default()
    };
    loop {
        let page = client.range(&range, REQUEST_TIMEOUT).await?;
        folders.extend(page.pairs.iter().filter_map(|pair| resource_folder(scope, &pair.key)));
        let Some(last) = page.pairs.last().filter(|_| page.more) else { return Ok(folders) };

        let folder_end = resource_folder(scope, &last.key).and_then(|folder| folder.prefix_end());
        range.from = folder_end.unwrap_or_else(|| Key(last.key.clone()).successor()).0;
    }
}

/// Bisects etcd's history for the revision that marked the Namespace or CRD, and returns it with the mark's time.
pub async fn find_mark(
    client: &MemberClient,
    scope: &Scope,
    revisions: std::ops::Range<u64>,
) -> Result<Option<(u64, Timestamp)>, EtcdError> {
    let (mut low, mut high) = (revisions.start, revisions.end);
    let (mut follows_intact, mut mark) = (false, None);
    while low < high {
        let middle = low.midpoint(high);
        let range = Range { revision: middle.cast_signed(), ..Range::single(scope.key().0) };
        match client.range(&range, REQUEST_TIMEOUT).await {
            Err(error) if error.is_compacted() => (low, follows_intact) = (middle + 1, false),
            reply => match reply?.pairs.first().and_then(|pair| Metadata::of(&pair.value)) {
                Some(Metadata { deleted_at: None, .. }) => (low, follows_intact) = (middle + 1, true),
                metadata => (high, mark) = (middle, metadata.and_then(|metadata| metadata.deleted_at)),
            },
        }
    }
    Ok(mark.filter(|_| follows_intact).map(|at| (high, at)))
}

/// The last intact values of the scope's objects whose deletion began at one of `revisions`, as far as etcd has them.
/// Returns only when etcd has a later change of any Kubernetes object.
pub async fn deleted_in(
    client: &MemberClient,
    scope: &Scope,
    mut revisions: std::ops::Range<u64>,
) -> Result<Vec<KeyRecord>, EtcdError> {
    let (from, end) = (scope.prefix.0.clone(), RangeEnd::of_prefix(scope.prefix.as_bytes()));
    let mut deleted = BTreeMap::new();
    loop {
        let range = WatchRange {
            from: from.clone(),
            end: end.clone(),
            start: revisions.start.cast_signed(),
            with_prev_kv: true,
        };
        let read = async {
            let mut watch = client.watch(&range, REQUEST_TIMEOUT).await?;
            loop {
                for event in watch.next().await?.events {
                    if event.pair.mod_revision.cast_unsigned() >= revisions.end {
                        return Ok(());
                    }
                    if !scope.contains(&event.pair.key) {
                        continue;
                    }
                    if !event.deleted && !Metadata::is_marked(&event.pair.value) {
                        deleted.remove(&event.pair.key);
                    } else if let Some(previous) = event.previous.filter(|pair| !Metadata::is_marked(&pair.value)) {
                        deleted.insert(event.pair.key, KeyRecord::from(previous));
                    }
                }
            }
        };
        match read.await {
            Ok(()) => return Ok(deleted.into_values().collect()),
            Err(WatchEnd::Compacted(oldest)) => revisions.start = oldest.cast_unsigned() + 1,
            Err(WatchEnd::Broken(error)) => return Err(error),
        }
    }
}

#[quorate_macros::boxed_futures]
impl State {
    pub fn add(&mut self, scope: &Scope, record: KeyRecord) -> Result<(), ReadError> {
        let bytes = record.key.0.len() + record.value.len();
        if self.objects.insert(record.key.clone(), Object::new(scope, record)).is_none() {
            self.bytes += bytes;
        }
        if self.bytes > MAX_BYTES { Err(ReadError::TooLarge) } else { Ok(()) }
    }

    /// Reads the Namespace or CRD, its objects and their volumes at `revision`, or now if that is 0. With `like`, only
    /// the resources of those objects are read.
    pub async fn read(
        client: &MemberClient,
        scope: &Scope,
        revision: u64,
        like: Option<&Objects>,
    ) -> Result<Self, ReadError> {
        let own = Range { revision: revision.cast_signed(), ..Range::single(scope.key().0) };
        let own = client.range(&own, REQUEST_TIMEOUT).await?;
        let revision = if revision == 0 { own.revision.cast_unsigned() } else { revision };
        let mut state = Self { revision, ..Self::default() };
        own.pairs.into_iter().try_for_each(|pair| state.add(scope, pair.into()))?;

        let folders = match (scope.kind, like) {
            (ScopeKind::Crd, _) => BTreeSet::new(),
            (_, Some(like)) => like.keys().filter_map(|key| resource_folder(scope, key.as_bytes())).collect(),
            (_, None) => resource_folders(client, scope, revision).await?,
        };
        let mut folders =
            Vec::from_iter(folders.iter().map(|folder| [&folder.0, scope.name.as_bytes(), b"/"].concat()));
        if let (ScopeKind::Crd, Some((plural, group))) = (scope.kind, scope.name.split_once('.')) {
            folders.push([scope.prefix.as_bytes(), format!("{group}/{plural}/").as_bytes()].concat());
        }
        state.read_folders(client, scope, folders, None).await?;
        state.objects.retain(|key, _| scope.contains(key.as_bytes()) || *key == scope.key());

        let volumes = state.objects.values().filter_map(|claim| claim.volume(scope)).collect();
        state.read_keys(client, scope, volumes).await?;
        Ok(state)
    }

    /// Adds what decides whether `earlier` can return: their volumes, other namespaces and CRDs, and rival Services.
    pub async fn add_surroundings(
        &mut self,
        client: &MemberClient,
        scope: &Scope,
        earlier: &Objects,
    ) -> Result<(), ReadError> {
        let around = earlier.keys().flat_map(|key| Scope::around(&scope.prefix, key.as_bytes()));
        let volumes = earlier.values().filter_map(|object| match object.is_volume() {
            true => Some(object.key().clone()),
            false => object.volume(scope),
        });
        self.read_keys(client, scope, around.map(|other| other.key()).chain(volumes).collect()).await?;

        let is_missing =
            |object: &&Object| self.objects.get(object.key()).is_none_or(|live| !live.is_version_of(object));
        let services =
            Vec::from_iter(earlier.values().filter(|object| object.resource == "services").filter(is_missing));
        let folder = services.first().and_then(|service| resource_folder(scope, service.key().as_bytes()));
        self.read_folders(client, scope, Vec::from_iter(folder.map(|folder| folder.0)), conflict_pattern(&services))
            .await
    }

    async fn read_folders(
        &mut self,
        client: &MemberClient,
        scope: &Scope,
        folders: Vec<Vec<u8>>,
        pattern: Option<Regex>,
    ) -> Result<(), ReadError> {
        let ranges = folders.into_iter().map(|folder| (folder.clone(), Key(folder).prefix_end().map(|end| end.0)));
        let mut reader = RangeReader::new(ranges.collect(), Some(self.revision), false);
        while !reader.is_done() {
            let page = reader.fetch_page(client, REQUEST_TIMEOUT).await?;
            reader.advance(&page);
            let mut pairs =
                page.pairs.into_iter().filter(|pair| pattern.as_ref().is_none_or(|it| it.is_match(&pair.value)));
            pairs.try_for_each(|pair| self.add(scope, pair.into()))?;
        }
        Ok(())
    }

    async fn read_keys(&mut self, client: &MemberClient, scope: &Scope, keys: BTreeSet<Key>) -> Result<(), ReadError> {
        let like = Range { revision: self.revision.cast_signed(), ..Range::default() };
        let unread = keys.into_iter().filter(|key| !self.objects.contains_key(key));
        let unread = unread.map(|key| KeyRecord { key, ..KeyRecord::default() }).collect();
        for batch in bulk::batches(unread) {
            let pairs = bulk::read_existing_like(client, &batch, &like, REQUEST_TIMEOUT).await?;
            pairs.into_values().try_for_each(|pair| self.add(scope, pair.into()))?;
        }
        Ok(())
    }

    /// The resources whose `objects` have an encryption that kube-apiserver seems to have given up. A key rotation
    /// rewrites every object, so the first objects of the resource show it, or else the first Secrets.
    pub async fn retired_encryption(
        &self,
        client: &MemberClient,
        scope: &Scope,
        objects: &[&Object],
    ) -> Result<Vec<String>, EtcdError> {
        let mut used = BTreeMap::new();
        for object in objects {
            used.insert((object.resource.clone(), Metadata::encryption(&object.record.value)), object.key().clone());
        }

        let mut retired = Vec::new();
        for ((resource, encryption), key) in used {
            let secrets = encryption.is_some().then(|| Key([scope.prefix.as_bytes(), b"secrets/"].concat()));
            let mut sample = Vec::new();
            for Key(from) in [resource_folder(scope, key.as_bytes()), secrets].into_iter().flatten() {
                let (end, limit) = (RangeEnd::of_prefix(&from), INITIAL_PAGE_KEYS as i64);
                sample = client.range(&Range { from, end, limit, ..Range::default() }, REQUEST_TIMEOUT).await?.pairs;
                if !sample.is_empty() {
                    break;
                }
            }
            let is_rewritten = sample.iter().all(|pair| {
                pair.mod_revision.cast_unsigned() > self.revision && Metadata::encryption(&pair.value) != encryption
            });
            if is_rewritten && !sample.is_empty() {
                retired.push(format!("{resource} ({})", Key::raw(encryption.as_deref().unwrap_or("identity"))));
            }
        }
        Ok(retired)
    }
}
