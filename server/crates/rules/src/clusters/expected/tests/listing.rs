//! What a census keeps of a listing.

use super::*;

fn complete() -> Census {
    Census { prefixes: vec![Key::default()], ..Census::default() }
}

fn sampled_key(key: &str, revision: u64) -> SampledKey {
    SampledKey { key: Key::raw(key), create_revision: revision, mod_revision: revision }
}

#[test]
fn census_is_complete_only_with_the_empty_prefix() {
    let partial = Census { prefixes: vec![Key::raw("/apps/")], ..Census::default() };
    assert_eq!((partial.prefixes(), partial.is_complete()), (&[Key::raw("/apps/")][..], false));
    assert!(complete().is_complete());
}

#[test]
fn key_longer_than_1024_bytes_is_counted_but_not_stored() {
    for (bytes, stored) in [(1024, 1), (1025, 0)] {
        let (mut census, folder) = (complete(), format!("{}/", "x".repeat(bytes - 1)));
        census.add(&sampled_key(&format!("{folder}key"), 1));
        assert_eq!(census.folders.len(), 1 + stored, "a folder of {bytes} bytes");

        let mut census = complete();
        census.add(&sampled_key(&"x".repeat(bytes), 1));
        let all = &census.folders[b"".as_slice()];
        assert_eq!((all.keys, all.sample.len(), census.recent.len()), (1, stored, stored), "a key of {bytes} bytes");
    }
}

#[test]
fn lasting_keys_are_sampled_first() {
    let mut census = Census { lasted: 5, ..complete() };
    for number in 0..100 {
        census.add(&sampled_key(&format!("key{number:03}"), if number < 92 { 6 } else { 5 }));
    }

    let revisions = census.folders[b"".as_slice()].sample.values().map(|sampled_key| sampled_key.create_revision);
    assert_eq!(Vec::from_iter(revisions), [5; 8]);
}

#[test]
fn census_of_many_folders_keeps_the_largest_the_recorded_and_the_unfinished() {
    let mut census = complete();
    let recorded = census::ListedFolder { previous_listing: Some(1), ..Default::default() };
    census.folders.insert(b"recorded/".to_vec(), recorded);
    let add = |census: &mut Census, folder: u64, key: &str| census.add(&sampled_key(&format!("{folder:03}/{key}"), 1));
    for folder in 0..798 {
        add(&mut census, folder, "a");
        if folder == 500 {
            add(&mut census, folder, "b");
        }
    }
    assert_eq!(census.folders.len(), 800);

    add(&mut census, 798, "a");
    assert_eq!(census.folders.len(), 203);
    for name in ["", "500/", "798/", "recorded/"] {
        assert!(census.folders.contains_key(name.as_bytes()), "{name}");
    }
}
