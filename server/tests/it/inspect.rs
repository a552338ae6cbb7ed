//! `quorate inspect` on the files and the endpoints of a local etcd.

use crate::support::assert_contains_all;
use flate2::Compression;
use flate2::write::GzEncoder;
use quorate_etcd::MemberClient;
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SecuredEtcd};
use serde_json::Value;
use std::io::Write;
use std::process::{Output, Stdio};
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// The working directory of the command, and its `TMPDIR`.
struct Shell(TempDir);

impl Shell {
    fn new() -> Self {
        Self(TempDir::new().unwrap())
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.0.path().join(name), content).unwrap();
    }

    fn file_count(&self) -> usize {
        std::fs::read_dir(self.0.path()).unwrap().count()
    }

    /// Spaces separate the arguments. The console's configuration is missing, because the command must not need it.
    fn command(&self, args: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        command.arg("inspect").args(args.split_whitespace()).current_dir(self.0.path()).kill_on_drop(true);
        command.env_clear().env("TMPDIR", self.0.path());
        command.env("QUORATE_CONFIG", "missing.toml").env("QUORATE_DATA_DIR", "data");
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    async fn run(&self, status: i32, args: &str) -> (String, String) {
        texts(status, self.command(args).output().await.unwrap())
    }

    async fn json(&self, args: &str) -> Value {
        serde_json::from_str(&self.run(0, &format!("{args} --json")).await.0).unwrap()
    }
}

/// Asserts the exit status, and returns standard output and standard error.
fn texts(status: i32, output: Output) -> (String, String) {
    let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    assert_eq!(output.status.code(), Some(status), "{stdout}\n{stderr}");
    (stdout, stderr)
}

async fn put(client: &MemberClient, key: &str, bytes: usize) {
    client.canary_put(key.as_bytes(), &vec![b'v'; bytes], CALL_TIMEOUT).await.unwrap();
}

