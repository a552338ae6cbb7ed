//! Ansible's YAML inventory format, and the JSON output of `ansible-inventory --list`.

use super::HostList;
use super::inventory::{Inventory, Variables, canonical_variable_name};
use granit_parser::{ErrorKind, Event, Parser};
use std::collections::BTreeMap;
use std::rc::Rc;

/// Limits on a document with its aliases expanded. They bound the time and the recursion depth.
const MAX_EXPANDED_BYTES: usize = 1 << 20;
const MAX_NESTING_DEPTH: usize = 64;

#[derive(Default)]
struct Node {
    line: usize,
    /// The text of a scalar; empty for null and for collections.
    text: String,
    /// The items of a list, or the alternating keys and values of a map.
    children: Vec<Rc<Node>>,
    is_map: bool,
    expanded_bytes: usize,
    nesting_depth: usize,
}

impl Node {
    /// The entries of a map. Merged entries (`<<`) come first, so that later entries override them. The items of a
    /// list, and a single scalar, are keys without a value.
    fn entries(&self) -> Vec<(&Node, Option<&Node>)> {
        if !self.text.is_empty() {
            return vec![(self, None)];
        }
        let mut children = self.children.iter().map(Rc::as_ref);
        let (mut merged, mut own) = (Vec::new(), Vec::new());
        while let Some(key) = children.next() {
            let value: Option<&Node> = if self.is_map { children.next() } else { None };
            match value.filter(|_| key.text == "<<") {
                Some(source) if source.is_map => merged.extend(source.entries()),
                Some(sources) => merged.extend(sources.children.iter().rev().flat_map(|source| source.entries())),
                None => own.push((key, value)),
            }
        }
        merged.extend(own);
        merged
    }
}

fn entries(node: Option<&Node>) -> Vec<(&Node, Option<&Node>)> {
    node.map(Node::entries).unwrap_or_default()
}

fn variables(node: Option<&Node>) -> Variables {
    let variable =
        |(name, value): (&Node, Option<&Node>)| Some((canonical_variable_name(&name.text), value?.text.clone()));
    entries(node).into_iter().filter_map(variable).collect()
}

/// Whether `text` has the key `hosts` or `children`, or begins with a flow mapping.
pub(super) fn is_inventory(text: &str) -> bool {
    let lines = || text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with(['#', ';']));
    let is_section = |(key, rest): (&str, &str)| {
        matches!(key.trim(), "hosts" | "children") && (rest.is_empty() || rest.starts_with([' ', '\t']))
    };
    lines().next().is_some_and(|line| line == "---" || line.starts_with('{') || line.contains(": {"))
        || lines().filter_map(|line| line.split_once(':')).any(is_section)
}

pub(super) fn read(text: &str, list: &mut HostList) {
    let mut inventory = Inventory::default();
    match parse(text) {
        Ok(documents) => {
            for document in &documents {
                for (name, group) in document.entries() {
                    // A pasted excerpt may begin inside a group.
                    if !read_section("all", name, group, &mut inventory, list) {
                        read_group(name, group, &mut inventory, list);
                    }
                }
            }
        }
        Err(error) => list.errors.push(error),
    }
    inventory.resolve(list);
}

fn read_group(name: &Node, group: Option<&Node>, inventory: &mut Inventory, list: &mut HostList) {
    for (key, value) in entries(group) {
        if !read_section(&name.text, key, value, inventory, list) {
            list.skip(key.line, "An inventory group can contain only hosts, children and vars");
        }
    }
}

/// Reads one entry of a group. Returns false if the key is unknown.
fn read_section(group: &str, key: &Node, value: Option<&Node>, inventory: &mut Inventory, list: &mut HostList) -> bool {
    match key.text.as_str() {
        "hosts" | "hostvars" => {
            for (pattern, assigned) in entries(value) {
                let added = inventory.add_hosts(pattern.line, &pattern.text, &variables(assigned), group);
                list.errors.extend(added.err().map(|error| (pattern.line, error)));
            }
        }
        "children" => {
            for (name, child) in entries(value) {
                inventory.add_child(group, name.text.clone());
                read_group(name, child, inventory, list);
            }
        }
        "vars" => inventory.add_variables(group, variables(value)),
        _ => return false,
    }
    true
}

/// Returns the root of each document, or an error with its line number.
fn parse(text: &str) -> Result<Vec<Rc<Node>>, (usize, String)> {
    let mut anchors: BTreeMap<usize, Rc<Node>> = BTreeMap::new();
    // The open collections with their anchors. The first one receives the documents.
    let mut open_collections: Vec<(usize, Node)> = vec![(0, Node::default())];
    for event in Parser::new_from_str(text) {
        let (event, span) = event.map_err(|error| {
            let reason = match error.kind() {
                // Omit the unexpected character from the error, because it could be part of a password.
                ErrorKind::UnexpectedCharacter { .. } => "unexpected character".to_owned(),
                _ => error.info(),
            };
            (error.marker().line(), format!("Invalid YAML: {reason}"))
        })?;
        let line = span.start.line();
        let (anchor, node) = match event {
            Event::SequenceStart { anchor_id, .. } | Event::MappingStart { anchor_id, .. } => {
                let is_map = matches!(event, Event::MappingStart { .. });
                open_collections.push((anchor_id, Node { line, is_map, ..Node::default() }));
                continue;
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                let Some((anchor, node)) = open_collections.pop() else { continue };
                (anchor, Rc::new(node))
            }
            Event::Scalar { value, anchor_id, .. } => {
                let text = if matches!(&*value, "~" | "null") { String::new() } else { value.into_owned() };
                (anchor_id, Rc::new(Node { line, expanded_bytes: text.len(), text, ..Node::default() }))
            }
            Event::Alias { anchor_id, .. } => {
                let target = anchors.get(&anchor_id).cloned();
                (0, target.ok_or_else(|| (line, "Invalid YAML: the alias is recursive".to_owned()))?)
            }
            _ => continue,
        };
        if anchor != 0 {
            anchors.insert(anchor, Rc::clone(&node));
        }
        if let Some((_, parent)) = open_collections.last_mut() {
            parent.expanded_bytes += node.expanded_bytes + 1;
            parent.nesting_depth = parent.nesting_depth.max(node.nesting_depth + 1);
            if parent.expanded_bytes > MAX_EXPANDED_BYTES || parent.nesting_depth > MAX_NESTING_DEPTH {
                let message = "The inventory is too large or too deeply nested. Paste only the hosts that run etcd";
                return Err((line, message.to_owned()));
            }
            parent.children.push(node);
        }
    }
    Ok(open_collections.pop().map(|(_, root)| root.children).unwrap_or_default())
}
