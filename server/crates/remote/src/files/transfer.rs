//! Transfers of large files. They have no useful deadline, because the speed of the link is unknown, so they fail only
//! when they stop advancing. The start of a file measures the link, and the rest is compressed if the link is slow.

use crate::command::Command;
use crate::error::RemoteError;
use crate::host::Host;
use crate::host::OutputSink;
use flate2::Compression;
use flate2::write::{GzDecoder, GzEncoder};
use futures::{Stream, TryStreamExt, stream};
use std::io::{self, Write};
use std::time::Duration;
use tokio::fs::File;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

/// Ends the remote process of a transfer whose connection was never closed.
const MAX_TRANSFER_TIME: Duration = Duration::from_secs(48 * 3600);
const SAMPLE_BYTES: u64 = 2 << 20;
/// A link that needs longer for the sample is far slower than gzip.
const SLOW_SAMPLE: Duration = Duration::from_millis(400);
const BLOCK_BYTES: usize = 256 << 10;

/// Prints the file `$1` from byte `$2` on.
const READ_REST: &str = r#"exec tail -c "+$2" -- "$1""#;
/// A pipeline hides the status of `tail`, so `kill` reports its failure.
const READ_REST_COMPRESSED: &str = r#"{ tail -c "+$2" -- "$1" || kill $$; } | gzip -1"#;
const APPEND: &str = r#"exec cat >>"$1""#;
const APPEND_COMPRESSED: &str = r#"exec gzip -d >>"$1""#;

#[quorate_macros::boxed_futures]
impl Host {
    /// Passes a file to `on_data`, reading it as root.
    pub async fn pull_file(
        &self,
        path: &str,
        stall_timeout: Duration,
        on_data: OutputSink<'_>,
    ) -> Result<(), RemoteError> {
        let (started, sample) = (Instant::now(), Command::new(["head", "-c", &SAMPLE_BYTES.to_string(), "--", path]));
        self.receive(sample, path, stall_timeout, on_data).await?;

        let rest = |script| Command::script(script, &[path, &(SAMPLE_BYTES + 1).to_string()]);
        if !self.should_compress(started.elapsed()).await? {
            return self.receive(rest(READ_REST), path, stall_timeout, on_data).await;
        }

        let (mut decoder, mut error) = (GzDecoder::new(Vec::new()), None);
        let mut decode = |bytes: &[u8]| {
            error = error.take().or_else(|| decoder.write_all(bytes).err());
            on_data(&std::mem::take(decoder.get_mut()));
        };
        self.receive(rest(READ_REST_COMPRESSED), path, stall_timeout, &mut decode).await?;

        let last = error.map_or_else(|| decoder.finish(), Err);
        last.map(|bytes| on_data(&bytes)).map_err(|error| self.unexpected_output_error("gzip", &error.to_string()))
    }

    async fn receive(
        &self,
        command: Command,
        path: &str,
        stall_timeout: Duration,
        on_data: OutputSink<'_>,
    ) -> Result<(), RemoteError> {
        let advanced = Notify::new();
        let mut on_output = |bytes: &[u8]| {
            advanced.notify_one();
            on_data(bytes);
        };

        let read = self.run_streaming(command.root().deadline(MAX_TRANSFER_TIME), &mut on_output);
        let output = self.until_stalled(&advanced, stall_timeout, read).await?;
        self.expect_success(output, "cat", path).map(drop)
    }

    /// Writes `from` to `path` as the login user, and returns its size. The script `create` writes its input to `$1`.
    pub(super) async fn send(
        &self,
        create: &'static str,
        path: &str,
        mut from: File,
        stall_timeout: Duration,
        on_progress: &mut (dyn FnMut(u64) + Send),
    ) -> Result<u64, RemoteError> {
        let (started, advanced, mut sent) = (Instant::now(), Notify::new(), 0);
        for is_sample in [true, false] {
            let (script, limit) = match is_sample {
                true => (create, SAMPLE_BYTES),
                false if sent < SAMPLE_BYTES => break,
                false if self.should_compress(started.elapsed()).await? => (APPEND_COMPRESSED, u64::MAX),
                false => (APPEND, u64::MAX),
            };

            let blocks = blocks((&mut from).take(limit)).and_then(|block| {
                sent += block.len() as u64;
                advanced.notify_one();
                if !block.is_empty() {
                    on_progress(sent);
                }
                async move { if script == APPEND_COMPRESSED { compress(block).await } else { Ok(block) } }
            });
            let command = Command::script(script, &[path]).deadline(MAX_TRANSFER_TIME);
            let output = self.until_stalled(&advanced, stall_timeout, self.run_with_stream(&command, blocks)).await?;
            self.expect_success(output, "cat", path)?;
        }
        Ok(sent)
    }

    async fn should_compress(&self, sample_time: Duration) -> Result<bool, RemoteError> {
        Ok(sample_time >= SLOW_SAMPLE && self.run(Command::script("command -v gzip", &[]).any_user()).await?.success())
    }
}

impl Host {
    async fn until_stalled<T>(
        &self,
        advanced: &Notify,
        after: Duration,
        work: impl Future<Output = Result<T, RemoteError>>,
    ) -> Result<T, RemoteError> {
        let stalled = async { while timeout(after, advanced.notified()).await.is_ok() {} };
        tokio::select! {
            result = work => result,
            () = stalled => Err(RemoteError::Deadline { host: self.name().to_owned(), action: "the next block of the transfer".into(), after }),
        }
    }
}

/// The last block is empty. There is thus always one, which gzip requires.
fn blocks(from: impl AsyncRead + Unpin) -> impl Stream<Item = io::Result<Vec<u8>>> {
    stream::try_unfold(Some(from), |from| async {
        let Some(mut from) = from else { return Ok(None) };
        let mut block = Vec::with_capacity(BLOCK_BYTES);
        let has_more = from.read_buf(&mut block).await? > 0;
        Ok(Some((block, has_more.then_some(from))))
    })
}

/// Concatenated gzip files are a valid gzip file, so each block is compressed by itself.
async fn compress(block: Vec<u8>) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    tokio::task::spawn_blocking(move || encoder.write_all(&block).and_then(|()| encoder.finish())).await?
}
