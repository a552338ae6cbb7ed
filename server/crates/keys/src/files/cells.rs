//! Prepares the cells of a table for the CSV parser, which recognizes a quote only as the first byte of a cell, does not
//! report whether a cell was quoted, and silently drops misplaced quotes.

use super::ImportError;
use quorate_domain::keys::ImportSwitch;
use std::io::{self, BufRead, Cursor, Read};

/// More whitespace than this is not padding. The limit bounds memory.
const MAX_PADDING_BYTES: usize = 64 << 10;

#[derive(Clone, Copy)]
pub(super) struct Dialect {
    pub delimiter: u8,
    pub terminator: u8,
    /// Quotes enclose cells. Otherwise they are text.
    pub quoting: bool,
    /// Whitespace around cells and outside quotes is removed.
    pub trim: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum CellState {
    CellStart,
    Unquoted,
    Quoted,
    /// After a closing quote, or after the first half of `""`.
    AfterQuote,
    /// In the whitespace after a closing quote.
    Closed,
}

pub(super) struct CellReader<R> {
    input: R,
    scanner: Scanner,
    output: Cursor<Vec<u8>>,
}

struct Scanner {
    dialect: Dialect,
    state: CellState,
    line: u64,
    /// Whitespace that is padding, or part of a CRLF, if the cell ends after it.
    whitespace: Vec<u8>,
    saw_leading_space: bool,
}

impl<R> CellReader<R> {
    pub fn new(input: R, dialect: Dialect) -> Self {
        let scanner =
            Scanner { dialect, state: CellState::CellStart, line: 1, whitespace: Vec::new(), saw_leading_space: false };
        Self { input, scanner, output: Cursor::default() }
    }

    /// Whether any cell so far began with a space outside quotes.
    pub fn saw_leading_space(&self) -> bool {
        self.scanner.saw_leading_space
    }
}

impl Scanner {
    fn scan(&mut self, byte: u8, output: &mut Vec<u8>) -> Result<(), ImportError> {
        use CellState::{AfterQuote, CellStart, Closed, Quoted, Unquoted};
        let Dialect { delimiter, terminator, quoting, trim } = self.dialect;
        self.line += u64::from(byte == terminator);
        let is_space = matches!(byte, b' ' | b'\t' | b'\r');
        self.state = match (self.state, byte) {
            (Quoted, b'"') => AfterQuote,
            (Quoted, _) => Quoted,
            (CellStart | AfterQuote, b'"') if quoting => Quoted,
            _ if byte == delimiter || byte == terminator => {
                self.whitespace.clear();
                CellStart
            }
            (AfterQuote | Closed, _) if is_space => {
                self.state = Closed;
                return Ok(());
            }
            (AfterQuote | Closed, _) => {
                let cause = "a quoted cell continues after its closing quote. Double each quote within a cell.";
                return Err(ImportError::at(self.line, cause).offering(ImportSwitch::LiteralQuotes.reading(true)));
            }
            (CellStart, _) if is_space && trim => return Ok(()),
            (CellStart | Unquoted, _)
                if (byte == b'\r' || (is_space && trim)) && self.whitespace.len() < MAX_PADDING_BYTES =>
            {
                self.whitespace.push(byte);
                return Ok(());
            }
            (state, _) => {
                self.saw_leading_space |= state == CellStart && byte == b' ';
                output.append(&mut self.whitespace);
                Unquoted
            }
        };
        output.push(byte);
        Ok(())
    }
}

impl<R: BufRead> Read for CellReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        // Do not return 0 bytes while input remains, because the caller would treat that as the end of the file.
        while self.output.fill_buf()?.is_empty() {
            let bytes = self.input.fill_buf()?;
            let (length, mut output) = (bytes.len(), Vec::with_capacity(bytes.len()));
            if length == 0 {
                break;
            }
            bytes.iter().try_for_each(|byte| self.scanner.scan(*byte, &mut output)).map_err(io::Error::other)?;
            self.input.consume(length);
            self.output = Cursor::new(output);
        }
        self.output.read(buffer)
    }
}
