//! Splits the keys under a prefix into folders and keys. The index and the pager share this rule. An entry's name alone
//! shows whether it is a folder, so a page can resume after it.

use memchr::memmem;
use quorate_domain::keys::Key;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Child<'a> {
    /// The key is inside this folder. The name includes the separator.
    Folder(&'a [u8]),
    Key,
}

/// Classifies `key` under `prefix`: its folder is everything up to and including the next separator. At the root, a
/// leading separator does not end the first name, so `/service/a` is in `/service/`.
pub(crate) fn child<'a>(key: &'a [u8], prefix: &[u8], separator: &[u8]) -> Child<'a> {
    if separator.is_empty() {
        return Child::Key;
    }
    let mut from = prefix.len().min(key.len());
    if from == 0 && key.starts_with(separator) {
        from = separator.len();
    }
    match memmem::find(&key[from..], separator) {
        Some(offset) => Child::Folder(&key[..from + offset + separator.len()]),
        None => Child::Key,
    }
}

/// Returns the smallest key that can follow an entry, or `None` if no key can.
pub(crate) fn key_after_entry(name: &Key, prefix: &[u8], separator: &[u8]) -> Option<Vec<u8>> {
    match child(name.as_bytes(), prefix, separator) {
        Child::Folder(_) => name.prefix_end().map(|end| end.0),
        Child::Key => Some(name.successor().0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name<'a>(key: &'a str, prefix: &str) -> Child<'a> {
        child(key.as_bytes(), prefix.as_bytes(), b"/")
    }

    #[test]
    fn folder_name_ends_at_the_next_separator() {
        assert_eq!(name("/a/b/c", "/a/"), Child::Folder(b"/a/b/"));
        assert_eq!(name("/a/b", "/a/"), Child::Key);
        assert_eq!(name("/a/b/", "/a/"), Child::Folder(b"/a/b/"));
        assert_eq!(name("/a/", "/a/"), Child::Key);
        assert_eq!(name("/a//b", "/a/"), Child::Folder(b"/a//"));
    }

    #[test]
    fn top_level_folder_name_includes_the_leading_separator_and_the_first_segment() {
        assert_eq!(name("/service/a", ""), Child::Folder(b"/service/"));
        assert_eq!(name("/", ""), Child::Key);
        assert_eq!(name("//a", ""), Child::Folder(b"//"));
        assert_eq!(name("service/a", ""), Child::Folder(b"service/"));
        assert_eq!(child(b"a::b::c", b"", b"::"), Child::Folder(b"a::"));
    }

    #[test]
    fn start_key_of_the_next_page_skips_all_keys_in_the_last_listed_folder() {
        assert_eq!(key_after_entry(&Key::raw("/a/b/"), b"/a/", b"/"), Some(b"/a/b0".to_vec()));
        assert_eq!(key_after_entry(&Key::raw("/a/b"), b"/a/", b"/"), Some(b"/a/b\0".to_vec()));
        assert_eq!(key_after_entry(&Key(vec![0xff, 0xff]), b"", b"\xff"), None);
    }
}
