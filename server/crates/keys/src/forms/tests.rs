use super::*;
use crate::index::meta_of;
use flate2::Compression;
use flate2::write::GzEncoder;
use proptest::prelude::*;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{Key, Syntax};
use quorate_etcd::Pair;
use std::io::Write as _;

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).expect("memory");
    encoder.finish().expect("memory")
}

fn view(value: &[u8], requested: Option<ValueFormat>, full_view: bool) -> ValueView {
    render(ValueView::masked(Key::raw("a"), meta_of(&Pair::default(), false), JsonU64(1)), value, requested, full_view)
}

fn detected(value: &[u8]) -> ValueFormat {
    view(value, None, false).detected
}

#[test]
fn detects_text_json_yaml_and_binary() {
    assert_eq!(detected(b""), ValueFormat::Text);
    assert_eq!(detected(b"hello: there"), ValueFormat::Text);
    assert_eq!(detected(b"17"), ValueFormat::Text);
    assert_eq!(detected(b"\"text\""), ValueFormat::Text);
    assert_eq!(detected(b" {\"a\": 1}"), ValueFormat::Json);
    assert_eq!(detected(b"[]"), ValueFormat::Json);
    assert_eq!(detected(b"{\"a\": 1"), ValueFormat::Text);
    assert_eq!(detected(b"a: 1\nb:\n  - x\n"), ValueFormat::Yaml);
    assert_eq!(detected(b"---\n- a\n- b\n---\n- c\n"), ValueFormat::Yaml);
    assert_eq!(detected(b"Some words,\nand more - of them"), ValueFormat::Text);
    assert_eq!(detected(b"a\0b"), ValueFormat::Hex);
    assert_eq!(detected(b"\xff\xfe"), ValueFormat::Hex);
}

#[test]
fn only_applicable_display_formats_are_offered() {
    let forms = |value: &[u8]| view(value, None, false).forms;
    assert_eq!(forms(b"\xff"), [ValueFormat::Hex, ValueFormat::Base64]);
    assert_eq!(forms(b"x"), [ValueFormat::Text, ValueFormat::Hex, ValueFormat::Base64]);
    assert_eq!(forms(b"a\0"), [ValueFormat::Text, ValueFormat::Hex, ValueFormat::Base64]);
    assert_eq!(
        forms(b"{}"),
        [ValueFormat::Text, ValueFormat::Json, ValueFormat::Tree, ValueFormat::Hex, ValueFormat::Base64]
    );
    assert_eq!(forms(b"a: 1\nb: 2"), [ValueFormat::Text, ValueFormat::Yaml, ValueFormat::Hex, ValueFormat::Base64]);
    assert_eq!(view(b"\xff", Some(ValueFormat::Json), false).form, ValueFormat::Hex);
}

