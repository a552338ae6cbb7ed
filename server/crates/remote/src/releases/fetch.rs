//! Downloads release archives to the console with `curl`, which uses the system's CA certificates and proxy settings,
//! is on every server, and has a distinct exit code for each failure.
//!
//! A `.part` file is renamed to the archive only after it is synced and its digest is verified.

use super::{DigestTrust, DownloadProgress, OFFICIAL_BASE, archive_url, expected_digest, parse_sums, sums_url};
use crate::error::RemoteError;
use crate::proxy;
use futures::future::join_all;
use quorate_domain::etcd::version::{Arch, Version, default_candidates};
use sha2::{Digest, Sha256};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use tokio::{fs, process};

const CONCURRENT_PROBES: usize = 6;
const VERSION_SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release {
    pub path: PathBuf,
    /// The digest in hex.
    pub sha256: String,
    pub trust: DigestTrust,
}

/// Returns the expected digest of an archive: the built-in digest for the official URL, otherwise the entry in the
/// SHA256SUMS under `base`.
pub async fn fetch_digest(base: &str, version: Version, arch: Arch) -> Result<(String, DigestTrust), RemoteError> {
    if let Some(digest) = expected_digest(base, version, arch) {
        return Ok((digest.to_owned(), DigestTrust::Shipped));
    }
    fetch_listed_digest(base, version, arch).await.map(|digest| (digest, DigestTrust::Mirror))
}

/// Whether the SHA256SUMS under `base` can be downloaded and lists the archive. Unlike [`fetch_digest`], this sends a
/// request even if the digest is built in.
pub async fn is_available(base: &str, version: Version, arch: Arch) -> bool {
    fetch_listed_digest(base, version, arch).await.is_ok()
}

/// The first of `candidates` that is available under `base`. `None` if none is available or the search times out.
pub async fn newest_available_version(base: &str, candidates: &[Version], arch: Arch) -> Option<Version> {
    let search = async {
        for batch in candidates.chunks(CONCURRENT_PROBES) {
            let probes = batch.iter().map(async |&version| is_available(base, version, arch).await.then_some(version));
            if let Some(found) = join_all(probes).await.into_iter().flatten().next() {
                return Some(found);
            }
        }
        None
    };
    timeout(VERSION_SEARCH_TIMEOUT, search).await.ok().flatten()
}

/// The version that a new cluster gets from `base` by default. `restored` is the version of its snapshot, if it has
/// one. The official source has all releases, and is not queried.
pub async fn default_release(base: &str, restored: Option<Version>, arch: Arch) -> Option<Version> {
    let candidates = default_candidates(restored);
    if base.trim_end_matches('/') == OFFICIAL_BASE {
        return candidates.first().copied();
    }
    newest_available_version(base, &candidates, arch).await
}

async fn fetch_listed_digest(base: &str, version: Version, arch: Arch) -> Result<String, RemoteError> {
    let url = sums_url(base, version);
    let mut body = Vec::new();
    let mut curl = start_curl(curl_command(&url, "30"))?;
    let mut stdout = curl.stdout.take().ok_or_else(|| download_error(&url, "curl produced no output"))?;
    (&mut stdout).take(1 << 20).read_to_end(&mut body).await.map_err(RemoteError::local("cannot read from curl"))?;
    drop(stdout);
    finish_curl(&url, curl).await?;
    let name = format!("{}.tar.gz", version.archive_stem(arch));
    parse_sums(&String::from_utf8_lossy(&body))
        .into_iter()
        .find(|(file, _)| *file == name)
        .map(|(_, digest)| digest)
        .ok_or_else(|| download_error(&url, &format!("{name} is not listed; check the version and the download URL")))
}

/// Serializes downloads. The hosts of one step request the same archive concurrently: the first request downloads it,
/// and the others find it in the cache.
static DOWNLOAD_LOCK: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// Returns a verified archive in `cache_dir`, downloading it if necessary. Cancelling kills curl and leaves a `.part`
/// file, which the next call replaces.
pub async fn fetch_release(
    base: &str,
    version: Version,
    arch: Arch,
    cache_dir: &Path,
    on_progress: &mut (dyn FnMut(DownloadProgress) + Send),
) -> Result<Release, RemoteError> {
    let (expected, trust) = fetch_digest(base, version, arch).await?;
    let _guard = DOWNLOAD_LOCK.lock().await;
    fs::create_dir_all(cache_dir)
        .await
        .map_err(RemoteError::local(format!("cannot create {}", cache_dir.display())))?;
    // The digest is part of the name: archives of a mirror and of upstream may differ under one version.
    let path = cache_dir.join(format!("{}-{}.tar.gz", version.archive_stem(arch), &expected[..12]));
    if file_digest(&path).await.as_deref() == Some(expected.as_str()) {
        return Ok(Release { path, sha256: expected, trust });
    }
    let url = archive_url(base, version, arch);
    let partial_path = path.with_extension("part");
    let downloaded = download_to(&url, curl_command(&url, "900"), &partial_path, on_progress).await;
    let actual = downloaded.inspect_err(|_| drop(std::fs::remove_file(&partial_path)))?;
    if actual != expected {
        let _ = fs::remove_file(&partial_path).await;
        let advice = match trust {
            DigestTrust::Shipped => "The archive was modified in transit or replaced upstream: do not use it",
            DigestTrust::Mirror => "The mirror's archive does not match its SHA256SUMS: repair the mirror",
        };
        return Err(RemoteError::Checksum { url, expected, found: actual, advice });
    }
    fs::rename(&partial_path, &path)
        .await
        .map_err(RemoteError::local(format!("cannot rename {}", partial_path.display())))?;
    Ok(Release { path, sha256: expected, trust })
}

