//! etcd releases, their known issues and their version-dependent behavior. Such rules belong here or in a function that
//! takes a `Version`, not in scattered comparisons.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::cmp::Reverse;
use std::fmt;
use std::ops::Range;
use std::str::FromStr;

/// An etcd release such as `3.5.16`. It is ordered numerically and serialized as a string.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version {
    pub major: u16,
    pub minor: u16,
    pub patch: u16,
}

impl Version {
    /// The oldest release whose members the console changes.
    pub const OLDEST_MANAGED: Self = Self::new(3, 5, 0);
    /// The first release whose etcdutl can bump the revision.
    pub const FIRST_WITH_REVISION_BUMP: Self = Self::new(3, 5, 10);

    /// Whether this release omits a learner's promotion from the v3 store, which 3.6 reads (CHANGELOG-3.5).
    pub fn loses_learner_promotions(self) -> bool {
        (Self::new(3, 5, 1)..Self::new(3, 5, 20)).contains(&self)
    }

    pub const fn new(major: u16, minor: u16, patch: u16) -> Self {
        Self { major, minor, patch }
    }

    /// Returns the release archive's name without its extension: `etcd-v3.5.16-linux-amd64`.
    pub fn archive_stem(self, arch: Arch) -> String {
        format!("etcd-v{self}-linux-{}", arch.release_name())
    }

    /// Returns the major and minor version: `(3, 5)` for 3.5.16.
    pub const fn major_minor(self) -> (u16, u16) {
        (self.major, self.minor)
    }

    /// Returns the latest known patch release of this minor version, or `None` if the minor version is unknown.
    pub fn latest_patch(self) -> Option<Self> {
        LATEST_RELEASES.into_iter().find(|newest| newest.major_minor() == self.major_minor())
    }

    /// Returns the known releases of this minor version, newest first.
    pub fn patch_releases(self) -> Vec<Self> {
        let patches = self.latest_patch().into_iter().flat_map(|newest| (0..=newest.patch).rev());
        patches.map(|patch| Self { patch, ..self }).collect()
    }

    /// Whether the version data covers this release.
    pub fn is_known(self) -> bool {
        self.latest_patch().is_some_and(|newest| self <= newest)
    }

    /// Returns the known issues, most severe first. An unknown release gets a note, so the list is empty only for a
    /// known release without issues.
    pub fn known_issues(self) -> Vec<KnownIssue> {
        let affects = |ranges: &[AffectedPatches]| {
            let mut ranges = ranges.iter();
            self.major == 3 && ranges.any(|(minor, patches)| *minor == self.minor && patches.contains(&self.patch))
        };
        let issues = ISSUES.iter().filter(|(_, ranges, _)| affects(ranges));
        let issues = issues.map(|&(severity, _, text)| KnownIssue { severity, text });
        let end_of_life = (self < Self::OLDEST_MANAGED).then_some(END_OF_LIFE);
        let unknown = if self.is_unknown_minor() { UNKNOWN_MINOR } else { UNKNOWN_RELEASE };
        end_of_life.into_iter().chain(issues).chain((!self.is_known()).then_some(unknown)).collect()
    }

    /// Whether this minor version is newer than all that the console knows.
    pub fn is_unknown_minor(self) -> bool {
        LATEST_RELEASES.iter().all(|known| known.major_minor() < self.major_minor())
    }

