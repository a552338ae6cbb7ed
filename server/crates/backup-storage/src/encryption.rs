//! Encrypts files in backup storage with age. Only X25519 recipients and identities are supported, so that any age tool
//! can decrypt a file with a one-line key. Identities are never printed.

use crate::error::VaultError;
use crate::sink::Sink;
use crate::unpack::{Chunks, peek};
use crate::vault::ByteStream;
use age::stream::StreamWriter;
use age::x25519::{Identity, Recipient};
use age::{DecryptError, Decryptor, Encryptor};
use bytes::Bytes;
use futures::future::ready;
use futures::{StreamExt, TryStreamExt, stream};
use secrecy::{ExposeSecret, SecretString};
use std::io::{self, ErrorKind, Write};
use tokio_util::compat::FuturesAsyncReadCompatExt;
use tokio_util::io::ReaderStream;

const AGE_MAGIC: &[u8] = b"age-encryption.org/v1\n";
/// The size of age's encryption chunks.
const CHUNK_BYTES: usize = 64 * 1024;
const TRUNCATED_MESSAGE: &str = "the file is truncated and cannot be decrypted";

pub(crate) fn parse_recipient(text: &str) -> Result<Recipient, VaultError> {
    text.trim().parse().map_err(|_| VaultError::Setting {
        field: "recipient",
        message: "Invalid age recipient; enter the public key from `age-keygen`, which starts with age1".into(),
    })
}

fn key_lines(file: &SecretString) -> impl Iterator<Item = &str> {
    file.expose_secret().lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
}

fn invalid_identity() -> VaultError {
    VaultError::Setting {
        field: "identity",
        message: "Invalid age identity; enter the secret key from `age-keygen`, which starts with AGE-SECRET-KEY-1"
            .into(),
    }
}

/// Parses an age identity file. The result is never empty.
pub(crate) fn parse_identities(file: &SecretString) -> Result<Vec<Identity>, VaultError> {
    let identities: Vec<Identity> = key_lines(file).filter_map(|line| line.parse().ok()).collect();
    if identities.is_empty() { Err(invalid_identity()) } else { Ok(identities) }
}

/// Returns an identity file with the identities of `stored`, followed by the new ones in `entered`.
pub fn add_identities(stored: Option<&SecretString>, entered: &SecretString) -> Result<SecretString, VaultError> {
    let entered_identities = parse_identities(entered)?;
    if entered_identities.len() != key_lines(entered).count() {
        return Err(invalid_identity());
    }

    let mut file = String::new();
    for identity in stored.map(parse_identities).transpose()?.into_iter().flatten().chain(entered_identities) {
        let line = identity.to_string();
        if !file.contains(line.expose_secret()) {
            file.extend([line.expose_secret(), "\n"]);
        }
    }
    Ok(file.into())
}

/// Returns a new age identity and its recipient.
pub fn generate_identity() -> (SecretString, String) {
    let identity = Identity::generate();
    (identity.to_string(), identity.to_public().to_string())
}

/// Returns the recipient of each identity in an age identity file.
pub fn recipients_of(file: &SecretString) -> Result<Vec<String>, VaultError> {
    Ok(parse_identities(file)?.iter().map(|identity| identity.to_public().to_string()).collect())
}

pub(crate) enum EncryptingWriter {
    Plain(Box<dyn Sink>),
    Age(StreamWriter<Box<dyn Sink>>),
}

impl EncryptingWriter {
    pub(crate) fn new(sink: Box<dyn Sink>, recipient: Option<&Recipient>) -> io::Result<Self> {
        let Some(recipient) = recipient else { return Ok(Self::Plain(sink)) };
        let encryptor =
            Encryptor::with_recipients(std::iter::once(recipient as &dyn age::Recipient)).map_err(io::Error::other)?;
        Ok(Self::Age(encryptor.wrap_output(sink)?))
    }

