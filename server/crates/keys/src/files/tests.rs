mod ambiguity;
mod cases;
mod encodings;
mod formats;
mod limits;

use super::*;
use proptest::prelude::*;
use quorate_domain::keys::{ImportDecoding, ImportFormat, ImportOptions, ImportSwitch, ParseReport, ParseWarningKind};
use std::collections::BTreeMap;

fn export(records: &[KeyRecord], format: FileFormat) -> Result<Vec<u8>, ExportError> {
    let header = EtcdctlHeader { cluster_id: 1, member_id: 2, revision: 3, raft_term: 4 };
    let mut writer = KeyFileWriter::new(Vec::new(), format, header)?;
    records.iter().try_for_each(|record| writer.write_record(record))?;
    writer.finish()
}

fn parse(file: &[u8], name: &str, options: ImportOptions) -> Result<(Vec<KeyRecord>, ParseReport), String> {
    let mut records = Vec::new();
    let report = read(file, name, options, |record| {
        records.push(record);
        Ok(())
    });
    report.map(|report| (records, report)).map_err(|error| error.to_string())
}

fn parse_records(file: &[u8]) -> Vec<KeyRecord> {
    let options = ImportOptions { format: None, ..ImportOptions::own_export() };
    let (records, _) = parse(file, "", options.with(ImportSwitch::LinePairs, true)).expect("a valid file");
    records.into_iter().map(|record| KeyRecord { line: None, ..record }).collect()
}

#[track_caller]
fn assert_reads(
    file: impl AsRef<[u8]>,
    options: ImportOptions,
    format: ImportFormat,
    pairs: &[(&str, &str)],
    warnings: &[ParseWarningKind],
) {
    let detected = options.format.is_none();
    let (records, report) = parse(file.as_ref(), "", options).expect("a valid file");
    let text = |bytes| std::str::from_utf8(bytes).expect("text");
    let actual: Vec<_> = records.iter().map(|record| (text(&record.key.0), text(&record.value))).collect();
    let kinds: Vec<_> = report.warnings.iter().map(|warning| warning.kind).collect();
    assert_eq!((report.format, &actual[..], &kinds[..]), (format, pairs, warnings));
    assert_eq!(report.detected, detected);
}

/// Asserts that a file is refused with a message that contains `expected` and does not quote the word "secret".
#[track_caller]
fn assert_refused(file: impl AsRef<[u8]>, expected: &str) {
    let message = read(file.as_ref(), "", AUTO, |_| Ok(())).expect_err("a refusal").to_string();
    assert!(message.contains(expected) && !message.contains("secret"), "{message}");
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    io::Write::write_all(&mut encoder, bytes).unwrap();
    encoder.finish().unwrap()
}

fn answer(switch: ImportSwitch, value: bool) -> ImportOptions {
    AUTO.with(switch, value)
}

/// The options that plain `etcdctl` output needs.
fn single_lines() -> ImportOptions {
    answer(ImportSwitch::LinePairs, true)
}

/// Asserts that a file is refused with a message that contains `cause`, and returns the offered `parameter=value` pairs.
#[track_caller]
fn offered_readings(file: impl AsRef<[u8]>, cause: &str) -> Vec<String> {
    assert_refused(&file, cause);
    let error = read(file.as_ref(), "", AUTO, |_| Ok(())).expect_err("a question");
    error.readings.iter().map(|reading| format!("{}={}", reading.parameter, reading.value)).collect()
}

/// Asserts that a file raises the question `switch`, and that each of its answers gives the pairs in `readings`, `true`
/// first.
#[track_caller]
fn assert_asks(file: impl AsRef<[u8]>, switch: ImportSwitch, readings: &[&[(&str, &str)]]) {
    assert_asks_with(AUTO, file, switch, readings);
}

#[track_caller]
fn assert_asks_with(
    options: ImportOptions,
    file: impl AsRef<[u8]>,
    switch: ImportSwitch,
    readings: &[&[(&str, &str)]],
) {
    let error = read(file.as_ref(), "", options.clone(), |_| Ok(())).expect_err("a question");
    let expected: Vec<_> = [true, false][..readings.len()].iter().filter_map(|value| switch.reading(*value)).collect();
    assert_eq!(error.readings, expected, "{error}");
    for (value, pairs) in [true, false].into_iter().zip(readings) {
        let (records, _) = parse(file.as_ref(), "", options.clone().with(switch, value)).expect("an answered question");
        let text = |bytes| std::str::from_utf8(bytes).expect("text");
        let actual: Vec<_> = records.iter().map(|record| (text(&record.key.0), text(&record.value))).collect();
        assert_eq!(&actual, pairs, "{value}");
    }
}

const AUTO: ImportOptions = ImportOptions { format: None, decode: None, encoding: None, switches: BTreeMap::new() };
const APP_PAIRS: &[(&str, &str)] = &[("/app/host", "db1"), ("/app/port", "5432")];