    /// The known issues that a defragmentation can trigger, most severe first.
    pub fn defragmentation_issues(self) -> Vec<&'static str> {
        let issues = self.known_issues().into_iter().map(|issue| issue.text);
        issues.filter(|text| [DEFRAG_CRASH_ISSUE, DEFRAG_SNAPSHOT_ISSUE].contains(text)).collect()
    }

    /// The ways around authentication that this release has and `running` does not. The console has no such data for 3.4.
    pub fn bypasses_added_to(self, running: Self) -> Vec<&'static str> {
        let has = |version: Self, text: &str| version.known_issues().iter().any(|issue| issue.text == text);
        BYPASS_ISSUES
            .into_iter()
            .filter(|text| running >= Self::OLDEST_MANAGED && has(self, text) && !has(running, text))
            .collect()
    }

    /// The known issues of `--force-new-cluster`.
    pub fn force_new_cluster_issues(self) -> Vec<&'static str> {
        let issues = self.known_issues().into_iter().map(|issue| issue.text);
        issues.filter(|text| text.starts_with("--force-new-cluster")).collect()
    }

    /// Whether a member with `enable-v2` serves the v2 API.
    pub fn can_serve_v2(self) -> bool {
        self.major_minor() < (3, 6)
    }

    /// Whether a keys-only range response omits lease IDs, because etcd serves it from its in-memory index.
    pub fn keys_only_omits_leases(self) -> bool {
        self.major_minor() >= (3, 7)
    }

    /// Whether a member can panic when a read-only transaction is cancelled (etcd issue 14110).
    pub fn panics_on_cancelled_read_transaction(self) -> bool {
        self.major_minor() == (3, 5) && self.patch <= 6
    }

    /// Whether the console can install this release: 3.5 or a later 3.x.
    pub fn is_installable(self) -> bool {
        self.major == 3 && self.minor >= 5
    }

    /// Whether this release adds a member only while all voters are connected (fixed in 3.5.30 and 3.6.11;
    /// CHANGELOG-3.5).
    pub fn member_add_requires_all_voters(self) -> bool {
        self < Self::new(3, 5, 30) || (self >= Self::new(3, 6, 0) && self < Self::new(3, 6, 11))
    }

    /// Whether a learner's peer URL can be updated. Before 3.5.31 and 3.6.12, the update silently promotes the learner.
    pub fn can_update_learner_peer_url(self) -> bool {
        (self >= Self::new(3, 5, 31) && self < Self::new(3, 6, 0)) || self >= Self::new(3, 6, 12)
    }

    /// Whether a watch progress notification is sent only after all earlier events. Before 3.4.25 and 3.5.8, etcd sends
    /// it immediately (CHANGELOG-3.4, CHANGELOG-3.5).
    pub fn sends_watch_progress_in_order(self) -> bool {
        (self >= Self::new(3, 4, 25) && self < Self::new(3, 5, 0)) || self >= Self::new(3, 5, 8)
    }

    /// `--snapshot-count` when nothing is configured: 100 000 in 3.5, 10 000 from 3.6 (etcd's CHANGELOG-3.6).
    pub fn default_snapshot_count(self) -> u64 {
        if self >= Self::new(3, 6, 0) { 10_000 } else { 100_000 }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.major, self.minor, self.patch)
    }
}

impl FromStr for Version {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let error = || format!("Invalid version “{text}”; use the format 3.5.16");
        let mut parts = text
            .strip_prefix('v')
            .unwrap_or(text)
            .split('.')
            .map(|p| if p.len() > 1 && p.starts_with('0') { None } else { p.parse::<u16>().ok() });
        match (parts.next(), parts.next(), parts.next(), parts.next()) {
            (Some(Some(major)), Some(Some(minor)), Some(Some(patch)), None) => Ok(Self { major, minor, patch }),
            _ => Err(error()),
        }
    }
}

impl Serialize for Version {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Version {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

#[cfg(feature = "openapi")]
impl utoipa::PartialSchema for Version {
    fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::schema::Schema> {
        crate::json_u64::string_schema("An etcd version such as 3.5.16.")
    }
}
#[cfg(feature = "openapi")]
impl utoipa::ToSchema for Version {}

/// A processor architecture that etcd has releases for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Arch {
    /// x86_64
    Amd64,
    /// aarch64
    Arm64,
}

impl Arch {
    /// Parses the output of `uname -m`. Returns `None` for an architecture without official etcd releases.
    pub fn from_uname(machine: &str) -> Option<Self> {
        match machine {
            "x86_64" => Some(Self::Amd64),
            "aarch64" => Some(Self::Arm64),
            _ => None,
        }
    }

    /// Returns the name used in release archives.
    pub fn release_name(self) -> &'static str {
        match self {
            Self::Amd64 => "amd64",
            Self::Arm64 => "arm64",
        }
    }
}

/// A known issue of a range of releases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KnownIssue {
    pub severity: IssueSeverity,
    /// A one-sentence description.
    pub text: &'static str,
}

