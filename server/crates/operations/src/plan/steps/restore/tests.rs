//! Tests for moving data directories and detecting a stopped member.

use super::*;
use quorate_domain::SnapshotId;
use quorate_domain::json_u64::JsonU64;
use std::os::unix::fs::MetadataExt;

const SEGMENT: &str = "0000000000000000-0000000000000000.wal";

fn spec(wal_dir: Option<&'static str>, bump: Option<u64>) -> RestoreSpec<'static> {
    RestoreSpec { wal_dir, bump, ..crate::plan::rescue::tests::spec() }
}

fn snapshot() -> SnapshotRef {
    SnapshotRef {
        login: None,
        auth: None,
        id: SnapshotId::from_random([1; 10]),
        name: "x.db".into(),
        sha256: "ab".into(),
        bytes: JsonU64(1 << 30),
    }
}

fn to_json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).expect("json")
}

#[test]
fn restore_command_has_the_new_cluster_flags() {
    let argv = spec(None, Some(7)).restore(&[], "/var/lib/etcd/.restore-tok.db", true).argv;
    let start = argv.iter().position(|arg| arg == "/usr/bin/etcdutl").expect("etcdutl");
    assert_eq!(
        argv[start..].join(" "),
        "/usr/bin/etcdutl snapshot restore /var/lib/etcd/.restore-tok.db --data-dir /var/lib/etcd/.restore-tok.part \
         --name lab1 --initial-cluster lab1=http://10.77.0.11:2380 --initial-cluster-token tok \
         --initial-advertise-peer-urls http://10.77.0.11:2380 --bump-revision 7 --mark-compacted"
    );
    let copied = spec(Some("/wal"), None).restore(&[], "/db", false).argv.join(" ");
    assert!(copied.ends_with("--wal-dir /wal/.restore-tok --skip-hash-check"), "{copied}");
}

#[test]
fn restore_sets_old_data_aside_and_rollback_returns_it() {
    for wal in [None, Some("/wal")] {
        let spec = spec(wal, None);
        let json = to_json(&spec.set_aside().then(spec.move_into_place()).actions);
        assert!(!json.contains("\"rm\"") && json.contains("/var/lib/etcd/aside-tok/member"), "{json}");
        let undo = to_json(&spec.set_aside().then(spec.move_into_place()).undo);
        let (restored_moved, old_returned) = (undo.find("aside-tok/restored"), undo.rfind("aside-tok/member"));
        assert!(restored_moved < old_returned && restored_moved.is_some(), "{undo}");
        assert_eq!(json.contains(".wal*"), wal.is_some());
    }
}

#[test]
fn uploaded_database_without_etcds_checksum_is_verified_before_the_restore() {
    let json = to_json(&spec(None, None).prepare(&snapshot(), false).actions);
    let position = |text: &str| json.find(text).expect(text);
    assert!(position("bring") < position("sha256sum") && position("sha256sum") < position("etcdutl"), "{json}");
    assert!(!json.contains("is_volatile"), "etcdutl would not notice data that a power cut has lost: {json}");
}

#[test]
fn snapshot_with_etcds_checksum_is_hashed_separately_only_if_an_earlier_attempt_left_it() {
    let actions = spec(None, None).prepare(&snapshot(), true).actions;
    let [verify, upload, restore, _] = &actions[..] else { panic!("{actions:?}") };

    assert!(to_json(verify).contains("sha256sum") && to_json(upload).contains("bring"));
    assert_eq!(verify.unless, Some(Condition::absent("/var/lib/etcd/.restore-tok.db")));
    assert!(to_json(upload).contains("is_volatile"));
    assert!(to_json(restore).contains("etcdutl") && !to_json(restore).contains("--skip-hash-check"));
}

#[test]
fn every_script_is_valid_shell() {
    for script in [RESTORE_SCRIPT, MOVE_WAL_SCRIPT] {
        let check = std::process::Command::new("sh").args(["-n", "-c", script]).status().expect("sh runs");
        assert!(check.success(), "{script}");
    }
}

