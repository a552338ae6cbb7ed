use super::*;
use crate::etcd::conf::{DROP_IN_CONTENT, UNIT};
use proptest::prelude::*;

#[test]
fn file_hides_everything_that_is_not_known_to_be_harmless() {
    for text in [
        "ETCD_USER=root:s3cret\nETCD_PROXY_PASSWORD=s3cret\nETCD_DISCOVERY=https://d/s3cret\nETCD_NAME=kept\n",
        "export a='b\nname=s3cret\n# s3cret'\nb=c\\\nname=s3cret\r\nETCD_NAME=kept # s3cret\r\n",
        "ETCD_NAME=\"kept\nETCD_X=s3cret\nx=s3cret\n",
        "# etcdctl --user root:s3cret\n; s3cret\n#ETCD_NAME=kept\ns3cret\ns3cret==\nETCD_NAME=\ns3cret\n",
        "ETCD_CORS=http://u:s3cret@a\nETCD_OPTS=\"--discovery-password 'a s3cret' --name kept\"\n",
        "[Service]\nEnvironment=\"ETCD_CORS=\" \"a=s3cret s3cret\" ETCD_NAME=kept\nSetCredential=a:s3cret\n",
        "ExecStartPre=/bin/sh -c 'mysqladmin -ps3cret; echo s3cret'\nExecStart=/usr/bin/etcd \\\n --x \\\n s3cret --name=kept\n",
        "ExecStart=/usr/bin/docker run -e a=s3cret --env=DSN=s3cret --env=ETCD_NAME=kept image\n",
        "discovery-config:\n  auth:\n    name: s3cret\nx: |\n  s3cret\n\n  s3cret\ny:\n- s3cret\nname: kept\n",
        r#"{"x":"s3cret","name":"kept","y":["s3cret"]}"#,
        "services:\n  db:\n    command: [--auth-token, s3cret]\n  etcd:\n    command: [--name=kept,--x,s3cret]\n",
        "services:\n  kv:\n    image: a/etcd:3\n    environment:\n      - a.b=c\n        name=s3cret\n      - ETCD_NAME=kept\n",
        "services:\n  etcd-backup:\n    command: /bin/a --auth-token=s3cret --name kept\n    x: /bin/a s3cret\n",
        "x-a: &a\n  b: >\n    s3cret\n  environment: {x: s3cret, ETCD_NAME: kept}\n  c: ${C:-s3cret}\n",
        "spec:\n  containers:\n  - env:\n    - name: A\n      value: s3cret\n    command:\n    - --name\n    - kept\n    - s3cret\n",
    ] {
        let visible = redact_file(text);
        assert!(!visible.contains("s3cret") && visible.contains("kept"), "{visible}");
        assert_eq!(redact_file(&visible), visible);
    }
}

#[test]
fn ordinary_files_are_shown_unchanged() {
    for text in [
        UNIT,
        DROP_IN_CONTENT,
        "---\nname: 'a'\ninitial-cluster: 'NODE1=http://[::1]:2380,NODE2=http://b:2380'\nlog-outputs: [stderr, \"/l\"]\n",
        "cipher-suites:\n- A\n- B\npeer-transport-security:\n  key-file: /k\nquota-backend-bytes: -1\n",
        "ETCD_INITIAL_CLUSTER=\"a=http://a:1,\\\nb=http://b:1\"\nTHIS_IP=10.0.0.1\nETCD_WAL_DIR=\"\"\n",
        "ExecStart=\nExecStart=/bin/bash -c \"GOMAXPROCS=$(nproc) /usr/bin/etcd --name=\\\"${ETCD_NAME}\\\" $DAEMON_ARGS\"\n",
        "Environment=DAEMON_ARGS=\nEnvironment=ETCD_NAME=%H\nPermissionsStartOnly=true\nExecStartPre=-/bin/mkdir -p /var/lib/etcd\n",
        "ExecStart=/usr/bin/docker run --rm --net host -p 2379:2379 -v kv:/d quay.io/coreos/etcd:v3.5.16 etcd --name a\n",
        "-----BEGIN CERTIFICATE-----\nMIIB+/a=\n-----END CERTIFICATE-----\n",
    ] {
        assert_eq!(redact_file(text), text);
    }
}

#[test]
fn change_shows_an_edited_variable_and_keeps_a_password_that_was_changed_meanwhile() {
    let change = RedactedChange::new("QUOTA=1000\nDSN=old\n", "QUOTA=2000\nDSN=old\n");

    assert_eq!(change.after, "QUOTA=2000\nDSN=<hidden>\n");
    assert_eq!(change.with_hidden_values_of("QUOTA=1000\nDSN=new\n").as_deref(), Some("QUOTA=2000\nDSN=new\n"));
    assert_eq!(change.with_hidden_values_of("QUOTA=1000\n"), None);
}

proptest! {
    #[test]
    fn any_text_keeps_its_lines_and_can_be_restored(
        text in r#"(name|command|ETCD_X|--env|password|<hidden>|://|- |: |[-=:#@,'"\\\[{ \n\r\u{a0}éa1]){0,40}"#
    ) {
        prop_assert_eq!(redact_file(&text).lines().count(), text.lines().count());
        prop_assert_eq!(redact_message(&text).split('\n').count(), text.split('\n').count());
        prop_assert_eq!(RedactedChange::new(&text, &text).with_hidden_values_of(&text), Some(text));
    }
}
