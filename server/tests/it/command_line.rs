//! The binary: what it prints, and what it says when it cannot start.

mod accounts;
mod safety;

use crate::support::PASSWORD;
use reqwest::StatusCode;
use rustls::pki_types::{CertificateDer, pem::PemObject};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::{
    io::{BufRead, BufReader, Write},
    net::TcpListener,
    os::unix::fs::PermissionsExt,
    path::Path,
    process::{Child, Command, Output, Stdio},
    sync::mpsc::{self, Receiver, RecvTimeoutError},
    time::{Duration, Instant},
};
use tempfile::TempDir;

fn quorate(dir: &Path, args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(args).arg("--data-dir").arg(dir).env_clear().stdin(Stdio::null());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn run(dir: &Path, args: &[&str]) -> Output {
    quorate(dir, args).output().expect("run")
}

fn run_with(dir: &Path, args: &[&str], input: &str) -> Output {
    let mut child = quorate(dir, args).stdin(Stdio::piped()).spawn().expect("run");
    child.stdin.take().expect("stdin").write_all(input.as_bytes()).expect("write");
    child.wait_with_output().expect("wait")
}

fn words(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// A `serve` of its own; killed when dropped.
struct Serve {
    process: Child,
    address: String,
    log: Receiver<String>,
}

/// The next line of a log that holds `words`; none when it ends before.
fn line_with(log: &Receiver<String>, words: &str) -> Option<String> {
    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        match log.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
            Ok(line) if line.contains(words) => return Some(line),
            Ok(_) => {}
            Err(RecvTimeoutError::Disconnected) => return None,
            Err(RecvTimeoutError::Timeout) => panic!("the console does not say: {words}"),
        }
    }
}

impl Serve {
    fn start(dir: &Path) -> Self {
        Self::start_with(dir, &[])
    }

    fn start_with(dir: &Path, more: &[&str]) -> Self {
        // Another test may take the port that was free a moment ago.
        (0..3).find_map(|_| Self::try_start(dir, more)).expect("the console comes up")
    }

    fn try_start(dir: &Path, more: &[&str]) -> Option<Self> {
        // With port 0 nobody would know where it listens.
        let address = TcpListener::bind("127.0.0.1:0").and_then(|free| free.local_addr()).expect("port").to_string();
        let args = [&["serve", "--listen", &address], more].concat();
        let mut process = quorate(dir, &args).spawn().expect("serve");
        let stderr = BufReader::new(process.stderr.take().expect("stderr"));
        let (tell, log) = mpsc::channel();
        std::thread::spawn(move || {
            for line in stderr.lines().map_while(Result::ok) {
                let _ = tell.send(line);
            }
        });
        let serve = Self { process, address, log };
        line_with(&serve.log, "console started")?;
        Some(serve)
    }

    fn signal(&self, signal: &str) {
        let sent = Command::new("kill").args([signal, &self.process.id().to_string()]).status().expect("kill");
        assert!(sent.success());
    }

    fn ends_within(&mut self, limit: Duration) -> bool {
        let deadline = Instant::now() + limit;
        while Instant::now() < deadline {
            if self.process.try_wait().expect("wait").is_some() {
                return true;
            }
            std::thread::park_timeout(Duration::from_millis(20));
        }
        false
    }
}

