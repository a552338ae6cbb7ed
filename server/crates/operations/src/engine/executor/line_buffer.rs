//! Splits job output into lines. Memory use is bounded regardless of the amount of output and the line length.

use std::collections::VecDeque;

#[derive(Default)]
pub(super) struct LineBuffer {
    line: Vec<u8>,
    tail: VecDeque<String>,
}

impl LineBuffer {
    const TAIL_LINES: usize = 20;
    const MAX_LINE_BYTES: usize = 4096;

    /// Appends bytes and calls `emit` for each complete line.
    pub(super) fn push(&mut self, bytes: &[u8], emit: impl Fn(String)) {
        for &byte in bytes {
            match byte {
                b'\n' => self.flush_line(&emit),
                byte => self.line.push(byte),
            }
            if self.line.len() >= Self::MAX_LINE_BYTES {
                self.flush_line(&emit);
            }
        }
    }

    fn flush_line(&mut self, emit: &impl Fn(String)) {
        let line = String::from_utf8_lossy(&std::mem::take(&mut self.line)).into_owned();
        if self.tail.len() == Self::TAIL_LINES {
            self.tail.pop_front();
        }
        self.tail.push_back(line.clone());
        emit(line);
    }

    pub(super) fn finish(mut self, emit: impl Fn(String)) -> String {
        if !self.line.is_empty() {
            self.flush_line(&emit);
        }
        Vec::from(self.tail).join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn emits_complete_lines_and_keeps_the_tail() {
        let emitted = std::sync::Mutex::new(Vec::new());
        let emit = |line: String| emitted.lock().expect("lock").push(line);
        let mut buffer = LineBuffer::default();
        buffer.push(b"one\ntw", emit);
        assert_eq!(*emitted.lock().expect("lock"), ["one"]);
        buffer.push("o\n".repeat(30).as_bytes(), emit);
        let tail = buffer.finish(emit);
        assert_eq!(emitted.lock().expect("lock").len(), 31);
        assert_eq!(tail.lines().count(), LineBuffer::TAIL_LINES);
    }
}