#[test]
fn json_view_preserves_number_literals_field_order_and_duplicate_fields() {
    let rendered =
        view(br#"{"z":18446744073709551615,"a":[1.0,1e400,{}],"z":"a,{b\"","e":[]}"#, Some(ValueFormat::Json), false);
    let expected = "{\n  \"z\": 18446744073709551615,\n  \"a\": [\n    1.0,\n    1e400,\n    {}\n  ],\n  \"z\": \"a,{b\\\"\",\n  \"e\": []\n}";
    assert_eq!(rendered.text, expected);
    assert!(!rendered.truncated && rendered.is_text);
}

#[test]
fn json_tree_view_has_a_line_for_every_field_and_item() {
    let rendered = view(br#"{"a":{"b":[true,"x"]},"c":1.0}"#, Some(ValueFormat::Tree), false);
    let lines: Vec<_> = rendered
        .tree
        .iter()
        .map(|line| (line.depth, line.name.as_str(), line.value.as_str(), line.has_children))
        .collect();
    let expected = [
        (0, "", "{2}", true),
        (1, "a", "{1}", true),
        (2, "b", "[2]", true),
        (3, "0", "true", false),
        (3, "1", "\"x\"", false),
        (1, "c", "1.0", false),
    ];
    assert_eq!(lines, expected);
    assert_eq!(rendered.text, "");
}

#[test]
fn tree_view_of_a_long_json_array_is_truncated_but_shows_the_total_item_count() {
    let items = vec!["1"; 6000].join(",");
    let rendered = view(format!("[{items}]").as_bytes(), Some(ValueFormat::Tree), true);
    assert_eq!(rendered.tree.len(), MAX_TREE_LINES);
    assert_eq!(rendered.tree[0].value, "[6000]");
    assert!(rendered.truncated);
}

#[test]
fn deeply_nested_documents_are_shown_as_text() {
    let deep = "[".repeat(500_000) + &"]".repeat(500_000);
    let rendered = view(deep.as_bytes(), None, false);
    assert_eq!(rendered.detected, ValueFormat::Text);
    assert!(rendered.truncated && rendered.text.len() == PREVIEW_BYTES);
    assert_eq!(check(deep.as_bytes(), Syntax::Json), Ok(()));
    assert!(check("[\n".repeat(100_000).as_bytes(), Syntax::Yaml).is_err());
}

#[test]
fn gzip_is_decompressed_and_not_editable_as_text() {
    let rendered = view(&gzip(b"{\"a\": 1}"), None, false);
    assert!(rendered.gzip && !rendered.is_text && !rendered.truncated);
    assert_eq!((rendered.detected, rendered.text.as_str()), (ValueFormat::Json, "{\n  \"a\": 1\n}"));
}

#[test]
fn base64_encodes_the_stored_bytes_without_decompressing() {
    let decoded = |view: ValueView| base64::engine::general_purpose::STANDARD.decode(view.text).expect("base64");
    let bomb = gzip(&vec![b'a'; 8 * 1024 * 1024]);
    for value in [gzip(b"{\"a\": 1}"), bomb, b"\x1f\x8b\x08 broken".to_vec(), b"a\r\nb".to_vec(), vec![0xff, 0]] {
        let rendered = view(&value, Some(ValueFormat::Base64), true);
        assert_eq!((rendered.form, rendered.truncated), (ValueFormat::Base64, false));
        assert!(decoded(rendered) == value);
    }
}

#[test]
fn invalid_gzip_is_shown_as_hex_and_a_gzip_bomb_is_truncated() {
    let compressed = gzip(b"some text");
    let broken = view(&compressed[..compressed.len() - 3], None, false);
    assert_eq!((broken.gzip, broken.detected), (false, ValueFormat::Hex));
    let bomb = view(&gzip(&vec![b'a'; 8 * 1024 * 1024]), None, true);
    assert!(bomb.gzip && bomb.truncated);
    assert_eq!(bomb.text.len(), 4 << 20);
}

#[test]
fn yaml_aliases_and_tag_directives_are_not_expanded() {
    let levels: String = (1..60).map(|n| format!("a{n}: &a{n} [*a{0}, *a{0}]\n", n - 1)).collect();
    let aliases = format!("a0: &a0 x\n{levels}");
    assert_eq!(view(aliases.as_bytes(), None, false).detected, ValueFormat::Yaml);
    // Expanding the tags would copy the 10,000-byte `%TAG` prefix 1000 times.
    let tags = format!("%TAG ! {}\n---\n{}", "x".repeat(10_000), "- !a\n".repeat(1000));
    assert_eq!(view(tags.as_bytes(), None, false).detected, ValueFormat::Text);
    assert!(check(tags.as_bytes(), Syntax::Yaml).is_err());
}

#[test]
fn value_above_the_default_request_size_passes_syntax_check_and_is_shown_untruncated() {
    let value = format!("a: {}\n", "x".repeat(5 << 20));
    assert_eq!(check(value.as_bytes(), Syntax::Yaml), Ok(()));
    assert!(!view(value.as_bytes(), Some(ValueFormat::Text), true).truncated);
}

#[test]
fn preview_is_truncated_and_the_full_view_is_not() {
    let value = "é".repeat(300 * 1024);
    let initial = view(value.as_bytes(), None, false);
    assert_eq!((initial.text.len(), initial.truncated), (PREVIEW_BYTES, true));
    let full = view(value.as_bytes(), None, true);
    assert!(!full.truncated && full.text == value);
    let hex = view(value.as_bytes(), Some(ValueFormat::Hex), false);
    assert!(hex.truncated && hex.text.len() <= PREVIEW_BYTES);
}

#[test]
fn values_with_binary_data_or_mixed_line_endings_are_not_editable_as_text() {
    let is_text = |value: &[u8]| view(value, None, false).is_text;
    assert!(is_text(b"a\nb\tc") && is_text("שלום 🔑".as_bytes()) && is_text(b""));
    assert!(is_text(b"a\r\nb") && !is_text(b"a\r\nb\n") && !is_text(b"a\rb"));
    assert!(!is_text(b"a\0") && !is_text(b"\xff"));
}

#[test]
fn hex_view_has_offset_hex_and_ascii_columns() {
    let rendered = view(b"0123456789abcdef\x00\xffz", Some(ValueFormat::Hex), false).text;
    let expected = "00000000  30 31 32 33 34 35 36 37  38 39 61 62 63 64 65 66  |0123456789abcdef|\n\
                    00000010  00 ff 7a                                          |..z|\n";
    assert_eq!(rendered, expected);
}

#[test]
fn syntax_error_has_the_position_but_not_the_value() {
    let message = |value: &str, syntax| check(value.as_bytes(), syntax).map_err(|error| error.message);
    assert_eq!(message("{\"a\": 1}", Syntax::Json), Ok(()));
    assert_eq!(message("a: [1, 2]\nb: x", Syntax::Yaml), Ok(()));
    assert_eq!(message("any: [", Syntax::Any), Ok(()));
    let json = message("{\n  \"pass\": \"hunter2\"\n  \"b\": 1\n}", Syntax::Json);
    assert_eq!(json, Err("Invalid JSON: line 3, column 3: expected a comma or a closing brace".into()));
    let yaml = message("pass: hunter2\nb: c: d\n", Syntax::Yaml).expect_err("invalid YAML");
    assert!(yaml.starts_with("Invalid YAML: line 2, column ") && !yaml.contains("hunter2"), "{yaml}");
    assert_eq!(check(b"\xff", Syntax::Json).map_err(|error| error.field), Err("value".into()));
}

#[test]
fn search_excerpt_is_one_truncated_line_around_the_match_without_bidi_controls() {
    let value = format!("{}needle\n\u{202e}after{}", "x".repeat(500), "é".repeat(500));
    let rendered = excerpt(value.as_bytes(), 500..506);
    assert!(
        rendered.starts_with('…') && rendered.ends_with('…') && rendered.contains("needle \u{fffd}after"),
        "{rendered}"
    );
    assert_eq!(rendered.chars().count(), 120);
    assert_eq!(excerpt(b"short", 0..2), "short");
}

#[test]
fn preview_shows_the_start_of_text_and_nothing_for_binary() {
    assert_eq!(preview("ab\ncd🔑".as_bytes(), 4), "ab …");
    assert_eq!(preview("ab\ncd".as_bytes(), 5), "ab cd");
    assert_eq!(preview(b"ab\xff", 5), "");
}

/// JSON with numbers of all kinds, written with and without spaces.
fn any_json() -> impl Strategy<Value = String> {
    let scalar = prop_oneof![
        Just("18446744073709551615".to_owned()),
        Just("-0.0".to_owned()),
        Just("1e400".to_owned()),
        Just("null".to_owned()),
        any::<i64>().prop_map(|number| number.to_string()),
        any::<String>().prop_map(|text| serde_json::Value::from(text).to_string()),
    ];
    scalar.prop_recursive(4, 40, 6, |inner| {
        let field = (any::<String>(), inner.clone());
        prop_oneof![
            proptest::collection::vec(inner, 0..6).prop_map(|items| format!("[ {}\t]", items.join(" ,"))),
            proptest::collection::vec(field, 0..6).prop_map(|fields| {
                let field = |(name, value): (String, String)| format!("{} :{value}", serde_json::Value::from(name));
                format!("{{\n{}}}", fields.into_iter().map(field).collect::<Vec<_>>().join(","))
            }),
        ]
    })
}

proptest! {
    #[test]
    fn pretty_printing_json_changes_only_whitespace(text in any_json()) {
        let (indented, truncated) = json::indented(&text, usize::MAX);
        prop_assert!(!truncated);
        let tokens_of = |text: &str| json::tokens(text).map(|token| format!("{token:?}")).collect::<Vec<_>>();
        prop_assert_eq!(tokens_of(&text), tokens_of(&indented));
        let value = |text: &str| serde_json::from_str::<serde_json::Value>(text).ok();
        prop_assert_eq!(value(&text), value(&indented));
        prop_assert!(json::parse(&indented).is_ok());
        prop_assert_eq!(json::indented(&indented, usize::MAX).0, indented);
    }

    #[test]
    fn arbitrary_bytes_render_in_an_applicable_display_format(value in proptest::collection::vec(any::<u8>(), 0..300), from in 0usize..400, length in 0usize..400) {
        for form in ValueFormat::ALL.map(Some).into_iter().chain([None]) {
            let rendered = view(&value, form, false);
            prop_assert!(rendered.forms.contains(&rendered.form) && rendered.forms.contains(&rendered.detected));
        }
        let line = excerpt(&value, from..from + length);
        prop_assert!(line.chars().count() <= 120 && !line.contains(char::is_control));
        prop_assert!(preview(&value, 50).chars().count() <= 50);
    }

    #[test]
    fn rendering_and_syntax_checking_never_panic_on_arbitrary_text(value in "[\\[\\]{}\",:\\\\ \n\r\t0-9ae.&*!|>#'-]{0,60}") {
        for form in ValueFormat::ALL {
            let rendered = view(value.as_bytes(), Some(form), true);
            prop_assert!(rendered.forms.contains(&rendered.form));
        }
        for syntax in [Syntax::Json, Syntax::Yaml] {
            prop_assert!(check(value.as_bytes(), syntax).is_ok_and(|()| true) || check(value.as_bytes(), syntax).is_err_and(|error| error.field == "value"));
        }
        let compressed = gzip(value.as_bytes());
        prop_assert!(view(&compressed, None, false).gzip);
    }

    #[test]
    fn rendering_invalid_json_respects_the_size_limits(text in ".{0,60}", max_bytes in 0usize..50) {
        prop_assert!(json::indented(&text, max_bytes).0.len() <= max_bytes);
        let (lines, _) = tree::lines(&text, 10, max_bytes);
        prop_assert!(lines.len() <= 10);
    }
}
