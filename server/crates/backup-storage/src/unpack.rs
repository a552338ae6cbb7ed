//! Streams the database out of an uploaded gzip, tar or zip file. The format is detected from the content.

mod archive;
mod zip;

use archive::{Format, Limits};
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use std::io::{self, BufReader, Read};
use tokio::io::AsyncReadExt;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio_util::io::StreamReader;

pub(crate) type Chunks = BoxStream<'static, io::Result<Bytes>>;

pub enum Unpacked {
    /// A database with at least `size` bytes begins. It replaces the data so far, which was a less suitable database.
    Begin {
        size: u64,
    },
    Data(Bytes),
}

pub struct UnpackedDatabase {
    /// The database's content. The stream ends without an error only if the whole archive is valid.
    pub chunks: BoxStream<'static, io::Result<Unpacked>>,
    /// The minimum size according to the database's header. `None` if the upload is not an archive.
    pub size: Option<u64>,
}

/// Reads `upload` up to the start of the database. Anything other than an archive passes through unchanged.
///
/// Fails if reading `upload` fails, or if the archive is invalid, too large or has no database. The error message is
/// meant for the user. `database` selects one of several databases, from 1; without it, an ambiguous archive ends with
/// an error that wraps a `Problem` with the readings.
pub async fn unpack(upload: Chunks, database: Option<usize>) -> io::Result<UnpackedDatabase> {
    let (head, upload) = peek(upload, Format::HEAD_BYTES).await?;
    let format = Format::detect(&head)?;
    let Some(format) = format else {
        return Ok(UnpackedDatabase { chunks: upload.map_ok(Unpacked::Data).boxed(), size: None });
    };

    let (sender, mut receiver) = mpsc::channel(4);
    let source = BlockingUploadReader {
        upload: StreamReader::new(upload.fuse()),
        runtime: Handle::current(),
        output: sender.clone(),
    };
    let thread = spawn_blocking(move || {
        let mut send = |output| sender.blocking_send(output).map_err(|_| io::ErrorKind::BrokenPipe.into());
        archive::extract(
            format,
            BufReader::with_capacity(archive::CHUNK_BYTES, source),
            Limits::DEFAULT,
            database,
            &mut send,
        )
    });
    let finished = async move { thread.await.map_err(io::Error::other)? };
    let Some(Unpacked::Begin { size }) = receiver.recv().await else {
        finished.await?;
        return Err(archive::no_database_error());
    };
    let chunks = stream::poll_fn(move |cx| receiver.poll_recv(cx));
    let failure = stream::once(finished).filter_map(async |result| result.err().map(Err));
    Ok(UnpackedDatabase { chunks: chunks.map(Ok).chain(failure).boxed(), size: Some(size) })
}

/// Returns at least the first `length` bytes, unless the file is shorter, and the whole file.
pub(crate) async fn peek(mut file: Chunks, length: usize) -> io::Result<(Bytes, Chunks)> {
    let mut head = Vec::new();
    while head.len() < length
        && let Some(chunk) = file.try_next().await?
    {
        head.extend(chunk);
    }

    let (rest, head) = (if head.len() < length { stream::empty().boxed() } else { file }, Bytes::from(head));
    Ok((head.clone(), stream::iter([Ok(head)]).chain(rest).boxed()))
}

/// The upload as a blocking reader. Reads fail as soon as the output channel is closed, which ends the extraction
/// thread.
struct BlockingUploadReader {
    upload: StreamReader<stream::Fuse<Chunks>, Bytes>,
    runtime: Handle,
    output: mpsc::Sender<Unpacked>,
}

impl Read for BlockingUploadReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.runtime.block_on(async {
            tokio::select! {
                biased;
                () = self.output.closed() => Err(io::ErrorKind::BrokenPipe.into()),
                read = self.upload.read(buffer) => read,
            }
        })
    }
}

#[cfg(test)]
mod tests;
