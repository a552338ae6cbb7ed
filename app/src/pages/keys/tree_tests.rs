//! Tests of the key tree's rows and keyboard navigation.

use super::*;
use crate::sample::{key_entry as key, key_folder as folder, key_page as page};

fn labels(tree: &Tree) -> Vec<(usize, String)> {
    tree.rows(0..tree.len()).into_iter().map(|row| (row.depth, row.label)).collect()
}

fn sample_tree() -> Tree {
    let mut tree = Tree::from_root_page(page(vec![folder("/service/", 3), key("/service"), key("/x")], None));
    assert!(tree.open(&Key::raw("/service/")), "a newly opened folder must be loaded");
    tree.add_page(&Key::raw("/service/"), page(vec![key("/service/a"), folder("/service/b/", 2)], None), false);
    tree
}

#[test]
fn open_folder_lists_its_keys_by_relative_name() {
    let mut tree = sample_tree();
    let rows = [(1, "/service/"), (2, "a"), (2, "b/"), (1, "/service"), (1, "/x")];
    assert_eq!(labels(&tree), rows.map(|(depth, label)| (depth, label.to_owned())));
    tree.close(&Key::raw("/service/"));
    assert_eq!(tree.len(), 3);
    assert!(!tree.open(&Key::raw("/service/")), "a closed folder keeps its entries");
    assert_eq!(tree.open_folders(), [Key::raw("/service/")]);
}

#[test]
fn next_page_is_requested_once_and_appended() {
    let root = Key::default();
    let mut tree = Tree::from_root_page(page(vec![key("a")], Some("a")));
    assert_eq!(tree.row(1).map(|row| row.kind), Some(RowKind::More));
    assert_eq!(tree.row(0).map(|row| row.position), Some((1, None)), "the sibling count is unknown");
    assert_eq!(tree.start_next_page(&root), Some((Key::raw("a"), Some(JsonU64(9)))));
    assert_eq!(tree.start_next_page(&root), None, "a request is in flight");
    tree.add_page(&root, page(vec![key("b")], None), true);
    assert_eq!(labels(&tree), [(1, "a".to_owned()), (1, "b".to_owned())]);
    assert_eq!(tree.row(1).map(|row| row.position), Some((2, Some(2))));
}

#[test]
fn failed_page_load_shows_an_error_row_in_the_tree_and_can_be_retried() {
    let mut tree = Tree::from_root_page(page(vec![key("a")], Some("a")));
    assert!(tree.start_next_page(&Key::default()).is_some());
    tree.fail(&Key::default(), &Problem::new(quorate_domain::ProblemKind::Unreachable, "no member answers"));
    assert_eq!(tree.row(1).map(|row| row.kind), Some(RowKind::Failed("no member answers".into())));
    assert!(tree.start_next_page(&Key::default()).is_some());
}

#[test]
fn keyboard_navigation_moves_focus_toggles_folders_and_selects_keys() {
    let tree = sample_tree();
    let service = Key::raw("/service/");
    assert_eq!(tree.navigate(0, NavKey::Up), NavAction::Focus(0));
    assert_eq!(tree.navigate(0, NavKey::Right), NavAction::Focus(1));
    assert_eq!(tree.navigate(0, NavKey::Left), NavAction::Close(service));
    assert_eq!(tree.navigate(1, NavKey::Enter), NavAction::Select(Key::raw("/service/a")));
    assert_eq!(tree.navigate(2, NavKey::Right), NavAction::Open(Key::raw("/service/b/")));
    assert_eq!(tree.navigate(2, NavKey::Left), NavAction::Focus(0), "Left focuses the parent folder");
    assert_eq!(tree.navigate(1, NavKey::Last), NavAction::Focus(4));
    assert_eq!(tree.navigate(4, NavKey::Down), NavAction::Focus(4));
    assert_eq!(tree.navigate(99, NavKey::First), NavAction::Focus(0), "an out-of-range index is clamped");
    assert_eq!(Tree::default().navigate(0, NavKey::Down), NavAction::Stay);
}

#[test]
fn distinguishes_a_key_from_a_folder_with_the_same_name() {
    let tree = Tree::from_root_page(page(vec![key("/a"), folder("/a/", 1)], None));
    assert_eq!(tree.row(0).map(|row| row.kind), Some(RowKind::Key));
    assert_eq!(tree.row(1).map(|row| row.kind), Some(RowKind::Folder(false)));
    assert!(tree.entry(&Key::raw("/a")).is_some_and(|entry| entry.meta.is_some()));
    let mut tree = Tree::from_root_page(page(vec![folder("/b/", 1)], None));
    tree.open(&Key::raw("/b/"));
    tree.add_page(&Key::raw("/b/"), page(vec![key("/b/")], None), false);
    assert_eq!(
        tree.row(1).map(|row| row.label).as_deref(),
        Some("/b/"),
        "a key equal to its folder prefix shows its full name"
    );
}

#[test]
fn empty_folder_has_a_placeholder_and_reset_clears_the_tree() {
    let mut tree = Tree::from_root_page(page(vec![folder("a/", 1)], None));
    tree.open(&Key::raw("a/"));
    tree.add_page(&Key::raw("a/"), page(vec![], None), false);
    assert_eq!(tree.row(1).map(|row| row.kind), Some(RowKind::Empty));
    assert_eq!(tree.levels_containing(&Key::raw("a/b")), [Key::default(), Key::raw("a/")]);
    let before = tree.generation();
    tree.reset();
    assert_eq!((tree.len(), tree.generation()), (0, before + 1));
}

#[test]
fn slow_response_never_replaces_a_newer_one() {
    assert!(is_overtaken(10, 28, 19));
    assert!(!is_overtaken(10, 19, 28));
    assert!(!is_overtaken(28, 28, 19), "the cluster was restored before the request");
}