async fn download_to(
    url: &str,
    mut curl: process::Command,
    partial_path: &Path,
    on_progress: &mut (dyn FnMut(DownloadProgress) + Send),
) -> Result<String, RemoteError> {
    let write_error = || RemoteError::local(format!("cannot write {}", partial_path.display()));
    let mut file = fs::File::create(partial_path).await.map_err(write_error())?;
    // The header block comes before the body on the same stream, so the length is known at once.
    // A proxy's response to CONNECT also has status 200, and must not be mistaken for the server's.
    curl.args(["--include", "--suppress-connect-headers"]);
    let mut curl = start_curl(curl)?;
    let mut stdout = curl.stdout.take().ok_or_else(|| download_error(url, "curl produced no output"))?;
    let mut headers = HeaderSkipper::default();
    let (mut hash, mut done) = (Sha256::new(), 0u64);
    let mut chunk = vec![0u8; 128 << 10];
    loop {
        let n = stdout.read(&mut chunk).await.map_err(RemoteError::local("cannot read from curl"))?;
        if n == 0 {
            break;
        }
        let body = headers.strip(&chunk[..n]);
        hash.update(&body);
        done += body.len() as u64;
        let write = async {
            quorate_disk::ensure_free_space(partial_path, body.len() as u64)?;
            file.write_all(&body).await
        };
        if let Err(error) = write.await {
            // Reap curl here. Its own error would only be the closed pipe.
            let _ = curl.kill().await;
            return Err(write_error()(error));
        }
        on_progress(DownloadProgress { done, total: headers.content_length });
    }
    finish_curl(url, curl).await?;
    if let Some(total) = headers.content_length.filter(|total| *total != done) {
        return Err(download_error(
            url,
            &format!("the download was interrupted after {done} of {total} bytes; try again"),
        ));
    }
    file.flush().await.map_err(write_error())?;
    file.sync_all().await.map_err(write_error())?;
    Ok(hex::encode(hash.finalize()))
}

/// Skips the header blocks before a body. Each redirect adds one block.
#[derive(Default)]
struct HeaderSkipper {
    buffered_bytes: Vec<u8>,
    in_body: bool,
    content_length: Option<u64>,
}

impl HeaderSkipper {
    /// Returns the part of `bytes` that belongs to the body.
    fn strip(&mut self, bytes: &[u8]) -> Vec<u8> {
        if self.in_body {
            return bytes.to_vec();
        }
        self.buffered_bytes.extend_from_slice(bytes);
        while let Some(end) = self.buffered_bytes.windows(4).position(|w| w == b"\r\n\r\n") {
            let rest = self.buffered_bytes.split_off(end + 4);
            let block = String::from_utf8_lossy(&self.buffered_bytes).into_owned();
            self.buffered_bytes = rest;
            let status = block.split_whitespace().nth(1).and_then(|code| code.parse::<u16>().ok()).unwrap_or(0);
            if (200..300).contains(&status) {
                self.in_body = true;
                self.content_length = block.lines().find_map(|line| {
                    let (name, value) = line.split_once(':')?;
                    name.eq_ignore_ascii_case("content-length").then(|| value.trim().parse().ok()).flatten()
                });
                return std::mem::take(&mut self.buffered_bytes);
            }
        }
        Vec::new()
    }
}

fn curl_command(url: &str, timeout_seconds: &str) -> process::Command {
    let mut curl = process::Command::new("curl");
    curl.args(["--fail", "--silent", "--show-error", "--location", "--proto", "=http,https"])
        .args(["--proto-redir", "=http,https", "--connect-timeout", "10", "--speed-time", "30", "--speed-limit", "1"])
        .args(["--max-time", timeout_seconds, "--url", url])
        .env("LC_ALL", "C")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    curl
}

