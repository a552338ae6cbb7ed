//! Tests in which OpenSSL creates the input certificates and verifies the issued certificates.

mod formats;

use super::*;
use quorate_domain::Timestamp;
use secrecy::ExposeSecret;
use std::fs;
use std::process::Command;

const DAY_MILLIS: i64 = 86_400_000;
const P256_KEYGEN_ARGS: &str = "ecparam -genkey -name prime256v1";
const P521_KEYGEN_ARGS: &str = "ecparam -genkey -name secp521r1";
const CA_EXTENSIONS: &str = "-addext basicConstraints=critical,CA:TRUE -addext keyUsage=keyCertSign";
const MEMBER_EXTENSIONS: &str =
    "-addext basicConstraints=CA:FALSE -addext subjectAltName=IP:10.0.0.1,DNS:*.example.com";

struct OpensslDir(tempfile::TempDir);

impl OpensslDir {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn openssl(&self, arguments: &str) -> String {
        let mut command = Command::new("openssl");
        let output = command.args(arguments.split_whitespace()).current_dir(&self.0).output().unwrap();
        assert!(output.status.success(), "{arguments}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), text).unwrap();
    }

    /// Creates `NAME.key` and `NAME.pem` for 30 days, and returns the certificate and the key.
    fn create(&self, name: &str, generate: &str, options: &str) -> (String, String) {
        let key = self.openssl(generate);
        self.write(&format!("{name}.key"), &key);
        self.write("empty.cnf", "");
        let subject = format!("/DC=com/DC=example/OU=a/OU=b/CN={name}");
        let request = format!("req -config empty.cnf -x509 -days 30 -key {name}.key -subj {subject} {options}");
        let certificate = self.openssl(&request);
        self.write(&format!("{name}.pem"), &certificate);
        (certificate, key)
    }

    fn create_signed(&self, name: &str, issuer: &str, options: &str) -> (String, String) {
        self.create(name, P256_KEYGEN_ARGS, &format!("-CA {issuer}.pem -CAkey {issuer}.key {options}"))
    }

