//! The rules of each import format.

use super::*;
use ImportFormat::{Consul, Csv, Env, Etcdctl, EtcdctlSimple, Json, JsonMap, Ndjson, Properties, Tsv, Yaml};
use ImportSwitch::{Flatten, LinePairs, LiteralBackslashes, Partial};
use ParseWarningKind::{Ignored, LargeValue};

#[test]
fn unknown_files_are_refused() {
    for file in
        ["Dear team,\nthe secret is attached\n", "[db]\npassword=secret\n", "<a>\nsecret\n", "/a secret\n/b 2\n"]
    {
        assert_refused(file, "not recognized");
    }
    assert_refused("// secret\n[]\n", "begins with a comment");
    assert_refused(b"PK\x03\x04secret", "save the sheet as CSV");
}

#[test]
fn the_selected_format_overrides_detection() {
    let file = r#"{"key":"a","value":"b"}"#;
    assert_reads(file, AUTO, Ndjson, &[("a", "b")], &[]);
    assert_reads(file, JsonMap.into(), JsonMap, &[("key", "a"), ("value", "b")], &[]);
    assert_reads("A=1 # note", AUTO, Env, &[("A", "1")], &[]);
    assert_reads("A=1 # note", Properties.into(), Properties, &[("A", "1 # note")], &[]);
    assert_reads(
        "/a\n1\nb c\n2\n",
        ImportOptions::from(EtcdctlSimple).with(LinePairs, true),
        EtcdctlSimple,
        &[("/a", "1"), ("b c", "2")],
        &[],
    );
}