    pub(crate) fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Plain(sink) => sink.write_all(bytes),
            Self::Age(writer) => writer.write_all(bytes),
        }
    }

    pub(crate) fn finish(self) -> io::Result<Box<dyn Sink>> {
        match self {
            Self::Plain(sink) => Ok(sink),
            Self::Age(writer) => writer.finish(),
        }
    }
}

/// Decrypts the content of the file `name`. A wrong identity or a damaged header fails immediately; later damage is an
/// error in the stream.
pub(crate) async fn decrypt(name: &str, identities: &[Identity], bytes: ByteStream) -> Result<ByteStream, VaultError> {
    let owned_name = name.to_owned();
    let to_error = move |error: io::Error| match crate::error::wrapped_vault_error(&error) {
        Some(vault_error) => vault_error,
        None => VaultError::Corrupt { name: owned_name.clone(), reason: corruption_reason(&error).into() },
    };
    let input = check_magic(name, bytes).await?.map_err(io::Error::other).into_async_read();
    let decryptor = Decryptor::new_async_buffered(input).await.map_err(|error| match error {
        DecryptError::Io(error) => to_error(error),
        _ => VaultError::Corrupt { name: name.to_owned(), reason: "the file has no valid age header".into() },
    })?;
    let reader =
        decryptor.decrypt_async(identities.iter().map(|identity| identity as &dyn age::Identity)).map_err(|error| {
            match error {
                DecryptError::NoMatchingKeys => VaultError::WrongIdentity { name: name.to_owned() },
                DecryptError::Io(error) => to_error(error),
                _ => VaultError::Corrupt {
                    name: name.to_owned(),
                    reason: "the age header was modified after encryption".into(),
                },
            }
        })?;
    let plain = ReaderStream::with_capacity(reader.compat(), CHUNK_BYTES).map_err(to_error);
    // End the stream at the first error.
    Ok(stream::try_unfold(plain, async |mut plain| Ok(plain.try_next().await?.map(|bytes| (bytes, plain)))).boxed())
}

/// Decrypts a file with any of `identities` if it is encrypted. Any other file passes through unchanged.
pub async fn decrypt_if_encrypted(file: Chunks, identities: &[SecretString]) -> io::Result<Chunks> {
    let (head, file) = peek(file, AGE_MAGIC.len()).await?;
    if !head.starts_with(AGE_MAGIC) {
        return Ok(file);
    }

    let identities: Vec<Identity> =
        identities.iter().filter_map(|file| parse_identities(file).ok()).flatten().collect();
    let file = file.map_err(|error| VaultError::Source { message: error.to_string() }).boxed();
    match decrypt("it", &identities, file).await {
        Ok(plain) => Ok(plain.map_err(io::Error::other).boxed()),
        Err(VaultError::WrongIdentity { .. }) => Err(io::Error::other(
            "it is encrypted, and no available age identity matches. Supply the identity, or run `age --decrypt` first",
        )),
        Err(error) => Err(io::Error::other(error)),
    }
}

/// Checks the magic bytes first, because age would search a file of another format for a line ending without limit.
async fn check_magic(name: &str, mut bytes: ByteStream) -> Result<ByteStream, VaultError> {
    let mut head = Vec::new();
    while head.len() < AGE_MAGIC.len() {
        let Some(chunk) = bytes.try_next().await? else { break };
        head.extend_from_slice(&chunk);
    }
    if head.starts_with(AGE_MAGIC) {
        return Ok(stream::once(ready(Ok(Bytes::from(head)))).chain(bytes).boxed());
    }
    let message = if AGE_MAGIC.starts_with(&head) { TRUNCATED_MESSAGE } else { "the file has no valid age header" };
    Err(VaultError::Corrupt { name: name.to_owned(), reason: message.into() })
}

fn corruption_reason(error: &io::Error) -> &'static str {
    match error.kind() {
        ErrorKind::UnexpectedEof => TRUNCATED_MESSAGE,
        _ => "the file was modified or truncated after encryption",
    }
}
