//! Reads YAML lists of records and YAML maps. An alias counts toward the size limit at its expanded size, but its
//! target is never copied.

use super::ImportError;
use super::fields::{INVALID_RECORD_ERROR, RecordDialect, RecordFields};
use super::read::{RecordSink, UNQUOTED_CAUSE, decode, expansion_error, is_hash_word};
use super::tree::{self, Content, Node};
use crate::forms::yaml::{events, reason};
use granit_parser::{Event, ScalarStyle, Tag};
use quorate_domain::keys::{ImportDecoding, ImportSwitch};
use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::rc::Rc;

/// The size that each node adds to the size of its text, so that aliases of empty nodes also count toward the limit.
const NODE_OVERHEAD_BYTES: u64 = 8;
const CORE_TAGS: &str = "tag:yaml.org,2002:";

#[derive(Clone)]
struct MeasuredNode<'a> {
    node: Rc<Node<'a>>,
    size: u64,
    height: usize,
}

struct OpenCollection<'a> {
    line: u64,
    anchor: usize,
    is_map: bool,
    children: Vec<Rc<Node<'a>>>,
    size: u64,
    height: usize,
}

pub(super) fn read(text: &str, sink: &mut RecordSink<'_>) -> Result<(), ImportError> {
    sink.bytes_left = tree::expanded_size_limit(text);
    let mut alias_budget = sink.bytes_left;
    let mut anchors: HashMap<usize, MeasuredNode<'_>> = HashMap::new();
    let mut open: Vec<OpenCollection<'_>> = Vec::new();
    // `nodes` counts the nodes in memory, and `anchored_nodes` counts those that an anchor may keep alive.
    let (mut nodes, mut anchored_nodes) = (0, 0);
    let mut has_anchor = false;
    let is_hashed = |line: &str| line.split_once(": ").is_some_and(|(_, value)| is_hash_word(value));
    let hashed_lines: HashSet<u64> =
        (1..).zip(text.lines()).filter(|(_, line)| is_hashed(line)).map(|(number, _)| number).collect();
    for event in events(text) {
        let (event, span) = event.map_err(|error| {
            let position = error.marker();
            ImportError::at(
                position.line() as u64,
                format!("invalid YAML at column {}: {}.", position.col() + 1, reason(&error)),
            )
        })?;
        let line = span.start.line() as u64;
        let (anchor, completed) = match event {
            Event::SequenceStart { anchor_id: anchor, .. } | Event::MappingStart { anchor_id: anchor, .. } => {
                let is_map = matches!(event, Event::MappingStart { .. });
                open.push(OpenCollection {
                    line,
                    anchor,
                    is_map,
                    children: Vec::new(),
                    size: NODE_OVERHEAD_BYTES,
                    height: 1,
                });
                continue;
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                let Some(OpenCollection { line, anchor, is_map, children, size, height }) = open.pop() else {
                    continue;
                };
                let content = if is_map { map(children)? } else { Content::List(children) };
                (anchor, MeasuredNode { node: Rc::new(Node { line, content }), size, height })
            }
            Event::Scalar { value, style, anchor_id, tag, .. } => {
                let size = NODE_OVERHEAD_BYTES + value.len() as u64;
                if tag.as_ref().is_some_and(|tag| tag.suffix_in_namespace(CORE_TAGS).is_none()) {
                    let reason = "the value has a YAML tag that only its own program can read. If ! is part of the value, quote the value.";
                    return Err(ImportError::at(line, reason));
                }
                let content = scalar_content(value, style, tag.as_deref())
                    .ok_or_else(|| ImportError::at(line, "the !!binary value is not valid base64."))?;
                if matches!(&content, Content::Null(spelling) if spelling.is_empty())
                    && let Some(name) = open.last().and_then(|parent| parent.children.last())
                    && (anchor_id != 0 || hashed_lines.contains(&name.line))
                {
                    sink.ask(ImportSwitch::EmptyValues, Some(name.line), UNQUOTED_CAUSE)?;
                }
                (anchor_id, MeasuredNode { node: Rc::new(Node { line, content }), size, height: 0 })
            }
            Event::Alias { anchor_id, .. } => {
                let target = anchors.get(&anchor_id).ok_or_else(|| ImportError::at(line, "the alias is recursive."))?;
                alias_budget = alias_budget.checked_sub(target.size).ok_or_else(|| expansion_error(line))?;
                (0, target.clone())
            }
            _ => continue,
        };
        nodes += 1;
        tree::check_limits(line, nodes, open.len() + completed.height)?;
        if anchor != 0 {
            anchors.insert(anchor, completed.clone());
            has_anchor = true;
        }
        match open.as_mut_slice() {
            [] => emit_document(&completed.node, sink)?,
            // The items of a top-level list are emitted at once, so a long export needs little memory.
            [OpenCollection { is_map: false, .. }] => emit_record(&completed.node, sink)?,
            [.., parent] => {
                parent.size += completed.size;
                parent.height = parent.height.max(completed.height + 1);
                parent.children.push(completed.node);
                continue;
            }
        }
        if std::mem::take(&mut has_anchor) {
            anchored_nodes = nodes;
        }
        nodes = anchored_nodes;
    }
    Ok(())
}

