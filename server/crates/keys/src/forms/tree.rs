//! Converts JSON to the lines of a tree view, in document order and limited in count and size. The children of a
//! collection are counted in full even if their lines are omitted.

use super::json::{Token, tokens};
use super::truncate_text;
use quorate_domain::keys::TreeLine;

/// How many bytes of a name or scalar are shown.
const MAX_TEXT_BYTES: usize = 2000;

struct OpenCollection {
    /// The index of the collection's line; `None` if the line was omitted.
    line: Option<usize>,
    is_object: bool,
    count: u64,
}

struct TreeBuilder<'a> {
    lines: Vec<TreeLine>,
    open: Vec<OpenCollection>,
    name: Option<&'a str>,
    lines_left: usize,
    bytes_left: usize,
    truncated: bool,
}

/// Returns at most `max_lines` lines with about `max_bytes` of text, and whether anything was truncated.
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
                self.add_line(scalar, false);
            }
            Token::Open(bracket) => {
                let line = self.add_line("", true);
                self.open.push(OpenCollection { line, is_object: bracket == '{', count: 0 });
            }
            Token::Close(_) => self.close_collection(),
            Token::Colon | Token::Comma => {}
        }
    }

    /// Adds a line for a value and returns its index, or `None` if a limit is reached.
    fn add_line(&mut self, value: &str, opens_collection: bool) -> Option<usize> {
        let depth = u32::try_from(self.open.len()).unwrap_or(u32::MAX);
        let field = self.name.take();
        let item_index = self.open.last().map(|open| open.count);
        if let Some(open) = self.open.last_mut() {
            open.count += 1;
        }
        let name = match (field, item_index) {
            (Some(field), _) => self.shorten(field.get(1..field.len().saturating_sub(1)).unwrap_or_default()),
            (None, Some(item_index)) => item_index.to_string(),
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
        self.lines.push(TreeLine { depth, name, value, has_children: opens_collection });
        Some(self.lines.len() - 1)
    }

    fn close_collection(&mut self) {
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
