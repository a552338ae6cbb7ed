//! What a key count keeps of a listing.

use super::*;

fn complete() -> KeyCount {
    KeyCount { prefixes: vec![Key::default()], ..KeyCount::default() }
}

fn sampled_key(key: &str, revision: u64) -> SampledKey {
    SampledKey { key: Key::raw(key), create_revision: revision, mod_revision: revision }
}

#[test]
fn key_count_is_complete_only_with_the_empty_prefix() {
    let partial = KeyCount { prefixes: vec![Key::raw("/apps/")], ..KeyCount::default() };
    assert_eq!((partial.prefixes(), partial.is_complete()), (&[Key::raw("/apps/")][..], false));
    assert!(complete().is_complete());
}

#[test]
fn key_longer_than_1024_bytes_is_counted_but_not_stored() {
    for (bytes, stored) in [(1024, 1), (1025, 0)] {
        let (mut key_count, folder) = (complete(), format!("{}/", "x".repeat(bytes - 1)));
        key_count.add(&sampled_key(&format!("{folder}key"), 1));
        assert_eq!(key_count.folders.len(), 1 + stored, "a folder of {bytes} bytes");

        let mut key_count = complete();
        key_count.add(&sampled_key(&"x".repeat(bytes), 1));
        let all = &key_count.folders[b"".as_slice()];
        assert_eq!((all.keys, all.sample.len(), key_count.recent.len()), (1, stored, stored), "a key of {bytes} bytes");
    }
}

#[test]
fn lasting_keys_are_sampled_first() {
    let mut key_count = KeyCount { lasted: 5, ..complete() };
    for number in 0..100 {
        key_count.add(&sampled_key(&format!("key{number:03}"), if number < 92 { 6 } else { 5 }));
    }

    let revisions = key_count.folders[b"".as_slice()].sample.values().map(|sampled_key| sampled_key.create_revision);
    assert_eq!(Vec::from_iter(revisions), [5; 8]);
}

#[test]
fn key_count_of_many_folders_keeps_the_largest_the_recorded_and_the_unfinished() {
    let mut key_count = complete();
    let recorded = key_count::ListedFolder { previous_listing: Some(1), ..Default::default() };
    key_count.folders.insert(b"recorded/".to_vec(), recorded);
    let add = |key_count: &mut KeyCount, folder: u64, key: &str| {
        key_count.add(&sampled_key(&format!("{folder:03}/{key}"), 1))
    };
    for folder in 0..798 {
        add(&mut key_count, folder, "a");
        if folder == 500 {
            add(&mut key_count, folder, "b");
        }
    }
    assert_eq!(key_count.folders.len(), 800);

    add(&mut key_count, 798, "a");
    assert_eq!(key_count.folders.len(), 203);
    for name in ["", "500/", "798/", "recorded/"] {
        assert!(key_count.folders.contains_key(name.as_bytes()), "{name}");
    }
}
