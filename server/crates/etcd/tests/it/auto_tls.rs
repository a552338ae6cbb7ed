//! A real etcd with a certificate like those of `auto-tls`: self-signed, P-521, `CA:TRUE`, and issued for 0.0.0.0.

use quorate_etcd::RawCredentials;
use quorate_testkit::etcd::{CALL_TIMEOUT, SecuredEtcd};
use quorate_testkit::pki::PemPair;
use std::process::Command;

const OPENSSL_REQ_ARGS: &str = "req -config /dev/null -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-521 -sha512 -nodes \
                       -subj /O=etcd -addext basicConstraints=critical,CA:TRUE -addext subjectAltName=IP:0.0.0.0 \
                       -keyout key.pem -out cert.pem";

#[tokio::test]
async fn a_self_signed_p521_certificate_is_accepted_only_if_pinned() {
    let generate = || {
        let dir = tempfile::tempdir().expect("a directory");
        let output = Command::new("openssl").args(OPENSSL_REQ_ARGS.split_whitespace()).current_dir(&dir).output();
        assert!(output.expect("openssl").status.success());
        let read = |name: &str| std::fs::read_to_string(dir.path().join(name)).expect("a file");
        PemPair { certificate: read("cert.pem"), key: read("key.pem") }
    };
    let (etcd, served, other) = (SecuredEtcd::start().await, generate(), generate());
    etcd.serve(&served);
    let client_with_ca = |ca: String| etcd.client(&RawCredentials { ca, ..etcd.credentials() });

    let pinned = client_with_ca(format!("{}{}", other.certificate, served.certificate));
    pinned.status(CALL_TIMEOUT).await.expect("a pinned certificate is accepted");

    let unpinned = client_with_ca(other.certificate);
    let error = unpinned.status(CALL_TIMEOUT).await.expect_err("another member's certificate is not enough");
    assert!(error.to_string().contains("auto-tls"), "{error}");
    let read = unpinned.endpoint().served_certificates(CALL_TIMEOUT).await.expect("the expiry can be read");
    assert_eq!(read.replace('\r', ""), served.certificate);
}
