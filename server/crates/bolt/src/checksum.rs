//! The SHA-256 of a database. On CPUs without SHA instructions, the assembly of AWS-LC is faster than the sha2 crate.

use aws_lc_rs::digest::{Context, Digest, SHA256};
use std::io::{self, BufReader, Read, Seek, Write};

const BUFFER_BYTES: usize = 1 << 20;

#[derive(Clone)]
pub struct Sha256(Context);

impl Default for Sha256 {
    fn default() -> Self {
        Self(Context::new(&SHA256))
    }
}

impl Sha256 {
    pub fn of(source: impl Read) -> io::Result<Digest> {
        let mut hash = Self::default();
        io::copy(&mut BufReader::with_capacity(BUFFER_BYTES, source), &mut hash)?;
        Ok(hash.finalize())
    }

    pub fn update(&mut self, bytes: impl AsRef<[u8]>) {
        self.0.update(bytes.as_ref());
    }

    pub fn finalize(self) -> Digest {
        self.0.finish()
    }
}

impl Write for Sha256 {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Ends a database with the checksum that etcd appends to a snapshot.
pub fn append_checksum(mut file: impl Read + Write + Seek) -> io::Result<()> {
    file.rewind()?;
    let checksum = Sha256::of(&mut file)?;
    file.write_all(checksum.as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checksum_covers_the_whole_file_wherever_its_position_is() {
        let mut file = io::Cursor::new(b"abc".to_vec());
        file.set_position(2);
        append_checksum(&mut file).unwrap();

        // printf abc | sha256sum
        let file = file.into_inner();
        assert_eq!((file.len(), &file[..7]), (35, &b"abc\xba\x78\x16\xbf"[..]));
    }
}
