//! A JSON or YAML document in memory, and how its nested maps become keys.

use super::input::{count_line_breaks, expansion_limit};
use super::json::{Position, content};
use super::read::RecordSink;
use super::{ImportError, v2};
use crate::forms::json::{Token, parse, tokens};
use quorate_domain::keys::{ImportSwitch, MAX_KEY_BYTES};
use std::borrow::Cow;
use std::rc::Rc;

/// The maximum nesting depth. It bounds recursion, including the recursion that drops a tree.
pub(super) const MAX_DEPTH: usize = 64;
/// The maximum number of nodes, which bounds the memory of a tree to about 300 MB. A flat map needs two nodes per key.
const MAX_NODES: usize = 2_500_000;
/// The maximum factor by which aliases and repeated key prefixes may enlarge a document.
const MAX_EXPANSION_RATIO: u64 = 16;

/// A node. YAML aliases share nodes instead of copying them.
pub(super) struct Node<'a> {
    pub line: u64,
    pub content: Content<'a>,
}

pub(super) enum Content<'a> {
    Scalar(Cow<'a, [u8]>),
    /// A number or a Boolean, as the file spells it.
    Literal(Cow<'a, [u8]>),
    /// A null, with its source text. As a value, null is empty; as a key, the text is used, because `null` is a
    /// valid key name.
    Null(Cow<'a, [u8]>),
    List(Vec<Rc<Node<'a>>>),
    Map(Vec<(Rc<Node<'a>>, Rc<Node<'a>>)>),
}

impl Node<'_> {
    /// Returns the node's text for use as a key or field name.
    pub fn name(&self) -> Result<&[u8], ImportError> {
        match &self.content {
            Content::Scalar(text) | Content::Literal(text) | Content::Null(text) => Ok(text),
            _ => Err(ImportError::at(self.line, "a key cannot be a list or a map.")),
        }
    }

    /// Returns the node's text for use as a value, or `None` if the node has children.
    pub fn value(&self) -> Option<&[u8]> {
        match &self.content {
            Content::Scalar(text) | Content::Literal(text) => Some(text),
            Content::Null(_) => Some(b""),
            Content::List(items) => items.is_empty().then_some(b"[]".as_slice()),
            Content::Map(entries) => entries.is_empty().then_some(b"{}".as_slice()),
        }
    }

    fn to_json(&self) -> Result<String, ImportError> {
        let text = |bytes| {
            std::str::from_utf8(bytes).map_err(|_| ImportError::at(self.line, "a JSON value cannot hold binary data."))
        };
        let string = |bytes| text(bytes).map(|text| serde_json::Value::from(text).to_string());
        Ok(match &self.content {
            Content::Scalar(bytes) => string(bytes)?,
            Content::Literal(bytes) => text(bytes)?.to_owned(),
            Content::Null(_) => "null".to_owned(),
            Content::List(items) => {
                format!("[{}]", items.iter().map(|item| item.to_json()).collect::<Result<Vec<_>, _>>()?.join(","))
            }
            Content::Map(entries) => {
                let mut fields = Vec::new();
                for (name, node) in entries {
                    fields.push(format!("{}:{}", string(name.name()?)?, node.to_json()?));
                }
                format!("{{{}}}", fields.join(","))
            }
        })
    }

    /// Whether the node's children become keys. The author of a list, or of a structure below an absolute path, may
    /// have meant it to be one value.
    fn is_folder(&self, is_absolute: bool, line: u64, sink: &RecordSink<'_>) -> Result<bool, ImportError> {
        match &self.content {
            _ if self.value().is_some() => Ok(false),
            Content::Map(_) if !is_absolute => Ok(true),
            _ => {
                sink.ask(ImportSwitch::Flatten, Some(line), "a list or a nested value may be one key or several keys.")
            }
        }
    }

    fn emit(&self, line: u64, key: &[u8], sink: &mut RecordSink<'_>) -> Result<(), ImportError> {
        match self.value() {
            Some(value) => sink.pair(line, key, value),
            None => sink.pair(line, key, self.to_json()?),
        }
    }
}

pub(super) fn expanded_size_limit(text: &str) -> u64 {
    expansion_limit(text.len() as u64, MAX_EXPANSION_RATIO)
}

/// Checks the number of nodes in memory and the depth of the newest node.
pub(super) fn check_limits(line: u64, nodes: usize, depth: usize) -> Result<(), ImportError> {
    if depth > MAX_DEPTH {
        return Err(ImportError::at(line, format!("the document is nested more than {MAX_DEPTH} levels deep.")));
    }
    if nodes > MAX_NODES {
        return Err(ImportError::at(line, "the document has too many entries. Split it, or use NDJSON or CSV."));
    }
    Ok(())
}

/// Emits the entries of a map. A flat map keeps its names. In a nested map, every key is a path that begins with `/`.
pub(super) fn flatten(entries: &[(Rc<Node<'_>>, Rc<Node<'_>>)], sink: &mut RecordSink<'_>) -> Result<(), ImportError> {
    let mut nested = false;
    for (name, node) in entries {
        nested |= node.is_folder(name.name()?.starts_with(b"/"), name.line, sink)?;
    }
    entries.iter().try_for_each(|(name, node)| match nested {
        true => flatten_node(b"", name.name()?, name.line, node, sink),
        false => node.emit(name.line, name.name()?, sink),
    })
}

fn flatten_node(
    parent: &[u8],
    name: &[u8],
    line: u64,
    node: &Node<'_>,
    sink: &mut RecordSink<'_>,
) -> Result<(), ImportError> {
    let path = [parent.strip_suffix(b"/").unwrap_or(parent), name.strip_prefix(b"/").unwrap_or(name)].join(&b'/');
    if path.len() > MAX_KEY_BYTES {
        return Err(ImportError::at(line, format!("the key is longer than {MAX_KEY_BYTES} bytes.")));
    }
    let is_folder = node.is_folder(parent.is_empty() && name.starts_with(b"/"), line, sink)?;
    match &node.content {
        Content::Map(entries) if is_folder => {
            entries.iter().try_for_each(|(name, child)| flatten_node(&path, name.name()?, name.line, child, sink))
        }
        Content::List(items) if is_folder => {
            let mut items = items.iter().enumerate();
            items.try_for_each(|(index, item)| flatten_node(&path, index.to_string().as_bytes(), item.line, item, sink))
        }
        _ => node.emit(line, &path, sink),
    }
}

/// Reads a JSON object as a map of keys.
pub(super) fn read_json_map(text: &str, sink: &mut RecordSink<'_>) -> Result<(), ImportError> {
    parse(text).map_err(|error| {
        let line = error.line() as u64;
        ImportError::at(line, format!("invalid JSON: {error}."))
    })?;
    sink.bytes_left = expanded_size_limit(text);
    // The children of each open collection. The first entry receives the root.
    let mut open: Vec<Vec<Rc<Node<'_>>>> = vec![Vec::new()];
    let (mut line, mut counted_offset, mut nodes) = (1, 0, 0);
    for token in tokens(text) {
        let content = match token {
            Token::Colon | Token::Comma => continue,
            Token::Open(_) => {
                check_limits(line, nodes, open.len())?;
                open.push(Vec::new());
                continue;
            }
            Token::Close(']') => Content::List(open.pop().unwrap_or_default()),
            Token::Close(_) => {
                let mut children = open.pop().unwrap_or_default().into_iter();
                Content::Map(std::iter::from_fn(|| children.next().zip(children.next())).collect())
            }
            Token::Scalar(scalar) => {
                let offset = scalar.as_ptr().addr() - text.as_ptr().addr();
                line += count_line_breaks(&text.as_bytes()[counted_offset..offset]);
                counted_offset = offset;
                let value = content(scalar).map_err(|error| Position { line, column: 0 }.error(&error))?;
                match scalar {
                    "null" => Content::Null(Cow::default()),
                    _ if scalar.starts_with('"') => Content::Scalar(value.into_bytes().into()),
                    _ => Content::Literal(value.into_bytes().into()),
                }
            }
        };
        nodes += 1;
        check_limits(line, nodes, 0)?;
        if let Some(children) = open.last_mut() {
            children.push(Rc::new(Node { line, content }));
        }
    }
    let roots = open.concat();
    // If the user selected the format, the document is a map whatever its fields are called.
    if let Some(node) = roots.first().and_then(|root| v2::top_node(root)).filter(|_| sink.report.detected) {
        return v2::read(node, sink);
    }
    match roots.first().map(|root| &root.content) {
        Some(Content::Map(entries)) => flatten(entries, sink),
        _ => Err(ImportError::at(1, "expected a JSON object that maps keys to values.")),
    }
}
