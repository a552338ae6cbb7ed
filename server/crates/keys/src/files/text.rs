//! Character encodings. A file is decoded by its byte order mark, else in the encoding that the user names, else as
//! UTF-8. Invalid text is an error with its line.

use super::ImportError;
use super::input::count_line_breaks;
use encoding_rs::{Decoder, DecoderResult, Encoding};
use quorate_domain::reading::Reading;
use std::io::{self, BufRead, Cursor, Read};

/// The encodings that are offered. The parameter accepts every label of the WHATWG Encoding Standard.
const COMMON_ENCODINGS: [(&str, &str); 14] = [
    ("windows-1252", "Western European"),
    ("windows-1250", "Central European"),
    ("windows-1251", "Cyrillic"),
    ("windows-1253", "Greek"),
    ("windows-1254", "Turkish"),
    ("windows-1255", "Hebrew"),
    ("windows-1256", "Arabic"),
    ("windows-1257", "Baltic"),
    ("windows-874", "Thai"),
    ("macintosh", "Mac Roman"),
    ("shift_jis", "Japanese"),
    ("euc-kr", "Korean"),
    ("gb18030", "Simplified Chinese"),
    ("big5", "Traditional Chinese"),
];
const WIDE_ENCODINGS: [(&str, &str); 3] =
    [("utf-16le", "Windows Unicode"), ("utf-16be", "Big-endian Unicode"), ("utf-8", "Keep the NUL bytes")];
pub(super) const PARAMETER: &str = "encoding";

fn readings(encodings: &[(&str, &str)]) -> Vec<Reading> {
    encodings.iter().map(|(name, label)| Reading::new(PARAMETER, name, format!("{label} ({name})"))).collect()
}

pub(super) fn named(label: &str) -> Result<&'static Encoding, ImportError> {
    Encoding::for_label_no_replacement(label.as_bytes())
        .ok_or_else(|| ImportError::file("The encoding is unknown.").offering(readings(&COMMON_ENCODINGS)))
}

fn invalid(line: u64, encoding: &str) -> ImportError {
    ImportError::at(line, format!("the text is not valid {encoding}. Correct the line, or select the file's encoding."))
        .offering(readings(&COMMON_ENCODINGS))
}

/// Checks that `bytes`, which begin on line `first`, are UTF-8.
pub(super) fn utf8(bytes: &[u8], first: u64) -> Result<&str, ImportError> {
    std::str::from_utf8(bytes)
        .map_err(|error| invalid(first + count_line_breaks(&bytes[..error.valid_up_to()]), "UTF-8"))
}

/// Refuses NUL bytes, which are valid UTF-8 but do not occur in text.
pub(super) fn refuse_nul(text: &str) -> Result<(), ImportError> {
    let Some((before, _)) = text.split_once('\0') else { return Ok(()) };
    let message = "the text has NUL bytes, so it is probably not UTF-8. Select the file's encoding.";
    Err(ImportError::at(1 + count_line_breaks(before.as_bytes()), message).offering(readings(&WIDE_ENCODINGS)))
}

/// Converts a stream to UTF-8. `encoding_rs_io` would replace invalid text instead of reporting it.
pub(super) struct Utf8Reader<R> {
    input: R,
    decoder: Decoder,
    output: Cursor<Vec<u8>>,
    line: u64,
    finished: bool,
}

impl<R> Utf8Reader<R> {
    pub fn new(input: R, encoding: &'static Encoding) -> Self {
        let decoder = encoding.new_decoder_without_bom_handling();
        Self { input, decoder, output: Cursor::default(), line: 1, finished: false }
    }
}

impl<R: BufRead> Read for Utf8Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.output.fill_buf()?.is_empty() && !self.finished {
            let (bytes, mut text) = (self.input.fill_buf()?, String::with_capacity(32 << 10));
            self.finished = bytes.is_empty();
            let (result, length) = self.decoder.decode_to_string_without_replacement(bytes, &mut text, self.finished);
            self.input.consume(length);
            self.line += count_line_breaks(text.as_bytes());
            if let DecoderResult::Malformed(..) = result {
                return Err(io::Error::other(invalid(self.line, self.decoder.encoding().name())));
            }
            self.output = Cursor::new(text.into_bytes());
        }
        self.output.read(buffer)
    }
}