#[test]
fn repeated_job_keeps_the_data_that_it_has_prepared() {
    let dir = tempfile::tempdir().expect("a directory");
    ["ready", "wal"].iter().for_each(|name| std::fs::create_dir(dir.path().join(name)).expect("made"));
    let arguments = ["-c", RESTORE_SCRIPT, "sh", "part", "ready", "wal", "0:0", "false"];
    let status = std::process::Command::new("sh").args(arguments).current_dir(dir.path()).status().expect("sh runs");
    assert!(status.success() && dir.path().join("wal").exists());
}

#[test]
fn changed_prepared_file_fails_the_guard_unless_the_raft_index_step_has_written_it() {
    const FAKE_ETCDUTL: &str = r#"mkdir -p "$1/member/snap" "$2" && echo old >"$1/member/snap/db" &&
        echo old >"$2/0.wal" && touch -d yesterday "$1/member/snap/db" "$2/0.wal""#;
    let passes = |action: &Action| {
        let Effect::Guard { condition: Condition::Succeeds { argv }, .. } = &action.effect else { panic!("a guard") };
        std::process::Command::new(&argv[0]).args(&argv[1..]).status().expect("runs").success()
    };

    for (has_wal_dir, changes_wal) in [(false, false), (false, true), (true, true)] {
        let dir = tempfile::tempdir().expect("a directory");
        let (data, metadata) = (dir.path().to_str().expect("text"), dir.path().metadata().expect("metadata"));
        let (owner, wal_dir) = (format!("{}:{}", metadata.uid(), metadata.gid()), format!("{data}/wal"));
        let wal_dir = has_wal_dir.then_some(wal_dir.as_str());
        let spec = RestoreSpec { data_dir: data, wal_dir, owner: &owner, ..spec(None, None) };

        let wal_in = |prepared: &str| spec.prepared_wal_dir().unwrap_or_else(|| format!("{prepared}/member/wal"));
        let part = format!("{}.part", spec.prepared_dir());
        let wrapper = ["sh", "-c", FAKE_ETCDUTL, "sh", part.as_str(), wal_in(&part).as_str()].map(str::to_owned);
        run(&spec.prepare_through(&wrapper, "db", 60).actions);

        let guard = spec.verify_prepared().actions.remove(0);
        let raise = raise_raft_index(data, wal_dir, spec.token, JsonU64(7)).actions;
        assert!(passes(&guard) && passes(&raise[0]));

        let wal = format!("{}/0.wal", wal_in(&spec.prepared_dir()));
        std::fs::write(if changes_wal { wal } else { spec.prepared_database_path() }, "new\n").expect("written");
        assert!(!passes(&guard) && !passes(&raise[0]), "the size is the same");

        run(&raise[1..2]);
        assert!(!passes(&guard), "a missing manifest proves nothing");
        run(&raise[..2]);
        run(&raise[3..]);
        assert!(passes(&guard));

        run(&spec.move_into_place().actions);
        run(&spec.clean_up());
        assert!(!std::path::Path::new(&spec.prepared_dir()).exists());
    }
}

#[test]
fn stopped_check_requires_inactive_unit_free_ports_and_closed_files() {
    let programs = tempfile::tempdir().expect("a directory");
    let program = |name: &str, text: &str| {
        let path = programs.path().join(name);
        std::fs::write(&path, format!("#!/bin/sh\n{text}\n")).expect("written");
        std::fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o755)).expect("made executable");
    };
    let path = format!("{}:{}", programs.path().display(), std::env::var("PATH").expect("a path"));
    let data = tempfile::tempdir().expect("a directory");
    program("ss", "exit 127");
    let is_down = |systemctl: &str, port: u16| {
        program("systemctl", systemctl);
        let Condition::Succeeds { argv } =
            service::of(&Default::default()).is_stopped(data.path().to_str().expect("text"), [1, port])
        else {
            panic!("a command")
        };
        let status = std::process::Command::new(&argv[0]).args(&argv[1..]).env("PATH", &path).status();
        status.expect("runs").success()
    };
    assert!(is_down("echo inactive", 2), "ss is not needed");
    assert!(!is_down("echo active", 2));
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    assert!(!is_down("echo inactive", listener.local_addr().expect("an address").port()));
    assert!(!is_down("exit 1", 2), "a systemctl failure does not count as stopped");
    std::fs::create_dir(data.path().join("member")).expect("made");
    let open_file = std::fs::File::create(data.path().join("member/db")).expect("opened");
    assert!(!is_down("echo inactive", 2), "a process has a data file open");
    drop(open_file);
}

