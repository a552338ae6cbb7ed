//! Reads a zip file front to back, without its central directory.
//!
//! The `zip` crate needs to seek for entries whose size follows their data, which is how macOS, Java and pipes write
//! them.

use super::archive::{invalid, read_up_to};
use flate2::CrcReader;
use flate2::bufread::DeflateDecoder;
use std::io::{self, BufRead, Read};

const LOCAL_FILE_SIGNATURE: u32 = 0x0403_4b50;
const CENTRAL_DIRECTORY_SIGNATURE: u32 = 0x0201_4b50;
const DESCRIPTOR_SIGNATURE: u32 = 0x0807_4b50;
const FLAG_ENCRYPTED: u16 = 1;
const FLAG_DESCRIPTOR: u16 = 1 << 3;
const METHOD_STORED: u16 = 0;
const METHOD_DEFLATED: u16 = 8;

/// Calls `visit`, which must read to the end, with the name and content of each file. Stops at the central
/// directory.
pub(super) fn for_each_file(
    source: &mut impl BufRead,
    mut visit: impl FnMut(&[u8], &mut dyn Read) -> io::Result<()>,
) -> io::Result<()> {
    let mut signature = read_u32_le(source)?;
    while signature == LOCAL_FILE_SIGNATURE {
        let (_version, flags, method, _modified) =
            (read_u16_le(source)?, read_u16_le(source)?, read_u16_le(source)?, read_u32_le(source)?);
        let (mut crc, _compressed_size, size) = (read_u32_le(source)?, read_u32_le(source)?, read_u32_le(source)?);
        let (name_length, extra_length) = (read_u16_le(source)?, read_u16_le(source)?);
        let name = read_up_to(source, name_length.into())?;
        let extra = read_up_to(source, extra_length.into())?;
        let content: Box<dyn Read + '_> = match method {
            _ if flags & FLAG_ENCRYPTED != 0 => return Err(invalid("the zip file is encrypted; extract it first")),
            METHOD_STORED if size == u32::MAX => Box::new(source.by_ref().take(zip64_size(&extra)?)),
            METHOD_STORED => Box::new(source.by_ref().take(size.into())),
            METHOD_DEFLATED => Box::new(DeflateDecoder::new(source.by_ref())),
            _ => {
                return Err(invalid(format!(
                    "zip compression method {method} is not supported; extract the file first"
                )));
            }
        };
        let mut content = CrcReader::new(content);
        visit(&name, &mut content)?;
        let actual_crc = content.crc().sum();
        drop(content);
        if flags & FLAG_DESCRIPTOR == 0 {
            signature = read_u32_le(source)?;
        } else {
            (crc, signature) = read_descriptor(source)?;
        }
        if crc != actual_crc {
            return Err(invalid("a checksum in the zip file does not match; create the archive again"));
        }
    }
    if signature == CENTRAL_DIRECTORY_SIGNATURE {
        Ok(())
    } else {
        Err(invalid("the zip file is damaged; create the archive again"))
    }
}

/// Reads a data descriptor. Returns its checksum and the next signature.
fn read_descriptor(source: &mut impl Read) -> io::Result<(u32, u32)> {
    let first = read_u32_le(source)?;
    let crc = if first == DESCRIPTOR_SIGNATURE { read_u32_le(source)? } else { first };
    // The two size fields have 4 or 8 bytes each, and not every zip writer indicates the width.
    read_array::<8>(source)?;
    let next = read_u32_le(source)?;
    if matches!(next, LOCAL_FILE_SIGNATURE | CENTRAL_DIRECTORY_SIGNATURE) {
        return Ok((crc, next));
    }
    read_array::<4>(source)?;
    Ok((crc, read_u32_le(source)?))
}

fn zip64_size(mut extra: &[u8]) -> io::Result<u64> {
    loop {
        let (id, length) = (read_u16_le(&mut extra)?, read_u16_le(&mut extra)?);
        if id == 1 {
            return read_array(&mut extra).map(u64::from_le_bytes);
        }
        read_up_to(&mut extra, length.into())?;
    }
}

fn read_u16_le(source: &mut impl Read) -> io::Result<u16> {
    read_array(source).map(u16::from_le_bytes)
}

fn read_u32_le(source: &mut impl Read) -> io::Result<u32> {
    read_array(source).map(u32::from_le_bytes)
}

fn read_array<const N: usize>(source: &mut impl Read) -> io::Result<[u8; N]> {
    read_up_to(source, N)?.try_into().map_err(|_| invalid("the zip file is truncated; upload it again"))
}
