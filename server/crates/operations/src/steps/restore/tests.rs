//! Directories that change places, and when a member counts as stopped.

use super::*;
use quorate_domain::{SnapshotId, wide::Wide};

fn begin(wal_dir: Option<&'static str>, bump: Option<u64>) -> Begin<'static> {
    Begin {
        data_dir: "/var/lib/etcd",
        wal_dir,
        owner: "etcd:etcd",
        etcdutl: "/usr/bin/etcdutl",
        name: "lab1",
        peer_url: "http://10.77.0.11:2380",
        initial_cluster: "lab1=http://10.77.0.11:2380",
        token: "tok",
        bump,
    }
}

fn snapshot() -> SnapshotRef {
    SnapshotRef { id: SnapshotId::from_random([1; 10]), name: "x.db".into(), sha256: "ab".into(), bytes: Wide(1 << 30) }
}

fn text(part: &impl serde::Serialize) -> String {
    serde_json::to_string(part).expect("json")
}

#[test]
fn the_command_is_etcdutls_with_all_that_makes_it_another_cluster() {
    let argv = begin(None, Some(7)).restore(true).argv;
    let at = argv.iter().position(|word| word == "/usr/bin/etcdutl").expect("etcdutl");
    assert_eq!(
        argv[at..].join(" "),
        "/usr/bin/etcdutl snapshot restore /var/lib/etcd/.restore-tok.db --data-dir /var/lib/etcd/.restore-tok.part \
         --name lab1 --initial-cluster lab1=http://10.77.0.11:2380 --initial-cluster-token tok \
         --initial-advertise-peer-urls http://10.77.0.11:2380 --bump-revision 7 --mark-compacted"
    );
    let copied = begin(Some("/wal"), None).restore(false).argv.join(" ");
    assert!(copied.ends_with("--wal-dir /wal/.restore-tok --skip-hash-check"), "{copied}");
}

#[test]
fn old_data_is_set_aside_and_comes_back() {
    for wal in [None, Some("/wal")] {
        let begin = begin(wal, None);
        let done = text(&begin.set_aside().then(begin.place()).actions);
        assert!(!done.contains("\"rm\"") && done.contains("/var/lib/etcd/aside-tok/member"), "{done}");
        let undo = text(&begin.set_aside().then(begin.place()).undo);
        let (away, back) = (undo.find("aside-tok/restored"), undo.rfind("aside-tok/member"));
        assert!(away < back && away.is_some(), "what was restored makes room first: {undo}");
        assert_eq!(done.contains("*.wal"), wal.is_some());
    }
}

#[test]
fn what_is_fetched_is_held_against_the_reviewed_digest_and_a_wrong_file_goes() {
    let done = text(&begin(None, None).prepare(&snapshot(), true).actions);
    let at = |text: &str| done.find(text).expect("there");
    assert!(at("bring") < at("sha256sum") && at("sha256sum") < at("etcdutl"), "{done}");
}

#[test]
fn every_script_is_valid_shell() {
    for script in [RESTORE, MOVE_LOG, STOP, STOPPED] {
        let check = std::process::Command::new("sh").args(["-n", "-c", script]).status().expect("sh runs");
        assert!(check.success(), "{script}");
    }
}

#[test]
fn a_port_counts_as_closed_only_if_somebody_looked() {
    let programs = tempfile::tempdir().expect("a directory");
    let program = |name: &str, text: &str| {
        let path = programs.path().join(name);
        std::fs::write(&path, format!("#!/bin/sh\n{text}\n")).expect("written");
        std::fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o755)).expect("a program");
    };
    let path = format!("{}:{}", programs.path().display(), std::env::var("PATH").expect("a path"));
    let data = tempfile::tempdir().expect("a directory");
    program("ss", "exit 127");
    let closed = |systemctl: &str, port: u16| {
        program("systemctl", systemctl);
        let Condition::Succeeds { argv } = stopped("etcd.service", data.path().to_str().expect("text"), [1, port])
        else {
            panic!("a command")
        };
        let ended = std::process::Command::new(&argv[0]).args(&argv[1..]).env("PATH", &path).status();
        ended.expect("runs").success()
    };
    assert!(closed("echo inactive", 2), "ss is not needed");
    assert!(!closed("echo active", 2));
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    assert!(!closed("echo inactive", listener.local_addr().expect("an address").port()));
    assert!(!closed("exit 1", 2), "nobody looked");
    std::fs::create_dir(data.path().join("member")).expect("made");
    let held = std::fs::File::create(data.path().join("member/db")).expect("opened");
    assert!(!closed("echo inactive", 2), "a process has its data open, whoever started it");
    drop(held);
}

