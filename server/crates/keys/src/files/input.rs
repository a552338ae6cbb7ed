//! Turns the bytes of an upload into text: gzip, the character encoding, and the limits on expansion.

use super::ImportError;
use super::text::{self, Utf8Reader};
use encoding_rs::{Encoding, UTF_8};
use flate2::read::MultiGzDecoder;
use quorate_domain::keys::{MAX_DOCUMENT_BYTES, MAX_FILE_BYTES};
use std::io::{self, BufRead, BufReader, Cursor, Read, Take};

/// The number of leading bytes that format detection inspects.
const HEAD_BYTES: u64 = 64 << 10;
/// The size to which any input may expand, so that a small file is never refused for its expansion ratio.
const MIN_EXPANSION_LIMIT_BYTES: u64 = 16 << 20;
/// The maximum gzip expansion ratio. Key exports compress by 10 to 50 times; Deflate's maximum is about 1,000.
const MAX_GZIP_RATIO: u64 = 200;

pub(super) fn expansion_limit(bytes: u64, ratio: u64) -> u64 {
    bytes.saturating_mul(ratio).saturating_add(MIN_EXPANSION_LIMIT_BYTES).min(MAX_FILE_BYTES)
}

/// An upload, converted to UTF-8 if it has another encoding.
pub(super) struct Input<'a> {
    /// The beginning of `text`.
    pub head: Vec<u8>,
    pub text: Box<dyn BufRead + 'a>,
    pub encoding: &'static Encoding,
}

/// Opens an upload. Sets `has_bom` if a byte order mark determines the encoding.
pub(super) fn open<'a>(
    upload: impl Read + 'a,
    encoding: Option<&str>,
    has_bom: &mut bool,
) -> Result<Input<'a>, ImportError> {
    let named = encoding.map_or(Ok(UTF_8), text::named)?;
    let (magic, upload) = peek(upload, 2)?;
    let plain: Box<dyn Read + 'a> = match magic[..] {
        [0x1f, 0x8b] => Box::new(Gunzip { decoder: MultiGzDecoder::new(upload.take(u64::MAX)), expanded_bytes: 0 }),
        _ => Box::new(upload),
    };
    let (first, mut plain) = peek(plain, 3)?;
    let (encoding, bom_length) = Encoding::for_bom(&first).unwrap_or((named, 0));
    plain.read_exact(&mut [0; 3][..bom_length])?;
    *has_bom = bom_length > 0;
    // Each parser validates UTF-8 itself, because values in etcdctl's plain output can be binary.
    let text: Box<dyn Read + 'a> =
        if encoding == UTF_8 { Box::new(plain) } else { Box::new(Utf8Reader::new(BufReader::new(plain), encoding)) };
    let (head, text) = peek(text, HEAD_BYTES)?;
    Ok(Input { head, text: Box::new(BufReader::with_capacity(64 << 10, text)), encoding })
}

/// Reads the first bytes without consuming them, however the upload is split into chunks.
fn peek<R: Read>(mut input: R, length: u64) -> io::Result<(Vec<u8>, impl Read)> {
    let mut first = Vec::new();
    input.by_ref().take(length).read_to_end(&mut first)?;
    Ok((first.clone(), Cursor::new(first).chain(input)))
}

struct Gunzip<R> {
    /// The gzip decoder. `Take` is used only to count the compressed bytes.
    decoder: MultiGzDecoder<Take<R>>,
    expanded_bytes: u64,
}

impl<R: Read> Read for Gunzip<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read =
            self.decoder.read(buffer).map_err(|error| io::Error::other(format!("invalid gzip data: {error}")))?;
        self.expanded_bytes += read as u64;
        if self.expanded_bytes > expansion_limit(u64::MAX - self.decoder.get_ref().limit(), MAX_GZIP_RATIO) {
            return Err(io::Error::other(format!(
                "the gzip data expands to more than {MAX_GZIP_RATIO} times its size or more than {} MiB. Upload it \
                 uncompressed, or split it",
                MAX_FILE_BYTES >> 20
            )));
        }
        Ok(read)
    }
}

pub(super) fn read_document(input: impl Read) -> Result<Vec<u8>, ImportError> {
    let mut bytes = Vec::new();
    input.take(MAX_DOCUMENT_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_DOCUMENT_BYTES {
        let limit = MAX_DOCUMENT_BYTES >> 20;
        return Err(ImportError::file(format!("Files in this format are limited to {limit} MiB. Use NDJSON or CSV.")));
    }
    Ok(bytes)
}

pub(super) fn count_line_breaks(bytes: &[u8]) -> u64 {
    memchr::memchr_iter(b'\n', bytes).count() as u64
}
