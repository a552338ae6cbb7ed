//! Tests for the console's records of its keys. The lab tests cover the changes on hosts.

use super::*;
use crate::Console;
use crate::testing::console_in;
use quorate_domain::hosts::{HostKey, Trust};
use quorate_operations::engine::executor::MIN_ATTEMPTS;
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use tempfile::TempDir;
use tokio::net::TcpListener;

/// Builds a host that is unreachable.
fn host(n: u8, name: &str, trusted: bool) -> HostSummary {
    let trust =
        if trusted { json!({"state": "trusted", "keys": []}) } else { json!({"state": "waiting", "offered": []}) };
    let row = json!({
        "id": HostId::from_random([n; 10]), "name": name, "address": format!("127.0.0.{n}"), "port": 1, "user": "ops", "elevation": "sudo",
        "has_password": false, "trust": trust, "contact": {"state": "never"}, "created_at": 0
    });
    serde_json::from_value(row).expect("a host")
}

async fn start_console(dir: &TempDir) -> Console {
    let console = console_in(dir.path()).await;
    console.start().await.expect("console starts");
    console
}

async fn add_hosts(console: &Console, hosts: &[HostSummary]) {
    let mut tx = console.store.begin().await.expect("begins");
    for host in hosts {
        tx.insert_host(host).await.expect("a host");
    }
    tx.commit().await.expect("commits");
}

async fn recorded_key(console: &Console, host: &HostSummary) -> Option<SshKeyId> {
    console.store.host(&host.id).await.expect("read").expect("host exists").key
}

fn console_fingerprint(console: &Console) -> String {
    console.hosts.pool().expect("pool is started").own_key().fingerprint()
}

#[tokio::test]
async fn rotation_keeps_the_previous_key_while_hosts_still_use_it() {
    let dir = tempfile::Builder::new().prefix("q").tempdir().expect("a directory");
    let console = start_console(&dir).await;
    // An untrusted host may have the key too, for example if its CA was recently removed.
    let (known, waiting) = (host(1, "known", true), host(2, "waiting", false));
    add_hosts(&console, &[known.clone(), waiting.clone()]).await;
    let (operation, first) = (OperationId::from_random([1; 10]), console_fingerprint(&console));
    let run_step = async |console: &Console, host_id: Option<&HostId>, run_step| {
        console.hosts.run_rotation_step(&operation, host_id, run_step).await.expect("done").join("\n")
    };
    run_step(&console, None, SshKeyWork::Renew).await;
    let second = console_fingerprint(&console);
    assert_ne!(first, second);
    run_step(&console, None, SshKeyWork::Renew).await;
    assert_eq!(console_fingerprint(&console), second, "repeating the step generates no further key");
    let previous = console.hosts.previous_ssh_keys().await.expect("read");
    assert_eq!(previous.len(), 1);
    for host in [&known, &waiting] {
        assert_eq!(recorded_key(&console, host).await.as_ref(), Some(&previous[0].id), "{}", host.name);
    }

    let output = run_step(&console, Some(&known.id), SshKeyWork::Authorize(SshKeySlot::Current)).await;
    assert!(output.starts_with("left unchanged: "), "{output}");
    run_step(&console, Some(&known.id), SshKeyWork::Revoke(SshKeySlot::Previous)).await;
    let output = run_step(&console, None, SshKeyWork::DeleteUnused).await;
    assert!(output.starts_with("known, waiting: still using the previous key"), "{output}");
    let row = console.store.host(&known.id).await.expect("read").expect("host exists");
    let effective = console.hosts.effective_login_key(&row, None).await.expect("read");
    assert_eq!(effective.as_ref(), Some(&previous[0].id), "selecting the console's key keeps the previous key");

    console.stop().await;
    let console = start_console(&dir).await;
    assert_eq!(console_fingerprint(&console), second);
    let console_keys = console.hosts.load_console_keys().await.expect("read");
    assert_eq!(
        console_keys.previous.iter().map(|(_, key)| key.fingerprint()).collect::<Vec<_>>(),
        [first],
        "the previous key is still stored"
    );
    let mut tx = console.store.begin().await.expect("begins");
    for host in [&known, &waiting] {
        tx.delete_host(&host.id).await.expect("deleted");
    }
    tx.commit().await.expect("commits");
    assert!(run_step(&console, None, SshKeyWork::DeleteUnused).await.starts_with("deleted: "));
    assert!(console.hosts.previous_ssh_keys().await.expect("read").is_empty());
    console.stop().await;
}

#[tokio::test]
async fn rollback_restores_the_old_key_and_keeps_the_new_key_for_new_hosts() {
    let dir = tempfile::Builder::new().prefix("q").tempdir().expect("a directory");
    let console = start_console(&dir).await;
    let (known, added_later) = (host(1, "known", true), host(2, "since", true));
    add_hosts(&console, std::slice::from_ref(&known)).await;
    let (operation, first) = (OperationId::from_random([1; 10]), console_fingerprint(&console));
    console.hosts.run_rotation_step(&operation, None, SshKeyWork::Renew).await.expect("done");
    let second = console_fingerprint(&console);
    add_hosts(&console, std::slice::from_ref(&added_later)).await;
    for _ in 0..2 {
        console.hosts.run_rotation_step(&operation, None, SshKeyWork::Revert).await.expect("done");
        assert_eq!(console_fingerprint(&console), first);
        assert_eq!(recorded_key(&console, &known).await, None);
        let previous = console.hosts.load_console_keys().await.expect("read").previous;
        assert_eq!(previous.iter().map(|(_, key)| key.fingerprint()).collect::<Vec<_>>(), [second.as_str()]);
        assert_eq!(recorded_key(&console, &added_later).await, Some(previous[0].0.clone()));
    }
    console.stop().await;
}

#[tokio::test]
async fn rotation_retries_a_host_whose_connection_drops() {
    let dir = tempfile::Builder::new().prefix("q").tempdir().expect("a directory");
    let console = start_console(&dir).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let key = HostKey {
        algorithm: "ssh-ed25519".into(),
        fingerprint: "SHA256:x".into(),
        public_key: "ssh-ed25519 AAAA".into(),
    };
    let busy = HostSummary {
        port: listener.local_addr().expect("bound").port(),
        trust: Trust::Trusted { keys: vec![key], ca: None },
        ..host(1, "busy", true)
    };
    add_hosts(&console, std::slice::from_ref(&busy)).await;
    let operation = OperationId::from_random([1; 10]);
    console.hosts.run_rotation_step(&operation, None, SshKeyWork::Renew).await.expect("done");
    let connections = Arc::new(AtomicU32::new(0));
    let counter = connections.clone();
    // Close each connection immediately, as sshd does when it has too many pending logins.
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            counter.fetch_add(1, Ordering::Relaxed);
            drop(stream);
        }
    });
    let authorize = SshKeyWork::Authorize(SshKeySlot::Current);
    let output = console.hosts.run_rotation_step(&operation, Some(&busy.id), authorize).await.expect("done").join("\n");
    assert!(output.starts_with("left unchanged: "), "{output}");
    assert_eq!(connections.load(Ordering::Relaxed), MIN_ATTEMPTS, "{output}");
    console.stop().await;
}