/// The severity of a known issue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum IssueSeverity {
    /// Informational.
    Note,
    /// Use another release if possible.
    Avoid,
    /// Data can be lost.
    DataLoss,
}

/// The date of the etcd changelogs from which [`LATEST_RELEASES`] and the known issues were taken.
pub const RELEASE_DATA_DATE: &str = "2026-12-28";

/// The latest known release of each minor version, oldest first.
pub const LATEST_RELEASES: [Version; 4] =
    [Version::new(3, 4, 45), Version::new(3, 5, 37), Version::new(3, 6, 18), Version::new(3, 7, 5)];

/// The versions that the install wizard offers, the default first. Other versions can be entered.
pub const OFFERED_VERSIONS: [Version; 7] = [
    LATEST_RELEASES[1],
    LATEST_RELEASES[2],
    LATEST_RELEASES[3],
    Version::new(3, 6, 14),
    Version::new(3, 5, 33),
    Version::new(3, 5, 30),
    Version::new(3, 5, 16),
];

const END_OF_LIFE: KnownIssue = KnownIssue {
    severity: IssueSeverity::Avoid,
    text: "etcd 3.4 and earlier have reached end of life and get no more fixes",
};

const UNKNOWN_RELEASE: KnownIssue = KnownIssue {
    severity: IssueSeverity::Note,
    text: "The console has no data about this release; check etcd's changelog for known issues",
};

const UNKNOWN_MINOR: KnownIssue = KnownIssue {
    severity: IssueSeverity::Avoid,
    text: "The console does not know this minor version. Point-in-time recovery and undo from continuous backup stop \
           working, and settings are not checked for removed flags. Upgrade the console",
};

const DEFRAG_CRASH_ISSUE: &str = "A crash during defragmentation can cause inconsistent revisions (fixed in 3.5.6)";
const DEFRAG_SNAPSHOT_ISSUE: &str =
    "A member that receives a Raft snapshot during defragmentation can corrupt its data (fixed in 3.5.23 and 3.6.5)";

const BYPASS_ISSUES: [&str; 5] = [
    "Authentication bypass, CVE-2026-33413 (fixed in 3.5.28 and 3.6.9)",
    "Authentication bypass, CVE-2026-44283 (fixed in 3.5.30 and 3.6.11)",
    "A user who may read one key can watch all keys that follow it (fixed in 3.5.33, 3.6.14 and 3.7.1)",
    "A NOSPACE or CORRUPT alarm turns off authorization checks (fixed in 3.5.36)",
    "A user with access to one key can reach all keys that follow it with an empty range_end (fixed in 3.5.37, 3.6.18 \
     and 3.7.5)",
];

/// A minor version of etcd 3 and its affected patch releases.
type AffectedPatches = (u16, Range<u16>);

/// Known issues from etcd's changelogs, most severe first.
#[rustfmt::skip]
const ISSUES: &[(IssueSeverity, &[AffectedPatches], &str)] = &[
    (IssueSeverity::DataLoss, &[(5, 0..3)], "Members can have inconsistent data after a crash (fixed in 3.5.3)"),
    (IssueSeverity::DataLoss, &[(5, 0..5)], "A single-member cluster can lose an acknowledged write (fixed in 3.5.5)"),
    (IssueSeverity::DataLoss, &[(5, 0..6)], DEFRAG_CRASH_ISSUE),
    (IssueSeverity::Avoid, &[(5, 0..23), (6, 0..5)], DEFRAG_SNAPSHOT_ISSUE),
    (IssueSeverity::Avoid, &[(5, 1..20)],
        "A learner's promotion is not saved in the v3 store: upgrade to 3.5.32 or later before upgrading to 3.6 \
         (fixed in 3.5.20)"),
    (IssueSeverity::Avoid, &[(5, 0..28), (6, 0..9)], BYPASS_ISSUES[0]),
    (IssueSeverity::Avoid, &[(5, 0..30), (6, 0..11)], BYPASS_ISSUES[1]),
    (IssueSeverity::Avoid, &[(5, 0..33), (6, 0..14), (7, 0..1)], BYPASS_ISSUES[2]),
    (IssueSeverity::Avoid, &[(5, 0..36)], BYPASS_ISSUES[3]),
    (IssueSeverity::Avoid, &[(5, 0..37), (6, 0..18), (7, 0..5)], BYPASS_ISSUES[4]),
    (IssueSeverity::Avoid, &[(7, 0..4)],
        "A member can panic at startup on WAL entries that an older release wrote (fixed in 3.7.4)"),
    // Only a note while no upgrade can fix it.
    (IssueSeverity::Note, &[(5, 0..38), (6, 0..19), (7, 0..6)],
        "With client certificate authentication, a gRPC gateway request without an Accept header acts as the user in \
         the gateway's own certificate (the fix is not released yet)"),
    (IssueSeverity::Note, &[(5, 0..22), (6, 0..1)],
        "--force-new-cluster can leave old members behind (fixed in 3.5.22 and 3.6.1)"),
    (IssueSeverity::Note, &[(5, 0..25), (6, 0..6)],
        "--force-new-cluster can leave learners behind (fixed in 3.5.25 and 3.6.6)"),
    (IssueSeverity::Note, &[(5, 0..36), (6, 0..17), (7, 0..4)],
        "--force-new-cluster can leave a member unable to start if its database is ahead of its WAL (fixed in \
         3.5.36, 3.6.17 and 3.7.4)"),
    (IssueSeverity::Note, &[(5, 0..30), (6, 0..11)],
        "A member cannot be added while another is down (fixed in 3.5.30 and 3.6.11)"),
];

