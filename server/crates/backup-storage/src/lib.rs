//! Vaults: where snapshots are kept, in a folder or a bucket, encrypted or not.
//!
//! Invariants: a file has no name in its vault before all its bytes are there, durable, and its digests right; a whole database is
//! never in memory; nobody but the console's user reads a local vault. What is kept for how long, and who may do what, is `core`'s.

mod checksums;
mod encryption;
mod error;
mod fetch;
mod local;
mod marker;
pub mod names;
mod probe;
mod s3;
mod sink;
mod unpack;
mod vault;
mod writer;

pub use checksums::{ContentKind, InvalidDatabase, StreamSummary, StreamVerifier};
pub use encryption::recipient_of;
pub use error::VaultError;
pub use local::DiskSpace;
pub use s3::AwsChain;
pub use unpack::{Unpacked, unpack};
pub use vault::{ByteStream, FileStream, Vault, VaultEntry, VaultSecrets};
pub use writer::{FileSummary, Writer};
