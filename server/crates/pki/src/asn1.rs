//! Parses ASN.1 containers. They are read as BER, because Windows and Java do not always write DER.

use x509_parser::asn1_rs::{Any, FromBer};
use yasna::ASN1Error;

pub(crate) const TAG_SEQUENCE: u8 = 0x30;
pub(crate) const TAG_CONTEXT_0: u8 = 0xa0;

/// Why a file could not be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ReadError {
    Malformed,
    /// The passphrase is missing or wrong.
    Passphrase,
    /// The name of an encryption scheme that is not supported.
    Unsupported(String),
}

impl From<ASN1Error> for ReadError {
    fn from(_: ASN1Error) -> Self {
        Self::Malformed
    }
}

/// The encoded elements of a constructed value with this tag.
///
/// yasna's `read_der` is not safe for uploads: a huge length overflows its position, and it then loops forever.
pub(crate) fn children(ber: &[u8], tag: u8) -> Result<Vec<Vec<u8>>, ReadError> {
    let (trailing, parent) = Any::from_ber(ber).map_err(|_| ReadError::Malformed)?;
    if ber.first() != Some(&tag) || !trailing.is_empty() {
        return Err(ReadError::Malformed);
    }
    let (mut remaining, mut all) = (parent.data, Vec::new());
    while !remaining.is_empty() {
        let (rest, _) = Any::from_ber(remaining).map_err(|_| ReadError::Malformed)?;
        all.push(remaining[..remaining.len() - rest.len()].to_vec());
        remaining = rest;
    }
    Ok(all)
}

/// The encoded elements of a SEQUENCE.
pub(crate) fn elements(ber: &[u8]) -> Result<Vec<Vec<u8>>, ReadError> {
    children(ber, TAG_SEQUENCE)
}

/// The first `N` elements of a SEQUENCE.
pub(crate) fn fields<const N: usize>(ber: &[u8]) -> Result<[Vec<u8>; N], ReadError> {
    let mut all = elements(ber)?;
    all.truncate(N);
    all.try_into().map_err(|_| ReadError::Malformed)
}

/// The value inside an explicit `[0]` tag.
pub(crate) fn unwrap_explicit_tag(ber: &[u8]) -> Result<Vec<u8>, ReadError> {
    children(ber, TAG_CONTEXT_0)?.into_iter().next().ok_or(ReadError::Malformed)
}

pub(crate) fn octets(ber: &[u8]) -> Result<Vec<u8>, ReadError> {
    Ok(yasna::parse_ber(ber, |reader| reader.read_bytes())?)
}

/// An object identifier in dotted notation.
pub(crate) fn oid(ber: &[u8]) -> Result<String, ReadError> {
    Ok(yasna::parse_ber(ber, |reader| reader.read_oid())?.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_indefinite_lengths_and_refuses_a_length_that_overflows() {
        let indefinite = [0x30, 0x80, 2, 1, 3, 0x30, 0x80, 0, 0, 0, 0];
        assert_eq!(elements(&indefinite), Ok(vec![vec![2, 1, 3], vec![0x30, 0x80, 0, 0]]));
        let overflowing = [0x30, 10, 4, 0x88, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xf6];
        assert_eq!(elements(&overflowing), Err(ReadError::Malformed));
    }
}
