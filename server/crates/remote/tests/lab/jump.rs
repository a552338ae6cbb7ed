//! Hosts behind others: reached through them and no other way, each by its own key, and what goes wrong is said of the host
//! where it went wrong.

use super::support::*;
use quorate_remote::{Command, ConsoleKey, Host, PutFile, RemoteError, Target};
use std::{sync::Arc, time::Duration};

const SECOND: Duration = Duration::from_secs(1);

/// Where the host sees the connection come from.
async fn seen_from(host: &Host) -> String {
    let line = say(host, Command::new(["sh", "-c", "echo $SSH_CONNECTION"])).await;
    line.split(' ').next().unwrap_or_default().to_owned()
}

#[tokio::test]
async fn a_host_behind_two_others_is_reached_through_both_and_by_no_other_way() {
    let stage = Stage::new(3).await;
    stage.wall(1, 0).await;
    stage.wall(2, 1).await;
    let direct = stage.console.pool.host(&stage.target(2, "ops")).await.err().expect("walled");
    assert!(matches!(direct, RemoteError::ConnectionRefused { .. }), "{direct}");

    let outer = stage.target(0, "guest");
    let inner = stage.behind(1, "ops", &outer);
    let target = stage.behind(2, "ops", &inner);
    let mut keys: Vec<String> =
        stage.console.pool.scan(&target, 10 * SECOND).await.expect("keys").into_iter().map(|k| k.public_key).collect();
    assert!(keys[0].starts_with("ssh-ed25519 "), "{keys:?}");
    let mut own = stage.lab.host_keys(stage.leased(2));
    keys.sort();
    own.sort();
    assert_eq!(keys, own, "asked for through both");

    let host = stage.console.host(&target).await;
    assert_eq!(seen_from(&host).await, stage.address(1));
    assert_eq!(seen_from(&*stage.console.host(&inner).await).await, stage.address(0));
    assert_eq!(say(&host, Command::new(["id", "-u"]).root()).await, "0");

    let content = noise(7, 2 << 20);
    let put = PutFile { path: "/root/there", owner: "root", group: "root", mode: 0o600, content: &content };
    host.put_file(&put).await.expect("put");
    let back = host.read_file(put.path, 4 << 20, true).await.expect("read").expect("there");
    assert!(back.bytes == content, "a file goes the same way");

    let tunnel = host.tunnel("127.0.0.1", 22).await.expect("tunnel");
    for on in [&host, &stage.console.host(&inner).await, &stage.console.host(&outer).await] {
        assert_eq!(greeting(&tunnel).await, "SSH-2.0");
        break_off(&stage, on).await;
        assert_eq!(say(&host, Command::new(["echo", "again"])).await, "again", "after {} broke off", on.name());
    }
    assert_eq!(greeting(&tunnel).await, "SSH-2.0", "the tunnel's own path stays");
}

/// Ends every connection of sshd on a host, as a restart of its network does.
async fn break_off(stage: &Stage, host: &Host) {
    let leased = stage.lab.hosts().iter().find(|leased| leased.name == host.name()).expect("leased");
    stage.lab.exec(leased, "pkill -KILL -f '^sshd: [a-z]+( |@|$)' || true").await;
}

