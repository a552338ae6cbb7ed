//! etcd release archives: their URLs, their expected digests, and verified downloads for hosts without internet access.
//!
//! An archive with the wrong digest never gets its final file name. A mirror's own checksums prove only that the
//! download is intact, which `DigestTrust::Mirror` reports.

mod digests;
mod fetch;

pub use fetch::{Release, default_release, fetch_digest, fetch_release, is_available, newest_available_version};

use quorate_domain::etcd::version::{Arch, Version};

pub const OFFICIAL_BASE: &str = "https://github.com/etcd-io/etcd/releases/download";

/// Where a digest comes from, which determines how far it can be trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DigestTrust {
    /// The digest is built into the console, so the archive is the official one.
    Shipped,
    /// The digest comes from the same mirror as the archive, so it is only as trustworthy as that mirror.
    Mirror,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DownloadProgress {
    pub done: u64,
    pub total: Option<u64>,
}

pub fn archive_url(base: &str, version: Version, arch: Arch) -> String {
    format!("{}/v{version}/{}.tar.gz", base.trim_end_matches('/'), version.archive_stem(arch))
}

pub fn sums_url(base: &str, version: Version) -> String {
    format!("{}/v{version}/SHA256SUMS", base.trim_end_matches('/'))
}

/// Returns the built-in hex digest of the official archive.
pub fn built_in_digest(version: Version, arch: Arch) -> Option<&'static str> {
    let (_, amd64, arm64) = digests::DIGESTS.iter().find(|(known, ..)| *known == version)?;
    Some(match arch {
        Arch::Amd64 => amd64,
        Arch::Arm64 => arm64,
    })
}

/// Returns the built-in digest only if `base` is the official URL, because a mirror may repackage archives.
pub fn expected_digest(base: &str, version: Version, arch: Arch) -> Option<&'static str> {
    (base.trim_end_matches('/') == OFFICIAL_BASE).then(|| built_in_digest(version, arch)).flatten()
}

/// Parses a SHA256SUMS file into file names and hex digests. Invalid lines are skipped.
pub fn parse_sums(text: &str) -> Vec<(String, String)> {
    text.lines()
        .filter_map(|line| {
            let (digest, name) = line.trim().split_once(char::is_whitespace)?;
            let name = name.trim_start().trim_start_matches('*');
            let name = name.rsplit('/').next()?;
            let is_sha256_hex = digest.len() == 64 && digest.bytes().all(|b| b.is_ascii_hexdigit());
            (is_sha256_hex && !name.is_empty()).then(|| (name.to_owned(), digest.to_ascii_lowercase()))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn shipped_digests_are_sha256_for_both_architectures() {
        for (version, ..) in digests::DIGESTS {
            for arch in [Arch::Amd64, Arch::Arm64] {
                let digest = built_in_digest(version, arch).expect("digest");
                assert!(digest.len() == 64 && digest.bytes().all(|b| b.is_ascii_hexdigit()), "{version}");
            }
        }
    }

    #[test]
    fn built_in_digests_are_unique_and_sorted_newest_first() {
        let mut all: Vec<&str> = digests::DIGESTS.iter().flat_map(|(_, a, b)| [*a, *b]).collect();
        let count = all.len();
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), count);
        assert!(digests::DIGESTS.windows(2).all(|pair| pair[0].0 > pair[1].0));
    }

    #[test]
    fn archive_and_checksum_urls_follow_the_upstream_etcd_path_layout() {
        let version = Version::new(3, 5, 16);
        let url = archive_url("http://10.77.0.1:8000/", version, Arch::Amd64);
        assert_eq!(url, "http://10.77.0.1:8000/v3.5.16/etcd-v3.5.16-linux-amd64.tar.gz");
        assert_eq!(sums_url(OFFICIAL_BASE, version), format!("{OFFICIAL_BASE}/v3.5.16/SHA256SUMS"));
        assert_eq!(expected_digest("http://10.77.0.1:8000", version, Arch::Amd64), None);
        assert!(expected_digest(OFFICIAL_BASE, version, Arch::Arm64).is_some());
    }

    #[test]
    fn parses_text_and_binary_sha256sum_lines() {
        let digest = "AB".repeat(32);
        let text = format!("{digest}  a.tar.gz\n{digest} *./b.tar.gz\nshort  c\n\n");
        let expected = [("a.tar.gz", digest.to_lowercase()), ("b.tar.gz", digest.to_lowercase())];
        assert_eq!(parse_sums(&text), expected.map(|(n, d)| (n.to_owned(), d)));
    }

    proptest! {
        #[test]
        fn checksum_file_parser_never_panics(text in ".{0,300}") {
            let _ = parse_sums(&text);
        }
    }
}
