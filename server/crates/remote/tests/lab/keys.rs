//! Logins with imported keys and with the keys of an external agent.

use super::support::*;
use quorate_remote::{ConsoleKey, HostPool, Login, RemoteError, Target, list_agent_keys};
use secrecy::SecretString;
use std::path::Path;
use std::{fs, process};

/// Generates a key pair with ssh-keygen and returns the public key line.
fn keygen(file: &Path, args: &[&str], passphrase: &str) -> String {
    let status = process::Command::new("ssh-keygen").args(["-q", "-N", passphrase, "-f"]).arg(file).args(args).status();
    assert!(status.expect("ssh-keygen").success());
    fs::read_to_string(file.with_extension("pub")).expect("public line").trim().to_owned()
}

async fn import(pool: &HostPool, file: &Path, passphrase: &str) -> ConsoleKey {
    let text = SecretString::from(fs::read_to_string(file).expect("private key"));
    pool.import_key(&text, Some(&SecretString::from(passphrase)), "build").await.expect("the key is imported")
}

#[tokio::test]
async fn each_host_is_offered_only_its_configured_key() {
    let fixture = LabFixture::with_forwarding(2).await;
    let dir = tempfile::tempdir().expect("a directory");
    let console = TestConsole::new(&ConsoleKey::generate("not on these hosts").expect("key")).await;
    let formats: [(&str, &[&str]); 3] = [
        ("ops", &["-t", "ed25519"]),
        ("guest", &["-t", "ecdsa", "-b", "384", "-m", "PEM"]),
        ("opspw", &["-t", "ecdsa", "-m", "PKCS8"]),
    ];
    for (login, args) in formats {
        let file = dir.path().join(login);
        let public = keygen(&file, args, "hush hush");
        let target =
            Target { login: Login::Key(import(&console.pool, &file, "hush hush").await), ..fixture.target(0, login) };
        let refused = console.login_error(&target).await;
        assert!(
            matches!(&refused, RemoteError::AuthRefused { credential, .. } if credential.starts_with("the key SHA256:")),
            "{refused}"
        );
        let add = format!("printf '%s\n' '{public}' >/home/{login}/.ssh/authorized_keys");
        fixture.exec(0, &add).await;
        assert_eq!(user_name(&*console.host(&target).await).await, login);
        let with_console_key = console.login_error(&Target { login: Login::Console, ..target }).await;
        assert!(
            matches!(&with_console_key, RemoteError::AuthRefused { credential, .. } if credential == "the console's key"),
            "{with_console_key}"
        );
    }
    // The jump host and the target use different keys.
    let key = import(&console.pool, &dir.path().join("guest"), "hush hush").await;
    let jump = Target { login: Login::Key(key), ..fixture.target(0, "guest") };
    let destination_key = import(&console.pool, &dir.path().join("ops"), "hush hush").await;
    fixture.lab.authorize_on(fixture.lab_host(1), &destination_key.public_key_line()).await;
    let target_behind_jump = Target { login: Login::Key(destination_key), ..fixture.target_via(1, "ops", &jump) };
    assert_eq!(user_name(&*console.host(&target_behind_jump).await).await, "ops");
}

#[tokio::test]
async fn logs_in_with_an_agent_and_reports_a_missing_agent() {
    let fixture = LabFixture::new(1).await;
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
    until(5 * SECOND, "the agent responds", async || list_agent_keys(&socket).await.is_ok()).await;
    assert_eq!(list_agent_keys(&socket).await.expect("the agent's keys"), []);
    let console = TestConsole::new(&ConsoleKey::generate("not on this host").expect("key")).await;
    let target = Target { login: Login::Agent(socket.clone()), ..fixture.target(0, "ops") };
    fixture.exec(0, &format!("printf '%s\n' '{public}' >/home/ops/.ssh/authorized_keys")).await;
    let empty_agent_error = console.login_error(&target).await;
    assert!(
        matches!(&empty_agent_error, RemoteError::AuthRefused { credential, .. } if credential.starts_with("any key of the agent")),
        "{empty_agent_error}"
    );
    let add = process::Command::new("ssh-add").arg("-q").arg(&file).env("SSH_AUTH_SOCK", &socket).status();
    assert!(add.expect("ssh-add").success());
    let offered: Vec<String> =
        list_agent_keys(&socket).await.expect("the agent's keys").into_iter().map(|key| key.line).collect();
    assert_eq!(offered, [public]);
    assert_eq!(user_name(&*console.host(&target).await).await, "ops");
    agent.kill().expect("killed");
    agent.wait().expect("reaped");
    console.pool.remove(&target.id).await;
    let no_agent = console.login_error(&target).await;
    assert!(matches!(no_agent, RemoteError::NoAgent { .. }), "{no_agent}");
    assert!(
        no_agent.to_string().contains(&format!("cannot reach the SSH agent at {}", socket.display())),
        "{no_agent}"
    );
}
