//! Tests of reading and editing the layouts of common packages and playbooks.

use super::*;

const PACKAGED_UNIT_PATH: &str = "/usr/lib/systemd/system/etcd.service";
const LOCAL_UNIT_PATH: &str = "/etc/systemd/system/etcd.service";
const OVERRIDE_PATH: &str = "/etc/systemd/system/etcd.service.d/zz-quorate.conf";
const DEFAULTS_PATH: &str = "/etc/default/etcd";

const DEBIAN_UNIT: &str = "[Service]\nEnvironment=DAEMON_ARGS=\nEnvironment=ETCD_NAME=%H\n\
    Environment=ETCD_DATA_DIR=/var/lib/etcd/default\nEnvironmentFile=-/etc/default/%p\nType=notify\nUser=etcd\n\
    #ExecStart=/bin/sh -c \"GOMAXPROCS=$(nproc) /usr/bin/etcd $DAEMON_ARGS\"\nExecStart=/usr/bin/etcd $DAEMON_ARGS\n";
const RPM_UNIT: &str = r#"[Service]
WorkingDirectory=/var/lib/etcd/
EnvironmentFile=-/etc/etcd/etcd.conf
User=etcd
ExecStart=/bin/bash -c "GOMAXPROCS=$(nproc) /usr/bin/etcd --name=\"${ETCD_NAME}\" --data-dir=\"${ETCD_DATA_DIR}\""
"#;
const UNIT_WITH_FLAGS: &str = "[Service]\nExecStart=/opt/etcd/etcd \\\n  --name n1 \\\n  # --log-level=debug \\\n  \
    --client-cert-auth \\\n  --data-dir=/data\nRestart=always\n[Install]\nWantedBy=multi-user.target\n";

fn try_resolve_config(files: &[(&str, &str)]) -> Result<MemberConfig, String> {
    let file = |(path, text): &(&str, &str)| {
        let role = match path {
            _ if path.ends_with(".service") => FileRole::Unit,
            _ if path.contains(".service.d/") => FileRole::DropIn,
            _ if path.ends_with(".yml") => FileRole::Yaml,
            _ => FileRole::Environment,
        };
        ConfigFile { packaged: path.starts_with("/usr/lib/"), ..ConfigFile::new(role, path, text) }
    };
    let matches = [(DEFAULTS_PATH.to_owned(), Vec::new())].into();
    let context = Context { hostname: "db1".into(), matches, ..Context::default() };
    resolve::resolve("etcd.service", files.iter().map(file).collect(), context).map_err(|error| error.to_string())
}

pub(super) fn member(files: &[(&str, &str)]) -> MemberConfig {
    try_resolve_config(files).expect("a valid configuration")
}

/// The files that differ after the changes. An empty value unsets a setting.
fn edited_files(before: &MemberConfig, changes: &[(&str, &str)]) -> Vec<(String, String)> {
    let changes: Vec<SettingChange> = changes.iter().map(|(name, value)| (*name, Some((*value).to_owned()))).collect();
    let after = before.with(&changes).expect("the changes apply");
    assert_eq!(after.with(&changes).as_ref(), Ok(&after), "applying the changes again has no effect");
    let changed = after.files.into_iter().filter(|file| !before.files.contains(file));
    changed.map(|file| (file.path, file.text)).collect()
}

fn single_file(path: &str, text: &str) -> Vec<(String, String)> {
    vec![(path.into(), text.into())]
}

#[test]
fn debian_settings_are_overridden_in_the_defaults_file() {
    let config = member(&[(PACKAGED_UNIT_PATH, DEBIAN_UNIT), (DEFAULTS_PATH, "# ETCD_NAME=\"default\"\n")]);
    assert_eq!((config.get("name"), config.user.as_str(), config.group.as_str()), (Some("db1"), "etcd", "etcd"));
    assert_eq!(config.on_host("db2").expect("resolves").get("name"), Some("db2"));
    assert_eq!(config.main_file().path, DEFAULTS_PATH);
    let expected = "# ETCD_NAME=\"default\"\nETCD_NAME=\"n1\"\nETCD_DATA_DIR=\"\"\n";
    assert_eq!(edited_files(&config, &[("name", "n1"), ("data-dir", "")]), single_file(DEFAULTS_PATH, expected));
    assert_eq!(
        edited_files(&member(&[(PACKAGED_UNIT_PATH, DEBIAN_UNIT)]), &[("name", "n1")]),
        single_file(DEFAULTS_PATH, "ETCD_NAME=\"n1\"\n")
    );
}