fn scalar_content<'a>(text: Cow<'a, str>, style: ScalarStyle, tag: Option<&Tag>) -> Option<Content<'a>> {
    if tag.is_some_and(|tag| tag.suffix_in_namespace(CORE_TAGS).is_some_and(|name| name == "binary")) {
        return decode(ImportDecoding::Base64, text.as_bytes()).map(|bytes| Content::Scalar(bytes.into()));
    }
    let untagged_plain = tag.is_none() && matches!(style, ScalarStyle::Plain { .. });
    let is_null = untagged_plain && matches!(&*text, "~" | "null" | "Null" | "NULL");
    let is_literal = untagged_plain
        && (matches!(&*text, "true" | "false") || serde_json::from_str::<serde_json::Number>(&text).is_ok());
    let bytes = match text {
        // The parser reports a missing value as `~`.
        _ if is_null && text == "~" => Cow::default(),
        Cow::Borrowed(text) => Cow::Borrowed(text.as_bytes()),
        Cow::Owned(text) => Cow::Owned(text.into_bytes()),
    };
    Some(if is_null {
        Content::Null(bytes)
    } else if is_literal {
        Content::Literal(bytes)
    } else {
        Content::Scalar(bytes)
    })
}

/// Pairs names with values and applies merge keys (`<<`). A map's own entries take precedence over merged entries, and
/// earlier merged maps over later ones.
fn map(children: Vec<Rc<Node<'_>>>) -> Result<Content<'_>, ImportError> {
    let (mut entries, mut merge_sources) = (Vec::new(), Vec::new());
    let mut children = children.into_iter();
    while let Some((name, value)) = children.next().zip(children.next()) {
        match &value.content {
            Content::Map(_) if name.name()? == b"<<" => merge_sources.push(value),
            Content::List(maps) if name.name()? == b"<<" => merge_sources.extend(maps.iter().cloned()),
            _ => entries.push((name, value)),
        }
    }
    if merge_sources.is_empty() {
        return Ok(Content::Map(entries));
    }
    let mut names = entries.iter().map(|(name, _)| name.name()).collect::<Result<HashSet<_>, _>>()?;
    let mut merged = Vec::new();
    for source in &merge_sources {
        let Content::Map(inherited) = &source.content else {
            return Err(ImportError::at(source.line, "only maps can be merged with <<."));
        };
        for entry in inherited {
            if names.insert(entry.0.name()?) {
                merged.push(entry.clone());
            }
        }
    }
    entries.extend(merged);
    Ok(Content::Map(entries))
}

fn emit_document(root: &Node<'_>, sink: &mut RecordSink<'_>) -> Result<(), ImportError> {
    match &root.content {
        Content::Map(entries) => tree::flatten(entries, sink),
        Content::List(_) | Content::Null(_) => Ok(()),
        Content::Scalar(_) | Content::Literal(_) => {
            Err(ImportError::at(root.line, "expected a YAML map or a list of records."))
        }
    }
}

fn emit_record(item: &Node<'_>, sink: &mut RecordSink<'_>) -> Result<(), ImportError> {
    let Content::Map(entries) = &item.content else { return Err(sink.invalid(item.line, INVALID_RECORD_ERROR)) };
    let mut fields = RecordFields::default();
    for (name, node) in entries {
        let content = match &node.content {
            Content::Null(spelling) if name.name()? == b"key" => Some(&**spelling),
            _ => node.value(),
        };
        let nested = || sink.invalid(name.line, "a field is a list or a map. Quote it, or use a block scalar (|).");
        fields.set(name.name()?, content.ok_or_else(nested)?.to_vec());
    }
    fields.emit(item.line, RecordDialect::Quorate, sink)
}
