//! Builds the SQL of an audit search. A search can examine every entry, so the statement has only the conditions that
//! its filter needs, and builds no string per entry. All text is bound as parameters.

use super::AuditRedaction;
use crate::database::tx::Query;
use quorate_domain::audit::{AuditFilter, AuditOutcome};
use quorate_domain::{Action, ClusterId, ClusterVisibility, Rights};
use quorate_rules::audit::Content;
use serde_json::{Value, json};
use sqlx::AssertSqlSafe;

/// SQLite limits the depth of an expression, so further words share one slower condition.
const MAX_SEPARATE_WORDS: usize = 8;
/// Longer than any field, and shorter than SQLite's limit for a pattern.
const MAX_PATTERN_CHARS: usize = 10_000;
/// The range of sequence numbers, and the limit.
const FIXED_PARAMETERS: usize = 3;
const REDACTED: &str = "Redacted: your key rules restrict which keys you can see";
/// The actions whose entries name no cluster but that of their subject.
const ONE_CLUSTER: [Content; 3] = [Content::Cluster, Content::Key, Content::ClusterKeys];

#[derive(Clone, Copy)]
pub(super) enum Order {
    NewestFirst,
    OldestFirst,
}

pub(super) struct Statement {
    pub(super) order: Order,
    sql: String,
    values: Vec<String>,
}

impl Statement {
    pub(super) fn new(filter: &AuditFilter, redaction: Option<&AuditRedaction>, order: Order) -> Self {
        let mut statement = Self { order, sql: String::new(), values: Vec::new() };
        let visible = statement.visible_columns(redaction);

        let mut conditions = vec!["seq BETWEEN ?1 AND ?2".to_owned()];
        conditions.extend(redaction.and_then(|redaction| statement.is_listed(redaction)));
        conditions.extend(statement.field_conditions(filter));
        conditions.extend(statement.word_conditions(&filter.text));

        let tables = if redaction.is_some() { "audit LEFT JOIN audit_subjects USING (seq)" } else { "audit" };
        let direction = match order {
            Order::NewestFirst => "DESC",
            Order::OldestFirst => "ASC",
        };
        statement.sql = format!(
            "SELECT * FROM (SELECT seq, at, actor, source, action, outcome, {visible} FROM {tables})
             WHERE {} ORDER BY seq {direction} LIMIT ?3",
            conditions.join(" AND ")
        );
        statement
    }

    pub(super) fn query(&self, first: i64, last: i64, limit: u32) -> Query {
        let query: Query = sqlx::query(AssertSqlSafe(self.sql.clone())).bind(first).bind(last).bind(limit);
        self.values.iter().fold(query, |query, value| query.bind(value.clone()))
    }

    /// Returns the placeholder of a new parameter.
    fn bind(&mut self, value: impl Into<String>) -> String {
        self.values.push(value.into());
        format!("?{}", FIXED_PARAMETERS + self.values.len())
    }

    /// Returns a subquery for the items of a JSON array.
    fn bind_list(&mut self, items: &Value) -> String {
        format!("(SELECT value FROM json_each({}))", self.bind(items.to_string()))
    }

    fn has_content(&mut self, contents: &[Content]) -> String {
        let actions: Value = contents.iter().flat_map(|content| content.actions()).collect();
        format!("action IN {}", self.bind_list(&actions))
    }

