//! Compares the index with a simple model: a sorted map that is scanned key by key.

use super::*;
use crate::{Matcher, VisibleKeys};
use proptest::collection::vec;
use proptest::prelude::*;
use quorate_domain::keys::{KeyEntry, KeyQuery, KeySearch, MatchMode};
use quorate_etcd::WatchedEvent;
use std::collections::BTreeMap;

type Model = BTreeMap<Vec<u8>, Pair>;

fn pair(key: &[u8], revision: i64) -> Pair {
    Pair { key: key.to_vec(), mod_revision: revision, create_revision: revision, version: 1, ..Pair::default() }
}

fn put(model: &mut Model, key: &[u8], revision: i64, lease: i64, value: usize) -> WatchedEvent {
    let old = model.get(key);
    let new_pair = Pair {
        create_revision: old.map_or(revision, |old| old.create_revision),
        version: old.map_or(1, |old| old.version + 1),
        lease,
        value: vec![b'v'; value],
        ..pair(key, revision)
    };
    model.insert(key.to_vec(), new_pair.clone());
    WatchedEvent { pair: new_pair, deleted: false, previous: None }
}

fn delete(model: &mut Model, key: &[u8], revision: i64) -> WatchedEvent {
    model.remove(key);
    let pair = Pair { key: key.to_vec(), mod_revision: revision, ..Pair::default() };
    WatchedEvent { pair, deleted: true, previous: None }
}

fn list_all(index: &KeyIndex) -> Vec<KeyEntry> {
    pages(index, &KeyQuery { limit: 7, ..query("", "") }, &VisibleKeys::all())
}

fn query(prefix: &str, separator: &str) -> KeyQuery {
    KeyQuery {
        prefix: Key::raw(prefix),
        separator: Key::raw(separator),
        after: None,
        revision: None,
        limit: 1000,
        descending: false,
    }
}

fn pages(index: &KeyIndex, query: &KeyQuery, visible: &VisibleKeys) -> Vec<KeyEntry> {
    let (mut query, mut entries) = (query.clone(), Vec::new());
    loop {
        let (page, next, _) = index.page(&query, visible);
        assert!(page.len() <= query.limit as usize && (next.is_none() || !page.is_empty()));
        entries.extend(page);
        match next {
            None => return entries,
            next => query.after = next,
        }
    }
}

fn model_entries(model: &Model, since: Option<Timestamp>) -> Vec<(Vec<u8>, KeyMeta)> {
    let changed_at = since;
    model.iter().map(|(key, pair)| (key.clone(), KeyMeta { changed_at, ..meta_of(pair, true) })).collect()
}

fn indexed_entries(index: &KeyIndex) -> Vec<(Vec<u8>, KeyMeta)> {
    list_all(index).into_iter().map(|entry| (entry.name.0, entry.meta.expect("flat"))).collect()
}

fn assert_invariants(index: &KeyIndex) {
    let mut keys = DecodedKeys::default();
    for block in &index.blocks {
        assert!(block.count() > 0 && block.count() <= MAX_BLOCK_KEYS);
        block.decode(&mut keys);
    }
    assert_eq!(keys.len(), index.len());
    assert_eq!(index.blocks.iter().map(Block::bytes).sum::<usize>(), index.block_bytes);
    assert!((1..keys.len()).all(|i| keys.key(i - 1) < keys.key(i)));
}

/// Calculates a listing by scanning every key.
fn naive_listing(model: &Model, query: &KeyQuery, visible: &VisibleKeys) -> Vec<(Vec<u8>, Option<u64>)> {
    let mut entries: Vec<(Vec<u8>, Option<u64>)> = Vec::new();
    for key in model.keys().filter(|key| query.prefix.is_prefix_of(key) && visible.contains(key)) {
        match child(key, query.prefix.as_bytes(), query.separator.as_bytes()) {
            Child::Key => entries.push((key.clone(), None)),
            Child::Folder(name) => match entries.last_mut() {
                Some((last, Some(count))) if last == name => *count += 1,
                _ => entries.push((name.to_vec(), Some(1))),
            },
        }
    }
    if query.descending {
        entries.reverse();
    }
    entries
}

fn key() -> impl Strategy<Value = Vec<u8>> {
    vec(prop_oneof![3 => Just(b'/'), 3 => Just(b'a'), 1 => Just(b'b'), 1 => Just(0xff), 1 => Just(0)], 0..6)
        .prop_map(|key| if key.is_empty() { b"/".to_vec() } else { key })
}

fn index_with(keys: impl IntoIterator<Item = Vec<u8>>) -> (KeyIndex, Model) {
    let (mut index, mut model) = (KeyIndex::default(), Model::new());
    for key in keys {
        model.insert(key.clone(), pair(&key, 1));
    }
    index.append(&model.values().cloned().collect::<Vec<_>>());
    index.start_at(1, Timestamp(0), &[]);
    (index, model)
}

