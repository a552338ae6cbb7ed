//! Tests with the sample files in `tests/cases`, which come from other tools and are easy to misread.

use super::*;
use std::fs;
use std::path::PathBuf;

fn cases_dir() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/cases")
}

fn read_case_file(name: &str) -> Vec<u8> {
    fs::read(cases_dir().join(name)).unwrap()
}

/// Returns `file` and its variants with CRLF, byte order marks, UTF-16 and gzip.
fn encoding_variants(file: &[u8]) -> Vec<Vec<u8>> {
    let mut all = vec![file.to_vec()];
    if let Ok(text) = std::str::from_utf8(file) {
        let crlf = text.replace("\r\n", "\n").replace('\n', "\r\n");
        let with_bom = format!("\u{feff}{crlf}");
        let utf16: Vec<u8> = with_bom.encode_utf16().flat_map(u16::to_le_bytes).collect();
        all.extend([gzip(&utf16), utf16]);
        all.push(with_bom.encode_utf16().flat_map(u16::to_be_bytes).collect());
        all.extend([gzip(file), crlf.into_bytes(), with_bom.into_bytes()]);
    }
    all
}

#[test]
fn sample_files_parse_in_every_encoding_with_or_without_a_file_name() {
    let mut checked = 0;
    for entry in fs::read_dir(cases_dir()).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        let expected = format!("{}.expected.json", name.split('.').next().unwrap());
        if name == expected || !cases_dir().join(&expected).exists() {
            continue;
        }
        let expected: BTreeMap<String, String> = serde_json::from_slice(&read_case_file(&expected)).unwrap();
        for (number, file) in encoding_variants(&read_case_file(&name)).iter().enumerate() {
            for hint in [name.as_str(), ""] {
                let (records, report) =
                    parse(file, hint, single_lines()).unwrap_or_else(|error| panic!("{name} {number}: {error}"));
                let pair = |record: KeyRecord| (record.key.to_string(), String::from_utf8(record.value).unwrap());
                let actual: BTreeMap<_, _> = records.into_iter().map(pair).collect();
                assert_eq!((&actual, report.warnings), (&expected, Vec::new()), "{name} {number}");
            }
        }
        checked += 1;
    }
    assert_eq!(checked, 15);
}

#[test]
fn hand_edited_and_converted_files_give_the_expected_keys() {
    use ParseWarningKind::Ignored;
    for (name, warning) in [
        ("app.env.local", None),
        ("cat-two.csv", Some(Ignored)),
        ("comment2.csv", Some(Ignored)),
        ("continued-quoted.env", None),
        ("flow.yaml", None),
        ("jq-decoded.json", None),
        ("markdown.md", None),
        ("name-value.json", None),
        ("shell-quote.env", None),
        ("space-quoted.csv", None),
        ("v2.json", None),
    ] {
        let expected: BTreeMap<String, String> =
            serde_json::from_slice(&read_case_file(&format!("import/{name}.expected.json"))).unwrap();
        for (number, file) in encoding_variants(&read_case_file(&format!("import/{name}"))).iter().enumerate() {
            let (records, report) = parse(file, name, AUTO).unwrap_or_else(|error| panic!("{name} {number}: {error}"));
            let pair = |record: KeyRecord| (record.key.to_string(), String::from_utf8(record.value).unwrap());
            let actual: BTreeMap<_, _> = records.into_iter().map(pair).collect();
            let kinds: Vec<_> = report.warnings.iter().map(|warning| warning.kind).collect();
            assert_eq!((&actual, kinds.as_slice()), (&expected, warning.as_slice()), "{name} {number}");
        }
    }
}

#[test]
fn ambiguous_and_unsupported_files_are_refused_with_the_cause() {
    for name in ["etcdctl-multiline.txt", "etcdctl-echo.txt"] {
        assert_refused(read_case_file(name), "ambiguous if a value contains a line break. Use etcdctl get -w json");
    }
    assert_refused(read_case_file("etcdctl-fields.txt"), "etcdctl get -w fields");
    assert_refused(read_case_file("fenced.yaml"), "Markdown code fence");
}

#[test]
fn files_without_values_need_a_confirmation() {
    for name in ["etcdctl-keys-only.txt", "etcdctl-keys-only-json.json"] {
        assert_asks_with(
            single_lines(),
            read_case_file(name),
            ImportSwitch::EmptyValues,
            &[&[("/app/host", ""), ("/app/port", "")]],
        );
        assert!(parse(&read_case_file(name), name, single_lines().with(ImportSwitch::EmptyValues, false)).is_err());
    }
}

#[test]
fn spaces_after_every_comma_raise_a_question() {
    let readings: [&[_]; 2] = [&[("/app/a", "1"), ("/app/b", "2")], &[("/app/a", " 1"), ("/app/b", " 2")]];
    assert_asks(read_case_file("import/space-after-comma.csv"), ImportSwitch::TrimSpaces, &readings);
}

#[test]
fn hex_encoded_file_is_decoded_and_its_encoding_is_reported() {
    for name in ["etcdctl-hex.txt", "workbench.txt"] {
        assert_reads(read_case_file(name), AUTO, ImportFormat::EtcdctlSimple, APP_PAIRS, &[]);
        assert_eq!(parse(&read_case_file(name), name, AUTO).unwrap().1.decode, Some(ImportDecoding::Hex));
    }
}

#[test]
fn import_asks_whether_to_decode_base64() {
    let (file, encoded) =
        (read_case_file("jq-key-value.ndjson"), [("L2FwcC9ob3N0", "ZGIx"), ("L2FwcC9wb3J0", "NTQzMg==")]);
    assert_eq!(offered_readings(&file, "look like base64"), ["decode=base64", "decode=none"]);
    assert_reads(
        &file,
        ImportOptions { decode: Some(ImportDecoding::None), ..AUTO },
        ImportFormat::Ndjson,
        &encoded,
        &[],
    );
    assert_reads(
        &file,
        ImportOptions { decode: Some(ImportDecoding::Base64), ..AUTO },
        ImportFormat::Ndjson,
        APP_PAIRS,
        &[],
    );
    let values = ImportOptions { decode: Some(ImportDecoding::Base64Values), ..AUTO };
    assert_reads("/app/host: ZGIx\n/app/port: NTQzMg==\n", values, ImportFormat::Yaml, APP_PAIRS, &[]);
}

#[test]
fn import_asks_about_backslashes_in_keys() {
    for (name, unescaped, literal) in [
        ("backslash-n.ndjson", "/paths/C:\temp\new", r"/paths/C:\temp\new"),
        ("backslash-x.ndjson", "/builds/wind", r"/builds/win\x64"),
    ] {
        assert_asks(read_case_file(name), ImportSwitch::LiteralBackslashes, &[&[(literal, "1")], &[(unescaped, "1")]]);
    }
}
