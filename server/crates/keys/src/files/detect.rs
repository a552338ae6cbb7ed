//! Detects the format of an import file from its beginning. There is no fallback format: an unknown file is refused.

use super::read::{decode, is_base64_text};
use super::{ImportError, table};
use crate::forms::json::{Token, parse, tokens};
use crate::forms::plain_text;
use quorate_domain::keys::{ImportDecoding, ImportFormat, ImportOptions, ImportSwitch, ParseReport};

const UNSUPPORTED_FORMATS: [(&str, &str); 5] = [
    ("// ", "The file begins with a comment, which JSON does not allow. Remove the comments."),
    ("/* ", "The file begins with a comment, which JSON does not allow. Remove the comments."),
    ("```", "The file begins with a Markdown code fence. Remove the ``` lines."),
    ("\"ClusterID\" :", "The output of etcdctl get -w fields cannot be imported. Use etcdctl get -w json."),
    ("PK\u{3}\u{4}", "The file is a ZIP archive or a spreadsheet. Extract it, or save the sheet as CSV."),
];

pub(super) fn refuse_unsupported(head: &str) -> Result<(), ImportError> {
    let unsupported = UNSUPPORTED_FORMATS.iter().find(|(start, _)| head.trim_start().starts_with(start));
    unsupported.map_or(Ok(()), |(_, message)| Err(ImportError::file(*message)))
}

/// Completes the user's options for a file that begins with `head`.
pub(super) fn resolve_options(head: &str, name: &str, options: &ImportOptions) -> Result<ParseReport, ImportError> {
    let format = match (options.format, detect(head, name)) {
        (Some(ImportFormat::Json), Some(ImportFormat::JsonMap)) => ImportFormat::JsonMap,
        (Some(format), _) | (None, Some(format)) => format,
        (None, None) => {
            return Err(ImportError::file(
                "The file format was not recognized. Select a format (API: format), or convert the file to JSON, YAML \
                 or CSV.",
            ));
        }
    };
    let detected = options.format.is_none();
    let decode = match format {
        // These formats define their own encoding.
        ImportFormat::Etcdctl | ImportFormat::Consul => None,
        ImportFormat::EtcdctlSimple if detected && is_hex(head) => options.decode.or(Some(ImportDecoding::Hex)),
        _ => options.decode,
    };
    let decode = decode.filter(|decode| *decode != ImportDecoding::None);
    let is_binary_key = |(name, key): &(&str, &str)| *name == "key" && !is_base64_text(key.as_bytes());
    if detected && format == ImportFormat::Etcdctl && first_object_fields(head).iter().any(is_binary_key) {
        let cause = "The first key is valid base64, but does not decode to text. The records may already be decoded.";
        return Err(ImportError::file(cause).offering([ImportFormat::Etcdctl.reading(), ImportFormat::Json.reading()]));
    }
    let literal_backslashes = options.switches.get(&ImportSwitch::LiteralBackslashes) == Some(&true);
    Ok(ParseReport { format, detected, decode, literal_backslashes, encoding: None, warnings: Vec::new() })
}

/// The extension of a file name in lower case, before any `.gz`.
pub(super) fn extension(name: &str) -> String {
    name.to_ascii_lowercase().trim_end_matches(".gz").rsplit('.').next().unwrap_or_default().to_owned()
}

fn detect(head: &str, name: &str) -> Option<ImportFormat> {
    let name = name.to_ascii_lowercase();
    let extension = extension(&name);
    if head.trim_start().starts_with(['{', '[']) {
        let format = json_format(head.trim_start());
        let is_yaml_map = format == Some(ImportFormat::JsonMap)
            && matches!(extension.as_str(), "yaml" | "yml")
            && parse(head).is_err();
        return if is_yaml_map || is_flow_yaml(head) { Some(ImportFormat::Yaml) } else { format };
    }
    let format_by_extension = match extension.as_str() {
        "properties" => return Some(ImportFormat::Properties),
        "env" => return Some(ImportFormat::Env),
        "csv" => Some(ImportFormat::Csv),
        "tsv" => Some(ImportFormat::Tsv),
        "yaml" | "yml" => Some(ImportFormat::Yaml),
        _ => None,
    };
    let is_content = |line: &&str| !line.is_empty() && !line.starts_with(['#', '!']);
    let lines: Vec<&str> = head.split(['\n', '\r']).map(str::trim).filter(is_content).collect();
    let Some(&first) = lines.first() else { return Some(ImportFormat::Yaml) };
    let second = lines.get(1).copied();
    let layout = table::TableLayout::find(head, &table::DELIMITERS);
    let table = layout.as_ref().map(table::TableLayout::format);
    // A path on the first line can also be a key that contains a separator, followed by its value.
    let path_then_value = first.starts_with('/') && second.is_some_and(|line| !line.starts_with('/'));
    if first == "-" || ["- ", "---", "%YAML", "%TAG"].iter().any(|start| first.starts_with(start)) {
        Some(ImportFormat::Yaml)
    } else if layout.is_some_and(|layout| layout.has_header()) {
        table
    } else if assigned_name(first).is_some() && (!path_then_value || second.and_then(assigned_name).is_some()) {
        let has_dotted_names = lines.iter().filter_map(|line| assigned_name(line)).any(|name| name.contains('.'));
        let is_env = name.split('.').any(|part| matches!(part, "env" | "envrc"))
            || lines.iter().any(|line| line.starts_with("export "));
        Some(if has_dotted_names && !is_env && !first.starts_with('/') {
            ImportFormat::Properties
        } else {
            ImportFormat::Env
        })
    } else if table.is_some() {
        table
    } else if first.contains(": ") || first.ends_with(':') {
        Some(ImportFormat::Yaml)
    } else if matches!(format_by_extension, Some(ImportFormat::Csv | ImportFormat::Tsv))
        && (table::is_key_title(first) || lines.iter().all(|line| line.starts_with('/')))
    {
        format_by_extension
    } else if head.starts_with(first) && (looks_like_key_name(first) || path_then_value || is_hex(head)) {
        Some(ImportFormat::EtcdctlSimple)
    } else {
        format_by_extension
    }
}

