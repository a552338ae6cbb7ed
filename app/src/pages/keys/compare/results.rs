//! The query and accumulated results of a comparison.
//!
//! All pages are read at the source and target revisions of the first response. The counts are complete even if the
//! list is truncated.

use crate::format;
use crate::pages::keys::input::{parse_prefix, parse_revision};
use quorate_domain::ClusterId;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{ComparePage, CompareQuery, DifferenceKind, KeyDifference};
use quorate_domain::problem::FieldError;

/// The maximum number of differences to list. Further differences are only counted.
const MAX_LISTED_DIFFERENCES: usize = 5000;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct CompareResults {
    pub(super) only_in_source: u64,
    pub(super) only_in_target: u64,
    pub(super) different: u64,
    pub(super) identical: u64,
    pub(super) list: Vec<KeyDifference>,
    /// The query for the next page. Its revisions are set by the first response.
    pub(super) query: CompareQuery,
    /// Whether the last page has been received.
    pub(super) is_complete: bool,
}

impl CompareResults {
    pub(super) fn add_page(&mut self, page: ComparePage) {
        for difference in page.differences {
            let counter = match difference.kind {
                DifferenceKind::OnlyHere => &mut self.only_in_source,
                DifferenceKind::OnlyThere => &mut self.only_in_target,
                DifferenceKind::Differs => &mut self.different,
            };
            *counter += 1;
            if self.list.len() < MAX_LISTED_DIFFERENCES {
                self.list.push(difference);
            }
        }
        self.identical += page.same.0;
        self.query.revision = Some(page.revision);
        self.query.other_revision = Some(page.other_revision);
        self.is_complete = page.next.is_none();
        self.query.after = page.next;
    }

    pub(super) fn differences(&self) -> u64 {
        self.only_in_source + self.only_in_target + self.different
    }

    pub(super) fn compared_count(&self) -> u64 {
        self.differences() + self.identical
    }

    /// Formats the counts, such as `3 only in source · 1 only in target · 2 different · 900 identical`.
    pub(super) fn summary(&self) -> String {
        let counts = [
            (self.only_in_source, "only in source"),
            (self.only_in_target, "only in target"),
            (self.different, "different"),
            (self.identical, "identical"),
        ];
        counts.map(|(count, label)| format!("{} {label}", format::count(count))).join(" · ")
    }

    pub(super) fn revisions_text(&self) -> String {
        let revision = |revision: Option<JsonU64>| format::count(revision.unwrap_or_default().0);
        format!(
            "source at rev {}, target at rev {}",
            revision(self.query.revision),
            revision(self.query.other_revision)
        )
    }
}

/// Builds the query from the form, or returns all field errors. To compare within one cluster, `target` is
/// the source's ID.
pub(super) fn query(
    source: &ClusterId,
    target: &str,
    prefixes: (&str, &str),
    revisions: (&str, &str),
) -> Result<CompareQuery, Vec<FieldError>> {
    let mut errors = Vec::new();
    let mut parse =
        |field, text| parse_prefix(field, text).map_err(|problem| errors.extend(problem.fields)).unwrap_or_default();
    let (prefix, other_prefix) = (parse("prefix", prefixes.0), parse("other_prefix", prefixes.1));
    let other_prefix = Some(other_prefix).filter(|other| !other.is_empty() && *other != prefix);
    let mut parse_field = |field: &str, text: &str| match parse_revision(text) {
        Ok(revision) => revision.map(JsonU64),
        Err(message) => {
            errors.push(FieldError { field: field.into(), message });
            None
        }
    };
    let (revision, other_revision) = (parse_field("revision", revisions.0), parse_field("other_revision", revisions.1));
    let other = target.parse::<ClusterId>().ok().filter(|target| target != source);
    if errors.is_empty() && other.is_none() && other_prefix.is_none() && revision == other_revision {
        let message = "Source and target are the same. Enter a different prefix or revision, or select another cluster";
        errors.push(FieldError { field: "other_revision".into(), message: message.into() });
    }
    if !errors.is_empty() {
        return Err(errors);
    }
    Ok(CompareQuery { prefix, revision, other, other_prefix, other_revision, ..CompareQuery::default() })
}

/// Formats the size and revision of the key on each side where it exists.
pub(super) fn difference_note(difference: &KeyDifference) -> String {
    let sides = [("source", &difference.here), ("target", &difference.there)];
    let parts = sides.into_iter().filter_map(|(side, meta)| {
        let meta = meta.as_ref()?;
        let size = meta.size.map_or_else(String::new, |size| format!("{}, ", format::bytes(size.0)));
        Some(format!("{side} {size}rev {}", format::count(meta.mod_revision.0)))
    });
    parts.collect::<Vec<_>>().join(" · ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::keys::Key;

    fn id(n: u8) -> ClusterId {
        ClusterId::from_random([n; 10])
    }

    fn difference(kind: DifferenceKind) -> KeyDifference {
        KeyDifference { key: Key::raw("a"), kind, here: Some(sample::key_meta()), there: None }
    }

    #[test]
    fn comparing_a_cluster_with_itself_at_the_same_revision_is_rejected() {
        let fields = |result: Result<CompareQuery, Vec<FieldError>>| {
            result.expect_err("invalid query").into_iter().map(|error| error.field).collect::<Vec<_>>()
        };
        let same_cluster = id(1).to_string();
        assert_eq!(fields(query(&id(1), &same_cluster, ("/a/", "/a/"), ("", ""))), ["other_revision"]);
        let two_prefixes = query(&id(1), &same_cluster, ("/a/", "/b/"), ("", "")).expect("two prefixes");
        assert_eq!((two_prefixes.other, two_prefixes.other_prefix), (None, Some(Key::raw("/b/"))));
        assert_eq!(
            fields(query(&id(1), &same_cluster, ("\\q", ""), ("x", "-1"))),
            ["prefix", "revision", "other_revision"]
        );
        let two_revisions = query(&id(1), &same_cluster, ("/a/", ""), ("", "7")).expect("two revisions");
        assert_eq!(
            (two_revisions.other, two_revisions.revision, two_revisions.other_revision),
            (None, None, Some(JsonU64(7)))
        );
        let other = query(&id(1), &id(2).to_string(), ("", ""), ("", "")).expect("two clusters");
        assert_eq!((other.other, other.prefix), (Some(id(2)), Key::default()));
    }

    #[test]
    fn counts_all_differences_but_limits_the_list() {
        let mut results = CompareResults::default();
        let page = |next: Option<Key>| ComparePage {
            differences: vec![difference(DifferenceKind::OnlyHere); 3000],
            same: JsonU64(2),
            next,
            revision: JsonU64(9),
            other_revision: JsonU64(8),
        };
        results.add_page(page(Some(Key::raw("m"))));
        assert!(!results.is_complete && results.query.after == Some(Key::raw("m")));
        assert_eq!(
            (results.query.revision, results.query.other_revision),
            (Some(JsonU64(9)), Some(JsonU64(8))),
            "later pages use the revisions of the first response"
        );
        results.add_page(page(None));
        assert_eq!(
            (results.list.len(), results.only_in_source, results.compared_count(), results.is_complete),
            (MAX_LISTED_DIFFERENCES, 6000, 6004, true)
        );
        let summary = results.summary().replace('\u{202f}', " ");
        assert_eq!(summary, "6 000 only in source · 0 only in target · 0 different · 4 identical");
    }

    #[test]
    fn difference_note_shows_the_value_size_and_revision() {
        assert_eq!(difference_note(&difference(DifferenceKind::OnlyHere)), "source 10 B, rev 5");
    }
}
