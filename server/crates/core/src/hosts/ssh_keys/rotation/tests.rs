//! What the console notes of its keys. What hosts do with them is the lab tests' business.

use super::*;
use crate::{Console, testing::console_in};
use quorate_domain::host::{HostKey, Trust};
use quorate_operations::executor::TRIES;
use serde_json::json;
use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering},
};
use tempfile::TempDir;
use tokio::net::TcpListener;

/// A host where nobody answers.
fn host(n: u8, name: &str, trusted: bool) -> HostSummary {
    let trust =
        if trusted { json!({"state": "trusted", "keys": []}) } else { json!({"state": "waiting", "offered": []}) };
    let row = json!({
        "id": HostId::from_random([n; 10]), "name": name, "address": format!("127.0.0.{n}"), "port": 1, "user": "ops", "elevation": "sudo",
        "has_password": false, "trust": trust, "contact": {"state": "never"}, "created_at": 0
    });
    serde_json::from_value(row).expect("a host")
}

async fn up(dir: &TempDir) -> Console {
    let console = console_in(dir.path()).await;
    console.bring_up().await.expect("up");
    console
}

async fn add(console: &Console, hosts: &[HostSummary]) {
    let mut tx = console.store.begin().await.expect("begins");
    for host in hosts {
        tx.insert_host(host).await.expect("a host");
    }
    tx.commit().await.expect("commits");
}

async fn noted(console: &Console, host: &HostSummary) -> Option<SshKeyId> {
    console.store.host(&host.id).await.expect("read").expect("there").key
}

fn own(console: &Console) -> String {
    console.hosts.pool().expect("up").own_key().fingerprint()
}

#[tokio::test]
async fn a_new_key_leaves_each_host_with_the_one_that_it_knows_until_it_is_gone() {
    let dir = tempfile::Builder::new().prefix("q").tempdir().expect("a directory");
    let console = up(&dir).await;
    // One that waits for trust may have been entered for years, and its authority was removed yesterday.
    let (known, waiting) = (host(1, "known", true), host(2, "waiting", false));
    add(&console, &[known.clone(), waiting.clone()]).await;
    let (by, first) = (OperationId::from_random([1; 10]), own(&console));
    let work = async |console: &Console, on: Option<&HostId>, work| {
        console.hosts.ssh_key_work(&by, on, work).await.expect("done").join("\n")
    };
    work(&console, None, SshKeyWork::Renew).await;
    let second = own(&console);
    assert_ne!(first, second);
    work(&console, None, SshKeyWork::Renew).await;
    assert_eq!(own(&console), second, "a console that died over it makes no third one");
    let before = console.hosts.ssh_keys_before().await.expect("read");
    assert_eq!(before.len(), 1);
    for host in [&known, &waiting] {
        assert_eq!(noted(&console, host).await.as_ref(), Some(&before[0].id), "{}", host.name);
    }

    let said = work(&console, Some(&known.id), SshKeyWork::LetIn(WhichKey::Present)).await;
    assert!(said.starts_with("left unchanged: "), "{said}");
    work(&console, Some(&known.id), SshKeyWork::ShutOut(WhichKey::Before)).await;
    let said = work(&console, None, SshKeyWork::Forget).await;
    assert!(said.starts_with("known, waiting: still using the previous key"), "{said}");
    let row = console.store.host(&known.id).await.expect("read").expect("there");
    let kept = console.hosts.key_to_note(&row, None).await.expect("read");
    assert_eq!(kept.as_ref(), Some(&before[0].id), "the console's own means both");

    console.stop().await;
    let console = up(&dir).await;
    assert_eq!(own(&console), second);
    let own = console.hosts.own_keys().await.expect("read");
    assert_eq!(own.before.iter().map(|(_, key)| key.fingerprint()).collect::<Vec<_>>(), [first], "it is offered yet");
    let mut tx = console.store.begin().await.expect("begins");
    for host in [&known, &waiting] {
        tx.delete_host(&host.id).await.expect("forgotten");
    }
    tx.commit().await.expect("commits");
    assert!(work(&console, None, SshKeyWork::Forget).await.starts_with("deleted: "));
    assert!(console.hosts.ssh_keys_before().await.expect("read").is_empty());
    console.stop().await;
}

#[tokio::test]
async fn the_key_before_comes_back_and_hosts_that_know_the_new_one_only_are_not_lost() {
    let dir = tempfile::Builder::new().prefix("q").tempdir().expect("a directory");
    let console = up(&dir).await;
    let (known, since) = (host(1, "known", true), host(2, "since", true));
    add(&console, std::slice::from_ref(&known)).await;
    let (by, first) = (OperationId::from_random([1; 10]), own(&console));
    console.hosts.ssh_key_work(&by, None, SshKeyWork::Renew).await.expect("done");
    let second = own(&console);
    add(&console, std::slice::from_ref(&since)).await;
    for _ in 0..2 {
        console.hosts.ssh_key_work(&by, None, SshKeyWork::Return).await.expect("done");
        assert_eq!(own(&console), first);
        assert_eq!(noted(&console, &known).await, None);
        let kept = console.hosts.own_keys().await.expect("read").before;
        assert_eq!(kept.iter().map(|(_, key)| key.fingerprint()).collect::<Vec<_>>(), [second.as_str()]);
        assert_eq!(noted(&console, &since).await, Some(kept[0].0.clone()));
    }
    console.stop().await;
}

#[tokio::test]
async fn a_host_whose_connection_breaks_is_tried_again_before_it_is_left() {
    let dir = tempfile::Builder::new().prefix("q").tempdir().expect("a directory");
    let console = up(&dir).await;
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
    add(&console, std::slice::from_ref(&busy)).await;
    let by = OperationId::from_random([1; 10]);
    console.hosts.ssh_key_work(&by, None, SshKeyWork::Renew).await.expect("done");
    let came = Arc::new(AtomicU32::new(0));
    let counted = came.clone();
    // An sshd that has too many logins hangs up like this.
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            counted.fetch_add(1, Ordering::Relaxed);
            drop(stream);
        }
    });
    let let_in = SshKeyWork::LetIn(WhichKey::Present);
    let said = console.hosts.ssh_key_work(&by, Some(&busy.id), let_in).await.expect("done").join("\n");
    assert!(said.starts_with("left unchanged: "), "{said}");
    assert_eq!(came.load(Ordering::Relaxed), TRIES, "{said}");
    console.stop().await;
}
