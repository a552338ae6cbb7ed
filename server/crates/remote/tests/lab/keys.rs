//! Logins entered with other keys than the console's own: imported ones, and those of an agent.

use super::support::*;
use quorate_remote::{Command, ConsoleKey, HostPool, Login, RemoteError, Target, agent_offers};
use secrecy::SecretString;
use std::{fs, path::Path, process, time::Duration};

/// Makes a key pair with ssh-keygen; the public line.
fn keygen(file: &Path, how: &[&str], passphrase: &str) -> String {
    let made = process::Command::new("ssh-keygen").args(["-q", "-N", passphrase, "-f"]).arg(file).args(how).status();
    assert!(made.expect("ssh-keygen").success());
    fs::read_to_string(file.with_extension("pub")).expect("public line").trim().to_owned()
}

async fn import(pool: &HostPool, file: &Path, passphrase: &str) -> ConsoleKey {
    let text = SecretString::from(fs::read_to_string(file).expect("private key"));
    pool.open_key(&text, Some(&SecretString::from(passphrase)), "build").await.expect("opened")
}

#[tokio::test]
async fn each_host_is_entered_with_its_own_key_and_no_other_is_tried() {
    let stage = Stage::new(2).await;
    let dir = tempfile::tempdir().expect("a directory");
    let console = Console::new(&ConsoleKey::generate("not on these hosts").expect("key")).await;
    let forms: [(&str, &[&str]); 3] = [
        ("ops", &["-t", "ed25519"]),
        ("guest", &["-t", "ecdsa", "-b", "384", "-m", "PEM"]),
        ("opspw", &["-t", "ecdsa", "-m", "PKCS8"]),
    ];
    for (login, how) in forms {
        let file = dir.path().join(login);
        let public = keygen(&file, how, "hush hush");
        let target =
            Target { login: Login::Key(import(&console.pool, &file, "hush hush").await), ..stage.target(0, login) };
        let refused = console.pool.host(&target).await.err().expect("not there yet");
        assert!(
            matches!(&refused, RemoteError::AuthRefused { with, .. } if with.starts_with("the key SHA256:")),
            "{refused}"
        );
        let add = format!("printf '%s\n' '{public}' >/home/{login}/.ssh/authorized_keys");
        stage.lab.exec(stage.leased(0), &add).await;
        assert_eq!(say(&*console.host(&target).await, Command::new(["id", "-un"])).await, login);
        let own = console.pool.host(&Target { login: Login::Console, ..target }).await.err().expect("the other key");
        assert!(matches!(&own, RemoteError::AuthRefused { with, .. } if with == "the console's key"), "{own}");
    }
    // The way and the host behind it are entered with keys of their own.
    let key = import(&console.pool, &dir.path().join("guest"), "hush hush").await;
    let jump = Target { login: Login::Key(key), ..stage.target(0, "guest") };
    let inner = import(&console.pool, &dir.path().join("ops"), "hush hush").await;
    stage.lab.authorize_on(stage.leased(1), &inner.public_line()).await;
    let behind = Target { login: Login::Key(inner), ..stage.behind(1, "ops", &jump) };
    assert_eq!(say(&*console.host(&behind).await, Command::new(["id", "-un"])).await, "ops");
}

#[tokio::test]
async fn an_agent_opens_a_login_and_is_named_when_it_is_gone() {
    let stage = Stage::new(1).await;
    let dir = tempfile::Builder::new().prefix("q").tempdir_in("/tmp").expect("a directory");
    let (socket, file) = (dir.path().join("agent"), dir.path().join("key"));
    let public = keygen(&file, &["-t", "rsa", "-b", "3072"], "");
    let mut agent = process::Command::new("ssh-agent")
        .arg("-D")
        .arg("-a")
        .arg(&socket)
        .stdout(process::Stdio::null())
        .spawn()
        .expect("ssh-agent");
    until(Duration::from_secs(5), "the agent answers", async || agent_offers(&socket).await.is_ok()).await;
    assert_eq!(agent_offers(&socket).await.expect("offers"), []);
    let console = Console::new(&ConsoleKey::generate("not on this host").expect("key")).await;
    let target = Target { login: Login::Agent(socket.clone()), ..stage.target(0, "ops") };
    stage.lab.exec(stage.leased(0), &format!("printf '%s\n' '{public}' >/home/ops/.ssh/authorized_keys")).await;
    let empty = console.pool.host(&target).await.err().expect("no key");
    assert!(
        matches!(&empty, RemoteError::AuthRefused { with, .. } if with.starts_with("any key of the agent")),
        "{empty}"
    );
    let add = process::Command::new("ssh-add").arg("-q").arg(&file).env("SSH_AUTH_SOCK", &socket).status();
    assert!(add.expect("ssh-add").success());
    let offered: Vec<String> = agent_offers(&socket).await.expect("offers").into_iter().map(|half| half.line).collect();
    assert_eq!(offered, [public]);
    assert_eq!(say(&*console.host(&target).await, Command::new(["id", "-un"])).await, "ops");
    agent.kill().expect("killed");
    agent.wait().expect("reaped");
    console.pool.forget(&target.id).await;
    let gone = console.pool.host(&target).await.err().expect("gone");
    assert!(matches!(gone, RemoteError::NoAgent { .. }), "{gone}");
    assert!(gone.to_string().contains(&format!("cannot reach the SSH agent at {}", socket.display())), "{gone}");
}
