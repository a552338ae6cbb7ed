//! Text and label filters for clusters and hosts, shared by the server and the browser. All terms must match, so adding
//! a term never adds results.

use crate::clusters::ClusterView;
use crate::problem::FieldError;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

const MAX_QUERY_CHARS: usize = 200;
const MAX_NAME_CHARS: usize = 60;

/// A user's saved filter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SavedFilter {
    /// Name, unique per user (case-insensitive).
    pub name: String,
    /// Filter expression.
    pub query: String,
}

impl SavedFilter {
    pub const MAX_PER_USER: usize = 50;

    /// Validates the filter and normalizes its whitespace.
    pub fn normalize(self) -> Result<Self, Vec<FieldError>> {
        let (name, query) = (self.name.trim().to_owned(), split_terms(&self.query).collect::<Vec<_>>().join(" "));
        let is_valid_line = |text: &str, max_chars: usize| {
            !text.is_empty() && text.chars().count() <= max_chars && !text.chars().any(char::is_control)
        };
        let mut errors = Vec::new();
        let mut reject = |field: &str, message: String| errors.push(FieldError { field: field.into(), message });
        if !is_valid_line(&name, MAX_NAME_CHARS) {
            reject("name", format!("The name must have 1 to {MAX_NAME_CHARS} characters"));
        }
        if !is_valid_line(&query, MAX_QUERY_CHARS) {
            reject("query", format!("The filter must have 1 to {MAX_QUERY_CHARS} characters"));
        }
        if errors.is_empty() { Ok(Self { name, query }) } else { Err(errors) }
    }
}

/// A parsed filter expression.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Filter {
    terms: Vec<(bool, String)>,
}

impl Filter {
    /// Parses space-separated terms. A plain term matches anywhere in the search text. A term with `=` matches a label,
    /// and `env=` matches any value. A leading `-` negates a term.
    pub fn parse(text: &str) -> Self {
        let term = |term: &str| match term.strip_prefix('-').filter(|rest| !rest.is_empty()) {
            Some(rest) => (false, rest.to_lowercase()),
            None => (true, term.to_lowercase()),
        };
        Self { terms: split_terms(text).map(term).collect() }
    }

    pub fn is_empty(&self) -> bool {
        self.terms.is_empty()
    }

    /// Whether an item matches. `text` must be lowercase; for a cluster, use [`search_text`].
    pub fn matches(&self, labels: &[String], text: &str) -> bool {
        self.terms.iter().all(|(must_match, term)| {
            let is_match = match term.split_once('=') {
                Some((_, "")) => labels.iter().any(|label| label.to_lowercase().starts_with(term.as_str())),
                Some(_) => labels.iter().any(|label| label.to_lowercase() == *term),
                None => text.contains(term.as_str()),
            };
            is_match == *must_match
        })
    }
}

fn split_terms(text: &str) -> impl Iterator<Item = &str> {
    text.split_whitespace()
}

/// Returns a cluster's lowercase search text: name, health, labels, versions, members, URLs and hosts. `hosts` maps
/// host IDs to names.
pub fn search_text(view: &ClusterView, now: Timestamp, hosts: &[(crate::ids::HostId, String)]) -> String {
    let mut text = format!("{} {}", view.name, view.health().text);
    let mut add = |term: &str| {
        text.push(' ');
        text.push_str(term);
    };
    view.notes.labels.iter().for_each(|label| add(label));
    if view.is_silenced(now) {
        add("maintenance");
    }
    for member in &view.members {
        add(&member.name);
        member.client_urls.iter().for_each(|url| add(url));
        member.status.iter().for_each(|status| add(&status.version));
        let host = member.host.as_ref().and_then(|id| hosts.iter().find(|(known, _)| known == id));
        host.iter().for_each(|(_, name)| add(name));
    }
    text.to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clusters::fleet::{ClusterNotes, Maintenance};
    use crate::clusters::quorum::Tolerance;
    use crate::ids::{HostId, MemberId, UserId};

    fn view() -> ClusterView {
        let member = crate::clusters::MemberView {
            id: MemberId(1),
            name: "m1".into(),
            role: crate::clusters::MemberRole::Voter,
            peer_urls: Vec::new(),
            client_urls: vec!["http://10.0.0.7:2379".into()],
            host: Some(HostId::from_random([7; 10])),
            reachability: crate::clusters::Reachability::Answering,
            status: None,
            last_seen: Some(Timestamp(1)),
            verdict: Default::default(),
            unit: None,
        };
        let maintenance = Maintenance {
            from: Timestamp(10),
            until: Timestamp(20),
            reason: "disks".into(),
            actor: "anna".into(),
            user: UserId::from_random([1; 10]),
        };
        ClusterView {
            name: "Orders".into(),
            seq: 1.into(),
            members: vec![member],
            tolerance: Tolerance::new(1, 1),
            notes: ClusterNotes {
                labels: vec!["env=prod".into(), "team=db".into()],
                maintenance: Some(maintenance),
                ..ClusterNotes::default()
            },
            ..crate::fixtures::cluster_view()
        }
    }

    fn matches_at(query: &str, now: i64) -> bool {
        let (view, hosts) = (view(), [(HostId::from_random([7; 10]), "rack4a".to_owned())]);
        Filter::parse(query).matches(&view.notes.labels, &search_text(&view, Timestamp(now), &hosts))
    }

    fn matches(query: &str) -> bool {
        matches_at(query, 15)
    }

    #[test]
    fn filter_terms_match_any_searchable_field() {
        for query in ["", "orders", "ORD heal", "rack4", "10.0.0.7", "m1 prod", "maintenance"] {
            assert!(matches(query), "{query}");
        }
        assert!(!matches("orders nowhere"));
        assert!(!matches_at("maintenance", 20), "the maintenance window has ended");
    }

    #[test]
    fn label_filter_needs_the_full_value_and_a_leading_minus_negates_a_term() {
        assert!(matches("env=prod") && matches("ENV=Prod team=") && matches("-env=test"));
        assert!(!matches("env=pro") && !matches("region=") && !matches("-env=prod") && !matches("-orders"));
        assert!(!matches("-"), "a single minus is a plain term");
    }

    #[test]
    fn saved_filter_needs_a_name_and_a_query() {
        let saved = |name: &str, query: &str| SavedFilter { name: name.into(), query: query.into() }.normalize();
        let normalized = saved(" mine ", " env=prod   team=db ").expect("valid filter");
        assert_eq!((normalized.name.as_str(), normalized.query.as_str()), ("mine", "env=prod team=db"));
        let errors = saved("", " ").expect_err("invalid filter");
        assert_eq!(errors.iter().map(|w| w.field.as_str()).collect::<Vec<_>>(), ["name", "query"]);
    }
}
