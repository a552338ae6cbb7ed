//! Files that can be read in more than one way.

use super::*;
use ImportFormat::{Csv, Env, Etcdctl, Json, JsonMap, Ndjson, Properties, Yaml};
use ParseWarningKind::{Ambiguous, Ignored, Incomplete};

#[test]
fn csv_import_trims_column_padding_but_keeps_spaces_inside_quotes() {
    let file = "\"key\", \"value\"\n/a, \" x, \"\"y\"\"\"\n/b, 5\" disk\n/c, 3\n";
    assert_reads(file, AUTO, Csv, &[("/a", " x, \"y\""), ("/b", "5\" disk"), ("/c", "3")], &[]);
    assert_reads("| key | value |\n|:-|-:|\n| /a | \"x\" |\n", AUTO, Csv, &[("/a", "\"x\"")], &[]);
    for file in ["key,value\n/a, 1\n", "key,value\r\n/a, 1\r\n"] {
        assert_reads(file, AUTO, Csv, &[("/a", " 1")], &[Ambiguous]);
    }
}

#[test]
fn each_reason_for_skipping_rows_is_reported() {
    let file = "key,value\n/app/host,db1\n# note\n\u{feff}key,value\n/app/port,5432\n# end\n";
    assert_reads(file, AUTO, Csv, APP_PAIRS, &[Ignored, Ignored]);
    assert_reads("# note\n/app/host,db1\n/app/port,5432\n", AUTO, Csv, APP_PAIRS, &[Ignored]);
    assert_reads("key,value\n#general,1\n", AUTO, Csv, &[("#general", "1")], &[Ambiguous]);
}

#[test]
fn csv_is_detected_even_if_the_first_key_contains_a_space() {
    assert_reads("/my app/a;1\n/b;2\n", AUTO, Csv, &[("/my app/a", "1"), ("/b", "2")], &[]);
    assert_reads("/a: x;y\n/b: x;z\n", AUTO, Yaml, &[("/a", "x;y"), ("/b", "x;z")], &[]);
}

#[test]
fn import_warns_if_a_value_may_contain_an_inline_comment_or_a_line_continuation() {
    assert_reads("a.b=80 # web\n", AUTO, Properties, &[("a.b", "80 # web")], &[Ambiguous]);
    assert_reads("export a.b=80 # web\n", AUTO, Env, &[("a.b", "80")], &[]);
    assert_reads("A=a=1,\\\nb=2\n", AUTO, Env, &[("A", "a=1,\\"), ("b", "2")], &[Ambiguous]);
}

#[test]
fn etcdctl_json_record_is_base64_decoded_only_if_its_key_is_base64() {
    let record = |key: &str| format!(r#"{{"key":"{key}","create_revision":2,"value":"YQ=="}}"#);
    assert_reads(record("/app/abc"), AUTO, Ndjson, &[("/app/abc", "YQ==")], &[]);
    assert_reads(record("AAE="), AUTO, Etcdctl, &[("\0\u{1}", "a")], &[Ambiguous]);
}

#[test]
fn name_field_is_used_as_the_key_only_if_a_record_has_no_key_field() {
    let record = "{\"name\":\"/a\",\"value\":\"1\"}\n";
    assert_reads(record.repeat(2), AUTO, Ndjson, &[("/a", "1"); 2], &[]);
    assert_reads(record, AUTO, JsonMap, &[("name", "/a"), ("value", "1")], &[]);
    assert_reads(r#"[{"name":"x","key":"/a","value":"1"}]"#, AUTO, Json, &[("/a", "1")], &[Ignored]);
    assert_reads("[{name: /a, value: 1}]", AUTO, Yaml, &[("/a", "1")], &[]);
}

#[test]
fn import_of_a_v2_listing_warns_about_ignored_ttls_and_missing_directory_contents() {
    let file =
        r#"{"action":"get","node":{"dir":true,"nodes":[{"key":"/a","value":"1","ttl":5},{"key":"/b","dir":true}]}}"#;
    assert_reads(file, AUTO, JsonMap, &[("/a", "1")], &[Ignored, Incomplete]);
    assert_reads(r#"{"action":"x","node":{"id":1}}"#, AUTO, JsonMap, &[("/action", "x"), ("/node/id", "1")], &[]);
}
