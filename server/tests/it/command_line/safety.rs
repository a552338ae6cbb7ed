//! The console's machine is gone: what `quorate backup` left, `quorate restore` brings back with the real binary, or refuses.

use super::{Serve, dir, quorate, run, run_with, words};
use crate::support::{PASSWORD, until};
use quorate_domain::{ClusterId, OperationId, Timestamp, operation::LogKind, plan::OperationClass};
use quorate_store::{MasterKey, NewOperation, Store};
use reqwest::{Client, Method, StatusCode};
use serde_json::{Value, json};
use std::{
    fs,
    io::Write,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::{Output, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};
use tempfile::TempDir;

/// What of a console somebody keeps elsewhere.
struct Kept {
    away: TempDir,
    copy: PathBuf,
    key: PathBuf,
}

impl Kept {
    fn restore(&self, from: &str, data_dir: &Path, more: &[&str]) -> Output {
        let key = self.key.display().to_string();
        run(data_dir, &[&["restore", "--from", from, "--key", &key], more].concat())
    }

    fn copy(&self) -> String {
        self.copy.display().to_string()
    }
}

/// A console with an admin, and its copy beside a copy of its key.
fn kept() -> (TempDir, Kept) {
    let dir = dir();
    let add = ["user", "add", "--name", "anna", "--role", "admin", "--password-stdin"];
    assert!(run_with(dir.path(), &add, PASSWORD).status.success());
    let away = self::dir();
    let (copy, key) = (away.path().join("quorate.copy"), away.path().join("kept.key"));
    let done = run(dir.path(), &["backup", "--to", &copy.display().to_string()]);
    assert!(done.status.success(), "{}", words(&done));
    fs::copy(dir.path().join("master.key"), &key).expect("key");
    (dir, Kept { away, copy, key })
}

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

struct Api {
    client: Client,
    url: String,
    token: String,
}

impl Api {
    fn of(serve: &Serve, token: &str) -> Self {
        Self { client: Client::new(), url: format!("http://{}", serve.address), token: token.to_owned() }
    }

    async fn ask(&self, method: Method, path: &str, body: Option<Value>) -> Value {
        let request = self.client.request(method, format!("{}/api/v1{path}", self.url)).bearer_auth(&self.token);
        let request = if let Some(body) = body { request.json(&body) } else { request };
        let answer = request.send().await.expect("answer").error_for_status().expect(path);
        answer.json().await.expect("json")
    }
}

fn token(dir: &Path) -> String {
    let made = run(dir, &["token", "create", "--name", "ci", "--role", "admin"]);
    assert!(made.status.success(), "{}", words(&made));
    said(&made).trim().to_owned()
}

/// An operation that is under way, as far as the database says.
async fn under_way(dir: &Path) -> OperationId {
    let key = MasterKey::load_or_create(dir, None).expect("key");
    let store = Store::open(dir, key).await.expect("store");
    let new = NewOperation {
        id: OperationId::from_random([5; 10]),
        kind: "install_cluster".into(),
        kind_version: 1,
        class: OperationClass::Dangerous,
        title: "Install orders".into(),
        cluster: Some(ClusterId::from_random([6; 10])),
        cluster_name: "orders".into(),
        actor: "anna".into(),
        approved_by: String::new(),
        plan_json: "{}".into(),
        view_json: r#"{"steps":[{"title":"first"}]}"#.into(),
        step_count: 1,
        hosts: vec![],
        started_at: Timestamp(1),
    };
    let mut tx = store.begin().await.expect("begins");
    tx.insert_operation(&new).await.expect("accepted");
    tx.append_log(&new.id, 0, LogKind::Started, "", Timestamp(2)).await.expect("legal");
    tx.commit().await.expect("commits");
    store.close().await;
    new.id
}

#[tokio::test(flavor = "multi_thread")]
async fn a_console_whose_machine_is_gone_comes_back_in_one_command() {
    let old = dir();
    let add = ["user", "add", "--name", "anna", "--role", "admin", "--password-stdin"];
    assert!(run_with(old.path(), &add, PASSWORD).status.success());
    let token = token(old.path());
    let mut serve = Serve::start(old.path());
    let operation = under_way(old.path()).await;
    let api = Arc::new(Api::of(&serve, &token));
    let key_of_old = api.ask(Method::GET, "/ssh-key", None).await;
    let vault = api.ask(Method::GET, "/vaults", None).await[0]["id"].clone();

    // Somebody works on while it is copied.
    let (stop, writes) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let (writer, ended, counted) = (Arc::clone(&api), Arc::clone(&stop), Arc::clone(&writes));
    let working = tokio::spawn(async move {
        while !ended.load(Ordering::SeqCst) {
            let keep = 1 + counted.load(Ordering::SeqCst) % 1000;
            let given = json!({"vault": vault, "cron": "0 3 * * *", "time_zone": "UTC", "keep": keep, "enabled": true});
            writer.ask(Method::PUT, "/console/backups/schedule", Some(given)).await;
            counted.fetch_add(1, Ordering::SeqCst);
        }
    });
    until("somebody works", async || writes.load(Ordering::SeqCst) > 0).await;
    let away = dir();
    let (copy, key) = (away.path().join("quorate.copy"), away.path().join("kept.key"));
    let from = old.path().to_owned();
    let to = copy.display().to_string();
    let done = tokio::task::spawn_blocking(move || run(&from, &["backup", "--to", &to])).await.expect("ran");
    assert!(done.status.success(), "{}", words(&done));
    assert!(done.stdout.is_empty() && words(&done).contains("master.key"), "{}", words(&done));
    stop.store(true, Ordering::SeqCst);
    working.await.expect("it was never refused");
    assert_eq!(fs::metadata(&copy).expect("stat").permissions().mode() & 0o777, 0o600);
    let stood = api.ask(Method::GET, "/console/backups", None).await;
    assert_eq!(stood["backups"][0]["name"], copy.display().to_string(), "{stood}");
    fs::copy(old.path().join("master.key"), &key).expect("key");
    serve.signal("-KILL");
    assert!(serve.ends_within(Duration::from_secs(5)));
    drop(old);

    let new = dir();
    let data_dir = new.path().join("data");
    let kept = Kept { away, copy, key };
    let restored = kept.restore(&kept.copy(), &data_dir, &[]);
    assert!(restored.status.success(), "{}", words(&restored));
    let told = said(&restored);
    assert!(told.contains(operation.as_str()) && told.contains("quorate serve --data-dir"), "{told}");
    for name in ["quorate.db", "master.key"] {
        let mode = fs::metadata(data_dir.join(name)).expect(name).permissions().mode() & 0o777;
        assert_eq!(mode, 0o600, "{name}");
    }

    let serve = Serve::start(&data_dir);
    let api = Api::of(&serve, &token);
    assert_eq!(api.ask(Method::GET, "/ssh-key", None).await, key_of_old, "what was sealed opens");
    let row = &api.ask(Method::GET, "/operations", None).await[0];
    assert_eq!((row["id"].as_str(), row["state"].as_str()), (Some(operation.as_str()), Some("stuck")));
    assert!(row["reason"].as_str().expect("a reason").contains("restored from a console backup"), "{row}");
    let stood = api.ask(Method::GET, "/console/backups", None).await;
    assert!(stood["restored"]["backup_of"].is_i64() && stood["schedule"]["next_at"].is_i64(), "{stood}");
    let fields = format!("name=anna&password={}", PASSWORD.replace(' ', "+"));
    let login = Client::new()
        .post(format!("http://{}/rpc/login", serve.address))
        .header("accept", "application/json")
        .header("content-type", "application/x-www-form-urlencoded")
        .body(fields);
    assert_eq!(login.send().await.expect("answer").status(), StatusCode::OK);
}

#[test]
fn what_is_no_whole_copy_or_has_another_key_is_refused_and_nothing_is_written() {
    let (_old, kept) = kept();
    let good = fs::read(&kept.copy).expect("copy");
    let refused = |from: &str, word: &str| {
        let new = dir();
        let output = kept.restore(from, new.path(), &[]);
        assert_eq!(output.status.code(), Some(1), "{word}");
        assert!(words(&output).contains(word), "{}", words(&output));
        assert!(!new.path().join("quorate.db").exists() && !new.path().join("master.key").exists(), "{word}");
        assert!(!new.path().join("restoring").exists(), "{word}");
    };
    let bad = kept.away.path().join("bad");
    let bad_is = |bytes: &[u8]| {
        fs::write(&bad, bytes).expect("write");
        bad.display().to_string()
    };
    let mut flipped = good.clone();
    flipped[good.len() * 2 / 3] ^= 0x10;
    refused(&bad_is(&flipped), "SHA-256");
    refused(&bad_is(&good[..good.len() / 2]), "truncated");
    refused(&bad_is(&good[..good.len() - 1]), "truncated");
    refused(&bad_is(b"<html>not found</html>"), "not a database");
    refused(&kept.away.path().join("nowhere").display().to_string(), "nowhere");

    let new = dir();
    let output = run(new.path(), &["restore", "--from", &kept.copy()]);
    assert!(!output.status.success() && words(&output).contains("--key"), "{}", words(&output));

    let other = dir();
    assert!(run(other.path(), &["migrate"]).status.success());
    let wrong = Kept { key: other.path().join("master.key"), copy: kept.copy.clone(), away: dir() };
    let output = wrong.restore(&wrong.copy(), new.path(), &[]);
    assert!(!output.status.success() && words(&output).contains("not the master key"), "{}", words(&output));
    assert!(!new.path().join("quorate.db").exists() && !new.path().join("master.key").exists());
    fs::write(wrong.away.path().join("none"), "no key").expect("write");
    let none = Kept { key: wrong.away.path().join("none"), copy: wrong.copy.clone(), away: dir() };
    let output = none.restore(&none.copy(), new.path(), &[]);
    assert!(!output.status.success() && words(&output).contains("64 hex digits"), "{}", words(&output));
}

#[test]
fn a_console_that_is_there_is_only_set_aside_and_never_while_it_runs() {
    let (old, kept) = kept();
    let output = kept.restore(&kept.copy(), old.path(), &[]);
    assert!(!output.status.success() && words(&output).contains("--replace"), "{}", words(&output));
    let serve = Serve::start(old.path());
    let output = kept.restore(&kept.copy(), old.path(), &["--replace"]);
    assert!(!output.status.success() && words(&output).contains("stop it first"), "{}", words(&output));
    drop(serve);
    let before = fs::read(old.path().join("quorate.db")).expect("database");
    let output = kept.restore(&kept.copy(), old.path(), &["--replace"]);
    assert!(output.status.success(), "{}", words(&output));
    let aside = fs::read_dir(old.path()).expect("list").filter_map(Result::ok).map(|entry| entry.path());
    let aside = aside.filter(|path| path.display().to_string().contains("/replaced-")).collect::<Vec<_>>();
    assert_eq!(aside.len(), 1);
    assert_eq!(fs::read(aside[0].join("quorate.db")).expect("set aside"), before);
    assert!(said(&output).contains(&aside[0].display().to_string()), "{}", said(&output));
    assert!(run(old.path(), &["token", "create", "--name", "ci", "--role", "admin"]).status.success());
}

#[test]
fn a_copy_goes_through_a_pipe_and_comes_back_from_one() {
    let (old, kept) = kept();
    let piped = run(old.path(), &["backup", "--to", "-"]);
    assert!(piped.status.success() && piped.stdout.starts_with(b"SQLite format 3\0"), "{}", words(&piped));
    let new = dir();
    let key = kept.key.display().to_string();
    let mut child =
        quorate(new.path(), &["restore", "--from", "-", "--key", &key]).stdin(Stdio::piped()).spawn().expect("run");
    child.stdin.take().expect("stdin").write_all(&piped.stdout).expect("write");
    let output = child.wait_with_output().expect("wait");
    assert!(output.status.success(), "{}", words(&output));
    let passwd = ["user", "passwd", "--name", "anna", "--password-stdin"];
    let there = run_with(new.path(), &passwd, "river glass mint oak");
    assert!(there.status.success(), "the user is there: {}", words(&there));

    let twice = run(old.path(), &["backup", "--to", &kept.copy()]);
    assert!(!twice.status.success() && words(&twice).contains("already exists"), "{}", words(&twice));
    let nowhere = old.path().join("never-made");
    let typo = run(&nowhere, &["backup", "--to", "-"]);
    assert!(!typo.status.success() && typo.stdout.is_empty() && !nowhere.exists(), "{}", words(&typo));
    assert!(!run(old.path(), &["backup"]).status.success(), "it goes somewhere");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_in_a_vault_is_made_beside_a_running_console_and_comes_back() {
    let (old, kept) = kept();
    let token = token(old.path());
    let serve = Serve::start(old.path());
    let done = run(old.path(), &["backup", "--vault", "LOCAL"]);
    assert!(done.status.success(), "{}", words(&done));
    let missing = run(old.path(), &["backup", "--vault", "elsewhere"]);
    assert!(!missing.status.success() && words(&missing).contains("local"), "{}", words(&missing));
    let stood = Api::of(&serve, &token).ask(Method::GET, "/console/backups", None).await;
    let backup = &stood["backups"][0];
    assert_eq!((backup["state"].as_str(), backup["actor"].as_str()), (Some("good"), Some("cli")), "{stood}");
    let file = old.path().join("vault").join(backup["name"].as_str().expect("a name"));
    let new = dir();
    let output = kept.restore(&file.display().to_string(), new.path(), &[]);
    assert!(output.status.success(), "{}", words(&output));
    assert!(run(new.path(), &["token", "create", "--name", "ci", "--role", "admin"]).status.success());
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_storage_follows_a_console_that_is_restored_into_another_directory() {
    let ((old, kept), new) = (kept(), dir());
    let token = token(old.path());
    drop(Serve::start(old.path()));
    let backup = run(old.path(), &["backup", "--to", "-"]).stdout;
    fs::write(&kept.copy, backup).expect("write");
    assert!(kept.restore(&kept.copy(), new.path(), &[]).status.success());
    let storage = new.path().join("vault");
    fs::rename(old.path().join("vault"), &storage).expect("moved");

    let saved = run(new.path(), &["backup", "--vault", "local"]);
    assert!(saved.status.success(), "before the first start: {}", words(&saved));
    let serve = Serve::start(new.path());
    let api = Api::of(&serve, &token);
    assert_eq!(api.ask(Method::GET, "/vaults", None).await[0]["place"]["directory"], json!(storage));
    let backups = api.ask(Method::GET, "/console/backups", None).await;
    assert!(storage.join(backups["backups"][0]["name"].as_str().expect("a name")).is_file(), "{backups}");
}