/// An etcd version offered for installation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Offer))]
pub struct VersionOffer {
    /// The etcd release, such as `3.5.16`.
    pub version: Version,
    /// Whether the download source has this version, as far as the console can determine.
    #[serde(rename = "held")]
    pub available: bool,
    /// Known issues, one sentence each.
    #[serde(rename = "marks")]
    pub known_issues: Vec<String>,
    /// The date of the data about known issues, as `YYYY-MM-DD`.
    #[serde(rename = "marks_date")]
    pub known_issues_date: String,
}

impl VersionOffer {
    pub fn new(version: Version, available: bool) -> Self {
        let known_issues = version.known_issues().iter().map(|issue| issue.text.to_owned()).collect();
        Self { version, available, known_issues, known_issues_date: RELEASE_DATA_DATE.to_owned() }
    }
}

/// The releases from which a new cluster gets its default version, best first and never empty. A cluster for a snapshot
/// of etcd `restored` stays on that minor version.
pub fn default_candidates(restored: Option<Version>) -> Vec<Version> {
    let known = LATEST_RELEASES.into_iter().flat_map(Version::patch_releases);
    let candidates = rank_defaults(known.chain(restored.filter(|version| !version.is_known())), restored);
    if candidates.is_empty() { default_candidates(None) } else { candidates }
}

/// The default version among those that are available: the latest patch of the oldest suitable minor version.
pub fn suggested_version(available: &[Version], restored: Option<Version>) -> Option<Version> {
    rank_defaults(available.iter().copied(), restored).first().copied()
}