    fn verify(&self, root: &str, pair: &KeyPair, options: &str) {
        self.write("leaf.pem", &pair.certificate);
        self.openssl(&format!("verify -x509_strict -CAfile {root}.pem -untrusted leaf.pem {options} leaf.pem"));
    }
}

/// The time one minute after OpenSSL created `pem`.
fn shortly_after_creation(pem: &str) -> Timestamp {
    inspect(pem).unwrap().not_before.plus_millis(60_000)
}

fn import_error(certificate: &str, key: &str, now: Timestamp) -> PkiError {
    Authority::import(certificate, key, now).err().expect("refused")
}

#[test]
fn every_common_key_format_issues_certificates_that_openssl_accepts() {
    let files = OpensslDir::new();
    for (generate, label) in [
        ("genrsa -traditional 2048", "BEGIN RSA PRIVATE"),
        ("genrsa 2048", "BEGIN PRIVATE"),
        (P256_KEYGEN_ARGS, "BEGIN EC PRIVATE"),
        ("ecparam -genkey -noout -name secp384r1", "BEGIN EC PRIVATE"),
        ("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256", "BEGIN PRIVATE"),
        ("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-384", "BEGIN PRIVATE"),
        (P521_KEYGEN_ARGS, "BEGIN EC PRIVATE"),
        ("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-521", "BEGIN PRIVATE"),
    ] {
        let (certificate, key) = files.create("ca", generate, CA_EXTENSIONS);
        assert!(key.contains(label), "{generate}");
        let now = shortly_after_creation(&certificate);
        let stored = Authority::import(&certificate.replace('\n', "\r\n"), &key, now).unwrap().pair().clone();
        let ca = Authority::import(&stored.certificate, stored.key.expose_secret(), now).unwrap();
        let member = ca.issue_member("m1", &["db1".into(), "10.0.0.1".into(), "fd00::1".into()], now).unwrap();
        files.verify("ca", &member, "-purpose sslserver -verify_ip 10.0.0.1 -verify_hostname db1");
        files.verify("ca", &member, "-purpose sslclient");
        files.verify("ca", &ca.issue_client("app", "", now).unwrap(), "-purpose sslclient");
        let (info, ca_info) = (inspect(&member.certificate).unwrap(), inspect(&certificate).unwrap());
        assert_eq!((&info.issuer, info.not_after), (&ca_info.subject, ca_info.not_after));
        assert_eq!(info.names, ["db1", "10.0.0.1", "fd00::1"]);
        assert!(info.issued_by_console && !ca_info.issued_by_console);
    }
}

#[test]
fn intermediate_ca_is_accepted_in_any_order_and_included_in_chains() {
    let files = OpensslDir::new();
    let (root, _) = files.create("root", P256_KEYGEN_ARGS, CA_EXTENSIONS);
    let (other, _) = files.create("other", P256_KEYGEN_ARGS, CA_EXTENSIONS);
    let (intermediate, key) = files.create_signed("middle", "root", CA_EXTENSIONS);
    let now = shortly_after_creation(&intermediate);
    let ca = Authority::import(&format!("{root}{intermediate}{root}"), &key, now).unwrap();
    assert_eq!(ca.pair().certificate, format!("{intermediate}{root}"));
    let member = ca.issue_member("m1", &["db1".into()], now).unwrap();
    assert!(member.certificate.ends_with(&intermediate));
    files.verify("root", &member, "");
    assert!(trusts(&root, &member.certificate, now) && trusts(&intermediate, &ca.pair().certificate, now));
    assert!(
        !trusts(&other, &format!("{intermediate}{other}"), now),
        "an unrelated certificate is not part of the chain"
    );
    assert!(!trusts(&root, &intermediate, now.plus_millis(31 * DAY_MILLIS)));
    assert!(import_error(&format!("{intermediate}{other}"), &key, now).message.starts_with("broken chain"));
}

#[test]
fn an_unsuitable_ca_is_refused_with_the_reason() {
    let files = OpensslDir::new();
    let (certificate, key) = files.create("ca", P256_KEYGEN_ARGS, CA_EXTENSIONS);
    let now = shortly_after_creation(&certificate);
    for (key, reason) in [
        (files.openssl(P256_KEYGEN_ARGS), "does not match"),
        (files.openssl("genrsa 1024"), "unsupported"),
        (certificate.clone(), "expected a private key in PEM"),
    ] {
        let error = import_error(&certificate, &key, now);
        assert!(error.field == "key" && error.message.contains(reason), "{error}");
    }
    assert!(import_error(&key, &key, now).message.contains("expected a certificate in PEM"));
    assert!(import_error(&certificate, &key, now.plus_millis(31 * DAY_MILLIS)).message.contains("expired at"));
    assert!(import_error(&certificate, &key, now.plus_millis(-DAY_MILLIS)).message.contains("not valid before"));
    for (options, reason) in [
        (MEMBER_EXTENSIONS, "CA:TRUE"),
        ("-addext basicConstraints=CA:TRUE -addext keyUsage=digitalSignature", "keyCertSign"),
        ("-addext basicConstraints=CA:TRUE -addext extendedKeyUsage=serverAuth", "clientAuth"),
    ] {
        let (certificate, key) = files.create("bad", P256_KEYGEN_ARGS, options);
        assert!(import_error(&certificate, &key, now).message.contains(reason), "{options}");
    }
}

#[test]
fn name_constraints_are_enforced_when_issuing() {
    let files = OpensslDir::new();
    let options =
        format!("{CA_EXTENSIONS} -addext nameConstraints=permitted;DNS:example.com,permitted;IP:10.0.0.0/255.0.0.0");
    let (certificate, key) = files.create("ca", P256_KEYGEN_ARGS, &options);
    let now = shortly_after_creation(&certificate);
    let ca = Authority::import(&certificate, &key, now).unwrap();
    assert!(ca.issue_member("m1", &["db1.example.com".into()], now).is_ok());
    assert!(ca.issue_member("m1", &["db1.example.org".into()], now).is_err());
    files.verify("ca", &ca.issue_client("app", "", now).unwrap(), "-purpose sslclient");
}

#[test]
fn member_certificate_with_an_untrusted_chain_or_unsuitable_extensions_is_rejected() {
    let files = OpensslDir::new();
    let (root, _) = files.create("root", P256_KEYGEN_ARGS, CA_EXTENSIONS);
    let (intermediate, _) = files.create_signed("middle", "root", CA_EXTENSIONS);
    let now = shortly_after_creation(&intermediate);
    let check = |options: &str, chain: &str| {
        let (certificate, key) = files.create_signed("m1", "middle", options);
        KeyPair::validate_member(&format!("{certificate}{chain}"), &key, Some(&root), now)
    };
    let info = inspect(&check(MEMBER_EXTENSIONS, &intermediate).unwrap().certificate).unwrap();
    let covered = ["10.0.0.1", "DB1.example.com", "10.0.0.2", "a.b.example.com"].map(|name| covers(&info, name));
    assert_eq!(covered, [true, true, false, false]);
    assert!(check(MEMBER_EXTENSIONS, "").unwrap_err().message.contains("does not chain"));
    for (options, reason) in [
        ("-addext basicConstraints=CA:FALSE".to_owned(), "subjectAltName"),
        (MEMBER_EXTENSIONS.replace("FALSE", "TRUE"), "CA:FALSE"),
        (format!("{MEMBER_EXTENSIONS} -addext extendedKeyUsage=serverAuth"), "clientAuth"),
        (format!("{MEMBER_EXTENSIONS} -addext keyUsage=keyEncipherment"), "digitalSignature"),
    ] {
        assert!(check(&options, &intermediate).unwrap_err().message.contains(reason), "{options}");
    }
}

#[test]
fn generated_ca_lasts_ten_years_and_leaf_certificates_one_year() {
    let now = Timestamp(1_800_000_000_000);
    let ca = Authority::generate("demo", now).unwrap();
    assert_eq!(inspect(&ca.pair().certificate).unwrap().not_after, now.plus_millis(3653 * DAY_MILLIS));
    let [anonymous, named] =
        ["", "alice"].map(|user| inspect(&ca.issue_client("app", user, now).unwrap().certificate).unwrap());
    assert_eq!((anonymous.subject.as_str(), named.common_name.as_str()), ("O=Quorate, OU=app", "alice"));
    assert!(named.not_before < now && named.not_after == now.plus_millis(365 * DAY_MILLIS));
    let files = OpensslDir::new();
    files.write("ca.pem", &ca.pair().certificate);
    files.verify("ca", &ca.issue_member("m1", &["db1".into()], now).unwrap(), "-attime 1800000000");
}

#[test]
fn chains_verify_with_every_curve_and_hash() {
    let files = OpensslDir::new();
    for curve in ["prime256v1", "secp384r1", "secp521r1"] {
        let generate = format!("ecparam -genkey -name {curve}");
        let (impostor, _) = files.create("root", &generate, CA_EXTENSIONS);
        let (root, _) = files.create("root", &generate, CA_EXTENSIONS);
        for hash in ["sha256", "sha384", "sha512"] {
            let (certificate, key) = files.create_signed("m1", "root", &format!("{MEMBER_EXTENSIONS} -{hash}"));
            let now = shortly_after_creation(&certificate);
            KeyPair::validate_member(&format!("{root}{certificate}"), &key, Some(&root), now).unwrap();
            assert!(!trusts(&impostor, &certificate, now), "{curve} {hash}");
        }
    }
}

#[test]
fn warns_of_a_ca_that_strict_clients_reject() {
    let files = OpensslDir::new();
    let (plain, _) = files.create("ca", P256_KEYGEN_ARGS, "-addext basicConstraints=critical,CA:TRUE");
    assert!(strict_client_warning(&plain).unwrap().contains("lacks keyUsage="));
    let generated = Authority::generate("demo", shortly_after_creation(&plain)).unwrap();
    assert_eq!(strict_client_warning(&generated.pair().certificate), None);
}

#[test]
fn issues_an_rsa_key_on_request() {
    let (files, now) = (OpensslDir::new(), Timestamp(1_800_000_000_000));
    let ca = Authority::generate("demo", now).unwrap();
    let pair = ca.issue_member_with("m1", &["db1".into()], now, None, KeyType::Rsa).unwrap();
    KeyPair::validate_member(&pair.certificate, pair.key.expose_secret(), Some(&ca.pair().certificate), now).unwrap();
    assert!(has_rsa_key(&pair.certificate) && !has_rsa_key(&ca.pair().certificate));
    files.write("m1.pem", &pair.certificate);
    assert!(files.openssl("x509 -in m1.pem -noout -text").contains("rsaEncryption"));
}