/// Whether the first map begins with a name that is not in double quotes, like `{a: 1}`.
fn is_flow_yaml(head: &str) -> bool {
    let map = head.trim_start_matches(['[', ' ', '\t', '\r', '\n']).strip_prefix('{');
    map.and_then(|entries| entries.split_once(": "))
        .is_some_and(|(name, _)| looks_like_key_name(name.trim().trim_matches('\'')))
}

/// Whether `text` looks like a key name and not like a sentence, a table row or an assignment.
pub(super) fn looks_like_key_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_alphanumeric() || "/._-:@".contains(c))
}

/// The name in a `NAME=value` line.
fn assigned_name(line: &str) -> Option<&str> {
    let (name, _) = line.strip_prefix("export ").unwrap_or(line).split_once('=')?;
    Some(name.trim()).filter(|name| looks_like_key_name(&name.replace(['[', ']'], "")) && !name.ends_with(':'))
}

/// Whether the first key is written like the output of `etcdctl get --hex`, or is a path in plain hexadecimal.
fn is_hex(head: &str) -> bool {
    let first = head.lines().next().unwrap_or_default();
    decode(ImportDecoding::Hex, first.as_bytes()).is_some_and(|key| {
        first.starts_with("\\x") || plain_text(&key).is_some_and(|key| key.len() > 1 && key.starts_with('/'))
    })
}

fn json_format(head: &str) -> Option<ImportFormat> {
    let is_list = head.starts_with('[');
    if is_list && !head[1..].trim_start().starts_with(['{', '[', ']', '"']) && head.trim_end().len() > 1 {
        // An INI or TOML section.
        return None;
    }
    let fields = first_object_fields(head);
    let position = |name: &str| fields.iter().position(|(field, _)| field.eq_ignore_ascii_case(name));
    let (key, value) = (position("key"), position("value").or(position("value_base64")));
    // Quorate writes the value before the revisions. etcd writes it after them, and encodes the key.
    let from_etcd = key.zip(position("create_revision")).is_some_and(|(key, revision)| {
        let text = fields[key].1;
        // Records that were decoded with jq keep etcd's field order, so the key must also look encoded. A path such as
        // `/app/abc` is valid base64, but is treated as already decoded.
        let may_be_binary = !text.starts_with('/') && decode(ImportDecoding::Base64, text.as_bytes()).is_some();
        value.is_none_or(|value| revision < value)
            && ((revision == key + 1 && may_be_binary) || is_base64_text(text.as_bytes()))
    });
    // A single object with `name` and `value` is a map of two keys, not a record. Several objects in sequence are
    // records, and are recognized by the syntax error that they cause as one JSON document.
    let has_named_records = position("name").and(value).is_some() && parse(head).is_err_and(|error| error.is_syntax());
    // A long first field can push the remaining fields beyond the end of `head`.
    let is_record = key.and(value).is_some() || (fields.len() == 1 && key.or(value).is_some());
    Some(if from_etcd || is_range_response(head) {
        ImportFormat::Etcdctl
    } else if is_list && key.and(position("flags")).is_some() {
        ImportFormat::Consul
    } else if is_list || is_wrapped_list(head) {
        ImportFormat::Json
    } else if is_record || has_named_records {
        ImportFormat::Ndjson
    } else {
        ImportFormat::JsonMap
    })
}

/// Whether the file is a whole range response, as opposed to only its `kvs`.
pub(super) fn is_range_response(head: &str) -> bool {
    let fields = first_object_fields(head);
    let has_only_fields = |names: &[&str]| fields.iter().all(|(name, _)| names.contains(name));
    let has_field = |field_name: &str| fields.iter().any(|(name, _)| *name == field_name);
    head.trim_start().starts_with('{')
        && (has_field("kvs")
            || (has_field("header") && has_only_fields(&["header", "count", "more"]) && head.contains("\"revision\"")))
}

/// Whether the file is a list of records with its length, as from APISIX's Admin API.
pub(super) fn is_wrapped_list(head: &str) -> bool {
    let Some((_, list)) = head.split_once("\"list\"").filter(|_| head.trim_start().starts_with('{')) else {
        return false;
    };
    let has_field = |text, names: &[&str]| first_object_fields(text).iter().any(|(name, _)| names.contains(name));

    first_object_fields(head).iter().all(|(name, _)| ["list", "total", "count"].contains(name))
        && list.trim_start_matches([':', ' ', '\n', '\r', '\t']).starts_with('[')
        && has_field(list, &["key", "value"])
}

/// The field names of the first JSON object, each with its value if that is a scalar.
fn first_object_fields(head: &str) -> Vec<(&str, &str)> {
    let mut fields: Vec<(&str, &str)> = Vec::new();
    let (mut depth, mut in_value) = (0, false);
    for token in tokens(head).skip_while(|token| *token != Token::Open('{')) {
        match token {
            Token::Open(_) => depth += 1,
            Token::Close(_) if depth == 1 => break,
            Token::Close(_) => depth -= 1,
            _ if depth > 1 => {}
            Token::Colon => in_value = true,
            Token::Comma => in_value = false,
            Token::Scalar(text) => match fields.last_mut() {
                Some((_, value)) if in_value => *value = text.trim_matches('"'),
                _ => fields.push((text.trim_matches('"'), "")),
            },
        }
    }
    fields
}
