//! Character encodings.

use super::*;
use ImportFormat::{Csv, Env};

fn encoding(name: &str) -> ImportOptions {
    ImportOptions { encoding: Some(name.to_owned()), ..AUTO }
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn a_legacy_encoding_is_read_only_if_the_user_names_it() {
    for (text, line) in [("key;value\r\n/a;Привет\r\n", 2), ("Ключ;Значение\r\n/a;Привет\r\n", 1)]
    {
        let file = encoding_rs::WINDOWS_1251.encode(text).0;
        let readings = offered_readings(&file, &format!("Line {line}: the text is not valid UTF-8"));
        assert!(readings.contains(&"encoding=windows-1251".to_owned()));
        assert_reads(&file, encoding("windows-1251").with(ImportSwitch::Header, true), Csv, &[("/a", "Привет")], &[]);
        for reading in readings {
            assert!(text::named(reading.trim_start_matches("encoding=")).is_ok(), "{reading}");
        }
    }
    assert!(parse(b"A=1", "", encoding("klingon")).is_err_and(|message| message.contains("encoding is unknown")));
}

#[test]
fn a_stray_byte_is_reported_with_its_line_in_every_text_format() {
    for start in
        ["CITY=Zürich\nB=", "a.city=Zürich\na.b=", "a: Zürich\nb: ", "/a,\"Zürich\n", "{\"a\":\"Zürich\",\n\"b\":\""]
    {
        let end = if start.contains('"') { "\"" } else { "" };
        assert_refused(
            [start.as_bytes(), b"secret\xe9", end.as_bytes()].concat(),
            "Line 2: the text is not valid UTF-8",
        );
    }
}

#[test]
fn invalid_text_in_another_encoding_is_never_replaced() {
    let start = utf16(&format!("\u{feff}{}B=", "# note\n".repeat(20_000)));
    // An unpaired surrogate, and half of a code unit.
    for end in [&b"\x00\xd8x\0"[..], b"x"] {
        assert!(offered_readings([&start[..], end].concat(), "Line 20001: the text is not valid UTF-16LE").is_empty());
    }
    let error = parse(b"key,value\n/a,\x81 \n", "", encoding("shift_jis")).err().unwrap();
    assert!(error.starts_with("Line 2: the text is not valid Shift_JIS"), "{error}");
    assert_reads(utf16("\u{feff}A=\u{fffd}"), AUTO, Env, &[("A", "\u{fffd}")], &[]);
}

#[test]
fn a_byte_order_mark_takes_precedence_over_the_named_encoding() {
    assert_reads("\u{feff}A=Zürich", encoding("windows-1252"), Env, &[("A", "Zürich")], &[]);
}

#[test]
fn utf16_without_a_byte_order_mark_must_be_named() {
    for text in ["/app/host,db1\n/app/port,5432\n", "/app/host\ndb1\n/app/port\n5432\n"] {
        assert!(offered_readings(utf16(text), "NUL bytes").contains(&"encoding=utf-16le".to_owned()));
        let (records, report) =
            parse(&utf16(text), "", encoding("utf-16le").with(ImportSwitch::LinePairs, true)).unwrap();
        assert!(records[1].value == b"5432" && report.summary().ends_with("UTF-16LE"));
    }
}

#[test]
fn binary_values_of_plain_etcdctl_output_pass_unchanged() {
    let (records, _) = parse(b"/a\nk8s\0\xff\xfe\r\n/b\n\xcf\xf0\n", "", single_lines()).unwrap();
    assert!(records[0].value == b"k8s\0\xff\xfe\r" && records[1].value == b"\xcf\xf0");
}
