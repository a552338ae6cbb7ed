//! Tests for loading, reloading and renewing TLS certificates.

use super::*;
use quorate_testkit::pki::Pki;
use std::fs;
use std::os::unix::fs::PermissionsExt;

fn write_pair(dir: &Path, certificate: &str, key: &str) -> TlsMode {
    let tls = TlsMode::Files { certificate: dir.join("cert.pem"), key: dir.join("key.pem"), passphrase: None };
    fs::write(dir.join("cert.pem"), certificate).expect("certificate");
    fs::write(dir.join("key.pem"), key).expect("key");
    tls
}

const NOW: Timestamp = Timestamp(1_795_000_000_000);
const DAY_MILLIS: i64 = 86_400_000;

fn url() -> PublicUrl {
    "https://quorate.example.net:8443".parse().expect("url")
}

#[test]
fn reload_rejects_an_invalid_key_pair_and_keeps_the_previous_certificate() {
    let dir = tempfile::tempdir().expect("dir");
    let pki = Pki::new("test");
    let (valid, other) = (pki.member(&["quorate.example.net", "10.0.0.1"]), pki.member(&["other"]));
    let tls = write_pair(dir.path(), &valid.certificate, &other.key);
    let error = Certificates::open(&tls, dir.path(), &url(), NOW).expect_err("the key of another certificate");
    assert!(matches!(error, TlsError::InvalidKeyPair(_)), "{error}");
    let tls = write_pair(dir.path(), &valid.certificate, &valid.key);
    let certificates = Certificates::open(&tls, dir.path(), &url(), NOW).expect("served");
    let first = certificates.status(&url(), "").certificate.expect("certificate");
    assert_eq!(first.names, ["quorate.example.net", "10.0.0.1"]);
    assert_eq!(first.fingerprint.len(), 95);
    for (certificate, key) in
        [("", valid.key.as_str()), ("nonsense", ""), (&other.certificate, &valid.key), (&valid.certificate, "")]
    {
        let before = certificates.read_file_metadata();
        write_pair(dir.path(), certificate, key);
        assert_ne!(certificates.read_file_metadata(), before);
        let error = certificates.reload().expect_err("broken");
        assert!(!error.to_string().contains("BEGIN"), "{error}");
        assert_eq!(certificates.status(&url(), "").certificate.expect("certificate").fingerprint, first.fingerprint);
    }
    write_pair(dir.path(), &other.certificate, &other.key);
    certificates.reload().expect("a new pair");
    assert_ne!(certificates.status(&url(), "").certificate.expect("certificate").fingerprint, first.fingerprint);
    fs::remove_file(dir.path().join("key.pem")).expect("removed");
    assert!(matches!(certificates.reload(), Err(TlsError::File { .. })));
}

#[test]
fn self_signed_certificate_is_created_once_and_is_private() {
    let dir = tempfile::tempdir().expect("dir");
    let open = || Certificates::open(&TlsMode::SelfSigned, dir.path(), &url(), NOW).expect("served").status(&url(), "");
    let (first, second) = (open(), open());
    assert_eq!(first, second);
    let certificate = first.certificate.expect("certificate");
    assert!(certificate.self_signed);
    assert_eq!(certificate.names, ["quorate.example.net", "localhost", "127.0.0.1", "::1"]);
    let mode = fs::metadata(dir.path().join("self-signed.pem")).expect("file").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
}

#[test]
fn self_signed_certificate_is_renewed_with_the_same_key() {
    let dir = tempfile::tempdir().expect("dir");
    let key = || {
        let text = fs::read_to_string(dir.path().join("self-signed.pem")).expect("file");
        text.split_once("-----BEGIN PRIVATE KEY-----").expect("a key").1.to_owned()
    };
    let open = |url: &PublicUrl, days: i64| {
        let certificates =
            Certificates::open(&TlsMode::SelfSigned, dir.path(), url, NOW.plus_millis(days * DAY_MILLIS));
        certificates.expect("served").status(url, "").certificate.expect("certificate")
    };
    let first = open(&url(), 0);
    let secret = key();
    assert_eq!(open(&url(), 790), first, "the fingerprint must not change before renewal is due");
    let second = open(&url(), 800);
    assert!(second.fingerprint != first.fingerprint && second.not_after.0 > NOW.0 + 1600 * DAY_MILLIS);
    assert_eq!(key(), secret, "renewal must keep the private key");
    let other: PublicUrl = "https://[2001:DB8::7]:8443".parse().expect("url");
    let third = open(&other, 801);
    assert_eq!(third.names, ["2001:db8::7", "localhost", "127.0.0.1", "::1"]);
    assert_eq!((open(&other, 802), key()), (third, secret));
}

#[test]
fn logs_a_renewal_failure_only_once() {
    let disk_full = || Err(TlsError::file(Path::new("self-signed.part"))(std::io::ErrorKind::StorageFull.into()));
    let mut last_renewal_error = LastRenewalError::default();
    assert_eq!(last_renewal_error.record(Ok(())), None);
    let message = last_renewal_error.record(disk_full()).expect("a reason").to_owned();
    assert!(message.contains("self-signed.part"), "{message}");
    assert_eq!(last_renewal_error.record(disk_full()), None, "the same error is not logged twice");
    assert_eq!(last_renewal_error.record(Ok(())), None);
    assert_eq!(last_renewal_error.record(disk_full()), Some(message.as_str()));
}

#[test]
fn serves_a_pkcs12_file_with_a_passphrase() {
    let dir = tempfile::tempdir().expect("dir");
    let pair = Pki::new("test").member(&["quorate.example.net"]);
    write_pair(dir.path(), &pair.certificate, &pair.key);
    fs::write(dir.path().join("passphrase"), "example\n").expect("passphrase");
    let export = "pkcs12 -export -in cert.pem -inkey key.pem -passout file:passphrase -out pair.p12";
    let status = std::process::Command::new("openssl").args(export.split(' ')).current_dir(&dir).status();
    assert!(status.expect("openssl").success());
    let open = |passphrase| {
        let file = dir.path().join("pair.p12");
        let tls = TlsMode::Files { certificate: file.clone(), key: file, passphrase };
        Certificates::open(&tls, dir.path(), &url(), NOW)
    };
    assert!(chain(&open(None).expect_err("no passphrase")).contains("is encrypted"));
    let certificates = open(Some(dir.path().join("passphrase"))).expect("served");
    assert_eq!(certificates.status(&url(), "").certificate.expect("certificate").names, ["quorate.example.net"]);
}
