//! Compatibility with every release under `tests/releases`. The files there are written once, by the release itself,
//! and never edited. `docs/testing.md` explains how to add a release.

mod data;

use std::path::{Path, PathBuf};

/// Returns the directories under `tests/releases`, one per release, sorted by name.
fn releases() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases");
    let mut releases: Vec<PathBuf> = root.read_dir().unwrap().map(|entry| entry.unwrap().path()).collect();
    assert!(!releases.is_empty(), "no release in {}", root.display());
    releases.sort();
    releases
}
