//! Downloads from the lab's mirror and from faulty servers.

use super::support::archive;
use quorate_domain::etcd::version::{Arch, Version};
use quorate_remote::RemoteError;
use quorate_remote::releases::{DigestTrust, DownloadProgress, Release, fetch_release};
use std::fs;
use std::path::Path;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

const MIRROR_URL: &str = "http://10.77.0.1:8000";
const VERSION: Version = Version::new(3, 5, 16);

async fn fetch(base: &str, version: Version, dir: &Path) -> (Result<Release, RemoteError>, Vec<DownloadProgress>) {
    let mut updates = Vec::new();
    let release = fetch_release(base, version, Arch::Amd64, dir, &mut |progress| updates.push(progress)).await;
    (release, updates)
}

#[tokio::test]
async fn archive_is_verified_and_cached() {
    let size = fs::metadata(archive()).expect("the mirror's archive").len();
    let dir = tempfile::tempdir().expect("dir");
    let (release, updates) = fetch(MIRROR_URL, VERSION, dir.path()).await;
    let release = release.expect("release");
    assert_eq!(release.trust, DigestTrust::Mirror);
    assert_eq!(fs::metadata(&release.path).expect("file").len(), size);
    assert_eq!(updates.last(), Some(&DownloadProgress { done: size, total: Some(size) }));
    let (again, updates) = fetch(MIRROR_URL, VERSION, dir.path()).await;
    assert_eq!((again.expect("cached"), updates.len()), (release.clone(), 0));
    fs::write(&release.path, b"rotten").expect("write");
    let (again, updates) = fetch(MIRROR_URL, VERSION, dir.path()).await;
    assert!(again.expect("again") == release && !updates.is_empty());
}

#[tokio::test]
async fn reports_a_missing_release_and_an_unreachable_mirror() {
    let dir = tempfile::tempdir().expect("dir");
    let (missing, _) = fetch(MIRROR_URL, Version::new(3, 9, 9), dir.path()).await;
    let missing = missing.expect_err("missing").to_string();
    assert!(missing.contains("not found; check the version") && missing.contains("v3.9.9"), "{missing}");
    let (closed, _) = fetch("http://10.77.0.1:9", VERSION, dir.path()).await;
    let closed = closed.expect_err("closed").to_string();
    assert!(closed.contains("cannot connect"), "{closed}");
}

/// Serves `sums` and `archive`, with `length` as the archive's `Content-Length`.
async fn start_fake_mirror(sums: String, archive: &'static [u8], length: usize) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("listener");
    let base = format!("http://{}", listener.local_addr().expect("address"));
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = [0u8; 2048];
            let n = stream.read(&mut request).await.unwrap_or(0);
            let sums_wanted = request[..n].windows(10).any(|w| w == b"SHA256SUMS");
            let (body, length) = if sums_wanted { (sums.as_bytes(), sums.len()) } else { (archive, length) };
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n");
            let _ = stream.write_all(head.as_bytes()).await;
            let _ = stream.write_all(body).await;
            let _ = stream.shutdown().await;
        }
    });
    base
}

#[tokio::test]
async fn rejects_a_truncated_download_and_a_wrong_archive() {
    let sums = format!("{}  etcd-v3.5.16-linux-amd64.tar.gz\n", "0".repeat(64));
    let dir = tempfile::tempdir().expect("dir");
    let truncated = fetch(&start_fake_mirror(sums.clone(), b"half", 8).await, VERSION, dir.path())
        .await
        .0
        .expect_err("truncated")
        .to_string();
    assert!(truncated.contains("was interrupted"), "{truncated}");
    let wrong =
        fetch(&start_fake_mirror(sums.clone(), b"wrong", 5).await, VERSION, dir.path()).await.0.expect_err("wrong");
    assert!(matches!(&wrong, RemoteError::Checksum { expected, .. } if expected.starts_with("000")), "{wrong}");
    let other = fetch(&start_fake_mirror("nothing\n".into(), b"", 0).await, VERSION, dir.path())
        .await
        .0
        .expect_err("no checksum");
    assert!(other.to_string().contains("is not listed"), "{other}");
    let archives =
        fs::read_dir(dir.path()).expect("dir").flatten().filter(|e| e.path().extension().is_some_and(|x| x == "gz"));
    assert_eq!(archives.count(), 0);
}