fn rank_defaults(versions: impl Iterator<Item = Version>, restored: Option<Version>) -> Vec<Version> {
    let minor = restored.map(|version| version.max(Version::OLDEST_MANAGED).major_minor());
    let is_suitable = |v: &Version| v.is_installable() && minor.is_none_or(|minor| v.major_minor() == minor);
    let mut versions: Vec<Version> = versions.filter(is_suitable).collect();
    versions.sort_by_key(|v| (v.major_minor(), Reverse(v.patch)));
    versions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_parsed_compared_and_formatted() {
        let v: Version = "v3.5.16".parse().expect("version");
        assert_eq!(v.to_string(), "3.5.16");
        assert!(v < Version::new(3, 5, 30) && Version::new(3, 5, 9) < v);
        for bad in ["3.5", "3.5.16.1", "3.5.x", "", "3.05.1", "-3.5.1", "3.5.16-rc1"] {
            assert!(bad.parse::<Version>().is_err(), "{bad}");
        }
    }

    #[test]
    fn old_releases_do_not_guarantee_the_order_of_watch_progress_notifications() {
        let is_in_order = |minor, patch| Version::new(3, minor, patch).sends_watch_progress_in_order();
        assert!(!is_in_order(4, 23) && !is_in_order(5, 0) && !is_in_order(5, 7));
        assert!(is_in_order(4, 25) && is_in_order(5, 8) && is_in_order(6, 0));
    }

    #[test]
    fn suggested_version_is_the_latest_patch_of_the_oldest_supported_minor_version() {
        let v = |minor, patch| Version::new(3, minor, patch);
        assert_eq!(suggested_version(&OFFERED_VERSIONS, None), Some(OFFERED_VERSIONS[0]));
        assert_eq!(suggested_version(&[v(6, 14), v(5, 16), v(4, 23)], None), Some(v(5, 16)));
        assert_eq!(suggested_version(&[v(7, 4), v(6, 14), v(6, 17)], None), Some(v(6, 17)));
        assert_eq!(suggested_version(&[v(4, 23)], None), None);
    }

    #[test]
    fn default_version_for_a_snapshot_keeps_its_minor_version() {
        let v = |minor, patch| Version::new(3, minor, patch);
        let best = |restored| default_candidates(Some(restored))[0];
        assert_eq!([best(v(4, 23)), best(v(5, 16))], [LATEST_RELEASES[1]; 2]);
        assert_eq!([best(v(6, 0)), best(v(5, 999)), best(v(99, 1))], [LATEST_RELEASES[2], v(5, 999), v(99, 1)]);
        assert_eq!(suggested_version(&[v(5, 30), v(6, 2), v(6, 14), v(7, 4)], Some(v(6, 9))), Some(v(6, 14)));
        assert_eq!(suggested_version(&[v(5, 30), v(7, 4)], Some(v(6, 9))), None);
    }

    #[test]
    fn known_issue_is_not_reported_for_the_patch_release_that_fixes_it() {
        let has_issue =
            |text, minor, patch| Version::new(3, minor, patch).known_issues().iter().any(|m| m.text.contains(text));
        let fixes = [("corrupt", 5, 23), ("corrupt", 6, 5), ("watch", 5, 33), ("watch", 6, 14), ("watch", 7, 1)];
        let later = [("NOSPACE", 5, 36), ("range_end", 5, 37), ("range_end", 6, 18), ("range_end", 7, 5)];
        for (text, minor, fixed) in fixes.into_iter().chain(later) {
            assert!(has_issue(text, minor, fixed - 1) && !has_issue(text, minor, fixed), "{text} in 3.{minor}.{fixed}");
        }
        assert!(ISSUES.is_sorted_by_key(|(severity, ..)| Reverse(*severity)));
    }

    #[test]
    fn latest_releases_have_no_serious_issues_but_end_of_life_and_unknown_releases_are_flagged() {
        let mut issues = LATEST_RELEASES[1..].iter().flat_map(|newest| newest.known_issues());
        assert!(issues.all(|issue| issue.severity == IssueSeverity::Note));
        assert_eq!(LATEST_RELEASES[0].known_issues(), [END_OF_LIFE]);
        assert_eq!(Version::new(3, 5, 99).known_issues(), [UNKNOWN_RELEASE]);
        for unknown in [Version::new(3, 8, 0), Version::new(4, 5, 1)] {
            assert_eq!(unknown.known_issues(), [UNKNOWN_MINOR], "{unknown}");
        }
    }

    #[test]
    fn patch_releases_are_listed_newest_first() {
        let releases = Version::new(3, 7, 0).patch_releases();
        assert_eq!((releases.first(), releases.last()), (Some(&LATEST_RELEASES[3]), Some(&Version::new(3, 7, 0))));
        assert_eq!(Version::new(3, 8, 0).patch_releases(), []);
    }

    #[test]
    fn only_a_bypass_that_the_running_release_lacks_is_added() {
        let added =
            |from: &str, to: &str| to.parse::<Version>().unwrap().bypasses_added_to(from.parse().unwrap()).len();
        assert_eq!([added("3.5.36", "3.6.4"), added("3.6.17", "3.5.30"), added("3.5.28", "3.6.4")], [3, 2, 1]);
        assert_eq!(added("3.5.37", "3.6.17"), 1);
        assert_eq!([added("3.5.16", "3.6.4"), added("3.5.36", "3.6.17"), added("3.4.45", "3.5.16")], [0; 3]);
    }
}