#[test]
fn a_slow_line_has_five_times_as_long_as_a_slow_disk() {
    assert_eq!((seconds_for(5 << 30), carry_seconds_for(5 << 30)), (120 + 1024, 60 + 5120));
}

/// Runs the commands of `actions` that touch files, as a host would.
fn run(actions: &[Action]) {
    let holds = |condition: &Condition| match condition {
        Condition::Succeeds { argv } => {
            std::process::Command::new(&argv[0]).args(&argv[1..]).status().expect("runs").success()
        }
        _ => panic!("a file's condition"),
    };
    for action in actions {
        if action.unless.as_ref().is_some_and(holds) {
            continue;
        }
        let Effect::Run(run) = &action.effect else { panic!("a command") };
        let ended = std::process::Command::new(&run.argv[0]).args(&run.argv[1..]).status().expect("runs");
        assert!(ended.success(), "{:?}", run.argv);
    }
}

#[test]
fn real_directories_change_places_twice_over_and_come_back_with_every_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = |name: &str| dir.path().join(name).to_str().expect("text").to_owned();
    let (data, wal) = (path("data"), path("wal"));
    let write = |file: String, text: &str| {
        let file = std::path::PathBuf::from(file);
        std::fs::create_dir_all(file.parent().expect("a folder")).expect("made");
        std::fs::write(file, text).expect("written");
    };
    let read = |file: &str| std::fs::read_to_string(file).ok();
    write(format!("{data}/member/snap/db"), "old");
    write(format!("{data}/.restore-tok/member/snap/db"), "new");
    write(format!("{wal}/0.wal"), "old");
    write(format!("{wal}/.restore-tok/0.wal"), "new");
    let begin = Begin { data_dir: &data, wal_dir: Some(&wal), ..begin(None, None) };
    for part in [begin.set_aside(), begin.place()] {
        run(&part.actions);
        run(&part.actions);
    }
    assert_eq!(read(&format!("{data}/member/snap/db")).as_deref(), Some("new"));
    assert_eq!(read(&format!("{wal}/0.wal")).as_deref(), Some("new"));
    write(begin.database(), "left by a console that died");
    run(&begin.tidy());
    assert!(!std::path::Path::new(&begin.database()).exists(), "nothing is left of what was brought");
    for part in [begin.place(), begin.set_aside()] {
        run(&part.undo);
        run(&part.undo);
    }
    assert_eq!(read(&format!("{data}/member/snap/db")).as_deref(), Some("old"));
    assert_eq!(read(&format!("{wal}/0.wal")).as_deref(), Some("old"));
    assert_eq!(read(&format!("{data}/aside-tok/restored/snap/db")).as_deref(), Some("new"), "nothing is lost");
    assert_eq!(read(&format!("{wal}/aside-tok/restored/0.wal")).as_deref(), Some("new"));
    // The same again and opened; later somebody wants the old data back after all.
    write(format!("{data}/.restore-tok/member/snap/db"), "new");
    std::fs::remove_dir_all(format!("{data}/aside-tok")).expect("removed");
    std::fs::remove_dir_all(format!("{wal}/aside-tok")).expect("removed");
    run(&begin.set_aside().then(begin.place()).actions);
    let later = Begin { token: "later", ..begin.clone() };
    for part in [later.set_aside(), later.bring_back("tok")] {
        run(&part.actions);
        run(&part.actions);
    }
    assert_eq!(read(&format!("{data}/member/snap/db")).as_deref(), Some("old"));
    assert_eq!(read(&format!("{wal}/0.wal")).as_deref(), Some("old"));
    for part in [later.bring_back("tok"), later.set_aside()] {
        run(&part.undo);
        run(&part.undo);
    }
    assert_eq!(read(&format!("{data}/member/snap/db")).as_deref(), Some("new"));
}
