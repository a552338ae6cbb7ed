//! JSON as the lines of a tree. Invariant: the lines are those of the document in its order, at most so many and of at most
//! so many bytes; what something holds is counted to its end even where its lines are left out.

use super::{
    json::{Token, tokens},
    truncate_text,
};
use quorate_domain::keys::TreeLine;

/// Bytes of a name or a scalar that a line shows.
const MAX_TEXT_BYTES: usize = 2000;

/// An object or array that is being gone through.
struct OpenCollection {
    /// Its line, where it has one.
    line: Option<usize>,
    /// It has fields, not items.
    is_object: bool,
    /// Fields or items so far.
    count: u64,
}

/// The tree while it grows.
struct TreeBuilder<'a> {
    lines: Vec<TreeLine>,
    open: Vec<OpenCollection>,
    /// The name of the field whose value comes next.
    name: Option<&'a str>,
    lines_left: usize,
    bytes_left: usize,
    truncated: bool,
}

/// The lines of JSON, at most `most_lines` and about `most` bytes, and whether something is missing.
pub(super) fn lines(text: &str, max_lines: usize, max_bytes: usize) -> (Vec<TreeLine>, bool) {
    let mut tree = TreeBuilder {
        lines: Vec::new(),
        open: Vec::new(),
        name: None,
        lines_left: max_lines,
        bytes_left: max_bytes,
        truncated: false,
    };
    for token in tokens(text) {
        tree.push_token(token);
    }
    (tree.lines, tree.truncated)
}

impl<'a> TreeBuilder<'a> {
    fn push_token(&mut self, token: Token<'a>) {
        match token {
            Token::Scalar(name) if self.name.is_none() && self.open.last().is_some_and(|open| open.is_object) => {
                self.name = Some(name);
            }
            Token::Scalar(scalar) => {
                self.add(scalar, false);
            }
            Token::Open(bracket) => {
                let line = self.add("", true);
                self.open.push(OpenCollection { line, is_object: bracket == '{', count: 0 });
            }
            Token::Close(_) => self.close(),
            Token::Colon | Token::Comma => {}
        }
    }

    /// A line for a value, and its place; none when there is no room for it.
    fn add(&mut self, value: &str, opens: bool) -> Option<usize> {
        let depth = u32::try_from(self.open.len()).unwrap_or(u32::MAX);
        let field = self.name.take();
        let number = self.open.last().map(|open| open.count);
        if let Some(open) = self.open.last_mut() {
            open.count += 1;
        }
        let name = match (field, number) {
            (Some(field), _) => self.shorten(field.get(1..field.len().saturating_sub(1)).unwrap_or_default()),
            (None, Some(number)) => number.to_string(),
            (None, None) => String::new(),
        };
        let value = self.shorten(value);
        let bytes = name.len() + value.len();
        if self.lines_left == 0 || self.bytes_left < bytes {
            self.truncated = true;
            self.lines_left = 0;
            return None;
        }
        self.lines_left -= 1;
        self.bytes_left -= bytes;
        self.lines.push(TreeLine { depth, name, value, has_children: opens });
        Some(self.lines.len() - 1)
    }

    fn close(&mut self) {
        let Some(closed) = self.open.pop() else { return };
        if let Some(line) = closed.line.and_then(|line| self.lines.get_mut(line)) {
            let count = closed.count;
            line.value = if closed.is_object { format!("{{{count}}}") } else { format!("[{count}]") };
            line.has_children = count > 0;
        }
    }

    fn shorten(&mut self, text: &str) -> String {
        let visible = truncate_text(text, MAX_TEXT_BYTES);
        if visible.len() == text.len() {
            return text.to_owned();
        }
        self.truncated = true;
        format!("{visible}…")
    }
}
