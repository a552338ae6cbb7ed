//! The destination of a file that is being written. A sink that is dropped without `commit` leaves nothing behind.

use crate::error::VaultError;
use std::io::Write;

/// The destination of a file that is being written. All methods may block.
pub(crate) trait Sink: Write + Send {
    /// Makes the data durable, then visible under its name. Returns its size.
    fn commit(self: Box<Self>) -> Result<u64, VaultError>;
}