#[test]
fn json_and_yaml_scalars_are_imported_verbatim() {
    let pairs = [("a", "1.10"), ("b", "1e3"), ("c", "123456789012345678901234567890"), ("d", "true"), ("e", "")];
    assert_reads(
        r#"{"a":1.10,"b":1e3,"c":123456789012345678901234567890,"d":true,"e":null}"#,
        AUTO,
        JsonMap,
        &pairs,
        &[],
    );
    assert_reads("a: 1.10\nb: 1e3\nc: 123456789012345678901234567890\nd: true\ne:\n", AUTO, Yaml, &pairs, &[]);
    assert_reads(
        "007: 0x1F\nnull: no\nz: 'null'\n",
        AUTO,
        Yaml,
        &[("007", "0x1F"), ("null", "no"), ("z", "null")],
        &[],
    );
    let records = r#"[{"key":"a","value":1.10},{"key":"b","value":{"x": 1.0}}]"#;
    assert_reads(records, AUTO, Json, &[("a", "1.10"), ("b", r#"{"x": 1.0}"#)], &[]);
}

#[test]
fn import_flattens_nested_json_and_yaml_into_slash_separated_keys() {
    let pairs = [("/name", "x"), ("/db/hosts/0", "a"), ("/db/hosts/1", "b"), ("/db/tags", "[]")];
    assert_reads(r#"{"name":"x","db":{"hosts":["a","b"],"tags":[]}}"#, answer(Flatten, true), JsonMap, &pairs, &[]);
    assert_reads("name: x\ndb:\n  hosts: [a, b]\n  tags: []\n", answer(Flatten, true), Yaml, &pairs, &[]);
    assert_reads("/app/:\n  host: db1\n  /port: 5432\n", answer(Flatten, true), Yaml, APP_PAIRS, &[]);
    assert_reads(
        r#"{"header":{"title":"x"},"count":1}"#,
        AUTO,
        JsonMap,
        &[("/header/title", "x"), ("/count", "1")],
        &[],
    );
}

#[test]
fn yaml_aliases_merges_and_documents_are_resolved() {
    let file = "a: &base {host: &h db1, port: 1}\nb:\n  port: 2\n  <<: *base\n---\nc: *h\n";
    assert_refused(file, "unknown anchor");
    let pairs = [("/a/host", "db1"), ("/a/port", "1"), ("/b/port", "2"), ("/b/host", "db1"), ("c", "3")];
    assert_reads(file.replace("*h", "3"), AUTO, Yaml, &pairs, &[]);
    assert_reads("- {key: /a, value: &v x}\n- {key: /b, value: *v}\n", AUTO, Yaml, &[("/a", "x"), ("/b", "x")], &[]);
}

#[test]
fn import_reads_etcdctl_json_streams_consul_json_and_key_value_arrays() {
    let kv = "{\n  \"key\": \"L2E=\",\n  \"create_revision\": 2,\n  \"value\": \"MQ==\"\n}\n";
    assert_reads(kv.repeat(2), AUTO, Etcdctl, &[("/a", "1"); 2], &[]);
    assert_reads(
        format!("{{\"kvs\":[{kv}],\"more\":true}}\n").repeat(2),
        answer(Partial, true),
        Etcdctl,
        &[("/a", "1"); 2],
        &[],
    );
    let api = r#"[{"LockIndex":0,"Key":"app/","Flags":0,"Value":null},{"Key":"app/a","Flags":0,"Value":"MQ=="}]"#;
    assert_reads(api, AUTO, Consul, &[("app/", ""), ("app/a", "1")], &[]);
    assert_reads(r#"[{"Key":"/a","Value":"1","modifiedIndex":5}]"#, AUTO, Json, &[("/a", "1")], &[Ignored]);
}

#[test]
fn list_of_records_is_unwrapped_but_a_document_with_a_list_is_not() {
    let route = r#"[{"key": "/apisix/routes/1", "value": {"uri": "/"}}]"#;
    for file in [format!(r#"{{"total": 1, "list": {route}}}"#), format!(r#"{{"list":{route},"total":1}}"#)] {
        assert_reads(file, AUTO, Json, &[("/apisix/routes/1", r#"{"uri": "/"}"#)], &[]);
    }
    assert_reads(r#"{"list": [{"port": 1}]}"#, answer(Flatten, true), JsonMap, &[("/list/0/port", "1")], &[]);
}

#[test]
fn csv_and_tsv_exports_from_spreadsheets_are_parsed() {
    for file in [
        "Key;Value\r\n/app/host;db1\r\n;\r\n/app/port;5432\r\n",
        "sep=;\nkey;value;\n/app/host;db1;\n/app/port;5432;\n",
        "\"value\",\"key\"\r\n\"db1\",\"/app/host\"\r\n\"5432\",\"/app/port\"",
        "key, value\n/app/host, db1\n/app/port, 5432\n",
        "key,value\r/app/host,db1\r/app/port,5432\r",
        "/app/host,db1\n/app/port,5432\n",
    ] {
        assert_reads(file, AUTO, Csv, APP_PAIRS, &[]);
    }
    assert_reads("key\tvalue\n/app/host\tdb1\n/app/port\t5432\n", AUTO, Tsv, APP_PAIRS, &[]);
    assert_reads("Export: May,\n\nkey,value\n/app/host,db1\n/app/port,5432\n", AUTO, Csv, APP_PAIRS, &[Ignored]);
    assert_reads("note,key,value\nx,/app/host,db1\n,/app/port,5432\n", AUTO, Csv, APP_PAIRS, &[Ignored]);
    assert_reads("key,value\nC:\\new,\"a,\"\"b\"\"\nc\"\n", AUTO, Csv, &[("C:\\new", "a,\"b\"\nc")], &[]);
    assert_refused("key,value\n/a,secret,2\n", "Line 2: expected 2 cells but found 3");
    assert_refused("key,value\n/a,\"secret\n/b,2\n", "Line 2: a quoted cell has no closing quote");
}

#[test]
fn value_resembling_a_csv_header_is_not_detected_as_csv() {
    assert_reads("COLUMNS=id,name,value\n", AUTO, Env, &[("COLUMNS", "id,name,value")], &[]);
    assert_reads("columns: id,name,value\n", AUTO, Yaml, &[("columns", "id,name,value")], &[]);
    assert_reads("table: |-\n  key,value\n", AUTO, Yaml, &[("table", "key,value")], &[]);
}

#[test]
fn env_files_support_quotes_and_comments_but_not_variable_expansion() {
    let file = "# note\nexport A=1 # note\nB = 'x # \\n'\nC=\"a\\n \\\"b\\\"\nc\"\nD=$HOME#1\nE=\nF=a=b\n";
    let pairs = [("A", "1"), ("B", "x # \\n"), ("C", "a\n \"b\"\nc"), ("D", "$HOME#1"), ("E", ""), ("F", "a=b")];
    assert_reads(file, answer(LiteralBackslashes, false), Env, &pairs, &[]);
    assert_reads("/app/host=db1\n/app/port=5432\n", AUTO, Env, APP_PAIRS, &[]);
    assert_refused("A=1\nsecret\n", "Line 2: expected NAME=value");
    for value in [r#""{"secret":1}""#, "'secret' word", "'secret';"] {
        assert_refused(format!("A=1\nB={value}\n"), "Line 2: unexpected text after the closing quote");
    }
    assert_refused("A=1\nB=\"secret\n", "Line 2: the value has no closing quote");
}

#[test]
fn properties_files_are_parsed_with_java_escapes_and_line_continuations() {
    let file = "! note\na.b = 1\nc: x\\\n   y\nd\\ e\\:f 2\ng=\\u00e9\\ud83d\\udd11\\\\\n";
    assert_reads(file, AUTO, Properties, &[("a.b", "1"), ("c", "xy"), ("d e:f", "2"), ("g", "é🔑\\")], &[]);
    assert_refused("a.b=1\nsecret\n", "Line 2: expected name=value");
    assert_eq!(parse(b"a: 1", "app.properties", AUTO).unwrap().1.format, Properties);
}

#[test]
fn plain_etcdctl_output_is_not_mistaken_for_the_format_of_its_values() {
    for value in ["key,value", "a=b", "a: 1", "{\"a\":1}"] {
        assert_reads(format!("/a\n{value}\n"), single_lines(), EtcdctlSimple, &[("/a", value)], &[]);
    }
    assert_reads("/a b,c\n1\n", single_lines(), EtcdctlSimple, &[("/a b,c", "1")], &[]);
    assert_reads("/app/host\ndb1\n/app/port\r\n5432\r\n \n", single_lines(), EtcdctlSimple, APP_PAIRS, &[]);
    assert_refused("/a\n1\n/secret\n", "Line 3: the last key has no value line");
}

#[test]
fn a_value_above_the_default_request_size_is_read_with_a_warning() {
    let value = "x".repeat(2 << 20);
    assert_reads(format!(r#"{{"value":"{value}","key":"/a"}}"#), AUTO, Ndjson, &[("/a", &value)], &[LargeValue]);
}

#[test]
fn table_with_only_a_key_column_is_refused_for_its_missing_values() {
    for file in ["key\n/a\n/b\n", "Key\r\n/a\r\n", "/a\n/b\n"] {
        let message = read(file.as_bytes(), "keys.csv", AUTO, |_| Ok(())).expect_err("a refusal").to_string();
        assert!(message.starts_with("Line 1: the row has only one column"), "{message}");
    }
}
