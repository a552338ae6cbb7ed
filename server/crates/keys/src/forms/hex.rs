//! Bytes as rows of hex and ASCII, as `hexdump -C` writes them.

use std::fmt::Write as _;

const BYTES_PER_ROW: usize = 16;
const ROW_WIDTH: usize = 79;

/// Returns the longest run of complete rows whose dump fits in `max_bytes`.
pub(crate) fn rows_that_fit(bytes: &[u8], max_bytes: usize) -> &[u8] {
    &bytes[..bytes.len().min(max_bytes / ROW_WIDTH * BYTES_PER_ROW)]
}

/// Formats each line as an offset, sixteen bytes and their ASCII.
pub(crate) fn hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len().div_ceil(BYTES_PER_ROW) * ROW_WIDTH);
    for (row, offset) in bytes.chunks(BYTES_PER_ROW).zip((0..).step_by(BYTES_PER_ROW)) {
        // Writing to a String does not fail.
        let _ = write!(text, "{offset:08x} ");
        for column in 0..BYTES_PER_ROW {
            text.push_str(if column == BYTES_PER_ROW / 2 { "  " } else { " " });
            match row.get(column) {
                Some(byte) => {
                    let _ = write!(text, "{byte:02x}");
                }
                None => text.push_str("  "),
            }
        }
        text.push_str("  |");
        text.extend(row.iter().map(|byte| if (0x20..0x7f).contains(byte) { char::from(*byte) } else { '.' }));
        text.push_str("|\n");
    }
    text
}