fn generated_keys(count: usize) -> Vec<Vec<u8>> {
    (0..count).map(|i| format!("/registry/things/{:03}/item-{i:016x}", i % 500).into_bytes()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn index_matches_a_reference_map_after_batched_and_duplicate_watch_events(
        initial_keys in vec(key(), 0..40),
        changes in vec((key(), any::<bool>(), 0..3_i64, 0..3_usize), 0..120),
        batch in 1..20_usize,
    ) {
        let (mut index, mut model) = index_with(initial_keys);
        let events: Vec<WatchedEvent> = changes.iter().zip(2..).map(|((key, deleted, lease, value), revision)| {
            if *deleted { delete(&mut model, key, revision) } else { put(&mut model, key, revision, *lease, *value) }
        }).collect();
        for (batch_number, part) in events.chunks(batch).enumerate() {
            index.apply(part, Timestamp(5));
            // A resumed watch repeats its last revision.
            index.apply(&events[batch_number * batch + part.len() - 1..batch_number * batch + part.len()], Timestamp(9));
        }
        assert_invariants(&index);
        let mut expected_entries = model_entries(&model, None);
        for (_, meta) in &mut expected_entries {
            // A key that was only listed has no known time or size.
            let was_watched = meta.mod_revision.0 > 1;
            meta.changed_at = was_watched.then_some(Timestamp(5));
            meta.size = meta.size.filter(|_| was_watched);
        }
        prop_assert_eq!(indexed_entries(&index), expected_entries);
    }

    #[test]
    fn pages_match_a_naive_scan(
        keys in vec(key(), 0..60),
        prefix in prop_oneof![Just(""), Just("/"), Just("a"), Just("/a/"), Just("//")],
        separator in prop_oneof![Just(""), Just("/"), Just("//"), Just("a/")],
        visible_prefixes in proptest::option::of(vec(key(), 0..4)),
        limit in 1..6_u32,
        descending in any::<bool>(),
    ) {
        let (index, model) = index_with(keys);
        let visible = visible_prefixes.map_or_else(VisibleKeys::all, |keys| VisibleKeys::from_prefixes(keys.into_iter().map(Key)));
        let query = KeyQuery { limit, descending, ..query(prefix, separator) };
        let entries = pages(&index, &query, &visible);
        let actual: Vec<_> = entries.into_iter().map(|entry| (entry.name.0, entry.keys.map(|keys| keys.0))).collect();
        prop_assert_eq!(&actual, &naive_listing(&model, &query, &visible));
        let visible_count = model.keys().filter(|key| query.prefix.is_prefix_of(key) && visible.contains(key)).count();
        prop_assert_eq!(index.page(&query, &visible).2, visible_count as u64);
    }

    #[test]
    fn interrupted_search_finds_each_key_once(keys in vec(key(), 0..60), pattern in "[ab/]{0,2}", limit in 1..5_u32, always_interrupt in any::<bool>()) {
        let (index, model) = index_with(keys);
        for mode in [MatchMode::Prefix, MatchMode::Substring] {
            let mut search = KeySearch { pattern: pattern.clone(), mode, limit, ..KeySearch::default() };
            let matcher = Matcher::new(&search).expect("a pattern");
            let mut hits = Vec::new();
            loop {
                let page = index.search(&search, &matcher, &VisibleKeys::all(), || always_interrupt);
                hits.extend(page.hits.into_iter().map(|hit| hit.key.0));
                search.after = page.next;
                if search.after.is_none() { break }
            }
            let expected_hits: Vec<Vec<u8>> = model.keys().filter(|key| matcher.matches_key(key)).cloned().collect();
            prop_assert_eq!(hits, expected_hits);
        }
    }
}

#[test]
fn index_of_100k_keys_uses_under_40_bytes_per_key() {
    let (index, _) = index_with(generated_keys(100_000));
    assert_invariants(&index);
    assert!(index.bytes() < 100_000 * 40, "{} bytes", index.bytes());
}

#[test]
fn blocks_split_on_insert_and_merge_on_delete() {
    let (mut index, mut model) = index_with(generated_keys(2000));
    let mut extra: Vec<WatchedEvent> = Vec::new();
    for i in 0..3000 {
        extra.push(put(&mut model, format!("/registry/things/250/{i:05}").as_bytes(), 2 + i, 0, 1));
    }
    extra.chunks(500).for_each(|part| index.apply(part, Timestamp(1)));
    assert_invariants(&index);
    assert_eq!(index.len(), 5000);
    let deletions: Vec<WatchedEvent> =
        model.clone().keys().skip(10).zip(5000..).map(|(key, r)| delete(&mut model, key, r)).collect();
    deletions.chunks(300).for_each(|part| index.apply(part, Timestamp(1)));
    assert_invariants(&index);
    assert_eq!((index.len(), index.blocks.len()), (10, 1));
    assert_eq!(list_all(&index).len(), model.len());
}

#[test]
fn index_stores_a_value_size_only_if_the_mod_revision_of_the_key_matches() {
    let (mut index, _) = index_with([b"a".to_vec(), b"b".to_vec()]);
    index.set_sizes(&[(b"a", 1), (b"b", 2), (b"c", 1)].map(|(key, revision)| (Key(key.to_vec()), revision, 7)));
    let size = |key: &[u8]| index.get(key).map(|meta| meta.size);
    assert_eq!((size(b"a"), size(b"b"), size(b"c")), (Some(Some(JsonU64(7))), Some(None), None));
    let mut search = KeySearch { min_size: Some(JsonU64(5)), ..KeySearch::default() };
    let run_search =
        |search: &KeySearch| index.search(search, &Matcher::new(search).expect("all"), &VisibleKeys::all(), || false);
    let page = run_search(&search);
    assert_eq!(page.hits.iter().map(|hit| hit.key.0.as_slice()).collect::<Vec<_>>(), [b"a"]);
    assert!(page.note.contains("of 1 key is unknown"), "{}", page.note);
    search.max_size = Some(JsonU64(6));
    assert!(run_search(&search).hits.is_empty());
}

#[test]
fn searches_by_lease_and_modification_time() {
    let (mut index, mut model) = index_with([b"old".to_vec()]);
    let early = put(&mut model, b"early", 2, 11, 0);
    let late = put(&mut model, b"late", 3, 12, 0);
    index.apply(&[early], Timestamp(10_000));
    index.apply(&[late], Timestamp(20_000));
    let run_search = |search: KeySearch| {
        let page = index.search(&search, &Matcher::new(&search).expect("all"), &VisibleKeys::all(), || false);
        (page.hits.iter().map(|hit| hit.key.to_string()).collect::<Vec<_>>().join(" "), page.note)
    };
    let since = |at| KeySearch { changed_since: Some(Timestamp(at)), ..KeySearch::default() };
    assert_eq!(run_search(since(15_000)), ("late".to_owned(), String::new()));
    assert_eq!(run_search(since(10_000)).0, "early late");
    let (all, note) = run_search(since(-5));
    assert_eq!(
        (all.as_str(), note.as_str()),
        ("early late", "Modification times are available since 1970-01-01 00:00:00 UTC.")
    );
    assert_eq!(run_search(KeySearch { lease: Some(LeaseId(11)), ..KeySearch::default() }).0, "early");
}

#[test]
fn incremental_search_matches_a_single_pass() {
    let (index, _) = index_with(generated_keys(2000));
    let search = KeySearch { pattern: "00f".to_owned(), min_size: Some(JsonU64(1)), ..KeySearch::default() };
    for search in [search.clone(), KeySearch { min_size: None, limit: 3, ..search }] {
        let matcher = Matcher::new(&search).expect("a pattern");
        let single_pass = index.search(&search, &matcher, &VisibleKeys::all(), || false);
        let mut incremental = IncrementalSearch::new(&search);
        while !incremental.resume(&index, &matcher, &VisibleKeys::all(), || true) {}
        assert_eq!(incremental.into_page(), single_pass);
    }
}

#[test]
fn long_keys_respect_the_block_size_limit() {
    let long = |i: usize| [vec![b'k'; 40_000], format!("{i:05}").into_bytes()].concat();
    let (mut index, mut model) = index_with((0..100).map(long));
    let mut events: Vec<WatchedEvent> = (100..200).map(|i| put(&mut model, &long(i), 2, 0, 0)).collect();
    events.sort_by(|a, b| a.pair.key.cmp(&b.pair.key));
    index.apply(&events, Timestamp(5));
    assert_invariants(&index);
    let mut keys = DecodedKeys::default();
    for block in &index.blocks {
        keys.clear();
        block.decode(&mut keys);
        assert!(keys.bytes() <= MAX_BLOCK_BYTES);
    }
    assert_eq!(index.len(), model.len());
}

#[test]
fn search_finishes_even_if_always_interrupted() {
    let (index, model) = index_with(generated_keys(2000));
    let mut search = KeySearch { pattern: "00f".to_owned(), limit: 1000, ..KeySearch::default() };
    let matcher = Matcher::new(&search).expect("a pattern");
    let (mut hit_count, mut scanned, mut pages) = (0, 0, 0);
    loop {
        let page = index.search(&search, &matcher, &VisibleKeys::all(), || true);
        hit_count += page.hits.len();
        scanned += page.scanned.0;
        pages += 1;
        search.after = page.next;
        if search.after.is_none() {
            break;
        }
    }
    assert_eq!(hit_count, model.keys().filter(|key| matcher.matches_key(key)).count());
    assert_eq!((scanned, pages), (2000, 4));
}