#[test]
fn snapshot_timeouts_allow_1_mib_per_second_for_transfer_and_5_for_processing() {
    assert_eq!((processing_timeout_seconds(5 << 30), transfer_timeout_seconds(5 << 30)), (120 + 1024, 60 + 5120));
}

/// Runs file actions locally, honoring their skip conditions.
fn run(actions: &[Action]) {
    let is_satisfied = |condition: &Condition| match condition {
        Condition::Succeeds { argv } => {
            std::process::Command::new(&argv[0]).args(&argv[1..]).status().expect("runs").success()
        }
        _ => panic!("expected a file test"),
    };
    for action in actions {
        if action.unless.as_ref().is_some_and(is_satisfied) {
            continue;
        }
        let Effect::Run(run) = &action.effect else { panic!("a command") };
        let status = std::process::Command::new(&run.argv[0]).args(&run.argv[1..]).status().expect("runs");
        assert!(status.success(), "{:?}", run.argv);
    }
}

#[test]
fn directory_moves_are_idempotent_and_reversible() {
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
    write(format!("{wal}/{SEGMENT}"), "old");
    write(format!("{wal}/report.tmp"), "foreign");
    write(format!("{wal}/.restore-tok/{SEGMENT}"), "new");
    let spec = RestoreSpec { data_dir: &data, wal_dir: Some(&wal), ..spec(None, None) };
    for work in [spec.set_aside(), spec.move_into_place()] {
        run(&work.actions);
        run(&work.actions);
    }
    assert_eq!(read(&format!("{data}/member/snap/db")).as_deref(), Some("new"));
    assert_eq!(read(&format!("{wal}/{SEGMENT}")).as_deref(), Some("new"));
    assert_eq!(read(&format!("{wal}/report.tmp")).as_deref(), Some("foreign"));
    write(spec.database_path(), "left by a console that died");
    run(&spec.clean_up());
    assert!(!std::path::Path::new(&spec.database_path()).exists(), "the upload is removed");
    for work in [spec.move_into_place(), spec.set_aside()] {
        run(&work.undo);
        run(&work.undo);
    }
    assert_eq!(read(&format!("{data}/member/snap/db")).as_deref(), Some("old"));
    assert_eq!(read(&format!("{wal}/{SEGMENT}")).as_deref(), Some("old"));
    assert_eq!(read(&format!("{data}/aside-tok/restored/snap/db")).as_deref(), Some("new"), "nothing is lost");
    assert_eq!(read(&format!("{wal}/aside-tok/restored/{SEGMENT}")).as_deref(), Some("new"));
    // Restore again, then return to the old data in a later operation.
    write(format!("{data}/.restore-tok/member/snap/db"), "new");
    std::fs::remove_dir_all(format!("{data}/aside-tok")).expect("removed");
    std::fs::remove_dir_all(format!("{wal}/aside-tok")).expect("removed");
    run(&spec.set_aside().then(spec.move_into_place()).actions);
    let later = RestoreSpec { token: "later", ..spec.clone() };
    for work in [later.set_aside(), later.move_back("tok")] {
        run(&work.actions);
        run(&work.actions);
    }
    assert_eq!(read(&format!("{data}/member/snap/db")).as_deref(), Some("old"));
    assert_eq!(read(&format!("{wal}/{SEGMENT}")).as_deref(), Some("old"));
    for work in [later.move_back("tok"), later.set_aside()] {
        run(&work.undo);
        run(&work.undo);
    }
    assert_eq!(read(&format!("{data}/member/snap/db")).as_deref(), Some("new"));
}