fn record(key: &[u8], value: &[u8]) -> KeyRecord {
    KeyRecord { key: Key(key.to_vec()), value: value.to_vec(), ..KeyRecord::default() }
}

fn export_as_text(records: &[KeyRecord], format: FileFormat) -> String {
    String::from_utf8(export(records, format).expect("the export succeeds")).expect("text")
}

#[test]
fn exports_match_the_documented_formats() {
    let mut first = record(b"/a\n", b"text");
    first.lease = Some(LeaseId(0x694d));
    first.mod_revision = Some(JsonU64(7));
    let records = [first, record(b"/b", b"\xff")];
    let lines = "{\"key\":\"/a\\\\x0a\",\"value\":\"text\",\"lease\":\"694d\",\"mod_revision\":\"7\"}\n\
                 {\"key\":\"/b\",\"value_base64\":\"/w==\"}\n";
    assert_eq!(export_as_text(&records, FileFormat::Ndjson), lines);
    let etcdctl = "{\"header\":{\"cluster_id\":1,\"member_id\":2,\"revision\":3,\"raft_term\":4},\"kvs\":[\
                   {\"key\":\"L2EK\",\"create_revision\":0,\"mod_revision\":7,\"version\":0,\"value\":\"dGV4dA==\",\"lease\":26957},\
                   {\"key\":\"L2I=\",\"create_revision\":0,\"mod_revision\":0,\"version\":0,\"value\":\"/w==\"}],\"count\":2}\n";
    assert_eq!(export_as_text(&records, FileFormat::Etcdctl), etcdctl);
    assert_eq!(export_as_text(&records[1..], FileFormat::Yaml), "- key: /b\n  value_base64: /w==\n");
}