    fn visible_columns(&mut self, redaction: Option<&AuditRedaction>) -> String {
        let Some(AuditRedaction { rights, .. }) = redaction else { return "object, detail, hash".into() };
        if !rights.has_key_rules() {
            return "object, detail, '' AS hash, cluster".into();
        }

        let has_no_key = self.has_content(&[Content::Console, Content::AnyCluster, Content::Cluster]);
        let (has_one_cluster, has_one_key) = (self.has_content(&ONE_CLUSTER), self.has_content(&[Content::Key]));
        let prefixes = self.bind(visible_prefixes(rights).to_string());
        // Only an empty prefix matches an entry that can name any key of its cluster.
        let is_visible = format!(
            "(key_name IS NULL AND {has_no_key}) OR (cluster IS NOT NULL AND {has_one_cluster} AND EXISTS (
                 SELECT 1 FROM json_each(COALESCE({prefixes} -> ('$.\"' || cluster || '\"'), {prefixes} -> 'other'))
                 WHERE value = substr(iif({has_one_key}, lower(hex(key_name)), ''), 1, length(value))))"
        );
        let redacted = self.bind(REDACTED);
        format!(
            "iif({is_visible}, object, '') AS object, iif({is_visible}, detail, {redacted}) AS detail, '' AS hash, cluster"
        )
    }

    /// `None` if the reader sees every cluster.
    fn is_listed(&mut self, redaction: &AuditRedaction) -> Option<String> {
        let in_visible_cluster = match redaction.rights.visible_clusters() {
            visibility if visibility.is_all() => return None,
            ClusterVisibility::AllExcept(hidden) => format!("cluster NOT IN {}", self.bind_list(&json!(hidden))),
            ClusterVisibility::Only(visible) => format!("cluster IN {}", self.bind_list(&json!(visible))),
        };
        let (has_no_cluster, has_one_cluster) = (self.has_content(&[Content::Console]), self.has_content(&ONE_CLUSTER));
        let is_own = self.is_by(&redaction.user);
        Some(format!("({has_no_cluster} OR ({has_one_cluster} AND {in_visible_cluster}) OR ({is_own}))"))
    }

    /// `core` writes a token of anna as `token:ci (anna)`, and user names have no brackets or spaces. Entries from before
    /// the account was created belong to a deleted user of the same name.
    fn is_by(&mut self, user: &str) -> String {
        let user = self.bind(user);
        format!(
            "(actor = {user} OR (actor LIKE 'token:%' AND substr(actor, -length({user}) - 3) = ' (' || {user} || ')'))
             AND at >= COALESCE((SELECT created_at FROM users WHERE name = {user}), at)"
        )
    }

    fn field_conditions(&mut self, filter: &AuditFilter) -> Vec<String> {
        let mut conditions = Vec::new();
        conditions.extend(filter.from.map(|at| format!("at >= {}", at.0)));
        conditions.extend(filter.until.map(|at| format!("at < {}", at.0)));
        conditions.extend(filter.outcome.map(|outcome| format!("outcome = {}", self.bind(outcome.as_str()))));
        for (column, text) in
            [("actor", filter.actor.trim()), ("action", filter.action.trim()), ("object", filter.object.trim())]
        {
            if !text.is_empty() {
                conditions.push(any_matches(&[column], &self.bind(substring_pattern(text))));
            }
        }
        conditions
    }

    fn word_conditions(&mut self, text: &str) -> Vec<String> {
        // A long word is less likely to match, which saves the tests of the others.
        let mut words: Vec<&str> = text.split_whitespace().collect();
        words.sort_by_key(|word| std::cmp::Reverse(word.len()));
        let (separate, rest) = words.split_at(words.len().min(MAX_SEPARATE_WORDS));

        let mut conditions = Vec::new();
        for &word in separate {
            conditions.push(any_matches(&columns_for(&[word]), &self.bind(substring_pattern(word))));
        }
        if !rest.is_empty() {
            let patterns: Value = rest.iter().copied().map(substring_pattern).collect();
            let (patterns, matches) = (self.bind(patterns.to_string()), any_matches(&columns_for(rest), "word.value"));
            conditions.push(format!("NOT EXISTS (SELECT 1 FROM json_each({patterns}) AS word WHERE NOT {matches})"));
        }
        conditions
    }
}

/// The prefixes whose key names are visible, in hex, by cluster. `other` stands for the clusters that no rule or role names.
fn visible_prefixes(rights: &Rights) -> Value {
    let in_cluster = |cluster: &ClusterId| -> Value {
        let prefixes = rights.prefixes(Action::ViewKeys, cluster).unwrap_or_else(|| vec![Default::default()]);
        prefixes.iter().map(|prefix| hex::encode(prefix.as_bytes())).collect()
    };
    let with_rule = rights.key_rules.iter().filter_map(|rule| rule.cluster.as_ref());
    let named = with_rule.chain(rights.clusters.iter().map(|assignment| &assignment.cluster));
    let other = ("other".to_owned(), in_cluster(&ClusterId::from_random([0; 10])));
    named.map(|cluster| (cluster.to_string(), in_cluster(cluster))).chain([other]).collect()
}

/// The columns that can contain one of `words`.
fn columns_for(words: &[&str]) -> Vec<&'static str> {
    let is_number = |word: &&str| word.bytes().all(|byte| byte.is_ascii_digit());
    let is_outcome =
        |word: &&str| AuditOutcome::ALL.iter().any(|outcome| outcome.as_str().contains(&word.to_ascii_lowercase()));

    let mut columns = vec!["action", "object", "actor", "detail", "source"];
    columns.extend(words.iter().any(is_number).then_some("seq"));
    columns.extend(words.iter().any(is_outcome).then_some("outcome"));
    columns
}

/// `LIKE` ignores the case of ASCII letters only. Most entries have no source, which is cheaper to test.
fn any_matches(columns: &[&str], pattern: &str) -> String {
    let test = |column: &&str| match *column {
        "source" => format!(r"source <> '' AND source LIKE {pattern} ESCAPE '\'"),
        _ => format!(r"{column} LIKE {pattern} ESCAPE '\'"),
    };
    format!("({})", columns.iter().map(test).collect::<Vec<_>>().join(" OR "))
}

fn substring_pattern(text: &str) -> String {
    let mut pattern = String::from("%");
    for c in text.chars().take(MAX_PATTERN_CHARS) {
        match c {
            '%' | '_' | '\\' => pattern.extend(['\\', c]),
            // NUL would end the pattern. No entry contains a control character, so any other has the same result.
            '\0' => pattern.push('\u{1}'),
            _ => pattern.push(c),
        }
    }
    pattern + "%"
}