#[test]
fn flags_in_daemon_args_are_edited_in_place() {
    let config =
        member(&[(PACKAGED_UNIT_PATH, DEBIAN_UNIT), (DEFAULTS_PATH, "DAEMON_ARGS=\"--log-level info --enable-v2\"")]);
    let changes = [("log-level", "warn"), ("snapshot-count", "5"), ("enable-v2", ""), ("wal-dir", "/my wal")];
    let expected = "DAEMON_ARGS=\"--log-level warn --snapshot-count=5 --wal-dir='/my wal'\"";
    assert_eq!(edited_files(&config, &changes), single_file(DEFAULTS_PATH, expected));
}

#[test]
fn flag_that_references_a_variable_is_changed_by_editing_the_variable() {
    let conf = "/etc/etcd/etcd.conf";
    let config =
        member(&[(PACKAGED_UNIT_PATH, RPM_UNIT), (conf, "#[Member]\r\nETCD_DATA_DIR=\"a.etcd\"\r\nETCD_NAME=\"a\"")]);
    assert_eq!(config.path("data-dir").as_deref(), Some("/var/lib/etcd/a.etcd"));
    assert_eq!(config.conflicts(), ["data-dir", "name"]);
    let expected = "#[Member]\r\nETCD_DATA_DIR=\"a.etcd\"\r\nETCD_NAME=\"b\"\r\nETCD_LOG_LEVEL=\"warn\"\r\n";
    assert_eq!(edited_files(&config, &[("name", "b"), ("log-level", "warn")]), single_file(conf, expected));
}

#[test]
fn variable_shared_by_two_flags_is_not_changed() {
    let unit = "[Service]\nEnvironment=URL=http://a:1\nExecStart=/bin/etcd --listen-peer-urls=${URL} --x=${URL}\n";
    let expected = unit.replace("urls=${URL}", "urls=http://b:1");
    assert_eq!(
        edited_files(&member(&[(LOCAL_UNIT_PATH, unit)]), &[("listen-peer-urls", "http://b:1")]),
        single_file(LOCAL_UNIT_PATH, &expected)
    );
}

#[test]
fn edit_preserves_quoting_and_other_variables_in_kubespray_and_autobase_files() {
    let unit = "[Service]\nUser=root\nEnvironmentFile=/etc/etcd.env\nExecStart=/usr/local/bin/etcd\n";
    for quote in ["", "\""] {
        let text = format!("ETCD_NAME={quote}a{quote}\n\n# CLI\nETCDCTL_KEY={quote}/k.pem{quote}\n");
        let config = member(&[(LOCAL_UNIT_PATH, unit), ("/etc/etcd.env", &text)]);
        assert_eq!((config.settings().len(), config.tool("etcdutl").as_str()), (1, "/usr/local/bin/etcdutl"));
        let expected = format!("{}ETCD_PEER_CERT_FILE={quote}/p{quote}\n", text.replacen('a', "b", 1));
        assert_eq!(
            edited_files(&config, &[("name", "b"), ("peer-cert-file", "/p")]),
            single_file("/etc/etcd.env", &expected)
        );
    }
    assert_eq!(try_resolve_config(&[(LOCAL_UNIT_PATH, unit)]), Err("/etc/etcd.env not found".into()));
}

#[test]
fn pigsty_yaml_config_takes_precedence_over_flags_and_environment_variables() {
    let unit =
        "[Service]\nEnvironment=ETCD_NAME=x HOME=/\nExecStart=/usr/bin/etcd --config-file /e.yml --log-level=info\n";
    let yaml = "---\nname: e1\nauto-compaction-retention: 24h\nenable-v2: no\npeer-transport-security:\n  cert-file: /a\n  \
                key-file: /b\n";
    let config = member(&[(LOCAL_UNIT_PATH, unit), ("/e.yml", yaml)]);
    let values = ["name", "log-level", "peer-cert-file", "cert-file", "enable-v2"].map(|name| config.get(name));
    assert_eq!(values, [Some("e1"), None, Some("/a"), None, Some("false")]);
    assert_eq!(config.ignored(), ["ETCD_NAME=x", "--log-level=info"]);
    let changes = [("auto-compaction-retention", "0"), ("peer-cert-file", "/c"), ("peer-key-file", "")];
    let expected = yaml.replace("24h", "'0'").replace("/a\n  key-file: /b", "/c");
    assert_eq!(edited_files(&config, &changes), single_file("/e.yml", &expected));
}

