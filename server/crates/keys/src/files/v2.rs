//! Reads a response of the etcd v2 API, such as `GET /v2/keys?recursive=true`.

use super::ImportError;
use super::read::RecordSink;
use super::tree::{Content, Node};
use quorate_domain::keys::ImportSwitch;

fn field<'n, 'a>(node: &'n Node<'a>, name: &str) -> Option<&'n Node<'a>> {
    let Content::Map(entries) = &node.content else { return None };
    entries.iter().find(|(key, _)| key.value() == Some(name.as_bytes())).map(|(_, value)| &**value)
}

/// Returns the top node if `document` is a v2 response.
pub(super) fn top_node<'n, 'a>(document: &'n Node<'a>) -> Option<&'n Node<'a>> {
    let node = field(document, "action").and(field(document, "node"))?;
    field(node, "dir").or(field(node, "modifiedIndex")).map(|_| node)
}

pub(super) fn read(node: &Node<'_>, sink: &mut RecordSink<'_>) -> Result<(), ImportError> {
    let cause = "a v2 key has a TTL, but an imported key never expires.";
    if field(node, "ttl").is_some() && !sink.ask(ImportSwitch::ExpiringKeys, Some(node.line), cause)? {
        return Ok(());
    }
    if let Some(Content::List(children)) = field(node, "nodes").map(|nodes| &nodes.content) {
        return children.iter().try_for_each(|child| read(child, sink));
    }
    let text = |name: &str| field(node, name).and_then(|value| value.value());
    if text("dir") == Some(b"true".as_slice()) {
        let cause = "a v2 directory has no keys in the file. If it is not empty, list it with ?recursive=true.";
        sink.ask(ImportSwitch::Partial, Some(node.line), cause)?;
        return Ok(());
    }
    let key = field(node, "key").ok_or_else(|| ImportError::at(node.line, "the v2 node has no \"key\"."))?;
    sink.pair(key.line, key.name()?, text("value").unwrap_or_default())
}
