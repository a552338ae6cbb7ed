//! Removes the padding before the cells of a table. The CSV parser recognizes a quote only as the first byte of a cell.

use std::io::{self, Read};

#[derive(Clone, Copy)]
enum CellState {
    CellStart,
    Unquoted,
    Quoted,
    /// After a closing quote, or after the first half of `""`.
    AfterQuote,
}

pub(super) struct UnpaddingReader<R> {
    input: R,
    delimiter: Option<u8>,
    state: CellState,
}

impl<R> UnpaddingReader<R> {
    /// Without a `delimiter`, the input passes unchanged.
    pub fn new(input: R, delimiter: Option<u8>) -> Self {
        Self { input, delimiter, state: CellState::CellStart }
    }

    fn should_keep_byte(&mut self, byte: u8) -> bool {
        self.state = match (self.state, byte) {
            (CellState::Quoted, b'"') => CellState::AfterQuote,
            (CellState::Quoted, _) | (CellState::CellStart | CellState::AfterQuote, b'"') => CellState::Quoted,
            _ if Some(byte) == self.delimiter || matches!(byte, b'\n' | b'\r') => CellState::CellStart,
            (CellState::CellStart, b' ' | b'\t') => return false,
            _ => CellState::Unquoted,
        };
        true
    }
}

impl<R: Read> Read for UnpaddingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let length = self.input.read(buffer)?;
            if length == 0 || self.delimiter.is_none() {
                return Ok(length);
            }
            let kept: Vec<u8> = buffer[..length].iter().copied().filter(|byte| self.should_keep_byte(*byte)).collect();
            // Do not return 0 bytes while input remains, because the caller would treat that as the end of the file.
            if !kept.is_empty() {
                buffer[..kept.len()].copy_from_slice(&kept);
                return Ok(kept.len());
            }
        }
    }
}