#[test]
fn flags_are_edited_in_a_local_unit_and_overridden_for_a_packaged_unit() {
    let changes = [("name", "n2"), ("log-level", "warn"), ("client-cert-auth", "false"), ("data-dir", "")];
    let command = "ExecStart=/opt/etcd/etcd \\\n  --name n2 \\\n  # --log-level=debug \\\n  --client-cert-auth=false \\\n  \
                   --log-level=warn\n";
    let expected = format!("[Service]\n{command}Restart=always\n[Install]\nWantedBy=multi-user.target\n");
    assert_eq!(
        edited_files(&member(&[(LOCAL_UNIT_PATH, UNIT_WITH_FLAGS)]), &changes),
        single_file(LOCAL_UNIT_PATH, &expected)
    );
    let overridden = edited_files(&member(&[(PACKAGED_UNIT_PATH, UNIT_WITH_FLAGS)]), &changes);
    assert_eq!((overridden.len(), overridden[0].0.as_str()), (1, OVERRIDE_PATH));
    assert!(overridden[0].1.ends_with(&format!("[Service]\nExecStart=\n{command}")), "{overridden:?}");
}

#[test]
fn drop_ins_apply_in_name_order_and_environment_files_take_precedence() {
    let later_drop_in =
        ("/etc/systemd/system/etcd.service.d/20.conf", "[Service]\nEnvironment=ETCD_NAME=late ETCD_A=1\n");
    let reset =
        ("/usr/lib/systemd/system/etcd.service.d/10.conf", "[Service]\nEnvironment=\nUnsetEnvironment=ETCD_B\n");
    let config = member(&[
        (PACKAGED_UNIT_PATH, DEBIAN_UNIT),
        later_drop_in,
        reset,
        (DEFAULTS_PATH, "ETCD_NAME=file\nETCD_B=1\nexport ETCD_C=1\n"),
    ]);
    assert_eq!(*config.settings(), BTreeMap::from([("a".to_owned(), "1".to_owned()), ("name".into(), "file".into())]));
    assert_eq!(
        edited_files(&config, &[("a", "2")]),
        single_file(later_drop_in.0, &later_drop_in.1.replace("A=1", "A=2"))
    );
}

#[test]
fn values_cannot_inject_commands_or_specifiers() {
    let config = member(&[(LOCAL_UNIT_PATH, "[Service]\nExecStart=/bin/sh -c \"exec /bin/etcd --name=a\"\n")]);
    for value in ["$(id)", "`id`", "a\nExecStartPre=/bin/id"] {
        assert!(config.with(&[("name", Some(value.into()))]).is_err(), "{value}");
    }
    assert!(edited_files(&config, &[("name", "a; id %H")])[0].1.contains("--name='a; id %%H'\""));
}

#[test]
fn credentials_are_not_copied_to_another_host() {
    let text = "ETCDCTL_USER=root:s3cret\r\nETCD_NAME=a\nexport KEY='s3cret\n\ns3cret'\nETCD_X_PASSWORD=s3cret\n";
    let unit = "[Service]\nEnvironment=ETCD_A=1 DSN=s3cret\nEnvironmentFile=/e\nExecStart=/bin/etcd\n";
    let config = member(&[(LOCAL_UNIT_PATH, unit), ("/e", text)]);

    let portable: String = config.files().iter().map(|file| config.portable_text(file)).collect();
    assert!(!portable.contains("s3cret") && portable.contains("ETCD_A=1"), "{portable}");
    assert_eq!(config.private_variables(), ["DSN", "ETCDCTL_USER", "ETCD_X_PASSWORD"]);

    let yaml = MemberConfig::from_yaml("discovery-password: s3cret\ninitial-cluster-token: a\n");
    assert_eq!(Vec::from_iter(yaml.private_settings()), ["discovery-password"]);
}

#[test]
fn write_follows_symlinks_and_only_unit_changes_need_a_daemon_reload() {
    let mut linked = MemberConfig::from_yaml("name: a\n");
    linked.files[2].path = "/srv/etcd.yaml".into();
    let renamed = |config: &MemberConfig| config.with(&[("name", Some("b".into()))]).expect("the change applies");
    let actions = format!("{:?}", renamed(&linked).write(&linked, "tok"));
    assert!(
        actions.contains("srv%etcd.yaml") && !actions.contains(CONF_PATH) && !actions.contains("daemon-reload"),
        "{actions}"
    );
    let packaged = member(&[(PACKAGED_UNIT_PATH, UNIT_WITH_FLAGS)]);
    assert_eq!(packaged.write(&packaged, "tok"), crate::plan::steps::ReversibleActions::default());
    let revert = format!("{:?}", packaged.overwrite(&renamed(&packaged)));
    assert!(revert.contains(&format!("\"rm\", \"-f\", \"{OVERRIDE_PATH}\"")), "{revert}");
    assert!(revert.contains("daemon-reload"), "{revert}");
}
