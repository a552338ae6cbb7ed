//! Backup storage: a local directory or an S3 bucket, with optional encryption.
//!
//! A file gets its final name only after it is complete, durable and verified. A whole database is never held in
//! memory. Only the console's user can read local backup storage. `core` handles retention and permissions.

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
pub use encryption::{
    add_console_identity, add_identities, decrypt_if_encrypted, generate_identity, has_console_identity, recipients_of,
};
pub use error::VaultError;
pub use s3::AwsChain;
pub use unpack::{Unpacked, UnpackedDatabase, unpack};
pub use vault::{ByteStream, FileStream, Vault, VaultEntry, VaultSecrets};
pub use writer::{FileSummary, Writer};
