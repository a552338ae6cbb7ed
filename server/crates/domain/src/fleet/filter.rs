//! Finding clusters among many, and whatever else has labels. Invariant: pure, and the same on the server and in the browser; every word of a filter must hold,
//! so that a longer filter never finds more.

use crate::{cluster::ClusterView, problem::FieldError, time::Timestamp};
use serde::{Deserialize, Serialize};

/// The most characters of a filter.
const QUERY_MAX: usize = 200;
/// The most characters of a saved filter's name.
const NAME_MAX: usize = 60;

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
    /// The most that one user keeps.
    pub const MOST: usize = 50;

    /// It as it is kept.
    ///
    /// # Errors
    /// What is wrong at `name` or `query`.
    pub fn tidy(self) -> Result<Self, Vec<FieldError>> {
        let (name, query) = (self.name.trim().to_owned(), words(&self.query).collect::<Vec<_>>().join(" "));
        let line = |text: &str, most: usize| {
            !text.is_empty() && text.chars().count() <= most && !text.chars().any(char::is_control)
        };
        let mut wrong = Vec::new();
        let mut say = |field: &str, message: String| wrong.push(FieldError { field: field.into(), message });
        if !line(&name, NAME_MAX) {
            say("name", format!("The name must have 1 to {NAME_MAX} characters"));
        }
        if !line(&query, QUERY_MAX) {
            say("query", format!("The filter must have 1 to {QUERY_MAX} characters"));
        }
        if wrong.is_empty() { Ok(Self { name, query }) } else { Err(wrong) }
    }
}

/// The words of a filter.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Filter {
    words: Vec<(bool, String)>,
}

impl Filter {
    /// Reads `text`: words apart by blanks. A word is looked for anywhere in the text of a thing, one with `=` among its labels
    /// (`env=` means any value), and one with `-` before it must not be found.
    pub fn parse(text: &str) -> Self {
        let word = |word: &str| match word.strip_prefix('-').filter(|rest| !rest.is_empty()) {
            Some(rest) => (false, rest.to_lowercase()),
            None => (true, word.to_lowercase()),
        };
        Self { words: words(text).map(word).collect() }
    }

    /// Whether it lets everything through.
    pub fn is_empty(&self) -> bool {
        self.words.is_empty()
    }

    /// Whether something passes that has these labels, and of which `text` says the rest in small letters: [`searched`] for a cluster.
    pub fn matches(&self, labels: &[String], text: &str) -> bool {
        self.words.iter().all(|(wanted, word)| {
            let found = match word.split_once('=') {
                Some((_, "")) => labels.iter().any(|label| label.to_lowercase().starts_with(word.as_str())),
                Some(_) => labels.iter().any(|label| label.to_lowercase() == *word),
                None => text.contains(word.as_str()),
            };
            found == *wanted
        })
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split_whitespace()
}

/// What a filter looks at, in small letters: name, health, labels, versions, members and where they are. `hosts` says the names of
/// hosts.
pub fn searched(view: &ClusterView, now: Timestamp, hosts: &[(crate::ids::HostId, String)]) -> String {
    let mut text = format!("{} {}", view.name, view.health().text);
    let mut add = |more: &str| {
        text.push(' ');
        text.push_str(more);
    };
    view.notes.labels.iter().for_each(|label| add(label));
    if view.silenced(now) {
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
    use crate::{
        fleet::{ClusterNotes, Maintenance},
        ids::{HostId, MemberId, UserId},
        quorum::Tolerance,
    };

    fn view() -> ClusterView {
        let member = crate::cluster::MemberView {
            id: MemberId(1),
            name: "m1".into(),
            role: crate::cluster::MemberRole::Voter,
            peer_urls: Vec::new(),
            client_urls: vec!["http://10.0.0.7:2379".into()],
            host: Some(HostId::from_random([7; 10])),
            reachability: crate::cluster::Reachability::Answering,
            status: None,
            last_seen: Some(Timestamp(1)),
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
            tolerance: Tolerance::of(1, 1),
            notes: ClusterNotes {
                labels: vec!["env=prod".into(), "team=db".into()],
                maintenance: Some(maintenance),
                ..ClusterNotes::default()
            },
            ..crate::fixtures::cluster_view()
        }
    }

    fn finds_at(query: &str, now: i64) -> bool {
        let (view, hosts) = (view(), [(HostId::from_random([7; 10]), "rack4a".to_owned())]);
        Filter::parse(query).matches(&view.notes.labels, &searched(&view, Timestamp(now), &hosts))
    }

    fn finds(query: &str) -> bool {
        finds_at(query, 15)
    }

    #[test]
    fn every_word_is_looked_for_in_all_that_is_known() {
        for query in ["", "orders", "ORD heal", "rack4", "10.0.0.7", "m1 prod", "maintenance"] {
            assert!(finds(query), "{query}");
        }
        assert!(!finds("orders nowhere"));
        assert!(!finds_at("maintenance", 20), "it is over");
    }

    #[test]
    fn a_label_is_meant_whole_and_a_minus_leaves_out() {
        assert!(finds("env=prod") && finds("ENV=Prod team=") && finds("-env=test"));
        assert!(!finds("env=pro") && !finds("region=") && !finds("-env=prod") && !finds("-orders"));
        assert!(!finds("-"), "a lone minus is a word like others");
    }

    #[test]
    fn a_saved_filter_has_a_name_and_words() {
        let saved = |name: &str, query: &str| SavedFilter { name: name.into(), query: query.into() }.tidy();
        let tidy = saved(" mine ", " env=prod   team=db ").expect("tidy");
        assert_eq!((tidy.name.as_str(), tidy.query.as_str()), ("mine", "env=prod team=db"));
        let wrong = saved("", " ").expect_err("wrong");
        assert_eq!(wrong.iter().map(|w| w.field.as_str()).collect::<Vec<_>>(), ["name", "query"]);
    }
}
