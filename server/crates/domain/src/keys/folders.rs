//! The folders by which retention and the live comparison count keys.

/// The folders that contain `key`, widest first: the whole keyspace, and its prefixes of one and two segments.
pub fn folders_of(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::once(&key[..0]).chain(all_folders_of(key).take(2))
}

/// The named folders of `key` at every level, widest first. A key without a slash is divided at colons.
pub fn all_folders_of(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    let separator = if key.contains(&b'/') { b'/' } else { b':' };
    let ends = (1..key.len()).filter(move |&index| key[index] == separator && key[index - 1] != separator);
    ends.map(|index| &key[..=index])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_in_the_keyspace_and_at_most_two_folders() {
        for (key, folders) in [
            ("/apps/billing/db/url", &["", "/apps/", "/apps/billing/"][..]),
            ("apps/billing/url", &["", "apps/", "apps/billing/"]),
            ("/apps/flag", &["", "/apps/"]),
            ("billing:db:url:1", &["", "billing:", "billing:db:"]),
            ("/flag", &[""]),
            ("", &[""]),
        ] {
            assert!(folders_of(key.as_bytes()).eq(folders.iter().map(|folder| folder.as_bytes())), "{key}");
        }
    }
}
