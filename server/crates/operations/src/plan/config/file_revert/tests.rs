use super::*;
use crate::plan::config::tests::member;
use crate::plan::effect::Effect;
use quorate_domain::clusters::Container;
use quorate_domain::redaction::RedactedChange;

const UNIT: (&str, &str) = (
    "/usr/lib/systemd/system/etcd.service",
    "[Service]\nEnvironmentFile=-/etc/default/etcd\nExecStart=/usr/bin/etcd\n",
);
const DEFAULTS: (&str, &str) = ("/etc/default/etcd", "ETCD_NAME=a\n");

fn changed(file_revert: &FileRevert) -> Vec<&str> {
    file_revert.changed_files(&file_revert.known_good).into_iter().map(|file| file.path.as_str()).collect()
}

fn file_revert_of(known_good: &[(&str, &str)], present: &[(&str, &str)]) -> FileRevert {
    FileRevert::of(&member(present), member(known_good).files()).unwrap()
}

#[test]
fn new_file_is_removed_only_if_the_known_good_files_would_load_it() {
    let drop_in = ("/etc/systemd/system/etcd.service.d/a.conf", "[Service]\nEnvironmentFile=/etc/proxy\n");
    let file_revert = file_revert_of(&[UNIT], &[UNIT, drop_in, DEFAULTS, ("/etc/proxy", "A=1\n")]);
    assert_eq!(changed(&file_revert), [drop_in.0, DEFAULTS.0]);

    let work = file_revert.write(&file_revert.known_good, "tok");
    let (actions, undo) = (format!("{:?}", work.actions), format!("{:?}", work.undo));
    assert!(actions.contains(r#"["rm", "-f", "/etc/default/etcd"]"#) && actions.contains("daemon-reload"), "{actions}");
    assert!(undo.contains("etc%default%etcd") && undo.contains("a.conf"), "{undo}");
}

#[test]
fn deleted_file_and_an_earlier_owner_return() {
    assert_eq!(changed(&file_revert_of(&[UNIT, DEFAULTS], &[UNIT])), [DEFAULTS.0]);

    let known_good = member(&[UNIT, DEFAULTS]);
    assert!(changed(&FileRevert::of(&known_good, known_good.files()).unwrap()).is_empty());
    let present =
        known_good.clone().with_main_ownership(&crate::plan::steps::files::Ownership::new("root", "root", 0o600));
    assert_eq!(changed(&FileRevert::of(&present, known_good.files()).unwrap()), [DEFAULTS.0]);
}

#[test]
fn blocking_and_global_drop_ins_stay() {
    let hold = ("/etc/systemd/system/etcd.service.d/quorate-hold.conf", "[Unit]\n");
    let global = ConfigFile::new(FileRole::DropIn, "/etc/systemd/system/service.d/all.conf", "[Service]\n");
    let found = [member(&[UNIT, hold]).files(), &[global]].concat();

    let file_revert = FileRevert::new("etcd.service", member(&[UNIT]).files(), &found, Context::default()).unwrap();
    assert!(changed(&file_revert).is_empty());
    assert_eq!(Vec::from_iter(file_revert.kept.iter().map(|(_, reason)| *reason)), [Reason::Blocked, Reason::Shared]);
}

#[test]
fn compose_file_stays_if_another_service_has_changed() {
    let text =
        "services:\n  etcd:\n    volumes: [\"./kv:/data\"]\n    command: etcd --data-dir /data\n  db:\n    image: a\n";
    let files = |text: &str| [ConfigFile::new(FileRole::Compose, "/opt/c.yml", text)];
    let file_revert = |present: String| {
        let (name, directory, paths) = ("etcd".into(), "/opt".into(), vec!["/opt/c.yml".into()]);
        let compose = Some(Box::new(Container { name, directory, files: paths, ..Container::default() }));
        FileRevert::new("", &files(text), &files(&present), Context { compose, ..Context::default() }).unwrap()
    };

    assert_eq!(changed(&file_revert(text.replace("command:", "command: ["))), ["/opt/c.yml"]);
    let shared = file_revert(text.replace("image: a", "image: b"));
    assert!(changed(&shared).is_empty());
    assert_eq!(shared.kept, [("/opt/c.yml".to_owned(), Reason::Shared)]);
}

#[test]
fn changed_password_returns_without_being_shown() {
    let file_revert = file_revert_of(&[UNIT, (DEFAULTS.0, "DSN=s3cret1\n")], &[UNIT, (DEFAULTS.0, "DSN=s3cret2\n")]);
    let actions = file_revert.write(&file_revert.known_good, "tok").actions;
    let Some(Effect::PutFile { content, before: Some(before), .. }) = actions.last().map(|action| &action.effect)
    else {
        panic!("{actions:?}")
    };

    let visible = RedactedChange::new(before, content);
    assert_eq!(content, "DSN=s3cret1\n");
    assert!(!format!("{}{}", visible.before, visible.after).contains("s3cret"));
}

#[test]
fn host_variable_is_cancelled_once_unless_the_unit_assigns_it() {
    let names = ["HTTPS_PROXY", "GOGC"].map(str::to_owned);
    let after = member(&[UNIT, (DEFAULTS.0, "GOGC=50\n")]).without_host_variables(&names).unwrap();
    assert!(after.override_file().text.ends_with("[Service]\nUnsetEnvironment=HTTPS_PROXY\n"));
    assert_eq!(after.without_host_variables(&names), Ok(after));
}