impl Drop for Serve {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn dir() -> TempDir {
    tempfile::Builder::new().prefix("q").tempdir().expect("dir")
}

#[test]
fn users_and_tokens_are_made_beside_a_running_console() {
    let dir = dir();
    let mut serve = Serve::start(dir.path());
    let added =
        run_with(dir.path(), &["user", "add", "--name", "anna", "--role", "admin", "--password-stdin"], PASSWORD);
    assert!(added.status.success(), "{}", words(&added));
    let token = run(dir.path(), &["token", "create", "--name", "ci", "--role", "admin"]);
    assert!(token.status.success(), "{}", words(&token));
    let token = String::from_utf8(token.stdout).expect("text");
    assert!(token.starts_with("quorate_") && token.trim_end().len() == 51 && token.ends_with('\n'), "{token}");
    let weak = run_with(dir.path(), &["user", "passwd", "--name", "anna", "--password-stdin"], "password1234\n");
    assert!(!weak.status.success() && words(&weak).contains("too common"), "{}", words(&weak));
    let twice = run_with(dir.path(), &["user", "add", "--name", "ANNA", "--role", "viewer"], PASSWORD);
    assert!(!twice.status.success() && words(&twice).contains("already exists"), "{}", words(&twice));
    serve.signal("-TERM");
    assert!(serve.ends_within(Duration::from_secs(5)));
}

#[test]
fn without_a_terminal_the_set_up_link_goes_to_a_private_file() {
    let dir = dir();
    let mut serve = Serve::start(dir.path());
    let file = dir.path().join("setup-code");
    let deadline = Instant::now() + Duration::from_secs(10);
    while !file.exists() && Instant::now() < deadline {
        std::thread::park_timeout(Duration::from_millis(20));
    }
    let link = std::fs::read_to_string(&file).expect("link");
    assert!(link.contains("/setup#"), "{link}");
    assert_eq!(std::fs::metadata(&file).expect("stat").permissions().mode() & 0o777, 0o600);
    serve.signal("-INT");
    assert!(serve.ends_within(Duration::from_secs(5)));
}

#[test]
fn a_busy_port_a_locked_directory_and_a_wrong_key_are_named() {
    let busy = TcpListener::bind("127.0.0.1:0").expect("port");
    let address = busy.local_addr().expect("address").to_string();
    let one = dir();
    let output = run(one.path(), &["serve", "--listen", &address]);
    assert!(!output.status.success());
    assert!(words(&output).contains("--listen") && words(&output).contains(&address), "{}", words(&output));

    let two = dir();
    let _serve = Serve::start(two.path());
    let second = run(two.path(), &["serve", "--listen", "127.0.0.1:0"]);
    assert!(!second.status.success(), "{}", words(&second));
    assert!(words(&second).contains(&two.path().display().to_string()), "{}", words(&second));

    let key = one.path().join("master.key");
    let right = std::fs::read(&key).expect("key");
    std::fs::rename(&key, one.path().join("elsewhere")).expect("away");
    let missing = run(one.path(), &["migrate"]);
    assert!(!missing.status.success() && words(&missing).contains("master.key"), "{}", words(&missing));
    assert!(!key.exists(), "no new key beside a database that has one");
    let other = dir();
    assert!(run(other.path(), &["migrate"]).status.success());
    std::fs::copy(other.path().join("master.key"), &key).expect("wrong key");
    let wrong = run(one.path(), &["migrate"]);
    assert!(!wrong.status.success() && words(&wrong).contains("key"), "{}", words(&wrong));
    std::fs::write(&key, right).expect("right key");
    let again = run(one.path(), &["migrate"]);
    assert!(again.status.success(), "nothing was overwritten: {}", words(&again));
}

#[test]
fn plain_http_stays_on_loopback() {
    let dir = dir();
    let output = run(dir.path(), &["serve", "--listen", "0.0.0.0:0"]);
    assert!(!output.status.success() && words(&output).contains("--tls-self-signed"), "{}", words(&output));
    let output = run(dir.path(), &["serve", "--listen", "0.0.0.0:0", "--tls-self-signed"]);
    assert!(!output.status.success() && words(&output).contains("--public-url"), "{}", words(&output));
}

#[test]
fn the_document_is_printed_without_a_data_directory() {
    let dir = dir();
    let output = run(&dir.path().join("never-made"), &["openapi"]);
    assert!(output.status.success() && output.stdout.starts_with(b"{"));
    assert!(!dir.path().join("never-made").exists());
}

#[test]
fn healthcheck_succeeds_while_the_console_is_ready() {
    let dir = dir();
    let mut serve = Serve::start(dir.path());
    let address = serve.address.clone();
    let check = ["healthcheck", "--listen", address.as_str()];
    let ready = run(dir.path(), &check);
    assert!(ready.status.success(), "{}", words(&ready));
    serve.signal("-TERM");
    assert!(serve.ends_within(Duration::from_secs(5)));
    let gone = run(dir.path(), &check);
    assert_eq!(gone.status.code(), Some(1));
    assert!(words(&gone).contains("not ready") && words(&gone).contains(&address), "{}", words(&gone));
}

#[tokio::test(flavor = "multi_thread")]
async fn passwd_changes_the_password_of_a_running_console_and_ends_the_sessions() {
    const NEW: &str = "river glass mint oak";
    let dir = dir();
    let serve = Serve::start(dir.path());
    let add = ["user", "add", "--name", "anna", "--role", "viewer", "--password-stdin"];
    assert!(run_with(dir.path(), &add, PASSWORD).status.success());
    let browser = reqwest::Client::builder().cookie_store(true).build().expect("client");
    let rpc = async |name: &str, body: Value| {
        let request = browser.post(format!("http://{}/rpc/{name}", serve.address)).header("accept", "application/json");
        let request = match body {
            Value::String(fields) => request.header("content-type", "application/x-www-form-urlencoded").body(fields),
            body => request.json(&body),
        };
        request.send().await.expect("answer")
    };
    let log_in = async |password: &str| {
        let fields = format!("name=anna&password={}", password.replace(' ', "+"));
        rpc("login", fields.into()).await.status()
    };
    let who = async || rpc("session", json!({})).await.json::<Value>().await.expect("json");
    assert_eq!(log_in(PASSWORD).await, StatusCode::OK);
    assert_eq!(who().await["name"], "anna");

    let missing = run_with(dir.path(), &["user", "passwd", "--name", "otto", "--password-stdin"], NEW);
    assert!(!missing.status.success() && words(&missing).contains("otto"), "{}", words(&missing));
    let changed = run_with(dir.path(), &["user", "passwd", "--name", "anna", "--password-stdin"], NEW);
    assert!(changed.status.success(), "{}", words(&changed));

    assert_eq!(who().await, Value::Null, "its sessions ended");
    assert_eq!(log_in(PASSWORD).await, StatusCode::UNAUTHORIZED);
    assert_eq!(log_in(NEW).await, StatusCode::OK);
}

#[test]
fn healthcheck_speaks_tls_where_the_console_does() {
    let dir = dir();
    let mut serve = Serve::start_with(dir.path(), &["--tls-self-signed"]);
    let ready = run(dir.path(), &["healthcheck", "--listen", &serve.address]);
    assert!(ready.status.success(), "{}", words(&ready));
    let file = dir.path().join("self-signed.pem");
    assert_eq!(std::fs::metadata(&file).expect("made").permissions().mode() & 0o777, 0o600);
    let certificate = CertificateDer::from_pem_slice(&std::fs::read(&file).expect("read")).expect("a certificate");
    let fingerprint: Vec<String> = Sha256::digest(&certificate).iter().map(|byte| format!("{byte:02X}")).collect();
    let line = line_with(&serve.log, "serving this certificate").expect("a line");
    assert!(line.contains(&fingerprint.join(":")), "people compare it with what their browser shows: {line}");
    serve.signal("-HUP");
    let ready = run(dir.path(), &["healthcheck", "--listen", &serve.address]);
    assert!(ready.status.success(), "a hang-up takes certificates over and ends nothing: {}", words(&ready));
    serve.signal("-TERM");
    assert!(serve.ends_within(Duration::from_secs(5)));
}

#[test]
fn half_of_tls_and_a_certificate_that_is_none_are_named() {
    let dir = dir();
    let half = run(dir.path(), &["serve", "--tls-cert", "cert.pem"]);
    assert!(!half.status.success() && words(&half).contains("--tls-key"), "{}", words(&half));
    let file = dir.path().join("none.pem");
    std::fs::write(&file, "nonsense").expect("write");
    let name = file.display().to_string();
    let none = run(dir.path(), &["serve", "--listen", "127.0.0.1:0", "--tls-cert", &name, "--tls-key", &name]);
    assert!(!none.status.success() && words(&none).contains("none.pem"), "{}", words(&none));
}

#[test]
fn the_unit_is_printed() {
    let dir = dir();
    let output = run(dir.path(), &["unit"]);
    let unit = String::from_utf8(output.stdout).expect("text");
    for line in ["[Service]", "ProtectSystem=strict", "LoadCredential=quorate-master-key:/etc/quorate/master.key"] {
        assert!(unit.lines().any(|have| have == line), "{line}");
    }
}

#[tokio::test]
async fn verify_names_a_row_that_was_changed_behind_the_consoles_back() {
    use sqlx::{ConnectOptions, sqlite::SqliteConnectOptions};
    let dir = dir();
    for name in ["anna", "otto", "nora"] {
        let add = ["user", "add", "--name", name, "--role", "admin", "--password-stdin"];
        assert!(run_with(dir.path(), &add, PASSWORD).status.success());
    }
    let verify = |anchor: &str| run(dir.path(), &["audit", "verify", "--from-anchor", anchor]);
    let said = |output: &Output| String::from_utf8_lossy(&output.stdout).into_owned();
    let whole = run(dir.path(), &["audit", "verify"]);
    assert!(whole.status.success(), "{}", words(&whole));
    let head = said(&whole).lines().find_map(|line| line.strip_prefix("head: ").map(str::to_owned)).expect("a head");
    assert!(verify(&head).status.success());
    let nonsense = verify("nonsense");
    assert!(!nonsense.status.success() && words(&nonsense).contains("anchor"), "{}", words(&nonsense));

    let mut conn = SqliteConnectOptions::new().filename(dir.path().join("quorate.db")).connect().await.expect("opens");
    let tamper = "DROP TRIGGER audit_is_append_only_update; UPDATE audit SET object = 'eve' WHERE seq = 2";
    sqlx::raw_sql(tamper).execute(&mut conn).await.expect("tampered");
    let altered = verify(&head);
    assert_eq!(altered.status.code(), Some(1));
    assert!(said(&altered).contains("Hash mismatch at entry 2:"), "{}", said(&altered));
    let cut = "UPDATE audit SET object = 'otto' WHERE seq = 2; DROP TRIGGER audit_is_append_only_delete; \
               DELETE FROM audit WHERE seq = 3; UPDATE sqlite_sequence SET seq = 2 WHERE name = 'audit'";
    sqlx::raw_sql(cut).execute(&mut conn).await.expect("cut off");
    assert!(run(dir.path(), &["audit", "verify"]).status.success(), "without an anchor nobody can tell");
    let cut = verify(&head);
    assert_eq!(cut.status.code(), Some(1));
    assert!(said(&cut).contains("Entry 3 is missing"), "{}", said(&cut));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_master_key_is_changed_while_the_console_rests_and_nothing_is_lost() {
    let dir = dir();
    let add = ["user", "add", "--name", "anna", "--role", "admin", "--password-stdin"];
    assert!(run_with(dir.path(), &add, PASSWORD).status.success());
    let token = run(dir.path(), &["token", "create", "--name", "ci", "--role", "admin"]);
    let token = String::from_utf8(token.stdout).expect("text").trim().to_owned();
    let ssh_key = async |serve: &Serve| {
        let url = format!("http://{}/api/v1/ssh-key", serve.address);
        let answer = reqwest::Client::new().get(url).bearer_auth(&token).send().await.expect("answer");
        answer.json::<Value>().await.expect("json")["public_key"].as_str().expect("a key").to_owned()
    };
    let mut serve = Serve::start(dir.path());
    let before = ssh_key(&serve).await;
    let refused = run(dir.path(), &["secrets", "rotate"]);
    assert!(!refused.status.success() && words(&refused).contains("stop it first"), "{}", words(&refused));
    serve.signal("-TERM");
    assert!(serve.ends_within(Duration::from_secs(5)));

    let key = dir.path().join("master.key");
    let old = std::fs::read(&key).expect("key");
    let rotated = run(dir.path(), &["secrets", "rotate"]);
    assert!(rotated.status.success(), "{}", words(&rotated));
    assert_ne!(std::fs::read(&key).expect("key"), old);
    let kept = dir.path().join("master.key.old");
    assert_eq!(std::fs::read(&kept).expect("kept"), old);
    let serve = Serve::start(dir.path());
    assert_eq!(ssh_key(&serve).await, before, "what was sealed opens");
    assert!(!kept.exists(), "the start shows that the new key is good");
}

#[test]
fn commands_find_a_key_that_is_elsewhere() {
    let (dir, etc) = (dir(), dir());
    let key = etc.path().join("the.key");
    std::fs::write(&key, "ab".repeat(32)).expect("write");
    let name = key.display().to_string();
    let with = run(dir.path(), &["migrate", "--master-key", &name]);
    assert!(with.status.success(), "{}", words(&with));
    assert!(!dir.path().join("master.key").exists());
    let without = run(dir.path(), &["migrate"]);
    assert!(!without.status.success() && words(&without).contains("master key"), "{}", words(&without));
}

#[test]
fn tokens_are_made_with_an_end_listed_and_revoked() {
    let dir = dir();
    let add = ["user", "add", "--name", "anna", "--role", "admin", "--password-stdin"];
    assert!(run_with(dir.path(), &add, PASSWORD).status.success());
    assert!(run(dir.path(), &["user", "add-service", "bot", "operator"]).status.success());
    let token = |args: &[&str]| run(dir.path(), &[&["token"], args].concat());
    let create = |more: &[&str]| token(&[&["create", "--name", "ci"], more].concat());
    let listed = || String::from_utf8(token(&["list"]).stdout).expect("text");

    let made = create(&["--role", "operator", "--user", "bot", "--expires", "30d"]);
    assert!(made.status.success() && words(&made).contains("expires on"), "{}", words(&made));
    let made = create(&["--role", "admin", "--expires", "never", "--destructive"]);
    assert!(made.status.success() && words(&made).contains("never expires"), "{}", words(&made));
    let list = listed();
    let rows: Vec<Vec<&str>> = list.lines().map(|line| line.split('\t').collect()).collect();
    let [bot, anna] = &rows[..] else { panic!("{list}") };
    assert_eq!(bot[1..5], ["ci", "bot", "operator", "all"]);
    assert!(bot[5].ends_with(" UTC"), "{bot:?}");
    assert_eq!(
        anna[1..],
        ["ci", "anna", "admin,destructive", "all", "never", "never", "-", "cli"],
        "a person owns what is nobody's"
    );

    for (args, why) in [
        (&["--role", "admin", "--user", "bot"][..], "cannot exceed"),
        (&["--role", "viewer", "--expires", "yesterday"][..], "90d"),
        (&["--role", "viewer", "--expires", "2020-01-01"][..], "later date"),
        (&["--role", "viewer", "--cluster", "nowhere"][..], "nowhere"),
    ] {
        let refused = create(args);
        assert!(!refused.status.success() && words(&refused).contains(why), "{args:?}: {}", words(&refused));
        assert!(refused.stdout.is_empty(), "{args:?}");
    }
    assert!(token(&["revoke", bot[0]]).status.success());
    let after = listed();
    assert!(after.lines().count() == 1 && after.starts_with(anna[0]), "{after}");
    assert!(!token(&["revoke", bot[0]]).status.success(), "it is not there any more");
}