fn start_curl(mut curl: process::Command) -> Result<process::Child, RemoteError> {
    curl.spawn().map_err(RemoteError::local("cannot run curl (package curl)"))
}

async fn finish_curl(url: &str, curl: process::Child) -> Result<(), RemoteError> {
    let output = curl.wait_with_output().await.map_err(RemoteError::local("cannot wait for curl"))?;
    if output.status.success() {
        return Ok(());
    }
    let stderr = proxy::redact(String::from_utf8_lossy(&output.stderr).trim());
    Err(download_error(url, &explain_curl_error(output.status.code().unwrap_or(-1), &stderr)))
}

/// Explains a curl exit code, as listed in curl's manual.
fn explain_curl_error(code: i32, stderr: &str) -> String {
    let reason = match code {
        22 if stderr.contains("404") => "not found; check the version and the download URL",
        22 => "the server rejected the request",
        5 | 6 => "the name does not resolve on the console",
        7 => "cannot connect; check the address and the console's network",
        18 => "the download was interrupted; try again",
        28 => "timed out; the server may be unreachable from the console",
        35 | 51 | 53 | 54 | 58 | 59 | 60 | 77 | 83 => "the TLS handshake or certificate verification failed",
        52 | 56 => "connection lost; try again",
        _ => "the download failed",
    };
    if stderr.is_empty() { reason.to_owned() } else { format!("{reason} ({stderr})") }
}

fn download_error(url: &str, detail: &str) -> RemoteError {
    RemoteError::Download { url: url.to_owned(), detail: detail.to_owned() }
}

async fn file_digest(path: &Path) -> Option<String> {
    let mut file = fs::File::open(path).await.ok()?;
    let mut hash = Sha256::new();
    let mut chunk = vec![0u8; 128 << 10];
    loop {
        match file.read(&mut chunk).await.ok()? {
            0 => return Some(hex::encode(hash.finalize())),
            n => hash.update(&chunk[..n]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const RESPONSE_HEADERS: &[u8] =
        b"HTTP/1.1 302 Found\r\nContent-Length: 9\r\n\r\nHTTP/2 200 \r\ncontent-length: 5\r\n\r\n";

    #[test]
    fn explains_curl_exit_codes() {
        assert!(explain_curl_error(22, "curl: (22) The requested URL returned error: 404").starts_with("not found"));
        assert!(explain_curl_error(18, "").contains("interrupted"));
        assert!(explain_curl_error(60, "curl: (60) SSL").contains("certificate"));
    }

    #[tokio::test]
    async fn proxy_connect_response_is_not_written_to_the_downloaded_file() {
        for reason in ["Connection established", "Connection Established", "OK"] {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
            let proxy = format!("http://{}", listener.local_addr().expect("an address"));
            let serve = async {
                let (mut client, _) = listener.accept().await.expect("curl connects");
                let tunnel = format!("HTTP/1.0 200 {reason}\r\nProxy-agent: test\r\n\r\n");
                for response in [tunnel.as_str(), "HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\narchive"] {
                    let mut request = Vec::new();
                    while !request.ends_with(b"\r\n\r\n") {
                        request.push(client.read_u8().await.expect("a request"));
                    }
                    client.write_all(response.as_bytes()).await.expect("a response");
                }
            };
            let dir = tempfile::tempdir().expect("a directory");
            let (url, partial_path) = (format!("{proxy}/etcd.tar.gz"), dir.path().join("part"));
            let mut curl = curl_command(&url, "30");
            curl.args(["--proxytunnel", "--proxy", &proxy, "--noproxy", ""]);
            let mut ignore = |_| {};
            let (digest, ()) = tokio::join!(download_to(&url, curl, &partial_path, &mut ignore), serve);
            assert_eq!(digest.expect("downloaded"), hex::encode(Sha256::digest("archive")), "{reason}");
            assert_eq!(std::fs::read_to_string(&partial_path).expect("the file"), "archive");
        }
    }

    proptest! {
        #[test]
        fn strips_http_headers_split_at_any_chunk_boundary(split in 0usize..140, other_split in 0usize..140) {
            let mut stream = RESPONSE_HEADERS.to_vec();
            stream.extend_from_slice(b"a\r\n\r\nb");
            let (first, last) = (split.min(other_split).min(stream.len()), split.max(other_split).min(stream.len()));
            let mut headers = HeaderSkipper::default();
            let mut body = headers.strip(&stream[..first]);
            body.extend(headers.strip(&stream[first..last]));
            body.extend(headers.strip(&stream[last..]));
            prop_assert_eq!(body, b"a\r\n\r\nb".to_vec());
            prop_assert_eq!(headers.content_length, Some(5));
        }
    }
}
