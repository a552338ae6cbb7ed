//! Accessors and assertions for JSON responses. Each one panics with the response in its message.

use reqwest::StatusCode;
use serde_json::{Value, json};
use std::slice::Iter;

/// Accessors for JSON values with a known structure.
pub trait ValueExt {
    fn expect_str(&self) -> &str;

    /// Iterates over an array.
    fn items(&self) -> Iter<'_, Value>;

    /// Returns the first object in an array whose `field` equals `value`.
    fn find_by(&self, field: &str, value: &str) -> &Value;
}

impl ValueExt for Value {
    #[track_caller]
    fn expect_str(&self) -> &str {
        let Some(text) = self.as_str() else { panic!("expected a string: {self}") };
        text
    }

    #[track_caller]
    fn items(&self) -> Iter<'_, Value> {
        let Some(items) = self.as_array() else { panic!("expected an array: {self}") };
        items.iter()
    }

    #[track_caller]
    fn find_by(&self, field: &str, value: &str) -> &Value {
        let Some(item) = self.items().find(|item| item[field] == value) else { panic!("no {field} {value} in {self}") };
        item
    }
}

/// Assertions on a response's status and body. Each one returns the body.
pub trait ReplyExt {
    fn assert_success(self) -> Value;

    fn assert_status(self, expected: StatusCode) -> Value;

    /// Asserts status 422, with `field` as the first invalid field.
    fn assert_invalid(self, field: &str) -> Value;
}

impl ReplyExt for (StatusCode, Value) {
    #[track_caller]
    fn assert_success(self) -> Value {
        let (status, body) = self;
        assert!(status.is_success(), "{status} {body}");
        body
    }

    #[track_caller]
    fn assert_status(self, expected: StatusCode) -> Value {
        let (status, body) = self;
        assert_eq!(status, expected, "{body}");
        body
    }

    #[track_caller]
    fn assert_invalid(self, field: &str) -> Value {
        let problem = self.assert_status(StatusCode::UNPROCESSABLE_ENTITY);
        assert_eq!(problem["fields"][0]["field"], field, "{problem}");
        problem
    }
}

/// Returns the checks of a plan that have the verdict `fail`.
pub fn failed_checks(plan: &Value) -> Vec<&Value> {
    plan["checks"].items().filter(|check| check["verdict"] == "fail").collect()
}

/// Returns the body of the `POST /operations` request that starts a reviewed plan.
pub fn start_request_body(kind: &str, plan: &Value) -> Value {
    json!({"kind": kind, "params": plan["params"], "digest": plan["digest"], "confirm": plan["confirm"]})
}
