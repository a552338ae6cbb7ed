//! The audit log filter as stored in the URL.
//!
//! Invalid parameters are ignored, so that old links still open. Dates are in UTC, so that a link selects the same events for everybody.

use crate::routes;
use quorate_domain::Timestamp;
use quorate_domain::audit::{AuditFilter, AuditOutcome};

const DAY_MILLIS: i64 = 86_400_000;

/// The filter as entered, and the position in the results.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub(super) struct AuditUrlQuery {
    pub(super) actor: String,
    pub(super) action: String,
    pub(super) object: String,
    pub(super) outcome: String,
    /// The first day to include, such as `2026-11-29`.
    pub(super) from: String,
    /// The last day to include.
    pub(super) until: String,
    pub(super) text: String,
    /// Shows only events with a lower sequence number.
    pub(super) before: Option<i64>,
}

impl AuditUrlQuery {
    /// Parses a query string, with or without the leading `?`.
    pub(super) fn parse(query: &str) -> Self {
        let mut params = Self::default();
        for (name, value) in query.trim_start_matches('?').split('&').filter_map(|part| part.split_once('=')) {
            let value = routes::unescape(value).unwrap_or_default();
            match name {
                "actor" => params.actor = value,
                "action" => params.action = value,
                "object" => params.object = value,
                "outcome" => params.outcome = value,
                "from" => params.from = value,
                "until" => params.until = value,
                "text" => params.text = value,
                "before" => params.before = value.parse().ok(),
                _ => {}
            }
        }
        params
    }

    /// Converts the input to the filter that is sent to the server.
    pub(super) fn filter(&self) -> AuditFilter {
        let day = |text: &str, offset_millis| Timestamp::from_utc_date(text).map(|at| at.plus_millis(offset_millis));
        AuditFilter {
            actor: self.actor.trim().to_owned(),
            action: self.action.trim().to_owned(),
            object: self.object.trim().to_owned(),
            outcome: AuditOutcome::ALL.into_iter().find(|outcome| outcome.as_str() == self.outcome),
            from: day(&self.from, 0),
            until: day(&self.until, DAY_MILLIS),
            text: self.text.trim().to_owned(),
        }
    }

    /// Whether the filter matches all events.
    pub(super) fn is_unfiltered(&self) -> bool {
        self.filter() == AuditFilter::default()
    }

    /// The URL of the audit log page for this query.
    pub(super) fn page_url(&self) -> String {
        let before = self.before.map(|before| before.to_string()).unwrap_or_default();
        let parts = [
            ("actor", self.actor.as_str()),
            ("action", &self.action),
            ("object", &self.object),
            ("outcome", &self.outcome),
            ("from", &self.from),
            ("until", &self.until),
            ("text", &self.text),
            ("before", &before),
        ];
        match query_string(&parts) {
            query if query.is_empty() => routes::AUDIT.to_owned(),
            query => format!("{}?{query}", routes::AUDIT),
        }
    }

    /// The URL that exports all matching events.
    pub(super) fn export_url(&self, format: &str) -> String {
        let AuditFilter { actor, action, object, outcome, from, until, text } = self.filter();
        let millis = |at: Option<Timestamp>| at.map(|at| at.0.to_string()).unwrap_or_default();
        let parts = [
            ("format", format),
            ("actor", &actor),
            ("action", &action),
            ("object", &object),
            ("outcome", outcome.map(AuditOutcome::as_str).unwrap_or_default()),
            ("from", &millis(from)),
            ("until", &millis(until)),
            ("text", &text),
        ];
        format!("{}?{}", routes::AUDIT_EXPORT, query_string(&parts))
    }
}

/// Builds a query string, omitting empty values.
fn query_string(parts: &[(&str, &str)]) -> String {
    let non_empty = parts.iter().filter(|(_, value)| !value.trim().is_empty());
    non_empty.map(|(name, value)| format!("{name}={}", routes::escape(value.trim()))).collect::<Vec<_>>().join("&")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_round_trips_through_the_url() {
        assert_eq!(AuditUrlQuery::default().page_url(), "/audit");
        let params = AuditUrlQuery {
            actor: "anna b".into(),
            action: "host.".into(),
            outcome: "denied".into(),
            from: "2026-11-01".into(),
            text: "50% & more".into(),
            before: Some(17),
            ..AuditUrlQuery::default()
        };
        let page = params.page_url();
        assert_eq!(
            page,
            "/audit?actor=anna%20b&action=host.&outcome=denied&from=2026-11-01&text=50%25%20%26%20more&before=17"
        );
        assert_eq!(AuditUrlQuery::parse(page.split_once('?').expect("a query").1), params);
    }

    #[test]
    fn end_date_is_inclusive_and_empty_parameters_are_ignored() {
        let params =
            AuditUrlQuery::parse("?actor=&from=1970-01-02&until=1970-01-02&outcome=&text=a+b&before=x&other=1");
        let filter = params.filter();
        assert_eq!((filter.from, filter.until), (Some(Timestamp(DAY_MILLIS)), Some(Timestamp(2 * DAY_MILLIS))));
        assert_eq!((filter.text.as_str(), filter.outcome, params.before), ("a b", None, None));
        assert!(!params.is_unfiltered() && AuditUrlQuery::parse("outcome=odd&from=2026-02-31").is_unfiltered());
    }

    #[test]
    fn export_url_has_the_filter_without_the_page_position() {
        let params = AuditUrlQuery {
            from: "1970-01-02".into(),
            outcome: "failed".into(),
            before: Some(3),
            ..AuditUrlQuery::default()
        };
        assert_eq!(params.export_url("csv"), "/transfers/audit?format=csv&outcome=failed&from=86400000");
    }
}
