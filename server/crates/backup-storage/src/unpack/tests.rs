//! `testdata/generate.sh` writes the sample archives with common tools.

use super::*;
use flate2::Compression;
use flate2::write::GzEncoder;
use quorate_bolt as bolt;
use std::fs;
use std::io::Write;
use std::path::Path;

fn sample(name: &str) -> Vec<u8> {
    fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata").join(name)).expect(name)
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).expect("compressed");
    encoder.finish().expect("compressed")
}

fn chunks(upload: &[u8]) -> Chunks {
    stream::iter(upload.chunks(97).map(|chunk| Ok(Bytes::copy_from_slice(chunk))).collect::<Vec<_>>()).boxed()
}

async fn unpack_selected(upload: &[u8], database: Option<usize>) -> io::Result<Vec<u8>> {
    let (mut pieces, mut content) = (unpack(chunks(upload), database).await?.chunks, Vec::new());
    while let Some(piece) = pieces.try_next().await? {
        match piece {
            Unpacked::Begin { .. } => content.clear(),
            Unpacked::Data(bytes) => content.extend(bytes),
        }
    }
    Ok(content)
}

async fn unpack_to_vec(upload: &[u8]) -> Result<Vec<u8>, String> {
    unpack_selected(upload, None).await.map_err(|error| error.to_string())
}

fn tar_of(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        archive.append_data(&mut header, name, *content).expect("appended");
    }
    archive.into_inner().expect("an archive")
}

fn snapshot(pages: u64) -> Vec<u8> {
    let database = bolt::sample_database(pages);
    [&database[..], &<sha2::Sha256 as sha2::Digest>::digest(&database)[..]].concat()
}

#[tokio::test]
async fn the_snapshot_is_preferred_to_the_database_of_a_backup_directory_in_any_order() {
    let (snapshot, copy) = (snapshot(3), bolt::sample_database(5));
    for position in 0..3 {
        let mut files = vec![("backup/member/snap/db", &copy[..]), ("data/member/snap/db", &copy[..])];
        files.insert(position, ("snapshot.db", &snapshot[..]));
        assert!(unpack_to_vec(&gzip(&tar_of(&files))).await.expect("one snapshot") == snapshot, "{position}");
    }
}

#[tokio::test]
async fn an_archive_with_two_snapshots_offers_both() {
    let (monday, tuesday) = (snapshot(3), snapshot(4));
    let archive = tar_of(&[("monday.db", &monday), ("tuesday.db", &tuesday)]);
    for selected in [None, Some(0), Some(3)] {
        let error = unpack_selected(&archive, selected).await.expect_err("ambiguous");
        let readings = error.downcast::<quorate_domain::Problem>().expect("a problem").readings;
        let labels: Vec<&str> = readings.iter().map(|reading| reading.label.as_str()).collect();
        assert_eq!(labels, ["1. monday.db", "2. tuesday.db"]);
    }
    assert!(unpack_selected(&archive, Some(1)).await.expect("the first") == monday);
    assert!(unpack_selected(&archive, Some(2)).await.expect("the second") == tuesday);
}

#[tokio::test]
async fn finds_the_database_in_archives_from_common_tools() {
    let database = bolt::sample_database(3);
    for name in ["db.gz", "db.tar.gz", "folder.zip", "stored-zip64.zip", "piped.zip", "piped-zip64.zip"] {
        assert!(unpack_to_vec(&sample(name)).await.expect(name) == database, "{name}");
    }
    let large = bolt::sample_database(200);
    let concatenated = [gzip(&large[..5000]), gzip(&large[5000..])].concat();
    assert!(unpack_to_vec(&concatenated).await.expect("two gzip members") == large);
    assert!(unpack_to_vec(&large).await.expect("not compressed") == large);
}

#[tokio::test]
async fn refuses_damaged_and_ambiguous_archives() {
    for name in ["db.gz", "db.tar.gz", "folder.zip", "piped.zip"] {
        let archive = sample(name);
        assert!(unpack_to_vec(&archive[..archive.len() / 2]).await.is_err(), "{name}");
    }
    let mut changed = sample("stored-zip64.zip");
    changed[10_000] ^= 1;
    for (upload, message) in [
        (changed, "checksum"),
        (sample("two.zip"), "more than one database"),
        (gzip(b"text"), "no etcd database"),
        (b"BZh91AY".to_vec(), "bzip2 is not supported"),
    ] {
        let error = unpack_to_vec(&upload).await.expect_err(message);
        assert!(error.contains(message), "{error}");
    }
}

#[test]
fn archive_extraction_fails_when_any_size_limit_is_exceeded() {
    let extract_error = |format, upload: &[u8], limits| {
        let mut sent = 0;
        let mut count = |output: Unpacked| {
            if let Unpacked::Data(bytes) = output {
                sent += bytes.len();
            }
            Ok(())
        };
        (archive::extract(format, upload, limits, None, &mut count).expect_err("over the limit").to_string(), sent)
    };
    let (error, sent) = extract_error(Format::Gzip, &sample("db.gz"), Limits { database: 8192, ..Limits::DEFAULT });
    assert!(error.contains("the limit for archives") && sent == 0, "{error}");
    let padded = [sample("db.gz"), gzip(&vec![0; 1 << 20]).repeat(1000)].concat();
    let (error, sent) = extract_error(Format::Gzip, &padded, Limits { max_padding_bytes: 1 << 20, ..Limits::DEFAULT });
    assert!(error.contains("expands far beyond") && sent < 2 << 20, "{error}");
    let (error, _) =
        extract_error(Format::Zip, &sample("folder.zip"), Limits { max_other_file_bytes: 10, ..Limits::DEFAULT });
    assert!(error.contains("of other files"), "{error}");
}

#[tokio::test]
async fn dropping_the_unpacked_stream_also_drops_its_stalled_upload_stream() {
    let archive = gzip(&bolt::sample_database(200));
    let (sender, released) = tokio::sync::oneshot::channel::<()>();
    let stalled = stream::pending().inspect(move |_| assert!(!sender.is_closed()));
    let output = unpack(chunks(&archive[..archive.len() - 4]).chain(stalled).boxed(), None).await.expect("started");
    assert_eq!(output.size, Some(200 * 4096));
    drop(output);
    assert!(released.await.is_err(), "the upload is dropped");
}
