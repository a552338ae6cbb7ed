//! Files that can be read in more than one way, and similar files that cannot.

use super::*;
use ImportFormat::{Csv, Env, Etcdctl, Json, JsonMap, Ndjson, Properties, Yaml};
use ImportSwitch::*;
use ParseWarningKind::Ignored;

#[test]
fn backslashes_that_may_belong_to_a_path_raise_a_question() {
    for (literal, unescaped) in [
        (r"C:\new\reports", "C:\new\reports"),
        (r"C:\temp", "C:\temp"),
        (r"C:\Program Files\nodejs", "C:\\Program Files\nodejs"),
        (r"CORP\nina", "CORP\nina"),
        (r"\\nas\share", r"\nas\share"),
        (r".\run", ".\run"),
        (r"My Documents\new reports", "My Documents\new reports"),
        (r"Hello\nWorld", "Hello\nWorld"),
        (r"-----BEGIN KEY-----\nabc\n-----END KEY-----", "-----BEGIN KEY-----\nabc\n-----END KEY-----"),
    ] {
        assert_asks(format!("DIR=\"{literal}\""), LiteralBackslashes, &[&[("DIR", literal)], &[("DIR", unescaped)]]);
    }
    assert_asks(r#"DIR="C:\data\""#, LiteralBackslashes, &[&[("DIR", r"C:\data\")]]);
    assert_asks(r"a.dir=C:\data", LiteralBackslashes, &[&[("a.dir", r"C:\data")], &[("a.dir", "C:data")]]);
    assert_asks(r"a.dir=C:\new", LiteralBackslashes, &[&[("a.dir", r"C:\new")], &[("a.dir", "C:\new")]]);
    assert_asks(r"a.b=x y\nz w", LiteralBackslashes, &[&[("a.b", r"x y\nz w")], &[("a.b", "x y\nz w")]]);
    assert_asks(r"a.dir=C:\users", LiteralBackslashes, &[&[("a.dir", r"C:\users")]]);
    assert_asks("a.d=C:\\\nb=1", LiteralBackslashes, &[&[("a.d", "C:\\"), ("b", "1")], &[("a.d", "C:b=1")]]);
    assert_asks("A=a,\\\nb=2\n", LiteralBackslashes, &[&[("A", "a,\\"), ("b", "2")], &[("A", "a,b=2")]]);
}

#[test]
fn windows_path_in_json_or_yaml_raises_a_question() {
    for file in [r#"{"dir": "C:\new\reports"}"#, r#"dir: "C:\new\reports""#] {
        assert_asks(file, LiteralBackslashes, &[&[("dir", r"C:\new\reports")], &[("dir", "C:\new\reports")]]);
    }
    assert_asks(r#"PW="a8\nQz!x""#, LiteralBackslashes, &[&[("PW", r"a8\nQz!x")], &[("PW", "a8\nQz!x")]]);
    assert_reads(r#"{"text": "A:\n  b"}"#, AUTO, JsonMap, &[("text", "A:\n  b")], &[]);
}

#[test]
fn value_that_is_read_as_syntax_is_not_imported_as_empty() {
    for file in ["a: x\nb: #fff\n", "a: x\nb: &secret\n", "a=x\nb= #fff\n"] {
        assert_asks(file, EmptyValues, &[&[("a", "x"), ("b", "")]]);
    }
    assert_reads("a: x\nb: # not set\n", AUTO, Yaml, &[("a", "x"), ("b", "")], &[]);
    assert_reads("a: !!str 1\n", AUTO, Yaml, &[("a", "1")], &[]);
    for file in ["a: x\nb: !secret\n", "a: x\nb: !vault |\n  secret\n"] {
        assert_refused(file, "YAML tag");
    }
    let bold = "| key | value |\n|---|---|\n| **/a** | 1 |\n";
    assert_asks(bold, LiteralMarkup, &[&[("**/a**", "1")], &[("/a", "1")]]);
}

#[test]
fn ordinary_backslashes_need_no_question() {
    for (written, value) in [
        (r#""say \"hi\" for \$5""#, r#"say "hi" for $5"#),
        (r#""C:\\new\\reports""#, r"C:\new\reports"),
        (r#""C:\data""#, r"C:\data"),
        (r"'C:\new'", r"C:\new"),
        (r"C:\new\", r"C:\new\"),
        ("5\"", "5\""),
    ] {
        assert_reads(format!("A={written}\n"), AUTO, Env, &[("A", value)], &[]);
    }
    assert_reads(r"a.dir=C\:\\new", AUTO, Properties, &[("a.dir", r"C:\new")], &[]);
}

#[test]
fn quotes_that_may_be_text_raise_a_question() {
    assert_asks("A=--name=\"x\"", LiteralQuotes, &[&[("A", "--name=\"x\"")], &[("A", "--name=x")]]);
    assert_asks(r"A=my\ app", LiteralQuotes, &[&[("A", r"my\ app")], &[("A", "my app")]]);
    assert_asks("key\tvalue\n/a\t\"x\" or \"y\"\n", LiteralQuotes, &[&[("/a", "\"x\" or \"y\"")]]);
    assert_refused("key,value\n/a,\"{\"secret\":1}\"\n", "Line 2: a quoted cell continues after its closing quote");
}

#[test]
fn a_file_that_may_be_env_or_properties_raises_a_question() {
    for file in ["a.b=80 # web\n", "a.b=\"80\"\n"] {
        assert_eq!(offered_readings(file, "Line 1: quotes and text after #"), ["format=properties", "format=env"]);
        assert_reads(file, Env.into(), Env, &[("a.b", "80")], &[]);
        assert!(parse(file.as_bytes(), "app.properties", AUTO).unwrap().0[0].value == file[4..].trim().as_bytes());
    }
    assert_reads("export a.b=80 # web\n", AUTO, Env, &[("a.b", "80")], &[]);
}

#[test]
fn markdown_cells_keep_their_escaped_pipes() {
    for file in
        ["| key | value |\n|---|---|\n| /a | a \\| b |\n| /b | |\n", "key|value\r\n-|-\r\n/a|a \\| b\r\n/b|\r\n"]
    {
        assert_reads(file, AUTO, Csv, &[("/a", "a | b"), ("/b", "")], &[]);
    }
    assert_reads("|key|value|\n|:-|-:|\n|/a|\"x\"|\n", AUTO, Csv, &[("/a", "\"x\"")], &[]);
    for row in ["| /a | secret | b |", "| /a | secret | b", "| /a | secret || |"] {
        assert_refused(format!("| key | value |\n|---|---|\n{row}\n"), "Line 3: expected 3 cells");
    }
    let file = "| key | value |\n|---|---|\n| `/a` | x\\_y |\n";
    assert_asks(file, LiteralMarkup, &[&[("`/a`", r"x\_y")], &[("/a", "x_y")]]);
}

#[test]
fn a_delimiter_within_a_value_never_cuts_the_value() {
    assert_refused("key,value,note\n/a,secret,2,\n", "Line 2: expected 3 cells but found 4");
    assert_refused("key;value;\n/a;secret;2;\n", "Line 2: expected 3 cells but found 4");
    assert_refused("key,value,Value\n/a,secret,2\n", "several key or value columns");
}

#[test]
fn csv_import_trims_column_padding_but_keeps_spaces_inside_quotes() {
    let file = "\"key\", \"value\"\n/a, \" x, \"\"y\"\" \" \n/b, 5\" disk \n/c, 3\n";
    assert_reads(file, AUTO, Csv, &[("/a", " x, \"y\" "), ("/b", "5\" disk"), ("/c", "3")], &[]);
    assert_reads("key,value\n/a,\" 1\r\"\r\n/b,2\r\n", AUTO, Csv, &[("/a", " 1\r"), ("/b", "2")], &[]);
    for file in ["key,value\n/a, 1\n", "key,value\r\n/a, 1\r\n"] {
        assert_asks(file, TrimSpaces, &[&[("/a", "1")], &[("/a", " 1")]]);
    }
}

#[test]
fn a_row_that_may_be_a_header_raises_a_question() {
    assert_asks("db.host,db1\ndb.port,1\n", Header, &[&[("db.port", "1")], &[("db.host", "db1"), ("db.port", "1")]]);
    assert_asks("Region,Europe\n/a,1\n", Header, &[&[("/a", "1")], &[("Region", "Europe"), ("/a", "1")]]);
    assert_asks("version,3\n/a,1\n", Header, &[&[("/a", "1")], &[("version", "3"), ("/a", "1")]]);
    assert_asks("a,1\nname,value\nb,2\n", Header, &[&[("b", "2")], &[("a", "1"), ("name", "value"), ("b", "2")]]);
}

#[test]
fn a_column_or_field_that_may_change_a_key_or_value_raises_a_question() {
    for (file, cause) in [
        ("path,key,value\n/secret,a,MQ==\n", "Line 2: column 1 may"),
        ("key,value,ttl\na,MQ==,60\n", "Line 2: column 3 may"),
        ("key;value;\na;MQ==;secret\n", "Line 2: column 3 may"),
        ("| key | value | lease |\n|-|-|-|\n| a | MQ== | 7 |\n", "Line 3: column 3 may"),
        (r#"[{"key": "a", "value": "MQ==", "encoding": "base64"}]"#, "Line 1: a field other than"),
        (r#"{"key": "a", "value": "MQ==", "secret": true}"#, "Line 1: a field other than"),
        ("- {key: a, value: MQ==, prefix: /secret}\n", "Line 1: a field other than"),
    ] {
        assert_refused(file, cause);
        assert_asks(file, IgnoreFields, &[&[("a", "MQ==")]]);
    }
    let decoded = ImportOptions { decode: Some(ImportDecoding::Base64Values), ..answer(IgnoreFields, true) };
    assert_reads(r#"[{"key": "a", "value": "MQ==", "encoding": "base64"}]"#, decoded, Json, &[("a", "1")], &[Ignored]);
}

#[test]
fn notes_and_empty_fields_need_no_question() {
    assert_reads("key,value,ttl,Comment\n/a,1,,old\n", AUTO, Csv, &[("/a", "1")], &[Ignored]);
    assert_reads(r#"[{"key":"/a","value":"1","ttl":null,"note":"old"}]"#, AUTO, Json, &[("/a", "1")], &[Ignored]);
}

#[test]
fn each_reason_for_skipping_rows_is_reported() {
    let file = "key,value\n/app/host,db1\n# note\n\u{feff}key,value\n/app/port,5432\n# end\n";
    assert_reads(file, AUTO, Csv, APP_PAIRS, &[Ignored, Ignored]);
    assert_reads("# note\n/app/host,db1\n/app/port,5432\n", AUTO, Csv, APP_PAIRS, &[Ignored]);
    assert_asks("key,value\n#general,1\n", Comments, &[&[], &[("#general", "1")]]);
    assert_reads("value,key\n#fff,/color\n", AUTO, Csv, &[("/color", "#fff")], &[]);
}

#[test]
fn csv_is_detected_even_if_the_first_key_contains_a_space() {
    assert_reads("/my app/a;1\n/b;2\n", AUTO, Csv, &[("/my app/a", "1"), ("/b", "2")], &[]);
    assert_reads("/a: x;y\n/b: x;z\n", AUTO, Yaml, &[("/a", "x;y"), ("/b", "x;z")], &[]);
}

#[test]
fn a_structure_that_may_be_one_value_raises_a_question() {
    for file in [r#"{"/a":{"x":1.10,"y":["1",null]}}"#, "/a:\n  x: 1.10\n  y: ['1', ~]\n"] {
        let keys = [("/a/x", "1.10"), ("/a/y/0", "1"), ("/a/y/1", "")];
        assert_asks(file, Flatten, &[&keys, &[("/a", r#"{"x":1.10,"y":["1",null]}"#)]]);
    }
    assert_asks("db:\n  hosts: [a]\n", Flatten, &[&[("/db/hosts/0", "a")], &[("/db/hosts", r#"["a"]"#)]]);
}

#[test]
fn plain_etcdctl_output_needs_a_confirmation_that_no_value_has_a_line_break() {
    for file in ["/app/paths\nsearch:\n/usr/bin\nthen fail\n/zone\na b\n", "a\nx y\nb\nz w\n", "/a\nx y\n"] {
        assert_eq!(offered_readings(file, "Use etcdctl get -w json"), ["line_pairs=true"]);
        assert!(parse(file.as_bytes(), "", ImportFormat::EtcdctlSimple.into()).is_err());
    }
    assert_asks("/a\n/b\n/c\n/d\n", LinePairs, &[&[("/a", "/b"), ("/c", "/d")]]);
    assert_asks("foo\nbar\n", LinePairs, &[&[("foo", "bar")]]);
    assert_asks("/b\n1\n/a\n2\n", LinePairs, &[&[("/b", "1"), ("/a", "2")]]);
    assert_asks_with(single_lines(), "/a\nx\r\n", TrimSpaces, &[&[("/a", "x")], &[("/a", "x\r")]]);
}

#[test]
fn etcdctl_json_record_is_base64_decoded_only_if_its_key_is_base64() {
    let record = |key: &str| format!(r#"{{"key":"{key}","create_revision":2,"value":"YQ=="}}"#);
    assert_reads(record("/app/abc"), AUTO, Ndjson, &[("/app/abc", "YQ==")], &[]);
    assert_eq!(offered_readings(record("AAE="), "already be decoded"), ["format=etcdctl", "format=json"]);
    assert_reads(record("AAE="), Etcdctl.into(), Etcdctl, &[("\0\u{1}", "a")], &[]);
    assert_reads(record("AAE="), Json.into(), Json, &[("AAE=", "YQ==")], &[]);
}

#[test]
fn name_field_is_used_as_the_key_only_if_a_record_has_no_key_field() {
    let record = "{\"name\":\"/a\",\"value\":\"1\"}\n";
    assert_reads(record.repeat(2), AUTO, Ndjson, &[("/a", "1"); 2], &[]);
    assert_reads(record, AUTO, JsonMap, &[("name", "/a"), ("value", "1")], &[]);
    assert_asks(r#"[{"name":"x","key":"/a","value":"1"}]"#, IgnoreFields, &[&[("/a", "1")]]);
    assert_reads("[{name: /a, value: 1}]", AUTO, Yaml, &[("/a", "1")], &[]);
}

#[test]
fn expiring_keys_and_incomplete_listings_raise_a_question() {
    let v2 = |node| format!(r#"{{"action":"get","node":{{"dir":true,"nodes":[{{"key":"/a","value":"1"}},{node}]}}}}"#);
    let expiring = v2(r#"{"key":"/b","value":"2","ttl":5}"#);
    assert_asks(expiring, ExpiringKeys, &[&[("/a", "1"), ("/b", "2")], &[("/a", "1")]]);
    assert_asks(v2(r#"{"key":"/b","dir":true}"#), Partial, &[&[("/a", "1")]]);
    assert_asks(r#"{"kvs":[{"key":"L2E=","value":"MQ=="}],"more":true}"#, Partial, &[&[("/a", "1")]]);
    assert_reads(r#"{"action":"x","node":{"id":1}}"#, AUTO, JsonMap, &[("/action", "x"), ("/node/id", "1")], &[]);
}