async fn snapshot(client: &MemberClient) -> Vec<u8> {
    let (mut stream, mut bytes) = (client.snapshot(CALL_TIMEOUT).await.unwrap(), Vec::new());
    while let Some(chunk) = stream.next(CALL_TIMEOUT).await.unwrap() {
        bytes.extend_from_slice(&chunk.bytes);
    }
    bytes
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_archive_pipe_and_stopped_member_give_the_same_result() {
    let (mut etcd, shell) = (EtcdCluster::start(1).await, Shell::new());
    let client = etcd.client(0);
    put(&client, "/registry/namespaces/kube-system", 10).await;
    shell.write("old.db", snapshot(&client).await);
    put(&client, "/registry/secrets/charts/release", 200_000).await;
    put(&client, "/registry/secrets/ops/token", 100).await;
    let bytes = snapshot(&client).await;
    shell.write("new.db", &bytes);
    shell.write("new.gz", gzip(&bytes));

    let (text, errors) = shell.run(0, "new.db").await;
    assert_contains_all(&text, &["Revision  4", "Version", "Alarms    none", "Checksum  verified", "would leave"]);
    assert_contains_all(&text, &["By resource", "secrets (mostly charts)", "/registry/secrets/charts/release"]);
    assert_eq!(errors, "", "no progress bar without a terminal");
    let text = shell.run(0, "new.db --by resource --prefix /registry/secrets").await.0;
    assert!(text.contains("ops") && !text.contains("By folder"), "{text}");

    let grown = shell.json("new.db --since old.db --namespace charts").await;
    assert!(grown["growth"]["current_bytes"].as_i64().unwrap() > 200_000, "{grown}");
    assert_eq!(grown["tables"][0]["rows"][0]["name"], "secrets");
    assert_contains_all(&shell.run(2, "old.db --since new.db").await.1, &["new.db (revision 4) is newer than old.db"]);

    let expected = shell.json("new.db").await["tables"].clone();
    assert_eq!(shell.json("new.gz").await["tables"], expected);
    let mut piped = shell.command("- --json").stdin(Stdio::piped()).spawn().unwrap();
    piped.stdin.take().unwrap().write_all(&bytes).await.unwrap();
    let piped: Value = serde_json::from_str(&texts(0, piped.wait_with_output().await.unwrap()).0).unwrap();
    assert_eq!(piped["tables"], expected);

    let data_dir = etcd.member(0).data_dir().display().to_string();
    assert_contains_all(&shell.run(1, &data_dir).await.1, &["a running etcd has locked the database", "--endpoints"]);
    etcd.member_mut(0).kill();
    let stopped = shell.json(&data_dir).await;
    assert_eq!((&stopped["tables"], stopped["source"]["checksum"].as_str()), (&expected, Some("absent")));

    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let unread = shell.command("new.db").stdout(writer).spawn().unwrap();
    assert_eq!(texts(0, unread.wait_with_output().await.unwrap()).1, "");
    assert_eq!(shell.file_count(), 3, "the command creates nothing");
}

#[tokio::test(flavor = "multi_thread")]
async fn error_names_what_is_wrong_with_a_file() {
    let (etcd, shell) = (EtcdCluster::start(1).await, Shell::new());
    put(&etcd.client(0), "/app/large", 100_000).await;
    let bytes = snapshot(&etcd.client(0)).await;
    let mut flipped = bytes.clone();
    flipped[bytes.windows(64).position(|window| window == [b'v'; 64]).unwrap()] ^= 1;
    // Only the two meta pages remain, and there is no checksum.
    let mut erased = bytes[..bytes.len() - 32].to_vec();
    erased[8192..].fill(0);
    let packed = gzip(&bytes);

    let cases: [(&[u8], &str); 9] = [
        (&bytes[..bytes.len() / 2], "truncated"),
        (&bytes[..bytes.len() - 5], "truncated"),
        (&packed[..packed.len() / 2], "truncated"),
        (&flipped, "checksum mismatch"),
        (&erased, "Cannot inspect input: "),
        (b"", "empty"),
        (b"name: etcd", "not an etcd database"),
        (b"age-encryption.org/v1\n-> X25519 abc\n", "age --decrypt"),
        (b"SQLite format 3\0", "k3s uses SQLite"),
    ];
    for (content, expected) in cases {
        shell.write("input", content);
        let (text, errors) = shell.run(1, "input").await;
        assert!(text.is_empty() && errors.contains(expected), "{expected}: {text}{errors}");
    }
    assert_contains_all(&shell.run(1, ".").await.1, &["no member/snap/db"]);
    assert_contains_all(&shell.run(1, "missing.db").await.1, &["missing.db", "No such file"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn running_cluster_is_inspected_with_tls_and_a_login() {
    let (etcd, shell) = (SecuredEtcd::start().await, Shell::new());
    let client = etcd.client(&etcd.root_credentials());
    put(&client, "/app/large", 100_000).await;
    etcd.enable_auth().await;
    let pair = etcd.pki().client("reader");
    shell.write("ca.crt", etcd.pki().ca_pem());
    shell.write("client.crt", pair.certificate);
    shell.write("client.key", pair.key);
    let address = client.endpoint().url.trim_start_matches("https://");
    let flags = format!("--endpoints {address} --cacert ca.crt --cert client.crt");

    assert_contains_all(&shell.run(2, &flags).await.1, &["--key"]);
    assert_contains_all(&shell.run(1, &format!("{flags} --key client.key")).await.1, &[address, "root role"]);
    let mut command = shell.command(&flags);
    command.env("ETCDCTL_KEY", "client.key").env("ETCDCTL_USER", format!("root:{}", SecuredEtcd::PASSWORD));
    let text = texts(0, command.output().await.unwrap()).0;
    assert_contains_all(&text, &[address, "Revision  2", "Quota     2 GiB", "/app/large"]);

    assert_eq!(client.status(CALL_TIMEOUT).await.unwrap().status.revision.0, 2, "the command writes no key");
    assert_eq!(shell.file_count(), 3, "the command leaves no file");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_follower_is_read_and_different_clusters_are_told_apart() {
    let (mut etcd, other) = tokio::join!(EtcdCluster::start(3), EtcdCluster::start(1));
    let (shell, leader) = (Shell::new(), etcd.wait_for_leader_among(&[0, 1, 2]).await);
    let urls = [0, 1, 2].map(|offset| etcd.member((leader + offset) % 3).client_url().to_owned());
    etcd.member_mut((leader + 1) % 3).kill();
    let flags = format!("--endpoints {}", urls.join(","));
    assert_eq!(shell.json(&flags).await["source"]["name"], urls[2].as_str());

    shell.write("other.db", snapshot(&other.client(0)).await);
    assert_contains_all(&shell.run(0, &format!("{flags} --since other.db")).await.1, &["no member in common"]);
    let mixed = format!("{flags},{}", other.member(0).client_url());
    assert_contains_all(&shell.run(2, &mixed).await.1, &["belong to different clusters"]);
}
