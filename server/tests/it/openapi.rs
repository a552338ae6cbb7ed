//! The OpenAPI document. Every change appears in the snapshot, so that its effect on API clients can be reviewed.

use quorate_testkit::json::ValueExt;

#[test]
fn document_matches_the_snapshot() {
    let mut document = quorate_server::api::document();
    document["info"]["version"] = "0".into();
    insta::assert_snapshot!(format!("{document:#}"));
}

#[test]
fn every_operation_has_an_id_a_tag_and_a_summary() {
    let document = quorate_server::api::document();
    assert!(document["openapi"].expect_str().starts_with("3.1"));
    for (path, item) in document["paths"].as_object().expect("paths") {
        for (method, operation) in item.as_object().expect("operations") {
            for key in ["operationId", "summary", "tags"] {
                assert!(!operation[key].is_null(), "{method} {path} has no {key}");
            }
        }
    }
}