#[tokio::test]
async fn what_fails_is_said_of_the_host_where_it_failed() {
    let stage = Stage::new(2).await;
    let failure = async |target: Target| stage.console.pool.host(&target).await.err().expect("a failure");
    let jump = stage.target(0, "guest");
    let (one, two) = (stage.leased(0).name.clone(), stage.leased(1).name.clone());

    // The way: another key than the pinned one, a login that does not know the console, no host at all.
    let strange = Target { pinned: stage.target(1, "ops").pinned, ..jump.clone() };
    let changed = failure(stage.behind(1, "ops", &strange)).await;
    let RemoteError::Jump { host, jump: on, why } = &changed else { panic!("{changed}") };
    assert_eq!((host, on), (&two, &one));
    assert!(matches!(&**why, RemoteError::HostKeyChanged { host, .. } if *host == one), "{why}");
    assert!(changed.key_changed() && changed.unreachable() && !changed.transient());
    let off = failure(stage.behind(1, "ops", &Target { address: "10.77.0.99".into(), ..jump.clone() })).await;
    assert!(matches!(&off, RemoteError::Jump { why, .. } if why.unreachable()) && off.transient(), "{off}");
    let stranger = Console::new(&ConsoleKey::generate("another console").expect("key")).await;
    let refused = stranger.pool.host(&stage.behind(1, "ops", &jump)).await.err().expect("refused");
    assert!(
        matches!(&refused, RemoteError::Jump { why, .. } if matches!(**why, RemoteError::AuthRefused { .. })),
        "{refused}"
    );

    // Beyond it: as the jump host sees the network.
    let behind = || stage.behind(1, "ops", &jump);
    let closed = failure(Target { port: 23, ..behind() }).await;
    assert!(matches!(&closed, RemoteError::ConnectionRefused { host, .. } if *host == two), "{closed}");
    assert!(closed.to_string().contains(&format!(":23 (through {one})")), "{closed}");
    let nowhere = failure(Target { address: "10.77.0.99".into(), ..behind() }).await;
    assert!(matches!(nowhere, RemoteError::NoRoute { .. }), "{nowhere}");
    let name = failure(Target { address: "no-such-host.invalid".into(), ..behind() }).await;
    assert!(matches!(&name, RemoteError::UnknownName { on, .. } if *on == one), "{name}");
    let asked = stage.console.pool.scan(&Target { port: 23, ..behind() }, 10 * SECOND).await.expect_err("closed");
    assert!(matches!(asked, RemoteError::ConnectionRefused { .. }), "{asked}");
    let other = failure(Target { pinned: jump.pinned.clone(), ..behind() }).await;
    let RemoteError::HostKeyChanged { host, offered } = &other else { panic!("{other}") };
    assert_eq!(*host, two);
    let mut offered: Vec<String> = offered.iter().map(|key| key.public_key.clone()).collect();
    let mut own = stage.lab.host_keys(stage.leased(1));
    offered.sort();
    own.sort();
    assert_eq!(offered, own, "what it offers instead was asked for through the jump host");

    // A jump host that lets nobody through.
    let config = "/etc/ssh/sshd_config.d/00-closed.conf";
    let close = format!("echo 'AllowTcpForwarding no' >{config} && systemctl reload ssh");
    stage.lab.exec(stage.leased(0), &close).await;
    stage.console.pool.forget(&jump.id).await;
    let said = until_said(&stage, behind(), "AllowTcpForwarding").await;
    assert!(said.contains(&format!("{one}: cannot open a tunnel to {}:22", stage.address(1))), "{said}");
}

/// sshd reads its configuration anew a moment after it was told to.
async fn until_said(stage: &Stage, target: Target, word: &str) -> String {
    let mut said = String::new();
    until(10 * SECOND, word, async || {
        stage.console.pool.forget(&target.via.as_ref().expect("a way").id).await;
        said = stage.console.pool.host(&target).await.err().map(|error| error.to_string()).unwrap_or_default();
        said.contains(word)
    })
    .await;
    said
}

#[tokio::test]
async fn many_hosts_share_one_login_to_their_jump_host_and_go_with_it() {
    let stage = Stage::new(2).await;
    let jump = stage.target(0, "guest");
    let logins = ["root", "ops", "guest"];
    let hosts = all_behind(&stage, &logins, &jump).await;
    for (host, login) in hosts.iter().zip(logins) {
        assert_eq!(say(host, Command::new(["id", "-un"])).await, login);
    }
    let count = "pgrep -fc '^sshd: guest .priv.' || true";
    let seen = stage.lab.exec(stage.leased(0), count).await;
    assert_eq!(seen.trim(), "1", "one connection carries all");

    let tunnel = hosts[1].tunnel("127.0.0.1", 22).await.expect("tunnel");
    stage.console.pool.forget(&jump.id).await;
    assert!(!tunnel.exists(), "what is reached through a host that is forgotten is closed with it");
    let ctl = stage.console.dir.path().join("run/ctl");
    until(10 * SECOND, "all connections are closed", async || {
        std::fs::read_dir(&ctl).expect("ctl").flatten().all(|entry| !entry.path().join("master").exists())
    })
    .await;
}

async fn all_behind(stage: &Stage, logins: &[&str], jump: &Target) -> Vec<Arc<Host>> {
    let targets: Vec<Target> = logins.iter().map(|login| stage.behind(1, login, jump)).collect();
    futures::future::join_all(targets.iter().map(|target| stage.console.host(target))).await
}