#[test]
fn reads_etcdctl_output() {
    let printed = r#"{"header":{"cluster_id":14841639068965178418,"member_id":10276657743932975437,"revision":5,"raft_term":2},
        "kvs":[{"key":"Zm9v","create_revision":2,"mod_revision":4,"version":3,"value":"YmFy","lease":7587862094713029}],"count":1}"#;
    let expected = KeyRecord {
        lease: Some(LeaseId(7_587_862_094_713_029)),
        create_revision: Some(JsonU64(2)),
        mod_revision: Some(JsonU64(4)),
        version: Some(JsonU64(3)),
        ..record(b"foo", b"bar")
    };
    assert!(parse_records(printed.as_bytes()) == [expected]);
    assert!(parse_records(br#"{"header":{"revision":5}}"#).is_empty());
    assert!(parse_records(b"foo\nbar\nzoo\n\n") == [record(b"foo", b"bar"), record(b"zoo", b"")]);
}

#[test]
fn an_invalid_record_is_reported_by_line_without_its_content() {
    let lines: Vec<String> = (1..=20).map(|n| format!("{{\"key\":\"/{n}\",\"value\":\"secret\"}}")).collect();
    for (broken, reason) in [
        (r#"{"key":"/17","value":"secret""#, "invalid JSON at line 18"),
        (r#"{"key":"/17" "value":"secret"}"#, "invalid JSON at column 14"),
        (r#"{"key":"secret\\q","value":"secret"}"#, "the key has an invalid escape sequence"),
        (r#"{"key":"/17","value_base64":"secret!"}"#, "the value is not valid base64"),
        (r#"{"key":"/17","value":"secret","value":"b"}"#, "the record has the same field twice"),
        (r#"{"key":"/17","value":"a","value_base64":"YQ=="}"#, "the record has both"),
        (r#"{"key":"/17","value":"a","version":"secret"}"#, "\"version\" is not a number"),
        (r#"{"key":"/17"}"#, "expected a record"),
        (r#""secret""#, "expected a record"),
    ] {
        let mut lines = lines.clone();
        lines[16] = broken.into();
        assert_refused(lines.join("\n"), &format!("Line 17: {reason}"));
        assert_refused(format!("[{}]", lines.join(",\n")), &format!("Line 17: {reason}"));
    }
    let before: String = (1..=8).map(|n| format!("- key: /{n}\n  value: secret\n")).collect();
    for broken in
        ["- key: a: secret", "- {key: /17}", "- {key: /17, value_base64: '!'}", "- {key: [17], value: secret}"]
    {
        assert_refused(format!("{before}{broken}\n- key: /z\n  value: secret\n"), "Line 17: ");
    }
    let record_line = &lines[0];
    assert_refused(format!("[{record_line},{record_line},{{\"key\":\"/a\"}}]"), "Line 1: record 3: expected a record");
}

#[test]
fn records_report_their_starting_line_number() {
    let record_json = r#"{"key":"/a","value":"b"}"#;
    for (file, expected) in [
        (format!("{record_json}\n\n{record_json}\n").as_str(), [1, 3]),
        (&format!("[\n  {{\n    \"key\": \"/a\",\n    \"value\": \"b\"\n  }},\n  {record_json}\n]"), [2, 6]),
        ("# comment\n- key: /a\n  value: x\n\n- key: /b\n  value: y\n", [2, 5]),
        ("/a\n1\n/b\n2\n", [1, 3]),
        ("{\n\"a\": {\n\"b\": 1,\n\n\"c\": 2}}", [3, 5]),
        ("key,value\r\n\r\n/a,\"1\r\n2\"\r\n/b,3", [3, 5]),
        ("# comment\nA='1\n2'\nB=3", [2, 4]),
    ] {
        let (records, _) = parse(file.as_bytes(), "", single_lines()).unwrap();
        assert_eq!(records.iter().map(|record| record.line.unwrap().0).collect::<Vec<_>>(), expected, "{file}");
    }
}

#[test]
fn a_truncated_file_is_refused() {
    let record_json = r#"{"key":"/a","value":"secret"}"#;
    assert_refused(format!("[{record_json},\n{record_json}"), "Line 2: invalid JSON at column 30: expected `,` or `]`");
    assert_refused(format!("[{record_json},\n{{\"key\":"), "Line 2: invalid JSON at column 7: EOF");
    assert_refused(format!("[{record_json},\n"), "Line 2: invalid JSON at column 1: expected a value");
    assert_refused(r#"{"kvs":[{"key":"YQ=="}],"count":"#, "expected a value");
    assert_refused(r#"{"kvs":[{"key":"YQ=="}]"#, "expected `,` or `}`");
    assert_refused(r#"{"a": "secret""#, "EOF");
    let compressed = gzip(record_json.as_bytes());
    assert_refused(&compressed[..compressed.len() - 3], "invalid gzip data");
    assert_refused(b"[\n\"\xff\"]", "Line 2: the text is not valid UTF-8");
}

#[test]
fn import_detects_the_format_of_every_exported_file_without_warnings() {
    // The first key is valid base64, and the others need escape sequences.
    let record = |key: &[u8]| KeyRecord { create_revision: Some(JsonU64(2)), ..record(key, b"ZGIx") };
    let records = [record(b"L2Fw"), record(b"C:\\temp\\new"), record(b"/a\n\xff")];
    for format in FileFormat::ALL {
        let file = export(&records, format).unwrap();
        let (_, report) = parse(&file, "", AUTO).unwrap();
        assert_eq!((report.format.as_str(), report.warnings), (format.as_str(), Vec::new()));
        assert!(parse_records(&file) == records);
    }
}

fn any_bytes() -> impl Strategy<Value = Vec<u8>> {
    let text = prop_oneof![any::<String>(), "[ \n\t:#'\"|>&*!%@`~0-9a-]{0,12}".prop_map(String::from)];
    prop_oneof![proptest::collection::vec(any::<u8>(), 0..20), text.prop_map(String::into_bytes)]
}

fn any_record() -> impl Strategy<Value = DebugRecord> {
    let number = || proptest::option::of(1..=u64::MAX);
    (any_bytes(), any_bytes(), number(), number()).prop_map(|(key, value, lease, number)| {
        DebugRecord(KeyRecord {
            lease: lease.map(LeaseId),
            mod_revision: number.map(JsonU64),
            version: number.map(JsonU64),
            ..record(&key, &value)
        })
    })
}

proptest! {
    #[test]
    fn every_export_format_round_trips(records in proptest::collection::vec(any_record(), 0..5)) {
        let records: Vec<KeyRecord> = records.into_iter().map(|record| record.0).collect();
        for format in [FileFormat::Ndjson, FileFormat::Json, FileFormat::Yaml, FileFormat::Etcdctl] {
            let file = export(&records, format).expect("the export succeeds");
            prop_assert!(parse_records(&file) == records, "{}", String::from_utf8_lossy(&file));
        }
    }

    #[test]
    fn import_parsers_never_panic_on_arbitrary_input(file in proptest::collection::vec(any::<u8>(), 0..200), text in "[\\[\\]{}\",:;=/\\\\'&*<a-cué \r\n-]{0,60}") {
        for file in [file.as_slice(), text.as_bytes()] {
            for format in ImportFormat::ALL.map(Some).into_iter().chain([None]) {
                match parse(file, "", ImportOptions { format, ..AUTO }) {
                    Ok((records, _)) => prop_assert!(records.iter().all(|record| record.line >= Some(JsonU64(1)))),
                    Err(message) => prop_assert!(!message.is_empty()),
                }
            }
        }
    }
}

/// Lets proptest hold a record, which has no `Debug` of its own.
#[derive(Clone)]
struct DebugRecord(KeyRecord);

impl std::fmt::Debug for DebugRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} and {} bytes", self.0.key, self.0.value.len())
    }
}
